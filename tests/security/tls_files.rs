//! Keys, certificates and revocation lists as `openssl` writes them. The handshakes run in memory.

use lipno_broker::clock::Clock;
use lipno_broker::security::tls::{self, Password, Tls, TlsConfig, Trust};
use lipno_tests::skip::lacks;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, ClientConnection, Connection, ServerConnection};
use std::sync::Arc;

/// `issue NAME ISSUER [FLAGS]` writes NAME.key and NAME.crt. Without extensions, openssl before 3.2 makes version 1.
const TOOLS: &str = r#"
new() { n=$1; shift; openssl req -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout $n.key -subj /CN=$n "$@"; }
root() { n=$1; shift; new $n -x509 -out $n.crt "$@"; }
issue() { m=$1; by=$2; shift 2; new $m | openssl x509 -req -CA $by.crt -CAkey $by.key -CAcreateserial -out $m.crt "$@"; }
echo basicConstraints=CA:TRUE > authority.ext
"#;

pub struct Folder(pub tempfile::TempDir);

impl Folder {
    /// Has `ca` and `localhost`, and what the script makes.
    pub fn with(script: &str) -> Folder {
        let dir = tempfile::tempdir().unwrap();
        let script = format!("{TOOLS}root ca; issue localhost ca\n{script}");
        let mut shell = std::process::Command::new("sh");
        // Without a locale, keytool garbles a password that is not ASCII.
        let run = shell.args(["-ec", &script]).env("LC_ALL", "C.UTF-8").current_dir(&dir).output().unwrap();
        assert!(run.status.success(), "{}", String::from_utf8_lossy(&run.stderr));
        Folder(dir)
    }

    pub fn read(&self, name: &str) -> Vec<u8> {
        std::fs::read(self.0.path().join(name)).unwrap()
    }

    /// In the values, `@` stands for the folder.
    pub fn load(&self, keystore: &str, more: &[(&str, &str)]) -> Result<Arc<Tls>, String> {
        let all = [&[("ssl.keystore.location", keystore)], more].concat();
        let folder = format!("{}/", self.0.path().display());
        let get = |key: &str| all.iter().find(|(k, _)| *k == key).map(|(_, v)| v.replace('@', &folder));
        Tls::load("L", &TlsConfig::read("L", &get).unwrap(), Clock::new().now().wall_ms)
    }

    pub fn mutual(&self, trusted: &str, lists: &str) -> Result<Arc<Tls>, String> {
        let more = [
            ("ssl.client.auth", "required"),
            ("ssl.truststore.location", trusted),
            ("ssl.crl.location", lists),
        ];
        self.load("@localhost.key,@localhost.crt", &more)
    }

    pub fn client(&self, name: &str) -> Option<Arc<CertifiedKey>> {
        let [key, chain] = ["key", "crt"].map(|end| self.0.path().join(format!("{name}.{end}")));
        Some(tls::identity(&[&key, &chain], &Password::new("no password", None)).unwrap())
    }

    /// The client's principal, or why the handshake failed; the same in both versions of TLS.
    pub fn shake(&self, server: &Tls, host: &str, me: Option<Arc<CertifiedKey>>) -> Result<String, String> {
        let trust = Trust::new(tls::certificates(&self.read("ca.crt"))?)?;
        let [old, new] = [&rustls::version::TLS12, &rustls::version::TLS13].map(|version| {
            let config = ClientConfig::builder_with_provider(tls::provider().into())
                .with_protocol_versions(&[version])
                .unwrap();
            let config = config.dangerous().with_custom_certificate_verifier(trust.of_servers(true));
            let config = match me.clone() {
                Some(me) => config.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(me))),
                None => config.with_no_client_auth(),
            };
            let mut near =
                ClientConnection::new(config.into(), host.to_string().try_into().unwrap()).unwrap().into();
            let mut far = ServerConnection::new(server.current().server.clone()).unwrap().into();
            for _ in 0..2 {
                carry(&mut near, &mut far)?;
                carry(&mut far, &mut near)?;
            }
            server.current().certified(&far)?.map_or(Ok(String::new()), |c| server.principal(&c))
        });
        assert_eq!(old, new);
        new
    }
}

