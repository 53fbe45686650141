//! Says in an operator's words why a client's handshake failed.

use rustls::{AlertDescription as Alert, CertificateError, Error, InvalidMessage};
use std::io;

fn cause(e: &io::Error) -> Option<&Error> {
    e.get_ref()?.downcast_ref()
}

/// True if the client showed no certificate or a bad one: a failed login.
pub fn is_about_certificate(e: &io::Error) -> bool {
    matches!(cause(e), Some(Error::NoCertificatesPresented | Error::InvalidCertificate(_)))
}

/// One sentence for the log. Errors that are not those of rustls keep their text.
pub fn explain(e: &io::Error) -> String {
    match cause(e) {
        Some(Error::InvalidMessage(InvalidMessage::InvalidContentType | InvalidMessage::UnknownProtocolVersion)) => {
            "these bytes are not TLS; a client of this port needs security.protocol=SSL or SASL_SSL, or https:// for HTTP".into()
        }
        Some(Error::NoCertificatesPresented) => "the client showed no certificate, and ssl.client.auth=required; \
            clients show none if its issuer is not in the broker's trust store, or if its key is not RSA, Ed25519, P-256, P-384 or P-521"
            .into(),
        Some(Error::InvalidCertificate(e)) => refused(e),
        Some(Error::AlertReceived(
            alert @ (Alert::UnknownCA | Alert::BadCertificate | Alert::CertificateUnknown | Alert::CertificateExpired),
        )) => format!(
            "the client refused the broker's certificate ({alert:?}); it must be valid, for the host that the client dials, and \
             from an authority in the client's trust store"
        ),
        Some(Error::PeerIncompatible(why)) => format!(
            "client and broker share no version of TLS or no cipher ({why:?}); see ssl.enabled.protocols and ssl.cipher.suites"
        ),
        _ => e.to_string(),
    }
}

/// Why a certificate is refused.
pub fn refused(e: &CertificateError) -> String {
    let why = match e {
        CertificateError::Expired => "has expired",
        CertificateError::NotValidYet => "is not valid yet",
        CertificateError::Revoked => "is revoked",
        CertificateError::UnknownIssuer => "is not from an authority (CA:TRUE) in the trust store",
        CertificateError::BadSignature => "has a wrong signature, or one by an RSA key below 2048 bits",
        CertificateError::BadEncoding => "is malformed",
        CertificateError::InvalidPurpose => {
            "is not for this use: its extended key usage, and that of its issuers, needs clientAuth for a client, serverAuth for a broker"
        }
        CertificateError::Other(why) => &format!("is refused: {why}"),
        other => &format!("is refused: {other}"),
    };
    format!("its certificate {why}")
}
