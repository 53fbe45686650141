//! The package for Debian and Ubuntu: an `ar` archive of a version, `control.tar.gz` and `data.tar.gz` (deb(5)).
//!
//! What the package does when it comes, changes and goes is in `xtask/dist/debian`.

use super::Release;
use super::tree::Tree;

const CONFFILE: &str = "etc/lipno/lipno.toml";
/// Debian's formats demand an address, and the project has none.
const MAINTAINER: &str = "Lipno's developers <root@localhost>";

/// Returns the file's name and content.
pub fn make(r: &Release) -> Result<(String, Vec<u8>), String> {
    let mut data = Tree::default();
    data.file("usr/bin/lipno", 0o755, r.binary.bytes.as_slice());
    data.file("usr/bin/lipno-sql", 0o755, r.binary.sql.as_slice());
    data.file("usr/lib/systemd/system/lipno.service", 0o644, super::UNIT);
    data.file(CONFFILE, 0o644, super::CONFIG);
    super::add_notices(&mut data, "usr/share/doc/lipno/", r);
    data.file("usr/share/doc/lipno/copyright", 0o644, include_str!("../../dist/debian/copyright"));
    data.file("usr/share/doc/lipno/changelog.gz", 0o644, super::gzip(changes(r)?.as_bytes())?);
    super::add_documents(&mut data, "usr/share/doc/lipno/")?;
    let mut control = Tree::default();
    control.file("control", 0o644, fields(r, data.size()));
    control.file("conffiles", 0o644, format!("/{CONFFILE}\n"));
    control.file("preinst", 0o755, include_str!("../../dist/debian/preinst"));
    control.file("postinst", 0o755, include_str!("../../dist/debian/postinst"));
    control.file("prerm", 0o755, include_str!("../../dist/debian/prerm"));
    control.file("postrm", 0o755, include_str!("../../dist/debian/postrm"));
    let parts = [
        ("debian-binary", b"2.0\n".to_vec()),
        ("control.tar.gz", super::gzip(&control.tar("./", r.seconds)?)?),
        ("data.tar.gz", super::gzip(&data.tar("./", r.seconds)?)?),
    ];
    Ok((format!("lipno_{}_{}.deb", r.version, r.architecture), ar(&parts, r.seconds)))
}

/// Only with a tilde does dpkg sort a release candidate before its release.
fn version(release: &Release) -> String {
    release.version.replace('-', "~")
}

fn fields(r: &Release, bytes: usize) -> String {
    format!(
        "Package: lipno
Version: {}
Architecture: {}
Maintainer: {MAINTAINER}
Installed-Size: {}
Depends: libc6 (>= {}), libgcc-s1, adduser
Recommends: ca-certificates
Section: database
Priority: optional
Description: Kafka broker whose topics are Iceberg tables
 Standard Kafka clients produce and consume unmodified. Closed ranges of a topic
 become Parquet files of an Iceberg table, in a folder or bucket, that DuckDB,
 Spark and Trino read through the broker's own catalog.
",
        version(r),
        r.architecture,
        bytes.div_ceil(1024),
        r.binary.glibc,
    )
}

/// Debian asks for a list of changes; which commit this is says all of it.
fn changes(r: &Release) -> Result<String, String> {
    let when = super::piped("date", &["--utc", "--rfc-email", &format!("--date=@{}", r.seconds)], &[])?;
    Ok(format!(
        "lipno ({}) unstable; urgency=medium\n\n  * Commit {}.\n\n -- {MAINTAINER}  {}",
        version(r),
        r.revision,
        String::from_utf8_lossy(&when)
    ))
}

/// Each part has a line before it: name 16, seconds 12, user 6, group 6, mode 8, size 10, an end mark; and an even length.
fn ar(parts: &[(&str, Vec<u8>)], seconds: u64) -> Vec<u8> {
    let mut out = b"!<arch>\n".to_vec();
    for (name, bytes) in parts {
        let size = bytes.len();
        out.extend(format!("{name:<16}{seconds:<12}{:<6}{:<6}{:<8}{size:<10}`\n", 0, 0, 100_644).bytes());
        out.extend(bytes);
        if size % 2 == 1 {
            out.push(b'\n');
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dist::{piped, tests::release};

    #[test]
    fn ar_reads_it() {
        let archive = ar(&[("odd", b"abc".to_vec()), ("even", b"defg".to_vec())], 7);
        let file = std::env::temp_dir().join(format!("lipno-{}.ar", std::process::id()));
        std::fs::write(&file, archive).unwrap();
        let shown = piped("ar", &["p", &file.to_string_lossy()], &[]);
        std::fs::remove_file(&file).unwrap();
        assert_eq!(shown.unwrap(), b"abcdefg");
    }

    #[test]
    fn a_candidate_sorts_before_its_release() {
        assert!(
            fields(&Release { version: "1.2.3-rc1".into(), ..release() }, 1)
                .contains("\nVersion: 1.2.3~rc1\n")
        );
    }

    #[test]
    fn the_package_says_what_it_needs() {
        let (name, bytes) = make(&release()).unwrap();
        assert_eq!(name, "lipno_1.2.3_amd64.deb");
        assert!(bytes.starts_with(b"!<arch>\ndebian-binary "));
        let text = fields(&release(), 1025);
        assert!(
            text.contains("\nDepends: libc6 (>= 2.34),") && text.contains("\nInstalled-Size: 2\n"),
            "{text}"
        );
    }
}
