//! The thread `audit`: it takes rows from the queue, writes them to the files, and keeps them until the topic has them.
//!
//! Invariants:
//! - The thread sleeps while there are no events.
//! - Rows that miss a file or the topic are counted and logged.
//! - While neither the files nor the topic can take more, no read or write that needs a row is served.

use super::files::Files;
use super::line::Line;
use super::{Shared, TOPIC, topic};
use crate::broker::Broker;
use crate::metrics::table::{AUDIT_DROPPED, AUDIT_EVENTS, AUDIT_USES};
use rules::security::audit::{self, Kind, Row, Weight};
use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{sleep, sleep_until, timeout};

/// Pauses after a write, so that a busy log is written in few pieces. Each batch of the topic costs a sync on every replica.
const FILE_PAUSE: Duration = Duration::from_millis(5);
const TOPIC_PAUSE: Duration = Duration::from_millis(100);
/// How long a first start waits for a client before it creates the topic. Brokers that join meanwhile get replicas.
const FORMING_WAIT: Duration = Duration::from_secs(30);
/// Bytes of lines that wait for the topic. Changes, uses and counts of dropped events may fill twice this.
const BACKLOG_BYTES_MAX: usize = 32 << 20;
/// The most principals whose dropped events are counted separately when the backlog is full.
const MISSED_MAX: usize = 1_024;
const BATCH_BYTES_MAX: usize = 512 << 10;
/// How long a shutdown waits for the topic: before it hands its partitions over, and after its last request.
const SETTLE_WAIT: Duration = Duration::from_secs(2);
const STOP_WAIT: Duration = Duration::from_millis(500);
/// How long each flush waits for the files.
const FILE_WAIT: Duration = Duration::from_secs(5);

/// Lines that the topic has not acknowledged.
#[derive(Default)]
struct Backlog {
    lines: VecDeque<Line>,
    bytes: usize,
    /// Events dropped for lack of room, by principal, since the last row that reported dropped events.
    missed: BTreeMap<Box<str>, u64>,
    /// The last write to the files failed.
    are_files_failing: bool,
    /// A client has come or the broker stops, so the topic is needed now.
    is_due: bool,
}

impl Backlog {
    fn push(&mut self, line: Line) {
        let is_use = line.weight == Weight::Use;
        let is_precious = is_use || matches!(line.kind, Kind::Change | Kind::Dropped);
        // This use was served and no file has it, so it is kept. Few can follow, because a stuck queue takes no new ones.
        let is_only_copy = is_use && self.are_files_failing;
        if self.bytes >= BACKLOG_BYTES_MAX * (1 + usize::from(is_precious)) && !is_only_copy {
            AUDIT_DROPPED.counter(&["topic"]).increment(line.count);
            let is_named = self.missed.len() < MISSED_MAX || self.missed.contains_key(&line.principal);
            *self.missed.entry(if is_named { line.principal } else { "".into() }).or_default() += line.count;
        } else {
            self.bytes += line.text.len();
            self.lines.push_back(line);
        }
    }

    /// Neither the files nor the topic take rows, and the memory for them is used up.
    fn is_stuck(&self) -> bool {
        self.are_files_failing && self.bytes >= BACKLOG_BYTES_MAX
    }

    /// Time and text of the oldest lines.
    fn batch(&self) -> Vec<(i64, String)> {
        let mut bytes = 0;
        let fitting = self.lines.iter().take_while(|line| {
            bytes += line.text.len();
            bytes <= BATCH_BYTES_MAX
        });
        fitting.map(|line| (line.wall_ms, line.text.clone())).collect()
    }

    fn forget(&mut self, lines: usize) {
        self.bytes -= self.lines.drain(..lines).map(|line| line.text.len()).sum::<usize>();
    }
}

/// Asks the thread to write all rows, pending repeats included. The thread replies when the files have them.
type Flush = oneshot::Sender<()>;

/// The thread ends when this is dropped.
pub struct Writer(Option<(mpsc::Sender<Flush>, watch::Receiver<Backlog>)>);

/// Begins to write the broker's audit log, if that is on. Fails only if the system gives no thread.
pub fn start(broker: &Arc<Broker>) -> io::Result<Writer> {
    // Registers the counters at 0, because an alert on their increase needs an earlier sample.
    for place in ["share", "queue", "file", "topic"] {
        AUDIT_DROPPED.counter(&[place]).increment(0);
    }
    for fate in ["shortened", "refused"] {
        AUDIT_USES.counter(&[fate]).increment(0);
    }
    AUDIT_EVENTS.counter(&[]).increment(0);
    let Some(shared) = broker.audit.0.clone() else { return Ok(Writer(None)) };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build()?;
    let ((flush, flushes), (backlog, seen)) = (mpsc::channel(2), watch::channel(Backlog::default()));
    let broker = broker.clone();
    std::thread::Builder::new().name("audit".into()).spawn(move || {
        runtime.block_on(async {
            tokio::select! {
                () = to_files(&broker, &shared, flushes, &backlog) => {}
                () = to_topic(&broker, &shared, &backlog) => {}
            }
        });
    })?;
    Ok(Writer(Some((flush, seen))))
}

impl Writer {
    /// Waits briefly for the topic to take all events so far. `stop` logs how many it has not taken.
    pub async fn settle(&self) {
        self.flush(SETTLE_WAIT).await;
    }

    /// Writes the last events and ends the thread.
    pub async fn stop(self) {
        match self.flush(STOP_WAIT).await {
            Some(0) => {}
            Some(n) => tracing::warn!("{TOPIC} may lack the last {n} rows of this broker's audit files"),
            None => tracing::error!("the last events of the audit log were not written in time"),
        }
    }

