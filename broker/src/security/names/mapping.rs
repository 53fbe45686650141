//! `ssl.principal.mapping.rules`: `RULE:pattern/replacement/` with an optional `L` or `U`, and `DEFAULT`, with commas between.
//!
//! Invariants:
//! - The first rule whose pattern matches the whole subject wins.
//! - Patterns have Java's syntax; one that needs backtracking is refused, so no subject can make a rule slow.

use regex::{Regex, RegexBuilder};

/// The limit for a subject, and for the name that it is mapped to.
const NAME_BYTES_MAX: usize = 1024;
const RULES_MAX: usize = 256;
const COMPILED_BYTES_MAX: usize = 4 << 20;
const FORM: &str = "a rule is DEFAULT or RULE:pattern/replacement/, the latter with L or U at its end if the case is to change";
/// Java's `\p{..}` classes that hold only ASCII.
const POSIX: [&str; 13] = [
    "Lower", "Upper", "ASCII", "Alpha", "Digit", "Alnum", "Punct", "Graph", "Print", "Blank", "Cntrl",
    "XDigit", "Space",
];

/// The rules of one listener. By default, the name is the subject.
#[derive(Clone, Debug)]
pub struct Mapping {
    text: String,
    /// `None` is DEFAULT.
    rules: Vec<Option<Rule>>,
}

#[derive(Clone, Debug)]
struct Rule {
    whole: Regex,
    anywhere: Regex,
    replacement: Vec<Piece>,
    in_case: fn(&str) -> String,
}

#[derive(Clone, Debug)]
enum Piece {
    Char(char),
    Group(usize),
}

impl Default for Mapping {
    fn default() -> Mapping {
        Mapping { text: "DEFAULT".into(), rules: vec![None] }
    }
}

impl PartialEq for Mapping {
    fn eq(&self, other: &Mapping) -> bool {
        self.text == other.text
    }
}

impl Eq for Mapping {}

impl Mapping {
    /// The error names the rule by its number, and says what is wrong with it.
    pub fn parse(text: &str) -> Result<Mapping, String> {
        let (mut rest, mut rules) = (text, Vec::new());
        loop {
            rest = rest.trim_start_matches(|c: char| c == ',' || c.is_whitespace());
            match (rest, rules.len()) {
                ("", 0) => return Ok(Mapping::default()),
                ("", _) => return Ok(Mapping { text: text.to_string(), rules }),
                (_, RULES_MAX) => return Err(format!("there are more than {RULES_MAX} rules")),
                (_, before) => {
                    rules.push(take_rule(&mut rest).map_err(|e| format!("rule {}: {e}", before + 1))?)
                }
            }
        }
    }

    /// The principal's name, without `User:`, for a certificate in DER. The error is a reason to refuse the client.
    pub fn principal(&self, certificate: &[u8]) -> Result<String, String> {
        let subject = super::subject(certificate)?;
        // An empty name would make one principal of all such certificates, whoever holds them.
        match self.apply(&subject)? {
            name if !name.is_empty() => Ok(name),
            _ if subject.is_empty() => Err("the certificate has no subject, so it names no principal".into()),
            _ => Err(format!("ssl.principal.mapping.rules leave nothing of the subject '{subject}'")),
        }
    }

    /// Like `principal`, for a subject as text.
    pub fn apply(&self, subject: &str) -> Result<String, String> {
        // Java's patterns take the two separators for ends of lines.
        let is_control = |c: char| c.is_control() || matches!(c, '\u{2028}' | '\u{2029}');
        if subject.len() > NAME_BYTES_MAX || subject.contains(is_control) {
            return Err(format!(
                "the certificate's subject has control characters or more than {NAME_BYTES_MAX} bytes"
            ));
        }
        match self.rules.iter().find(|rule| rule.as_ref().is_none_or(|r| r.whole.is_match(subject))) {
            None => Err(format!("no rule of ssl.principal.mapping.rules matches the subject '{subject}'")),
            Some(None) => Ok(subject.to_string()),
            Some(Some(rule)) => rule.replace(subject).ok_or_else(|| {
                format!("ssl.principal.mapping.rules make more than {NAME_BYTES_MAX} bytes of the subject '{subject}'")
            }),
        }
    }
}

impl Rule {
    /// Replaces every match as Kafka does, even an empty one right after another. `None` if the name gets too long.
    fn replace(&self, subject: &str) -> Option<String> {
        let (mut name, mut copied, mut from) = (String::new(), 0, 0);
        while from <= subject.len()
            && name.len() <= NAME_BYTES_MAX
            && let Some(groups) = self.anywhere.captures_at(subject, from)
        {
            let found = groups.get(0)?;
            name.push_str(subject.get(copied..found.start())?);
            for piece in &self.replacement {
                match piece {
                    Piece::Char(c) => name.push(*c),
                    Piece::Group(n) => name.push_str(groups.get(*n).map_or("", |g| g.as_str())),
                }
            }
            copied = found.end();
            let next = subject.get(copied..)?.chars().next().map_or(1, char::len_utf8);
            from = copied + if found.is_empty() { next } else { 0 };
        }
        name.push_str(subject.get(copied..)?);
        Some((self.in_case)(&name)).filter(|cased| name.len().max(cased.len()) <= NAME_BYTES_MAX)
    }
}

