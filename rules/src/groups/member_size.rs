//! An estimate of the memory that a group holds for a member, part by part.
//!
//! Invariant: each part of a request is compared with the same part of the member, because a request replaces only some parts.
//! Comparing sums would let a member grow with every request by the parts that it leaves out.

use bytes::Bytes;

/// Bytes of a member beside its own texts.
const OVERHEAD: usize = 512;

/// Bytes of instance id, client id, protocols, topics and pattern.
#[derive(Clone, Copy, Debug)]
pub struct MemberSize([usize; 5]);

impl MemberSize {
    pub fn new(instance: Option<&str>, client_id: &str, protocols: &[(String, Bytes)]) -> MemberSize {
        let protocols = protocols.iter().map(|(name, metadata)| name.len() + metadata.len() + 64).sum();
        MemberSize([2 * instance.map_or(0, str::len), client_id.len(), protocols, 0, 0])
    }

    pub fn subscribing(self, topics: &[String], pattern: Option<&str>) -> MemberSize {
        let MemberSize([instance, client_id, protocols, ..]) = self;
        let topics = topics.iter().map(|t| t.len() + 32).sum();
        MemberSize([instance, client_id, protocols, topics, 2 * pattern.map_or(0, str::len)])
    }

    pub fn bytes(self) -> usize {
        OVERHEAD + self.0.iter().sum::<usize>()
    }

    /// Bytes that a request of this size adds at most to a member of size `held`; `None` is a new member.
    pub fn more_than(self, held: Option<MemberSize>) -> usize {
        let Some(held) = held else { return self.bytes() };
        self.0.into_iter().zip(held.0).map(|(new, old)| new.saturating_sub(old)).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_a_request_leaves_out_does_not_pay_for_what_it_adds() {
        let with =
            |client_id, bytes| MemberSize::new(None, client_id, &[("p".into(), vec![0; bytes].into())]);
        assert_eq!(with("long", 10).more_than(Some(with("long", 10))), 0);
        assert_eq!(with("", 14).more_than(Some(with("long", 10))), 4);
        assert_eq!(with("", 0).more_than(None), OVERHEAD + 65);
    }
}
