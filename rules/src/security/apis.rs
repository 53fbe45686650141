//! What each API asks `Access` for, as Kafka's brokers ask their authorizer.
//!
//! Invariant: a served API without a row does not compile. tests/tidy/main.rs checks each handler against its row.

pub use metadata::Kind;

use metadata::Op;
use protocol::api::SERVED;

/// The rights that the API's handler asks for, of which a request may need only some; `None` for a key without a row.
pub const fn needs(key: i16) -> Option<&'static [(Op, Kind)]> {
    use Kind::{Cluster, Group, Topic, TransactionalId};
    use Op::*;
    Some(match key {
        0 => &[(Write, Topic), (Write, TransactionalId)],
        1 | 61 => &[(Read, Topic)],
        23 => &[(Describe, Topic), (ClusterAction, Cluster)],
        2 | 75 => &[(Describe, Topic)],
        3 => &[(Describe, Topic), (Create, Cluster), (Create, Topic)],
        8 | 78 | 79 | 91 => &[(Read, Group), (Read, Topic)],
        9 | 69 | 77 | 89 | 90 => &[(Describe, Group), (Describe, Topic)],
        10 => &[(Describe, Group), (Describe, TransactionalId)],
        11..=14 => &[(Read, Group)],
        15 => &[(Describe, Group)],
        16 => &[(Describe, Cluster), (Describe, Group)],
        17 | 18 | 36 => &[],
        19 => &[(Create, Cluster), (Create, Topic), (DescribeConfigs, Topic)],
        20 => &[(Delete, Topic), (Describe, Topic), (Delete, Cluster)],
        21 => &[(Delete, Topic)],
        22 => &[(Write, TransactionalId), (IdempotentWrite, Cluster), (Write, Topic)],
        24 => &[(Write, TransactionalId), (Write, Topic), (ClusterAction, Cluster)],
        25 => &[(Write, TransactionalId), (Read, Group)],
        26 => &[(Write, TransactionalId)],
        27 => &[(Alter, Cluster), (ClusterAction, Cluster)],
        28 => &[(Write, TransactionalId), (Read, Group), (Read, Topic)],
        29 | 35 | 46 | 50 | 55 | 60 => &[(Describe, Cluster)],
        30 | 31 | 34 | 43 | 45 | 51 | 57 | 64 | 80 | 81 => &[(Alter, Cluster)],
        32 => &[(DescribeConfigs, Topic), (DescribeConfigs, Group), (DescribeConfigs, Cluster)],
        33 | 44 => &[(AlterConfigs, Topic), (AlterConfigs, Group), (AlterConfigs, Cluster)],
        37 => &[(Alter, Topic)],
        42 => &[(Delete, Group)],
        47 | 92 => &[(Delete, Group), (Read, Topic)],
        48 | 74 => &[(DescribeConfigs, Cluster)],
        49 => &[(AlterConfigs, Cluster)],
        65 => &[(Describe, TransactionalId), (Describe, Topic)],
        66 => &[(Describe, TransactionalId)],
        68 | 76 => &[(Read, Group), (Describe, Topic)],
        88 => &[(Read, Group), (Describe, Topic), (Create, Cluster), (Create, Topic)],
        _ => return None,
    })
}

/// Whether the API is an administrator's, whose changes the audit log must have.
pub const fn administers(key: i16) -> bool {
    matches!(key, 19..=21 | 27 | 30 | 31 | 33 | 37 | 42..=45 | 47 | 49 | 51 | 64 | 80 | 81 | 91 | 92)
}

const _: () = {
    let mut rest = SERVED;
    while let [key, others @ ..] = rest {
        assert!(needs(*key).is_some(), "a served API has no row in `needs`");
        rest = others;
    }
};
