//! Finds the data files of one version of a table, and reads only the large manifests that it needs.
//!
//! Later offsets are in later append days. So the days are cut into *periods*, in each of which the same large manifests have
//! files, and the periods are searched by halves. A table without large manifests has one period.
//!
//! Invariant: the order of days only guides the search. Before it says that no file has an offset, it has looked at all.

use super::cache::ColdFileCache;
use super::index::{ColdFileEntry, ColdIndex, FilePiece, Probe};
use super::search::SearchBounds;
use crate::LakeError::{self, Damaged};
use crate::iceberg::manifest::ManifestFile;
use crate::iceberg::schema::SPEC_ID;
use crate::read;
use crate::store::Store;
use futures::{StreamExt, TryStreamExt, stream};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::{Range, RangeInclusive};
use std::sync::{Arc, OnceLock, Weak};

/// So many periods of a table stay in memory. One takes some megabytes.
const LOADED_MAX: usize = 12;
const REQUESTS_AT_ONCE: usize = 16;

/// Some append days of a table.
pub struct Period {
    days: RangeInclusive<i32>,
    manifests: Vec<ManifestFile>,
    /// Its files that are in small manifests.
    listed: Vec<Arc<ColdFileEntry>>,
    index: Mutex<Weak<ColdIndex>>,
    /// Makes readers share one load. It has the index of an earlier version, which has read some footers already.
    loading: tokio::sync::Mutex<Option<Arc<ColdIndex>>>,
    bounds: OnceLock<SearchBounds>,
}

impl Period {
    fn has_same_files(&self, other: &Period) -> bool {
        self.days == other.days && self.manifests == other.manifests && self.listed == other.listed
    }

    fn loaded(&self) -> Option<Arc<ColdIndex>> {
        self.index.lock().upgrade()
    }

    /// Those of its files, once it was loaded.
    pub fn bounds(&self) -> Option<SearchBounds> {
        self.bounds.get().copied()
    }
}

/// The files of one version of a table that are in offset order.
pub struct TableIndex {
    /// The oldest first.
    periods: Vec<Arc<Period>>,
    /// Keeps the indexes of the periods that were loaded last in memory.
    kept: Mutex<VecDeque<Arc<ColdIndex>>>,
    /// The id of the column that only files without values have.
    rest_id: Option<i32>,
    /// Each partition's next offset.
    ends: BTreeMap<i32, i64>,
}

/// Cuts all days wherever a manifest begins or ends.
fn periods_of(manifests: &[ManifestFile]) -> Vec<RangeInclusive<i32>> {
    let edges = manifests.iter().filter_map(ManifestFile::days);
    let edges = edges.flat_map(|days| [*days.start(), days.end().saturating_add(1)]);
    let starts = Vec::from_iter(BTreeSet::from_iter(edges.chain([i32::MIN])));

    let ends = starts.iter().skip(1).map(|next| next - 1).chain([i32::MAX]);
    starts.iter().zip(ends).map(|(start, end)| *start..=end).collect()
}

impl TableIndex {
    /// Reads the small ones of `manifests`. What `before` has read is kept, as far as it still holds.
    pub async fn open(
        store: &Store,
        mut manifests: Vec<ManifestFile>,
        rest_id: Option<i32>,
        ends: BTreeMap<i32, i64>,
        before: Option<&TableIndex>,
    ) -> Result<TableIndex, LakeError> {
        // The manifests of a user's spec have only arranged files.
        let is_large = |manifest: &mut ManifestFile| manifest.is_large() || manifest.spec_id != SPEC_ID;
        let mut large = Vec::from_iter(manifests.extract_if(.., is_large));
        large.retain(|manifest| manifest.spec_id == SPEC_ID);
        let files = read::files_in(store, &manifests).await?;
        let listed = Vec::from_iter(
            files.iter().filter_map(|file| ColdFileEntry::of(store, file, rest_id)).map(Arc::new),
        );

        let former =
            before.filter(|before| before.rest_id == rest_id).map_or(&[][..], |before| &before.periods);
        let mut periods = Vec::new();
        for days in periods_of(&large) {
            let newest_of_days = former.iter().rfind(|period| period.days.start() <= days.end());
            let period = Period {
                manifests: large.iter().filter(|manifest| manifest.may_have_days(&days)).cloned().collect(),
                listed: listed.iter().filter(|entry| days.contains(&entry.name.day.0)).cloned().collect(),
                index: Mutex::default(),
                loading: newest_of_days.and_then(|period| period.loaded()).into(),
                bounds: OnceLock::new(),
                days,
            };

            if !period.manifests.is_empty() || !period.listed.is_empty() {
                let same = former.iter().find(|former| former.has_same_files(&period));
                periods.push(same.cloned().unwrap_or_else(|| Arc::new(period)));
            }
        }

        let kept = periods.iter().filter_map(|period| period.loaded()).collect();
        Ok(TableIndex { periods, kept: Mutex::new(kept), rest_id, ends })
    }

