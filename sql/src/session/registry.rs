//! All sessions of the process, so that one can be shown and stopped from another.

use crate::clock;
use crate::error::{Error, Result, code, fail};
use crate::functions::StatementEnv;
use crate::limits::{CONNECTIONS_MAX, RESERVED_CONNECTIONS};
use crate::system::row;
use crate::values::Value;
use crate::views::Rights;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// The most characters of a statement in `pg_stat_activity`.
const SHOWN_CHARS_MAX: usize = 1_000;

#[derive(Default)]
struct Activity {
    sql: String,
    began: Option<i64>,
    /// Set while the statement runs.
    cancel: Option<CancellationToken>,
}

/// A session as others see it.
pub struct SessionEntry {
    pub pid: i32,
    /// A CancelRequest must have it.
    pub key: i32,
    user: Arc<str>,
    application: String,
    pub terminate: CancellationToken,
    activity: Mutex<Activity>,
    /// While this is held, a cancel or a timeout waits, because the client would take either for a rollback.
    pub committing: tokio::sync::Mutex<()>,
    /// The bytes of its temporary tables and uncommitted rows.
    pub held_bytes: Arc<AtomicUsize>,
    /// It has one of the port's places, unlike a scheduled run or a query of the console.
    is_connection: AtomicBool,
}

pub fn terminated() -> Error {
    Error::new(code::TERMINATED, "terminating connection due to administrator command")
}

impl SessionEntry {
    /// Fires once the running statement is cancelled or out of time.
    pub fn interruption(&self) -> CancellationToken {
        self.activity.lock().cancel.clone().unwrap_or_default()
    }

    fn is_open_to(&self, env: &StatementEnv) -> bool {
        env.is_super_user || self.user == env.user
    }

    pub fn cancel(&self) {
        self.activity.lock().cancel.iter().for_each(CancellationToken::cancel);
    }

    /// Runs a statement's work until it is done, cancelled or late.
    pub async fn run_interruptible<T>(
        &self,
        sql: &str,
        timeout: Duration,
        work: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        let cancel = CancellationToken::new();
        *self.activity.lock() = Activity {
            sql: sql.chars().take(SHOWN_CHARS_MAX).collect(),
            began: Some(clock::now_micros()),
            cancel: Some(cancel.clone()),
        };

        let interrupted = async {
            let is_late = tokio::time::timeout(timeout, cancel.cancelled()).await.is_err();
            cancel.cancel();
            drop(self.committing.lock().await);
            if is_late { "statement timeout" } else { "user request" }
        };
        let result = tokio::select! {
            biased;
            () = self.terminate.cancelled() => Err(terminated()),
            why = interrupted => Err(Error::new(code::CANCELLED, format!("canceling statement due to {why}"))),
            result = work => result,
        };

        self.activity.lock().cancel = None;
        result
    }
}

struct SessionTable {
    last_pid: i32,
    by_pid: BTreeMap<i32, Weak<SessionEntry>>,
}

pub struct Sessions {
    /// When the process began, in microseconds since 1970.
    pub started: i64,
    table: Mutex<SessionTable>,
}

impl Sessions {
    pub fn new(started: i64) -> Sessions {
        // A pid that a tool has kept from before a restart is then unlikely to be another session's.
        let last_pid = (started % 1_000_000_000) as i32;
        Sessions { started, table: Mutex::new(SessionTable { last_pid, by_pid: BTreeMap::new() }) }
    }

    pub fn add(&self, user: Arc<str>, application: String) -> Result<Arc<SessionEntry>> {
        let key = i32::from_le_bytes(
            ring::rand::generate(&ring::rand::SystemRandom::new()).map_err(Error::internal)?.expose(),
        );

        let SessionTable { last_pid, by_pid } = &mut *self.table.lock();
        by_pid.retain(|_, entry| entry.strong_count() > 0);
        *last_pid = last_pid.checked_add(1).unwrap_or(1);

        let entry = Arc::new(SessionEntry {
            pid: *last_pid,
            key,
            user,
            application,
            terminate: CancellationToken::new(),
            activity: Mutex::default(),
            committing: Default::default(),
            held_bytes: Arc::default(),
            is_connection: false.into(),
        });
        by_pid.insert(*last_pid, Arc::downgrade(&entry));
        Ok(entry)
    }

    /// Gives a session one of the port's places. `rights` are `None` on a broker without logins.
    pub fn admit(&self, entry: &SessionEntry, rights: Option<&Rights>) -> Result<()> {
        let table = self.table.lock();
        let connections = Vec::from_iter(
            table.by_pid.values().filter_map(Weak::upgrade).filter(|other| other.is_connection.load(Relaxed)),
        );
        let own = connections.iter().filter(|other| other.user == entry.user).count();
        let reserved =
            if rights.is_some_and(|rights| rights.is_super_user) { RESERVED_CONNECTIONS } else { 0 };

        if let Some(shares) =
            rights.and_then(|rights| rights.shares).filter(|shares| own >= shares.connections)
        {
            fail!(
                TOO_MANY_CONNECTIONS,
                "too many connections for user \"{}\": sql.connections.per.user is {}",
                entry.user,
                shares.connections
            );
        }
        if connections.len() >= CONNECTIONS_MAX + reserved {
            fail!(TOO_MANY_CONNECTIONS, "sorry, too many clients already: the most is {CONNECTIONS_MAX}");
        }
        entry.is_connection.store(true, Relaxed);
        Ok(())
    }

    pub fn held_bytes(&self, user: &str) -> usize {
        let table = self.table.lock();
        table
            .by_pid
            .values()
            .filter_map(Weak::upgrade)
            .filter(|entry| *entry.user == *user)
            .map(|entry| entry.held_bytes.load(Relaxed))
            .sum()
    }

    pub fn find(&self, pid: i64) -> Option<Arc<SessionEntry>> {
        self.table.lock().by_pid.get(&i32::try_from(pid).ok()?)?.upgrade()
    }

    /// False unless there is such a session, and the statement's user may see it.
    pub fn interrupt(&self, pid: i64, env: &StatementEnv, ends_session: bool) -> bool {
        let Some(entry) = self.find(pid).filter(|entry| entry.is_open_to(env)) else { return false };
        if ends_session {
            entry.terminate.cancel();
        } else {
            entry.cancel();
        }
        true
    }

    /// The rows of `pg_stat_activity` that the statement's user may see.
    pub fn activity(&self, env: &StatementEnv) -> Vec<Vec<Value<'static>>> {
        let row = |entry: Arc<SessionEntry>| {
            let activity = entry.activity.lock();
            row![
                entry.pid,
                &*entry.user,
                if activity.cancel.is_some() { "active" } else { "idle" },
                &*activity.sql,
                activity.began,
                &*entry.application
            ]
        };

        self.table
            .lock()
            .by_pid
            .values()
            .filter_map(Weak::upgrade)
            .filter(|entry| entry.is_open_to(env))
            .map(row)
            .collect()
    }
}
