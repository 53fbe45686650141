//! The server-side assignors of consumer groups (KIP-848): pure functions of subscriptions, topics and the previous assignment.
//!
//! Invariants:
//! - Every partition of a subscribed topic has exactly one owner, which subscribes to it.
//! - `uniform` gives members with the same subscription the same number of partitions, give or take one, and moves as few as that
//!   needs.
//! - `range` gives each member one run of partitions per topic, the same run in topics of the same size and subscribers, so that
//!   they can be joined.
//!
//! Called by `target`.

use super::parts::Parts;
use protocol::Uuid;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Assignor {
    Uniform,
    Range,
}

impl Assignor {
    /// As clients and `group.consumer.assignors` name it.
    pub fn name(self) -> &'static str {
        match self {
            Assignor::Uniform => "uniform",
            Assignor::Range => "range",
        }
    }

    pub fn of_name(name: &str) -> Option<Assignor> {
        [Assignor::Uniform, Assignor::Range].into_iter().find(|a| a.name() == name)
    }
}

/// What is to be assigned, and to whom.
#[derive(Debug, Default)]
pub struct Wanted<'a> {
    /// Topics that each member subscribes to and that exist.
    pub members: BTreeMap<&'a str, BTreeSet<Uuid>>,
    /// Number of partitions.
    pub topics: BTreeMap<Uuid, i32>,
    pub before: BTreeMap<&'a str, &'a Parts>,
}

pub type Assigned<'a> = BTreeMap<&'a str, Parts>;

pub fn assign<'a>(assignor: Assignor, w: &Wanted<'a>) -> Assigned<'a> {
    match assignor {
        Assignor::Uniform => uniform(w),
        Assignor::Range => range(w),
    }
}

fn range<'a>(w: &Wanted<'a>) -> Assigned<'a> {
    // Sorted by where each member's run began, so that a new member comes last and no other run moves further than it must.
    let first = |m: &str| w.before.get(m).and_then(|p| p.all().map(|(_, p)| p).min()).unwrap_or(i32::MAX);
    let mut order: Vec<&str> = w.members.keys().copied().collect();
    order.sort_by_key(|m| (first(m), *m));
    let mut out: Assigned<'a> = order.iter().map(|m| (*m, Parts::default())).collect();
    for (topic, count) in &w.topics {
        let subscribes = |m: &&&str| w.members.get(**m).is_some_and(|t| t.contains(topic));
        let subscribers: Vec<&&str> = order.iter().filter(subscribes).collect();
        let Some(each) = count.checked_div(subscribers.len() as i32) else { continue };
        let mut more = count % subscribers.len() as i32;
        let mut next = 0;
        for m in subscribers {
            let end = next + each + i32::from(more > 0);
            more -= 1;
            if let Some(parts) = out.get_mut(*m) {
                (next..end).for_each(|p| parts.add((*topic, p)));
            }
            next = end;
        }
    }
    out
}

fn uniform<'a>(w: &Wanted<'a>) -> Assigned<'a> {
    let mut out: Assigned<'a> = BTreeMap::new();
    let mut taken: BTreeSet<(Uuid, i32)> = BTreeSet::new();
    for (m, topics) in &w.members {
        let is_there =
            |(t, p): (Uuid, i32)| topics.contains(&t) && w.topics.get(&t).is_some_and(|count| p < *count);
        let kept = w.before.get(m).map(|b| b.filter(|p| is_there(p) && !taken.contains(&p)));
        let kept = kept.unwrap_or_default();
        taken.extend(kept.all());
        out.insert(m, kept);
    }
    let all = w.topics.iter().flat_map(|(t, count)| (0..*count).map(|p| (*t, p)));
    let mut free: Vec<(Uuid, i32)> = all.filter(|p| !taken.contains(p)).collect();
    let mut subscriptions = w.members.values();
    let first = subscriptions.next();
    if subscriptions.all(|s| Some(s) == first) {
        even(&mut out, free)
    } else {
        fair(w, &mut out, &mut free)
    }
    out
}