    /// The number of rows that the topic has not acknowledged after `wait`; `None` if the thread does not answer.
    async fn flush(&self, wait: Duration) -> Option<usize> {
        let Some((flush, mut backlog)) = self.0.clone() else { return Some(0) };
        let (done, written) = oneshot::channel();
        flush.try_send(done).ok()?;
        timeout(FILE_WAIT, written).await.ok()?.ok()?;
        drop(timeout(wait, backlog.wait_for(|b| b.lines.is_empty())).await);
        Some(backlog.borrow().lines.len())
    }
}

async fn to_files(
    broker: &Broker,
    shared: &Shared,
    mut flushes: mpsc::Receiver<Flush>,
    backlog: &watch::Sender<Backlog>,
) {
    let files = Files { dir: broker.config.data_dir.join("audit"), bytes_max: shared.file_bytes };
    loop {
        let due_ms = shared.queue.lock().due_ms();
        let flush = tokio::select! {
            flush = flushes.recv() => if flush.is_some() { flush } else { return },
            () = shared.filled.notified() => None,
            () = sleep_until(shared.clock.instant(due_ms.unwrap_or(0))), if due_ms.is_some() => None,
        };
        let rows = match flush {
            Some(_) => shared.queue.lock().take_all(),
            None => shared.queue.lock().take(shared.clock.mono_ms()),
        };
        shared.emptied.notify_waiters();
        if flush.is_some() || rows.iter().any(|row| row.what.event().address.is_some()) {
            backlog.send_modify(|b| b.is_due = true);
        }
        if !rows.is_empty() {
            let lines: Vec<Line> = rows.into_iter().map(|row| Line::of(&row, broker.me)).collect();
            let is_written = write(&files, &lines, backlog.borrow().are_files_failing);
            backlog.send_modify(|b| {
                b.are_files_failing = !is_written;
                lines.into_iter().for_each(|line| b.push(line));
                shared.queue.lock().set_stuck(b.is_stuck());
            });
        }
        if let Some(done) = flush {
            // The caller may have stopped waiting.
            let _ = done.send(());
        }
        sleep(FILE_PAUSE).await;
    }
}

/// True if the files have the lines. Only the first failure and the recovery are logged.
fn write(files: &Files, lines: &[Line], was_failing: bool) -> bool {
    let events = lines.iter().map(|line| line.count).sum();
    AUDIT_EVENTS.counter(&[]).increment(events);
    let (written, dir) = (files.append(lines), files.dir.display());
    match &written {
        Ok(()) if was_failing => tracing::info!("the audit log is written to {dir} again"),
        Err(e) if !was_failing => tracing::error!("the audit log cannot be written to {dir}: {e}"),
        _ => {}
    }
    written.inspect_err(|_| AUDIT_DROPPED.counter(&["file"]).increment(events)).is_ok()
}

async fn to_topic(broker: &Broker, shared: &Shared, backlog: &watch::Sender<Backlog>) {
    let (mut producer, mut seen) = (topic::Producer::default(), backlog.subscribe());
    if broker.topics.by_name(TOPIC).is_none() {
        drop(timeout(FORMING_WAIT, seen.wait_for(|b| b.is_due)).await);
    }
    while let Ok(batch) = seen.wait_for(|b| !b.lines.is_empty()).await.map(|b| b.batch()) {
        producer.deliver(broker, &batch).await;
        backlog.send_modify(|b| {
            b.forget(batch.len());
            let missed =
                if b.bytes < BACKLOG_BYTES_MAX { std::mem::take(&mut b.missed) } else { BTreeMap::new() };
            for (principal, count) in missed {
                let what = audit::dropped(
                    &principal,
                    "the topic could not take them; see this broker's audit files",
                );
                b.push(Line::of(&Row { what, wall_ms: broker.clock.now().wall_ms, count }, broker.me));
            }
            shared.queue.lock().set_stuck(b.is_stuck());
        });
        if backlog.borrow().bytes < BATCH_BYTES_MAX {
            sleep(TOPIC_PAUSE).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FIT: usize = 2 * BACKLOG_BYTES_MAX / BATCH_BYTES_MAX;

    fn line(kind: Kind, weight: Weight) -> Line {
        Line {
            text: "x".repeat(BATCH_BYTES_MAX / 2),
            wall_ms: 0,
            count: 3,
            kind,
            weight,
            principal: "User:a".into(),
        }
    }

    #[test]
    fn a_full_backlog_counts_refusals_by_principal_and_still_takes_changes_and_uses() {
        let mut backlog = Backlog::default();
        (0..FIT + 2).for_each(|_| backlog.push(line(Kind::Access, Weight::Usual)));
        backlog.push(line(Kind::Change, Weight::Usual));
        backlog.push(line(Kind::Access, Weight::Use));
        assert_eq!((backlog.lines.len(), backlog.missed["User:a"], backlog.batch().len()), (FIT + 2, 6, 2));
        backlog.forget(3);
        backlog.push(line(Kind::Access, Weight::Usual));
        assert_eq!((backlog.lines.len(), backlog.missed["User:a"]), (FIT, 6));
    }

    #[test]
    fn without_files_a_full_backlog_is_stuck_and_loses_no_use() {
        let mut backlog = Backlog::default();
        (0..2 * FIT + 1).for_each(|_| backlog.push(line(Kind::Access, Weight::Use)));
        assert_eq!(
            (backlog.lines.len(), backlog.is_stuck()),
            (2 * FIT, false),
            "the files have the last one"
        );
        backlog.are_files_failing = true;
        backlog.push(line(Kind::Access, Weight::Use));
        assert_eq!((backlog.lines.len(), backlog.is_stuck()), (2 * FIT + 1, true));
        backlog.forget(FIT + 2);
        assert!(!backlog.is_stuck());
    }
}
