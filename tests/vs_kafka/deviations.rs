//! Differences that are meant, each with the words of docs/reference/deviations.md that give its reason.

use crate::both::Exchange;

#[derive(Clone)]
pub struct Deviation {
    pub api: &'static str,
    /// What the exchange's label starts with.
    pub label: &'static str,
    /// What the difference contains.
    pub shows: &'static str,
    /// The row of docs/reference/deviations.md starts with this.
    pub row: &'static str,
}

const fn of(api: &'static str, label: &'static str, shows: &'static str, row: &'static str) -> Deviation {
    Deviation { api, label, shows, row }
}

/// Of brokers without users and ACLs.
pub const OPEN: &[Deviation] = &[
    of("Produce", "", "logappendtimems", "LogAppendTimeMs in the response to a duplicate batch"),
    of("Produce", "hangs", "baseoffset", "a partition that was added to a transaction but got no batch"),
    of(
        "TxnOffsetCommit",
        "an unknown group's member",
        "errorcode",
        "TxnOffsetCommit with a group error and a partition outside the transaction",
    ),
    of("EndTxn", "commit as if again", "errorcode", "a commit of a transaction that was aborted"),
    of(
        "EndTxn",
        "the end of who was fenced",
        "errorcode",
        "EndTxn (version 5 and later) with an epoch one below",
    ),
    of("WriteTxnMarkers", "an older epoch", "errorcode", "a marker with an older epoch"),
    of(
        "ConsumerGroupHeartbeat",
        "lossy-static, repeated join",
        "",
        "a static member's join that is repeated",
    ),
    of("CreateTopics", "", "configs", "configs of a topic"),
    of("DescribeConfigs", "retention.ms", "synonyms", "synonyms of `retention.ms`"),
    of("DescribeConfigs", "after it was", "synonyms", "synonyms of `retention.ms`"),
    of("DescribeConfigs", "min.insync.replicas", "configsource", "source of `min.insync.replicas`"),
    of(
        "IncrementalAlterConfigs",
        "an unknown operation",
        "errorcode",
        "an unknown operation in IncrementalAlterConfigs",
    ),
    of("Metadata", MOVES, "leaderepoch", "the leader epoch after a move"),
    of(
        "Metadata",
        "moves: cancelled after another",
        "replicanodes[0]",
        "the order of replicas after a cancellation",
    ),
    of("Metadata", "of an unknown topic", "errorcode", "auto-created topics in Metadata"),
    of("Fetch", AT_A_FOLLOWER, "", "a fetch at a follower (KIP-392)"),
];

/// What is added to these where Lipno serves every read from a table.
pub const COLD: &[Deviation] = &[
    of("Fetch", "committed ", "abortedtransactions", "aborted records and transaction markers"),
    of("Fetch", "committed after it", "attributes 0", "batches | are as they were stored"),
    of("ListOffsets", "newest tiered", "", "ListOffsets for the latest tiered offset"),
    of("ListOffsets", "earliest to be tiered", "", "ListOffsets for the latest tiered offset"),
];

/// Of brokers with users and ACLs.
pub const SECURED: &[Deviation] = &[
    of(
        "Metadata",
        "of an unknown topic",
        r#"is Text("0"), not Text("3")"#,
        "auto-created topics in Metadata",
    ),
    of("ShareFetch", "at the end", r#"is Text("[100]"), not Text("[-1]")"#, "a fetch of an unknown topic id"),
    of("SaslAuthenticate", "two handshakes", "Lipno closes", "another request in the middle of a login"),
    of(
        "SaslAuthenticate",
        "the first message of an unknown",
        "errorcode",
        "a SCRAM login of an unknown user",
    ),
    of("AlterUserScramCredentials", "both mechanisms", "errorcode", "both SCRAM mechanisms of a user"),
    of("DescribeAcls", "the code UNKNOWN", "Kafka closes", UNKNOWN_CODE),
    of("DescribeAcls", "a code that nobody knows", "errorcode", UNKNOWN_CODE),
    of("DeleteAcls", "the code UNKNOWN", "Kafka closes", UNKNOWN_CODE),
    of("CreateAcls", "the code UNKNOWN", "Kafka closes", UNKNOWN_CODE),
    of("CreateAcls", "a filter's", r#"not Text("-1")"#, "an ACL with ANY or MATCH"),
];

const UNKNOWN_CODE: &str = "an ACL or a filter with an unknown code";

/// Only a cluster has exchanges with this label.
pub const AT_A_FOLLOWER: &str = "at a follower";
/// The same of the labels that begin so.
pub const MOVES: &str = "moves: ";

pub fn find(listed: &[Deviation], x: &Exchange, difference: &str) -> Option<usize> {
    listed.iter().position(|d| d.api == x.api && x.label.starts_with(d.label) && difference.contains(d.shows))
}

/// Deviations without a row in the document.
pub fn undocumented(listed: &[Deviation]) -> usize {
    let text = concat!(
        include_str!("../../docs/reference/deviations.md"),
        include_str!("../../docs/reference/deviations-security.md")
    );
    let missing: Vec<_> = listed.iter().filter(|d| !text.contains(&format!("| {}", d.row))).collect();
    missing.iter().for_each(|d| println!("UNDOCUMENTED  {} {}: no row '{}'", d.api, d.label, d.row));
    missing.len()
}
