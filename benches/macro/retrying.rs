//! Produces to one partition and follows its leader from broker to broker, as client libraries do.
//!
//! Invariant: one record is in flight, and it is retried until it is acknowledged.

use crate::broker::Broker;
use crate::conn::Conn;
use crate::wire::{self, PRODUCE_VERSION, Produce};
use crate::{admin, clock};
use std::collections::BTreeMap;
use std::time::Duration;

/// What Java's client and librdkafka wait before they try again (`retry.backoff.ms`).
pub const BACKOFF: Duration = Duration::from_millis(100);
pub const PATIENCE: Duration = Duration::from_secs(90);

pub struct Retrying {
    topic: String,
    /// A broker that stays.
    guide: Conn,
    addresses: BTreeMap<i32, String>,
    /// The newest leader that was heard of, with its leader epoch.
    leader: (i32, i32),
    /// To brokers that led; clients keep them.
    conns: BTreeMap<i32, Conn>,
    request: Produce,
    /// It does not wait if it learns of a newer leader straight after an error, as Java's client since KIP-951.
    is_prompt: bool,
    pub errors: u32,
}

impl Retrying {
    /// Makes a topic on these brokers and returns after its first acknowledgement.
    pub fn of_new_topic(guide: &Broker, topic: String, replicas: &[i32]) -> Result<Retrying, String> {
        let mut guide = guide.connect()?;
        admin::create_on(&mut guide, &topic, replicas)?;
        let batch = wire::batch(1, 100, clock::wall().as_millis() as i64)?;
        let request = Produce::new(&topic, 0, -1, &batch, guide.version(0, PRODUCE_VERSION)?)?;
        let (addresses, conns, leader) = (BTreeMap::new(), BTreeMap::new(), (-1, -1));
        let mut producer =
            Retrying { topic, guide, addresses, leader, conns, request, is_prompt: false, errors: 0 };
        producer.ask_guide()?;
        producer.acknowledged()?;
        Ok(Retrying { errors: 0, ..producer })
    }

    pub fn prompt(self) -> Retrying {
        Retrying { is_prompt: true, ..self }
    }

    fn learn(&mut self, (id, epoch): (i32, i32)) {
        if id >= 0 && epoch >= self.leader.1 {
            self.leader = (id, epoch);
        }
    }

    fn ask_guide(&mut self) -> Result<(), String> {
        let m = admin::metadata(&mut self.guide, Some(&self.topic))?;
        self.addresses
            .extend(m.brokers.iter().map(|b| (b.node_id, format!("{}:{}", b.host.as_str(), b.port))));
        m.topics.iter().flat_map(|t| &t.partitions).for_each(|p| self.learn((p.leader_id, p.leader_epoch)));
        Ok(())
    }

    fn attempt(&mut self) -> Result<(), String> {
        let id = self.leader.0;
        if !self.addresses.contains_key(&id) {
            self.ask_guide()?;
        }
        let mut conn = match self.conns.remove(&id).filter(Conn::is_open) {
            Some(conn) => conn,
            None => Conn::open(self.addresses.get(&id).ok_or("no leader")?)?,
        };
        conn.sender.send(&self.request.frame)?;
        let answer = conn.receiver.receive()?;
        let outcome = self.request.check.answer(answer);
        if outcome.is_err()
            && let Some(hint) = self.request.check.hint(answer)
        {
            self.learn(hint);
        }
        self.conns.insert(id, conn);
        outcome
    }

    /// Sends one record, and returns when it is acknowledged.
    pub fn acknowledged(&mut self) -> Result<(), String> {
        let began = clock::now();
        loop {
            let tried = self.leader;
            let Err(e) = self.attempt() else { return Ok(()) };
            self.errors += 1;
            if began.elapsed() > PATIENCE {
                return Err(format!("no acknowledgement within {PATIENCE:?}: {e}"));
            }
            if self.is_prompt && self.leader == tried {
                self.ask_guide()?;
            }
            if !self.is_prompt || self.leader == tried {
                clock::sleep(BACKOFF);
                self.ask_guide()?;
            }
        }
    }
}
