//! Whether one Avro schema reads all values of another, by the rules of Avro's schema resolution.

use super::{Avro, Field, Kind, Node};
use crate::{DEPTH_MAX, PROBLEMS_MAX};
use std::collections::{BTreeMap, BTreeSet};

/// Bounds the time of a comparison, because two unions have a pair of types for each pair of their branches.
const STEPS_MAX: usize = 1_000_000;

struct Comparison<'a> {
    reader: &'a Avro,
    writer: &'a Avro,
    /// Whether pairs of records fit. A pair that is being compared counts as fitting.
    verdicts: BTreeMap<(u32, u32), bool>,
    /// The fields on the way to the types that are compared.
    path: Vec<&'a str>,
    problems: Vec<String>,
    steps: usize,
    is_given_up: bool,
}

pub fn problems(reader: &Avro, writer: &Avro) -> Vec<String> {
    let (verdicts, path, problems, steps, is_given_up) = Default::default();
    let mut c = Comparison { reader, writer, verdicts, path, problems, steps, is_given_up };
    match (c.fits(reader.root.wire, writer.root.wire, 0), c.is_given_up) {
        (_, true) => vec!["the schemas are too large or too deep to be compared".into()],
        (true, _) => Vec::new(),
        (false, _) => c.problems,
    }
}

fn has_name(reader: &Node, writer: &Node) -> bool {
    reader.name.short() == writer.name.short() || reader.name.aliases.contains(&writer.name.full)
}

impl<'a> Comparison<'a> {
    /// Notes a problem, and returns false.
    fn fails(&mut self, code: &str, why: impl FnOnce() -> String) -> bool {
        if self.problems.len() < PROBLEMS_MAX {
            self.problems.push(format!("{code} at /{}: {}", self.path.join("/"), why()));
        }
        false
    }

    fn spend(&mut self, steps: usize, depth: usize) -> bool {
        self.steps += steps;
        self.is_given_up |= self.steps > STEPS_MAX || depth > 2 * DEPTH_MAX;
        !self.is_given_up
    }

    fn fits(&mut self, reader: u32, writer: u32, depth: usize) -> bool {
        use Kind::{Array, Bytes, Double, Enum, Fixed, Float, Int, Long, Map, Record, String, Union};
        let (r, w) = (self.reader.node(reader), self.writer.node(writer));
        match (&r.kind, &w.kind) {
            _ if !self.spend(1, depth) => false,
            (_, Union(branches)) => {
                branches.iter().filter(|b| !self.fits(reader, **b, depth + 1)).count() == 0
            }
            (Union(branches), _) => {
                let had = self.problems.len();
                let fits = branches.iter().any(|b| self.fits(*b, writer, depth + 1));
                // What is wrong inside the branch of the same name says most.
                self.problems.truncate(had);
                let same = branches.iter().find(|b| !fits && self.reader.node(**b).label() == w.label());
                if let Some(same) = same.filter(|_| matches!(w.kind, Record(_))) {
                    self.verdicts.remove(&(*same, writer));
                    self.fits(*same, writer, depth + 1);
                }
                fits || self.fails("MISSING_UNION_BRANCH", || {
                    format!("no branch of the reader's union reads {}", w.label())
                })
            }
            (Array(r), Array(w)) | (Map(r), Map(w)) => self.fits(*r, *w, depth + 1),
            (Fixed(_), Fixed(_)) | (Enum(..), Enum(..)) | (Record(_), Record(_)) if !has_name(r, w) => self
                .fails("NAME_MISMATCH", || {
                    format!("{} does not read {} without an alias", r.label(), w.label())
                }),
            (Fixed(r), Fixed(w)) => {
                r == w || self.fails("FIXED_SIZE_MISMATCH", || format!("{r} bytes do not read {w}"))
            }
            (Enum(own, has_default), Enum(written, _)) => {
                self.spend(own.len() + written.len(), depth);
                let own = BTreeSet::from_iter(own);
                let missing = written.iter().find(|symbol| !has_default && !own.contains(symbol));
                missing.is_none_or(|s| {
                    self.fails("MISSING_ENUM_SYMBOLS", || format!("the reader lacks {s} and has no default"))
                })
            }
            (Record(own), Record(written)) => match self.verdicts.get(&(reader, writer)) {
                Some(true) => true,
                Some(false) => {
                    self.fails("TYPE_MISMATCH", || format!("{} does not read {}", r.label(), w.label()))
                }
                None => {
                    self.verdicts.insert((reader, writer), true);
                    let fits =
                        self.spend(own.len() + written.len(), depth) && self.fields(own, written, depth);
                    self.verdicts.insert((reader, writer), fits);
                    fits
                }
            },
            (Long, Int)
            | (Float, Int | Long)
            | (Double, Int | Long | Float)
            | (Bytes, String)
            | (String, Bytes) => true,
            (own, written) => {
                own == written
                    || self.fails("TYPE_MISMATCH", || format!("{} does not read {}", r.label(), w.label()))
            }
        }
    }

    fn fields(&mut self, own: &'a [Field], written: &[Field], depth: usize) -> bool {
        let (written, mut fits) = (BTreeMap::from_iter(written.iter().map(|f| (&f.name, f.node))), true);
        for field in own {
            self.path.push(&field.name);
            fits &= match [&field.name].into_iter().chain(&field.aliases).find_map(|name| written.get(name)) {
                Some(node) => self.fits(field.node, *node, depth + 1),
                None if field.has_default => true,
                None => self.fails("READER_FIELD_MISSING_DEFAULT_VALUE", || {
                    "the writer lacks this field, and it has no default".into()
                }),
            };
            self.path.pop();
        }
        fits
    }
}