/// For equal subscriptions: each member gets its share, and members that had more give up the rest.
fn even(out: &mut Assigned<'_>, mut free: Vec<(Uuid, i32)>) {
    let total = free.len() + out.values().map(Parts::len).sum::<usize>();
    let Some(each) = total.checked_div(out.len()) else { return };
    let mut more = total % out.len();
    let mut short = Vec::new();
    for (m, parts) in out.iter_mut() {
        let had = parts.len();
        let share = each + usize::from(had > each && more > 0);
        more -= share - each;
        let given: Vec<_> = parts.all().skip(share).collect();
        given.iter().for_each(|p| parts.remove(*p));
        free.extend(given);
        if parts.len() <= each {
            short.push(*m);
        }
    }
    free.sort_unstable();
    // In turn, so that partitions of one topic do not all go to one member.
    let mut free = free.into_iter();
    while free.len() > 0 {
        let before = free.len();
        for m in &short {
            let Some(parts) = out.get_mut(m) else { continue };
            let room = parts.len() < each || (more > 0 && parts.len() == each && free.len() <= more);
            if room && let Some(p) = free.next() {
                more -= usize::from(parts.len() == each);
                parts.add(p);
            }
        }
        if free.len() == before {
            return;
        }
    }
}

/// For different subscriptions: free partitions go to the member with the fewest, then partitions move from members that have at
/// least two more than another subscriber.
fn fair<'a>(w: &Wanted<'a>, out: &mut Assigned<'a>, free: &mut Vec<(Uuid, i32)>) {
    // Members are addressed by index, because each partition looks at all members that could have it.
    let members: Vec<&str> = out.keys().copied().collect();
    let mut parts: Vec<Parts> = std::mem::take(out).into_values().collect();
    let mut sizes: Vec<usize> = parts.iter().map(Parts::len).collect();
    let mut subscribers: BTreeMap<Uuid, Vec<usize>> = BTreeMap::new();
    for (i, topics) in w.members.values().enumerate() {
        topics.iter().for_each(|t| subscribers.entry(*t).or_default().push(i));
    }
    let of = |t: &Uuid| subscribers.get(t).map_or(&[][..], Vec::as_slice);
    let least = |sizes: &[usize], t: &Uuid| of(t).iter().filter_map(|i| Some((*sizes.get(*i)?, *i))).min();
    // Partitions with the fewest subscribers first.
    free.sort_by_key(|(t, p)| (of(t).len(), *t, *p));
    for p in free.drain(..) {
        if let Some((size, to)) = least(&sizes, &p.0) {
            set(&mut parts, &mut sizes, to, size + 1, |parts| parts.add(p));
        }
    }
    // Each move makes the sizes more even, so this ends.
    let mut has_moved = true;
    while std::mem::take(&mut has_moved) {
        for from in 0..parts.len() {
            let owned: Vec<(Uuid, i32)> = parts.get(from).into_iter().flat_map(Parts::all).collect();
            for p in owned {
                let has = sizes.get(from).copied().unwrap_or_default();
                let Some((size, to)) = least(&sizes, &p.0).filter(|(n, _)| n + 1 < has) else { continue };
                set(&mut parts, &mut sizes, from, has - 1, |parts| parts.remove(p));
                set(&mut parts, &mut sizes, to, size + 1, |parts| parts.add(p));
                has_moved = true;
            }
        }
    }
    *out = members.into_iter().zip(parts).collect();
}

fn set(parts: &mut [Parts], sizes: &mut [usize], i: usize, size: usize, change: impl FnOnce(&mut Parts)) {
    if let (Some(parts), Some(old)) = (parts.get_mut(i), sizes.get_mut(i)) {
        change(parts);
        *old = size;
    }
}

#[cfg(test)]
#[path = "assign_test.rs"]
mod tests;
