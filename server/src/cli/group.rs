//! `lipno group ...`: lists consumer groups, shows their lag, resets their offsets, and deletes them.
//!
//! Invariant: a reset sets exactly the offsets that it has shown.

use super::confirm::Consent;
use super::connect::{BrokerFlags, Connected};
use super::lake::{Answer, columns};
use super::position::{self, Position, Spans};
use crate::admin::printable;
use crate::cli;
use clap::{Args, Subcommand};
use client::{Bound, Group, GroupMember, Isolation, ListedGroup, Offsets, TopicPartition};
use protocol::ErrorCode;
use serde_json::json;
use std::collections::BTreeSet;

/// List consumer, share and streams groups, show their lag, reset their offsets, and delete them
#[derive(Debug, Args)]
pub struct GroupArgs {
    #[command(subcommand)]
    what: What,
    #[command(flatten)]
    flags: BrokerFlags,
}

#[derive(Debug, Subcommand)]
enum What {
    /// List the groups
    List,
    /// Show a group's members, and its offset and lag in each partition
    Describe { group: String },
    /// Set the offsets of a group that has no members
    Reset(Reset),
    /// Delete a group that has no members, with its offsets
    Delete {
        group: String,
        #[command(flatten)]
        consent: Consent,
    },
}

#[derive(Debug, Args)]
struct Reset {
    group: String,
    /// Can be repeated [default: all in which the group has offsets]
    #[arg(long, short)]
    topic: Vec<String>,
    /// Only this partition; can be repeated
    #[arg(long, short, value_delimiter = ',')]
    partition: Vec<i32>,
    /// start, end, an offset, -N for the last N, or a time such as 2026-03-01T10:00:00Z or 2h
    #[arg(
        long,
        value_name = "POSITION",
        allow_hyphen_values = true,
        required_unless_present = "shift",
        conflicts_with = "shift"
    )]
    to: Option<Position>,
    /// Move the group's offsets by so many, back if it is negative
    #[arg(long, value_name = "COUNT", allow_hyphen_values = true)]
    shift: Option<i64>,
    /// Only show what would be set
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    consent: Consent,
}

fn number(value: Option<i64>) -> String {
    value.map_or_else(|| "-".into(), |value| value.to_string())
}

async fn list(cluster: &Connected) -> Result<Answer, String> {
    let groups = cluster.kafka.groups().await?;
    let row = |g: &ListedGroup| {
        vec![g.name.clone(), g.state.clone(), g.protocol.clone(), g.coordinator.to_string()]
    };
    let one = |g: &ListedGroup| json!({ "name": g.name, "state": g.state, "protocol": g.protocol, "coordinator": g.coordinator });

    let text =
        columns(&["GROUP", "STATE", "PROTOCOL", "COORDINATOR"], &Vec::from_iter(groups.iter().map(row)));
    Ok(Answer::done(json!({ "groups": Vec::from_iter(groups.iter().map(one)) }), text))
}

async fn existing(cluster: &Connected, name: &str) -> Result<Group, String> {
    cluster.kafka.group(name).await?.ok_or_else(|| format!("there is no group {}", printable(name)))
}

/// The ends of those partitions that exist, have a leader, and may be seen.
async fn known_ends(cluster: &Connected, places: &BTreeSet<TopicPartition>) -> Result<Offsets, String> {
    let mut led = Vec::new();
    for name in BTreeSet::from_iter(places.iter().map(|place| &place.topic)) {
        let topic = match cluster.kafka.topic(name).await {
            Err(error) if error.is(ErrorCode::TOPIC_AUTHORIZATION_FAILED) => None,
            topic => topic?,
        };
        let partitions =
            topic.iter().flat_map(|topic| &topic.partitions).filter(|partition| partition.leader.is_some());
        led.extend(
            partitions
                .map(|partition| TopicPartition::new(name, partition.index))
                .filter(|place| places.contains(place)),
        );
    }
    Ok(cluster.kafka.offsets(&led, Bound::End, Isolation::Uncommitted).await?)
}

/// A share group's offset is its oldest record that is not finished.
async fn offsets(cluster: &Connected, name: &str, is_share: bool) -> Result<Offsets, String> {
    Ok(if is_share { cluster.kafka.share_starts(name).await? } else { cluster.kafka.committed(name).await? })
}

