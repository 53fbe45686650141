//! The container image: a tar ball in OCI's image layout, made without a container engine.
//!
//! ```text
//! oci-layout, index.json ─► blobs/sha256/MANIFEST ─► blobs/sha256/CONFIG, blobs/sha256/LAYER
//! manifest.json: the same for Docker before version 25
//! ```
//!
//! Its root has the binary, the libraries that it is linked with, certificates, and no shell.

use super::Release;
use super::tree::{ROOT, Tree};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// Apache Kafka's image has the same number, so that a folder that was made for it can be written.
const USER: u32 = 1000;
/// What Mozilla trusts, and nothing that was added to this machine.
const CERTIFICATES: &str = "/usr/share/ca-certificates/mozilla";
/// Debian's packages whose files are in the image.
const COPIED_FROM: [&str; 3] = ["libc6", "libgcc-s1", "ca-certificates"];
/// Debian's copyright files name these licences, and do not quote them.
const COMMON_LICENCES: [&str; 8] =
    ["Artistic", "GFDL-1.2", "GPL", "GPL-2", "GPL-3", "LGPL", "LGPL-2.1", "MPL-2.0"];

/// Returns the file's name and content.
pub fn make(r: &Release) -> Result<(String, Vec<u8>), String> {
    let root = root(r)?.tar("", r.seconds)?;
    let mut layout = Tree::default();
    let mut blob = |bytes: &[u8]| -> Result<(String, String), String> {
        let sum = super::sha256(bytes)?;
        layout.file(&format!("blobs/sha256/{sum}"), 0o644, bytes);
        Ok((sum, bytes.len().to_string()))
    };
    let (user, unpacked) = (USER.to_string(), super::sha256(&root)?);
    let config =
        filled(include_str!("../../dist/image/config.json"), r, &[("USER", &user), ("LAYER", &unpacked)]);
    let (config, config_size) = blob(config.as_bytes())?;
    let (layer, layer_size) = blob(&super::gzip(&root)?)?;
    let parts =
        [("CONFIG", &*config), ("CONFIG_SIZE", &config_size), ("LAYER", &layer), ("LAYER_SIZE", &layer_size)];
    let manifest = filled(include_str!("../../dist/image/manifest.json"), r, &parts);
    let (manifest, size) = blob(manifest.as_bytes())?;
    let parts = [("MANIFEST", &*manifest), ("MANIFEST_SIZE", &size)];
    layout.file("index.json", 0o644, filled(include_str!("../../dist/image/index.json"), r, &parts));
    layout.file("oci-layout", 0o644, r#"{"imageLayoutVersion": "1.0.0"}"#);
    let (blobs, tag) = ("blobs/sha256", format!("lipno:{}", r.version));
    let old = format!(
        r#"[{{"Config": "{blobs}/{config}", "RepoTags": ["{tag}"], "Layers": ["{blobs}/{layer}"]}}]"#
    );
    layout.file("manifest.json", 0o644, old);
    Ok((format!("lipno-{}-image-{}.tar", r.version, r.architecture), layout.tar("", r.seconds)?))
}

/// Puts values where a text has their names between `@`.
fn filled(text: &str, r: &Release, more: &[(&str, &str)]) -> String {
    let all = [
        ("VERSION", r.version.as_str()),
        ("ARCHITECTURE", r.architecture),
        ("CREATED", &r.created),
        ("REVISION", &r.revision),
    ];
    let put = |text: String, (name, value): &(&str, &str)| text.replace(&format!("@{name}@"), value);
    all.iter().chain(more).fold(text.to_string(), put)
}

/// The file system of the container.
fn root(r: &Release) -> Result<Tree, String> {
    let mut root = Tree::default();
    root.file("usr/bin/lipno", 0o755, r.binary.bytes.as_slice());
    root.file("usr/bin/lipno-sql", 0o755, r.binary.sql.as_slice());
    for library in r.binary.libraries.iter().chain(&resolvers(&r.binary.libraries)) {
        root.file(library.to_string_lossy().trim_start_matches('/'), 0o755, super::read(library)?);
    }
    root.file("etc/ssl/certs/ca-certificates.crt", 0o644, r.certificates.clone());
    for (path, text) in &r.notices_of_system {
        root.file(path, 0o644, text.as_slice());
    }
    super::add_notices(&mut root, "usr/share/doc/lipno/", r);
    root.file("usr/share/doc/lipno/LICENSE", 0o644, super::LICENSE);
    root.file("etc/lipno/server.properties", 0o644, include_str!("../../dist/image/server.properties"));
    let user = format!("lipno:x:{USER}:{USER}:Lipno:/var/lib/lipno:/sbin/nologin\n");
    root.file("etc/passwd", 0o644, format!("root:x:0:0:root:/:/sbin/nologin\n{user}"));
    root.file("etc/group", 0o644, format!("root:x:0:\nlipno:x:{USER}:\n"));
    root.file("etc/nsswitch.conf", 0o644, "passwd: files\ngroup: files\nhosts: files dns\n");
    root.folder("tmp", 0o1777, ROOT);
    // An engine gives a new volume the owner of the folder below it. The second one is that of Apache Kafka's image.
    root.folder("var/lib/lipno", 0o750, USER);
    root.folder("var/lib/kafka/data", 0o750, USER);
    Ok(root)
}

/// Before 2.34, glibc found the addresses of hosts by libraries that `ldd` does not know of.
fn resolvers(libraries: &[PathBuf]) -> Vec<PathBuf> {
    let folder = libraries.iter().find(|l| l.ends_with("libc.so.6")).and_then(|l| l.parent());
    let names = ["libnss_files.so.2", "libnss_dns.so.2", "libresolv.so.2"].into_iter();
    names.filter_map(|name| Some(folder?.join(name))).filter(|l| l.is_file()).collect()
}

pub fn notices_of_system() -> Result<BTreeMap<String, Vec<u8>>, String> {
    let copyrights = COPIED_FROM.map(|package| format!("usr/share/doc/{package}/copyright"));
    let licences = COMMON_LICENCES.map(|name| format!("usr/share/common-licenses/{name}"));

    let mut notices = BTreeMap::new();
    for path in copyrights.into_iter().chain(licences) {
        let text = super::read(&Path::new("/").join(&path))?;
        notices.insert(path, text);
    }
    Ok(notices)
}

pub fn certificates() -> Result<Vec<u8>, String> {
    let failed = |e: std::io::Error| format!("{CERTIFICATES}: {e}: install Debian's package ca-certificates");
    let entries = std::fs::read_dir(CERTIFICATES).map_err(failed)?;
    let mut files = entries.map(|e| e.map(|e| e.path())).collect::<Result<Vec<_>, _>>().map_err(failed)?;
    files.sort();
    let mut all = Vec::new();
    for file in files {
        all.extend(super::read(&file)?);
        all.push(b'\n');
    }
    Ok(all)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dist::{piped, tests::release};

    #[test]
    fn blobs_have_the_names_of_their_sums() {
        let (name, image) = make(&release()).unwrap();
        assert_eq!(name, "lipno-1.2.3-image-amd64.tar");
        let read = |path: &str| piped("tar", &["-xOf", "-", path], &image).unwrap();
        let text = |path: &str| String::from_utf8(read(path)).unwrap();
        let after = |text: &str, mark: &str| -> Vec<String> {
            text.split(mark).skip(1).map(|rest| rest[..64].to_string()).collect()
        };
        let manifest = after(&text("index.json"), "sha256:")[0].clone();
        let named = after(&text(&format!("blobs/sha256/{manifest}")), "sha256:");
        let [config, layer] = named.as_slice() else { panic!("{named:?}") };
        for sum in [&manifest, config, layer] {
            assert_eq!(super::super::sha256(&read(&format!("blobs/sha256/{sum}"))).unwrap(), *sum);
        }
        assert_eq!(after(&text("manifest.json"), "blobs/sha256/"), [config.clone(), layer.clone()]);
        let config = text(&format!("blobs/sha256/{config}"));
        assert!(config.contains(r#""User": "1000:1000""#) && !config.contains('@'), "{config}");
        let unpacked = piped("gzip", &["-dc"], &read(&format!("blobs/sha256/{layer}"))).unwrap();
        assert_eq!(after(&config, "sha256:"), [super::super::sha256(&unpacked).unwrap()]);
    }
}
