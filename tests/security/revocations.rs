//! A revocation list shuts out what it names and what depends on that, and nothing else.

use crate::tls_files::Folder;
use lipno_tests::secure::{Authority, Secured};
use lipno_tests::skip::lacks;
use lipno_tests::wait::until;

/// `revoke AUTHORITY NAME [FLAGS]` writes NAME.crl, a list of version 1.
const TOOLS: &str = r"
printf '[ca]\ndefault_ca=own\n[own]\ndatabase=index\ndefault_md=sha256\ndefault_crl_days=1\n' > ca.cnf
revoke() {
    by=$1 m=$2; shift 2; : > index
    openssl ca -config ca.cnf -cert $by.crt -keyfile $by.key -revoke $m.crt
    openssl ca -config ca.cnf -cert $by.crt -keyfile $by.key -gencrl -out $m.crl $*
}
";

/// Those of `clients` that are refused as revoked. All others must get in.
fn revoked(f: &Folder, trusted: &str, lists: &str, clients: &str) -> String {
    let server = f.mutual(trusted, lists).unwrap();
    let is_revoked = |name: &&str| {
        let why = f.shake(&server, "localhost", f.client(name)).err();
        why.inspect(|why| assert_eq!(why, "its certificate is revoked", "{name}")).is_some()
    };
    clients.split(' ').filter(is_revoked).collect::<Vec<_>>().join(" ")
}

#[test]
fn a_revoked_authority_takes_all_below_it_along() {
    if lacks(&["openssl"]) {
        return;
    }

    let f = Folder::with(&format!(
        "{TOOLS}issue middle ca -extfile authority.ext; issue lower middle -extfile authority.ext
        issue app lower; issue pinned lower; issue beside ca; revoke ca middle
        openssl req -new -key middle.key -subj /CN=middle > request
        openssl x509 -req -in request -CA ca.crt -CAkey ca.key -set_serial 7 -extfile authority.ext -out renewed.crt"
    ));
    let all = "@lower.crt,@pinned.crt,@ca.crt,@middle.crt";
    assert_eq!(revoked(&f, all, "@middle.crl", "app pinned beside"), "app pinned");
    assert_eq!(revoked(&f, &format!("{all},@renewed.crt"), "@middle.crl", "app pinned beside"), "");
}

#[test]
fn a_root_is_not_revoked_with_a_client_of_its_serial_number() {
    if lacks(&["openssl"]) {
        return;
    }

    let f = Folder::with(&format!(
        "{TOOLS}root top -set_serial 1; issue one top -set_serial 1; issue two top -set_serial 2; revoke top one
        cp two.key whole.key; cat two.crt top.crt > whole.crt; root own; revoke own own"
    ));
    assert_eq!(revoked(&f, "@top.crt,@own.crt", "@one.crl,@own.crl", "one two whole own"), "one own");
}

#[test]
fn a_list_counts_only_for_the_key_that_signed_it_if_that_can_be_checked() {
    if lacks(&["openssl"]) {
        return;
    }

    let f = Folder::with(&format!(
        "{TOOLS}root next -subj /CN=ca; openssl req -x509 -newkey ed25519 -nodes -subj /CN=ca -keyout last.key -out last.crt
        issue a ca -set_serial 2; issue b next -set_serial 2; issue c last -set_serial 2
        revoke ca a -md sha1; mv a.crl sha1.crl; revoke ca a"
    ));
    let all = "@ca.crt,@next.crt,@last.crt";
    assert_eq!(revoked(&f, all, "@a.crl", "a b c"), "a");
    assert_eq!(revoked(&f, &format!("{all},@a.crt,@b.crt"), "@a.crl", "a b c"), "a");
    assert_eq!(revoked(&f, all, "@sha1.crl", "a b c"), "a b c");
}

#[test]
fn the_list_of_an_authoritys_new_key_covers_its_old_one() {
    if lacks(&["openssl"]) {
        return;
    }

    let f = Folder::with(&format!(
        "{TOOLS}issue middle ca -extfile authority.ext; issue app middle; issue other middle
        openssl req -new -newkey rsa:2048 -nodes -keyout next.key -subj /CN=middle > request
        openssl x509 -req -in request -CA ca.crt -CAkey ca.key -set_serial 7 -extfile authority.ext -out next.crt
        revoke next app"
    ));
    assert_eq!(revoked(&f, "@ca.crt,@middle.crt,@next.crt", "@app.crl", "app other"), "app");
}

#[test]
fn a_list_whose_signature_cannot_be_checked_is_warned_of() {
    let mut s = Secured::planned(&["ssl.crl.location={dir}/crl.pem"]);
    s.write("crl.pem", &s.ca.revoke(&[]));
    s.run().unwrap();
    assert!(!s.log().contains("revocation list of"));
    for (name, cause) in
        [("stranger", "is not in the trust store"), ("the tests' CA", "only with another key")]
    {
        s.write("crl.pem", &Authority::new(name).revoke(&[]));
        s.hang_up();
        until(cause, || {
            s.log().lines().any(|line| line.contains("revocation list of CN=") && line.contains(cause))
        });
    }
}
