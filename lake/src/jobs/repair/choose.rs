//! Decides where a repaired table gets one range of offsets from. Pure.
//!
//! Ranges end wherever any file begins or ends, so a file has all of a range or none of it.
//!
//! Invariants:
//! - Each range has one source, so no offset comes back twice.
//! - A file that the table's manifests list wins against all that differ from it.

/// How sure it is that a file has the table's rows, from the least sure.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Standing {
    /// It reaches past the committed offsets, or a restore or an earlier repair has put it aside.
    Doubtful,
    /// It was replaced, or its manifest is lost.
    Unlisted,
    Listed,
}

/// What it takes to use a source, from the most work.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Shape {
    /// A file of `<table>_log`, which lacks the typed columns.
    LogCopy,
    /// Arranged files. They share their ranges, so a lost one leaves no trace in the others.
    Lot,
    Ordered,
}

/// What one source has of a range.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Offer {
    /// Its index. Sources with more columns come later, and among equals the newer ones.
    pub source: usize,
    pub standing: Standing,
    pub shape: Shape,
    /// It is known to lack no row.
    pub is_complete: bool,
    /// The sum of its rows; `None` if it lacks the bytes of some records, so that it cannot be compared.
    pub sum: Option<u128>,
    pub rows: i64,
    pub epoch: i32,
}

impl Offer {
    pub fn disagrees_with(&self, other: &Offer) -> bool {
        let may_be_part = |part: &Offer, all: &Offer| !part.is_complete && part.rows < all.rows;
        let differs = self.sum.zip(other.sum).is_some_and(|(own, theirs)| own != theirs);
        differs && !may_be_part(self, other) && !may_be_part(other, self)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Choice {
    All(Offer),
    /// The most that is left. Rows may be missing.
    Part(Offer),
    Log,
    Nothing,
}

impl Choice {
    pub fn offer(&self) -> Option<&Offer> {
        match self {
            Choice::All(offer) | Choice::Part(offer) => Some(offer),
            Choice::Log | Choice::Nothing => None,
        }
    }

    pub fn rows(&self) -> i64 {
        self.offer().map_or(0, |offer| offer.rows)
    }
}

/// `is_in_log`: a replica still has every record of the range.
pub(super) fn choose(offers: &[Offer], is_in_log: bool) -> Choice {
    let complete = || offers.iter().filter(|offer| offer.is_complete);

    // After an unclean election or a restore, the history that went on has the higher epoch.
    let Some(best) = complete().max_by_key(|o| (o.standing, o.epoch, o.shape, o.source)) else {
        return match offers.iter().max_by_key(|offer| (offer.rows, offer.source)) {
            _ if is_in_log => Choice::Log,
            Some(most) => Choice::Part(*most),
            None => Choice::Nothing,
        };
    };

    let is_in_doubt = match best.standing {
        Standing::Listed => false,
        Standing::Unlisted => offers.iter().any(|other| other.disagrees_with(best)),
        Standing::Doubtful => true,
    };
    if is_in_doubt && is_in_log {
        return Choice::Log;
    }

    // A copy vouches for files with the same rows, which have their typed columns, too.
    let is_vouched =
        |offer: &&Offer| best.shape == Shape::LogCopy && best.sum.is_some() && offer.sum == best.sum;
    let typed = offers.iter().filter(is_vouched).max_by_key(|offer| (offer.shape, offer.source));
    Choice::All(Offer { is_complete: true, ..*typed.unwrap_or(best) })
}

#[cfg(test)]
mod tests {
    use super::*;

    const FILE: Offer = Offer {
        source: 0,
        standing: Standing::Unlisted,
        shape: Shape::Ordered,
        is_complete: true,
        sum: Some(7),
        rows: 10,
        epoch: 1,
    };
    const HALF: Offer = Offer { shape: Shape::Lot, is_complete: false, sum: Some(3), rows: 5, ..FILE };

    #[test]
    fn the_newest_of_equal_files_wins() {
        let merged = Offer { source: 1, ..FILE };
        assert_eq!(choose(&[merged, FILE], true), Choice::All(merged));
    }

    #[test]
    fn a_manifest_settles_a_dispute_or_else_the_log_or_else_the_epoch() {
        let other = Offer { source: 1, sum: Some(8), epoch: 0, ..FILE };
        let listed = Offer { standing: Standing::Listed, ..other };
        assert_eq!(choose(&[FILE, listed], true), Choice::All(listed));
        assert_eq!(choose(&[FILE, other], true), Choice::Log);
        assert_eq!(choose(&[FILE, other], false), Choice::All(FILE));
    }

    #[test]
    fn a_part_is_the_last_resort_and_no_dispute() {
        assert_eq!(choose(&[HALF, FILE], true), Choice::All(FILE));
        assert_eq!(choose(&[HALF], true), Choice::Log);
        assert_eq!(choose(&[HALF], false), Choice::Part(HALF));
        assert_eq!(choose(&[], false), Choice::Nothing);
    }

    #[test]
    fn a_copy_gives_way_only_to_the_same_rows() {
        let copy = Offer { source: 1, standing: Standing::Listed, shape: Shape::LogCopy, ..FILE };
        assert_eq!(choose(&[copy, FILE], false), Choice::All(FILE));
        assert_eq!(choose(&[copy, HALF], false), Choice::All(copy));
    }
}
