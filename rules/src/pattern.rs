//! Compiles the regular expressions that clients send, at a cost in line with their length.
//!
//! The library bounds what a pattern compiles to, but not the work before that: a Unicode class takes some kilobytes, and
//! ignoring its case walks through each of its characters.
//!
//! Invariant: a pattern with many classes is read as ASCII, as RE2 reads `\w` and `\d`.

use regex::bytes::{Regex, RegexBuilder};

/// Bytes that a pattern may compile to.
pub const COMPILED_BYTES_MAX: usize = 1 << 20;
/// Classes of a pattern that is read as Unicode, and of one that also ignores case.
const CLASSES_MAX: usize = 64;
const FOLDED_CLASSES_MAX: usize = 8;

/// A pattern in RE2's syntax that must match a whole name.
#[derive(Clone, Debug)]
pub struct Pattern(Regex);

/// Whether `(?flags)` or `(?flags:` may name this flag somewhere.
fn has_flag(text: &str, flag: char) -> bool {
    text.split('?').skip(1).any(|rest| {
        let after = rest.trim_start_matches(['i', 'm', 's', 'u', 'x', 'R', 'U', '-']);
        after.starts_with([')', ':']) && rest[..rest.len() - after.len()].contains(flag)
    })
}

/// An upper bound on the number of character classes.
fn classes(text: &str) -> usize {
    let escaped =
        text.split('\\').skip(1).filter(|s| s.starts_with(['p', 'P', 'w', 'W', 'd', 'D', 's', 'S']));
    escaped.count() + ["[", "&&", "--", "~~"].iter().map(|mark| text.matches(mark).count()).sum::<usize>()
}

impl Pattern {
    /// The error says why the text is no pattern.
    pub fn new(text: &str) -> Result<Pattern, String> {
        let most = if has_flag(text, 'i') { FOLDED_CLASSES_MAX } else { CLASSES_MAX };
        let is_unicode = classes(text) <= most;
        if !is_unicode && has_flag(text, 'u') {
            return Err(format!("with the flag u it may have {most} character classes"));
        }
        let mut builder = RegexBuilder::new(&format!("^(?:{text})$"));
        let built = builder.unicode(is_unicode).size_limit(COMPILED_BYTES_MAX).build();
        built.map(Pattern).map_err(|e| match is_unicode {
            true => e.to_string(),
            false => format!("{e} (with more than {most} character classes it is read as ASCII)"),
        })
    }

    pub fn matches(&self, name: &str) -> bool {
        self.0.is_match(name.as_bytes())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pattern_matches_whole_names() {
        let matches = |text: &str, name| Pattern::new(text).unwrap().matches(name);
        assert!(matches("a|b.", "bä") && !matches("a|b.", "ab"));
        assert!(matches(r"(?i)\p{L}+-\d", "Äb-1") && matches("colou?ur", "colour"));
        assert!(matches(r"(?i)[a-z]+-[a-zä]+-[0-9]+\.\p{Alpha}\d", "EU-orders-7.v1"));
        assert!(matches(&format!("(?i){}", "[a-z]".repeat(9)), "ABCdefGHI"));
        assert!(matches(&r"\w".repeat(200), &"a".repeat(200)));
    }

    #[test]
    fn many_unicode_classes_are_refused_before_they_are_built() {
        for (head, class) in [("(?i)", r"\p{Any}"), ("(?x)( ?i)", r"[\x{0}-\x{10ffff}]"), ("(?iu)", r"[\W]")]
        {
            let why = Pattern::new(&format!("{head}{}", class.repeat(100))).unwrap_err();
            assert!(why.contains("8 character classes"), "{why}");
        }
    }
}
