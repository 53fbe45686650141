//! What a consumer with `read_committed` gets of a partition, which must be equal however the fetches are cut.

use crate::both::{Both, Side};
use crate::produce::{at, fetch_one};
use lipno_tests::wire::tree::Tree;
use protocol::Records;
use protocol::message::k01_fetch::{FetchRequest, FetchResponse};
use protocol::records::BatchHeader;

const VERSION: i16 = 12;
/// A fetch from a table may be empty until its wait is over.
const FETCHES_MAX: usize = 100;

fn batches(s: &mut Side, topic: &'static str) -> Option<Tree> {
    let (mut offset, mut all) = (0, Vec::new());
    for _ in 0..FETCHES_MAX {
        let request = FetchRequest { isolation_level: 1, ..fetch_one(s, VERSION, topic, at(offset)) };
        let answer: FetchResponse = s.call(1, VERSION, &request)?;
        let p = answer.responses.first()?.partitions.first()?;
        let mut aborted = p.aborted_transactions.clone().unwrap_or_default();
        let mut rest = if let Some(Records::Bytes(bytes)) = &p.records { &bytes[..] } else { &[] };
        while let Some(h) = BatchHeader::read(rest) {
            let own = aborted
                .iter()
                .position(|a| a.producer_id == h.producer_id && a.first_offset <= h.base_offset);
            match own {
                Some(n) if h.is_control() => _ = aborted.remove(n),
                None if !h.is_control() => {
                    all.push(Tree::Text(format!("{}..{}", h.base_offset, h.next_offset())))
                }
                _ => {}
            }
            (offset, rest) = (h.next_offset(), rest.get(h.total_len()?..)?);
        }
        if offset >= p.last_stable_offset {
            return Some(Tree::List(all));
        }
    }
    Some(Tree::Text(format!("{} stands still at {offset}", s.address)))
}

pub fn compare(b: &mut Both, topic: &'static str, label: &str) {
    let trees = b.sides().map(|s| batches(s, topic));
    b.compare_trees(1, VERSION, &format!("a consumer: {label}"), trees);
}
