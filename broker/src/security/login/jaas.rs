//! Reads the users out of a JAAS config: the value of `sasl.jaas.config`, or a whole file with sections.
//!
//! Invariant: an error quotes nothing of the text, because any word of a broken one may be a password.

use crate::config::secret::Secret;
use std::iter::Peekable;
use std::str::Chars;

enum Token {
    /// With or without quotes.
    Word(String),
    Sign(char),
}

const SIGNS: [char; 4] = ['=', ';', '{', '}'];
const QUOTES: [char; 2] = ['"', '\''];
const FLAGS: [&str; 4] = ["required", "requisite", "sufficient", "optional"];
const FORM: &str = "a JAAS entry has the form `org.apache.kafka.common.security.plain.PlainLoginModule required user_alice=\"password\";`";

/// Names and passwords: each `user_<name>` of Kafka's modules for PLAIN and SCRAM, and the `username` of the latter, for which
/// Kafka's operators make a user by hand. Of a file, only the sections `KafkaServer` and `<listener>.KafkaServer` count.
pub fn jaas_users(text: &str) -> Result<Vec<(String, Secret)>, String> {
    use Token::{Sign, Word};
    let tokens = tokens(text)?;
    let (mut rest, mut users, mut is_ours) = (tokens.as_slice(), Vec::new(), true);
    loop {
        match rest {
            [] => return Ok(users),
            [Sign(';' | '}'), more @ ..] => rest = more,
            [Word(section), Sign('{'), more @ ..] => {
                (rest, is_ours) = (more, section.rsplit('.').next() == Some("KafkaServer"));
            }
            [Word(module), Word(flag), more @ ..] if FLAGS.iter().any(|f| f.eq_ignore_ascii_case(flag)) => {
                let mut options = Vec::new();
                rest = more;
                while let [Word(key), Sign('='), Word(value), more @ ..] = rest {
                    options.push((key.as_str(), value.as_str()));
                    rest = more;
                }
                if is_ours {
                    users.extend(users_of(module, &options));
                }
            }
            _ => return Err(FORM.to_string()),
        }
    }
}

fn users_of(module: &str, options: &[(&str, &str)]) -> Vec<(String, Secret)> {
    let option = |wanted: &str| options.iter().find(|(key, _)| *key == wanted).map(|(_, value)| *value);
    let own = match module.rsplit('.').next() {
        Some("PlainLoginModule") => None,
        Some("ScramLoginModule") => option("username").zip(option("password")),
        _ => return Vec::new(),
    };
    let listed = options.iter().filter_map(|(key, value)| Some((key.strip_prefix("user_")?, *value)));
    // Kafka lets nobody in with an empty password.
    let usable = listed.chain(own).filter(|(name, password)| !name.is_empty() && !password.is_empty());
    usable.map(|(name, password)| (name.to_string(), Secret::new(password))).collect()
}

fn tokens(text: &str) -> Result<Vec<Token>, String> {
    let (mut chars, mut tokens) = (text.trim_start_matches('\u{feff}').chars().peekable(), Vec::new());
    let is_of_word = |c: &char| !(c.is_whitespace() || SIGNS.contains(c) || QUOTES.contains(c) || *c == '/');
    while let Some(c) = chars.next() {
        match c {
            '/' if chars.next_if_eq(&'/').is_some() => {
                while chars.next_if(|c| !matches!(c, '\n' | '\r')).is_some() {}
            }
            '/' if chars.next_if_eq(&'*').is_some() => {
                while chars.next().ok_or("a comment of the JAAS config is not closed")? != '*'
                    || chars.next_if_eq(&'/').is_none()
                {}
            }
            // Compose files continue lines as a properties file does, because Kafka's image writes them into one.
            '\\' if chars.peek().is_none_or(|c| c.is_whitespace()) => {}
            _ if c.is_whitespace() => {}
            _ if SIGNS.contains(&c) => tokens.push(Token::Sign(c)),
            _ if QUOTES.contains(&c) => {
                tokens.push(Token::Word(
                    quoted(&mut chars, c).ok_or("a quote of the JAAS config is not closed")?,
                ));
            }
            _ => tokens
                .push(Token::Word(std::iter::successors(Some(c), |_| chars.next_if(is_of_word)).collect())),
        }
    }
    Ok(tokens)
}

/// The text up to the closing quote, with the escapes of Java's `StreamTokenizer`.
fn quoted(chars: &mut Peekable<Chars<'_>>, quote: char) -> Option<String> {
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

fn escaped(chars: &mut Peekable<Chars<'_>>) -> Option<char> {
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
        jaas_users(text)
            .unwrap()
            .iter()
            .map(|(name, p)| format!("{name} {}", p.reveal_text().unwrap()))
            .collect()
    }

    #[test]
    fn a_value_names_users() {
        let text = r#"a.PlainLoginModule required \
            username="broker" password="b" user_ann="x;//\"\\\1011" "user_b@c"='=' user_d = bare-1 user_e="";"#;
        assert_eq!(read(text), [r#"ann x;//"\A1"#, "b@c =", "d bare-1"]);
        assert_eq!(read("a.ScramLoginModule REQUIRED username=ann password=p"), ["ann p"]);
        assert!(read("a.ScramLoginModule required;").is_empty());
    }

    #[test]
    fn only_the_servers_sections_of_a_file_count() {
        let text = "\u{feff}KafkaServer {\r\n a.PlainLoginModule required user_a=\"1\" // user_b=\"2\"\r\n\
            /** user_c=\"3\" **/; a.DigestLoginModule required user_d=\"4\"; };\n\
            KafkaClient { a.ScramLoginModule required username=e password=p; }; Client {};\n\
            outside.KafkaServer{a.PlainLoginModule required user_f=\"6\";};";
        assert_eq!(read(text), ["a 1", "f 6"]);
    }

    #[test]
    fn an_error_quotes_nothing() {
        for rest in
            ["user_a=hunter2", "required user_a=\"hunter2", "required user_a=x hunter2;", "/* hunter2"]
        {
            assert!(!jaas_users(&format!("a.PlainLoginModule {rest}")).unwrap_err().contains("hunter2"));
        }
    }
}
