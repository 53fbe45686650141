//! Checks clear-text passwords from SASL PLAIN and HTTP, and counts failed logins of every kind.
//!
//! Invariants:
//! - PBKDF2 never runs on the caller's thread, and at most two run at a time, even if callers give up.
//! - An unknown user costs a check too.
//! - No password is kept, only a keyed hash of a correct one.

use crate::broker::Broker;
use crate::clock::Clock;
use crate::config::secret::Secret;
use crate::net::admission::owner;
use metadata::machine::users::{Hash, Users};
use parking_lot::Mutex;
use ring::hmac;
use rules::security::login::guesses::{Guesses, Slot};
use rules::security::login::scram;
use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;

/// Checks that run at the same time, each for some milliseconds.
const RUNNING_MAX: usize = 2;
/// Checks that wait in one queue.
const WAITING_MAX: usize = 64;
/// How long a good password needs no check.
const REMEMBERED_MS: i64 = 5 * 60 * 1000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Checked {
    /// The login is valid while `Users::holds` this stamp.
    Good {
        stamp: u64,
    },
    Wrong,
    /// Too many checks wait. The client must not be told that its password is wrong, because it would give up for good.
    Busy,
}

/// The checker of one broker.
pub struct Passwords {
    first_delay_ms: i64,
    running: Arc<Semaphore>,
    queue: Semaphore,
    /// Networks that guess passwords have their own queue and run one check at a time, so that they cannot starve others.
    queue_of_guessers: Semaphore,
    turn_of_guessers: Arc<Semaphore>,
    slots: RandomState,
    guesses: Arc<Mutex<Guesses>>,
    key: hmac::Key,
    /// By user: the hash of credential and password, and the monotonic time at which it expires.
    good: Mutex<HashMap<String, (hmac::Tag, i64)>>,
}

/// Checks a password against the user's newest credential. Every result but `Good` comes after the delay of failed logins.
/// `failed` is called before that delay, so that a client that hangs up is still recorded. `readings` are the one or two texts
/// that the client may have meant; they count as one attempt.
pub async fn check(
    broker: &Broker,
    from: IpAddr,
    name: &str,
    readings: &[Secret],
    failed: impl FnOnce(Checked),
) -> Checked {
    let security = broker.replicas.authorizer.security();
    let checked = broker.passwords.judge_any(&security.users, broker.clock, from, name, readings).await;
    if !matches!(checked, Checked::Good { .. }) {
        failed(checked);
        tokio::time::sleep(broker.passwords.delay(from, name, broker.clock.mono_ms())).await;
    }
    checked
}

impl Passwords {
    /// `first_delay_ms` is how long the answer to a first failure waits.
    pub fn new(first_delay_ms: i64) -> Passwords {
        Passwords {
            first_delay_ms,
            running: Arc::new(Semaphore::new(RUNNING_MAX)),
            queue: Semaphore::new(RUNNING_MAX + WAITING_MAX),
            queue_of_guessers: Semaphore::new(1 + WAITING_MAX),
            turn_of_guessers: Arc::new(Semaphore::new(1)),
            slots: RandomState::new(),
            guesses: Arc::default(),
            key: hmac::Key::new(hmac::HMAC_SHA256, Secret::random().reveal()),
            good: Mutex::default(),
        }
    }

    /// Networks have the even slots and names the odd ones, so that a flood of names makes no network a guesser.
    fn slots_of(&self, from: IpAddr, name: &str) -> [Slot; 2] {
        [self.slots.hash_one(owner(from)) as Slot & !1, self.slots.hash_one(name) as Slot | 1]
    }

    /// Counts a failure that `judge` did not see.
    pub(super) fn count_failure(&self, from: IpAddr, name: &str, now_ms: i64) {
        count(&self.guesses, self.slots_of(from, name), now_ms);
    }

    /// How long the answer to a failure waits, once that is counted.
    pub(super) fn delay(&self, from: IpAddr, name: &str, now_ms: i64) -> Duration {
        let delay_ms = |slot| self.guesses.lock().delay_ms(slot, self.first_delay_ms, now_ms);
        let [of_network, of_name] = self.slots_of(from, name).map(delay_ms);
        Duration::from_millis(of_network.max(of_name).max(0) as u64)
    }

    /// `check` without the delay.
    pub(super) async fn judge(
        &self,
        users: &Users,
        clock: Clock,
        from: IpAddr,
        name: &str,
        password: &Secret,
    ) -> Checked {
        self.judge_any(users, clock, from, name, std::slice::from_ref(password)).await
    }

