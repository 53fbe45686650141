//! The tar ball: the binary for any Linux, with what a system without Debian's packages needs to run it as a service.

use super::Release;
use super::tree::Tree;

/// Returns the file's name and content.
pub fn make(r: &Release) -> Result<(String, Vec<u8>), String> {
    let name = format!("lipno-{}-linux-{}", r.version, r.architecture);
    let mut tree = Tree::default();
    tree.file("lipno", 0o755, r.binary.bytes.as_slice());
    tree.file("lipno-sql", 0o755, r.binary.sql.as_slice());
    tree.file("lipno.toml", 0o644, super::CONFIG);
    tree.file("lipno.service", 0o644, super::UNIT);
    super::add_documents(&mut tree, "")?;
    super::add_notices(&mut tree, "", r);
    tree.file("LICENSE", 0o644, super::LICENSE);
    let tar = tree.tar(&format!("{name}/"), r.seconds)?;
    Ok((format!("{name}.tar.gz"), super::gzip(&tar)?))
}
