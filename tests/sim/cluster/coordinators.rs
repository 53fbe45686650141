//! Both coordinators of a broker: production's runtimes, with tasks that load, append and carry markers for them.

use super::handlers::Batch;
use super::net::NOBODY;
use super::process::{Process, Replica};
use super::tasks::{NEVER, Pipe, TaskId};
use super::world::machine_of;
use lipno_sim::timeline::MILLI;
use protocol::ErrorCode;
use protocol::ids::{BrokerId, PartitionIndex, TopicPartition};
use replica::load;
use rules::coordinator::route::{self, Route};
use rules::coordinator::{
    Around, Asker, Effect, Event, Machine, Marking, Outcome, Part, Runtime, State, Term, Unread, outcome_of,
};
use rules::groups::GroupConfig;
use rules::groups::coordinator::Coordinator;
use rules::partition::producer::{MarkerOf, Origin};
use rules::transaction::{Config, Transactions};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

/// A marker that is held waits at least so long.
pub const HOLD_US: u64 = 4_500 * MILLI;

pub type Groups = Coordinator<Asker<u64>>;
pub type Txns = Transactions<Asker<u64>>;

/// A runtime and the tasks that wait for it.
pub struct Desk<M: Machine<u64>> {
    runtime: RefCell<Runtime<M, u64>>,
    askers: RefCell<BTreeMap<u64, Pipe<Result<M::Reply, ErrorCode>>>>,
    appends: Pipe<(Term, u64, Batch)>,
    timer: Cell<TaskId>,
}

pub struct Coordinators {
    groups: Desk<Groups>,
    txns: Desk<Txns>,
}

/// Where the two coordinators differ.
pub trait CoordinatorKind: Machine<u64> + 'static {
    fn desk(all: &Coordinators) -> &Desk<Self>;
    fn read(replica: &Replica, epoch: i32) -> Result<(i64, Self::Records), Unread>;
    fn with_producer_id(request: Self::Request, _id: i64) -> Self::Request {
        request
    }
}

impl CoordinatorKind for Groups {
    fn desk(all: &Coordinators) -> &Desk<Groups> {
        &all.groups
    }
    fn read(replica: &Replica, epoch: i32) -> Result<(i64, Self::Records), Unread> {
        load::groups(replica, epoch)
    }
}

impl CoordinatorKind for Txns {
    fn desk(all: &Coordinators) -> &Desk<Txns> {
        &all.txns
    }
    fn read(replica: &Replica, epoch: i32) -> Result<(i64, Self::Records), Unread> {
        load::transactions(replica, epoch)
    }
    fn with_producer_id(request: Self::Request, id: i64) -> Self::Request {
        request.with_fresh_id(id)
    }
}

fn desk<M: CoordinatorKind>(me: BrokerId, machine: M) -> Desk<M> {
    let (askers, appends, timer) = Default::default();
    Desk { runtime: RefCell::new(Runtime::new(me, machine)), askers, appends, timer }
}

impl Coordinators {
    /// The brokers' configs differ in the number of partitions of internal topics.
    pub fn new(me: BrokerId) -> Coordinators {
        let partitions = machine_of(me) + 1;
        let groups = GroupConfig { initial_rebalance_delay_ms: 0, ..GroupConfig::default() };
        let txns = Config {
            partitions,
            expiration_ms: 7 * 86_400_000,
            ids_max: 100,
            bytes_max: 1 << 30,
            park_ms: 1_500,
            parked_max: 10,
            retry_ms: 300,
        };
        Coordinators {
            groups: desk(me, Coordinator::new(groups, partitions, 1 << 30)),
            txns: desk(me, Transactions::new(txns)),
        }
    }
}

impl Process {
    pub fn start_coordinators(self: &Rc<Process>) {
        self.coordinators.groups.timer.set(self.spawn(self.clone().time_runtime::<Groups>()));
        self.coordinators.txns.timer.set(self.spawn(self.clone().time_runtime::<Txns>()));
        self.spawn(self.clone().append_for::<Groups>());
        self.spawn(self.clone().append_for::<Txns>());
    }

    /// There is a new image.
    pub fn tell_coordinators_of_image(self: &Rc<Process>) {
        self.tell::<Groups>(Event::Image);
        self.tell::<Txns>(Event::Image);
    }

    pub async fn ask<M: CoordinatorKind>(
        self: Rc<Process>,
        request: M::Request,
    ) -> Result<M::Reply, ErrorCode> {
        let (token, reply) = (self.w.fresh(), Pipe::default());
        M::desk(&self.coordinators).askers.borrow_mut().insert(token, reply.clone());
        self.tell::<M>(Event::Request(request, token));
        reply.take(&self.w, NEVER).await.unwrap_or(Err(NOBODY))
    }

    /// The leader epoch in which it serves a partition of `__transaction_state`.
    pub fn serves_transactions(&self, partition: i32) -> Option<i32> {
        match self.coordinators.txns.runtime.borrow().state(partition) {
            State::Serving(epoch) => Some(epoch),
            _ => None,
        }
    }

    fn coordinator_deadline<M: CoordinatorKind>(&self) -> u64 {
        self.time_of(M::desk(&self.coordinators).runtime.borrow().next_deadline())
            .max(self.w.now_us() + 10 * MILLI)
    }