fn carry(from: &mut Connection, to: &mut Connection) -> Result<(), String> {
    let mut bytes = Vec::new();
    from.write_tls(&mut bytes).unwrap();
    let mut rest = &bytes[..];
    while !rest.is_empty() {
        to.read_tls(&mut rest).unwrap();
        to.process_new_packets().map_err(|e| tls::explain(&std::io::Error::other(e)))?;
    }
    Ok(())
}

#[track_caller]
pub fn assert_refused<T>(result: Result<T, String>, words: &str) {
    let Err(why) = result else { panic!("accepted instead of: {words}") };
    assert!(why.contains(words), "{why}");
}

#[test]
fn a_key_works_in_every_usual_form() {
    if lacks(&["openssl"]) {
        return;
    }

    let f = Folder::with(
        r#"lock() { n=$1; shift; openssl pkcs8 -topk8 -in localhost.key -passout 'pass:sésame 1' -out $n "$@"; }
        lock aes256; lock aes128 -v2 aes128 -v2prf hmacWithSHA1; lock aes192 -v2 aes192 -v2prf hmacWithSHA512
        lock des3 -v2 des3; lock java -v1 PBE-SHA1-3DES; lock locked-der -outform DER; lock scrypt -scrypt
        (openssl ecparam -name prime256v1; openssl ec -in localhost.key) > sec1
        openssl ec -in localhost.key -no_public | openssl pkcs8 -topk8 -nocrypt -out half
        openssl pkey -in localhost.key -outform DER -out der
        openssl pkcs12 -export -inkey localhost.key -in localhost.crt -passout pass:x | openssl pkcs12 -nodes -passin pass:x -out bags
        own() { openssl req -new -key $1 -subj /CN=localhost | openssl x509 -req -CA ca.crt -CAkey ca.key -set_serial 1 >> $1; }
        openssl genrsa -traditional -out pkcs1 2048; own pkcs1
        openssl ecparam -genkey -name secp384r1 -out p384; own p384
        openssl genpkey -algorithm ed25519 -out ed25519; own ed25519"#,
    );
    for form in
        "aes256 aes128 aes192 des3 java locked-der scrypt sec1 half der bags pkcs1 p384 ed25519".split(' ')
    {
        let server = f.load(&format!("@ca.crt,@localhost.crt,@{form}"), &[("ssl.key.password", "sésame 1")]);
        assert_eq!(server.and_then(|s| f.shake(&s, "localhost", None)), Ok(String::new()), "{form}");
    }
    let [key, chain] =
        ["localhost.key", "localhost.crt"].map(|n| String::from_utf8(f.read(n)).unwrap().replace('\n', " "));
    let inline =
        f.load("", &[("ssl.keystore.key", &key), ("ssl.keystore.certificate.chain", &chain)]).unwrap();
    f.shake(&inline, "localhost", None).unwrap();
    assert_refused(f.load("@localhost.crt,@aes256", &[]), "set ssl.key.password");
    assert_refused(f.load("@localhost.crt,@java", &[("ssl.key.password", "x")]), "not the password");
    assert_refused(f.load("@ca.crt,@half", &[]), "not that of the certificate");
}

#[test]
fn a_store_that_cannot_be_used_is_refused_with_its_cause() {
    if lacks(&["openssl"]) {
        return;
    }

    let f = Folder::with(
        "openssl ec -in localhost.key -aes256 -passout pass:sesame -out old
        lock() { n=$1; shift; openssl pkcs8 -topk8 -in localhost.key -passout pass:sesame -out $n $*; }
        lock camellia -v2 camellia128
        openssl crl2pkcs7 -nocrl -certfile ca.crt -out p7
        openssl genrsa -out short 1024; openssl ecparam -genkey -name secp521r1 -out p521",
    );
    let cases = [
        ("old", "openssl pkcs8 -topk8"),
        ("camellia", "Encrypt it anew"),
        ("p7", "PKCS#7"),
        ("short", "1024 bits"),
        ("p521", "P-521"),
        ("ca.key", "does not match"),
        ("ca.crt", "no private key"),
        ("missing", "missing: it cannot be read"),
        ("", "must be a file"),
    ];
    for (file, words) in cases {
        assert_refused(f.load(&format!("@localhost.crt,@{file}"), &[("ssl.key.password", "sesame")]), words);
    }
    let for_rsa = [("ssl.cipher.suites", "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256")];
    assert_refused(f.load("@localhost.crt,@localhost.key", &for_rsa), "this kind of key");
    assert_refused(f.mutual("@ca.key", ""), "no certificate");
    assert_refused(f.mutual("@ca.crt", "@ca.crt"), "no revocation list");
}

