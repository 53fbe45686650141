//! The acknowledgements of one request.
//!
//! Invariant: they take effect at once, and are confirmed only when they are stored.

use super::Led;
use super::lending::Lending;
use super::session::Visit;
use crate::broker::Broker;
use crate::groups::journaled::Failure;
use crate::security::Access;
use protocol::ErrorCode;
use rules::groups::share::Place;
use rules::groups::share::partition::{Acknowledgement, Unacknowledged};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// After this the client is told that the time is up. The acknowledgements may still be stored.
const STORE_WAIT: Duration = Duration::from_secs(5);

pub type ByPlace<V> = BTreeMap<Place, V>;

struct Unstored {
    lending: Arc<Lending>,
    version: u64,
}

pub struct Taken {
    all: ByPlace<Result<Option<Unstored>, Failure>>,
    until: Instant,
}

impl Visit {
    fn take_one(
        &self,
        broker: &Broker,
        access: Access<'_>,
        place: Place,
        all: &[Acknowledgement],
        may_renew: bool,
    ) -> Result<Option<Unstored>, Failure> {
        if !Acknowledgement::are_sound(all, may_renew) {
            return Err(Failure::invalid(
                "The acknowledgements are out of order, or their types do not fit.",
            ));
        }
        let led = Led::of(access, place)?;
        if all.is_empty() {
            return Ok(None);
        }

        // As in Kafka, when no member of the group has fetched the partition here.
        let lending =
            broker.share_groups.find(&self.key.group, place).ok_or(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)?;
        if lending.leader_epoch != led.replica.leader_epoch() {
            return Err(ErrorCode::NOT_LEADER_OR_FOLLOWER.into());
        }

        let now_ms = broker.clock.mono_ms();
        let taken = lending.with(broker, |partition, settings| {
            partition.acknowledge(now_ms, &self.key.borrower, settings, all).map(|()| partition.version())
        });
        match taken.unwrap_or(Err(Unacknowledged::NotLent)) {
            Ok(version) => Ok(Some(Unstored { lending, version })),
            Err(why) => Err(Failure::new(why.code(), why.message())),
        }
    }

    pub fn acknowledge(
        &self,
        broker: &Broker,
        access: Access<'_>,
        all: ByPlace<Vec<Acknowledgement>>,
        may_renew: bool,
    ) -> Taken {
        let take =
            |(place, all): (Place, Vec<_>)| (place, self.take_one(broker, access, place, &all, may_renew));
        Taken { all: all.into_iter().map(take).collect(), until: Instant::now() + STORE_WAIT }
    }
}

impl Taken {
    /// The outcome for each partition.
    pub async fn stored(self) -> ByPlace<Result<(), Failure>> {
        let mut outcomes = ByPlace::new();
        for (place, taken) in self.all {
            let outcome = match taken {
                Ok(Some(Unstored { lending, version })) => {
                    let stored = timeout_at(self.until, lending.until_stored(version)).await;
                    stored.unwrap_or(Err(ErrorCode::REQUEST_TIMED_OUT)).map_err(Failure::from)
                }
                other => other.map(drop),
            };
            outcomes.insert(place, outcome);
        }
        outcomes
    }
}
