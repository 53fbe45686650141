//! Lends records to one share fetch, and lets it wait while there are none.
//!
//! Invariants:
//! - A fetch that has got records never waits, because their locks run.
//! - A partition whose state is loading has no records and no error, because Java ends at most errors.

use super::acknowledge::ByPlace;
use super::lending::Lending;
use super::read::{Stretch, Wanted};
use super::session::Visit;
use super::{Led, ShareGroups};
use crate::broker::Broker;
use crate::fetch::cold::Asker;
use crate::groups::journaled::Failure;
use crate::metrics;
use crate::replicas::Replica;
use crate::request::Head;
use crate::security::Access;
use protocol::ErrorCode;
use rules::groups::share::Place;
use rules::groups::share::partition::{Borrowing, Delivery};
use std::future::poll_fn;
use std::sync::Arc;
use storage::Slice;

/// What a fetch asks for, in all its partitions together.
#[derive(Clone, Copy, Debug)]
pub struct Appetite {
    pub wait_ms: i64,
    pub bytes_min: u64,
    pub bytes_max: u32,
    pub records_max: i64,
    pub is_exact: bool,
}

pub struct Lent {
    pub slice: Slice,
    pub deliveries: Vec<Delivery>,
}

/// An entry in a partition's list of waiters, which ends when it is dropped.
struct Parked {
    replica: Arc<Replica>,
    key: usize,
}

impl Drop for Parked {
    fn drop(&mut self) {
        self.replica.unpark_fetch(self.key);
    }
}

/// A partition that had nothing to lend.
struct Dry {
    replica: Arc<Replica>,
    reads_committed: bool,
    bound: i64,
}

/// One look at all partitions of the session.
struct Round<'a> {
    broker: &'a Arc<Broker>,
    visit: &'a Visit,
    /// What is left of it.
    appetite: Appetite,
    has_records: bool,
    found: ByPlace<Result<Lent, Failure>>,
    dry: Vec<Dry>,
    /// Offsets without records were passed over, so another look may find more.
    has_moved: bool,
}

