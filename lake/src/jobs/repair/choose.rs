//! Decides where a repaired table gets one range of offsets from. Pure.
//!
//! A *source* is one ordered file, or a *lot*: arranged files with the same day, columns and decoding. Ranges end
//! wherever any file begins or ends, so a file has all of a range or none of it.
//!
//! *Ordered* files are sorted by Kafka partition and offset; *arranged* ones by the user's partitions and sort order. The table
//! `<table>_log` has ordered *copies* of arranged rows, without the typed columns.
//!
//! Invariants:
//! - Each range has one source, so no offset comes back twice.
//! - A file that the table's manifests list wins against all that differ from it.

/// How sure it is that a file has the table's rows, from the least sure.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum FileStanding {
    /// It reaches past the committed offsets, or a restore or an earlier repair has put it aside.
    Doubtful,
    /// It was replaced, or its manifest is lost.
    Unlisted,
    Listed,
}

/// What it takes to use a source, from the most work.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum SourceShape {
    /// A file of `<table>_log`, which lacks the typed columns.
    LogCopy,
    /// Arranged files. They share their ranges, so a lost one leaves no trace in the others.
    Lot,
    Ordered,
}

/// What one source has of a range.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct RangeOffer {
    /// The source's index. Sources with more columns come later, and among equals the newer ones.
    pub source: usize,
    pub standing: FileStanding,
    pub shape: SourceShape,
    /// It is known to lack no row.
    pub is_complete: bool,
    /// The sum of its rows' hashes; `None` if it cannot be compared, as when it lacks the bytes of some records.
    pub sum: Option<u128>,
    pub rows: i64,
    /// The highest leader epoch of its rows.
    pub epoch: i32,
}

impl RangeOffer {
    /// Whether the two have different rows, and not just because one of them lacks some.
    pub fn disagrees_with(&self, other: &RangeOffer) -> bool {
        let may_be_part = |part: &RangeOffer, all: &RangeOffer| !part.is_complete && part.rows < all.rows;
        let differs = self.sum.zip(other.sum).is_some_and(|(own, theirs)| own != theirs);
        differs && !may_be_part(self, other) && !may_be_part(other, self)
    }
}

/// Where the repaired table gets a range from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SourceChoice {
    All(RangeOffer),
    /// The most that is left. Rows may be missing.
    Part(RangeOffer),
    Log,
    Nothing,
}

impl SourceChoice {
    pub fn offer(&self) -> Option<&RangeOffer> {
        match self {
            SourceChoice::All(offer) | SourceChoice::Part(offer) => Some(offer),
            SourceChoice::Log | SourceChoice::Nothing => None,
        }
    }

    pub fn rows(&self) -> i64 {
        self.offer().map_or(0, |offer| offer.rows)
    }
}

/// Picks the source of a range. `is_in_log` says that a replica still has every record of it.
pub(super) fn choose(offers: &[RangeOffer], is_in_log: bool) -> SourceChoice {
    let complete = || offers.iter().filter(|offer| offer.is_complete);

    // After an unclean election or a restore, the history that went on has the higher epoch.
    let Some(best) = complete().max_by_key(|offer| (offer.standing, offer.epoch, offer.shape, offer.source))
    else {
        if is_in_log {
            return SourceChoice::Log;
        }
        let fullest = offers.iter().max_by_key(|offer| (offer.rows, offer.source));
        return fullest.map_or(SourceChoice::Nothing, |offer| SourceChoice::Part(*offer));
    };

    let is_in_doubt = match best.standing {
        FileStanding::Listed => false,
        FileStanding::Unlisted => offers.iter().any(|other| other.disagrees_with(best)),
        FileStanding::Doubtful => true,
    };
    if is_in_doubt && is_in_log {
        return SourceChoice::Log;
    }

    // A copy vouches for files with the same rows, which have their typed columns, too.
    let is_vouched = |offer: &&RangeOffer| {
        best.shape == SourceShape::LogCopy && best.sum.is_some() && offer.sum == best.sum
    };
    let typed = offers.iter().filter(is_vouched).max_by_key(|offer| (offer.shape, offer.source));
    SourceChoice::All(RangeOffer { is_complete: true, ..*typed.unwrap_or(best) })
}

#[cfg(test)]
mod tests {
    use super::*;

    const FILE: RangeOffer = RangeOffer {
        source: 0,
        standing: FileStanding::Unlisted,
        shape: SourceShape::Ordered,
        is_complete: true,
        sum: Some(7),
        rows: 10,
        epoch: 1,
    };
    const HALF: RangeOffer =
        RangeOffer { shape: SourceShape::Lot, is_complete: false, sum: Some(3), rows: 5, ..FILE };

    #[test]
    fn the_newest_of_equal_files_wins() {
        let merged = RangeOffer { source: 1, ..FILE };
        assert_eq!(choose(&[merged, FILE], true), SourceChoice::All(merged));
    }

    #[test]
    fn a_manifest_settles_a_dispute_or_else_the_log_or_else_the_epoch() {
        let other = RangeOffer { source: 1, sum: Some(8), epoch: 0, ..FILE };
        let listed = RangeOffer { standing: FileStanding::Listed, ..other };
        assert_eq!(choose(&[FILE, listed], true), SourceChoice::All(listed));
        assert_eq!(choose(&[FILE, other], true), SourceChoice::Log);
        assert_eq!(choose(&[FILE, other], false), SourceChoice::All(FILE));
    }

    #[test]
    fn a_part_is_the_last_resort_and_no_dispute() {
        assert_eq!(choose(&[HALF, FILE], true), SourceChoice::All(FILE));
        assert_eq!(choose(&[HALF], true), SourceChoice::Log);
        assert_eq!(choose(&[HALF], false), SourceChoice::Part(HALF));
        assert_eq!(choose(&[], false), SourceChoice::Nothing);
    }

    #[test]
    fn a_copy_gives_way_only_to_the_same_rows() {
        let copy =
            RangeOffer { source: 1, standing: FileStanding::Listed, shape: SourceShape::LogCopy, ..FILE };
        assert_eq!(choose(&[copy, FILE], false), SourceChoice::All(FILE));
        assert_eq!(choose(&[copy, HALF], false), SourceChoice::All(copy));
    }
}
