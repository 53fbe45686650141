//! Parses a JAAS config: the value of `sasl.jaas.config`, or a whole file with sections. `config::first_users` decides which
//! users it creates.
//!
//! Invariant: an error quotes nothing of the text, because any word of a broken one may be a password.

/// The unread rest of the text. Unlike `Peekable`, it knows its length.
#[derive(Clone)]
struct Text<'a>(&'a str);

impl Text<'_> {
    fn next_if(&mut self, is_wanted: impl FnOnce(&char) -> bool) -> Option<char> {
        let mut chars = self.0.chars();
        let next = chars.next().filter(is_wanted)?;
        self.0 = chars.as_str();
        Some(next)
    }

    fn next(&mut self) -> Option<char> {
        self.next_if(|_| true)
    }
}

enum Token {
    /// With or without quotes.
    Word(String),
    Sign(char),
}

const SIGNS: [char; 4] = ['=', ';', '{', '}'];
const QUOTES: [char; 2] = ['"', '\''];
const FLAGS: [&str; 4] = ["required", "requisite", "sufficient", "optional"];
/// Bounded because each entry has a copy of its section's name.
const SECTION_BYTES_MAX: usize = 512;
const FORM: &str = "a JAAS entry has the form `org.apache.kafka.common.security.plain.PlainLoginModule required user_alice=\"password\";`";

/// One login module with its options. It has no `Debug`, because those are passwords.
pub struct Entry {
    /// The name of the section around it.
    pub section: Option<String>,
    /// The name of its Java class.
    pub module: String,
    /// Keys and values in their order, repeats too.
    pub options: Vec<(String, String)>,
}

#[derive(Default)]
pub struct Jaas {
    /// Names in their order, repeats too.
    pub sections: Vec<String>,
    pub entries: Vec<Entry>,
}

/// Reads what Java reads. It is more lenient about missing semicolons and quotes. An error names its line if there are several.
pub fn parse(text: &str) -> Result<Jaas, String> {
    use Token::{Sign, Word};
    let located = |why: &str, at: usize| match text.trim_end().contains('\n') {
        true => format!("line {}: {why}", 1 + text.bytes().take(at).filter(|b| *b == b'\n').count()),
        false => why.to_string(),
    };
    let mut starts = Vec::new();
    let tokens =
        tokens(text, &mut starts).map_err(|why| located(why, starts.last().copied().unwrap_or(0)))?;
    let refused = |why: &str, rest: &[Token]| {
        Err(located(why, starts.get(tokens.len() - rest.len()).copied().unwrap_or(0)))
    };
    let (mut rest, mut jaas, mut section) = (tokens.as_slice(), Jaas::default(), None);
    loop {
        match rest {
            [] => return Ok(jaas),
            [Sign(';'), more @ ..] => rest = more,
            [Sign('}'), more @ ..] => (rest, section) = (more, None),
            [Word(name), Sign('{'), more @ ..] => {
                if name.len() > SECTION_BYTES_MAX {
                    return refused(
                        &format!("the name of a JAAS section has at most {SECTION_BYTES_MAX} bytes"),
                        rest,
                    );
                }
                jaas.sections.push(name.clone());
                (rest, section) = (more, Some(name));
            }
            [Word(module), Word(flag), more @ ..] if FLAGS.iter().any(|f| f.eq_ignore_ascii_case(flag)) => {
                let mut options = Vec::new();
                rest = more;
                while let [Word(key), Sign('='), Word(value), more @ ..] = rest {
                    options.push((key.clone(), value.clone()));
                    rest = more;
                }
                jaas.entries.push(Entry { section: section.cloned(), module: module.clone(), options });
            }
            _ => return refused(FORM, rest),
        }
    }
}

