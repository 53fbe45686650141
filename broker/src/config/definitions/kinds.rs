//! A short way to write the definition of a broker config, for each type.

use super::{Allowed, Definition};
use crate::config::Kind;

pub(super) const MAX: i64 = i64::MAX;
pub(super) const INT: i64 = i32::MAX as i64;

pub(super) const fn def(
    name: &'static str,
    kind: Kind,
    default: &'static str,
    allowed: Allowed,
    doc: &'static str,
) -> Definition {
    Definition { name, kind, default, broker_name: name, allowed, doc }
}

pub(super) const fn text(name: &'static str, default: &'static str, doc: &'static str) -> Definition {
    def(name, Kind::String, default, Allowed::Text, doc)
}

pub(super) const fn word(
    name: &'static str,
    default: &'static str,
    allowed: Allowed,
    doc: &'static str,
) -> Definition {
    def(name, Kind::String, default, allowed, doc)
}

pub(super) const fn password(name: &'static str, doc: &'static str) -> Definition {
    def(name, Kind::Password, "", Allowed::Text, doc)
}

pub(super) const fn list(name: &'static str, default: &'static str, doc: &'static str) -> Definition {
    def(name, Kind::List, default, Allowed::Text, doc)
}

pub(super) const fn flag(name: &'static str, default: &'static str, doc: &'static str) -> Definition {
    def(name, Kind::Bool, default, Allowed::Bool, doc)
}

pub(super) const fn int(
    name: &'static str,
    default: &'static str,
    allowed: Allowed,
    doc: &'static str,
) -> Definition {
    def(name, Kind::Int, default, allowed, doc)
}

pub(super) const fn long(
    name: &'static str,
    default: &'static str,
    allowed: Allowed,
    doc: &'static str,
) -> Definition {
    def(name, Kind::Long, default, allowed, doc)
}
