//! Each user's share of the registry, so that one cannot fill it for all.
//!
//! A record names its owner in a member that other registries ignore. A record without one counts for nobody.

use crate::calls::{Failure, code};
use crate::records::{Record, RecordKey};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use std::collections::BTreeMap;

pub(crate) const OWNER_MEMBER: &str = "lipnoOwner";

/// Whose share a change takes, and how large that is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Share {
    pub principal: String,
    pub bytes_max: usize,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct OwnedValue {
    lipno_owner: String,
}

struct Charge {
    principal: String,
    bytes: usize,
}

#[derive(Default)]
pub(crate) struct UsedShares {
    by_key: BTreeMap<RecordKey, Charge>,
    bytes_by_principal: BTreeMap<String, usize>,
}

impl UsedShares {
    /// Counts `bytes` for the owner that a key's new value names, in place of what its last value has cost.
    pub fn charge(&mut self, key: &RecordKey, value: Option<&[u8]>, bytes: usize) {
        if let Some(last) = self.by_key.remove(key) {
            self.bytes_by_principal.entry(last.principal).and_modify(|used| *used -= last.bytes);
        }

        if let Some(Ok(OwnedValue { lipno_owner })) = value.map(serde_json::from_slice) {
            *self.bytes_by_principal.entry(lipno_owner.clone()).or_default() += bytes;
            self.by_key.insert(key.clone(), Charge { principal: lipno_owner, bytes });
        }
    }

    pub fn check(&self, Share { principal, bytes_max }: &Share) -> Result<(), Failure> {
        if self.bytes_by_principal.get(principal).unwrap_or(&0) < bytes_max {
            return Ok(());
        }

        let why = format!(
            "{principal} has filled its {bytes_max} bytes of the registry: delete versions permanently, or raise \
             schema.registry.bytes.per.user"
        );
        Err(Failure::new(code::NOT_PERMITTED, why))
    }

    /// Names the owner in a record. Without a `share` the key keeps its owner, because a soft delete frees nothing.
    pub fn stamp(&self, record: &mut Record, share: Option<&Share>) {
        let last_owner = || Some(&self.by_key.get(&RecordKey::parse(&record.key)?)?.principal);
        let Some(owner) = share.map(|share| &share.principal).or_else(last_owner) else { return };

        if let Some(Ok(mut members)) = record.value.as_deref().map(serde_json::from_slice::<Map<_, _>>) {
            members.insert(OWNER_MEMBER.into(), owner.as_str().into());
            record.value = Some(Value::from(members).to_string().into());
        }
    }
}
