//! What a `LakeError` holds: a message for people, and the cause and facts that code may act on.

use std::error::Error;
use std::fmt;
use std::sync::Arc;

/// Any error, or a text where a library offers nothing else.
pub(crate) type Cause = Box<dyn Error + Send + Sync>;

/// Why work on a table failed. It is shown as a whole message, which includes that of its cause.
#[derive(Clone)]
pub struct Reason {
    /// The files or steps that the message begins with, outermost first. A colon follows each.
    places: Vec<String>,
    text: String,
    cause: Option<Arc<dyn Error + Send + Sync>>,
    has_advice: bool,
}

impl Reason {
    /// A reason with the message of its cause.
    pub fn of(cause: impl Into<Cause>) -> Reason {
        let cause = cause.into();
        Reason::new(cause.to_string(), cause)
    }

    /// A reason with a message of its own.
    pub fn new(text: String, cause: impl Into<Cause>) -> Reason {
        Reason { cause: Some(Arc::from(cause.into())), ..Reason::from(text) }
    }

    /// Begins the message with `place` and a colon.
    pub fn at(mut self, place: impl fmt::Display) -> Reason {
        self.places.insert(0, place.to_string());
        self
    }

    /// Undoes `at`, for a report that names the place by itself.
    pub fn without_place(mut self, place: &str) -> Reason {
        self.places.retain(|own| own != place);
        self
    }

    /// The same reason, with a message that is made of this one's.
    pub fn map_text(self, text: impl FnOnce(String) -> String) -> Reason {
        Reason { text: text(self.to_string()), places: Vec::new(), ..self }
    }

    /// Notes that the message already names the command that helps.
    pub fn advised(self) -> Reason {
        Reason { has_advice: true, ..self }
    }

    /// Ends the message with a sentence that names the command that helps, unless it has one.
    pub fn with_advice(self, advice: &str) -> Reason {
        if self.has_advice { self } else { self.map_text(|why| format!("{why}. {advice}")).advised() }
    }

    pub(crate) fn cause(&self) -> Option<&(dyn Error + 'static)> {
        Some(self.cause.as_deref()?)
    }
}

impl From<String> for Reason {
    fn from(text: String) -> Reason {
        Reason { places: Vec::new(), text, cause: None, has_advice: false }
    }
}

impl From<&str> for Reason {
    fn from(text: &str) -> Reason {
        text.to_string().into()
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for place in &self.places {
            write!(f, "{place}: ")?;
        }
        f.write_str(&self.text)
    }
}

impl fmt::Debug for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.to_string(), f)
    }
}

/// Causes cannot be compared, so reasons are equal if their messages are.
impl PartialEq for Reason {
    fn eq(&self, other: &Reason) -> bool {
        self.to_string().as_str() == other.to_string().as_str()
    }
}

impl Eq for Reason {}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::LakeError;
    use crate::store::StoreError;
    use std::io;

    #[test]
    fn the_cause_survives_a_new_message() {
        let source = io::Error::from_raw_os_error(libc::EACCES);
        let error = LakeError::at("lake.url", StoreError::Io { path: "a".into(), source });
        let error = error.map_text(|why| format!("{why}!"));

        assert_eq!(error, LakeError::Retry("lake.url: a: Permission denied (os error 13)!".into()));
        assert!(error.source().unwrap().is::<StoreError>());
        assert_eq!(error.find_cause::<io::Error>().unwrap().kind(), io::ErrorKind::PermissionDenied);
        assert!(error.is_object_forbidden());
    }

    #[test]
    fn a_blocked_call_says_nothing_about_the_object() {
        let source = io::Error::from_raw_os_error(libc::EPERM);
        assert!(!LakeError::from(StoreError::Io { path: "a".into(), source }).is_object_forbidden());
    }

    #[test]
    fn advice_is_given_once() {
        let reason = Reason::from("it is missing").with_advice("Repair it").at("a").with_advice("Rebuild it");
        assert_eq!(reason.to_string(), "a: it is missing. Repair it");
    }

    #[test]
    fn only_the_named_place_is_left_out() {
        let reason = Reason::from("it is short").at("footer").at("a");
        assert_eq!(reason.without_place("a").to_string(), "footer: it is short");
    }
}
