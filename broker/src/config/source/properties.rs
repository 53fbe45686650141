//! Java properties files, with which Kafka is configured.
//!
//! Reads what `java.util.Properties` reads: comments with `#` and `!`, keys that end at `=`, `:` or a blank, lines that go
//! on after a backslash, escapes. Of two lines with one key the last counts. Used by `source`.

use super::Values;

/// A file's text without its byte order mark. Java writes these files in ISO-8859-1, people in UTF-8.
pub fn decode(raw: &[u8]) -> Result<String, &'static str> {
    let is_wide = raw.starts_with(&[0xff, 0xfe]) || raw.starts_with(&[0xfe, 0xff]) || raw.contains(&0);
    if is_wide {
        return Err("is UTF-16, or no text at all: save it as UTF-8");
    }
    let raw = raw.strip_prefix("\u{feff}".as_bytes()).unwrap_or(raw);
    Ok(match std::str::from_utf8(raw) {
        Ok(text) => text.to_string(),
        Err(_) => raw.iter().map(|b| char::from(*b)).collect(),
    })
}

/// Lines as the file's writer means them: without comments, those that end with a backslash joined with the next.
fn logical_lines(text: &str) -> Vec<String> {
    let mut lines = Vec::new();
    let mut begun: Option<String> = None;
    for line in text.replace("\r\n", "\n").split(['\n', '\r']) {
        let line = line.trim_start_matches([' ', '\t', '\x0c']);
        if begun.is_none() && (line.is_empty() || line.starts_with(['#', '!'])) {
            continue;
        }
        let goes_on = line.chars().rev().take_while(|c| *c == '\\').count() % 2 == 1;
        let mut whole = begun.take().unwrap_or_default();
        whole.push_str(if goes_on { line.strip_suffix('\\').unwrap_or(line) } else { line });
        if goes_on {
            begun = Some(whole);
        } else {
            lines.push(whole);
        }
    }
    lines.extend(begun);
    lines
}

/// Java's `\u` names a unit of UTF-16, so an emoji takes two. One that is malformed or alone becomes U+FFFD.
pub(super) fn unescape(text: &str) -> String {
    let mut units = Vec::with_capacity(text.len());
    let mut chars = text.chars();
    while let Some(c) = chars.next() {
        let c = match (c == '\\').then(|| chars.next()) {
            None => c,
            Some(None) => break,
            Some(Some('t')) => '\t',
            Some(Some('n')) => '\n',
            Some(Some('r')) => '\r',
            Some(Some('f')) => '\x0c',
            Some(Some('u')) => {
                let digits: String = chars.by_ref().take(4).collect();
                units.push(u16::from_str_radix(&digits, 16).unwrap_or(char::REPLACEMENT_CHARACTER as u16));
                continue;
            }
            Some(Some(other)) => other,
        };
        units.extend_from_slice(c.encode_utf16(&mut [0; 2]));
    }
    String::from_utf16_lossy(&units)
}

/// Key and value, still with their escapes. A key alone has an empty value.
fn split(line: &str) -> (&str, &str) {
    let is_blank = |c: char| matches!(c, ' ' | '\t' | '\x0c');
    let mut escaped = false;
    let end = line.char_indices().find(|(_, c)| {
        let ends = !escaped && (is_blank(*c) || matches!(c, '=' | ':'));
        escaped = !escaped && *c == '\\';
        ends
    });
    let (key, rest) = line.split_at(end.map_or(line.len(), |(at, _)| at));
    let rest = rest.trim_start_matches(is_blank);
    (key, rest.strip_prefix(['=', ':']).unwrap_or(rest).trim_start_matches(is_blank))
}

pub fn parse(text: &str) -> Values {
    let pair = |line: String| {
        let (key, value) = split(&line);
        (unescape(key), unescape(value).trim().to_string())
    };
    logical_lines(text).into_iter().map(pair).collect()
}

/// Whether a text of unknown format can be such a file: each line has a key of plain characters and a separator.
pub fn is_likely(text: &str) -> bool {
    let lines = logical_lines(text);
    let is_pair = |line: &String| {
        let (key, _) = split(line);
        let is_plain = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-');
        key.starts_with(|c: char| c.is_ascii_alphabetic())
            && key.chars().all(is_plain)
            && line.contains(['=', ':'])
    };
    !lines.is_empty() && lines.iter().all(is_pair)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_java_reads() {
        let text = "# a comment\n  ! another = 1\n\nnode.id=1\r\nlog.dirs : /a,\\\r\n    /b\rbroker.rack r1\n\
                    key\\ with\\=signs = a\\tb\\u00e9\\\\\nempty\nnode.id = 2 ";
        let pairs = [
            ("node.id", "2"),
            ("log.dirs", "/a,/b"),
            ("broker.rack", "r1"),
            ("key with=signs", "a\tb\u{e9}\\"),
            ("empty", ""),
        ];
        assert_eq!(parse(text), pairs.map(|(k, v)| (k.to_string(), v.to_string())).into());
    }

    #[test]
    fn an_escaped_surrogate_pair_is_one_character() {
        assert_eq!(
            parse("k=\\uD83D\\ude00 \u{1f600} \\ud83d \\uzzzz")["k"],
            "\u{1f600} \u{1f600} \u{fffd} \u{fffd}"
        );
    }

    #[test]
    fn encodings() {
        assert_eq!(decode("\u{feff}node.id=1".as_bytes()).unwrap(), "node.id=1");
        assert_eq!(decode(b"broker.rack=M\xfcnchen").unwrap(), "broker.rack=M\u{fc}nchen");
        assert_eq!(decode("broker.rack=M\u{fc}nchen".as_bytes()).unwrap(), "broker.rack=M\u{fc}nchen");
        let wide: Vec<u8> = "node.id=1".encode_utf16().flat_map(u16::to_le_bytes).collect();
        assert!(decode(&wide).unwrap_err().contains("UTF-16"));
        assert!(decode(&[&[0xfe, 0xff], &wide[..]].concat()).unwrap_err().contains("UTF-16"));
    }

    #[test]
    fn what_is_no_properties_file() {
        assert!(is_likely("# Kafka\nlisteners=PLAINTEXT://:9092\nnode.id: 1"));
        for other in ["", "just a note", "[log]\ndirs = /a", "{\"node.id\": 1}", "- node.id: 1"] {
            assert!(!is_likely(other), "{other}");
        }
    }
}
