//! Reads the newest save, and takes the lake over with the next one. For `lipno restore` and `lipno cluster recover`.
//!
//! A *save* is a numbered copy of the cluster's metadata in the lake. It is *whole*, or has only the changes since the one that
//! it `follows`; its secrets are empty if they have not changed. A *part* is a further object that it names. A *takeover* is the
//! save by which a restored cluster replaces the old one.
//!
//! Invariant: a takeover counts only if it directly follows the saves that were read, and a listing shows no later one.

use crate::table::saves::format::{self, GroupOffsetsPart, Save, SaveNotes};
use bytes::Bytes;
use lipno_broker::config::Secret;
use metadata::lake::{restore, saved};
use metadata::{Image, SaveHead};
use protocol::ids::Uuid;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tiering::LakeError::{self, Conflict, Damaged};
use tiering::store::{PutError, RemovalEvidence, Store};
use tiering::{Reason, claim, layout};

/// Saves that are read at once.
const AT_ONCE: usize = 32;

/// The saves of a namespace, as far as they were read.
pub struct SaveReader {
    pub store: Arc<Store>,
    pub namespace: String,
    /// The saves by their numbers, with `None` for one that is torn or damaged.
    loaded: BTreeMap<u64, Option<Save>>,
}

/// The newest save that can be put together from a whole one and the changes after it.
pub struct NewestSave {
    pub head: SaveHead,
    pub notes: SaveNotes,
    /// The cluster's metadata, without its secrets until `unlock`.
    pub image: Image,
    secrets: Bytes,
    /// The highest number in use. The saves between `head` and this one are torn or damaged.
    pub top: u64,
}

impl NewestSave {
    /// The warning for the operator, if later saves cannot be read.
    pub fn damage(&self) -> Option<String> {
        (self.top > self.head.number).then(|| {
            format!(
                "the saves after {} are damaged, so this one may name files that are gone. No file of a table is removed until \
                 `lipno lake verify` has passed it",
                self.head.number
            )
        })
    }

    /// Adds users, ACLs and the cluster's default configs to the image. False if the secret is not the cluster's.
    pub fn unlock(&mut self, secret: &Secret) -> bool {
        format::decrypt(secret, &self.secrets)
            .is_some_and(|json| saved::apply_secret(&mut self.image, &json).is_ok())
    }
}

/// Any save that can be read.
#[derive(Clone, Default)]
pub struct PastSave {
    pub head: SaveHead,
    pub notes: SaveNotes,
    /// The cluster's metadata, without its secrets.
    pub image: Image,
    /// False if a save that it follows is lost. The image then has only what has changed since.
    pub is_complete: bool,
    secrets: Bytes,
}

impl PastSave {
    /// Adds its users, ACLs and default configs to `image`. False if the secret is not its cluster's.
    pub fn unlock_into(&self, image: &mut Image, secret: &Secret) -> bool {
        format::decrypt(secret, &self.secrets).is_some_and(|json| saved::apply_secret(image, &json).is_ok())
    }

    /// The note of the restore, if this is the save with which `lipno restore` took the lake over.
    pub fn as_takeover(&self) -> Option<format::RestoreNote> {
        self.notes.restore.filter(|note| note.takeover == self.head.number)
    }
}

impl SaveReader {
    pub fn new(store: Arc<Store>, namespace: &str) -> SaveReader {
        SaveReader { store, namespace: namespace.into(), loaded: BTreeMap::new() }
    }

    /// The newest save that can be put together; `None` if there are no saves. After `Conflict`, ask again.
    pub async fn newest(&mut self) -> Result<Option<NewestSave>, LakeError> {
        let mut numbers = format::numbers(&self.store, &self.namespace).await?;
        numbers.sort_unstable();
        let Some(top) = numbers.last().copied() else { return Ok(None) };

        let mut chain = Vec::<Save>::new();
        for batch in numbers.rchunks(AT_ONCE) {
            self.load(batch).await?;
            for save in batch.iter().rev().filter_map(|number| self.loaded.get(number)?.as_ref()) {
                // A save that the later ones do not follow ends them, because the one that they need is damaged.
                if chain.last().is_some_and(|later| !directly_follows(&later.head, &save.head)) {
                    chain.clear();
                }
                chain.push(save.clone());
                if save.head.follows.is_none() {
                    return apply_chain(chain, top).map(Some);
                }
            }
        }

        Err(Damaged(
            format!("none of the saves in {} is whole", self.store.uri(&layout::saves(&self.namespace)))
                .into(),
        ))
    }

