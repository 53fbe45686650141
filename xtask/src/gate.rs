//! Runs the steps of `check`, alone or side by side, and keeps their results and times.
//!
//! Whatever is skipped is named and counted at the end, and closes the gate when `CI=true`.

use crate::kept::Kept;
use crate::process::{self, has, is_ci};
use crate::skips;
use crate::times::{Processors, Times};
use std::process::Command;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Instant;

/// So many last lines of a failed job are shown again at the end, because a CI service keeps only the end of the output.
const LINES_REPEATED: usize = 60;
/// A job that hangs is stopped, so that its output is shown. One in the idle class may have to wait for all others.
const JOB_SECONDS_MAX: u64 = 45 * 60;

/// A step that is one command, and can run beside others. Its output goes to a file in `target/check`, and is shown when it ends.
pub struct Job {
    pub name: String,
    /// Programs that must be installed.
    pub needs: &'static [&'static str],
    pub command: Command,
}

/// What a step has at hand while it runs.
pub struct Step {
    /// Its own parts with their seconds, which are shown in its place.
    pub parts: Vec<(String, f64)>,
}

#[derive(Default)]
struct State {
    kept: Kept,
    times: Times,
    /// The steps that `only` has left out.
    left_out: Vec<String>,
    /// A step matched `only`.
    has_chosen: bool,
    passed: u32,
    /// Name and reason.
    failed: Vec<(String, String)>,
}

pub struct Gate {
    only: String,
    began: Instant,
    state: Mutex<State>,
}

