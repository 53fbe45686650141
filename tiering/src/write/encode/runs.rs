//! Parquet's hybrid of run-length encoding and bit packing, for definition levels and dictionary indexes.

use super::zero_padded;

/// Values are bit-packed in groups of this size.
const GROUP_VALUES: usize = 8;
/// The most groups after one header, which then takes one byte.
const GROUPS_MAX: usize = 63;

/// Appends a run of `count` equal values of `width` bits.
pub fn encode_run(value: u16, count: usize, width: u32, out: &mut Vec<u8>) {
    // The header is a varint, whose lowest bit is 0 for a run and 1 for packed groups.
    let mut header = count << 1;
    while header >= 0x80 {
        out.push(header as u8 | 0x80);
        header >>= 7;
    }
    out.push(header as u8);

    let value_bytes = width.div_ceil(8) as usize;
    out.extend(value.to_le_bytes().into_iter().take(value_bytes));
}

/// Appends values that have at most `width` bits, which is 16 or less. The last group is padded with zeros.
pub fn encode(mut values: &[u16], width: u32, out: &mut Vec<u8>) {
    // Packed groups in a row share a header, which is rewritten as each is added.
    let mut header_at = 0;
    let mut groups = 0;

    while let Some(&first) = values.first() {
        let group = values.first_chunk().copied().unwrap_or_else(|| zero_padded(values));
        if group == [first; GROUP_VALUES] {
            let count = values.iter().position(|value| *value != first).unwrap_or(values.len());
            encode_run(first, count, width, out);
            values = values.get(count..).unwrap_or_default();
            groups = 0;
            continue;
        }

        if groups == 0 || groups == GROUPS_MAX {
            header_at = out.len();
            groups = 0;
            out.push(0);
        }
        groups += 1;
        if let Some(header) = out.get_mut(header_at) {
            *header = ((groups << 1) | 1) as u8;
        }

        pack_group(group, width, out);
        values = values.get(GROUP_VALUES..).unwrap_or_default();
    }
}

/// Appends eight values of `width` bits, the first one lowest, which come to `width` bytes.
#[inline(always)]
fn pack_group(group: [u16; GROUP_VALUES], width: u32, out: &mut Vec<u8>) {
    let values = group.map(u64::from);
    let low = values[0] | values[1] << width | values[2] << (2 * width) | values[3] << (3 * width);
    let high = values[4] | values[5] << width | values[6] << (2 * width) | values[7] << (3 * width);
    let packed = u128::from(low) | u128::from(high) << (4 * width);

    // Append all 16 bytes and then cut, because a copy of a fixed size needs no call.
    let end = out.len() + width as usize;
    out.extend_from_slice(&packed.to_le_bytes());
    out.truncate(end);
}
