//! Splits a coordinator's list of groups or transactional ids into pages.
//!
//! A whole list would be a second copy of what the coordinator holds, and its other clients would wait while it is made.
//!
//! Invariant: pages are cut by name, so a name that exists throughout is on exactly one page, whatever comes and goes.

use std::collections::BTreeMap;
use std::ops::Bound::{self, Excluded, Included, Unbounded};

/// Bytes that a page takes from one map; its last item may exceed this.
pub const PAGE_BYTES: usize = 512 << 10;
/// What an item of a list takes beside its texts.
pub const ITEM_BYTES: usize = 200;

/// Some items, and how to ask for those after them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Page<T> {
    pub items: Vec<T>,
    /// The next page has the names after this one. `None` on the last page; others may be empty, too.
    pub last: Option<String>,
}

impl<T> Default for Page<T> {
    fn default() -> Self {
        Page { items: Vec::new(), last: None }
    }
}

/// The names that one page covers.
#[derive(Clone, Copy, Debug)]
pub struct Span<'a> {
    after: Option<&'a str>,
    last: Option<&'a str>,
}

impl<'a> Span<'a> {
    /// All names after this one; `None` for the first page.
    pub fn after(after: Option<&'a str>) -> Span<'a> {
        Span { after, last: None }
    }

    /// Ends the span where a page of `map` is full. `texts` are the bytes that are listed of a value.
    pub fn fit<V>(self, map: &'a BTreeMap<String, V>, texts: impl Fn(&V) -> usize) -> Span<'a> {
        let mut bytes = 0;
        let full = self.of(map).find(|(name, value)| {
            bytes += ITEM_BYTES + name.len() + texts(value);
            bytes >= PAGE_BYTES
        });
        Span { last: full.map(|(name, _)| name.as_str()).or(self.last), ..self }
    }

    /// What `map` has in the span.
    pub fn of<V>(self, map: &'a BTreeMap<String, V>) -> impl Iterator<Item = (&'a String, &'a V)> {
        let ends: (Bound<&str>, Bound<&str>) =
            (self.after.map_or(Unbounded, Excluded), self.last.map_or(Unbounded, Included));
        map.range::<str, _>(ends)
    }

    pub fn page<T>(self, items: Vec<T>) -> Page<T> {
        Page { items, last: self.last.map(String::from) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_name_of_two_maps_is_on_one_page_and_no_page_is_large() {
        let map = |names: Vec<u32>, bytes| names.iter().map(|n| (format!("{n:05}"), bytes)).collect();
        let small: BTreeMap<String, usize> = map((0..20_000).filter(|n| n % 100 != 0).collect(), 0);
        let large: BTreeMap<String, usize> = map((0..9_000).step_by(100).collect(), 30_000);
        let (mut after, mut all) = (None, Vec::new());
        loop {
            let span = Span::after(after.as_deref()).fit(&small, |b| *b).fit(&large, |b| *b);
            let page =
                span.page(span.of(&small).chain(span.of(&large)).map(|(n, b)| (n.clone(), *b)).collect());
            assert!(page.items.iter().map(|(_, b)| ITEM_BYTES + b).sum::<usize>() < 2 * PAGE_BYTES + 30_000);
            all.extend(page.items.into_iter().map(|(name, _)| name));
            let Some(last) = page.last else { break };
            after = Some(last);
        }
        let mut wanted: Vec<String> = small.into_keys().chain(large.into_keys()).collect();
        wanted.sort();
        all.sort();
        assert_eq!(all, wanted);
    }
}
