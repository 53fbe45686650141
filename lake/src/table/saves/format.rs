//! The objects of saves, and their names. A *save* is a copy of the cluster's metadata (its *image*) in the lake, from which
//! `lipno restore` makes a cluster. Its *secrets* are the users and ACLs.
//!
//! ```text
//! <lake.url>/_lipno-saves/<namespace>/<number, 20 digits>    head, notes, changes of the metadata, secrets
//!                                    /parts/<uuid>           group offsets, or the record batches of one topic
//!
//! object: "LIPNOSV1", CRC-32C of the rest (u32), zstd of sections; each section is its length (u32) and its bytes
//! secrets: nonce (12 bytes), ChaCha20-Poly1305 with a key from the cluster's secret; empty if they have not changed
//! ```

use bytes::{BufMut, Bytes};
use lipno_broker::config::Secret;
use metadata::lake::saved;
use metadata::{Image, SaveHead};
use protocol::records::Codec;
use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::hkdf::{HKDF_SHA256, Salt};
use ring::rand::{SecureRandom, SystemRandom};
use rules::cold::saves::Mark;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use tiering::LakeError::{self, Damaged, Refused};
use tiering::store::Store;
use tiering::{Reason, layout};

const MAGIC: &[u8; 8] = b"LIPNOSV1";
/// The limit of an object, packed or not.
pub const BYTES_MAX: usize = 512 << 20;

/// What a save has besides the image.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct SaveNotes {
    /// The names of the parts with group offsets, oldest first.
    pub offsets: Vec<String>,
    /// By topic, the name of the part with its records.
    pub records: BTreeMap<String, String>,
    /// The cluster has users or ACLs.
    pub is_secured: bool,
    /// The root URI that the save was written for.
    #[serde(default)]
    pub lake: String,
    /// The brokers' `lake.namespace`. After a change it differs from the one that has the saves.
    #[serde(default)]
    pub namespace: String,
    /// It is the last save of a clean stop of the last broker.
    #[serde(default)]
    pub is_stopped: bool,
    /// The saving broker's configs; `None` in the saves of earlier releases.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub settings: Option<BrokerSettings>,
    /// The last restore in this cluster's past.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restore: Option<RestoreNote>,
}

/// What a restore must know of the saving broker's configs, because it may be run without that broker's file.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct BrokerSettings {
    /// The defaults of topic configs that were set, wherever that was done.
    pub topic_defaults: BTreeMap<String, String>,
    /// The longest time between two saves of a running cluster.
    pub save_interval_ms: i64,
}

impl BrokerSettings {
    /// The interval is a sum: a save is due after `offsets_interval_ms`, which is checked every `save_interval_ms`.
    pub fn of(broker: &lipno_broker::broker::Broker) -> BrokerSettings {
        // `live` has the configs that can change while the broker runs.
        let live = broker.live.load();
        let lake = &broker.config.lake;
        let defaults = live.topic_defaults.0.iter();
        BrokerSettings {
            topic_defaults: defaults.map(|(name, value)| (name.to_string(), value.clone())).collect(),
            save_interval_ms: lake.offsets_interval_ms.saturating_add_unsigned(lake.save_interval_ms),
        }
    }
}

/// What a restore has chosen, so that the next one can correct it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct RestoreNote {
    /// The number of the save that the restore stored.
    pub takeover: u64,
    /// The number of the save that the restore was made from.
    pub source: u64,
    pub skipped_offsets: i64,
    /// The save whose users and ACLs could not be decrypted.
    pub locked_save: Option<u64>,
}

/// Committed offsets of groups, and the partitions' log starts and high watermarks as they were read after these.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct GroupOffsetsPart {
    pub at_ms: i64,
    pub groups: Vec<GroupOffset>,
    pub marks: Vec<Mark>,
}

/// What a group has committed for one partition.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(from = "StoredGroupOffset", into = "StoredGroupOffset")]
pub struct GroupOffset {
    pub group: String,
    pub topic: String,
    pub partition: i32,
    pub offset: i64,
    pub leader_epoch: i32,
    pub metadata: String,
}

/// A `GroupOffset` in saves and between brokers: an array of its fields.
type StoredGroupOffset = (String, String, i32, i64, i32, String);

impl From<StoredGroupOffset> for GroupOffset {
    fn from(stored: StoredGroupOffset) -> GroupOffset {
        let (group, topic, partition, offset, leader_epoch, metadata) = stored;
        GroupOffset { group, topic, partition, offset, leader_epoch, metadata }
    }
}

impl From<GroupOffset> for StoredGroupOffset {
    fn from(named: GroupOffset) -> StoredGroupOffset {
        let GroupOffset { group, topic, partition, offset, leader_epoch, metadata } = named;
        (group, topic, partition, offset, leader_epoch, metadata)
    }
}

/// A save as it was read from the store, with its secrets still encrypted.
#[derive(Clone)]
pub struct Save {
    pub head: SaveHead,
    pub notes: SaveNotes,
    pub changes: Bytes,
    pub secrets: Bytes,
}

pub fn path(namespace: &str, number: u64) -> String {
    format!("{}/{number:020}", layout::saves(namespace))
}

/// The folder with the parts of a namespace's saves.
pub fn parts(namespace: &str) -> String {
    format!("{}/parts", layout::saves(namespace))
}

/// The numbers of a namespace's saves, in any order.
pub async fn numbers(store: &Store, namespace: &str) -> Result<Vec<u64>, LakeError> {
    let paths = store.list(&layout::saves(namespace)).await?.objects;
    Ok(paths.iter().filter_map(|path| number_in(path)).collect())
}

