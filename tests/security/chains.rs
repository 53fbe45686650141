//! Chains of client certificates, judged by Lipno and by Java's trust manager. `chains/make.sh` makes them with openssl.

use crate::tls_files::{Folder, assert_refused};
use lipno_broker::security::names::Mapping;
use lipno_broker::security::tls::{self, Password};
use lipno_tests::secure::{Authority, Secured};
use lipno_tests::skip::lacks;
use lipno_tests::wait::until;
use rcgen::{CertificateParams, DistinguishedName, DnType};
use rustls::sign::CertifiedKey;
use std::process::Command;
use std::sync::Arc;

const BOTH_ACCEPT: &str = "plain authority sha512 p384-sha512 p521-sha256 p521-sha384 p521-sha512 signs any-usage \
    netscape-client signs-certificates same-serial critical-policy policy-met policy-any policy-later mapped subject-in \
    not-excluded host-in name-in name-no-host mail-in uri-in root-name";

/// Words of Lipno's reason, and the clients that get it.
const BOTH_REFUSE: &[(&str, &str)] = &[
    ("wrong signature", "p521-forged"),
    ("lacks digitalSignature", "agrees"),
    ("clientAuth", "server-usage"),
    ("nsCertType", "netscape-server"),
    ("critical extension", "unknown-critical critical-points"),
    ("neither a subject", "no-names"),
    ("lacks keyCertSign", "signs-lists of-list-root"),
    ("is no authority", "of-plain"),
    ("pathlen", "too-deep"),
    ("authority key identifier", "other-key-id other-serial"),
    ("have qualifiers", "qualified any-mapped"),
    ("explicit policy", "policy-other policy-missing any-inhibited unmapped mapping-inhibited"),
    ("do not allow", "subject-out second-subject-out excluded excluded-wide host-out address-out"),
    ("do not allow", "name-out name-address-out mail-out uri-out"),
    ("minimum or maximum", "with-maximum"),
];

/// Each of these has a row in docs/reference/deviations-security.md.
const ONLY_JAVA_ACCEPTS: &[(&str, &str)] = &[
    ("signed in a way that is not supported", "sha1 sha224"),
    ("clientAuth", "for-servers"),
    ("do not allow", "subject-case root-host-out"),
];

/// The key of a client with exactly the certificates of these files.
fn showing(f: &Folder, name: &str, files: &[&str]) -> Option<Arc<CertifiedKey>> {
    let chain = files.iter().flat_map(|file| tls::certificates(&f.read(file)).unwrap()).collect();
    Some(Arc::new(CertifiedKey::new(chain, f.client(name)?.key.clone())))
}

