//! Makes a client's text safe for a log line.

use crate::limits::LOGGED_TEXT_MAX;

/// Client text for a log line: escaped and cut.
pub fn logged(text: &str) -> String {
    let mut out: String = text.chars().take(LOGGED_TEXT_MAX).flat_map(char::escape_default).collect();
    if text.chars().nth(LOGGED_TEXT_MAX).is_some() {
        out.push_str("...");
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn client_text_is_escaped_and_cut() {
        assert_eq!(logged("a\nb\u{7}"), "a\\nb\\u{7}");
        assert!(logged(&"x".repeat(300)).ends_with("..."));
        assert!(logged(&"\u{1b}".repeat(100_000)).len() <= LOGGED_TEXT_MAX * 10 + 3);
    }
}
