//! Regular expressions that choose their match as PostgreSQL does.
//!
//! The library takes the first alternative that leads to a match. PostgreSQL takes the longest match, or the shortest if the
//! pattern's first quantifier is lazy. It then divides the match among the pattern's parts from left to right, each as long or
//! as short as that part prefers. Both agree on where a match starts, and on all of it if only single characters are repeated,
//! and none lazily.

use crate::error::{Error, Result, code, fail};
use regex_automata::meta::Regex;
use regex_automata::{Anchored, Input, MatchKind};
use regex_syntax::hir::{Hir, HirKind};
use std::cell::{Cell, OnceCell, RefCell};
use std::ops::Range;

/// The memory of one automaton, and of all those of a pattern's parts.
const AUTOMATON_BYTES_MAX: usize = 2 << 20;
const PARTS_BYTES_MAX: usize = 32 << 20;
/// The bytes that may be looked at to divide one match, because that cannot be cancelled.
const WORK_MAX: usize = 1 << 30;
const CACHED_MAX: usize = 4;

type Span = Range<usize>;
/// The whole match, and then each group that has taken part.
pub type Groups = Vec<Option<Span>>;

pub struct Pattern {
    source: String,
    flags: String,
    syntax: Hir,
    regex: Regex,
    /// Made at the first need, which a mere test does not have. `None` if the library's choice is PostgreSQL's.
    parts: OnceCell<Result<Option<Part>>>,
}

struct Part {
    /// Finds the longest match at a given start.
    regex: Regex,
    is_lazy: bool,
    shape: Shape,
}

enum Shape {
    /// Its groups, if it has any, are left to the library.
    Whole,
    Group(usize, Box<Part>),
    Sequence(Box<Part>, Box<Part>),
    Choice(Vec<Part>),
}

fn invalid(why: impl std::fmt::Display) -> Error {
    Error::new(code::BAD_REGEX, format!("invalid regular expression: {why}"))
}

fn compile(syntax: &Hir, kind: MatchKind) -> Result<Regex> {
    let config = Regex::config().match_kind(kind).nfa_size_limit(Some(AUTOMATON_BYTES_MAX));
    // A prefilter looks only for the first alternative's literal.
    let config = config.auto_prefilter(kind == MatchKind::LeftmostFirst);
    Regex::builder().configure(config).build_from_hir(syntax).map_err(invalid)
}

fn has_groups(syntax: &Hir) -> bool {
    syntax.properties().explicit_captures_len() > 0
}

fn repeats_only_characters(syntax: &Hir) -> bool {
    match syntax.kind() {
        HirKind::Alternation(_) => false,
        HirKind::Repetition(repeated) => {
            repeated.greedy
                && (matches!(repeated.sub.kind(), HirKind::Class(_))
                    || repeated.sub.properties().maximum_len() == Some(1))
        }
        other => other.subs().iter().all(repeats_only_characters),
    }
}

/// Whether it prefers the shortest match. `None` if all its matches have one length.
fn laziness(syntax: &Hir) -> Option<bool> {
    match syntax.kind() {
        HirKind::Alternation(_) => Some(false),
        HirKind::Repetition(repeated) if repeated.max != Some(repeated.min) => Some(!repeated.greedy),
        other => other.subs().iter().find_map(laziness),
    }
}

