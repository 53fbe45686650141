//! A session's transactions: what they can undo, and whether they may change anything.
//!
//! Outside of BEGIN, the statements of one simple query are a transaction, and so are those between two Syncs.

use super::portal::CommandOutcome;
use super::settings::Settings;
use super::{Session, done};
use crate::engine::Tables;
use crate::error::{Result, fail};
use crate::limits::SAVEPOINTS_MAX;
use crate::syntax::{Command, SavepointStep, TransactionModes};
use crate::views::{self, Draft};
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::sync::Arc;

const READ_ONLY: &str = "transaction_read_only";

/// With the bytes that ReadyForQuery has for them.
#[derive(Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub enum TransactionStatus {
    Idle = b'I',
    Open = b'T',
    Failed = b'E',
}

struct Savepoint {
    name: String,
    settings: Settings,
    draft: Arc<Draft>,
}

pub(super) struct Transaction {
    /// What a rollback goes back to.
    settings: Settings,
    savepoints: VecDeque<Savepoint>,
    has_failed: bool,
    /// It has run a query while it was read-only. As in PostgreSQL, it then stays so.
    stays_read_only: bool,
    /// The tables as it first saw them, if its reads must be repeatable.
    pub tables: Arc<Mutex<Tables>>,
}

impl Session {
    pub fn status(&self) -> TransactionStatus {
        match &self.transaction {
            None => TransactionStatus::Idle,
            Some(transaction) if transaction.has_failed => TransactionStatus::Failed,
            Some(_) => TransactionStatus::Open,
        }
    }

    pub fn is_in_transaction(&self) -> bool {
        self.transaction.is_some()
    }

    /// After an error, a transaction takes nothing but its end.
    pub fn note_error(&mut self) {
        self.has_more_statements = false;
        match &mut self.transaction {
            Some(transaction) => transaction.has_failed = true,
            None => self.draft = self.committed.clone(),
        }
    }

    /// Ends what lasts only for a transaction, if none is open.
    pub fn end_implicit_transaction(&mut self) {
        if self.transaction.is_none() {
            self.portals.retain(|_, portal| portal.is_held);
            self.settings.lock().end_transaction();
        }
    }

    /// A transaction that has failed takes only what ends it, or goes back to a savepoint.
    pub fn check_transaction(&self, command: &Command) -> Result<()> {
        let is_way_out = matches!(
            command,
            Command::Commit | Command::Rollback | Command::Savepoint(SavepointStep::Rollback, _)
        );
        if self.status() == TransactionStatus::Failed && !is_way_out {
            fail!(
                FAILED_TRANSACTION,
                "current transaction is aborted, commands ignored until end of transaction block"
            );
        }
        Ok(())
    }

    /// Refuses a change if the session or its transaction is read-only.
    pub(super) fn check_read_only(&mut self, command: &Command) -> Result<()> {
        let mut is_read_only = self.settings.lock().is_on(READ_ONLY);
        if let Some(transaction) = &mut self.transaction {
            let sets_modes = matches!(
                command,
                Command::Set { .. } | Command::SetModes { .. } | Command::Begin(_) | Command::Show(_)
            );
            transaction.stays_read_only |= is_read_only && !sets_modes;
            is_read_only = transaction.stays_read_only;
        }

        match (command, &self.read_only) {
            (Command::Change(_), Some(why)) => fail!(READ_ONLY, "{why}"),
            (Command::Change(change), _) if is_read_only => {
                fail!(READ_ONLY, "cannot execute {} in a read-only transaction", change.tag)
            }
            _ => Ok(()),
        }
    }

    pub(super) fn set_modes(&mut self, modes: &TransactionModes, is_default: bool) -> Result<()> {
        let access = modes.is_read_only.map(|is_on| if is_on { "on" } else { "off" });
        let prefix = if is_default { "default_" } else { "" };

        for (name, value) in [("transaction_isolation", modes.isolation), (READ_ONLY, access)] {
            if value.is_some() {
                self.settings.lock().set(&format!("{prefix}{name}"), value, !is_default)?;
            }
        }
        Ok(())
    }

    pub(super) fn begin(&mut self, modes: &TransactionModes) -> Result<CommandOutcome> {
        if self.transaction.is_none() {
            let settings = self.settings.lock().clone();
            // A later change of the defaults is for later transactions.
            for name in ["transaction_isolation", READ_ONLY] {
                self.settings.lock().set(name, Some(&settings.get(name)?.value), true)?;
            }
            self.transaction = Some(Transaction {
                settings,
                savepoints: VecDeque::new(),
                has_failed: false,
                stays_read_only: false,
                tables: Arc::default(),
            });
        }
        self.set_modes(modes, false).and_then(|()| done("BEGIN"))
    }

    /// If it fails or is interrupted, the draft is gone.
    pub async fn commit_draft(&mut self) -> Result<()> {
        let draft = std::mem::replace(&mut self.draft, self.committed.clone());
        self.committed = if draft.is_pending() { views::commit(self, &draft).await?.into() } else { draft };
        self.draft = self.committed.clone();
        Ok(())
    }

    /// Commits what the statements so far have changed, unless their transaction goes on.
    pub async fn commit_if_last(&mut self) -> Result<()> {
        if self.transaction.is_some() || self.has_more_statements {
            Ok(())
        } else {
            self.commit_draft().await
        }
    }

    /// The COMMIT of a transaction that has failed is a rollback.
    pub(super) async fn end(&mut self, is_commit: bool) -> Result<CommandOutcome> {
        let is_commit = is_commit && self.status() != TransactionStatus::Failed;
        if let Some(undone) = self.transaction.take().filter(|_| !is_commit) {
            *self.settings.lock() = undone.settings;
        }
        self.settings.lock().end_transaction();
        // The one without a name is this very command's.
        self.portals.retain(|name, portal| portal.is_held || name.is_empty());

        if is_commit {
            return self.commit_draft().await.and_then(|()| done("COMMIT"));
        }
        self.draft = self.committed.clone();
        done("ROLLBACK")
    }

    pub(super) fn savepoint(&mut self, step: SavepointStep, name: &str) -> Result<CommandOutcome> {
        let Some(Transaction { savepoints, has_failed, .. }) = &mut self.transaction else {
            fail!(NO_TRANSACTION, "savepoints can only be used in transaction blocks")
        };
        // As in PostgreSQL, only the start of a long name counts.
        let name = String::from_iter(name.chars().take(63));
        let found = savepoints.iter().enumerate().rfind(|(_, savepoint)| savepoint.name == name);

        match (step, found) {
            (SavepointStep::Make, _) => {
                // Some drivers make one before each statement, and never release it.
                savepoints.drain(..savepoints.len().saturating_sub(SAVEPOINTS_MAX - 1));
                savepoints.push_back(Savepoint {
                    name,
                    settings: self.settings.lock().clone(),
                    draft: self.draft.clone(),
                });
                crate::memory::check_throttled().and_then(|()| done("SAVEPOINT"))
            }
            (SavepointStep::Release, Some((place, _))) => {
                savepoints.truncate(place);
                done("RELEASE")
            }
            (SavepointStep::Rollback, Some((place, savepoint))) => {
                self.settings.lock().clone_from(&savepoint.settings);
                self.draft = savepoint.draft.clone();
                *has_failed = false;
                savepoints.truncate(place + 1);
                done("ROLLBACK")
            }
            (_, None) => fail!(NO_SAVEPOINT, "savepoint \"{name}\" does not exist"),
        }
    }
}
