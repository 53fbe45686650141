//! The ACLs of one epoch, by principal and name.
//!
//! Invariants:
//! - A decision looks only at the lines of its principal and of `User:*` that name the resource.
//! - A decision allocates nothing.
//! - The rules of the next epoch share everything that did not change.

use core::net::IpAddr;
use metadata::map::Map;
use metadata::{Acl, AclSettings, Kind, Op, Security};
use std::collections::BTreeMap;
use std::sync::Arc;
use wrong::Rule;

const EVERYBODY: &str = "User:*";
/// Every name, or every host.
pub(super) const WILDCARD: &str = "*";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Host {
    Any,
    At(IpAddr),
    /// Kafka accepts any text as a host; a text that is no address never matches.
    Nowhere,
}

impl Host {
    /// Java writes IPv6 addresses in full, and with their zone.
    fn of(text: &str) -> Host {
        match text.split_once('%').map_or(text, |(address, _)| address).parse::<IpAddr>() {
            Ok(address) => Host::At(address.to_canonical()),
            Err(_) if text == WILDCARD => Host::Any,
            Err(_) => Host::Nowhere,
        }
    }
}

/// Whether an ACL with this host can match any client.
pub fn is_host(text: &str) -> bool {
    Host::of(text) != Host::Nowhere
}

/// An ACL without its principal and name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Line {
    kind: Kind,
    is_prefix: bool,
    host: Host,
    op: Op,
    allows: bool,
}

impl Line {
    fn of(acl: &Acl) -> Line {
        let Acl { kind, is_prefix, op, allows, .. } = *acl;
        Line { kind, is_prefix, host: Host::of(&acl.host), op, allows }
    }

    fn covers(&self, from: IpAddr, op: Op) -> bool {
        let implies = matches!(
            (self.op, op),
            (Op::Read | Op::Write | Op::Delete | Op::Alter, Op::Describe)
                | (Op::AlterConfigs, Op::DescribeConfigs)
        ) && (self.allows || wrong::is(Rule::DenyOfReadHidesDescribe));
        (self.op == op || self.op == Op::All || implies)
            && (self.host == Host::Any || self.host == Host::At(from.to_canonical()))
    }
}

#[derive(Clone, Debug, Default)]
struct Table {
    /// One line for each ACL, so equal lines may stand twice.
    by_name: Map<String, Vec<Line>>,
    /// How many prefixes have each length.
    prefixes: BTreeMap<usize, usize>,
}

impl Table {
    fn add(&mut self, acl: &Acl) {
        match self.by_name.get_mut(&acl.name) {
            Some(lines) => lines.push(Line::of(acl)),
            None => drop(self.by_name.insert(acl.name.clone(), vec![Line::of(acl)])),
        }
        if acl.is_prefix {
            *self.prefixes.entry(acl.name.len()).or_default() += 1;
        }
    }

    fn remove(&mut self, acl: &Acl) {
        let line = Line::of(acl);
        let Some(lines) = self.by_name.get_mut(&acl.name) else { return };
        let Some(at) = lines.iter().position(|l| *l == line) else { return };
        lines.swap_remove(at);
        if lines.is_empty() {
            self.by_name.remove(&acl.name);
        }
        if acl.is_prefix
            && let Some(count @ 2..) = self.prefixes.remove(&acl.name.len())
        {
            self.prefixes.insert(acl.name.len(), count - 1);
        }
    }

    fn exactly<'a>(
        &'a self,
        kind: Kind,
        name: &str,
        is_prefix: bool,
    ) -> impl Iterator<Item = &'a Line> + use<'a> {
        self.by_name
            .get(name)
            .into_iter()
            .flatten()
            .filter(move |l| l.kind == kind && l.is_prefix == is_prefix)
    }

    fn about<'a>(&'a self, kind: Kind, name: &'a str) -> impl Iterator<Item = &'a Line> {
        let starts =
            self.prefixes.range(..=name.len()).filter_map(|(len, _)| Some((name.get(..*len)?, true)));
        let patterns = [(name, false), (WILDCARD, false)].into_iter().chain(starts);
        patterns.flat_map(move |(name, is_prefix)| self.exactly(kind, name, is_prefix))
    }
}

/// Principals are whole, like `User:alice`. The default is for a broker that has no metadata yet, and allows nothing.
#[derive(Clone, Debug, Default)]
pub struct Rules {
    epoch: u64,
    source: Arc<Security>,
    is_off: bool,
    settings: AclSettings,
    by_principal: Map<String, Table>,
    everybody: Table,
    /// The ACLs of all principals, which tell whether any ACL names a resource.
    all: Table,
}

