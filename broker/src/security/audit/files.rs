//! The audit log's files: `audit.jsonl` is the newest, `audit.9.jsonl` the oldest.
//!
//! Invariants:
//! - Only their owner can read the files.
//! - No line is split between files, or appended to a torn line.
//! - The file is reopened for each write, so anybody may move or remove it.

use super::line::Line;
use rules::security::audit::Kind;
use std::fs::{DirBuilder, File};
use std::io::{self, BufWriter, Write};
use std::os::unix::fs::{DirBuilderExt, FileExt, OpenOptionsExt};
use std::path::PathBuf;

const FILES: usize = 10;

pub struct Files {
    pub dir: PathBuf,
    pub bytes_max: u64,
}

impl Files {
    fn path(&self, age: usize) -> PathBuf {
        self.dir.join(if age == 0 { "audit.jsonl".into() } else { format!("audit.{age}.jsonl") })
    }

    /// The newest file and its length.
    fn open(&self) -> io::Result<(BufWriter<File>, u64)> {
        DirBuilder::new().recursive(true).mode(0o700).create(&self.dir)?;
        let mut file = File::options().read(true).append(true).create(true).mode(0o600).open(self.path(0))?;
        let (mut len, mut last) = (file.metadata()?.len(), *b"\n");
        match len.checked_sub(1) {
            Some(at) => file.read_exact_at(&mut last, at)?,
            None => self.dir.ancestors().take(2).try_for_each(|dir| File::open(dir)?.sync_all())?,
        }
        if last != *b"\n" {
            file.write_all(b"\n")?;
            len += 1;
        }
        Ok((BufWriter::new(file), len))
    }

    fn rotate(&self) -> io::Result<()> {
        (1..FILES).rev().try_for_each(|age| match std::fs::rename(self.path(age - 1), self.path(age)) {
            Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(()),
            moved => moved,
        })
    }

    /// After an error, any of the lines may be missing. Only changes are synced: a sync for each login would slow producers.
    pub fn append(&self, lines: &[Line]) -> io::Result<()> {
        let has_change = lines.iter().any(|line| line.kind == Kind::Change);
        let close = |mut file: BufWriter<File>| {
            file.flush()?;
            if has_change { file.get_ref().sync_data() } else { Ok(()) }
        };
        let (mut file, mut len) = self.open()?;
        for line in lines {
            let more = line.text.len() as u64 + 1;
            if len > 0 && len + more > self.bytes_max {
                close(file)?;
                self.rotate()?;
                (file, len) = self.open()?;
            }
            writeln!(file, "{}", line.text)?;
            len += more;
        }
        close(file)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::MetadataExt;

    fn lines(numbers: std::ops::Range<u32>) -> Vec<Line> {
        numbers.map(|n| Line { text: n.to_string(), ..Line::default() }).collect()
    }

    #[test]
    fn ten_private_files_keep_the_newest_lines() {
        let data = tempfile::tempdir().unwrap();
        let files = Files { dir: data.path().join("audit"), bytes_max: 8 };
        files.append(&lines(10..13)).unwrap();
        files.append(&lines(13..35)).unwrap();
        let text = |age| std::fs::read_to_string(files.path(age)).unwrap();
        assert_eq!([0, 1, 9].map(text), ["34\n", "32\n33\n", "16\n17\n"]);
        assert_eq!(files.dir.read_dir().unwrap().count(), FILES);
        assert_eq!(
            [&files.dir, &files.path(0)].map(|p| p.metadata().unwrap().mode() & 0o777),
            [0o700, 0o600]
        );
    }

    #[test]
    fn a_torn_line_does_not_spoil_the_next() {
        let data = tempfile::tempdir().unwrap();
        let files = Files { dir: data.path().into(), bytes_max: 100 };
        std::fs::write(files.path(0), "{\"ti").unwrap();
        files.append(&lines(1..2)).unwrap();
        assert_eq!(std::fs::read_to_string(files.path(0)).unwrap(), "{\"ti\n1\n");
    }
}
