//! The image's users and ACLs, and whether ACLs are enforced.
//!
//! Invariant: this part is empty below `SECURITY_LEVEL`, so a cluster that never used it can go back to an older release.
//!
//! Changed by `machine::security`; `rules::security::access` authorizes by it.

use crate::machine::users::{AlterUsers, Users};
use crate::map::Map;
use protocol::ids::BrokerId;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// The name of the one resource of `Kind::Cluster`.
pub const CLUSTER_NAME: &str = "kafka-cluster";

/// Stands first in a log or snapshot with users or ACLs, as a JSON string. Older releases expect an object there, and quote
/// the string in their refusal. It is part of the format, so its words never change.
pub const NOTICE: &str = "this folder has users or ACLs (metadata level 2), which this release would ignore: use a newer release of Lipno";

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Security {
    #[serde(serialize_with = "write_acls", deserialize_with = "read_acls")]
    pub acls: Map<Acl, ()>,
    pub users: Users,
    /// ACLs are in force on every broker.
    pub is_on: bool,
    /// The brokers whose configs asked for ACLs at their last start.
    pub wishes: BTreeMap<BrokerId, AclSettings>,
    /// By mirror, the ACLs that it has added.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub mirrored_acls: BTreeMap<String, BTreeSet<Acl>>,
}

fn write_acls<S: Serializer>(acls: &Map<Acl, ()>, s: S) -> Result<S::Ok, S::Error> {
    s.collect_seq(acls.keys())
}

fn read_acls<'de, D: Deserializer<'de>>(d: D) -> Result<Map<Acl, ()>, D::Error> {
    Ok(Vec::<Acl>::deserialize(d)?.into_iter().map(|acl| (acl, ())).collect())
}

impl Security {
    /// The settings that apply on every broker; `None` while ACLs are off. A super user of one broker is one everywhere, because
    /// that user could grant itself any right. A setting that opens the cluster needs all brokers that ask for ACLs to agree.
    pub fn settings(&self) -> Option<AclSettings> {
        let all = |says: fn(&AclSettings) -> bool| !self.wishes.is_empty() && self.wishes.values().all(says);
        self.is_on.then(|| AclSettings {
            super_users: self.wishes.values().flat_map(|w| &w.super_users).cloned().collect(),
            allows_if_no_acl: all(|w| w.allows_if_no_acl),
            is_dry_run: all(|w| w.is_dry_run),
        })
    }

    /// Records what a starting broker's configs say. Only `Off` switches ACLs off, because a forgotten config must not open a
    /// cluster.
    pub fn hear(&mut self, id: BrokerId, wish: &AclWish) {
        match wish {
            AclWish::On(settings) => self.wishes.insert(id, settings.clone()),
            AclWish::Off | AclWish::Unsaid => self.wishes.remove(&id),
        };
        self.is_on = !self.wishes.is_empty() || (self.is_on && *wish != AclWish::Off);
    }
}

/// `super.users`, `allow.everyone.if.no.acl.found` and `authorizer.dry.run`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AclSettings {
    /// Whole principals, like `User:admin`.
    pub super_users: BTreeSet<String>,
    pub allows_if_no_acl: bool,
    pub is_dry_run: bool,
}

/// What one broker's configs say about ACLs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum AclWish {
    #[default]
    Unsaid,
    Off,
    On(AclSettings),
}

/// Each names exact entries, so it may be repeated after an unknown outcome.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum SecurityChange {
    /// Removes first, then adds. Refused as a whole if there would be too many.
    Acls {
        add: Vec<Acl>,
        remove: Vec<Acl>,
    },
    Users(AlterUsers),
    /// Refused once that broker has started again.
    Wish {
        id: BrokerId,
        epoch: i64,
        wish: AclWish,
    },
}

/// One of Kafka's ACL bindings, with its texts as they were given.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Acl {
    pub kind: Kind,
    /// `*` stands for every name, unless it is a prefix.
    pub name: String,
    pub is_prefix: bool,
    /// `User:alice`, or `User:*` for everybody.
    pub principal: String,
    /// An IP address, or `*`.
    pub host: String,
    pub op: Op,
    /// ALLOW, or else DENY.
    pub allows: bool,
}

impl Acl {
    /// The bytes of its three texts.
    pub fn bytes(&self) -> usize {
        self.name.len() + self.principal.len() + self.host.len()
    }
}

impl fmt::Display for Acl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Acl { kind, name, principal, host, op, .. } = self;
        let permission = if self.allows { "ALLOW" } else { "DENY" };
        let pattern = if self.is_prefix { "PREFIXED" } else { "LITERAL" };
        write!(f, "{permission} {principal} from {host} to {op:?} {kind:?}:{pattern}:{name}")
    }
}

macro_rules! coded {
    ($(#[$doc:meta])* $name:ident { $($variant:ident = $code:literal,)* }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        pub enum $name { $($variant = $code,)* }

        impl $name {
            pub const ALL: [$name; [$($code),*].len()] = [$($name::$variant),*];

            /// Its number in Kafka's protocol.
            pub const fn code(self) -> i8 {
                self as i8
            }

            /// `None` for Kafka's UNKNOWN and ANY, too.
            pub fn of_code(code: i8) -> Option<$name> {
                $name::ALL.into_iter().find(|v| v.code() == code)
            }

            /// As `kafka-acls` takes it.
            pub const fn name(self) -> &'static str {
                match self { $($name::$variant => stringify!($variant),)* }
            }
        }
    };
}

coded! {
    /// Kafka's types of resources. ACLs of the last two are kept, but no request needs them.
    Kind {
        Topic = 2,
        Group = 3,
        Cluster = 4,
        TransactionalId = 5,
        DelegationToken = 6,
        User = 7,
    }
}

coded! {
    /// Kafka's ACL operations.
    Op {
        All = 2,
        Read = 3,
        Write = 4,
        Create = 5,
        Delete = 6,
        Alter = 7,
        Describe = 8,
        ClusterAction = 9,
        DescribeConfigs = 10,
        AlterConfigs = 11,
        IdempotentWrite = 12,
        CreateTokens = 13,
        DescribeTokens = 14,
        TwoPhaseCommit = 15,
    }
}