impl Rules {
    /// The rules of the next epoch. The work grows with the ACLs that changed.
    pub fn after(&self, security: &Arc<Security>) -> Rules {
        let mut next = Rules {
            epoch: self.epoch + 1,
            source: security.clone(),
            is_off: !security.is_on,
            settings: security.settings().unwrap_or_default(),
            ..self.clone()
        };
        let (old, new) = (&self.source.acls, &security.acls);
        for (acl, ()) in old.unshared(new).filter(|(acl, ())| !new.contains_key(*acl)) {
            next.change(acl, Table::remove);
        }
        for (acl, ()) in new.unshared(old).filter(|(acl, ())| !old.contains_key(*acl)) {
            next.change(acl, Table::add);
        }
        next
    }

    fn change(&mut self, acl: &Acl, how: fn(&mut Table, &Acl)) {
        how(&mut self.all, acl);
        if acl.principal == EVERYBODY {
            return how(&mut self.everybody, acl);
        }
        let mut table = self.by_principal.remove(&acl.principal).unwrap_or_default();
        how(&mut table, acl);
        if !table.by_name.is_empty() {
            self.by_principal.insert(acl.principal.clone(), table);
        }
    }

    /// Counts the rules of this process from 1; the default has 0.
    pub fn epoch(&self) -> u64 {
        self.epoch
    }

    /// What these rules were made of.
    pub fn source(&self) -> &Arc<Security> {
        &self.source
    }

    pub fn is_on(&self) -> bool {
        !self.is_off
    }

    /// Whether denials are only recorded, not enforced.
    pub fn is_dry_run(&self) -> bool {
        self.settings.is_dry_run
    }

    /// True for super users, and for everybody while ACLs are off.
    pub fn allows_all(&self, principal: &str) -> bool {
        self.is_off || self.settings.super_users.contains(principal)
    }

    fn tables<'a>(&'a self, principal: &str) -> impl Iterator<Item = &'a Table> + use<'a> {
        self.by_principal.get(principal).into_iter().chain([&self.everybody])
    }

    /// The decision, whether or not this is a dry run.
    pub fn allows(&self, principal: &str, from: IpAddr, op: Op, kind: Kind, name: &str) -> bool {
        if self.allows_all(principal) {
            return true;
        }
        let (mut is_allowed, mut is_denied) = (false, false);
        self.tables(principal).flat_map(|t| t.about(kind, name)).filter(|l| l.covers(from, op)).for_each(
            |l| {
                is_allowed |= l.allows;
                is_denied |= !l.allows;
            },
        );
        if is_denied && !wrong::is(Rule::AllowBeatsDeny) {
            return false;
        }
        is_allowed || (self.settings.allows_if_no_acl && self.all.about(kind, name).next().is_none())
    }

    /// Whether a DENY applies, as opposed to the mere lack of an ALLOW.
    pub fn denies(&self, principal: &str, from: IpAddr, op: Op, kind: Kind, name: &str) -> bool {
        let mut lines = self.tables(principal).flat_map(|table| table.about(kind, name));
        !self.allows_all(principal) && lines.any(|line| !line.allows && line.covers(from, op))
    }

    pub fn is_super_user(&self, principal: &str) -> bool {
        self.settings.super_users.contains(principal)
    }

    /// As `allows`, but only an ALLOW with this very name counts.
    pub fn allows_by_name(&self, principal: &str, from: IpAddr, op: Op, kind: Kind, name: &str) -> bool {
        let mut lines = self.tables(principal).flat_map(|t| t.exactly(kind, name, false));
        (self.allows_all(principal) || lines.any(|l| l.allows && l.covers(from, op)))
            && self.allows(principal, from, op, kind, name)
    }

    /// Whether `op` is allowed on some topic, which need not exist (KIP-679).
    pub fn allows_some_topic(&self, principal: &str, from: IpAddr, op: Op) -> bool {
        let allows = |name: &str| self.allows(principal, from, op, Kind::Topic, name);
        // No topic has a NUL in its name, so it stands for an ending that no ACL names.
        let allows_below = |prefix: &str| allows(&format!("{prefix}\0"));
        allows_below("")
            || self.tables(principal).flat_map(|t| t.by_name.iter()).any(|(name, lines)| {
                let mut grants =
                    lines.iter().filter(|l| l.kind == Kind::Topic && l.allows && l.covers(from, op));
                grants.any(|l| if l.is_prefix { allows_below(name) } else { allows(name) })
            })
    }
}
