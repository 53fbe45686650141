//! Producers, readers and the operator. A client keeps its metadata until a request fails, so it also talks to brokers
//! that were replaced.
//!
//! Clients rest most of the time, and all wake just before a fault. When the world is healed, each must get through one
//! more round, and then ends.

use super::handlers::{Batch, InTxn, NOT_LEADER};
use super::net::{NOBODY, SILENCE};
use super::options::{BRIEF, MIN_ISR, ORDERS, Topic};
use super::process::Process;
use super::world::{World, machine_of, uuid};
use super::{consumers, groups, hanging, transactors};
use lipno_sim::timeline::{MILLI, SECOND};
use metadata::{Command, Image, Resource};
use protocol::ErrorCode;
use protocol::ids::{BrokerId, PartitionIndex, TopicId, TopicPartition};
use protocol::records::{BatchBuilder, BatchHeader, Codec, NewRecord};
use rules::coordinator::route::coordinator_of;
use std::fmt::Debug;
use std::rc::Rc;
use std::sync::Arc;

/// Whom a request is for.
#[derive(Clone, Copy)]
pub enum To {
    Leader(TopicPartition),
    /// An internal topic, and a group or a transactional id.
    Coordinator(&'static str, &'static str),
}

pub struct Client {
    pub w: Rc<World>,
    /// In brackets, as the log has it.
    pub name: String,
    image: Arc<Image>,
    /// The longest that it rests.
    rest_us: u64,
    failures: u64,
}

/// Whether client libraries retry the same request after this error, some time later.
pub fn is_passing(code: ErrorCode) -> bool {
    use ErrorCode as E;
    matches!(
        code,
        NOBODY
            | SILENCE
            | NOT_LEADER
            | E::NOT_ENOUGH_REPLICAS
            | E::KAFKA_STORAGE_ERROR
            | E::REQUEST_TIMED_OUT
            | E::UNKNOWN_TOPIC_OR_PARTITION
            | E::NOT_COORDINATOR
            | E::COORDINATOR_NOT_AVAILABLE
            | E::COORDINATOR_LOAD_IN_PROGRESS
            | E::CONCURRENT_TRANSACTIONS
    )
}

impl World {
    /// Starts a client, which rests for one of so many seconds at most.
    pub fn client(self: &Rc<World>, name: String, rests: &[u64], run: impl AsyncFnOnce(Client) + 'static) {
        let (w, key, rest_us) = (self.clone(), name.clone(), self.pick(rests).unwrap_or(1) * SECOND);
        let client = Client { w: w.clone(), name: name.clone(), image: w.image(), rest_us, failures: 0 };
        let task = self.spawn(async move {
            run(client).await;
            w.clients.borrow_mut().remove(&key);
        });
        self.clients.borrow_mut().insert(name, task);
    }

    /// Wakes clients within this time.
    pub fn rush(&self, us: u64) {
        for task in self.clients.borrow().values().filter(|_| !self.mishap(400)) {
            self.wake_at(*task, self.now_us() + self.within(0, us));
        }
    }

    /// Fills a batch. Its first value is `number`; keys repeat, and some records are tombstones.
    pub fn batch(&self, mut b: BatchBuilder, number: i64) -> Batch {
        let (value, timestamp) =
            (number.to_be_bytes().repeat(3), 1_700_000_000_000 + (self.now_us() / MILLI) as i64);
        for i in 0..self.within(1, 3) {
            let value = (i == 0 || self.chance(500)).then_some(value.as_slice());
            b.push(NewRecord { timestamp, key: Some(&[self.within(0, 30) as u8]), value, headers: &[] });
        }
        let bytes = b.finish().expect("an uncompressed batch");
        (bytes.clone(), BatchHeader::read(&bytes).expect("a whole batch"))
    }
}

impl Client {
    /// Returns whether the next round is the last.
    pub async fn rest(&self) -> bool {
        let most = if self.w.is_healing.get() { 100 * MILLI } else { self.rest_us };
        self.w.nap(self.w.now_us() + self.w.within(0, most)).await;
        self.w.is_healing.get()
    }

    pub fn check(&self, result: Result<(), String>) {
        if let Err(why) = result {
            self.w.fail(format!("{} {why}", self.name));
        }
    }

    /// Waits, and asks any broker for its metadata.
    pub async fn back_off(&mut self) {
        let w = &self.w;
        self.failures = (self.failures + 1).min(if w.is_healing.get() { 2 } else { 6 });
        w.sleep(w.within(10 * MILLI, self.failures * 300 * MILLI)).await;
        if let Some(p) = w.dial(None, w.any_machine()).filter(|p| p.runs()) {
            self.image = p.image();
        }
    }

