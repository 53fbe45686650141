//! Records which parts of `check --release` or `--full` have passed for one commit, so that a stopped run resumes where it was.
//!
//! ```text
//!  target/check-full/passed        commit 1f0c..., then a line for each part: seconds, a tab, its name
//! ```
//!
//! Invariants:
//! - A part counts once all of it has passed.
//! - Another commit starts from the beginning.
//! - Nothing is kept while there are uncommitted changes, because nobody could say what was tested.
//! - Nothing is kept after a build has failed.

use crate::process::{output, target};
use std::path::PathBuf;

#[derive(Debug, Default)]
pub struct Kept {
    folder: Option<PathBuf>,
    commit: String,
    passed: Vec<(String, u64)>,
}

impl Kept {
    /// For a run that keeps nothing.
    pub fn nothing() -> Kept {
        Kept::default()
    }

    /// What an earlier run kept for the commit that is checked out.
    pub fn open() -> Result<Kept, String> {
        let Some(commit) = clean_commit()? else {
            println!("there are changes that are not committed: this run cannot be resumed");
            return Ok(Kept::nothing());
        };

        let folder = target().join("check-full");
        let text = std::fs::read_to_string(folder.join("passed")).unwrap_or_default();
        let passed = parse(&text, &commit);
        if passed.is_none() && folder.exists() {
            std::fs::remove_dir_all(&folder).map_err(|e| format!("{}: {e}", folder.display()))?;
        }
        std::fs::create_dir_all(&folder).map_err(|e| format!("{}: {e}", folder.display()))?;
        let kept = Kept { folder: Some(folder), commit, passed: passed.unwrap_or_default() };
        kept.save()?;
        Ok(kept)
    }

    #[cfg(test)]
    pub fn in_folder(folder: PathBuf) -> Kept {
        Kept { folder: Some(folder), commit: "abc".into(), passed: Vec::new() }
    }

    pub fn is_recording(&self) -> bool {
        self.folder.is_some()
    }

    /// What has passed so far stays for the next run.
    pub fn stop_recording(&mut self) {
        self.folder = None;
    }

    /// How long a part took when it passed.
    pub fn seconds(&self, part: &str) -> Option<u64> {
        self.passed.iter().find(|(name, _)| name == part).map(|(_, seconds)| *seconds)
    }

    /// Each part builds from the working tree, which may have changed in the hours since the run began.
    pub fn add(&mut self, part: &str, seconds: u64) -> Result<(), String> {
        if !self.is_recording() {
            return Ok(());
        }
        self.add_if_unchanged(part, seconds, clean_commit()?.as_deref())
    }

    fn add_if_unchanged(&mut self, part: &str, seconds: u64, tested: Option<&str>) -> Result<(), String> {
        if tested != Some(&self.commit) {
            return Ok(());
        }

        self.passed.push((part.to_string(), seconds));
        self.save()
    }

    /// After a run that passed whole, so that the next one begins anew.
    pub fn forget(&self) -> Result<(), String> {
        let Some(folder) = &self.folder else { return Ok(()) };
        std::fs::remove_dir_all(folder).map_err(|e| format!("{}: {e}", folder.display()))
    }

    fn save(&self) -> Result<(), String> {
        let Some(folder) = &self.folder else { return Ok(()) };
        let lines: String =
            self.passed.iter().map(|(name, seconds)| format!("{seconds}\t{name}\n")).collect();
        let (file, temp) = (folder.join("passed"), folder.join("passed.tmp"));
        std::fs::write(&temp, format!("commit {}\n{lines}", self.commit))
            .and_then(|()| std::fs::rename(&temp, &file))
            .map_err(|e| format!("{}: {e}", file.display()))
    }
}

/// The commit that is checked out, unless there are changes beside it.
fn clean_commit() -> Result<Option<String>, String> {
    if !output("git", &["status", "--porcelain"])?.is_empty() {
        return Ok(None);
    }
    Ok(Some(output("git", &["rev-parse", "HEAD"])?.trim().to_string()))
}

/// The parts that a file names, if it is of this commit.
fn parse(text: &str, commit: &str) -> Option<Vec<(String, u64)>> {
    let (first, rest) = text.split_once('\n')?;
    (first.strip_prefix("commit ")? == commit).then(|| {
        let part = |line: &str| {
            let (seconds, name) = line.split_once('\t')?;
            Some((name.to_string(), seconds.parse().ok()?))
        };
        rest.lines().filter_map(part).collect()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_same_commit_goes_on() {
        let text = "commit abc\n12\tformat\n340\treal clients\n";
        let parts = vec![("format".to_string(), 12), ("real clients".to_string(), 340)];
        assert_eq!(parse(text, "abc"), Some(parts));
        assert_eq!(parse(text, "abd"), None);
        assert_eq!(parse("", "abc"), None);
    }

    #[test]
    fn what_passed_is_there_after_a_stop() {
        let folder = tempfile();
        let mut kept = Kept::in_folder(folder.clone());
        kept.add_if_unchanged("format", 3, Some("abc")).unwrap();
        kept.add_if_unchanged("of another commit", 4, Some("abd")).unwrap();
        kept.add_if_unchanged("of changed files", 5, None).unwrap();
        let text = std::fs::read_to_string(folder.join("passed")).unwrap();
        assert_eq!(parse(&text, "abc"), Some(vec![("format".to_string(), 3)]));
        assert_eq!(kept.seconds("format"), Some(3));
        assert_eq!(kept.seconds("build"), None);
        kept.forget().unwrap();
        assert!(!folder.exists());
    }

    fn tempfile() -> PathBuf {
        let folder = std::env::temp_dir().join(format!("lipno-kept-{}", std::process::id()));
        std::fs::create_dir_all(&folder).unwrap();
        folder
    }
}
