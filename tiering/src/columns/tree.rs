//! A tree of keys: the paths of the columns and, during a batch, the paths seen without a column.
//!
//! Invariants:
//! - Node 0 is the outermost object.
//! - The children of a node are sorted by key.
//! - New keys are bounded, so that no value can make the tree large: a node has at most `CHILDREN_MAX` + `COLUMNS_MAX` children,
//!   a batch adds at most `NODES_MAX` nodes and as many inside containers, and a key has at most `KEY_MAX` bytes.
//! - Each node remembers the key that followed it last, which nearly always follows it again.
//!
//! Called by the decoders.

use super::decode::lead::Lead;
use super::kind::{Kind, Nesting};
use super::list::{COLUMNS_MAX, Column, DEPTH_MAX, EVERY_KEY, Role};
use super::observed::{Counts, Observed, Seen, Sort};
use super::path;

pub const NODES_MAX: usize = 8_192;
pub const CHILDREN_MAX: usize = 1_024;
pub const KEY_MAX: usize = 512;
pub const ROOT: u32 = 0;
pub const NONE: u32 = u32::MAX;

#[derive(Clone)]
pub struct Node {
    pub key: Box<str>,
    /// The key is written without escapes.
    pub is_plain: bool,
    pub lead: Lead,
    pub depth: u32,
    pub parent: u32,
    /// Columns of this path, in order.
    pub slots: Vec<u32>,
    /// The slot of the column that has, or will have, the path's name, or `NONE`. `text` is the same for the text column.
    pub plain: u32,
    /// The plain one, if it is the only one.
    pub only: u32,
    pub text: u32,
    /// Some column here is a string: it takes objects, too.
    pub has_string: bool,
    /// The user named the plain column's type, or the path has only named columns: nothing is inferred from its values.
    pub is_asked: bool,
    /// How many containers are around it.
    pub level: usize,
    /// The slots of its structs, lists and maps, each with the node of the step into it.
    pub containers: Vec<(u32, u32)>,
    /// Its plain column, if any, may give way to a container: inside another one, or under `Nesting::Nested`.
    pub may_nest: bool,
    /// The column that takes the whole object, or `NONE`.
    pub whole: u32,
    /// Some path below has a column.
    pub carries: bool,
    children: Vec<u32>,
    /// The first key of the last object here.
    pub first: u32,
    /// The key that came after this one last time.
    pub next: u32,
    /// The row that had this key last.
    pub row: u64,
    /// The range of that row's undo log that belongs to this key.
    pub log: (u32, u32),
    /// Its place among that row's values without a column, or `NONE`.
    pub kept: u32,
    pub counts: Counts,
}

impl Node {
    fn new(key: &str, parent: u32, depth: u32, level: usize) -> Node {
        let is_plain = !key.bytes().any(|b| b < 0x20 || b == b'"' || b == b'\\');
        Node {
            key: key.into(),
            is_plain,
            lead: Lead::of(is_plain.then_some(key)),
            depth,
            parent,
            slots: Vec::new(),
            plain: NONE,
            only: NONE,
            text: NONE,
            has_string: false,
            is_asked: false,
            level,
            containers: Vec::new(),
            may_nest: true,
            whole: NONE,
            carries: false,
            children: Vec::new(),
            first: NONE,
            next: NONE,
            row: 0,
            log: (0, 0),
            kept: NONE,
            counts: Counts::default(),
        }
    }
}

#[derive(Clone)]
pub struct Tree {
    nodes: Vec<Node>,
    /// The number of nodes before the first batch.
    fixed: usize,
    /// How many of the later ones count against the bound for the insides of containers.
    inner: usize,
    /// Outside containers, keys without a column are not remembered.
    is_closed: bool,
}

impl Tree {
    /// Builds the tree of these columns. A column's slot is its index in the list.
    pub fn new(columns: &[Column]) -> Tree {
        let mut tree = Tree { nodes: vec![Node::new("", NONE, 0, 0)], fixed: 1, inner: 0, is_closed: false };
        let is_filled = |c: &Column| (1..=DEPTH_MAX).contains(&c.path.len()) || c.parent.is_some();
        let filled = || (0..).zip(columns).filter(|(_, c)| is_filled(c) && !c.is_retired);
        filled().for_each(|(slot, c)| tree.add_column(slot, c));
        // A name that the user gave matches dotted and nested keys, unless both are named.
        for (slot, c) in filled().filter(|(_, c)| c.is_asked && !c.is_inexact && c.parent.is_none()) {
            for path in path::spellings(&c.path) {
                if !filled().any(|(_, other)| other.is_asked && other.path == path) {
                    tree.add_at(slot, &Column { role: Role::Extra, ..c.clone() }, &path);
                }
            }
        }
        tree.fixed = tree.nodes.len();
        tree
    }

    /// From here on only the keys that lead to columns are looked at.
    pub fn close(&mut self) {
        self.is_closed = true;
    }

    /// The node of a path, made if it is not there.
    fn node(&mut self, keys: &[String]) -> u32 {
        keys.iter().fold(ROOT, |at, key| {
            if let Some(n) = self.get_mut(at) {
                n.carries |= !path::is_step(key);
            }
            self.find(at, key).unwrap_or_else(|place| self.insert(at, place, key))
        })
    }

