//! Which packages `check --quick` tests: those with changes that are not committed, or else those of the last commit.

use crate::process::{output, root};
use std::collections::BTreeSet;

/// The changed files, one on each line.
pub fn files() -> Result<String, String> {
    let mut files = output("git", &["diff", "--name-only", "HEAD"])?;
    files += &output("git", &["ls-files", "--others", "--exclude-standard"])?;
    if files.is_empty() {
        files = output("git", &["show", "--name-only", "--format="])?;
    }
    Ok(files)
}

/// The names of the packages that have a library with one of `files`.
pub fn packages(files: &str) -> BTreeSet<String> {
    files.lines().filter_map(package_of).collect()
}

/// The package whose library has this file, which is given from the project's root.
fn package_of(file: &str) -> Option<String> {
    let folder = root().join(file.split_once("/src/")?.0);
    let manifest = std::fs::read_to_string(folder.join("Cargo.toml")).ok()?;
    let name = manifest.lines().find_map(|line| line.strip_prefix("name = "))?;
    folder.join("src/lib.rs").is_file().then(|| name.trim_matches('"').to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_belongs_to_the_package_around_its_src_folder() {
        let files = [
            "tiering/src/store/s3.rs",
            "server/src/run.rs",
            "tests/sim/src/rng.rs",
            "README.md",
            "gone/src/lib.rs",
        ];
        assert_eq!(
            files.into_iter().filter_map(package_of).collect::<Vec<_>>(),
            ["lipno-tiering", "lipno", "lipno-sim"]
        );
    }
}
