//! Runs the broker of a history and injects its faults from the main thread: kill -9, kills during startup, SIGSTOP, power cuts.
//!
//! Invariant: after each fault the broker serves again before the next one, so that every recovery is put under load.

use super::board::{Board, Place};
use super::probe::ms;
use super::slow::{delay_syncs, preloading};
use super::worker::Worker;
use super::{CLIENTS, Run, Stage, note};
use crate::disk::{Disk, FileSystem};
use crate::process::{Broker, Spec};
use crate::progress::Progress;
use crate::wait;
use lipno_sim::rng::Rng;
use lipno_tests::history::Kind;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::time::Duration;

const IMAGE_BYTES: u64 = 1 << 30;
/// Several, because a client now and then hangs up before the answer.
const SENDS_AT_CUT: usize = 8;

pub struct Host {
    // Before the disk: it must be gone when that is unmounted.
    broker: Option<Broker>,
    disk: Option<Disk>,
    spec: Spec,
    place: Option<Place>,
    /// For how long there are faults.
    seconds: u64,
    /// Whether syncs are slow before the next power cut. They are before every other one, beginning with the first.
    is_next_cut_slow: bool,
}

impl Host {
    /// A broker on a file system of its own, or in a folder if there can be no such.
    pub fn new(run: &Run<'_>, fs: Option<FileSystem>, seconds: u64) -> Result<Host, String> {
        let disk = fs.map(|fs| Disk::create(run.dir, "history", fs, IMAGE_BYTES)).transpose()?;
        let data = disk.as_ref().map_or_else(|| run.dir.join("history"), |d| d.path().join("data"));
        crate::rounds::remove_dir(&data)?;
        let log = run.dir.join("history.log");
        drop(std::fs::remove_file(&log));
        // Crashed members go quickly.
        let mut spec = Spec::new(run.program, &data, &log).set("group.min.session.timeout.ms=100");
        if let Some(shim) = run.shim {
            spec = preloading(spec, shim)?;
        }
        let spec = run.env.iter().fold(spec, |spec, (k, v)| spec.env(k, v));
        Ok(Host { broker: None, disk, spec, place: None, seconds, is_next_cut_slow: true })
    }

    /// Starts the broker and tells the clients where it is; how long it took.
    fn start(&mut self, board: &Board) -> Result<Duration, String> {
        let broker = self.spec.start_and_wait()?;
        let took = broker.started_in;
        let place = Place { address: broker.address, powerless: Default::default() };
        board.move_to(Some(place.clone()));
        (self.broker, self.place) = (Some(broker), Some(place));
        Ok(took)
    }

    /// Something goes wrong, and the broker comes back; says what it was, and its kind.
    fn strike(&mut self, board: &Board, rng: &mut Rng) -> Result<(&'static str, String), String> {
        match rng.within(0, 99) {
            0..45 => {
                self.kill(board)?;
                let starts = if rng.chance(400) { rng.within(1, 3) } else { 0 };
                for _ in 0..starts {
                    let starting = self.spec.start()?;
                    wait::pause(Duration::from_micros(rng.within(0, 80_000)));
                    starting.process.kill()?;
                }
                let took = self.start(board)?.as_millis();
                Ok(("kills", format!("kill -9, {starts} more at its start, back in {took} ms")))
            }
            45..75 if self.disk.is_some() => {
                let cuts = 1 + u64::from(rng.chance(300));
                let cut = if self.is_next_cut_slow { Host::cut_during_sends } else { Host::cut_and_start };
                self.is_next_cut_slow = !self.is_next_cut_slow;
                let took = cut(self, board, rng, cuts)?.as_millis();
                let fs = self.disk.as_ref().map_or("", |d| d.fs.name());
                Ok(("power cuts", format!("power cut on {fs}, {cuts} in a row, back in {took} ms")))
            }
            _ => {
                // Mostly short, and sometimes longer than clients wait for an answer.
                let longest = if rng.chance(200) { 10_000 } else { 1_000 };
                let ms = rng.within(100, longest);
                let broker = self.broker.as_ref().ok_or("no broker")?;
                broker.process.freeze(Duration::from_millis(ms))?;
                Ok(("freezes", format!("SIGSTOP for {ms} ms")))
            }
        }
    }

    /// Cuts the power so many times in a row; how long the last start took.
    fn cut_and_start(&mut self, board: &Board, rng: &mut Rng, cuts: u64) -> Result<Duration, String> {
        self.cut_power(board)?;
        for _ in 1..cuts {
            // What a first recovery did not sync is lost to a second cut.
            self.start(board)?;
            wait::pass(Duration::from_millis(rng.within(0, 300)))?;
            self.cut_power(board)?;
        }
        self.start(board)
    }

    /// The same while records wait for a late sync, because on a fast disk a cut hardly ever falls between a write and its sync.
    /// An extra client sends them, because all others may be waiting for their group or for a transaction.
    fn cut_during_sends(&mut self, board: &Board, rng: &mut Rng, cuts: u64) -> Result<Duration, String> {
        let mut sender = Worker::new(board, CLIENTS, rng.fork());
        // It gets its producer id while syncs are still fast.
        sender.send();
        delay_syncs(&self.spec, 1_000)?;
        std::thread::scope(|s| {
            s.spawn(|| (0..SENDS_AT_CUT).for_each(|_| sender.send()));
            wait::pass(ms(rng, 50, 300))?;
            self.cut_and_start(board, rng, cuts)
        })
    }

    fn kill(&mut self, board: &Board) -> Result<(), String> {
        let broker = self.broker.take().ok_or("no broker")?;
        board.move_to(None);
        broker.process.kill()
    }

    fn cut_power(&mut self, board: &Board) -> Result<(), String> {
        if let Some(place) = &self.place {
            place.powerless.store(true, Ordering::Release);
        }
        self.disk.as_ref().ok_or("no disk")?.cut_power()?;
        self.kill(board)?;
        delay_syncs(&self.spec, 0)?;
        self.disk.as_mut().ok_or("no disk")?.restore()
    }
}

impl Stage for Host {
    fn seeds(&self) -> Vec<SocketAddr> {
        Vec::new()
    }

    fn open(&mut self, board: &Board) -> Result<(), String> {
        self.start(board).map(drop)
    }

    fn faults(&mut self, board: &Board, rng: &mut Rng, progress: &mut Progress) -> Result<(), String> {
        loop {
            wait::pass(Duration::from_millis(rng.within(200, 1_500)))?;
            if board.now() >= self.seconds * 1_000_000 {
                return Ok(());
            }
            let (at, ops) = (board.now() / 100_000, board.ops());
            let begun = board.now();
            let (kind, what) = self.strike(board, rng)?;
            note(board, Kind::Down, begun, Vec::new());
            progress.add(&format!("{kind} in histories"), 1);
            println!("  {:>3}.{} s, {ops:>6} operations: {what}", at / 10, at % 10);
        }
    }

    fn data(&self) -> &Path {
        &self.spec.data
    }

    fn logs(&self) -> Vec<PathBuf> {
        vec![self.spec.log.clone()]
    }

    /// The broker lives and has not panicked.
    fn end(&mut self, _: &mut Progress) -> Result<(), String> {
        let mut broker = self.broker.take().ok_or("no broker")?;
        match broker.process.exited()? {
            None => broker.process.kill(),
            Some(status) => Err(format!("the broker ended by itself: {status}")),
        }
    }
}