/// `starts` gets the byte offset of each token, and after an error the offset of the unreadable text.
fn tokens(text: &str, starts: &mut Vec<usize>) -> Result<Vec<Token>, &'static str> {
    let (mut chars, mut tokens) = (Text(text.trim_start_matches('\u{feff}')), Vec::new());
    let is_of_word = |c: &char| !(c.is_whitespace() || SIGNS.contains(c) || QUOTES.contains(c) || *c == '/');
    while let Some(c) = chars.next() {
        starts.truncate(tokens.len());
        starts.push(text.len() - chars.0.len() - c.len_utf8());
        match c {
            '/' if chars.next_if(|c| *c == '*').is_some() => {
                while chars.next().ok_or("a comment of the JAAS config is not closed")? != '*'
                    || chars.next_if(|c| *c == '/').is_none()
                {}
            }
            // For Java's tokenizer, one slash is enough to begin a comment.
            '/' => while chars.next_if(|c| !matches!(c, '\n' | '\r')).is_some() {},
            // Compose files continue lines as a properties file does, because Kafka's image writes them into one.
            '\\' if chars.clone().next().is_none_or(char::is_whitespace) => {}
            _ if c.is_whitespace() => {}
            _ if SIGNS.contains(&c) => tokens.push(Token::Sign(c)),
            _ => {
                let is_quoted = QUOTES.contains(&c);
                let word = match is_quoted {
                    true => quoted(&mut chars, c).ok_or("a quote of the JAAS config is not closed")?,
                    false => std::iter::successors(Some(c), |_| chars.next_if(is_of_word)).collect(),
                };
                let mut next = chars.clone();
                let is_cut =
                    next.next() == Some('/') && !(is_quoted && matches!(next.next(), Some('/' | '*')));
                if is_cut && matches!(tokens.last(), Some(Token::Sign('='))) {
                    return Err(
                        "a slash cuts a value of the JAAS config short, because it begins a comment: put the value in quotes",
                    );
                }
                tokens.push(Token::Word(word));
            }
        }
    }
    Ok(tokens)
}

/// The text up to the closing quote, with the escapes of Java's `StreamTokenizer`.
fn quoted(chars: &mut Text<'_>, quote: char) -> Option<String> {
    let mut text = String::new();
    loop {
        text.push(match chars.next()? {
            c if c == quote => return Some(text),
            '\n' | '\r' => return None,
            '\\' => escaped(chars)?,
            c => c,
        });
    }
}

fn escaped(chars: &mut Text<'_>) -> Option<char> {
    Some(match chars.next()? {
        'a' => '\x07',
        'b' => '\x08',
        'f' => '\x0c',
        'n' => '\n',
        'r' => '\r',
        't' => '\t',
        'v' => '\x0b',
        first @ '0'..='7' => {
            let digits = std::iter::from_fn(|| chars.next_if(|c| c.is_digit(8))?.to_digit(8));
            let more = digits.take(if first <= '3' { 2 } else { 1 });
            char::from_u32(more.fold(first.to_digit(8)?, |code, digit| code * 8 + digit))?
        }
        other => other,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Vec<String> {
        let line = |e: &Entry| {
            let options: String = e.options.iter().map(|(key, value)| format!(" {key} {value}")).collect();
            format!("{}:{}{options}", e.section.as_deref().unwrap_or_default(), e.module)
        };
        parse(text).unwrap().entries.iter().map(line).collect()
    }

    #[test]
    fn a_value_has_options() {
        let text = r#"a.B REQUIRED \
            user_ann="x;//\"\\\1011" "user_b@c"='=' user_d = bare-1 user_e="";"#;
        assert_eq!(read(text), [r#":a.B user_ann x;//"\A1 user_b@c = user_d bare-1 user_e "#]);
    }

    #[test]
    fn a_file_has_sections_and_comments() {
        let text = "\u{feff}One {\r\n A required a=\"1\" // b=\"2\"\r\n / c=3\n /** c=\"3\" **/; B optional d=\"4\"; };\n\
            Empty {}; C required; two.Two{D required f=\"6\";};";
        assert_eq!(read(text), ["One:A a 1", "One:B d 4", ":C", "two.Two:D f 6"]);
        assert_eq!(parse(text).unwrap().sections, ["One", "Empty", "two.Two"]);
    }

    #[test]
    fn a_slash_does_not_cut_a_password_short() {
        for value in ["k/9Zq", "k//9Zq", "k/*9*/", "\"k\"/9Zq\""] {
            assert!(parse(&format!("A required a={value};")).err().unwrap().contains("slash"), "{value}");
        }
        assert_eq!(read("A required// x\n a=\"k/9\"// y\n;"), [":A a k/9"]);
    }

    #[test]
    fn an_error_in_a_file_names_its_line() {
        for broken in ["b=\"2", "b=k/9", "/* b", "b 2"] {
            let why = parse(&format!("One {{ // \u{e9}\r\n A required a=1\n {broken}\n;}};")).err().unwrap();
            assert!(why.starts_with("line 3: "), "{why}");
        }
        assert!(!parse("A required a\n").err().unwrap().starts_with("line"));
    }

    #[test]
    fn an_error_quotes_nothing() {
        for rest in
            ["user_a=hunter2", "required user_a=\"hunter2", "required user_a=x hunter2;", "/* hunter2"]
        {
            assert!(!parse(&format!("a.PlainLoginModule {rest}")).err().unwrap().contains("hunter2"));
        }
    }
}
