//! Records of `__transaction_state` in Kafka's formats: key and value start with an int16 version.
//!
//! Written: key 0, value 1 (transaction.version 1 and above). Read: values 0 and 1; a tombstone forgets the id. Kafka's value has
//! no room for the epoch before the last bump, so a header keeps it. Without it, a producer whose response was lost with its
//! coordinator would be fenced by the next coordinator.

use super::state::{Txn, TxnState};
use bytes::{BufMut, Bytes, BytesMut};
use protocol::message::transaction_log::transaction_log_value::PartitionsSchema;
use protocol::message::transaction_log::{TransactionLogKey, TransactionLogValue};
use protocol::primitive::{DecodeError, Reader, Writer};
use protocol::records::{BatchBuilder, BatchHeader, Codec, NewRecord, Record};
use protocol::{ErrorCode, Message, Str};
use std::collections::{BTreeMap, BTreeSet};

const VALUE_VERSION: i16 = 1;
/// Its value is an int16.
const LAST_EPOCH_HEADER: &str = "lipno.last.epoch";

fn versioned<M: Message>(m: &M, version: i16) -> Bytes {
    let mut b = BytesMut::new();
    b.put_i16(version);
    m.encode(&mut Writer::new(&mut b, &mut Vec::new()), version);
    b.freeze()
}

fn key(id: &str) -> Bytes {
    versioned(&TransactionLogKey { transactional_id: id.into() }, 0)
}

fn value(t: &Txn) -> Bytes {
    let mut topics: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
    for (topic, partition) in &t.partitions {
        topics.entry(topic).or_default().push(*partition);
    }
    let partitions = topics
        .into_iter()
        .map(|(topic, partition_ids)| PartitionsSchema { topic: Str::from(topic.to_string()), partition_ids })
        .collect();
    let v = TransactionLogValue {
        producer_id: t.producer_id,
        previous_producer_id: t.previous_producer_id,
        next_producer_id: t.next_producer_id,
        producer_epoch: t.epoch,
        transaction_timeout_ms: t.timeout_ms,
        transaction_status: t.state.id(),
        // As Kafka writes it: an id that has just begun has none.
        transaction_partitions: (t.state != TxnState::Empty).then_some(partitions),
        transaction_last_update_timestamp_ms: t.update_ms,
        transaction_start_timestamp_ms: t.start_ms,
        client_transaction_version: t.client_version,
        ..Default::default()
    };
    versioned(&v, VALUE_VERSION)
}

/// An id's record as a batch; no `txn` is a tombstone.
pub fn batch(id: &str, txn: Option<&Txn>, now_ms: i64) -> Result<(Bytes, BatchHeader), ErrorCode> {
    let (key, value) = (key(id), txn.map(value));
    let last_epoch = txn.filter(|t| t.last_epoch >= 0).map(|t| t.last_epoch.to_be_bytes());
    let header = last_epoch.as_ref().map(|e| (LAST_EPOCH_HEADER, Some(e.as_slice())));
    let mut b = BatchBuilder::new(Codec::None);
    b.push(NewRecord {
        timestamp: now_ms,
        key: Some(&key),
        value: value.as_deref(),
        headers: header.as_slice(),
    });
    let batch = b.finish().map_err(|_| ErrorCode::UNKNOWN_SERVER_ERROR)?;
    let h = BatchHeader::read(&batch).ok_or(ErrorCode::UNKNOWN_SERVER_ERROR)?;
    Ok((batch, h))
}

/// The epoch before the last bump, which `parse` leaves at -1; -1 if the record does not tell.
pub fn last_epoch(record: &Record<'_>) -> i16 {
    let found = record.headers().map_while(Result::ok).find(|(name, _)| name == LAST_EPOCH_HEADER);
    found.and_then(|(_, value)| value?.try_into().ok()).map_or(-1, i16::from_be_bytes)
}

/// Reads a record back; `None` for a key of another kind, which is not ours to touch.
pub fn parse(key: &Bytes, value: Option<&Bytes>) -> Result<Option<(String, Option<Txn>)>, DecodeError> {
    let mut r = Reader::new(key);
    if r.i16()? != 0 {
        return Ok(None);
    }
    let id = TransactionLogKey::decode(&mut r, 0)?.transactional_id.to_string();
    let Some(value) = value else { return Ok(Some((id, None))) };
    let mut r = Reader::new(value);
    let version = r.i16()?;
    if !(0..=VALUE_VERSION).contains(&version) {
        return Err(DecodeError::BadVersion(version));
    }
    let v = TransactionLogValue::decode(&mut r, version)?;
    let state = TxnState::of_id(v.transaction_status).ok_or(DecodeError::BadVersion(version))?;
    let partitions: BTreeSet<_> = v
        .transaction_partitions
        .iter()
        .flatten()
        .flat_map(|p| p.partition_ids.iter().map(|i| (p.topic.to_string(), *i)))
        .collect();
    let txn = Txn {
        producer_id: v.producer_id,
        previous_producer_id: v.previous_producer_id,
        next_producer_id: v.next_producer_id,
        epoch: v.producer_epoch,
        last_epoch: -1,
        timeout_ms: v.transaction_timeout_ms,
        state,
        partitions,
        start_ms: v.transaction_start_timestamp_ms,
        update_ms: v.transaction_last_update_timestamp_ms,
        client_version: v.client_transaction_version,
    };
    Ok(Some((id, Some(txn))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_come_back_as_they_went() {
        let mut t = Txn::new(7, 60_000, 5);
        (t.epoch, t.state, t.start_ms, t.client_version) = (3, TxnState::Ongoing, 9, 2);
        t.partitions = [("a".to_string(), 1), ("a".to_string(), 0), ("b".to_string(), 5)].into();
        (t.previous_producer_id, t.next_producer_id) = (6, 8);
        let v = value(&t);
        assert_eq!(parse(&key("x"), Some(&v)).unwrap(), Some(("x".into(), Some(t.clone()))));
        assert_eq!(parse(&key("x"), None).unwrap(), Some(("x".into(), None)));
        assert_eq!(parse(&Bytes::from_static(&[0, 9, 1]), None).unwrap(), None);
        for n in 0..v.len() {
            assert!(parse(&key("x"), Some(&v.slice(..n))).is_err(), "cut at {n}");
        }
    }

    #[test]
    fn golden_bytes_of_an_empty_id() {
        let mut t = Txn::new(7, 60_000, 5);
        t.epoch = 0;
        assert_eq!(key("ab")[..], [0, 0, 0, 2, b'a', b'b']);
        let want = [
            0, 1, 0, 0, 0, 0, 0, 0, 0, 7, 0, 0, 0, 0, 0xea, 0x60, 0, 0, 0, 0, 0, 0, 0, 0, 0, 5, 0xff, 0xff,
            0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0,
        ];
        assert_eq!(value(&t)[..], want);
    }
}
