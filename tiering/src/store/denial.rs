//! Tells whether a store has denied a request, and for what.

use object_store::Error;

/// S3's words for denials that say nothing about the object.
const OF_CALLER: [&str; 4] =
    ["InvalidAccessKeyId", "SignatureDoesNotMatch", "RequestTimeTooSkewed", "kms:Decrypt"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Denial {
    /// The broker's key, its clock or its right to decrypt is at fault.
    Caller,
    /// The object or the prefix is forbidden or archived.
    Object,
}

impl Denial {
    /// Reads the error's text, because `object_store` keeps a listing's status and every response's body in private types.
    pub(crate) fn of(error: &Error) -> Option<Denial> {
        let text = super::s3::error_with_advice(error);
        if !matches!(error, Error::PermissionDenied { .. }) && !text.contains("403 Forbidden") {
            return None;
        }
        Some(if OF_CALLER.iter().any(|word| text.contains(word)) { Denial::Caller } else { Denial::Object })
    }
}
