//! Chooses the offsets that groups get.
//!
//! Invariant: unless the operator asks for the newest offsets, a pipeline skips no input whose output is lost. So a group without
//! a safe offset gets the partition's start, because with none at all `auto.offset.reset=latest` would skip.

use super::inventory::unless_lost;
use super::plan::{PartitionPlan, TopicPlan};
use super::report::{GroupReport, Report};
use lake::jobs::saves::newest::SaveReader;
use lake::table::saves::format::{self, GroupOffset, GroupOffsetsPart, SaveNotes};
use protocol::ids::TopicId;
use rules::cold::saves::Mark;
use rules::groups::offsets::{COPIED_EPOCH, SHARE_EPOCH};
use std::collections::{BTreeMap, BTreeSet};
use tiering::LakeError;

#[derive(Default)]
pub struct SavedOffsets {
    pub newest: GroupOffsetsPart,
    /// The newest that may be taken; empty if none may.
    safe: GroupOffsetsPart,
}

/// Group, topic and partition.
type OffsetKey<'a> = (&'a String, &'a String, i32);

impl SavedOffsets {
    pub async fn read(
        reader: &SaveReader,
        notes: &SaveNotes,
        is_safe: impl Fn(&[Mark]) -> bool,
        warnings: &mut Vec<String>,
    ) -> Result<SavedOffsets, LakeError> {
        let mut newest = None;
        let mut safe = GroupOffsetsPart::default();
        let mut lost = 0;
        for name in notes.offsets.iter().rev() {
            let Some(offsets) = unless_lost(reader.offsets(name).await)? else {
                lost += 1;
                continue;
            };
            newest.get_or_insert_with(|| offsets.clone());
            if is_safe(&offsets.marks) {
                safe = offsets;
                break;
            }
        }

        if lost > 0 {
            warnings.push(format!(
                "{lost} of the {} saved sets of group offsets are missing or damaged, so groups may have older offsets or none, and \
                 deleted records may be back",
                notes.offsets.len()
            ));
        }
        Ok(SavedOffsets { newest: newest.unwrap_or_default(), safe })
    }

    /// The offsets and marks of the new cluster. Fills in what the report says of groups.
    pub fn restore(&self, topics: &[TopicPlan], report: &mut Report) -> GroupOffsetsPart {
        let by_name: BTreeMap<&String, &TopicPlan> =
            topics.iter().map(|topic| (&topic.report.name, topic)).collect();
        let mut safe = of_known_topics(&self.safe, &by_name);
        // A name may have passed between a share group and another type since.
        let is_share = |saved: &GroupOffset| saved.leader_epoch == SHARE_EPOCH;
        let types =
            BTreeMap::from_iter(self.newest.groups.iter().map(|saved| (&saved.group, is_share(saved))));
        safe.retain(|_, saved| types.get(&saved.group).is_none_or(|newest| *newest == is_share(saved)));

        let mut all = safe.clone();
        all.extend(of_known_topics(&self.newest, &by_name));

        let mut groups = Vec::new();
        let mut set_back = BTreeMap::<&String, GroupReport>::new();
        for (key @ (group, topic, index), newest) in all {
            let Some(partition) = by_name.get(topic).and_then(|topic| topic.partitions.get(index as usize))
            else {
                continue;
            };
            let restored = restored_offset(newest, safe.get(&key).copied(), partition);
            let distance = newest.offset.saturating_sub(restored.offset);
            if distance > 0 {
                let told = set_back
                    .entry(group)
                    .or_insert_with(|| GroupReport { name: group.clone(), ..GroupReport::default() });
                told.offsets = told.offsets.saturating_add(distance);
                told.begins_at_start |= !safe.contains_key(&key);
            }
            groups.push(restored);
        }

        report.groups = safe.keys().map(|(group, ..)| group).collect::<BTreeSet<_>>().len();
        report.offsets_behind_ms = (report.groups > 0).then(|| (report.saved_ms - self.safe.at_ms).max(0));
        report.groups_set_back = set_back.into_values().collect();

        let marks = topics
            .iter()
            .flat_map(|topic| topic.partitions.iter().map(|p| (topic.id, p.index, p.start, p.next)));
        GroupOffsetsPart { at_ms: report.saved_ms, groups, marks: marks.collect() }
    }
}

/// Leaves out the offsets of deleted topics, also if a newer topic has the name.
fn of_known_topics<'a>(
    offsets: &'a GroupOffsetsPart,
    topics: &BTreeMap<&String, &TopicPlan>,
) -> BTreeMap<OffsetKey<'a>, &'a GroupOffset> {
    let then: BTreeSet<TopicId> = offsets.marks.iter().map(|(id, ..)| *id).collect();
    let known = offsets
        .groups
        .iter()
        .filter(|saved| topics.get(&saved.topic).is_some_and(|topic| then.contains(&topic.id)));
    known.map(|saved| ((&saved.group, &saved.topic, saved.partition), saved)).collect()
}

fn restored_offset(
    newest: &GroupOffset,
    safe: Option<&GroupOffset>,
    partition: &PartitionPlan,
) -> GroupOffset {
    // An offset below the start would be reset, perhaps to the end.
    let leader_epoch =
        if [COPIED_EPOCH, SHARE_EPOCH].contains(&newest.leader_epoch) { newest.leader_epoch } else { -1 };
    let start =
        GroupOffset { offset: partition.start, leader_epoch, metadata: String::new(), ..newest.clone() };
    let safe = safe.filter(|safe| safe.offset >= partition.start).unwrap_or(&start);
    // The group may have been rewound since.
    let lower = if newest.offset <= safe.offset { newest } else { safe };
    GroupOffset { offset: partition.end.min(lower.offset), ..lower.clone() }
}

/// Stores the offsets as a part, and returns its name.
pub async fn store(reader: &SaveReader, offsets: &GroupOffsetsPart) -> Result<String, LakeError> {
    let name = uuid::Uuid::new_v4().to_string();
    let json = serde_json::to_vec(offsets).map_err(LakeError::refused)?;
    reader
        .store
        .put(&format!("{}/{name}", format::parts(&reader.namespace)), vec![format::pack(&[&json])?])
        .await?;
    Ok(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_goes_back_to_a_safe_offset_that_the_partition_has() {
        let partition = PartitionPlan { index: 0, start: 100, end: 500, next: 500 };
        let at = |offset: i64| GroupOffset {
            group: "g".to_string(),
            topic: "t".to_string(),
            partition: 0,
            offset,
            leader_epoch: 3,
            metadata: String::new(),
        };
        for (newest, safe, restored) in [
            (400, Some(200), 200),
            (400, None, 100),
            (400, Some(50), 100),
            (150, Some(300), 150),
            (900, Some(900), 500),
        ] {
            assert_eq!(restored_offset(&at(newest), safe.map(at).as_ref(), &partition).offset, restored);
        }
    }
}
