//! ACLs and filters as Kafka's protocol names them: which are valid, and what a filter matches.

use super::compiled::WILDCARD;
use metadata::{Acl, CLUSTER_NAME, Kind, Op};

/// In a filter, for each of the four numbers.
const ANY: i8 = 1;
/// The pattern type of a filter that wants all ACLs which concern a name.
const MATCH: i8 = 2;
const LITERAL: i8 = 3;
const PREFIXED: i8 = 4;
const DENY: i8 = 2;
const ALLOW: i8 = 3;
/// The limit for `Acl::bytes`.
const BYTES_MAX: usize = 4096;

/// Kafka's number of the ACL's pattern type.
pub fn pattern_code(acl: &Acl) -> i8 {
    if acl.is_prefix { PREFIXED } else { LITERAL }
}

/// Kafka's number of the ACL's permission type.
pub fn permission_code(acl: &Acl) -> i8 {
    if acl.allows { ALLOW } else { DENY }
}

/// Says why an ACL cannot be created.
pub fn check(acl: &Acl) -> Result<(), String> {
    match () {
        () if acl.bytes() > BYTES_MAX => {
            Err(format!("the name, principal and host of an ACL have at most {BYTES_MAX} bytes together"))
        }
        () if acl.kind == Kind::Cluster && acl.name != CLUSTER_NAME => {
            Err(format!("the cluster's name in an ACL must be {CLUSTER_NAME}"))
        }
        () if acl.name.is_empty() => Err("an ACL needs the name of a resource, or *".into()),
        () if !acl.principal.contains(':') => Err("a principal begins with its type, like User:alice".into()),
        () => Ok(()),
    }
}

/// The seven fields of a request, with Kafka's numbers.
#[derive(Clone, Copy, Debug)]
pub struct Binding<T> {
    pub kind: i8,
    pub name: T,
    pub pattern: i8,
    pub principal: T,
    pub host: T,
    pub op: i8,
    pub permission: i8,
}

/// A text that is `None` matches all.
pub type Filter<'a> = Binding<Option<&'a str>>;

impl Binding<&str> {
    /// The ACL to create, or why it is invalid.
    pub fn acl(&self) -> Result<Acl, String> {
        let invalid = |what: &str, code: i8| format!("an ACL cannot have the {what} {code}");
        let is = |code: i8, yes: i8, no: i8, what: &str| {
            (code == yes || code == no).then_some(code == yes).ok_or_else(|| invalid(what, code))
        };
        let acl = Acl {
            kind: Kind::of_code(self.kind).ok_or_else(|| invalid("resource type", self.kind))?,
            name: self.name.into(),
            is_prefix: is(self.pattern, PREFIXED, LITERAL, "pattern type")?,
            principal: self.principal.into(),
            host: self.host.into(),
            op: Op::of_code(self.op).ok_or_else(|| invalid("operation", self.op))?,
            allows: is(self.permission, ALLOW, DENY, "permission type")?,
        };
        check(&acl).map(|()| acl)
    }
}

impl Filter<'_> {
    /// An error if one of its numbers means nothing.
    pub fn check(&self) -> Result<(), String> {
        let is_known = (self.kind == ANY || Kind::of_code(self.kind).is_some())
            && (self.op == ANY || Op::of_code(self.op).is_some())
            && (ANY..=PREFIXED).contains(&self.pattern)
            && (ANY..=ALLOW).contains(&self.permission);
        let why = "the filter has an unknown resource type, pattern type, operation or permission type";
        is_known.then_some(()).ok_or_else(|| why.into())
    }

    /// The name of every ACL that it matches, if they must all have the same.
    pub fn only_name(&self) -> Option<&str> {
        self.name.filter(|_| self.pattern != MATCH)
    }

    /// Principals, hosts and operations are compared as they are: `*` and `All` match only themselves.
    pub fn matches(&self, acl: &Acl) -> bool {
        let fits = |asked: i8, code: i8| asked == ANY || asked == code;
        let names_it = |name: &str| match self.pattern {
            MATCH if acl.is_prefix => name.starts_with(&acl.name),
            MATCH => name == acl.name || acl.name == WILDCARD,
            _ => name == acl.name,
        };
        fits(self.kind, acl.kind.code())
            && fits(self.op, acl.op.code())
            && fits(self.permission, permission_code(acl))
            && (self.pattern == MATCH || fits(self.pattern, pattern_code(acl)))
            && self.name.is_none_or(names_it)
            && self.principal.is_none_or(|p| p == acl.principal)
            && self.host.is_none_or(|h| h == acl.host)
    }
}
