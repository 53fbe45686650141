//! The crate `lake` reads downwards: `service` uses `jobs`, these use `table`, and no job uses another.
//!
//! Every path that begins with `crate` or `super` counts: in imports, re-exports, expressions and tests.

/// From the bottom up.
const FLOORS: [&str; 3] = ["table", "jobs", "service"];

fn is_in_word(c: char) -> bool {
    c.is_alphanumeric() || c == '_'
}

/// The length of the comment, string or character literal at the start of `code`, if there is one.
fn literal_len(code: &str) -> Option<usize> {
    if code.starts_with("//") {
        return Some(code.find('\n').unwrap_or(code.len()));
    }

    if let Some(raw) = code.strip_prefix('r')
        && let Some(text) = raw.trim_start_matches('#').strip_prefix('"')
    {
        let end = format!("\"{}", "#".repeat(raw.len() - text.len() - 1));
        return Some(code.len() - text.len() + text.find(&end)? + end.len());
    }

    let bytes = code.as_bytes();
    let quote = match bytes {
        // A lifetime has no closing quote.
        [b'"', ..] | [b'\'', b'\\', ..] | [b'\'', _, b'\'', ..] => bytes[0],
        _ => return None,
    };

    let mut at = 1;
    while bytes[at] != quote {
        at += if bytes[at] == b'\\' { 2 } else { 1 };
    }
    Some(at + 1)
}

/// Words, `::` and single signs, without comments and literals.
fn tokens(code: &str) -> Vec<&str> {
    let mut all = Vec::new();
    let mut rest = code.trim_start();

    while let Some(first) = rest.chars().next() {
        let literal = literal_len(rest);
        let len = match literal {
            Some(len) => len,
            None if rest.starts_with("::") => 2,
            None if is_in_word(first) => rest.find(|c| !is_in_word(c)).unwrap_or(rest.len()),
            None => first.len_utf8(),
        };

        if literal.is_none() {
            all.push(&rest[..len]);
        }
        rest = rest[len..].trim_start();
    }
    all
}

/// Takes a path or a tree of paths off `rest`, and returns where each leads from `path`.
fn take_paths<'a>(rest: &mut &[&'a str], mut path: Vec<&'a str>) -> Vec<Vec<&'a str>> {
    while let Some(&token) = rest.split_off_first() {
        match token {
            "crate" => path.clear(),
            "super" => drop(path.pop()),
            "self" | "*" => {}
            "{" => return take_group(rest, &path),
            name => path.push(name),
        }

        let Some(more) = rest.strip_prefix(&["::"]) else { break };
        *rest = more;
    }
    vec![path]
}

fn take_group<'a>(rest: &mut &[&'a str], prefix: &[&'a str]) -> Vec<Vec<&'a str>> {
    let mut all = Vec::new();
    while rest[0] != "}" {
        match rest[0] {
            "," => *rest = &rest[1..],
            "as" => *rest = &rest[2..],
            _ => all.extend(take_paths(rest, prefix.to_vec())),
        }
    }

    *rest = &rest[1..];
    all
}

/// The crate's root and `jobs` as a whole are refused, because a path could go on from there unseen.
fn may_use(from: &[&str], to: &[&str]) -> bool {
    let floor = |path: &[&str]| FLOORS.iter().position(|floor| path.first() == Some(floor));

    match (from, to) {
        (["jobs", ..], ["jobs", ..]) => from.get(1) == to.get(1),
        _ => floor(to).is_some() && floor(to) <= floor(from),
    }
}

/// The paths that a file below `lake/src/` uses, but must not.
fn forbidden_paths(file: &str, code: &str) -> Vec<String> {
    let mut module: Vec<&str> = file.trim_end_matches(".rs").trim_end_matches("/mod").split('/').collect();
    // For each open brace, the depth of `module` outside of it. An inline module changes what `super` means.
    let mut depths = Vec::new();
    let mut forbidden = Vec::new();

    let tokens = tokens(code);
    let mut rest = &tokens[..];
    while !rest.is_empty() {
        match rest {
            ["crate" | "super" | "self", "::", ..] | ["crate" | "super", "as", ..] => {
                let paths = take_paths(&mut rest, module.clone());
                forbidden.extend(paths.iter().filter(|to| !may_use(&module, to)).map(|to| to.join("::")));
                continue;
            }
            ["mod", name, "{", ..] => {
                depths.push(module.len());
                module.push(name);
                rest = &rest[2..];
            }
            ["{", ..] => depths.push(module.len()),
            ["}", ..] => module.truncate(depths.pop().unwrap()),
            _ => {}
        }
        rest = &rest[1..];
    }
    forbidden
}

#[test]
fn the_lake_reads_downwards() {
    let sources = crate::sources(false);
    let map = tokens(&sources["lake/src/lib.rs"]).join(" ");
    assert_eq!(map, "pub mod jobs ; pub mod service ; pub mod table ;", "lib.rs has only the floors");

    let mut broken = Vec::new();
    for (name, code) in &sources {
        let Some(file) = name.strip_prefix("lake/src/") else { continue };
        broken.extend(forbidden_paths(file, code).iter().map(|path| format!("{name} uses crate::{path}")));
    }
    assert!(broken.is_empty(), "move it into `table`, or let `service` hand it in: {broken:#?}");
}

#[test]
fn paths_upwards_and_between_jobs_are_found() {
    let in_table = |code| forbidden_paths("table/commit/mod.rs", code);
    assert_eq!(in_table("pub use crate::jobs::merge::Merged;"), ["jobs::merge::Merged"]);
    assert_eq!(in_table("use crate::{table::{a, b as c},\n service};"), ["service"]);
    assert_eq!(in_table("use super::super::jobs::*;"), ["jobs"]);
    assert_eq!(in_table("use crate as root;"), [""]);

    let in_job = |code| forbidden_paths("jobs/cold/task.rs", code);
    assert_eq!(in_job("use crate::jobs::{self, cold::reads, saves};"), ["jobs", "jobs::saves"]);
    assert_eq!(in_job("mod a {} use super::super::saves;"), ["jobs::saves"]);
    assert_eq!(in_job(r#"fn f<'a>() { g("s3://", '"', crate::service::h()) }"#), ["service::h"]);
}

#[test]
fn paths_downwards_and_within_a_job_pass() {
    let code = "use crate::table::role; // crate::service\n mod tests { use super::*; }";

    assert!(forbidden_paths("jobs/sweep.rs", code).is_empty());
    assert!(forbidden_paths("service/start.rs", "use crate::jobs::{cold, saves};").is_empty());
}