#[expect(clippy::disallowed_methods, reason = "a report of how long each step took")]
fn now() -> Instant {
    Instant::now()
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Gate {
    /// Only the steps whose names contain `only` will run.
    pub fn new(kept: Kept, only: String) -> Gate {
        Gate { only, began: now(), state: Mutex::new(State { kept, ..State::default() }) }
    }

    pub fn only(&self) -> &str {
        &self.only
    }

    pub fn wants(&self, name: &str) -> bool {
        name.contains(&self.only)
    }

    pub fn seconds(&self) -> u64 {
        self.began.elapsed().as_secs()
    }

    /// Like `wants`, and remembers the other names for the message that nothing has matched.
    pub fn choose(&self, name: &str) -> bool {
        if !self.wants(name) {
            lock(&self.state).left_out.push(name.to_string());
        }
        self.wants(name)
    }

    /// Runs a step, unless it is not chosen or passed in an earlier run of `--full`.
    pub fn step(&self, name: &str, needs: &[&str], run: impl FnOnce(&mut Step) -> Result<(), String>) {
        if !self.choose(name) {
            return;
        }

        let mut state = lock(&self.state);
        if let Some(seconds) = state.kept.seconds(name) {
            println!("== {name}: passed in an earlier run, {seconds} s");
            state.times.add(name, seconds as f64);
            state.has_chosen = true;
            return state.passed += 1;
        }
        drop(state);
        self.run_step(name, needs, run);
    }

    /// Runs a step that later ones depend on, whether it is chosen or not.
    pub fn needed_step(&self, name: &str, needs: &[&str], run: impl FnOnce(&mut Step) -> Result<(), String>) {
        self.run_step(name, needs, |step| {
            // Later steps would run the programs of an older build, which says nothing about this commit.
            run(step).inspect_err(|_| lock(&self.state).kept.stop_recording())
        });
    }

    fn run_step(&self, name: &str, needs: &[&str], run: impl FnOnce(&mut Step) -> Result<(), String>) {
        lock(&self.state).has_chosen |= self.wants(name);
        let absent: Vec<&str> = needs.iter().copied().filter(|program| !has(program)).collect();
        if !absent.is_empty() {
            return skips::note(&format!("{name}: no {}", absent.join(", ")));
        }

        let skips_before = skips::count();
        println!("\n== {name}");
        let (began, processors) = (now(), Processors::read());
        let mut step = Step { parts: Vec::new() };
        let result = run(&mut step);
        let (took, busy) = (began.elapsed(), Processors::read().busy_since(&processors));
        let (seconds, mut state) = (took.as_secs(), lock(&self.state));
        if step.parts.is_empty() {
            state.times.add(name, took.as_secs_f64());
        }
        step.parts.iter().for_each(|(part, s)| state.times.add(&format!("{name}: {part}"), *s));

        // A resumed run must not forget a skip, so it repeats the step.
        let is_whole = skips::count() == skips_before;
        match result.and_then(|()| if is_whole { state.kept.add(name, seconds) } else { Ok(()) }) {
            Ok(()) => {
                println!("== {name}: ok, {seconds} s, processors {busy} % busy");
                state.passed += 1;
            }
            Err(why) => {
                let first = why.lines().next().unwrap_or_default();
                eprintln!("FAILED {name} after {seconds} s, processors {busy} % busy: {first}");
                state.failed.push((name.to_string(), why));
            }
        }
    }

    /// Runs the jobs in their order, `lanes` of them at a time.
    pub fn jobs(&self, lanes: usize, jobs: Vec<Job>) {
        let queue = Mutex::new(jobs.into_iter());
        let next = || lock(&queue).next();
        let lane = || {
            while let Some(Job { name, needs, command }) = next() {
                self.step(&name, needs, |_| run_job(&name, command));
            }
        };
        std::thread::scope(|s| (0..lanes).for_each(|_| drop(s.spawn(lane))));
    }

    pub fn end(self) -> Result<(), String> {
        let state = lock(&self.state);
        if !state.has_chosen && state.failed.is_empty() {
            return Err(format!("no step has '{}' in its name:\n{}", self.only, state.left_out.join("\n")));
        }
        state.failed.iter().for_each(|(name, why)| println!("\n{name}: {why}"));
        let seconds = self.seconds();
        println!("\n{} min {} s; the slowest parts:\n{}", seconds / 60, seconds % 60, state.times.slowest());
        let skipped = skips::all();
        skipped.iter().for_each(|s| println!("skipped: {s}"));
        state.failed.iter().for_each(|(name, _)| println!("failed: {name}"));
        println!("{} passed, {} failed, {} skipped", state.passed, state.failed.len(), skipped.len());

        if is_ci() && !skipped.is_empty() {
            return Err("the gate is closed, because nothing may be skipped in CI".into());
        }
        if state.failed.is_empty() { state.kept.forget() } else { Err("the gate is closed".into()) }
    }
}

fn run_job(name: &str, command: Command) -> Result<(), String> {
    let log = process::target().join("check").join(name.replace(|c: char| !c.is_alphanumeric(), "-"));
    let result = process::logged(command, &log, JOB_SECONDS_MAX);
    let output = std::fs::read(&log).map_err(|e| format!("{}: {e}", log.display()))?;
    let output = String::from_utf8_lossy(&output);
    print!("\n-- output of {name}\n{output}");
    skips::note_from(&output);
    let lines: Vec<&str> = output.lines().collect();
    let last = &lines[lines.len().saturating_sub(LINES_REPEATED)..];
    result.map_err(|why| format!("{why}\n{}", last.join("\n")))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn job(name: &str, script: &str) -> Job {
        let mut command = process::in_idle_time("sh");
        command.args(["-c", script]);
        Job { name: name.into(), needs: &[], command }
    }

    #[test]
    fn only_runs_the_steps_that_it_names_and_fails_if_it_names_none() {
        let run = |only: &str| {
            let gate = Gate::new(Kept::nothing(), only.into());
            gate.needed_step("build", &[], |_| Ok(()));
            gate.step("a good step", &[], |_| Ok(()));
            gate.step("a bad step", &[], |_| Err("it is bad".into()));
            gate.end()
        };
        assert_eq!(run("good"), Ok(()));
        assert_eq!(run("step"), Err("the gate is closed".into()));
        assert_eq!(run("other"), Err("no step has 'other' in its name:\na good step\na bad step".into()));
    }

    #[test]
    fn nothing_is_kept_after_a_build_that_failed() {
        let gate = Gate::new(Kept::in_folder(process::target().join("check/kept")), String::new());

        gate.step("a bad step", &[], |_| Err("it is bad".into()));
        assert!(lock(&gate.state).kept.is_recording());

        gate.needed_step("build", &[], |_| Err("it does not compile".into()));
        assert!(!lock(&gate.state).kept.is_recording());
    }

    #[test]
    fn a_job_that_hangs_is_stopped() {
        let log = process::target().join("check/hanging");
        assert_eq!(
            process::logged(job("", "exec sleep 600").command, &log, 0),
            Err("no end within 0 s".into())
        );
    }

    #[test]
    fn a_job_that_fails_closes_the_gate_and_the_others_still_run() {
        let gate = Gate::new(Kept::nothing(), String::new());
        gate.jobs(2, vec![job("bad", "echo out; echo err >&2; exit 3"), job("a", "true"), job("b", "true")]);
        assert_eq!(lock(&gate.state).failed, [("bad".into(), "exit status: 3\nout\nerr".into())]);
        assert_eq!(lock(&gate.state).passed, 2);
        assert!(gate.end().is_err());
    }
}