#[test]
fn a_chain_is_judged_at_least_as_strictly_as_by_java() {
    if lacks(&["openssl", "java"]) {
        return;
    }

    let f = Folder::with(include_str!("chains/make.sh"));
    let each = |rows: &[(&'static str, &'static str)], by_java: bool| -> Vec<_> {
        rows.iter()
            .flat_map(|(words, names)| names.split(' ').map(move |name| (name, by_java, *words)))
            .collect()
    };
    let cases =
        [each(&[("", BOTH_ACCEPT)], true), each(BOTH_REFUSE, false), each(ONLY_JAVA_ACCEPTS, true)].concat();
    let mut java = Command::new("java");
    java.arg(concat!(env!("CARGO_MANIFEST_DIR"), "/security/chains/Verdicts.java")).current_dir(&f.0);
    let java = java.args(cases.iter().map(|case| case.0)).output().unwrap();
    let [accepted, refusals] = [java.stdout, java.stderr].map(|text| String::from_utf8(text).unwrap());
    let server = f.mutual("@trust.pem", "").unwrap();
    let mut wrong = Vec::new();
    for (name, by_java, words) in cases {
        let ours = f.shake(&server, "localhost", showing(&f, name, &[&format!("{name}.pem")]));
        let is_right =
            ours.as_ref().map_or_else(|why| !words.is_empty() && why.contains(words), |_| words.is_empty());
        if !is_right || accepted.lines().any(|line| line == name) != by_java {
            wrong.push(format!("{name}: {ours:?}"));
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}\nJava refuses:\n{refusals}");
    let padded = |count| f.shake(&server, "localhost", showing(&f, "plain", &vec!["plain.pem"; count]));
    padded(10).unwrap();
    assert_refused(padded(11), "more than 10 certificates");
}

/// webpki is shown both without their constraints, and must not take the signature of the real one for that of the copy.
#[test]
fn a_copy_of_an_authority_without_its_constraints_lends_nothing() {
    if lacks(&["openssl"]) {
        return;
    }

    let f = Folder::with(
        "(cat authority.ext; echo 'nameConstraints=permitted;DNS:shop.test') > bound.ext
        issue bound ca -extfile bound.ext; echo subjectAltName=DNS:bank.test > app.ext; issue app bound -extfile app.ext
        openssl x509 -in bound.crt -outform DER -out real",
    );
    let mut copy = f.read("real");
    let at = copy.windows(4).position(|bytes| bytes == b"shop").unwrap();
    copy[at..at + 4].copy_from_slice(b"bank");
    std::fs::write(f.0.path().join("copy"), copy).unwrap();
    let server = f.mutual("@ca.crt", "").unwrap();
    for files in [["app.crt", "real", "copy"], ["app.crt", "copy", "real"]] {
        assert_refused(f.shake(&server, "localhost", showing(&f, "app", &files)), "name constraints");
    }
    assert_refused(
        f.shake(&server, "localhost", showing(&f, "app", &["app.crt", "copy"])),
        "wrong signature",
    );
}

#[test]
fn the_marks_of_a_trusted_certificate_count_for_it_and_for_all_below() {
    if lacks(&["openssl"]) {
        return;
    }

    let f = Folder::with(
        "issue middle ca -extfile authority.ext; issue app middle; cat middle.crt >> app.crt
        mark() { n=$1; of=$2; shift 2; openssl x509 -in $of.crt -trustout -out $n $*; }
        mark no-clients ca -addreject clientAuth; mark nothing ca -addreject anyExtendedKeyUsage
        mark servers ca -addtrust serverAuth; mark clients ca -addtrust clientAuth -setalias a
        mark no-servers ca -addreject serverAuth; mark not-middle middle -addreject clientAuth",
    );
    let shake = |trusted| f.shake(&f.mutual(trusted, "").unwrap(), "localhost", f.client("app"));
    for trusted in ["@no-clients", "@nothing", "@servers", "@no-clients,@middle.crt", "@ca.crt,@not-middle"] {
        assert_refused(shake(trusted), "not trusted for this use");
    }
    for trusted in ["@clients", "@no-servers"] {
        assert_eq!(shake(trusted), Ok("CN=app".into()));
        assert_eq!(tls::trusted(&f.read(&trusted[1..]), &Password::new("none", None)), Ok(vec![]));
    }
}

#[test]
fn a_server_needs_its_key_usage_and_an_address_needs_an_alternative_name() {
    if lacks(&["openssl"]) {
        return;
    }

    let f = Folder::with(
        "issue 10.0.0.1 ca; with() { echo $2 > $1.ext; issue $1 ca -extfile $1.ext; }
        with as-name subjectAltName=DNS:10.0.0.1; with as-address subjectAltName=IP:10.0.0.1
        with agrees keyUsage=keyAgreement",
    );
    let shake =
        |name: &str, host| f.shake(&f.load(&format!("@{name}.key,@{name}.crt"), &[]).unwrap(), host, None);
    shake("as-address", "10.0.0.1").unwrap();
    assert_refused(shake("10.0.0.1", "10.0.0.1"), "not valid for");
    assert_refused(shake("as-name", "10.0.0.1"), "not valid for");
    assert_refused(shake("agrees", "agrees"), "lacks digitalSignature");
}

#[test]
fn no_certificate_gets_the_empty_name() {
    let s = Secured::start(&[]);
    let mut params = CertificateParams::new(["app.test".to_string()]).unwrap();
    params.distinguished_name = DistinguishedName::new();
    let nameless = s.ca.issue(params.clone());
    assert!(!s.certified(&nameless).is_ok_and(|mut client| client.is_served()));
    until("the cause", || s.log().contains("has no subject"));
    assert_eq!(Mapping::parse("RULE:^$/apps/").unwrap().principal(&nameless.der), Ok("apps".into()));
    params.distinguished_name.push(DnType::OrganizationName, "shop");
    let only_common_name = Mapping::parse("RULE:^(?:CN=([^,]*))?.*$/$1/").unwrap();
    assert_refused(only_common_name.principal(&Authority::new("a").issue(params).der), "leave nothing");
}

/// ring cannot sign with P-521, and rustls does not tell the number of an alert, so openssl is the client.
#[test]
fn openssl_gets_in_with_a_key_on_p521_and_gets_alert_116_without_a_certificate() {
    if lacks(&["openssl"]) {
        return;
    }

    let f = Folder::with(
        r"issue app ca -sha512; printf '\377\377\377\377' > bad-frame
        new wide -pkeyopt ec_paramgen_curve:P-521 -x509 -CA ca.crt -CAkey ca.key -out wide.crt",
    );
    let s = Secured::start(&[&format!("ssl.truststore.location={}/ca.crt", f.0.path().display())]);
    // The bad frame makes the broker close the connection, so openssl ends only when it has been judged.
    let dial = |flags: &str| {
        let mut openssl = Command::new("openssl");
        openssl.args(["s_client", "-ign_eof", "-connect", &s.mutual.to_string()]).args(flags.split(' '));
        openssl.current_dir(&f.0).stdin(std::fs::File::open(f.0.path().join("bad-frame")).unwrap());
        String::from_utf8(openssl.output().unwrap().stderr).unwrap()
    };
    for flags in [
        "-tls1_3 -cert wide.crt -key wide.key",
        "-tls1_2 -cert wide.crt -key wide.key",
        "-tls1_2 -cert app.crt -key app.key -client_sigalgs ECDSA+SHA512",
    ] {
        let said = dial(flags);
        assert!(said.contains("CN = broker") || said.contains("CN=broker"), "{flags}: {said}");
        assert!(!said.contains("alert"), "{flags}: {said}");
    }
    assert!(dial("-tls1_2").contains("alert number 116"));
}