    /// Reads those of these saves that are not cached yet. `Conflict` if one was deleted since it was listed.
    async fn load(&mut self, numbers: &[u64]) -> Result<(), LakeError> {
        let unread: Vec<u64> =
            numbers.iter().copied().filter(|number| !self.loaded.contains_key(number)).collect();
        let loads = unread.iter().map(|number| Save::load(&self.store, &self.namespace, *number));
        let saves = futures::future::try_join_all(loads).await?;
        self.loaded.extend(unread.into_iter().zip(saves));
        Ok(())
    }

    /// The saves up to `top`, oldest first, without the damaged ones. After `Conflict`, ask again.
    pub async fn history(&mut self, top: u64) -> Result<Vec<PastSave>, LakeError> {
        for batch in format::numbers(&self.store, &self.namespace).await?.chunks(AT_ONCE) {
            self.load(batch).await?;
        }

        let mut history = Vec::<PastSave>::new();
        for save in self.loaded.range(..=top).filter_map(|(_, save)| save.as_ref()) {
            let before = history.last().filter(|before| directly_follows(&save.head, &before.head));
            let mut next = before.cloned().unwrap_or_default();
            next.is_complete |= save.head.follows.is_none();
            next.head = save.head.clone();
            next.notes = save.notes.clone();
            if !save.secrets.is_empty() {
                next.secrets = save.secrets.clone();
            }
            if saved::apply_public(&mut next.image, &save.changes).is_ok() {
                history.push(next);
            }
        }
        Ok(history)
    }

    /// Reads the group offsets in the part with this name.
    pub async fn offsets(&self, name: &str) -> Result<GroupOffsetsPart, LakeError> {
        serde_json::from_slice(&format::part(&self.store, &self.namespace, name).await?)
            .map_err(|e| Damaged(Reason::of(e).at(name)))
    }

    /// The evidence for moving files: the caller's own save, with the number `takeover`, is still the newest.
    pub async fn evidence(&self, takeover: u64) -> Result<RemovalEvidence, LakeError> {
        // The store moves and deletes only with this token. It is made first, so that its age counts from before the listing.
        let evidence = RemovalEvidence::attest(&self.store);
        if format::numbers(&self.store, &self.namespace).await?.into_iter().max() != Some(takeover) {
            return Err(LakeError::Refused("another restore has taken the lake over meanwhile".into()));
        }
        Ok(evidence)
    }

    /// Stores `image` as the save after `top`, and notes that in it. `Conflict` if another save was faster.
    pub async fn take_over(
        &self,
        top: u64,
        image: &mut Image,
        notes: &SaveNotes,
        secret: &Secret,
        id: Uuid,
        at_ms: i64,
    ) -> Result<(), LakeError> {
        let number = top + 1;
        let lost = || Conflict("another save was faster".into());
        let head = SaveHead {
            id,
            number,
            cluster_id: image.cluster_id.clone(),
            version: image.version,
            at_ms,
            follows: None,
        };
        // With no earlier image to compare with (`None`), the save is whole.
        let object = Save::encode(&head, notes, image, None, secret)?;
        // `put` never replaces an object, so only one writer gets this number.
        let stored = self.store.put(&format::path(&self.namespace, number), vec![object]).await;

        let highest = format::numbers(&self.store, &self.namespace).await?.into_iter().max();
        match stored {
            Err(PutError::NotStored(_) | PutError::Unknown(_)) if highest > Some(top) => return Err(lost()),
            stored => stored?,
        }
        if highest != Some(number) {
            return Err(lost());
        }

        restore::took_over(image, id, number, at_ms);
        // Each namespace has a marker that names the one cluster which may write there.
        let tables = image.lake.values().map(|table| layout::namespace(&table.location));
        for namespace in tables.chain([self.namespace.as_str()]).collect::<BTreeSet<_>>() {
            claim::take_over(&self.store, namespace, &image.cluster_id).await?;
        }
        Ok(())
    }
}

fn directly_follows(later: &SaveHead, earlier: &SaveHead) -> bool {
    later.follows == Some(earlier.id) && later.number == earlier.number + 1
}

/// Builds the image from a chain that has the newest save first, and a whole one last.
fn apply_chain(chain: Vec<Save>, top: u64) -> Result<NewestSave, LakeError> {
    let mut newest = NewestSave {
        head: SaveHead::default(),
        notes: SaveNotes::default(),
        image: Image::default(),
        secrets: Bytes::new(),
        top,
    };
    for save in chain.into_iter().rev() {
        saved::apply_public(&mut newest.image, &save.changes)
            .map_err(|e| Damaged(Reason::of(e).at(format!("save {}", save.head.number))))?;
        newest.head = save.head;
        newest.notes = save.notes;
        if !save.secrets.is_empty() {
            newest.secrets = save.secrets;
        }
    }

    if newest.image.level > metadata::LEVEL {
        return Err(LakeError::Refused(
            format!("the saves have metadata level {}, which needs a later release", newest.image.level)
                .into(),
        ));
    }
    Ok(newest)
}
