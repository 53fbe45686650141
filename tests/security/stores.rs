//! Key stores and trust stores in JKS and PKCS12, as keytool and openssl write them.

use crate::brokers::Brokers;
use crate::tls_files::{Folder, assert_refused};
use lipno_broker::config::Secret;
use lipno_broker::security::tls::{self, Password, Tls};
use lipno_tests::client::Client;
use lipno_tests::secure::{Authority, Identity, Secured, program};
use lipno_tests::skip::lacks;
use lipno_tests::wait::until;
use std::io::Write;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::Arc;

/// `p12 FILE [FLAGS]` packs the key of `localhost` with its chain. All stores have the password `sesame`.
const TOOLS: &str = r#"
issue app ca
p12() { n=$1; shift; openssl pkcs12 -export -inkey localhost.key -in localhost.crt -certfile ca.crt -passout pass:sesame -out $n "$@"; }
tool() { n=$1; shift; keytool -J-XX:TieredStopAtLevel=1 -noprompt -keystore $n -storepass sesame "$@"; }
"#;
const HOSTS: &[&str] = &["localhost", "127.0.0.1"];

/// A listener that requires certificates. `more` comes before the passwords, and so replaces them.
fn load(f: &Folder, keys: &str, trusted: &str, more: &[(&str, &str)]) -> Result<Arc<Tls>, String> {
    let usual = [
        ("ssl.client.auth", "required"),
        ("ssl.truststore.location", trusted),
        ("ssl.keystore.password", "sesame"),
        ("ssl.truststore.password", "sesame"),
    ];
    f.load(keys, &[more, &usual].concat())
}

#[track_caller]
fn assert_serves(f: &Folder, keys: &str, trusted: &str, more: &[(&str, &str)]) {
    let name = load(f, keys, trusted, more).and_then(|server| f.shake(&server, "localhost", f.client("app")));
    assert_eq!(name, Ok("CN=app".into()), "{keys} and {trusted}");
}

#[test]
fn the_stores_of_keytool_serve_and_a_wrong_password_names_its_config() {
    if lacks(&["openssl", "keytool"]) {
        return;
    }

    let f = Folder::with(&format!(
        r#"{TOOLS}OLD=-J-Dkeystore.pkcs12.legacy
        trust() {{ tool "$@" -importcert -alias ca -file ca.crt; }}
        trust trust.p12; trust trust.jks -storetype JKS; trust trust-old.p12 $OLD
        own() {{ tool "$@" -genkeypair -alias a -dname CN=localhost; tool $1 -exportcert -rfc -alias a >> ca.crt; }}
        p12 chain.p12; tool chain.jks -importkeystore -srckeystore chain.p12 -srcstorepass sesame -deststoretype JKS
        own rsa.p12 -keyalg RSA; own ec-old.p12 -keyalg EC $OLD; own ec.jks -keyalg EC -storetype JKS -keypass 'öther key'"#
    ));
    assert_serves(&f, "@rsa.p12", "@trust.p12", &[("ssl.keystore.type", "JKS")]);
    assert_serves(&f, "@ec-old.p12", "@trust-old.p12", &[("ssl.keystore.type", "PKCS12")]);
    assert_serves(&f, "@chain.jks", "@trust.jks", &[("ssl.truststore.password", "")]);
    assert_serves(&f, "@ec.jks", "@trust.jks", &[("ssl.key.password", "öther key")]);
    assert_eq!(load(&f, "@chain.jks", "@trust.jks", &[]).unwrap().current().key().cert.len(), 2);
    for (keys, trusted) in
        [("@rsa.p12", "@trust.p12"), ("@ec-old.p12", "@trust-old.p12"), ("@chain.jks", "@trust.jks")]
    {
        for config in ["ssl.keystore.password", "ssl.key.password", "ssl.truststore.password"] {
            let why = load(&f, keys, trusted, &[(config, "hunter2")]).err().unwrap();
            assert!(why.contains(&format!("{config} is not")) && !why.contains("hunter2"), "{why}");
        }
    }
    assert_refused(load(&f, "@ec.jks", "@trust.jks", &[]), "stands in for ssl.key.password, is not");
    assert_refused(
        load(&f, "@rsa.p12", "@trust.p12", &[("ssl.truststore.password", "")]),
        "set ssl.truststore.password",
    );
    assert_refused(
        load(&f, "@rsa.p12", "@trust.p12", &[("ssl.keystore.password", "")]),
        "set ssl.keystore.password",
    );
    assert_refused(load(&f, "@trust.jks", "@trust.jks", &[]), "no private key");
    // As in Java, the authority in the chain of a key vouches for nobody.
    for trusted in ["@chain.jks", "@chain.p12"] {
        let server = load(&f, "@chain.jks", trusted, &[]).unwrap();
        assert_refused(f.shake(&server, "localhost", f.client("app")), "not from an authority");
        assert_eq!(f.shake(&server, "localhost", f.client("localhost")), Ok("CN=localhost".into()));
    }
    let password = Password::new("it", Some(Secret::new("sesame")));
    for store in ["trust.jks", "trust.p12"].map(|name| f.read(name)) {
        (8..store.len()).for_each(|len| assert_refused(tls::trusted(&store[..len], &password), "cut off"));
    }
}

