//! ETags, by which a client tells whether its copy of a table is still current.
//!
//! Invariants:
//! - Two answers with the same tag have the same bytes.
//! - A table recreated under an old name has another tag.
//!
//! Called by the handler that loads a table.

use super::Listed;
use super::snapshots::Snapshots;
use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};

/// The tag of an answer, with its quotes.
pub fn of(table: &Listed, snapshots: Snapshots, config: Option<&BTreeMap<String, String>>) -> String {
    // The settings for clients are hashed too, because a client with old credentials must get the new ones.
    let mut hash = DefaultHasher::new();
    (table.topic, table.rows, &table.metadata_location, config).hash(&mut hash);
    let shown = match snapshots {
        Snapshots::All => "all",
        Snapshots::Refs => "refs",
    };
    format!("\"{}-{:016x}-{shown}\"", table.version, hash.finish())
}

/// Whether an If-None-Match names the tag, or any at all. Weak tags count: for a GET they are compared as if strong.
pub fn matches(if_none_match: &str, tag: &str) -> bool {
    if_none_match
        .split(',')
        .map(str::trim)
        .any(|one| one == "*" || one.strip_prefix("W/").unwrap_or(one) == tag)
}

#[cfg(test)]
mod tests {
    use super::*;
    use lake::jobs::live::TopicTableKind;
    use protocol::{Uuid, ids::TopicId};

    fn table(version: u64, topic: u8) -> Listed {
        let metadata_location = "file:///lake/t/1.metadata.json".to_string();
        Listed {
            name: "t".into(),
            metadata_location,
            version,
            topic: TopicId(Uuid([topic; 16])),
            rows: TopicTableKind::Records,
        }
    }

    #[test]
    fn whatever_changes_the_answer_changes_the_tag() {
        let config = BTreeMap::from([("s3.access-key-id".to_string(), "a".to_string())]);
        let moved = Listed { metadata_location: "file:///other".into(), ..table(1, 1) };
        let tags = [
            of(&table(1, 1), Snapshots::All, Some(&BTreeMap::new())),
            of(&table(1, 1), Snapshots::Refs, Some(&BTreeMap::new())),
            of(&table(2, 1), Snapshots::All, Some(&BTreeMap::new())),
            of(&table(1, 2), Snapshots::All, Some(&BTreeMap::new())),
            of(&moved, Snapshots::All, Some(&BTreeMap::new())),
            of(&table(1, 1), Snapshots::All, Some(&config)),
        ];
        let different: std::collections::BTreeSet<_> = tags.iter().collect();
        assert_eq!(different.len(), tags.len());
        assert_eq!(of(&table(1, 1), Snapshots::All, Some(&config)), tags[5]);
    }

    #[test]
    fn if_none_match_is_a_list() {
        for yes in ["\"a\"", "W/\"a\"", "\"b\", \"a\"", "\"b\",W/\"a\" ", "*"] {
            assert!(matches(yes, "\"a\""), "{yes}");
        }
        for no in ["", "a", "\"b\"", "W/a", "\"a"] {
            assert!(!matches(no, "\"a\""), "{no}");
        }
    }
}