async fn describe(cluster: &Connected, name: &str) -> Result<Answer, String> {
    let group = existing(cluster, name).await?;
    let committed = offsets(cluster, name, group.is_share()).await?;
    let assigned = group.members.iter().flat_map(|member| &member.partitions);
    let places = BTreeSet::from_iter(committed.keys().chain(assigned).cloned());
    let ends = known_ends(cluster, &places).await?;

    let mut rows = Vec::new();
    let mut partitions = Vec::new();
    let mut total = 0;
    for place in &places {
        let offset = committed.get(place).copied();
        let end = ends.get(place).copied();
        let lag = end.zip(offset).map(|(end, offset)| end - offset);
        let mut readers = group.members.iter().filter(|member| member.partitions.contains(place));
        let member = readers.next();
        total += lag.unwrap_or(0).max(0);

        let reader = match (member, readers.count()) {
            (None, _) => "-".into(),
            (Some(member), 0) => format!("{} {}", member.client_id, member.host),
            (Some(member), others) => format!("{} {} and {others} more", member.client_id, member.host),
        };
        rows.push(vec![
            place.topic.clone(),
            place.partition.to_string(),
            number(offset),
            number(end),
            number(lag),
            reader,
        ]);
        let member = member.map(|member| &member.id);
        partitions.push(json!({ "topic": place.topic, "partition": place.partition, "offset": offset, "end": end, "lag": lag, "member": member }));
    }

    let member =
        |member: &GroupMember| json!({ "id": member.id, "client_id": member.client_id, "host": member.host });
    let members = Vec::from_iter(group.members.iter().map(member));
    let text = format!(
        "group {}: {}, {} members, lag {total}\n\n{}",
        printable(name),
        group.state,
        members.len(),
        columns(&["TOPIC", "PARTITION", "OFFSET", "END", "LAG", "CLIENT"], &rows)
    );
    let value = json!({ "name": name, "state": group.state, "protocol": group.protocol, "lag": total, "members": members, "partitions": partitions });
    Ok(Answer::done(value, text))
}

impl Reset {
    async fn targets(&self, cluster: &Connected, committed: &Offsets) -> Result<Offsets, String> {
        let mut names = BTreeSet::from_iter(&self.topic);
        if names.is_empty() {
            names.extend(committed.keys().map(|place| &place.topic));
        }
        if names.is_empty() {
            return Err(format!("the group {} has no offsets: name a --topic", printable(&self.group)));
        }

        let mut places = Vec::new();
        for name in names {
            places.extend(position::partitions(&cluster.topic(name).await?, &self.partition)?);
        }
        let spans = Spans::of(&cluster.kafka, &places, Isolation::Uncommitted).await?;
        if let Some(position) = self.to {
            return spans.offsets(&cluster.kafka, position).await;
        }

        let shifted = |place: TopicPartition| {
            let offset = committed
                .get(&place)
                .ok_or_else(|| format!("the group has no offset in {place} to shift"))?;
            let nearest = spans.nearest(&place, offset.saturating_add(self.shift.unwrap_or(0)));
            Ok((place, nearest))
        };
        places.into_iter().map(shifted).collect()
    }

    async fn run(&self, cluster: &Connected) -> Result<Answer, String> {
        let name = &self.group;
        let group = cluster.kafka.group(name).await?;
        let is_share = group.as_ref().is_some_and(Group::is_share);
        let is_in_use = group.is_some_and(|group| !group.members.is_empty());
        if is_in_use && !self.dry_run {
            return Err(client::ClientError::from(ErrorCode::NON_EMPTY_GROUP).into());
        }

        let committed = offsets(cluster, name, is_share).await?;
        let targets = self.targets(cluster, &committed).await?;
        let mut rows = Vec::new();
        let mut partitions = Vec::new();
        for (place, new) in &targets {
            let old = committed.get(place).copied();
            rows.push(vec![place.topic.clone(), place.partition.to_string(), number(old), new.to_string()]);
            partitions.push(
                json!({ "topic": place.topic, "partition": place.partition, "old": old, "offset": new }),
            );
        }

        let text = columns(&["TOPIC", "PARTITION", "OLD", "NEW"], &rows);
        if !self.dry_run {
            self.consent.ask(
                &cluster.http.url,
                &format!("set\n{text}as the offsets of the group {}", printable(name)),
            )?;
            match is_share {
                true => cluster.kafka.set_share_starts(name, &targets).await?,
                false => cluster.kafka.set_offsets(name, &targets).await?,
            }
        }
        Ok(Answer::done(json!({ "group": name, "is_set": !self.dry_run, "partitions": partitions }), text))
    }
}

impl What {
    async fn run(&self, cluster: &Connected) -> Result<Answer, String> {
        match self {
            What::List => list(cluster).await,
            What::Describe { group } => describe(cluster, group).await,
            What::Reset(reset) => reset.run(cluster).await,
            What::Delete { group, consent } => {
                existing(cluster, group).await?;
                consent.ask(
                    &cluster.http.url,
                    &format!("delete the group {} with its offsets", printable(group)),
                )?;
                cluster.kafka.delete_group(group).await?;
                Ok(Answer::done(
                    json!({ "group": group }),
                    format!("The group {} was deleted.\n", printable(group)),
                ))
            }
        }
    }
}

impl GroupArgs {
    pub async fn run(self, before: cli::Args) -> u8 {
        self.flags.run(before, async |cluster| self.what.run(cluster).await).await
    }
}
