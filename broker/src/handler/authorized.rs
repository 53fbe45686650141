//! What a client may do with a resource, as a bit set of Kafka's ACL operations (KIP-430). Called by the APIs that report
//! authorized operations.

use crate::security::{Access, Kind, Op};
use Op::*;

const TOPIC: &[Op] = &[Read, Write, Create, Delete, Alter, Describe, DescribeConfigs, AlterConfigs];
const GROUP: &[Op] = &[Read, Delete, Describe, DescribeConfigs, AlterConfigs];
const CLUSTER: &[Op] =
    &[Create, Alter, Describe, ClusterAction, DescribeConfigs, AlterConfigs, IdempotentWrite];

fn bits(is_asked: bool, all: &[Op], may: impl Fn(Op) -> bool) -> i32 {
    match is_asked {
        true => all.iter().filter(|op| may(**op)).fold(0, |set, op| set | (1 << op.code())),
        false => i32::MIN,
    }
}

pub fn topic(access: Access<'_>, name: &str, is_asked: bool) -> i32 {
    bits(is_asked, TOPIC, |op| access.may(op, Kind::Topic, name))
}

pub fn group(access: Access<'_>, name: &str, is_asked: bool) -> i32 {
    bits(is_asked, GROUP, |op| access.may(op, Kind::Group, name))
}

/// The set is empty for a client that lacks the right `needed` on the cluster.
pub fn cluster(access: Access<'_>, needed: Op, is_asked: bool) -> i32 {
    let may = |op| access.may(op, Kind::Cluster, metadata::CLUSTER_NAME);
    bits(is_asked, CLUSTER, |op| may(needed) && may(op))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sets_are_kafkas() {
        assert_eq!([TOPIC, GROUP, CLUSTER].map(|all| bits(true, all, |_| true)), [3576, 3400, 8096]);
    }
}