#[test]
fn the_stores_of_openssl_serve() {
    if lacks(&["openssl"]) {
        return;
    }

    let f = Folder::with(&format!(
        "{TOOLS}p12 new; p12 old -legacy; p12 rc2 -legacy -certpbe PBE-SHA1-RC2-128; p12 sha384 -macalg sha384
        p12 sha512 -macalg sha512 -keypbe aes-128-cbc; p12 once -nomaciter -noiter; p12 no-mac -nomac -certpbe aes-256-cbc
        p12 open -keypbe NONE -certpbe NONE; p12 empty -passout pass:; p12 wide -legacy -passout 'pass:sésame 😀'
        openssl pkcs12 -export -nokeys -in ca.crt -passout pass:sesame -out trust
        p12 md5 -macalg md5; p12 rc4 -legacy -certpbe PBE-SHA1-RC4-128; p12 slow -iter 65536 -keypbe NONE -certpbe NONE"
    ));
    for form in "new old rc2 sha384 sha512 once no-mac open".split(' ') {
        assert_serves(&f, &format!("@{form}"), "@trust", &[]);
    }
    assert_serves(&f, "@empty", "@ca.crt", &[("ssl.keystore.password", "")]);
    assert_serves(&f, "@wide", "@ca.crt", &[("ssl.keystore.password", "sésame 😀")]);
    assert_refused(
        load(&f, "@no-mac", "@trust", &[("ssl.keystore.password", "x")]),
        "ssl.keystore.password is not",
    );
    let mut slow = f.read("slow");
    *slow.iter_mut().nth_back(2).unwrap() = 0xff;
    let mut changed = f.read("open");
    changed[300] ^= 1;
    let entry = [&[0, 0, 0, 2][..], &[0; 14]].concat();
    let many = |count: u32| {
        [&b"\xfe\xed\xfe\xed\0\0\0\x01"[..], &count.to_be_bytes(), &entry.repeat(count as usize), &[0; 20]]
            .concat()
    };
    let cases = [
        (f.read("md5"), "not supported. Convert it: `keytool -importkeystore -srckeystore /"),
        (f.read("rc4"), "not supported. Convert it"),
        (slow, "more than 10000000 iterations"),
        (changed, "or it is damaged"),
        (b"\xce\xce\xce\xce\0\0\0\x02".to_vec(), "JCEKS store. Convert it"),
        (b"\x30\x80\x02\x01\x03\0\0".to_vec(), "BER instead of DER"),
        (many(10_000), "or it is damaged"),
        (many(10_001), "more than 10000 keys and certificates"),
    ];
    for (bytes, words) in cases {
        std::fs::write(f.0.path().join("bad"), bytes).unwrap();
        assert_refused(load(&f, "@bad", "@trust", &[]), words);
    }
}

