//! Compresses a spill (a sort's temporary file) as small zstd frames, which `zstd::Decoder` reads as one stream.
//!
//! zstd's own stream is slower, because it copies all bytes into a ring and then looks for matches across the ring's end.

use std::io::{self, BufWriter, Write};
use zstd::zstd_safe::{CParameter, compress_bound};

const FRAME_BYTES: usize = 128 << 10;
/// Lower levels have no entropy coding, which can double what the disk has to write.
const LEVEL: i32 = 1;
/// What that level takes for large inputs. For small ones it would look for shorter matches, which is slower.
const MATCH_BYTES_MIN: u32 = 7;

/// A writer that compresses each write as a zstd frame of its own.
pub struct ZstdFrameWriter<W> {
    out: W,
    compressor: zstd::bulk::Compressor<'static>,
    frame: Vec<u8>,
}

impl<W: Write> ZstdFrameWriter<W> {
    /// The buffer joins small writes into one frame, and passes large ones on without a copy.
    pub fn buffered(out: W) -> io::Result<BufWriter<ZstdFrameWriter<W>>> {
        let mut compressor = zstd::bulk::Compressor::new(LEVEL)?;
        compressor.set_parameter(CParameter::MinMatch(MATCH_BYTES_MIN))?;
        let frame = Vec::with_capacity(compress_bound(FRAME_BYTES));
        Ok(BufWriter::with_capacity(FRAME_BYTES, ZstdFrameWriter { out, compressor, frame }))
    }

    /// Writes the last frame.
    pub fn finish(frames: BufWriter<ZstdFrameWriter<W>>) -> io::Result<W> {
        Ok(frames.into_inner()?.out)
    }
}

impl<W: Write> Write for ZstdFrameWriter<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let taken = bytes.get(..FRAME_BYTES).unwrap_or(bytes);
        self.compressor.compress_to_buffer(taken, &mut self.frame)?;
        self.out.write_all(&self.frame)?;
        Ok(taken.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use twox_hash::XxHash64;

    #[test]
    fn writes_of_any_size_come_back_even_if_they_do_not_shrink() {
        let noise = Vec::from_iter((0..50_000).flat_map(|n| XxHash64::oneshot(n, b"").to_le_bytes()));
        for size in [7, FRAME_BYTES - 1, FRAME_BYTES, FRAME_BYTES + 1, noise.len()] {
            let mut frames = ZstdFrameWriter::buffered(Vec::new()).unwrap();
            for part in noise.chunks(size) {
                frames.write_all(part).unwrap();
            }

            let written = ZstdFrameWriter::finish(frames).unwrap();
            assert!(zstd::decode_all(&written[..]).unwrap() == noise, "{size}");
        }
    }

    #[test]
    fn a_last_frame_without_room_is_an_error() {
        let mut room = [0; 4];
        let mut frames = ZstdFrameWriter::buffered(&mut room[..]).unwrap();
        frames.write_all(b"rows").unwrap();
        assert_eq!(ZstdFrameWriter::finish(frames).unwrap_err().kind(), io::ErrorKind::WriteZero);
    }
}
