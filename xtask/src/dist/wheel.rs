//! The wheel, with which pip puts both programs on the PATH. It has no Python code.

use super::Release;
use super::tree::Tree;
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};

/// Python spells 1.0.0-rc1 without the hyphen, which parts the fields of the file's name.
fn python_version(version: &str) -> Result<String, String> {
    let Some((release, suffix)) = version.split_once('-') else { return Ok(version.into()) };
    let number = ["a", "b", "rc"].iter().find_map(|kind| suffix.strip_prefix(kind));

    match number.map(str::parse::<u32>) {
        Some(Ok(_)) => Ok(format!("{release}{suffix}")),
        _ => Err(format!("a wheel cannot have the version {version}: end it in -a1, -b1 or -rc1")),
    }
}

/// Returns the file's name and content.
pub fn make(release: &Release) -> Result<(String, Vec<u8>), String> {
    let version = python_version(&release.version)?;
    let glibc = release.binary.glibc.replace('.', "_");
    let tag = format!("py3-none-manylinux_{glibc}_{}", std::env::consts::ARCH);
    let scripts = format!("lipno-{version}.data/scripts");
    let info = format!("lipno-{version}.dist-info");

    let mut tree = Tree::default();
    tree.file(&format!("{scripts}/lipno"), 0o755, release.binary.bytes.as_slice());
    tree.file(&format!("{scripts}/lipno-sql"), 0o755, release.binary.sql.as_slice());
    tree.file(&format!("{info}/licenses/LICENSE"), 0o644, super::LICENSE);
    super::add_notices(&mut tree, &format!("{info}/licenses/"), release);

    let metadata = include_str!("../../dist/wheel/METADATA").replace("@VERSION@", &version);
    tree.file(&format!("{info}/METADATA"), 0o644, metadata);
    tree.file(&format!("{info}/WHEEL"), 0o644, include_str!("../../dist/wheel/WHEEL").replace("@TAG@", &tag));

    let record = record(&tree)? + &format!("{info}/RECORD,,\n");
    tree.file(&format!("{info}/RECORD"), 0o644, record);
    Ok((format!("lipno-{version}-{tag}.whl"), tree.zip()?))
}

/// The list by which installers check the files, and later remove them.
fn record(tree: &Tree) -> Result<String, String> {
    let line = |file: super::tree::TreeFile<'_>| {
        let digest = hex::decode(super::sha256(file.bytes)?).map_err(|e| format!("sha256sum: {e}"))?;
        Ok(format!("{},sha256={},{}\n", file.path, BASE64_URL_SAFE_NO_PAD.encode(digest), file.bytes.len()))
    };
    tree.files().map(line).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dist::tests::release;

    #[test]
    fn a_suffix_that_python_would_misread_is_refused() {
        assert!(
            ["1.2.3-1", "1.2.3-rc.1", "1.2.3-beta1"]
                .into_iter()
                .all(|version| python_version(version).is_err())
        );
    }

    #[test]
    fn the_same_release_gives_the_same_wheel() {
        let (name, bytes) = make(&Release { version: "1.2.3-rc1".into(), ..release() }).unwrap();

        assert!(name.starts_with("lipno-1.2.3rc1-py3-none-manylinux_2_34_"), "{name}");
        assert_eq!(bytes, make(&Release { version: "1.2.3-rc1".into(), ..release() }).unwrap().1);
    }
}
