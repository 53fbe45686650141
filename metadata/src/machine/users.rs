//! The cluster's users, their SCRAM credentials, and the changes to them.
//!
//! Invariants:
//! - No password is stored.
//! - A user has at least one credential, and at most one for each hash.
//! - A stamp is never given twice.
//! - Applying a command twice in a row changes nothing the second time.
//!
//! Called by `machine::apply`.

use crate::map::Map;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::fmt;
use std::sync::Arc;

/// The hash function of a SCRAM mechanism.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Hash {
    Sha256,
    Sha512,
}

impl Hash {
    pub const ALL: [Hash; 2] = [Hash::Sha256, Hash::Sha512];

    /// The name of its mechanism.
    pub const fn name(self) -> &'static str {
        match self {
            Hash::Sha256 => "SCRAM-SHA-256",
            Hash::Sha512 => "SCRAM-SHA-512",
        }
    }

    /// The number of its mechanism in Kafka's protocol.
    pub const fn code(self) -> i8 {
        match self {
            Hash::Sha256 => 1,
            Hash::Sha512 => 2,
        }
    }
}

/// Bytes that are never printed, because logs may show commands. They are stored as hexadecimal text.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Key(pub Vec<u8>);

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("[hidden]")
    }
}

impl Serialize for Key {
    fn serialize<S: Serializer>(&self, s: S) -> Result<S::Ok, S::Error> {
        s.serialize_str(&hex::encode(&self.0))
    }
}

impl<'de> Deserialize<'de> for Key {
    fn deserialize<D: Deserializer<'de>>(d: D) -> Result<Key, D::Error> {
        let bytes = hex::decode(String::deserialize(d)?);
        bytes.map(Key).map_err(|_| D::Error::custom("a user's key is not hexadecimal"))
    }
}

/// What a server keeps of one password, by the names of RFC 5802.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Credential {
    pub hash: Hash,
    pub iterations: u32,
    pub salt: Key,
    pub stored_key: Key,
    pub server_key: Key,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct User {
    /// Changes when a credential is replaced or removed. Sessions that began under another stamp are over.
    pub stamp: u64,
    /// In the order in which they were set.
    pub credentials: Vec<Credential>,
}

