//! Transactional producers: they write to several partitions and commit an offset, all or nothing.
//!
//! One has a new epoch for each transaction (KIP-890). The other keeps its epoch, so that only the coordinator's epoch
//! tells a late marker from a new one. Nothing protects it from its own late requests, so it starts anew after a silence.
//! Like librdkafka, it may give the sequence of an aborted batch to the next one.

use super::clients::{Client, To, first_partition, is_passing};
use super::coordinators::Txns;
use super::net::SILENCE;
use super::options::ORDERS;
use super::process::Process;
use super::world::World;
use protocol::ErrorCode;
use protocol::records::{BatchBuilder, Codec};
use rules::coordinator::partition_of;
use rules::coordinator::route::{OFFSETS_TOPIC, TRANSACTIONS_TOPIC};
use rules::groups::coordinator;
use rules::partition::producer::Origin;
use rules::transaction::calls::{Added, Reply, Request};
use rules::transaction::state::{Identity, MOVES_EPOCH};
use rules::transaction::verify::Generation;
use std::collections::BTreeMap;
use std::rc::Rc;

struct Transactor {
    client: Client,
    /// Its transactional id, and the group that it commits for.
    id: &'static str,
    moves_epoch: bool,
    who: Identity,
    sequences: BTreeMap<&'static str, i32>,
    /// The newest offset that it knows to be committed, and whether it has sent another since it last looked.
    offset: Option<i64>,
    has_sent_offset: bool,
    /// Each TxnOffsetCommit since the last look at the offset holds a clone, until a broker has finished it.
    running: Rc<()>,
    /// `None`: any topic that has transactions.
    topic: Option<&'static str>,
}

/// Transactional ids, and whether their epochs move.
pub const IDS: [(&str, bool); 2] = [("modern", true), ("classic", false)];

pub fn start(w: &Rc<World>, topic: Option<&'static str>) {
    for (id, moves_epoch) in IDS {
        w.client(format!("[{id}]"), &[2, 8], move |client: Client| {
            let (who, sequences, offset, has_sent_offset, running) = Default::default();
            Transactor { client, id, moves_epoch, who, sequences, offset, has_sent_offset, running, topic }
                .run()
        });
    }
}

/// A late duplicate of a read is harmless. So is that of a batch, because the batch has its sequence.
fn harmless(code: ErrorCode) -> ErrorCode {
    if code == SILENCE { ErrorCode::REQUEST_TIMED_OUT } else { code }
}

impl Transactor {
    /// A producer that is fenced, or whose transaction times out, starts again, because it does not know how the transaction
    /// ended.
    async fn run(mut self) {
        while let Err(code) = self.live().await {
            use ErrorCode as E;
            let is_fenced = matches!(code, E::PRODUCER_FENCED | E::INVALID_PRODUCER_EPOCH)
                || (code == E::UNKNOWN_PRODUCER_ID && !self.moves_epoch);
            if !is_fenced && code != SILENCE {
                self.client.check(Err(format!("cannot go on: {code}")));
            }
        }
    }

    async fn live(&mut self) -> Result<(), ErrorCode> {
        let (w, id) = (self.client.w.clone(), self.id);
        let timeout_ms = if w.mishap(200) { 4_000 } else { 60_000 };
        self.ask(
            "InitProducerId",
            Request::Init { id: id.into(), timeout_ms, expected: None, fresh_id: None, owner: None },
        )
        .await?;
        loop {
            let txn = w.fresh() as i64;
            w.log(|| format!("[{id}] begins transaction {txn} as {:?}", self.who));
            self.produce(txn).await?;
            if self.has_sent_offset {
                self.look_at_offset().await?;
            }
            let is_last = self.client.rest().await;
            let sequence = self.sequences.get(ORDERS).copied().unwrap_or(0);
            if w.chance(600) {
                self.produce(txn).await?;
            }
            // The last batch has timed out in the client, which takes it for lost.
            let gives_up = !self.moves_epoch && w.mishap(150);
            if gives_up {
                self.sequences.insert(ORDERS, sequence);
            }
            if w.mishap(500) {
                self.commit_offset(txn).await?;
            }
            if w.mishap(50) {
                // It dies in the middle of things.
                return Err(SILENCE);
            }
            let (is_commit, client_version) =
                (!gives_up && !w.mishap(350), if self.moves_epoch { MOVES_EPOCH } else { 0 });
            w.story.borrow_mut().wanted.extend(is_commit.then_some(txn));
            self.ask(
                "EndTxn",
                Request::End { id: id.into(), who: self.who, is_commit, client_version, fresh_id: None },
            )
            .await?;
            self.client.check(w.story.borrow_mut().ended(txn, is_commit, &self.client.name));
            if is_commit && self.has_sent_offset {
                self.offset = Some(txn);
            }
            if is_last {
                return Ok(());
            }
        }
    }