    async fn time_runtime<M: CoordinatorKind>(self: Rc<Process>) {
        loop {
            self.w.nap(self.coordinator_deadline::<M>()).await;
            self.tell::<M>(Event::Tick);
        }
    }

    fn tell<M: CoordinatorKind>(self: &Rc<Process>, event: Event<M, u64>) {
        let (w, desk, mut out) = (&self.w, M::desk(&self.coordinators), Vec::new());
        let standing =
            |index| load::standing(&*self.local(M::TOPIC, index).ok()?, self.controller_heard_ms.get());
        desk.runtime.borrow_mut().on(
            &Around { now: self.agreed_now(), image: &self.image(), standing: &standing },
            event,
            &mut out,
        );
        for effect in out {
            match effect {
                Effect::Reply(token, reply) => match desk.askers.borrow_mut().remove(&token) {
                    Some(asker) => asker.put(w, 0, reply),
                    None => w.fail(format!("the coordinator of {} answers a request twice", M::TOPIC)),
                },
                Effect::Read(term) => _ = self.spawn(self.clone().load::<M>(term)),
                Effect::Append { term, number, batch, header } => {
                    desk.appends.put(w, 0, (term, number, (batch, header)))
                }
                Effect::NeedId(request, token) => {
                    let (p, request) = (self.clone(), M::with_producer_id(request, w.fresh() as i64));
                    self.spawn_at(w.now_us() + w.latency(), async move {
                        p.tell::<M>(Event::Request(request, token))
                    });
                }
                Effect::Mark(term, marking) => {
                    let is_held = w.aim_at_coordinator(self.machine, marking.moves_epoch);
                    let marking = Arc::new(marking);
                    for part in &marking.partitions {
                        self.spawn(self.clone().mark(term, marking.clone(), part.clone(), is_held));
                    }
                }
            }
        }
        w.wake_at(desk.timer.get(), self.coordinator_deadline::<M>());
    }

    async fn load<M: CoordinatorKind>(self: Rc<Process>, term: Term) {
        let w = &self.w;
        let read =
            self.local(M::TOPIC, term.partition).map_or(Err(Unread::NotYet), |r| M::read(&r, term.epoch));
        w.sleep(w.within(0, w.options.load_us)).await;
        let end = read.as_ref().map(|(end, _)| *end);
        w.log(|| {
            format!("[{}-{}] broker {} has loaded up to {end:?}", M::TOPIC, term.partition, self.machine)
        });
        self.tell::<M>(Event::Read(term, read));
    }

    /// Begins appends in their order. Their outcomes may overtake each other.
    async fn append_for<M: CoordinatorKind>(self: Rc<Process>) {
        let desk = M::desk(&self.coordinators);
        while let Some((term, number, (bytes, h))) = desk.appends.take(&self.w, NEVER).await {
            let Ok(replica) = self.local(M::TOPIC, term.partition) else {
                self.tell::<M>(Event::Appended(number, Outcome::Refused(ErrorCode::NOT_COORDINATOR)));
                continue;
            };
            self.ready(&replica).await;
            if !desk.runtime.borrow().awaits(number) {
                continue;
            }
            let (p, now) = (self.clone(), self.now());
            let begun = self.begin_append(&replica, |token| {
                replica.produce_in(term.epoch, now, &bytes, &h, Origin::Coordinator, token)
            });
            self.spawn(async move {
                let outcome = match begun {
                    Ok(appending) => outcome_of(p.end_append(appending, |found| found.crc == h.crc).await),
                    Err(_) => Outcome::Refused(ErrorCode::COORDINATOR_NOT_AVAILABLE),
                };
                p.tell::<M>(Event::Appended(number, outcome));
            });
        }
    }

    /// Waits until another coordinator has taken over and a later transaction is open in the partition, if that comes.
    async fn hold_marker(&self, term: Term, (topic, partition): &Part) {
        let (w, image) = (&self.w, self.w.image());
        let topic = image.topic(topic).expect("a topic that stays").id;
        let ledger = w.ledger(TopicPartition { topic, partition: PartitionIndex(*partition) });
        w.sleep(HOLD_US).await;
        let end = ledger.borrow().end();
        let is_replaced =
            || self.coordinators.txns.runtime.borrow().state(term.partition) != State::Serving(term.epoch);
        while is_replaced() && !w.is_healing.get() && ledger.borrow().first_open(end).is_none() {
            w.sleep(300 * MILLI).await;
        }
    }

    async fn mark(self: Rc<Process>, term: Term, marking: Arc<Marking>, part: Part, is_held: bool) {
        let sent = route::sent(&self.image(), &marking, &part);
        if is_held {
            self.hold_marker(term, &part).await;
        }
        let image = self.image();
        let (marker, there) = (MarkerOf { sent, ..route::marker(&image, term, &marking) }, part.clone());
        let written = match route::route(&image, self.id, &part) {
            Route::Deleted => Ok(()),
            Route::Nowhere => Err(NOBODY),
            Route::To(leader) => {
                let write = move |p: Rc<Process>| p.write_marker(there, marker);
                self.w.call(Some(self.machine), machine_of(leader), write).await
            }
        };
        self.w
            .log(|| format!("[{}-{}] broker {} sent {marker:?}: {written:?}", part.0, part.1, self.machine));
        self.tell::<Txns>(Event::Marked { term, marking, part, is_done: route::is_done(written) });
    }
}
