//! Counts bytes by whether they leave this broker's rack, because clouds charge for traffic between zones.

use super::table;
use metrics::Counter;

/// Where the other end of a connection is, seen from this broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PeerRack {
    Same,
    Other,
    /// One of the two ends names no rack.
    Unknown,
}

impl PeerRack {
    pub fn of(own: Option<&str>, theirs: Option<&str>) -> PeerRack {
        match own.zip(theirs.filter(|name| !name.is_empty())) {
            Some((own, theirs)) if own == theirs => PeerRack::Same,
            Some(_) => PeerRack::Other,
            None => PeerRack::Unknown,
        }
    }
}

/// The counters of one kind of traffic. Racks' names are no labels, because clients choose theirs.
pub struct BytesByRack {
    same: Counter,
    other: Counter,
    unknown: Counter,
}

impl BytesByRack {
    pub fn new(traffic: &str) -> BytesByRack {
        let counter = |rack| table::RACK_BYTES.counter(&[traffic, rack]);
        BytesByRack { same: counter("same"), other: counter("other"), unknown: counter("unknown") }
    }

    pub fn add(&self, rack: PeerRack, bytes: usize) {
        let counter = match rack {
            PeerRack::Same => &self.same,
            PeerRack::Other => &self.other,
            PeerRack::Unknown => &self.unknown,
        };
        counter.increment(bytes as u64);
    }
}