impl Part {
    /// `bytes` counts the memory of all parts.
    fn new(syntax: &Hir, bytes: &mut usize) -> Result<Part> {
        let regex = compile(syntax, MatchKind::All)?;
        *bytes += regex.memory_usage().max(PARTS_BYTES_MAX / 1_000);
        if *bytes > PARTS_BYTES_MAX {
            return Err(invalid("it is too complex"));
        }

        let mut part = |syntax: &Hir| Part::new(syntax, bytes);
        let shape = match syntax.kind() {
            _ if !has_groups(syntax) || repeats_only_characters(syntax) => Shape::Whole,
            HirKind::Capture(group) => Shape::Group(group.index as usize, part(&group.sub)?.into()),
            HirKind::Alternation(choices) => Shape::Choice(choices.iter().map(part).collect::<Result<_>>()?),
            HirKind::Repetition(optional) if optional.max == Some(1) => {
                Shape::Choice(vec![part(&optional.sub)?])
            }
            HirKind::Concat(items) => {
                // Neighbours without groups count as one, as long as they prefer the same.
                let preference = laziness(syntax);
                let agrees = |item: &&Hir| !has_groups(item) && laziness(item).or(preference) == preference;
                let (left, right) = items.split_at(items.iter().take_while(agrees).count().max(1));
                Shape::Sequence(
                    part(&Hir::concat(left.into()))?.into(),
                    part(&Hir::concat(right.into()))?.into(),
                )
            }
            _ => Shape::Whole,
        };
        Ok(Part { regex, is_lazy: laziness(syntax) == Some(true), shape })
    }
}

/// Finds the extent and the groups of one match.
struct Search<'a> {
    text: &'a str,
    work: Cell<usize>,
}

impl Search<'_> {
    fn input(&self, span: Span) -> Input<'_> {
        Input::new(self.text).span(span).anchored(Anchored::Yes)
    }

    /// The end of the longest match that begins with `span`, and lies within it.
    fn longest(&self, part: &Part, span: Span) -> Result<Option<usize>> {
        let end = part.regex.search_half(&self.input(span.clone())).map(|end| end.offset());
        // A search that fails mostly does so at once.
        self.work.update(|work| work + end.map_or(span.len() / 16, |end| end - span.start));
        if self.work.get() > WORK_MAX {
            fail!(TOO_LARGE, "the regular expression takes too long on this text");
        }
        Ok(end)
    }

    /// The end of the longest match that is shorter than `span`.
    fn shorter(&self, part: &Part, span: Span) -> Result<Option<usize>> {
        if span.is_empty() {
            Ok(None)
        } else {
            self.longest(part, span.start..self.text.floor_char_boundary(span.end - 1))
        }
    }

    fn fills(&self, part: &Part, span: Span) -> Result<bool> {
        Ok(self.longest(part, span.clone())? == Some(span.end))
    }

    /// Where `left` ends and `right` begins, if they fill the span together.
    fn middle(&self, left: &Part, right: &Part, span: Span) -> Result<usize> {
        if left.is_lazy {
            for middle in (span.start..=span.end).filter(|at| self.text.is_char_boundary(*at)) {
                if self.fills(right, middle..span.end)? && self.fills(left, span.start..middle)? {
                    return Ok(middle);
                }
            }
        }

        let mut next = self.longest(left, span.clone())?;
        while let Some(middle) = next {
            if self.fills(right, middle..span.end)? {
                return Ok(middle);
            }
            next = self.shorter(left, span.start..middle)?;
        }
        Err(Error::internal("a match cannot be divided"))
    }

    /// Notes the groups of a part that fills the span.
    fn divide(&self, part: &Part, span: Span, groups: &mut Groups) -> Result<()> {
        match &part.shape {
            Shape::Whole if part.regex.captures_len() == 1 => {}
            Shape::Whole => {
                let mut found = part.regex.create_captures();
                part.regex.search_captures(&self.input(span), &mut found);
                for (group, found) in groups.iter_mut().zip(found.iter()).skip(1) {
                    *group = found.map(|span| span.range()).or(group.take());
                }
            }
            Shape::Group(index, inner) => {
                groups.splice(*index..=*index, [Some(span.clone())]);
                self.divide(inner, span, groups)?;
            }
            Shape::Sequence(left, right) => {
                let middle = self.middle(left, right, span.clone())?;
                self.divide(left, span.start..middle, groups)?;
                self.divide(right, middle..span.end, groups)?;
            }
            Shape::Choice(choices) => {
                for choice in choices {
                    if self.fills(choice, span.clone())? {
                        return self.divide(choice, span, groups);
                    }
                }
            }
        }
        Ok(())
    }
}