    /// One request. After a failure it backs off.
    pub async fn call<T: Debug + 'static>(
        &mut self,
        what: &str,
        to: To,
        handler: impl AsyncFnOnce(Rc<Process>) -> Result<T, ErrorCode> + 'static,
    ) -> Result<T, ErrorCode> {
        let broker = match to {
            To::Leader(id) => self.image.partition(id).and_then(|p| p.led_by()),
            To::Coordinator(topic, key) => coordinator_of(&self.image, topic, key).map(|(_, broker)| broker),
        };
        let mut answer = Err(NOBODY);
        if let Some(m) = broker.map(machine_of) {
            answer = self.w.call(None, m, handler).await;
            self.w.log(|| format!("{} {what} at broker {m}: {answer:?}", self.name));
        }
        match answer {
            Ok(_) => self.failures = 0,
            Err(_) => self.back_off().await,
        }
        answer
    }

    /// Sends batches without waiting between them. Returns how many of the first batches are stored, which is at least one.
    pub async fn send(
        &mut self,
        id: TopicPartition,
        batches: Vec<Batch>,
        wait_all: bool,
        txn: Option<InTxn>,
    ) -> Result<usize, ErrorCode> {
        let produce = async move |p: Rc<Process>| {
            let answers = p.produce(id, batches, wait_all, txn).await?;
            answers[0].map(|_| answers)
        };
        let leader = |image: &Image| image.partition(id).and_then(|p| p.led_by());
        let was_replaced = leader(&self.image) != leader(&self.w.image());
        match self.call("Produce", To::Leader(id), produce).await {
            Ok(answers) => Ok(answers.iter().take_while(|a| a.is_ok()).count()),
            // As in Kafka, a leader that does not know of its successor misses the batches that this one took. Client
            // libraries do not go back to it (KIP-320); this client does, because that tests the other refusals.
            Err(ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER) if was_replaced => Err(NOT_LEADER),
            Err(code) => Err(code),
        }
    }

    /// False once the partition is deleted.
    fn is_open(&self, id: TopicPartition) -> bool {
        !self.w.ledger(id).borrow().is_deleted
    }

    /// Sends each batch until it is acknowledged, with acks=all. Between them go some without sequence, with acks=1.
    async fn produce(mut self, id: TopicPartition) {
        let w = self.w.clone();
        let (mut producer_id, mut epoch, mut sequence) = (w.fresh() as i64, 0, 0);
        while self.is_open(id) {
            let is_last = self.rest().await;
            if w.mishap(60) {
                (producer_id, sequence) = (w.fresh() as i64, 0);
            }
            let (wait_all, mut batches) = (!w.mishap(300), Vec::new());
            for _ in 0..w.pick(&[1, 1, 2, 3]).unwrap_or(1) {
                let b = BatchBuilder::new(Codec::None);
                let batch = w.batch(
                    if wait_all { b.producer(producer_id, epoch, sequence) } else { b },
                    w.fresh() as i64,
                );
                sequence += if wait_all { batch.1.records_count } else { 0 };
                batches.push(batch);
            }
            while !batches.is_empty() && self.is_open(id) {
                match self.send(id, batches.clone(), wait_all, None).await {
                    Ok(stored) => drop(batches.drain(..stored)),
                    Err(code) if is_passing(code) => {}
                    Err(_) if w.ledger(id).borrow().has_lost => {
                        (epoch, sequence) = (epoch + 1, 0);
                        break;
                    }
                    Err(code) => self.check(Err(format!(
                        "cannot go on at sequence {}: {code}",
                        batches[0].1.base_sequence
                    ))),
                }
            }
            if is_last && batches.is_empty() {
                return;
            }
        }
    }

    /// Reads committed records, and deletes some where the topic allows it.
    async fn read(mut self, id: TopicPartition, topic: Topic) {
        let mut at = 0;
        while self.is_open(id) {
            let is_last = self.rest().await;
            match self.call("Fetch", To::Leader(id), move |p: Rc<Process>| p.read(id, at)).await {
                Ok(_) if is_last => return,
                Ok(next) => at = next,
                Err(_) => continue,
            }
            if topic.is_cold && self.w.mishap(50) {
                // Whether it went through shows in the images.
                _ = self.call("DeleteRecords", To::Leader(id), move |p: Rc<Process>| p.delete_cold(id)).await;
            } else if topic.has_retention && !topic.has_table && !topic.is_expendable && self.w.chance(400) {
                let deleted = self
                    .call("DeleteRecords", To::Leader(id), move |p: Rc<Process>| p.delete_records(id))
                    .await;
                self.check(
                    deleted.or_else(|code| is_passing(code).then_some(()).ok_or(format!("is told {code}"))),
                );
            }
        }
    }
}