/// Replaces `path` in one step by a PKCS12 store with this PEM in it.
fn pack(path: &Path, pem: &str) {
    let (source, new) = (path.with_extension("pem"), path.with_extension("new"));
    std::fs::write(&source, pem).unwrap();
    let mut openssl = Command::new("openssl");
    openssl.args(["pkcs12", "-export", "-passout", "stdin", "-in"]).arg(source).arg("-out").arg(&new);
    let mut openssl =
        openssl.args((!pem.contains("KEY")).then_some("-nokeys")).stdin(Stdio::piped()).spawn().unwrap();
    openssl.stdin.take().unwrap().write_all(b"sesame\n").unwrap();
    assert!(openssl.wait().unwrap().success());
    std::fs::rename(new, path).unwrap();
}

/// The variables are those of the SSL example of Kafka's image, whose stores are PKCS12, too, though they are named `.jks`.
#[test]
fn a_broker_with_stores_starts_as_in_kafkas_example_and_reloads_them() {
    if lacks(&["openssl"]) {
        return;
    }

    let mut s = Secured::planned(&[
        "http.listeners=https://127.0.0.1:0",
        "listener.name.http.ssl.client.auth=required",
    ]);
    s.spec.sets.retain(|set| !set.starts_with("ssl."));
    for (name, file) in [
        ("KAFKA_SSL_KEYSTORE_FILENAME", "keys.jks"),
        ("KAFKA_SSL_KEYSTORE_CREDENTIALS", "creds"),
        ("KAFKA_SSL_KEY_CREDENTIALS", "creds"),
        ("KAFKA_SSL_TRUSTSTORE_FILENAME", "trust.jks"),
        ("KAFKA_SSL_TRUSTSTORE_CREDENTIALS", "creds"),
    ] {
        s.spec.env.push((name, s.path(file).into()));
    }
    s.spec.sets.push("allow.everyone.if.no.acl.found=true".into());
    s.write("creds", "sesame\n");
    pack(&s.path("keys.jks"), &s.ca.server(HOSTS).pem());
    pack(&s.path("trust.jks"), &s.ca.pem);
    s.run().unwrap();
    let gets_in = |me: &Identity| s.certified(me).is_ok_and(|mut client| client.is_served());
    let (app, next) = (s.ca.client("app"), Authority::new("the next CA"));
    assert!(gets_in(&app) && !gets_in(&next.client("app")));

    pack(&s.path("app.p12"), &app.pem());
    let status = |flags: &str| {
        let line = format!(
            "cluster status --http https://{} --ca-file trust.jks --cert-file app.p12{flags}",
            s.http
        );
        let done = Command::new(program()).args(line.split(' ')).current_dir(&s.dir).output().unwrap();
        done.status.success().then_some(()).ok_or_else(|| String::from_utf8_lossy(&done.stderr).into_owned())
    };
    assert_refused(status(""), "set --ca-password-file");
    assert_refused(status(" --ca-password-file creds"), "set --cert-password-file");
    status(" --ca-password-file creds --cert-password-file creds").unwrap();

    let new = s.ca.server(HOSTS);
    pack(&s.path("keys.jks"), &new.pem());
    pack(&s.path("trust.jks"), &next.pem);
    s.hang_up();
    for port in [s.clients, s.http] {
        until("the new certificate", || {
            let session = Client::connect(port).encrypt(&s.ca.tls(None)).unwrap().tls.unwrap();
            *session.peer_certificates().unwrap()[0] == new.der
        });
    }
    until("the new trust store", || gets_in(&next.client("app")));
    assert!(!gets_in(&app));
}

#[test]
fn brokers_with_stores_on_the_peer_port_form_a_cluster() {
    if lacks(&["openssl"]) {
        return;
    }

    let (mut b, ca) = (Brokers::planned(2, &[]), Authority::new("peers"));
    for id in [1, 2] {
        let me = ca.server(&[&b.cluster[id].ports.peer.ip().to_string()]);
        for (store, pem) in [("truststore", ca.pem.clone()), ("keystore", me.pem())] {
            let path = b.write(&format!("{store}-{id}.p12"), "");
            pack(&path, &pem);
            b.set(id, &format!("listener.name.peer.ssl.{store}.location={}", path.display()));
            b.set(id, &format!("listener.name.peer.ssl.{store}.password=sesame"));
        }
        b.set(id, "listener.name.peer.ssl.client.auth=required");
    }
    b.cluster.start(&[1, 2]).unwrap();
    assert_eq!(b.cluster.status(2).unwrap()["brokers"].as_array().unwrap().len(), 2);
}
