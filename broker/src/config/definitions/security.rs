//! The table of broker configs for encryption, authentication and authorization; part of `broker::BROKER_DEFINITIONS`.

use super::Allowed::{OneOfAnyCase, Range};
use super::Definition;
use super::kinds::{INT, MAX, flag, int, list, long, password, text, word};
use crate::limits;

pub(super) static SECURITY: &[Definition] = &[
    flag("allow.everyone.if.no.acl.found", "false", "Everybody may use a resource that no ACL names."),
    flag("audit.enable", "", "Keep the audit log. Empty: true if this broker has a login or asks for ACLs."),
    long(
        "audit.file.bytes",
        "67108864",
        Range(4096, MAX),
        "Size of each of the audit log's ten files. Each sender's share of the log follows it.",
    ),
    text(
        "authorizer.class.name",
        "",
        "org.apache.kafka.metadata.authorizer.StandardAuthorizer turns ACLs on for the whole cluster, and so does \
         super.users beside a login. They stay on until no broker asks for them and one has this set to an empty value.",
    ),
    flag("authorizer.dry.run", "false", "Refuse nothing, and write what ACLs would refuse to the audit log."),
    text(
        "bootstrap.user.file",
        "",
        "File with lines of name=password. A start creates each of these users once. It counts more than JAAS configs.",
    ),
    int(
        "connection.failed.authentication.delay.ms",
        "100",
        Range(0, INT),
        "How long the answer to a failed login is held back. Repeated failures wait longer.",
    ),
    long(
        "connections.max.reauth.ms",
        "0",
        Range(0, MAX),
        "A SASL client must log in again after this time, or its next request closes the connection. 0: never.",
    ),
    flag(
        "http.login.required",
        "",
        "Refuse HTTP requests without a login; otherwise they count as User:ANONYMOUS. Empty: true with https://, or if \
         all Kafka listeners have a login.",
    ),
    word(
        "listeners.insecure",
        "warn",
        OneOfAnyCase(&["warn", "refuse"]),
        "What a start does about a port that other machines can reach, and that lacks encryption or a login.",
    ),
    list(
        "listeners.insecure.allow",
        "",
        "Names of listeners to which listeners.insecure does not apply. HTTP names the HTTP port, and PEER the port between brokers.",
    ),
    flag(
        "peer.tls",
        "",
        "Encrypt what brokers send each other. Empty: true unless the peer listener is on loopback.",
    ),
    list(
        "sasl.enabled.mechanisms",
        "",
        "Any of PLAIN, SCRAM-SHA-256, SCRAM-SHA-512 and OAUTHBEARER. Empty: both of SCRAM; with TLS or on loopback also PLAIN, \
         and OAUTHBEARER if there is an issuer.",
    ),
    password(
        "sasl.jaas.config",
        "Kafka's JAAS entry. A start creates each user_NAME of its PlainLoginModule once.",
    ),
    text(
        "sasl.jaas.file",
        "",
        "JAAS file, whose users count as in Kafka. Empty: java.security.auth.login.config in KAFKA_OPTS.",
    ),
    int(
        "sasl.server.max.receive.size",
        "65536",
        Range(1, INT),
        "Largest request before the login. More than 512 KiB counts as 512 KiB.",
    ),
    long(
        "security.rules.max.age.ms",
        "0",
        Range(0, limits::INTERVAL_MS_MAX),
        "A broker that is cut off from the metadata for this long serves only super users. 0: it goes on by the rules \
         that it has.",
    ),
    flag(
        "ssl.allow.dn.changes",
        "false",
        "A certificate that replaces the one in use may have another subject.",
    ),
    flag(
        "ssl.allow.san.changes",
        "false",
        "A certificate that replaces the one in use may lack some of its host names.",
    ),
    list("ssl.cipher.suites", "", "Cipher suites, by Java's names. Empty: all with AES-GCM or ChaCha20."),
    text(
        "ssl.client.auth",
        "none",
        "Whether clients show a certificate: none, requested or required. For SASL_SSL and HTTP, it counts only behind \
         the listener's prefix.",
    ),
    text("ssl.crl.location", "", "File with lists of revoked client certificates."),
    list("ssl.enabled.protocols", "TLSv1.2,TLSv1.3", "Versions of TLS: TLSv1.2, TLSv1.3, or both."),
    text(
        "ssl.endpoint.identification.algorithm",
        "https",
        "Where the peer port has certificates, each must name its broker's host. An empty value turns that check off.",
    ),
    password("ssl.key.password", "Password of an encrypted private key. Empty: ssl.keystore.password."),
    password("ssl.keystore.certificate.chain", "The certificates for ssl.keystore.key, as PEM text."),
    password("ssl.keystore.key", "The private key as PEM text, instead of ssl.keystore.location."),
    text(
        "ssl.keystore.location",
        "",
        "File with the private key and its certificates, as PEM, PKCS12 or JKS, or several files with commas between \
         them. They can change while the broker runs.",
    ),
    password("ssl.keystore.password", "Password of a PKCS12 or JKS key store."),
    text("ssl.keystore.type", "", "Accepted for Kafka's sake: the content of a file tells its format."),
    text(
        "ssl.principal.mapping.rules",
        "DEFAULT",
        "Kafka's rules that make a user's name of a certificate's subject. DEFAULT takes the whole subject.",
    ),
    password(
        "ssl.truststore.certificates",
        "Trusted authorities as PEM text, instead of ssl.truststore.location.",
    ),
    text(
        "ssl.truststore.location",
        "",
        "File with the authorities whose certificates are trusted, as PEM, PKCS12 or JKS.",
    ),
    password(
        "ssl.truststore.password",
        "Password of a PKCS12 or JKS trust store. JKS is also read without it.",
    ),
    text("ssl.truststore.type", "", "Accepted for Kafka's sake: the content of a file tells its format."),
    text("super.users", "", "Who may do everything, with semicolons between them: User:admin;User:ops."),
];
