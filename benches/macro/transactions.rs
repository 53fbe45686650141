//! Runs transactions of several producers at once, as clients of `transaction.version` 2 do: produce, wait, end.
//!
//! Invariants:
//! - Batches are patched for the new epoch that follows every transaction, and are not encoded again.
//! - An error ends the run.

use crate::admin::{self, is_early, is_fine};
use crate::clock;
use crate::conn::Conn;
use crate::histogram::Histogram;
use crate::probe::Stall;
use crate::row::Context;
use crate::system;
use crate::wire::{self, Produce};
use protocol::message::k22_init_producer_id::{InitProducerIdRequest, InitProducerIdResponse};
use protocol::message::k26_end_txn::{EndTxnRequest, EndTxnResponse};
use std::time::Duration;

/// Clients that speak these versions follow the newer flow.
const END_TXN_VERSION: i16 = 5;
const PRODUCE_VERSION: i16 = 12;

#[derive(Default)]
struct Committed {
    transactions: u64,
    latency: Histogram,
}

struct Producer {
    conn: Conn,
    id: String,
    producer_id: i64,
    epoch: i16,
    request: Produce,
}

impl Producer {
    fn open(address: &str, topic: &str, partition: i32, records: usize) -> Result<Producer, String> {
        let mut conn = Conn::open(address)?;
        let id = format!("load-{topic}-{partition}");
        let wait = Duration::from_secs(60);
        admin::wait_coordinator(&mut conn, admin::TRANSACTION, &id)?;
        let mut given = InitProducerIdResponse::default();
        clock::poll("a producer id", wait, || {
            let q = InitProducerIdRequest {
                transactional_id: Some(id.as_str().into()),
                transaction_timeout_ms: 60_000,
                producer_id: -1,
                producer_epoch: -1,
                ..InitProducerIdRequest::default()
            };
            given = conn.call(22, 4, &q)?;
            is_fine("InitProducerId", given.error_code)
        })?;
        let version = conn.version(0, PRODUCE_VERSION)?;
        if version < PRODUCE_VERSION || conn.version(26, END_TXN_VERSION)? < END_TXN_VERSION {
            return Err("the broker has no transaction.version 2".into());
        }
        let (producer_id, epoch) = (given.producer_id, given.producer_epoch);
        let batch = wire::transactional(records, 100, clock::wall().as_millis() as i64, producer_id, epoch)?;
        let request = Produce::within(Some(&id), topic, partition, -1, &batch, version)?;
        Ok(Producer { conn, id, producer_id, epoch, request })
    }

    /// One transaction from its first record to the answer of its end.
    fn transact(&mut self) -> Result<(), String> {
        self.request.set_epoch(self.producer_id, self.epoch)?;
        // The coordinator may still write the markers of the last one.
        loop {
            self.conn.sender.send(&self.request.frame)?;
            match self.request.check.code(self.conn.receiver.receive()?)? {
                0 => break,
                c if is_early(c) => clock::sleep(Duration::from_micros(200)),
                c => return Err(format!("produce of {}: error {c}", self.id)),
            }
        }
        loop {
            let q = EndTxnRequest {
                transactional_id: self.id.as_str().into(),
                producer_id: self.producer_id,
                producer_epoch: self.epoch,
                committed: true,
            };
            let a: EndTxnResponse = self.conn.call(26, END_TXN_VERSION, &q)?;
            if is_fine("EndTxn", a.error_code)? {
                (self.producer_id, self.epoch) = (a.producer_id, a.producer_epoch);
                return Ok(());
            }
            clock::sleep(Duration::from_micros(200));
        }
    }
}

/// Ten producers with a partition and a connection each, 100 records a transaction: processor time of one, how many a
/// second, and their p99.
pub fn row(c: &Context<'_>) -> Result<Vec<f64>, String> {
    const TOPIC: &str = "transactions";
    let broker = c.shared()?;
    let mut admin = broker.connect()?;
    admin::create_serving(&mut admin, TOPIC, 10)?;
    let all = (0..10).map(|p| Producer::open(&broker.address, TOPIC, p, 100));
    let mut crowd = Crowd(all.collect::<Result<_, _>>()?);
    crowd.run(c.warm_up(15))?;
    system::calm(&broker.recipe.dir)?;
    let time = c.seconds(4, 3);
    let (done, cpu) = c.probed(Stall::IsOfTheLoad, || broker.cpu_of(|| crowd.run(time)))?;
    admin::delete(&mut admin, TOPIC)?;
    let n = done.transactions as f64;
    Ok(vec![cpu * 1e6 / n, n / time.as_secs_f64(), done.latency.ms(99.0)])
}

struct Crowd(Vec<Producer>);

impl Crowd {
    fn run(&mut self, time: Duration) -> Result<Committed, String> {
        let until = clock::now() + time;
        std::thread::scope(|s| {
            let one = |p: &mut Producer| {
                let mut done = Committed::default();
                loop {
                    let began = clock::now();
                    if began >= until {
                        return Ok::<Committed, String>(done);
                    }
                    p.transact()?;
                    done.latency.record(clock::now() - began);
                    done.transactions += 1;
                }
            };
            let running: Vec<_> = self.0.iter_mut().map(|p| s.spawn(move || one(p))).collect();
            let mut all = Committed::default();
            for r in running {
                let done = r.join().unwrap_or_else(|_| Err("a producer thread panicked".into()))?;
                all.transactions += done.transactions;
                all.latency.merge(&done.latency);
            }
            Ok(all)
        })
    }
}
