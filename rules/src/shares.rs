//! Accounts by owner for memory that outlives a request, such as groups or fetch sessions.
//!
//! An owner is a principal, or the address of a client without one. State that was read back from a log has no owner until a
//! client makes it grow.
//!
//! Invariant: the last quarter is reserved for owners that hold little (half of it also for work that is under way), so one owner
//! cannot shut the others out.

use std::collections::BTreeMap;
use std::sync::Arc;

/// `None`: nobody in particular.
pub type Owner = Option<Arc<str>>;

/// An owner "holds little" with up to 1/`LITTLE` of the bound.
const LITTLE: usize = 16;

#[derive(Debug)]
pub struct Shares {
    bytes_max: usize,
    bytes: usize,
    of: BTreeMap<Arc<str>, usize>,
}

impl Shares {
    pub fn new(bytes_max: usize) -> Shares {
        Shares { bytes_max, bytes: 0, of: BTreeMap::new() }
    }

    /// The bytes of all owners.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Whether `owner` may hold `more` bytes than it does. An owner that needs no more is always admitted.
    pub fn admits(&self, owner: &Owner, more: usize) -> bool {
        self.admits_leaving(self.bytes_max / 4, owner, more)
    }

    /// The same for work that is under way, which may go on in half of the last quarter.
    pub fn admits_running(&self, owner: &Owner, more: usize) -> bool {
        self.admits_leaving(self.bytes_max / 8, owner, more)
    }

    fn admits_leaving(&self, for_others: usize, owner: &Owner, more: usize) -> bool {
        let own = owner.as_ref().map(|owner| self.of.get(owner).copied().unwrap_or(0) + more);
        let is_large = own.is_some_and(|own| own > self.bytes_max / LITTLE);
        let most = if is_large { self.bytes_max - for_others } else { self.bytes_max };
        more == 0 || self.bytes.saturating_add(more) <= most
    }

    /// Something of `owner` that held `from` bytes holds `to` now.
    pub fn change(&mut self, owner: &Owner, from: usize, to: usize) {
        self.bytes = (self.bytes + to).saturating_sub(from);
        let Some(owner) = owner.as_ref().filter(|_| from != to) else { return };
        match (self.of.get(owner).copied().unwrap_or(0) + to).saturating_sub(from) {
            0 => self.of.remove(owner),
            bytes => self.of.insert(owner.clone(), bytes),
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_quarter_is_for_those_who_hold_little() {
        let (mut s, [a, b]) = (Shares::new(1600), ["a", "b"].map(|name| Some(Arc::from(name))));
        assert!(s.admits(&a, 1200) && !s.admits(&a, 1201));
        s.change(&a, 0, 1200);
        assert!(!s.admits(&a, 1) && s.admits(&a, 0));
        assert!(s.admits_running(&a, 200) && !s.admits_running(&a, 201));
        assert!(s.admits(&b, 100) && !s.admits(&b, 101));
        assert!(s.admits(&None, 400) && !s.admits(&None, 401));
        s.change(&None, 0, 400);
        assert!(!s.admits(&b, 1));
        s.change(&a, 1200, 0);
        assert!(s.admits(&b, 800) && s.of.is_empty() && s.bytes() == 400);
    }
}