#[test]
fn the_host_that_is_dialled_chooses_among_certificates() {
    if lacks(&["openssl"]) {
        return;
    }

    let f = Folder::with(
        "issue middle ca -extfile authority.ext; echo 'subjectAltName=DNS:*.b.test' > b.ext; issue b middle -extfile b.ext",
    );
    let server = f.load("@middle.crt,@b.crt,@localhost.key,@b.key,@localhost.crt", &[]).unwrap();
    assert_eq!(server.current().names, ["localhost", "*.b.test"]);
    f.shake(&server, "localhost", None).unwrap();
    f.shake(&server, "one.b.test", None).unwrap();
    assert_refused(f.shake(&server, "c.test", None), "only valid for localhost");
}

#[test]
fn only_who_the_trust_store_vouches_for_gets_in() {
    if lacks(&["openssl"]) {
        return;
    }

    let f = Folder::with(
        "issue plain ca; issue middle ca -extfile authority.ext; issue below middle; cat middle.crt >> below.crt
        root own; root other; issue foreign other; issue pinned other; issue child pinned; issue minor plain
        echo extendedKeyUsage=serverAuth > server.ext; issue server ca -extfile server.ext; issue sha1 ca -sha1
        root twin -subj /CN=ca; issue forged twin",
    );
    let server = f.mutual("@ca.crt,@own.crt,@pinned.crt", "").unwrap();
    let shake = |me| f.shake(&server, "localhost", me);
    for name in ["plain", "below", "own", "pinned"] {
        assert_eq!(shake(f.client(name)), Ok(format!("CN={name}")));
    }
    let cases = [
        ("foreign", "not from an authority"),
        ("child", "not from an authority"),
        ("other", "not from an authority"),
        ("server", "clientAuth"),
        ("sha1", "SHA-1"),
        ("forged", "wrong signature"),
    ];
    for (name, words) in cases {
        assert_refused(shake(f.client(name)), words);
    }
    assert_refused(shake(None), "showed no certificate");
    let [plain, minor, pinned] = ["plain", "minor", "pinned"].map(|name| f.client(name).unwrap());
    let with_minors_key = |chain| shake(Some(Arc::new(CertifiedKey::new(chain, minor.key.clone()))));
    assert_refused(with_minors_key([&minor.cert[..], &plain.cert].concat()), "its certificate");
    assert_refused(with_minors_key(plain.cert.clone()), "wrong signature");
    assert_refused(with_minors_key(pinned.cert.clone()), "wrong signature");
}

#[test]
fn every_revocation_list_counts_also_for_an_authority() {
    if lacks(&["openssl"]) {
        return;
    }

    let f = Folder::with(
        r"issue good ca; issue bad ca; issue middle ca -extfile authority.ext; issue below middle
        cp below.key full.key; cat below.crt middle.crt > full.crt
        printf '[ca]\ndefault_ca=own\n[own]\ndatabase=index\ndefault_md=sha256\ndefault_crl_days=1\n' > ca.cnf; touch index
        ca() { openssl ca -config ca.cnf -cert ca.crt -keyfile ca.key $*; }
        ca -gencrl -out empty; ca -revoke bad.crt; ca -gencrl -out first
        ca -revoke middle.crt -crl_reason keyCompromise; ca -gencrl | openssl crl -outform DER -out second",
    );
    let cases = [
        ("@empty", [true; 4]),
        ("@empty,@first", [true, false, true, true]),
        ("@second", [true, false, false, false]),
    ];
    for (lists, admitted) in cases {
        let server = f.mutual("@ca.crt,@middle.crt", lists).unwrap();
        let got = ["good", "bad", "below", "full"]
            .map(|name| f.shake(&server, "localhost", f.client(name)).is_ok());
        assert_eq!(got, admitted, "{lists}");
    }
}
