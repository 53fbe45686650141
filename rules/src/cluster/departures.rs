//! Brokers that stopped being live a moment ago, which some clients must still be told of.
//!
//! librdkafka from 2.10 on gives up a broker that Metadata no longer lists, but keeps it as the coordinator of a group;
//! `send_offsets_to_transaction` then waits for ever (confluentinc/librdkafka#5511). While the broker is listed, each
//! connection that fails makes the library ask for the coordinator again.

use metadata::Image;
use protocol::ids::BrokerId;
use std::collections::BTreeMap;

/// Apache Kafka lists a killed broker about as long, until its session has ended.
const LISTED_MS: i64 = 10_000;

/// Until when each broker is listed, in monotonic milliseconds.
#[derive(Debug, Default)]
pub struct Departures(BTreeMap<BrokerId, i64>);

impl Departures {
    /// Applies the next image.
    pub fn follow(&mut self, image: &Image, now_ms: i64) {
        self.0.values_mut().for_each(|until_ms| *until_ms = (*until_ms).min(now_ms + LISTED_MS));
        self.0.extend(image.brokers.iter().filter(|(_, b)| b.is_live()).map(|(id, _)| (*id, i64::MAX)));
    }

    /// The brokers that left a moment ago. Live brokers are included, because the caller's image may be newer.
    pub fn recent(&self, now_ms: i64) -> impl Iterator<Item = BrokerId> {
        self.0.iter().filter(move |(_, until_ms)| now_ms < **until_ms).map(|(id, _)| *id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use metadata::BrokerState::{self, Fenced, Live, Starting};

    fn image(second: BrokerState) -> Image {
        let brokers = [Live, second].map(|state| metadata::Broker { state, ..Default::default() });
        Image { brokers: (1..).map(BrokerId).zip(brokers).collect(), ..Image::default() }
    }

    #[test]
    fn a_broker_is_listed_for_a_while_after_it_was_last_live() {
        let mut d = Departures::default();
        d.follow(&image(Live), 0);
        d.follow(&image(Fenced), 5);
        d.follow(&image(Starting), 900);
        assert!(d.recent(LISTED_MS + 4).eq([1, 2].map(BrokerId)));
        assert!(d.recent(LISTED_MS + 5).eq([BrokerId(1)]));
        d.follow(&image(Live), 2 * LISTED_MS);
        assert_eq!(d.recent(9 * LISTED_MS).count(), 2);
    }
}
