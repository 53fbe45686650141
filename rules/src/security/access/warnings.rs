//! Finds ACLs that are valid, but most likely do not match what their author meant.
//!
//! Invariant: this only words a warning and refuses nothing, because Kafka stores such ACLs, and a group or user may have any
//! name.

use metadata::{Acl, Kind, Op};

/// The attributes that a certificate's name has by a keyword. All others are numbers there.
const KEYWORDS: [&str; 9] = ["CN", "C", "L", "ST", "STREET", "O", "OU", "UID", "DC"];

/// Why the ACL matches less than it seems to; `None` if nothing is odd about it.
pub fn warning_about(acl: &Acl) -> Option<&'static str> {
    if !super::is_host(&acl.host) {
        return Some("a host is one IP address, or *");
    }
    of_principal(&acl.principal).or_else(|| of_name(acl)).or_else(|| of_operation(acl))
}

fn of_principal(principal: &str) -> Option<&'static str> {
    let Some(name) = principal.strip_prefix("User:") else { return Some("a principal begins with User:") };
    if name.contains('*') && name != "*" && !name.contains("=*.") {
        Some("* stands for all users only in User:*, and is an ordinary character elsewhere")
    } else if name.contains("User:") {
        Some("an ACL has one principal")
    } else if name.is_empty() || (name.trim() != name && !name.ends_with("\\ ")) {
        Some("the user's name is empty, or has a blank at one end")
    } else if is_respelled_subject(name) {
        Some(
            "a certificate's name is written as in CN=app,O=shop: without blanks around , and =, and with Java's keywords. \
             The audit log shows the name of each login",
        )
    } else {
        None
    }
}

/// Whether this is a subject as keytool or openssl print it, and not as a login has it.
fn is_respelled_subject(name: &str) -> bool {
    let unescaped = name.replace("\\\\", "_").replace("\\,", "_").replace("\\ ", "_");
    let parts = || unescaped.split(',').filter_map(|part| part.split_once('='));
    let is_subject =
        parts().any(|(key, _)| KEYWORDS.iter().any(|k| k.eq_ignore_ascii_case(key.trim_matches([' ', '/']))));
    let is_key = |key: &str| KEYWORDS.contains(&key) || key.bytes().all(|b| b.is_ascii_digit() || b == b'.');
    is_subject && parts().any(|(key, value)| !is_key(key) || value.trim() != value)
}

fn of_name(acl: &Acl) -> Option<&'static str> {
    let is_all = acl.name == "*" && !acl.is_prefix;
    let is_of_topic = |b: u8| b.is_ascii_alphanumeric() || matches!(b, b'.' | b'_' | b'-');
    if is_all {
        None
    } else if acl.name.contains('*') {
        Some(
            "* stands for all names only if it is the whole of a literal name; for a prefix, leave it out and use the pattern type prefixed",
        )
    } else if acl.kind == Kind::Topic && !acl.name.bytes().all(is_of_topic) {
        Some("no topic can have this name")
    } else if acl.name.contains(',') || acl.name.trim() != acl.name {
        Some("commas and blanks are a part of the name, and an ACL has one name")
    } else {
        None
    }
}

/// An ALLOW is left alone, because most operations bring Describe with them.
fn of_operation(acl: &Acl) -> Option<&'static str> {
    let is_idle = match acl.kind {
        Kind::Topic => matches!(acl.op, Op::ClusterAction | Op::IdempotentWrite),
        Kind::Group => {
            matches!(acl.op, Op::Write | Op::Create | Op::Alter | Op::ClusterAction | Op::IdempotentWrite)
        }
        Kind::TransactionalId => !matches!(acl.op, Op::All | Op::Write | Op::Describe | Op::TwoPhaseCommit),
        Kind::Cluster => matches!(acl.op, Op::Read | Op::Write | Op::Delete),
        _ => false,
    };
    (is_idle && !acl.allows).then_some("no request needs this operation on this type of resource")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn deny(principal: &str, op: Op, kind: Kind, name: &str) -> Acl {
        Acl {
            kind,
            name: name.into(),
            is_prefix: false,
            principal: principal.into(),
            host: "*".into(),
            op,
            allows: false,
        }
    }

    #[test]
    fn principals() {
        let is_odd =
            |name: &str| warning_about(&deny(&format!("User:{name}"), Op::Read, Kind::Topic, "t")).is_some();
        for name in [
            "*",
            "ann",
            "a b",
            "a=b",
            "CN=app,O=shop",
            "CN=a\\, b,1.2.840.113549.1.9.1=#16",
            "CN=*.shop",
            "CN=a\\ ",
        ] {
            assert!(!is_odd(name), "{name}");
        }
        for name in [
            "",
            " ann",
            "app-*",
            "a;User:b",
            "CN=app, O=shop",
            "CN = app",
            "cn=app",
            "/CN=app",
            "CN=a,EMAILADDRESS=b",
        ] {
            assert!(is_odd(name), "{name}");
        }
    }

    #[test]
    fn resources() {
        let of = |op, kind, name| deny("User:a", op, kind, name);
        for usual in [
            of(Op::All, Kind::Group, "*"),
            of(Op::Read, Kind::Group, "a b"),
            of(Op::Write, Kind::TransactionalId, "t"),
        ] {
            assert_eq!(warning_about(&usual), None, "{usual}");
        }
        for odd in [
            of(Op::All, Kind::Group, "billing-*"),
            of(Op::All, Kind::Group, "a,b"),
            of(Op::All, Kind::Topic, "a/b"),
            of(Op::Write, Kind::Group, "g"),
            of(Op::Read, Kind::TransactionalId, "t"),
            Acl { is_prefix: true, ..of(Op::All, Kind::TransactionalId, "*") },
            Acl { host: "10.0.0.0/8".into(), ..of(Op::All, Kind::Topic, "t") },
        ] {
            assert!(warning_about(&odd).is_some(), "{odd}");
        }
    }
}
