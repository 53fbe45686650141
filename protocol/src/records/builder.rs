//! Builds record batches: for internal topics, for tests and for the load generator.
//!
//! Invariant: what `finish` returns passes `validate` with any codec.

use super::batch::{BatchHeader, CRC_START, HEADER_LEN, LOG_OVERHEAD};
use super::codec::{Codec, CodecError};
use crate::primitive::{put_varint, put_varlong, varint_len, varlong_len};
use bytes::{BufMut, Bytes, BytesMut};

/// A record to add. Headers are key and nullable value.
#[derive(Clone, Copy, Debug, Default)]
pub struct NewRecord<'a> {
    pub timestamp: i64,
    pub key: Option<&'a [u8]>,
    pub value: Option<&'a [u8]>,
    pub headers: &'a [(&'a str, Option<&'a [u8]>)],
}

pub struct BatchBuilder {
    codec: Codec,
    base_timestamp: Option<i64>,
    max_timestamp: i64,
    producer: (i64, i16, i32),
    flags: i16,
    base_offset: i64,
    leader_epoch: i32,
    count: i32,
    records: Vec<u8>,
}

/// The bytes of a batch: `h` with its own length and CRC, then `records`, which are compressed as `h` says.
pub fn assemble(h: &BatchHeader, records: &[u8]) -> Bytes {
    let mut b = BytesMut::with_capacity(HEADER_LEN + records.len());
    b.put_bytes(0, HEADER_LEN);
    b.put_slice(records);
    write_header(h, &mut b);
    b.freeze()
}

/// Writes `h`, with the batch's own length and CRC, over the first `HEADER_LEN` bytes of a batch. Does nothing to a shorter one.
pub fn write_header(h: &BatchHeader, batch: &mut [u8]) {
    let len = batch.len();
    let Some(mut b) = batch.get_mut(..HEADER_LEN) else { return };
    b.put_i64(h.base_offset);
    b.put_i32((len - LOG_OVERHEAD) as i32);
    b.put_i32(h.leader_epoch);
    b.put_i8(2);
    b.put_u32(0);
    b.put_i16(h.attributes);
    b.put_i32(h.last_offset_delta);
    b.put_i64(h.base_timestamp);
    b.put_i64(h.max_timestamp);
    b.put_i64(h.producer_id);
    b.put_i16(h.producer_epoch);
    b.put_i32(h.base_sequence);
    b.put_i32(h.records_count);
    let crc = crc32c::crc32c(batch.get(CRC_START..).unwrap_or_default());
    if let Some(at) = batch.get_mut(CRC_START - 4..CRC_START) {
        at.copy_from_slice(&crc.to_be_bytes());
    }
}

/// The length of a nullable key or value in a record.
#[inline]
pub fn bytes_len(b: Option<&[u8]>) -> usize {
    b.map_or(1, |b| varint_len(b.len() as i32) + b.len())
}

#[inline]
pub fn put_bytes(out: &mut Vec<u8>, b: Option<&[u8]>) {
    put_varint(out, b.map_or(-1, |b| b.len() as i32));
    out.put_slice(b.unwrap_or_default());
}

impl BatchBuilder {
    pub fn new(codec: Codec) -> BatchBuilder {
        BatchBuilder {
            codec,
            base_timestamp: None,
            max_timestamp: -1,
            producer: (-1, -1, -1),
            flags: 0,
            base_offset: 0,
            leader_epoch: -1,
            count: 0,
            records: Vec::new(),
        }
    }

    pub fn producer(mut self, id: i64, epoch: i16, base_sequence: i32) -> BatchBuilder {
        self.producer = (id, epoch, base_sequence);
        self
    }

    pub fn transactional(mut self) -> BatchBuilder {
        self.flags |= 0x10;
        self
    }

    pub fn control(mut self) -> BatchBuilder {
        self.flags |= 0x20;
        self
    }

    /// Where the batch stands in a log; a client leaves this at 0 and -1.
    pub fn placed(mut self, base_offset: i64, leader_epoch: i32) -> BatchBuilder {
        self.base_offset = base_offset;
        self.leader_epoch = leader_epoch;
        self
    }

    pub fn len(&self) -> usize {
        self.records.len()
    }

    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    pub fn push(&mut self, r: NewRecord<'_>) {
        let base = *self.base_timestamp.get_or_insert(r.timestamp);
        self.max_timestamp = self.max_timestamp.max(r.timestamp);
        let delta = r.timestamp.wrapping_sub(base);
        let headers: usize = r
            .headers
            .iter()
            .map(|(k, v)| varint_len(k.len() as i32) + k.len() + bytes_len(*v))
            .sum::<usize>()
            + varint_len(r.headers.len() as i32);
        let len =
            1 + varlong_len(delta) + varint_len(self.count) + bytes_len(r.key) + bytes_len(r.value) + headers;
        put_varint(&mut self.records, len as i32);
        self.records.put_i8(0);
        put_varlong(&mut self.records, delta);
        put_varint(&mut self.records, self.count);
        put_bytes(&mut self.records, r.key);
        put_bytes(&mut self.records, r.value);
        put_varint(&mut self.records, r.headers.len() as i32);
        for (k, v) in r.headers {
            put_bytes(&mut self.records, Some(k.as_bytes()));
            put_bytes(&mut self.records, *v);
        }
        self.count += 1;
    }

    pub fn finish(self) -> Result<Bytes, CodecError> {
        let packed = match self.codec {
            Codec::None => self.records,
            c => c.compress(&self.records)?,
        };
        let h = BatchHeader {
            base_offset: self.base_offset,
            batch_length: 0,
            leader_epoch: self.leader_epoch,
            magic: 2,
            crc: 0,
            attributes: self.codec.bits() | self.flags,
            last_offset_delta: self.count - 1,
            base_timestamp: self.base_timestamp.unwrap_or(-1),
            max_timestamp: self.max_timestamp,
            producer_id: self.producer.0,
            producer_epoch: self.producer.1,
            base_sequence: self.producer.2,
            records_count: self.count,
        };
        Ok(assemble(&h, &packed))
    }
}