    /// Retries a request as long as its error is transient.
    async fn insist<T>(
        &mut self,
        request: impl AsyncFn(&mut Client) -> Result<T, ErrorCode>,
    ) -> Result<T, ErrorCode> {
        loop {
            match request(&mut self.client).await {
                Err(code) if is_passing(code) && (self.moves_epoch || code != SILENCE) => {}
                answer => return answer,
            }
        }
    }

    /// InitProducerId or EndTxn, which may give it another epoch.
    async fn ask(&mut self, what: &str, request: Request) -> Result<(), ErrorCode> {
        let has_epoch = self.moves_epoch || matches!(request, Request::Init { .. });
        let to = To::Coordinator(TRANSACTIONS_TOPIC, self.id);
        let ask = async move |p: Rc<Process>| match p.ask::<Txns>(request).await? {
            Reply::Init(who) | Reply::Ended(who) => who,
            other => panic!("a producer is answered with {other:?}"),
        };
        let who = self.insist(async |c: &mut Client| c.call(what, to, ask.clone()).await).await?;
        if has_epoch {
            (self.who, self.sequences) = (who, BTreeMap::new());
        }
        Ok(())
    }

    async fn add(&mut self, topic: &'static str, partition: i32) -> Result<(), ErrorCode> {
        if self.moves_epoch {
            return Ok(());
        }
        let (id, who, to) = (self.id, self.who, To::Coordinator(TRANSACTIONS_TOPIC, self.id));
        let add = move |p: Rc<Process>| p.add_partition(id, who, (topic.into(), partition), Added::Client);
        self.insist(async |c: &mut Client| c.call("AddPartitionsToTxn", to, add).await).await
    }

    fn builder(&self, sequence: i32) -> BatchBuilder {
        BatchBuilder::new(Codec::None).producer(self.who.0, self.who.1, sequence).transactional()
    }

    async fn produce(&mut self, txn: i64) -> Result<(), ErrorCode> {
        let w = self.client.w.clone();
        let topics: Vec<&'static str> =
            w.options.topics.iter().filter(|t| t.has_transactions).map(|t| t.name).collect();
        let topic = self.topic.or(w.pick(&topics)).expect("a topic for transactions");
        self.add(topic, 0).await?;
        let id = first_partition(w.image().topic(topic).expect("a topic that stays").id);
        let batch = w.batch(self.builder(self.sequences.get(topic).copied().unwrap_or(0)), txn);
        self.sequences.insert(topic, batch.1.last_sequence() + 1);
        let how = Some((self.id, Generation::of_produce(if self.moves_epoch { 12 } else { 9 })));
        let send = async |c: &mut Client| c.send(id, vec![batch.clone()], true, how).await.map_err(harmless);
        self.insist(send).await.map(drop)
    }

    async fn commit_offset(&mut self, txn: i64) -> Result<(), ErrorCode> {
        let (w, id, producer) = (self.client.w.clone(), self.id, self.who);
        let partition = partition_of(id, w.options.topic(OFFSETS_TOPIC).partitions);
        self.add(OFFSETS_TOPIC, partition).await?;
        self.has_sent_offset = true;
        let (h, how) = (
            w.batch(self.builder(-1), txn).1,
            Generation::of_offset_commit(if self.moves_epoch { 5 } else { 3 }),
        );
        let running = self.running.clone();
        let commit = move |p: Rc<Process>| async move {
            let (request, replica) = (p.commit_of(txn)?, p.local(OFFSETS_TOPIC, partition)?);
            let _running = running;
            p.verify(&replica, &h, Origin::Coordinator, (id, how)).await;
            p.ask_groups(coordinator::Request::TxnCommit { group: id.into(), request, producer }).await
        };
        let to = To::Coordinator(OFFSETS_TOPIC, id);
        self.insist(async |c: &mut Client| c.call("TxnOffsetCommit", to, commit.clone()).await)
            .await
            .map(drop)
    }

    /// A new transaction has begun, so all markers of those before it are written: their offsets are decided.
    async fn look_at_offset(&mut self) -> Result<(), ErrorCode> {
        // A request that was given up may still arrive, and its offset counts as pending until the log has refused it.
        let (id, known, may_be_pending) =
            (self.id, self.offset, Rc::strong_count(&std::mem::take(&mut self.running)) > 1);
        let (told, is_pending) =
            self.insist(async |c: &mut Client| c.fetch_offset(id, known).await.map_err(harmless)).await?;
        if is_pending && !may_be_pending {
            self.client.check(Err("an offset still waits for the end of a transaction that is over".into()));
        }
        if let Some(txn) = told {
            self.client.check(self.client.w.story.borrow_mut().ended(txn, true, "OffsetFetch"));
        }
        (self.offset, self.has_sent_offset) = (told, false);
        Ok(())
    }
}