pub fn first_partition(topic: TopicId) -> TopicPartition {
    TopicPartition { topic, partition: PartitionIndex(0) }
}

/// Sends a command to one broker after the other, until the image shows its effect.
async fn insist(w: &Rc<World>, command: impl Fn() -> Command, is_done: impl Fn(&Image) -> bool) {
    while !is_done(&w.image()) {
        w.send(w.any_machine(), command()).take(w, w.now_us() + 300 * MILLI).await;
    }
}

/// Makes a topic and starts its clients. One with a table has a replica on the sole writer.
async fn create(w: &Rc<World>, t: Topic) {
    let id = TopicId(uuid(w.fresh()));
    let place = |_| {
        let writer = w.image().sole_writer.filter(|_| t.has_table);
        let mut brokers: Vec<BrokerId> = w.image().brokers.keys().copied().collect();
        w.rng.borrow_mut().shuffle(&mut brokers);
        brokers.sort_by_key(|b| Some(*b) != writer);
        brokers.truncate(if t.begins_alone { 1 } else { t.replicas });
        w.rng.borrow_mut().shuffle(&mut brokers);
        brokers
    };
    let mut configs = vec![("unclean.leader.election.enable".to_string(), t.allows_unclean.to_string())];
    if !t.has_usual_min_isr() {
        configs.push((MIN_ISR.into(), t.min_isr.to_string()));
    }
    configs.extend(t.is_cold.then(|| (metadata::image::COLD_CONFIG.into(), "true".into())));
    let command = || {
        let (name, assignment) = (t.name.into(), (0..t.partitions).map(place).collect());
        let topic = Command::CreateTopic { name, id, assignment, configs: configs.clone() };
        let table = Command::CreateLakeTable { topic: id, table: t.name.into(), location: t.name.into() };
        Command::Many([topic].into_iter().chain(t.has_table.then_some(table)).collect())
    };
    insist(w, command, |image| image.topics.contains_key(&id)).await;
    if !t.name.starts_with("__") {
        let (id, name) = (first_partition(id), |what| format!("[{}-0] {what} {}", t.name, w.fresh()));
        w.client(name("producer"), &[1, 4, 10], move |c: Client| c.produce(id));
        w.client(name("reader"), &[10], move |c: Client| c.read(id, t));
    }
}

/// Lowers the min ISR of `ORDERS`, or raises it again. That counts once every broker has heard of it.
fn change_configs(w: &Rc<World>) {
    let id = w.image().names[ORDERS];
    let oldest = w.processes().map(|p| p.image().version).min().unwrap_or(0);
    w.ledger(first_partition(id)).borrow_mut().lowered_below.take_if(|version| *version <= oldest);
    if w.mishap(200) {
        let changes = vec![(MIN_ISR.into(), w.chance(400).then(|| "1".into()))];
        w.send(
            w.any_machine(),
            Command::AlterConfigs { resource: Resource::Topic(ORDERS.into()), topic: Some(id), changes },
        );
    }
}

/// Makes the topics, replaces one now and then, changes configs, and asks for an unclean election where no copy is left.
pub async fn operate(w: Rc<World>) {
    w.clients.borrow_mut().insert("the operator".into(), w.task());
    while w.image().brokers.len() < w.machines.len() - usize::from(w.options.late_broker.is_some()) {
        w.sleep(200 * MILLI).await;
    }
    for topic in &w.options.topics {
        create(&w, *topic).await;
    }
    groups::start(&w);
    consumers::start(&w);
    transactors::start(&w, None);
    hanging::start(&w);
    loop {
        if w.is_healing.get() {
            w.clients.borrow_mut().remove("the operator");
        }
        w.sleep(SECOND).await;
        if w.options.changes_configs {
            change_configs(&w);
        }
        if let Some(id) = w.image().names.get(BRIEF).copied().filter(|_| w.mishap(120)) {
            w.log(|| format!("[{BRIEF}-0] is being deleted"));
            let command = || match w.options.topic(BRIEF).has_table {
                true => Command::CloseTopic { id, at_ms: 0 },
                false => Command::DeleteTopic { id, drop_table: false },
            };
            insist(&w, command, |image| !image.names.contains_key(BRIEF)).await;
            w.sleep(w.within(0, 3 * SECOND)).await;
            create(&w, w.options.topic(BRIEF)).await;
        }
        for t in w.image().topics.values().filter(|t| t.partitions[0].isr.is_empty()) {
            let partitions = vec![(first_partition(t.id), t.partitions[0].leader_epoch)];
            w.send(w.any_machine(), Command::ElectLeaders { unclean: true, partitions });
        }
    }
}