fn take_rule(rest: &mut &str) -> Result<Option<Rule>, String> {
    let Some(after) = rest.strip_prefix("RULE:") else {
        return if take_to_comma(rest) == "DEFAULT" { Ok(None) } else { Err(FORM.into()) };
    };
    let (pattern, after) = split_at_slash(after).ok_or(FORM)?;
    let (replacement, after) = split_at_slash(after).ok_or(FORM)?;
    *rest = after;
    let in_case: fn(&str) -> String = match take_to_comma(rest) {
        "" => str::to_owned,
        "L" => str::to_lowercase,
        "U" => str::to_uppercase,
        _ => return Err(FORM.into()),
    };
    let pattern = translated(pattern)?;
    let anywhere = compiled(&pattern)?;
    let replacement = pieces(replacement, &anywhere).ok_or("a $ of its replacement names no group")?;
    Ok(Some(Rule { whole: compiled(&format!(r"\A(?:{pattern})\z"))?, anywhere, replacement, in_case }))
}

fn take_to_comma<'a>(rest: &mut &'a str) -> &'a str {
    let (word, after) = rest.split_once(',').unwrap_or((*rest, ""));
    *rest = after;
    word.trim_end()
}

/// At the first slash that is not escaped.
fn split_at_slash(text: &str) -> Option<(&str, &str)> {
    let mut is_escaped = false;
    text.split_once(|c| {
        let is_end = c == '/' && !is_escaped;
        is_escaped = c == '\\' && !is_escaped;
        is_end
    })
}

fn compiled(pattern: &str) -> Result<Regex, String> {
    RegexBuilder::new(pattern).size_limit(COMPILED_BYTES_MAX).build().map_err(|e| {
        // The lines before the last draw the translated pattern, which the operator has not written.
        let text = e.to_string();
        format!(
            "its pattern cannot be used: {}",
            text.lines().last().unwrap_or_default().trim_start_matches("error: ")
        )
    })
}

/// Rewrites what `regex` would read differently from Java.
fn translated(pattern: &str) -> Result<String, String> {
    let (mut out, mut chars) = (String::new(), pattern.chars());
    let (mut open_classes, mut is_after_count) = (0usize, false);
    while let Some(c) = chars.next() {
        match c {
            '\\' => {
                let (escape, rest) =
                    translated_escape(chars.as_str()).ok_or("its pattern has an unfinished escape")?;
                out.push_str(&escape);
                chars = rest.chars();
            }
            '+' if is_after_count => {
                return Err("possessive quantifiers, such as *+, are not supported".into());
            }
            _ => out.push(c),
        }
        open_classes = (open_classes + usize::from(c == '[')).saturating_sub(usize::from(c == ']'));
        is_after_count = open_classes == 0 && matches!(c, '*' | '+' | '?' | '}');
    }
    Ok(out)
}

/// `text` follows a backslash. Returns the escape for `regex`, and what follows it.
fn translated_escape(text: &str) -> Option<(String, &str)> {
    let letter = text.chars().next()?;
    let rest = text.strip_prefix(letter)?;
    let ascii = |class: &str| format!("[[:{}{class}:]]", if letter.is_uppercase() { "^" } else { "" });
    Some(match letter {
        'w' | 'W' => (ascii("word"), rest),
        'd' | 'D' => (ascii("digit"), rest),
        's' | 'S' => (ascii("space"), rest),
        'b' => (r"(?-u:\b)".into(), rest),
        'Z' => (r"\z".into(), rest),
        '<' | '>' => (letter.into(), rest),
        'Q' => {
            let (quoted, rest) = rest.split_once(r"\E").unwrap_or((rest, ""));
            (regex::escape(quoted), rest)
        }
        'p' | 'P' | 'x' if rest.starts_with('{') => match rest.get(1..)?.split_once('}')? {
            (name, rest) if letter != 'x' && POSIX.contains(&name) => (ascii(&name.to_lowercase()), rest),
            (name, rest) => (format!("\\{letter}{{{name}}}"), rest),
        },
        _ => (format!("\\{letter}"), rest),
    })
}

/// Reads `$1`, `${name}` and escapes as Java does.
fn pieces(replacement: &str, pattern: &Regex) -> Option<Vec<Piece>> {
    let (mut pieces, mut chars) = (Vec::new(), replacement.chars().peekable());
    while let Some(c) = chars.next() {
        pieces.push(match c {
            '\\' => Piece::Char(chars.next()?),
            '$' if chars.next_if_eq(&'{').is_some() => {
                let name: String = std::iter::from_fn(|| chars.next_if(|c| *c != '}')).collect();
                chars.next()?;
                Piece::Group(pattern.capture_names().position(|n| n == Some(name.as_str()))?)
            }
            '$' if chars.peek()?.is_ascii_digit() => {
                // Takes the longest run of digits that names a group. If not even the first digit does, Kafka treats all as text.
                let mut group = None;
                while let Some(digit) = chars.peek().and_then(|c| c.to_digit(10))
                    && let longer = group.unwrap_or(0) * 10 + digit as usize
                    && longer < pattern.captures_len()
                {
                    group = Some(longer);
                    chars.next();
                }
                // Refused if the pattern has no group, because that text would be the name of every client.
                group.map(Piece::Group).or((pattern.captures_len() > 1).then_some(Piece::Char('$')))?
            }
            '$' => return None,
            _ => Piece::Char(c),
        });
    }
    Some(pieces)
}
