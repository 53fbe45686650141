//! What the status says of a state table: where it may differ from its source, and what to do then. Pure.

use super::checkpoint::RewriteCost;
use super::config::{Envelope, StateConfig, WriteMode};
use super::history::{ChangedKey, TABLES_MAX};
use super::{StateCheckpoint, StateCounts};
use serde::Serialize;

/// Merge-on-read is advised once the last runs have written so many bytes of rows, and so many times their changes.
const ADVISED_BYTES: u64 = 4 << 20;
const ADVISED_FACTOR: u64 = 20;
const TABLES_NAMED: usize = 3;

#[derive(Clone, Debug, Default, Serialize)]
pub struct StateNotes {
    /// The table is likely to differ from its source.
    pub warnings: Vec<String>,
    /// It may differ, or it costs more than it must.
    pub hints: Vec<String>,
    /// Changes whose keys have other fields than older rows' keys.
    pub reshaped_keys: u64,
}

impl StateCheckpoint {
    /// PostgreSQL sends zeros for the fields of a deleted row that were not in its key at that time.
    fn doubts_configured_key(&self, config: &StateConfig) -> bool {
        self.is_debezium && !config.key.is_empty()
    }

    fn unmatched_note(&self) -> Option<String> {
        let count = self.counts.unmatched_changes;
        (count > 0).then(|| {
            format!(
                "{count} updates and deletes have found no row. That is normal for rows that no snapshot has sent yet. Otherwise \
                 the events lack the key's values or spell them in a new way, and older rows are left over: check REPLICA \
                 IDENTITY, delete the topic, and take a new snapshot"
            )
        })
    }

    fn warnings(&self, config: &StateConfig) -> Vec<String> {
        let StateCounts { unknown_operations, keyless_events, unfollowed_events, .. } = self.counts;
        let mut warnings = Vec::new();
        if let Some(name) = self.unfollowed.map(Envelope::name) {
            warnings.push(format!(
                "{unfollowed_events} records are change events whose rows this state table does not unpack, because it keeps the \
                 columns that it had. Set lake.latest.envelope={name} to follow them"
            ));
        }
        for ChangedKey { table, from, to, changes } in self.history.changed_keys().take(TABLES_NAMED) {
            let table = if table.is_empty() { "the records" } else { &table };
            warnings.push(format!(
                "the key of {table} has changed from ({from}) to ({to}), so {changes} changes have found no older row. Set \
                 lake.latest.key to the fields that identify a row, with NEW|OLD for a renamed one"
            ));
        }
        if self.counts.redefined_keys > 0 && config.key.is_empty() {
            warnings.push(format!(
                "{} events have given a source table another primary key, but rows are still found by the first. Set \
                 lake.latest.key to the fields that identify a row",
                self.counts.redefined_keys
            ));
        }
        if keyless_events > 0 && config.key.is_empty() {
            warnings.push(format!(
                "{keyless_events} change events were left out, because they have no key of a row. Set lake.latest.key to the \
                 fields that identify one"
            ));
        } else if keyless_events > 0 {
            warnings.push(format!(
                "{keyless_events} records were left out, because neither their value nor their key has the fields of \
                 lake.latest.key. Correct that config or the producer"
            ));
        }
        warnings.extend(self.unmatched_note().filter(|_| self.doubts_configured_key(config)));
        if unknown_operations > 0 {
            warnings.push(format!(
                "{unknown_operations} records were left out, because their operation is unknown, such as {:?}. Correct the \
                 producer and send them again, or set lake.latest.envelope=none if they are no change events",
                self.unknown_operation
            ));
        }
        warnings
    }

    fn hints(&self, config: &StateConfig) -> Vec<String> {
        let StateCounts { guessed_orders, inserts_over_rows, kept_rows, .. } = self.counts;
        let mut hints = Vec::new();
        if kept_rows > 0 {
            hints.push(format!(
                "when it was computed again, it kept {kept_rows} rows whose records retention or a loss has taken. It cannot mend \
                 these, or bring back rows of such records; a new snapshot of the source does"
            ));
        }
        hints.extend(self.unmatched_note().filter(|_| !self.doubts_configured_key(config)));
        if guessed_orders > 0 {
            hints.push(format!(
                "{guessed_orders} times a key was changed in two partitions at about the same time, and the order is a guess. Send \
                 those keys again, and let producers partition by key and set their own time as the timestamp"
            ));
        }
        if inserts_over_rows > 0 {
            hints.push(format!(
                "{inserts_over_rows} inserts have found a row, so a delete, truncate or DROP TABLE was not sent, and other rows may \
                 be left over. If so, delete the topic and take a new snapshot"
            ));
        }

        if self.counts.altered_tables > 0 {
            hints.push(format!(
                "{} events have altered a source table. Older rows keep the values that they were sent with, so load the table \
                 again if a column was renamed, dropped, or added with a default",
                self.counts.altered_tables
            ));
        }
        let dropped = self.history.dropped_columns();
        if self.has_guessed_tables && !dropped.is_empty() {
            hints.push(format!(
                "newer events have lacked {}, so older rows have lost these as dropped columns. If tables with different columns \
                 share the topic, set lake.latest.envelope=none to keep all values, or let add.fields send source.table. If such a \
                 column was added again, rows that were sent at about that time may have wrong values in it: send them again, \
                 and let add.fields send the log position",
                Vec::from_iter(dropped.into_iter().take(TABLES_NAMED)).join(", ")
            ));
        }
        for table in self.history.tables_beyond_limits().take(TABLES_NAMED) {
            let table = if table.is_empty() { "the source table" } else { table };
            hints.push(format!(
                "the columns of {table} have changed more often than a state table remembers. If one was dropped, older \
                 rows may still have values in it: take a new snapshot"
            ));
        }
        if self.history.is_full() {
            hints.push(format!(
                "it has {TABLES_MAX} source tables or more, so it no longer notices dropped columns or changed keys in all of \
                 them. Spread the tables over several topics"
            ));
        }

        let names = self.history.table_names();
        if names.len() > 1 && self.envelopes.iter().any(|envelope| *envelope > Envelope::Debezium) {
            hints.push(format!(
                "it has the rows of {} source tables, such as {}, and no column tells them apart. Unless they are shards of one \
                 table, send each to a topic of its own",
                names.len(),
                Vec::from_iter(names.into_iter().take(TABLES_NAMED)).join(", ")
            ));
        }

        let RewriteCost { changed, written } = self.cost;
        if config.mode == WriteMode::CopyOnWrite && written >= ADVISED_BYTES.max(changed * ADVISED_FACTOR) {
            hints.push(format!(
                "its runs write {} times as much as has changed. Set lake.latest.write.mode=merge-on-read to write only the changes",
                written / changed.max(1)
            ));
        }
        hints
    }

    pub fn notes(&self, config: &StateConfig) -> StateNotes {
        let reshaped_keys = self.history.changed_keys().map(|key| key.changes).sum();
        let mut notes =
            StateNotes { warnings: self.warnings(config), hints: self.hints(config), reshaped_keys };

        for added in self.history.added_columns().take(TABLES_NAMED) {
            let names = Vec::from_iter(added.names.iter().map(String::as_str)).join(", ");
            let (list, cause) = if added.replace_others {
                (&mut notes.warnings, "was renamed")
            } else {
                (&mut notes.hints, "has a default")
            };
            list.push(format!("older rows are null in {names}, because the source sends no events for them. If such a column {cause}, take a new snapshot"));
        }
        notes
    }
}