/// The number of the save at `path`; `None` if that is no save's.
fn number_in(path: &str) -> Option<u64> {
    let name = path.rsplit('/').next()?;
    if name.len() == 20 { name.parse().ok() } else { None }
}

/// Makes a compressed object with a checksum of these sections.
pub fn pack(sections: &[&[u8]]) -> Result<Bytes, LakeError> {
    let mut plain = Vec::new();
    for section in sections {
        plain.put_u32(section.len() as u32);
        plain.put_slice(section);
    }
    if plain.len() > BYTES_MAX {
        return Err(Refused(format!("a save has at most {} MiB", BYTES_MAX >> 20).into()));
    }

    let packed = Codec::Zstd.compress(&plain).map_err(LakeError::refused)?;
    Ok([MAGIC.as_slice(), &crc32c::crc32c(&packed).to_be_bytes(), &packed].concat().into())
}

/// The sections of an object; `None` if it is torn or damaged.
fn unpack(object: &[u8]) -> Option<Vec<Bytes>> {
    let (crc, packed) = object.strip_prefix(MAGIC)?.split_first_chunk()?;
    if u32::from_be_bytes(*crc) != crc32c::crc32c(packed) {
        return None;
    }

    let mut rest = Bytes::from(Codec::Zstd.decompress(packed, BYTES_MAX).ok()?);
    let mut sections = Vec::new();
    while let Some(length) = rest.first_chunk() {
        let end = 4 + u32::from_be_bytes(*length) as usize;
        sections.push(rest.slice_ref(rest.get(4..end)?));
        rest = rest.slice(end..);
    }
    Some(sections)
}

/// The content of a part. `Damaged` if it is missing or damaged.
pub async fn part(store: &Store, namespace: &str, name: &str) -> Result<Bytes, LakeError> {
    let path = format!("{}/{name}", parts(namespace));
    let found = store.get(&path, BYTES_MAX as u64).await?.and_then(|object| unpack(&object)?.pop());
    found.ok_or_else(|| Damaged(format!("{} is missing or damaged", store.uri(&path)).into()))
}

fn key(secret: &Secret) -> Option<LessSafeKey> {
    let key = Salt::new(HKDF_SHA256, MAGIC).extract(secret.reveal());
    Some(LessSafeKey::new(UnboundKey::from(key.expand(&[b"secrets of a save"], &CHACHA20_POLY1305).ok()?)))
}

/// Also for the logins of mirrors. `None` if there are no random numbers.
pub fn encrypt(secret: &Secret, mut plain: Vec<u8>) -> Option<Vec<u8>> {
    let mut nonce = [0; NONCE_LEN];
    SystemRandom::new().fill(&mut nonce).ok()?;
    key(secret)?
        .seal_in_place_append_tag(Nonce::assume_unique_for_key(nonce), Aad::empty(), &mut plain)
        .ok()?;
    Some([nonce.as_slice(), &plain].concat())
}

/// Decrypts a save's users and ACLs; `None` if `secret` is not the one that they were encrypted with.
pub fn decrypt(secret: &Secret, secrets: &[u8]) -> Option<Vec<u8>> {
    let (nonce, encrypted) = secrets.split_first_chunk()?;
    let nonce = Nonce::assume_unique_for_key(*nonce);

    let mut bytes = encrypted.to_vec();
    let plain = key(secret)?.open_in_place(nonce, Aad::empty(), &mut bytes).ok()?;
    Some(plain.to_vec())
}

impl Save {
    /// The object of a save of `image`. It has only the changes since `before`, if that is given.
    pub fn encode(
        head: &SaveHead,
        notes: &SaveNotes,
        image: &Image,
        before: Option<&Image>,
        secret: &Secret,
    ) -> Result<Bytes, LakeError> {
        // `public` gives what differs between two images, without the secrets, as JSON.
        let changes =
            saved::public(image, before.unwrap_or(&Image::default())).map_err(LakeError::refused)?;
        let secrets = if before.is_some_and(|before| saved::have_same_secrets(image, before)) {
            Vec::new()
        } else {
            let plain = saved::secret(image).map_err(LakeError::refused)?;
            encrypt(secret, plain)
                .ok_or_else(|| LakeError::refused("users and ACLs could not be encrypted"))?
        };

        let head_and_notes = serde_json::to_vec(&(head, notes)).map_err(LakeError::refused)?;
        pack(&[&head_and_notes, &changes, &secrets])
    }

    /// Reads a save. Gives `Ok(None)` if it is torn, damaged or has another number inside, and `Conflict` if it is
    /// gone.
    pub async fn load(store: &Store, namespace: &str, number: u64) -> Result<Option<Save>, LakeError> {
        let object = store.get(&path(namespace, number), BYTES_MAX as u64).await?;
        let object = object.ok_or_else(|| {
            LakeError::Conflict(format!("save {number} was deleted while it was read").into())
        })?;

        // Taking it for torn would let this cluster write over the lake of one that a later release has restored.
        if object.starts_with(b"LIPNOSV")
            && object.get(MAGIC.len() - 1).is_some_and(|version| (b'2'..=b'9').contains(version))
        {
            return Err(Refused(format!("save {number} is of a later release").into()));
        }

        let Some([head, changes, secrets]) =
            unpack(&object).and_then(|sections| <[Bytes; 3]>::try_from(sections).ok())
        else {
            return Ok(None);
        };
        let (head, notes): (SaveHead, SaveNotes) =
            serde_json::from_slice(&head).map_err(|e| Refused(Reason::of(e).at(format!("save {number}"))))?;
        Ok((head.number == number).then_some(Save { head, notes, changes, secrets }))
    }
}