    async fn judge_any(
        &self,
        users: &Users,
        clock: Clock,
        from: IpAddr,
        name: &str,
        readings: &[Secret],
    ) -> Checked {
        // Only the newest credential, because an older one of the other mechanism may still have the replaced password.
        let known = users
            .get(name)
            .and_then(|u| Some((Checked::Good { stamp: u.stamp }, u.credentials.last()?.clone())));
        let (if_it_fits, credential) =
            known.unwrap_or((Checked::Wrong, scram::decoy(users, Hash::Sha512, name)));
        let stored_key = credential.stored_key.0.clone();
        let pair = |password: &Secret| Secret::new([&stored_key[..], password.reveal()].concat());
        let is_remembered = || readings.iter().any(|one| self.remembers(name, &pair(one), clock.mono_ms()));
        if is_remembered() {
            return if_it_fits;
        }
        let slots @ [network, _] = self.slots_of(from, name);
        let is_guessing = self.guesses.lock().is_guessing(network, clock.mono_ms());
        let queue = if is_guessing { &self.queue_of_guessers } else { &self.queue };
        let Ok(_place) = queue.try_acquire() else { return Checked::Busy };
        let turn = self.turn_of_guessers.clone().acquire_many_owned(is_guessing.into()).await;
        let (Ok(turn), Ok(running)) = (turn, self.running.clone().acquire_owned().await) else {
            return Checked::Busy;
        };
        // A client opens several connections at once, so another check may have succeeded during the wait.
        if is_remembered() {
            return if_it_fits;
        }
        let (guesses, readings) = (self.guesses.clone(), readings.to_vec());
        let work = move || {
            let fits = readings.into_iter().find(|one| scram::fits(&credential, one.reveal()));
            if fits.is_none() {
                count(&guesses, slots, clock.mono_ms());
            }
            (fits, (turn, running))
        };
        match tokio::task::spawn_blocking(work).await {
            Ok((Some(password), _permits)) => {
                self.remember(name, &pair(&password), clock.mono_ms());
                if_it_fits
            }
            Ok((None, _)) => Checked::Wrong,
            // The broker stops.
            Err(_) => Checked::Busy,
        }
    }

    fn remembers(&self, name: &str, pair: &Secret, now_ms: i64) -> bool {
        let found = self.good.lock().get(name).copied();
        found.is_some_and(|(tag, until_ms)| {
            now_ms < until_ms && hmac::verify(&self.key, pair.reveal(), tag.as_ref()).is_ok()
        })
    }

    fn remember(&self, name: &str, pair: &Secret, now_ms: i64) {
        let tag = hmac::sign(&self.key, pair.reveal());
        let mut good = self.good.lock();
        good.retain(|_, (_, until_ms)| now_ms < *until_ms);
        good.insert(name.to_string(), (tag, now_ms + REMEMBERED_MS));
    }
}

fn count(guesses: &Mutex<Guesses>, slots: [Slot; 2], now_ms: i64) {
    slots.into_iter().for_each(|slot| guesses.lock().count(slot, now_ms));
}

#[cfg(test)]
mod tests {
    use super::*;
    use metadata::machine::users::{AlterUsers, Key, UserChange, alter};

    const HERE: IpAddr = IpAddr::V4(std::net::Ipv4Addr::LOCALHOST);
    const GOOD: Checked = Checked::Good { stamp: 1 };

    fn ann_with(passwords: &[(Hash, &str)]) -> Users {
        let set = |(hash, password): &(Hash, &str)| UserChange::Set {
            name: "ann".into(),
            credential: scram::of_password(*hash, 2, b"salt", password.as_bytes()),
        };
        let mut users = Users::default();
        alter(&mut users, &AlterUsers { key: Key(vec![1]), changes: passwords.iter().map(set).collect() });
        users
    }

    async fn judged(passwords: &Passwords, users: &Users, password: &str) -> Checked {
        passwords.judge(users, Clock::new(), HERE, "ann", &Secret::new(password)).await
    }

    #[tokio::test]
    async fn a_password_is_remembered_only_while_it_is_the_newest() {
        let passwords = Passwords::new(100);
        assert_eq!(judged(&passwords, &ann_with(&[(Hash::Sha512, "old")]), "old").await, GOOD);
        assert_eq!(judged(&passwords, &Users::default(), "old").await, Checked::Wrong);
        let users = ann_with(&[(Hash::Sha512, "old"), (Hash::Sha256, "new")]);
        assert_eq!(judged(&passwords, &users, "old").await, Checked::Wrong);
        assert_eq!(judged(&passwords, &users, "new").await, GOOD);
        passwords.queue.forget_permits(usize::MAX);
        assert_eq!(judged(&passwords, &users, "new").await, GOOD);
        assert_eq!(judged(&passwords, &users, "other").await, Checked::Busy);
    }

    #[tokio::test]
    async fn guessers_fill_only_their_own_queue() {
        let (passwords, users) = (Passwords::new(100), ann_with(&[(Hash::Sha512, "right")]));
        passwords.queue_of_guessers.forget_permits(usize::MAX);
        passwords.turn_of_guessers.forget_permits(1);
        (0..4).for_each(|_| passwords.count_failure(HERE, "ann", 0));
        assert_eq!(judged(&passwords, &users, "guess").await, Checked::Wrong);
        assert_eq!(judged(&passwords, &users, "guess").await, Checked::Busy);
        let elsewhere = IpAddr::from([127, 0, 0, 2]);
        for (from, name) in [(HERE, "bob"), (elsewhere, "ann")] {
            assert_eq!(passwords.delay(from, name, 0), Duration::from_millis(200));
        }
    }
}
