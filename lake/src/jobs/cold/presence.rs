//! Sees whether the lake has the files of some offsets now.
//!
//! A *cold* topic, whose consumers get old records from its table, asks this before it deletes records from a disk. A
//! *shared* file has rows of several partitions. To `suspect` a table or a file is to have it checked for damage.
//!
//! Invariant: nothing comes from a cache. Each file takes one request: the table's metadata, manifest list and manifests and the
//! footers of shared files are read. The other data files, and large manifests of other days, are asked for their last byte,
//! because a HEAD also finds an archived object, which nobody can read.

use super::{ColdTables, reads};
use crate::table::files::open_index;
use crate::table::removal::evidence;
use futures::StreamExt;
use lipno_broker::broker::Broker;
use lipno_broker::peer::ask;
use metadata::Image;
use metadata::lake::owners;
use protocol::ids::{TopicId, TopicPartition};
use rules::cold::place::{self, Place};
use serde::{Deserialize, Serialize};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use tiering::LakeError::{self, Damaged, Retry};
use tiering::cold::{ColdFileCache, FilePiece, TableIndex};
use tiering::store::Store;

const REQUESTS_AT_ONCE: usize = 16;
/// How long one table may take.
const PATIENCE: Duration = Duration::from_secs(120);

/// What is sent to another broker, which reads it as a `service::questions::LakeQuestion`.
#[derive(Serialize)]
pub(crate) enum PresenceMessage {
    Files(TopicId, Vec<PartitionRange>),
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct PartitionRange {
    pub id: TopicPartition,
    pub offsets: Range<i64>,
}

/// How much of a range the lake has.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RangePresence {
    /// From the range's start up to this offset.
    pub end: i64,
    /// What is wrong at `end`; `None` if it is the range's end, or the table is not that far yet.
    pub lack: Option<String>,
}

/// Looks for ranges of one topic. A broker that does not reach the lake asks one that does.
pub(super) async fn check(
    broker: &Arc<Broker>,
    tables: &ColdTables,
    topic: TopicId,
    ranges: &[PartitionRange],
) -> Result<Vec<RangePresence>, LakeError> {
    let image = broker.metadata.image();
    // Only a broker that reaches the lake has a writer term.
    if owners::term(&image, broker.me).is_some() {
        let found = tokio::time::timeout(PATIENCE, check_here(broker, tables, topic, ranges)).await;
        return found.map_err(|_| Retry("the lake's store does not answer".into()))?;
    }

    let writer =
        owners::writers(&image).next().ok_or_else(|| Retry("no live broker reaches the lake".into()))?;
    let question = PresenceMessage::Files(topic, ranges.to_vec());
    let broker = broker.clone();
    let asked =
        tables.lake.runtime.spawn(async move { ask::one(&broker, writer, &question, PATIENCE).await });
    Ok(asked.await.map_err(|_| LakeError::Stopped)??)
}

/// Looks for ranges of one topic through this broker's own store.
pub(crate) async fn check_here(
    broker: &Arc<Broker>,
    tables: &ColdTables,
    topic: TopicId,
    ranges: &[PartitionRange],
) -> Result<Vec<RangePresence>, LakeError> {
    // A bug that only a test switches on.
    if wrong::is(wrong::Rule::ReleaseWithoutFiles) {
        return Ok(ranges.iter().map(|range| RangePresence { end: range.offsets.end, lack: None }).collect());
    }
    // Fails unless the lake is still this cluster's; files in another one would prove nothing.
    evidence::recent(broker, &tables.lake).await?;

    let image = broker.metadata.image();
    let store = tables.lake.store()?;
    let table = image.lake.get(&topic).ok_or_else(|| Retry("the topic has no table".into()))?;
    // The index finds the file of an offset. `None`: it takes over nothing from an earlier index.
    let index = async {
        let index = open_index(&store, table, None).await?;
        index.check_large_manifests(&store).await.map(|()| index)
    };
    let index = index.await.inspect_err(|_| tables.lake.lost.suspect(topic))?;
    let search =
        FileSearch { broker, tables, store: &store, image: &image, index, footers: ColdFileCache::default() };

    let mut presences = Vec::new();
    for range in ranges {
        presences.push(search.presence(range).await?);
    }
    Ok(presences)
}

struct FileSearch<'a> {
    broker: &'a Arc<Broker>,
    tables: &'a ColdTables,
    store: &'a Store,
    image: &'a Image,
    index: TableIndex,
    footers: ColdFileCache,
}

impl FileSearch<'_> {
    /// How far the table names files for a range. Adds those of them that were not opened on the way to `unseen`.
    async fn listed_in_table(
        &self,
        range: &PartitionRange,
        unseen: &mut Vec<FilePiece>,
    ) -> Result<RangePresence, LakeError> {
        let mut end = range.offsets.start;
        // Files count only if consumers read the partition's table (`open_cold`), and only from `proven_from` on,
        // because those below were not checked against the log.
        let is_proven = self.image.open_cold(range.id).is_some_and(|cold| cold.proven_from <= end);

        while is_proven && end < range.offsets.end {
            // `Later`: the table ends before this offset. `Blank`: these offsets have no rows, and need no file.
            match place::of(self.image, range.id, end) {
                Place::Later => break,
                Place::Blank { to } => end = to,
                Place::File => {
                    match self.index.find(self.store, &self.footers, range.id.partition.0, end).await {
                        Ok(Some(piece)) => {
                            end = piece.span.end;
                            if !piece.entry.name.is_shared() {
                                unseen.push(piece);
                            }
                        }
                        Ok(None) => {
                            return Ok(RangePresence {
                                end,
                                lack: Some("no file of the table covers it".into()),
                            });
                        }
                        Err(Damaged(why)) => {
                            self.tables.lake.lost.suspect(range.id.topic);
                            return Ok(RangePresence { end, lack: Some(why.to_string()) });
                        }
                        Err(why) => return Err(why),
                    }
                }
            }
        }
        Ok(RangePresence { end, lack: None })
    }

    /// How far the files that the table names for a range can be read.
    async fn presence(&self, range: &PartitionRange) -> Result<RangePresence, LakeError> {
        let mut pieces = Vec::new();
        let listed_in_table = self.listed_in_table(range, &mut pieces).await?;

        let requests = Vec::from_iter(pieces.iter().map(|piece| {
            self.store.get_range(&piece.entry.path, piece.entry.bytes.saturating_sub(1)..piece.entry.bytes)
        }));
        let mut last_bytes = futures::stream::iter(requests).buffered(REQUESTS_AT_ONCE);
        for FilePiece { entry, span } in &pieces {
            let lack = match last_bytes.next().await.transpose()?.flatten() {
                Some(byte) if !byte.is_empty() => continue,
                Some(_) => format!("{} is shorter than its manifest says", entry.path),
                None => format!("{} is missing", entry.path),
            };
            reads::suspect(self.broker, self.tables, range.id.topic, entry);
            return Ok(RangePresence { end: span.base.max(range.offsets.start), lack: Some(lack) });
        }
        Ok(listed_in_table)
    }
}