    fn add_column(&mut self, slot: u32, column: &Column) {
        self.add_at(slot, column, &column.path);
    }

    fn add_at(&mut self, slot: u32, column: &Column, path: &[String]) {
        let is_whole = column.parent.is_none() && path.last().is_some_and(|k| k == EVERY_KEY);
        let at = self.node(if is_whole { path.get(..path.len() - 1).unwrap_or_default() } else { path });
        let step = || path::joined(&column.path, &[&path::inside(column.id)]);
        let inside = column.kind.is_container().then(|| (slot, self.node(&step())));
        let Some(n) = self.get_mut(at) else { return };
        match (is_whole, column.kind) {
            (false, kind) => {
                n.slots.push(slot);
                n.containers.extend(inside);
                n.has_string |= kind == Kind::String;
                let is_undecided = column.is_watched() && column.sorts.counts().deciding() == 0;
                n.may_nest &= kind == Kind::String
                    && (is_undecided || (column.parent.is_none() && column.nesting != Some(Nesting::Nested)));
                match column.role {
                    // An extra column that the user named does not fix the plain column's type.
                    Role::Plain => (n.plain, n.is_asked) = (slot, column.is_asked),
                    _ if n.plain == NONE => n.is_asked |= column.is_asked,
                    Role::Text | Role::Extra | Role::List => {}
                }
                if column.role == Role::Text {
                    n.text = slot;
                }
                n.only = if n.slots.len() == 1 { n.plain } else { NONE };
            }
            (true, Kind::String) if n.whole == NONE => n.whole = slot,
            (true, _) => {}
        }
    }

    #[inline]
    pub fn get(&self, at: u32) -> Option<&Node> {
        self.nodes.get(at as usize)
    }

    #[inline]
    pub fn get_mut(&mut self, at: u32) -> Option<&mut Node> {
        self.nodes.get_mut(at as usize)
    }

    /// The child with this key, or where among the children it belongs.
    fn find(&self, parent: u32, key: &str) -> Result<u32, usize> {
        let children = self.get(parent).map_or(&[][..], |n| n.children.as_slice());
        let by = |child: &u32| self.get(*child).map_or("", |n| &*n.key).cmp(key);
        children.binary_search_by(by).map(|i| children.get(i).copied().unwrap_or(NONE))
    }

    fn insert(&mut self, parent: u32, place: usize, key: &str) -> u32 {
        let id = self.nodes.len() as u32;
        let Some(n) = self.get_mut(parent) else { return NONE };
        n.children.insert(place.min(n.children.len()), id);
        let (depth, level) = (n.depth + 1, n.level + usize::from(path::is_step(key)));
        self.nodes.push(Node::new(key, parent, depth, level));
        id
    }

    /// The child with this key, if there is one.
    pub fn known(&self, parent: u32, key: &str) -> Option<u32> {
        self.find(parent, key).ok()
    }

    /// The child with this key, made if there is room, else `NONE`.
    pub fn child(&mut self, parent: u32, key: &str) -> u32 {
        let is_inner = path::is_step(key) || self.get(parent).is_some_and(|n| n.level > 0);
        self.child_of(parent, key, is_inner)
    }

    /// The same. With `is_inner` a new node counts against the other bound, so that it crowds out no key that needs a column.
    pub fn child_of(&mut self, parent: u32, key: &str, is_inner: bool) -> u32 {
        self.find(parent, key).unwrap_or_else(|place| {
            let siblings = self.get(parent).map_or(0, |n| n.children.len());
            let added = if is_inner { self.inner } else { self.nodes.len() - self.fixed - self.inner };
            let is_full = added >= NODES_MAX || siblings >= CHILDREN_MAX + COLUMNS_MAX;
            if is_full || key.len() > KEY_MAX || (self.is_closed && !is_inner) || parent == NONE {
                return NONE;
            }
            self.inner += usize::from(is_inner);
            self.insert(parent, place, key)
        })
    }

    /// Makes the current nodes the baseline for `has_grown` and `NODES_MAX`.
    pub fn fix(&mut self) {
        (self.fixed, self.inner) = (self.nodes.len(), 0);
    }

    /// The keys that lead to a node.
    pub fn path(&self, mut at: u32) -> Vec<String> {
        let mut keys = Vec::new();
        while let Some(n) = self.get(at).filter(|n| n.parent != NONE) {
            keys.push(n.key.to_string());
            at = n.parent;
        }
        keys.reverse();
        keys
    }

    pub fn count(&mut self, at: u32, sort: Sort) {
        if let Some(n) = self.get_mut(at) {
            n.counts.add(sort, 1);
        }
    }

    /// What was counted, in the order of first sight.
    pub fn observed(&self, untracked: u64) -> Observed {
        let seen = (0..).zip(&self.nodes).filter(|(_, n)| !n.counts.is_zero());
        let seen = seen.map(|(at, n)| Seen { path: self.path(at), counts: n.counts }).collect();
        Observed { seen, untracked, ..Observed::default() }
    }

    /// Whether paths were added during the batch.
    pub fn has_grown(&self) -> bool {
        self.nodes.len() > self.fixed
    }

    pub fn reset_counts(&mut self) {
        for n in &mut self.nodes {
            n.counts = Counts::default();
        }
    }
}
