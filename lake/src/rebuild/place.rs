//! The commit in which a rebuild's files replace the table's.
//!
//! Invariant: the rebuild's own metadata is removed only after that commit has succeeded. Called by the rebuild.

use super::{Job, Stop};
use crate::publish::version_hint;
use crate::verify::Progress;
use crate::write::commit::{self, Stored};
use tiering::LakeError::{Refused, Retry};
use tiering::machine::commit::Answer;

impl<P: FnMut(Progress)> Job<'_, P> {
    /// Proposes the version with the new files; returns false if another commit was faster.
    pub(super) async fn take_place(&self, stored: Stored, read_all: bool) -> Result<bool, Stop> {
        let Stored { base, metadata, bytes, dead_letters, settled, .. } = stored;
        let saw_all = read_all && self.format.sees_all();
        let ends = Some(commit::Ended { location: self.shadow.location.clone(), saw_all });
        let (topic, at, of) =
            (self.topic.id, metadata.clone(), dead_letters.as_ref().map(|(d, _)| d.clone()));
        let answer =
            commit::propose(self.broker, self.lake, (topic, self.term), base, at, vec![], of, ends, settled)
                .await;
        let record = self.record()?;
        match answer {
            Answer::Conflict => return Ok(false),
            Answer::Refused => {
                self.may_go_on(&|| false)?;
                return Err(Refused(
                    "the commit of the new files was refused; the broker's log has the reason".into(),
                )
                .into());
            }
            Answer::Unknown if record.metadata != metadata && record.rebuild.is_some() => {
                return Err(Retry(
                    "it is unknown whether the new files were committed. Run it again to continue".into(),
                )
                .into());
            }
            Answer::Unknown | Answer::Done => {}
        }
        if record.metadata == metadata {
            version_hint::publish(self.broker, self.lake, &self.store, (topic, &record), bytes, dead_letters)
                .await;
        }
        if let Err(e) = self.store.remove_all(&self.shadow.location).await {
            self.broker
                .metrics
                .lake
                .failed(&format!("cleaning up after the rebuild of table {}: {e}", record.table));
        }
        Ok(true)
    }
}