    /// The oldest first.
    pub fn periods(&self) -> &[Arc<Period>] {
        &self.periods
    }

    /// The files of one of its periods.
    pub async fn load(&self, store: &Store, period: &Period) -> Result<Arc<ColdIndex>, LakeError> {
        if let Some(index) = period.loaded() {
            return Ok(index);
        }
        let mut before = period.loading.lock().await;
        if let Some(index) = period.loaded() {
            return Ok(index);
        }

        let mut entries = period.listed.clone();
        for manifest in &period.manifests {
            let files = read::files_in(store, std::slice::from_ref(manifest)).await?;
            let of_period = files.iter().filter(|file| period.days.contains(&file.day));
            entries.extend(
                of_period.filter_map(|file| ColdFileEntry::of(store, file, self.rest_id)).map(Arc::new),
            );
        }
        period.bounds.get_or_init(|| SearchBounds::of(entries.iter().map(Arc::as_ref)));

        let index = Arc::new(ColdIndex::of_entries(entries, before.take().as_deref()));
        *period.index.lock() = Arc::downgrade(&index);
        let mut kept = self.kept.lock();
        kept.push_front(index.clone());
        kept.truncate(LOADED_MAX);
        Ok(index)
    }

    /// The piece that covers an offset; `None` if there is none.
    pub async fn find(
        &self,
        store: &Store,
        files: &ColdFileCache,
        partition: i32,
        offset: i64,
    ) -> Result<Option<FilePiece>, LakeError> {
        let mut untried = Vec::from_iter(self.periods.iter().enumerate());
        let mut likely = if untried.len() > 1 { 0..untried.len() } else { 0..0 };
        // As if all days had equally many records.
        let end = self.ends.get(&partition).copied().unwrap_or(0).max(1);
        let mut guess = Some((offset as f64 / end as f64 * untried.len() as f64) as usize);
        let mut last_tried = 0;

        while !likely.is_empty() {
            let loaded = likely
                .clone()
                .find(|at| untried.get(*at).is_some_and(|(_, period)| period.loaded().is_some()));
            let at = loaded.unwrap_or_else(|| next_to_load(&likely, guess.take()));
            let (number, period) = untried.remove(at);
            last_tried = number;

            // The periods after `at` have moved down by one.
            likely = match self.load(store, period).await?.probe(store, files, partition, offset).await? {
                Probe::Found(piece) => return Ok(Some(piece)),
                Probe::Earlier => likely.start..at,
                Probe::Later => at..likely.end - 1,
                Probe::Unknown => likely.start..likely.end - 1,
                Probe::Between => break,
            };
        }

        let mut nearest_first = Vec::from_iter(self.periods.iter().enumerate());
        nearest_first.sort_by_key(|(number, _)| number.abs_diff(last_tried));
        for (_, period) in nearest_first {
            if let Some(piece) = self.load(store, period).await?.find(store, files, partition, offset).await?
            {
                return Ok(Some(piece));
            }
        }
        Ok(None)
    }

    /// All pieces of a partition, in the order of their offsets.
    pub async fn pieces(
        &self,
        store: &Store,
        files: &ColdFileCache,
        partition: i32,
    ) -> Result<Vec<FilePiece>, LakeError> {
        let mut all = Vec::new();
        for period in &self.periods {
            all.extend(self.load(store, period).await?.pieces(store, files, partition, &|_| true).await?);
        }

        all.sort_by_key(|piece| piece.span);
        Ok(all)
    }

    /// In a bucket, opens the shared files after this piece's side by side, because its reader will soon need them.
    pub async fn open_ahead(&self, store: &Store, files: &ColdFileCache, piece: &FilePiece) {
        let period = self.periods.iter().find(|period| period.days.contains(&piece.entry.name.day.0));
        if let Some(index) = period.filter(|_| !store.is_folder()).and_then(|period| period.loaded()) {
            index.open_ahead(store, files, &piece.entry).await;
        }
    }

    /// Fails unless each large manifest is there in its full length. A HEAD would also find an archived one.
    pub async fn check_large_manifests(&self, store: &Store) -> Result<(), LakeError> {
        let all = self.periods.iter().flat_map(|period| &period.manifests);
        let lengths =
            BTreeMap::from_iter(all.map(|manifest| (manifest.path.clone(), manifest.bytes.unsigned_abs())));

        let check = |(uri, bytes): (String, u64)| async move {
            let path = store.path_of(&uri).unwrap_or_default();
            let last_byte = store.get_range(&path, bytes.saturating_sub(1)..bytes).await?;
            match last_byte {
                Some(byte) if !byte.is_empty() => Ok(()),
                _ => Err(Damaged(format!("{uri} is missing or too short").into())),
            }
        };
        stream::iter(lengths).map(check).buffered(REQUESTS_AT_ONCE).try_collect().await
    }
}

fn next_to_load(likely: &Range<usize>, guess: Option<usize>) -> usize {
    let last = likely.end - 1;
    guess.map_or(likely.start.midpoint(last), |guess| guess.clamp(likely.start, last))
}
