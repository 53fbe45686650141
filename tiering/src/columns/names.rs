//! Derives the names of typed columns from their paths.
//!
//! Invariants:
//! - A name uses only `[a-z0-9_]`, because not every engine accepts more; other scripts are transliterated.
//! - It has 1 to 100 bytes and does not start with a digit.
//! - It is never a reserved name.
//! - It never ends in `__` and a number, because that suffix marks a further column of the same path.
//! - Names are unique, ignoring case.
//!
//! Called by `infer` and `explicit`.

use any_ascii::any_ascii_char;
use std::collections::BTreeSet;

pub const NAME_MAX: usize = 100;
/// The column that holds what no other column took.
pub const VALUE_REST: &str = "value_rest";
const OURS: &str = "kafka_";
/// Names of Iceberg's metadata columns: Spark reads no table that has one of them.
const ICEBERGS: &[&str] = &[
    "_change_ordinal",
    "_change_type",
    "_commit_snapshot_id",
    "_deleted",
    "_file",
    "_last_updated_sequence_number",
    "_partition",
    "_pos",
    "_row_id",
    "_spec_id",
];

/// Whether a typed column must not have this name.
pub fn is_reserved(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    name.starts_with(OURS) || name == VALUE_REST || ICEBERGS.contains(&name.as_str())
}

/// Whether the name ends in `__` and a number.
fn looks_like_conflict(name: &str) -> bool {
    let base = name.trim_end_matches(|c: char| c.is_ascii_digit());
    base.len() < name.len() && base.ends_with("__")
}

/// A name without the number that a column has while it waits for the plain name.
pub fn plain(name: &str) -> &str {
    name.rsplit_once("__").filter(|_| looks_like_conflict(name)).map_or(name, |(plain, _)| plain)
}

fn cut(name: &mut String, len: usize) {
    // All bytes are ASCII by now.
    name.truncate(len);
}

/// Appends a character, transliterated and in lower case.
fn push(name: &mut String, c: char) {
    if c.is_ascii() {
        name.push(if c.is_ascii_alphanumeric() { c.to_ascii_lowercase() } else { '_' });
        return;
    }
    let latin = any_ascii_char(c);
    if latin.is_empty() {
        name.push('_');
    }
    latin.chars().for_each(|c| push(name, c));
}

/// The preferred name for a path.
pub fn sanitise(path: &[String]) -> String {
    let mut name = String::new();
    for (i, key) in path.iter().enumerate() {
        if i > 0 {
            name.push('_');
        }
        for c in key.chars() {
            if name.len() >= NAME_MAX {
                break;
            }
            push(&mut name, c);
        }
    }
    if name.is_empty() || name.starts_with(|c: char| c.is_ascii_digit()) {
        name.insert(0, '_');
    }
    if is_reserved(&name) {
        name.insert_str(0, if name.starts_with('_') { "v" } else { "v_" });
    }
    cut(&mut name, NAME_MAX);
    if looks_like_conflict(&name) {
        cut(&mut name, NAME_MAX - 1);
        name.push('_');
    }
    name
}

fn with_suffix(base: &str, suffix: &str) -> String {
    let mut name = base.to_string();
    if !name.is_ascii() {
        name = sanitise(&[name]);
    }
    cut(&mut name, NAME_MAX.saturating_sub(suffix.len()));
    name.push_str(suffix);
    name
}

/// A key's field without letters or digits, such as `$`, must not get the name of the column with the key's bytes.
pub fn apart_from_key(name: &str) -> String {
    if name == crate::schema::KEY { format!("{name}_") } else { name.into() }
}

/// Names in use.
pub struct Names(BTreeSet<String>);

impl Names {
    pub fn new<'a>(used: impl Iterator<Item = &'a str>) -> Names {
        Names(used.map(str::to_ascii_lowercase).collect())
    }

    /// Takes a name; false if it is in use.
    pub fn take(&mut self, name: &str) -> bool {
        self.0.insert(name.to_ascii_lowercase())
    }

    /// A name for the first column of a path: the plain one, else `_2`, `_3`, ...
    pub fn primary(&mut self, path: &[String]) -> String {
        let name = sanitise(path);
        if self.take(&name) {
            return name;
        }
        // Trim underscores, so that the name does not end in `__` and a number.
        let base = name.trim_end_matches('_');
        self.first_free(2, |n| with_suffix(base, &format!("_{n}")))
    }

    /// A name for the first column of a path in the record's key.
    pub fn of_key(&mut self, path: &[String]) -> String {
        let name = format!("{OURS}key_{}", sanitise(path));
        self.first_free(1, |n| {
            let suffix = if n == 1 { String::new() } else { format!("_{n}") };
            apart_from_key(&with_suffix(name.trim_end_matches('_'), &suffix))
        })
    }

    /// A name for the `n`th column of a path whose first is `first`: `__n`.
    pub fn conflict(&mut self, first: &str, n: usize) -> String {
        let first = plain(first);
        self.first_free(n.max(2), |n| with_suffix(first, &format!("__{n}")))
    }

    /// A name for the list beside the column `first`.
    pub fn list(&mut self, first: &str) -> String {
        let first = plain(first);
        self.first_free(1, |n| {
            with_suffix(first, &if n == 1 { "__list".into() } else { format!("__list_{n}") })
        })
    }

    fn first_free(&mut self, from: usize, name: impl Fn(usize) -> String) -> String {
        let mut n = from;
        loop {
            let name = name(n);
            // The loop ends, because only finitely many names are taken.
            if self.take(&name) {
                return name;
            }
            n = n.saturating_add(1);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(keys: &[&str]) -> String {
        sanitise(&keys.iter().map(|k| k.to_string()).collect::<Vec<_>>())
    }

    #[test]
    fn names_are_plain_and_not_ours() {
        assert_eq!(of(&["user", "First Name"]), "user_first_name");
        assert_eq!(
            (of(&["Größe"]), of(&["имя"]), of(&["城市"])),
            ("grosse".into(), "imya".into(), "chengshi".into())
        );
        assert_eq!((of(&["価格"]), of(&["\u{e000}"])), ("sige".into(), "_".into()));
        assert_eq!(of(&["2nd"]), "_2nd");
        assert_eq!((of(&[""]), of(&[])), ("_".into(), "_".into()));
        assert_eq!(of(&["kafka", "offset"]), "v_kafka_offset");
        assert_eq!(of(&["VALUE_REST"]), "v_value_rest");
        assert_eq!(of(&["delay__2"]), "delay__2_");
        assert_eq!(of(&[&"x".repeat(300)]).len(), 100);
        assert_eq!(
            of(&[&format!("{}__2", "x".repeat(97))]),
            format!("{}__2_", "x".repeat(97)).split_at(99).0.to_string() + "_"
        );
    }

    #[test]
    fn a_name_in_use_gets_a_number() {
        let mut n = Names::new(["A_B"].into_iter());
        let p = |k: &[&str]| k.iter().map(|k| k.to_string()).collect::<Vec<_>>();
        assert_eq!(n.primary(&p(&["a", "b"])), "a_b_2");
        assert_eq!(n.primary(&p(&["a.b"])), "a_b_3");
        assert_eq!(n.conflict("a_b_2", 2), "a_b_2__2");
        assert_eq!(n.conflict("a_b_2", 2), "a_b_2__3");
        assert_eq!((n.primary(&p(&["_"])), n.primary(&p(&["-"]))), ("_".into(), "_2".into()));
    }
}
