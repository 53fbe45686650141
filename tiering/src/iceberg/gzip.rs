//! Metadata files in gzip, which Iceberg's readers know by the name `….gz.metadata.json`.

use crate::read::METADATA_BYTES_MAX;
use bytes::Bytes;
use flate2::Compression;
use flate2::read::{GzDecoder, GzEncoder};
use std::io::{self, Read};

/// A table has this property if its readers were never promised plain files.
pub const MAY_COMPRESS: &str = "lipno.metadata.may-compress";
/// No JSON text, and no Avro file, begins with these bytes.
const MAGIC: [u8; 2] = [0x1f, 0x8b];
/// A snapshot is mostly random ids, so higher levels save only a few percent.
const LEVEL: u32 = 2;

pub fn compress(json: &[u8]) -> Bytes {
    let mut compressed = Vec::new();
    // Reading from memory cannot fail.
    drop(GzEncoder::new(json, Compression::new(LEVEL)).read_to_end(&mut compressed));
    compressed.into_boxed_slice().into()
}

/// The content of an object of a table's metadata, whether it is compressed or not.
pub fn plain(stored: Bytes) -> io::Result<Bytes> {
    if !stored.starts_with(&MAGIC) {
        return Ok(stored);
    }

    let mut json = Vec::new();
    GzDecoder::new(&stored[..]).take(METADATA_BYTES_MAX + 1).read_to_end(&mut json)?;
    if json.len() as u64 > METADATA_BYTES_MAX {
        return Err(io::Error::other(format!(
            "it has more than {METADATA_BYTES_MAX} bytes without its compression"
        )));
    }
    Ok(json.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_forms_are_read_and_damage_or_a_bomb_is_an_error() {
        let json = Bytes::from_static(br#"{"format-version":2}"#);
        let compressed = compress(&json);
        assert_eq!(plain(json.clone()).unwrap(), json);
        assert_eq!(plain(compressed.clone()).unwrap(), json);

        assert!(plain(compressed.slice(..compressed.len() - 1)).is_err());
        assert!(plain(compress(&vec![b' '; METADATA_BYTES_MAX as usize + 1])).is_err());
    }
}
