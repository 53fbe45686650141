//! Parquet's hybrid of run-length encoding and bit packing, for definition levels and dictionary indexes.

/// Groups of eight packed values after one header, which then takes one byte.
const GROUPS_MAX: usize = 63;

/// Appends a run of `count` equal values of `width` bits.
pub fn run(value: u16, count: usize, width: u32, out: &mut Vec<u8>) {
    let mut header = count << 1;
    while header >= 0x80 {
        out.push(header as u8 | 0x80);
        header >>= 7;
    }
    out.push(header as u8);
    out.extend(value.to_le_bytes().into_iter().take(width.div_ceil(8) as usize));
}

/// Appends values that have at most `width` bits, which is 16 or less. The last group is padded with zeros.
pub fn encode(mut values: &[u16], width: u32, out: &mut Vec<u8>) {
    // Where the header of the open groups is, and how many they are.
    let (mut header, mut groups) = (0, 0);
    while let Some(first) = values.first().copied() {
        let group = values
            .first_chunk::<8>()
            .copied()
            .unwrap_or_else(|| std::array::from_fn(|i| values.get(i).copied().unwrap_or(0)));
        if group == [first; 8] {
            let count = values.iter().position(|v| *v != first).unwrap_or(values.len());
            run(first, count, width, out);
            (values, groups) = (values.get(count..).unwrap_or_default(), 0);
            continue;
        }
        if groups % GROUPS_MAX == 0 {
            (header, groups) = (out.len(), 0);
            out.push(0);
        }
        groups += 1;
        out.get_mut(header).into_iter().for_each(|byte| *byte = (groups << 1 | 1) as u8);
        let [a, b, c, d, e, f, g, h] = group.map(u64::from);
        let four =
            |a: u64, b: u64, c: u64, d: u64| u128::from(a | b << width | c << (2 * width) | d << (3 * width));
        // All 16 bytes and then fewer, because a copy of a fixed size needs no call.
        let end = out.len() + width as usize;
        out.extend_from_slice(&(four(a, b, c, d) | four(e, f, g, h) << (4 * width)).to_le_bytes());
        out.truncate(end);
        values = values.get(8..).unwrap_or_default();
    }
}