impl User {
    pub fn credential(&self, hash: Hash) -> Option<&Credential> {
        self.credentials.iter().find(|c| c.hash == hash)
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum UserChange {
    /// Adds the credential of one mechanism, or replaces it.
    Set { name: String, credential: Credential },
    /// Removes the credential of one mechanism. The user goes with the last one.
    Remove { name: String, hash: Hash },
    /// Creates a user from a config, unless this name exists or was ever imported, because a restart must not undo a deletion.
    Import { name: String, credentials: Vec<Credential> },
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AlterUsers {
    /// Random bytes. Those of the first command become `Users::key`.
    pub key: Key,
    pub changes: Vec<UserChange>,
}

/// All users. A clone shares them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Stored", into = "Stored")]
pub struct Users {
    by_name: Map<String, Arc<User>>,
    imported: Map<String, ()>,
    last_stamp: u64,
    key: Key,
}

/// `Users` in a snapshot.
#[derive(Serialize, Deserialize)]
struct Stored {
    by_name: Vec<(String, User)>,
    imported: Vec<String>,
    last_stamp: u64,
    key: Key,
}

impl From<Stored> for Users {
    fn from(s: Stored) -> Users {
        let by_name = s.by_name.into_iter().map(|(name, user)| (name, Arc::new(user))).collect();
        let imported = s.imported.into_iter().map(|name| (name, ())).collect();
        Users { by_name, imported, last_stamp: s.last_stamp, key: s.key }
    }
}

impl From<Users> for Stored {
    fn from(u: Users) -> Stored {
        let by_name = u.iter().map(|(name, user)| (name.to_string(), user.clone())).collect();
        let imported = u.imported.keys().cloned().collect();
        Stored { by_name, imported, last_stamp: u.last_stamp, key: u.key }
    }
}

impl Users {
    pub fn get(&self, name: &str) -> Option<&User> {
        self.by_name.get(name).map(Arc::as_ref)
    }

    /// In the order of the names.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &User)> {
        self.by_name.iter().map(|(name, user)| (name.as_str(), user.as_ref()))
    }

    pub fn len(&self) -> usize {
        self.by_name.len()
    }

    pub fn is_empty(&self) -> bool {
        self.by_name.is_empty()
    }

    /// True until the first command about users.
    pub fn is_unused(&self) -> bool {
        self.last_stamp == 0 && self.key.0.is_empty() && self.imported.is_empty()
    }

    pub fn was_imported(&self, name: &str) -> bool {
        self.imported.contains_key(name)
    }

    /// Random bytes that all brokers share and no client knows. Empty until there is a first user.
    pub fn key(&self) -> &[u8] {
        &self.key.0
    }

    /// Whether a login under this stamp is still valid.
    pub fn holds(&self, name: &str, stamp: u64) -> bool {
        self.get(name).is_some_and(|u| u.stamp == stamp)
    }

    fn put(&mut self, name: &str, hash: Hash, new: Option<&Credential>) {
        let user = self.get(name);
        let old = user.and_then(|u| u.credential(hash));
        if old == new {
            return;
        }
        // Adding a mechanism keeps the stamp, so that open sessions go on.
        let kept = user.filter(|_| old.is_none()).map(|u| u.stamp);
        let others = user.iter().flat_map(|u| &u.credentials).filter(|c| c.hash != hash);
        let credentials: Vec<Credential> = others.chain(new).cloned().collect();
        self.last_stamp += 1;
        if credentials.is_empty() {
            self.by_name.remove(name);
        } else {
            let user = User { stamp: kept.unwrap_or(self.last_stamp), credentials };
            self.by_name.insert(name.to_string(), Arc::new(user));
        }
    }
}

/// Applies the changes in their order. The proposer has checked them, so none is refused.
pub fn alter(users: &mut Users, command: &AlterUsers) {
    if users.key.0.is_empty() {
        users.key = command.key.clone();
    }
    for change in &command.changes {
        match change {
            UserChange::Set { name, credential } => users.put(name, credential.hash, Some(credential)),
            UserChange::Remove { name, hash } => users.put(name, *hash, None),
            UserChange::Import { name, credentials } => {
                if users.imported.insert(name.clone(), ()).is_none() && users.get(name).is_none() {
                    credentials.iter().for_each(|c| users.put(name, c.hash, Some(c)));
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn credential(hash: Hash, byte: u8) -> Credential {
        let key = || Key(vec![byte, 1]);
        Credential { hash, iterations: 4096, salt: key(), stored_key: key(), server_key: key() }
    }

    fn set(hash: Hash, byte: u8) -> UserChange {
        UserChange::Set { name: "ann".into(), credential: credential(hash, byte) }
    }

    fn remove(hash: Hash) -> UserChange {
        UserChange::Remove { name: "ann".into(), hash }
    }

    /// Applies the change twice, and returns the user's stamp.
    fn after(users: &mut Users, change: UserChange) -> Option<u64> {
        alter(users, &AlterUsers { key: Key(vec![1]), changes: vec![change.clone()] });
        let once = users.clone();
        alter(users, &AlterUsers { key: Key(vec![2]), changes: vec![change] });
        assert_eq!(*users, once);
        users.get("ann").map(|u| u.stamp)
    }

    #[test]
    fn a_stamp_lasts_until_a_credential_goes_and_never_comes_back() {
        let users = &mut Users::default();
        let (a, b) = (Hash::Sha256, Hash::Sha512);
        let stamps =
            [set(a, 1), set(b, 1), set(a, 2), remove(a), remove(b), set(a, 1)].map(|c| after(users, c));
        assert_eq!(stamps, [Some(1), Some(1), Some(3), Some(4), None, Some(6)]);
    }

    #[test]
    fn an_import_undoes_neither_a_password_nor_a_deletion() {
        let hash = Hash::Sha256;
        let import = || UserChange::Import { name: "ann".into(), credentials: vec![credential(hash, 9)] };
        for first in [import(), set(hash, 1)] {
            let users = &mut Users::default();
            let stamps = [first, import(), remove(hash), import()].map(|c| after(users, c));
            assert_eq!(stamps, [Some(1), Some(1), None, None]);
        }
    }

    #[test]
    fn keys_are_stored_but_not_printed() {
        let mut users = Users::default();
        let credentials = vec![credential(Hash::Sha512, 0xab)];
        after(&mut users, UserChange::Import { name: "ann".into(), credentials });
        let json = serde_json::to_string(&users).unwrap();
        assert!(json.contains(r#""stored_key":"ab01""#), "{json}");
        assert_eq!(serde_json::from_str::<Users>(&json).unwrap(), users);
        assert!(serde_json::from_str::<Users>(&json.replace("ab01", "ab0")).is_err());
        assert!(format!("{users:?}").contains("stored_key: [hidden], server_key: [hidden]"));
    }
}