impl Pattern {
    fn new(source: &str, flags: &str) -> Result<Pattern> {
        // PostgreSQL's escapes, and the library's for them. A literal backslash goes first, so that it begins no other.
        let escapes = [
            ("\\\\", "\\x5c"),
            ("\\b", "\\x08"),
            ("\\B", "\\x5c"),
            ("\\y", "\\b"),
            ("\\Y", "\\B"),
            ("\\m", "\\b{start}"),
            ("\\M", "\\b{end}"),
            ("\\Z", "\\z"),
            ("\\<", "<"),
            ("\\>", ">"),
        ];
        let translated = if flags.contains('q') {
            regex_syntax::escape(source)
        } else {
            escapes.iter().fold(source.to_string(), |text, (from, to)| text.replace(from, to))
        };

        let syntax = regex_syntax::ParserBuilder::new()
            .case_insensitive(flags.rfind('i') > flags.rfind('c'))
            .multi_line(flags.contains(['n', 'm', 'w']))
            .dot_matches_new_line(!flags.contains(['n', 'm', 'p']))
            .ignore_whitespace(flags.contains('x'))
            .build()
            .parse(&translated)
            .map_err(invalid)?;
        let regex = compile(&syntax, MatchKind::LeftmostFirst)?;
        Ok(Pattern { source: source.into(), flags: flags.into(), syntax, regex, parts: OnceCell::new() })
    }

    /// The last few patterns are kept, because they are mostly the same for all rows.
    pub fn with<T>(source: &str, flags: &str, run: impl FnOnce(&Pattern) -> Result<T>) -> Result<T> {
        thread_local!(static CACHED: RefCell<Vec<Pattern>> = const { RefCell::new(Vec::new()) });
        CACHED.with_borrow_mut(|cached| {
            if let Some(known) = cached.iter().find(|known| known.source == source && known.flags == flags) {
                return run(known);
            }

            let pattern = Pattern::new(source, flags)?;
            let result = run(&pattern);
            cached.truncate(CACHED_MAX - 1);
            cached.insert(0, pattern);
            result
        })
    }

    pub fn is_match(&self, text: &str) -> bool {
        self.regex.is_match(text)
    }

    /// The first match from the byte `from` on.
    fn find(&self, text: &str, from: usize) -> Result<Option<Groups>> {
        let input = Input::new(text).range(from..);
        let parts = self.parts.get_or_init(|| {
            (!repeats_only_characters(&self.syntax)).then(|| Part::new(&self.syntax, &mut 0)).transpose()
        });
        let Some(whole) = parts.as_ref().map_err(Error::clone)? else {
            let mut found = self.regex.create_captures();
            self.regex.search_captures(&input, &mut found);
            return Ok(found.is_match().then(|| found.iter().map(|group| Some(group?.range())).collect()));
        };

        let Some(mut span) = self.regex.search(&input).map(|found| found.range()) else { return Ok(None) };
        let search = Search { text, work: Cell::new(0) };
        if whole.is_lazy {
            while let Some(end) = search.shorter(whole, span.clone())? {
                span.end = end;
            }
        } else {
            span.end = search.longest(whole, span.start..text.len())?.unwrap_or(span.end);
        }

        let mut groups = vec![Some(span.clone())];
        groups.resize(self.regex.captures_len(), None);
        search.divide(whole, span, &mut groups)?;
        Ok(Some(groups))
    }

    /// All matches that do not overlap. Unlike in the library, an empty one may follow right after another.
    pub fn matches<'a>(&'a self, text: &'a str) -> impl Iterator<Item = Result<Groups>> + 'a {
        let mut from = Some(0);
        std::iter::from_fn(move || {
            let found = self.find(text, from.take()?).transpose()?;
            if let Ok(Span { start, end }) = found.as_ref().map(whole_of) {
                from = if start < end {
                    Some(end)
                } else {
                    (end < text.len()).then(|| text.ceil_char_boundary(end + 1))
                };
            }
            Some(found)
        })
    }
}

pub fn whole_of(groups: &Groups) -> Span {
    groups.first().cloned().flatten().unwrap_or_default()
}