impl Round<'_> {
    async fn look_at(&mut self, access: Access<'_>, place: Place) -> Result<Option<Lent>, Failure> {
        let Round { broker, visit, .. } = *self;
        let led = Led::of(access, place)?;
        let lending = ShareGroups::find_or_load(broker, &visit.key.group, place, &led)?;

        let settings = lending.settings(broker);
        let from = lending.next_offset(&settings, broker.clock.mono_ms(), &visit.seat.mailbox);
        match lending.progress.borrow().ended {
            Some(ErrorCode::GROUP_ID_NOT_FOUND) => {
                return Err(Failure::new(
                    ErrorCode::UNKNOWN_SERVER_ERROR,
                    "No share group of this name was assigned the partition.",
                ));
            }
            ended => self.has_moved |= ended.is_some(),
        }

        let ends = led.replica.ends();
        let reads_committed = settings.reads_committed;
        let bound = if reads_committed { ends.last_stable } else { ends.high_watermark };
        let Some(from) = from else { return Ok(None) };
        let wanted = Wanted {
            from,
            bound,
            bytes_max: self.appetite.bytes_max,
            is_first: !self.has_records,
            reads_committed,
        };

        let lent = if from < bound && self.has_enough(&led.replica, wanted) {
            self.borrow(&led, &lending, wanted).await?
        } else {
            None
        };
        if lent.is_none() {
            self.dry.push(Dry { replica: led.replica, reads_committed, bound });
        }
        Ok(lent)
    }

    /// Whether the partition brings the fetch up to its least bytes, with those that were too little before.
    fn has_enough(&mut self, replica: &Replica, wanted: Wanted) -> bool {
        let lacking = &mut self.appetite.bytes_min;
        if *lacking > 1 && wanted.from >= replica.ends().log_start {
            // After an error the read says what is wrong.
            let there = replica.reader().available(wanted.from, wanted.bound, *lacking).unwrap_or(u64::MAX);
            *lacking = lacking.saturating_sub(there);
            return *lacking == 0;
        }
        true
    }

    async fn borrow(
        &mut self,
        led: &Led,
        lending: &Lending,
        wanted: Wanted,
    ) -> Result<Option<Lent>, ErrorCode> {
        let Round { broker, visit, appetite, .. } = *self;
        let read = Stretch::read(Asker { broker, mailbox: &visit.seat.mailbox }, &led.replica, wanted).await;
        let log_start = led.replica.first();
        if wanted.from < log_start {
            lending.with(broker, |partition, _| lending.miss(partition.follow_log_start(log_start)));
            self.has_moved = true;
            return Ok(None);
        }
        let Some(stretch) = read?.filter(|_| !visit.seat.is_over()) else { return Ok(None) };

        let now_ms = broker.clock.mono_ms();
        let asked = Borrowing {
            borrower: &visit.key.borrower,
            now_ms,
            records_max: appetite.records_max,
            is_exact: appetite.is_exact,
        };
        let mut batches = stretch.batches();
        let loan = lending.with(broker, |partition, settings| {
            let loan = partition.lend(asked, settings, wanted.from, &mut batches);
            self.has_moved |= partition.next_offset(settings) != Some(wanted.from);
            loan
        });
        let Some(loan) = loan.filter(|loan| loan.records > 0) else {
            return if batches.is_broken { Err(ErrorCode::KAFKA_STORAGE_ERROR) } else { Ok(None) };
        };

        lending.forget_waiter(&visit.seat.mailbox);
        self.has_records = true;
        self.appetite.records_max -= loan.records;
        self.appetite.bytes_max = appetite.bytes_max.saturating_sub(loan.bytes.len() as u32);
        metrics::add(&led.topic.counters.bytes_out, loan.bytes.len() as u64);
        metrics::add(&led.topic.counters.records_out, loan.records as u64);
        Ok(Some(Lent { slice: stretch.slice.part(loan.bytes), deliveries: loan.deliveries }))
    }

    async fn look(&mut self, access: Access<'_>) {
        // Each request begins at another partition, so that none starves.
        let places = &self.visit.places;
        let first = (self.visit.epoch as usize).checked_rem(places.len()).unwrap_or(0);

        for place in places.iter().cycle().skip(first).take(places.len()) {
            if self.has_records && (self.appetite.records_max <= 0 || self.appetite.bytes_max == 0) {
                break;
            }
            let found = self.look_at(access, *place).await;
            self.found.extend(found.transpose().map(|found| (*place, found)));
            tokio::task::coop::consume_budget().await;
        }
    }

    /// Waits until something may have changed.
    async fn wait(self, deadline_ms: i64) {
        let mailbox = &self.visit.seat.mailbox;
        let mut parked = Vec::with_capacity(self.dry.len());
        for Dry { replica, reads_committed, bound } in self.dry {
            let has_grown = |ends: &rules::partition::Ends| {
                bound < if reads_committed { ends.last_stable } else { ends.high_watermark }
            };
            let Some((key, has_grown)) = replica.park_fetch(mailbox.clone(), has_grown) else {
                return tokio::task::yield_now().await;
            };
            parked.push(Parked { replica, key });
            if has_grown {
                return;
            }
        }

        let woken = poll_fn(|context| mailbox.poll_filled(context));
        let _ = tokio::time::timeout_at(self.broker.clock.instant(deadline_ms), woken).await;
    }
}

impl Visit {
    /// The partitions that have records or an error.
    pub async fn fetch(
        &self,
        broker: &Arc<Broker>,
        head: &Head,
        mut appetite: Appetite,
    ) -> ByPlace<Result<Lent, Failure>> {
        if appetite.records_max <= 0 || self.places.is_empty() {
            return ByPlace::new();
        }

        let deadline_ms = broker.clock.mono_ms() + appetite.wait_ms;
        let mut access = head.access(broker);
        loop {
            let is_due = broker.clock.mono_ms() >= deadline_ms;
            appetite.bytes_min = if is_due { 0 } else { appetite.bytes_min };
            let mut round = Round {
                broker,
                visit: self,
                appetite,
                has_records: false,
                found: ByPlace::new(),
                dry: Vec::new(),
                has_moved: false,
            };
            round.look(access).await;
            if is_due || !round.found.is_empty() || self.seat.is_over() {
                return round.found;
            }

            match round.has_moved {
                true => tokio::task::yield_now().await,
                false => round.wait(deadline_ms).await,
            }
            access = head.access(broker).after_waiting();
        }
    }
}
