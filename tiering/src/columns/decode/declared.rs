//! Puts a value that was decoded by its schema into the columns of its fields.
//!
//! Invariants:
//! - What a column gets depends on the value and on that column alone, so a fill and `verify` get it again.
//! - A column of another type than the field's gets the value as if it were JSON.
//! - A value makes at most `CELLS_A_BYTE` cells for each of its bytes, however many columns its lists have.
//!
//! Called by `framed`.

use super::json::{Decoder, scalar};
use super::scan::Scanner;
use crate::columns::declare::{kind_of, lone_key};
use crate::columns::framing::Side;
use crate::columns::kind::Kind;
use crate::columns::observed::Used;
use crate::columns::path::{ELEMENT, KEY, OF_KEY, VALUE};
use crate::columns::slots::Fit;
use crate::columns::tree::{NONE, ROOT};
use crate::columns::value::Value;
use schemas::tape::{Cell, Tape};
use schemas::types::{Type, TypeId, Types};

const CELLS_A_BYTE: usize = 64;
const CELLS_FREE: usize = 256;

/// The columns for one place in a schema.
#[derive(Default)]
pub(super) struct Step {
    node: u32,
    /// The slot of the only column, if that has the field's own type.
    only: Option<u32>,
    /// The slots that take the value as a whole, each with whether it has the field's own type.
    slots: Vec<(u32, bool)>,
    /// The slots of structs, lists and maps, with the steps of their fields, of their element, or of their key and value.
    containers: Vec<(u32, Vec<(u32, Step)>)>,
    /// The fields that have columns outside of containers, each with its index.
    flat: Vec<(u32, Step)>,
    is_json: bool,
    /// Every part of the value has a column.
    pub is_complete: bool,
}

impl Step {
    fn is_empty(&self) -> bool {
        self.slots.is_empty() && self.containers.is_empty() && self.flat.is_empty()
    }
}

/// One value on its way into the columns.
pub(super) struct Placing<'a> {
    tape: &'a Tape,
    types: &'a Types,
    text: &'a mut String,
    cells_left: usize,
    /// The columns have all that the tape has, and JSON can say it.
    pub is_exact: bool,
}

impl<'a> Placing<'a> {
    /// `text` is scratch memory, and `bytes` the size of the value.
    pub fn new(tape: &'a Tape, types: &'a Types, text: &'a mut String, bytes: usize) -> Placing<'a> {
        Placing { tape, types, text, cells_left: CELLS_FREE + bytes * CELLS_A_BYTE, is_exact: !tape.is_lossy }
    }
}

impl Decoder {
    /// The step of a whole key or value.
    pub(super) fn plan(&self, used: &Used) -> Step {
        let (types, node) = (
            used.schema.types(),
            if used.side == Side::Key { self.tree.known(ROOT, OF_KEY) } else { Some(ROOT) },
        );
        match types.get(used.root) {
            Type::Struct(_) => self.step(types, node, used.root, true),
            ty => self.step(
                types,
                node.and_then(|node| self.tree.known(node, lone_key(used.side, ty))),
                used.root,
                true,
            ),
        }
    }

    /// The steps of those fields that have columns below `node`, and whether they are complete.
    fn fields_below(&self, types: &Types, node: u32, ty: TypeId, is_outer: bool) -> (Vec<(u32, Step)>, bool) {
        let step = |f: &schemas::types::Field| {
            self.step(types, self.tree.known(node, &f.name).filter(|_| f.name != OF_KEY), f.ty, is_outer)
        };
        let mut all = Vec::from_iter((0..).zip(types.fields(ty).iter().map(step)));
        let is_complete = all.iter().all(|(_, step)| step.is_complete);
        all.retain(|(_, step)| !step.is_empty());
        (all, is_complete)
    }

    fn step(&self, types: &Types, node: Option<u32>, ty: TypeId, is_outer: bool) -> Step {
        let Some((node, n)) = node.and_then(|node| Some((node, self.tree.get(node)?))) else {
            return Step::default();
        };
        let (own, is_json) = (kind_of(types.get(ty)), *types.get(ty) == Type::Json);
        let mut step = Step { node, is_json, ..Step::default() };
        for (slot, s) in
            n.slots.iter().chain([&n.whole]).filter_map(|slot| Some((*slot, self.slots.get(*slot as usize)?)))
        {
            let inside = n
                .containers
                .iter()
                .find(|(of, _)| *of == slot && s.target.kind == own)
                .map(|(_, inside)| *inside);
            let child =
                |key, ty| self.step(types, inside.and_then(|inside| self.tree.known(inside, key)), ty, false);
            let (children, is_complete) = match (inside, types.get(ty)) {
                (Some(inside), Type::Struct(_)) => self.fields_below(types, inside, ty, false),
                (Some(_), Type::List(ty) | Type::Map(ty)) => {
                    let values = child(if own == Kind::List { ELEMENT } else { VALUE }, *ty);
                    let keys =
                        inside.and_then(|inside| self.tree.known(inside, KEY)).filter(|_| own == Kind::Map);
                    let keys = keys.and_then(|node| {
                        Some(Step { only: Some(*self.tree.get(node)?.slots.first()?), ..Step::default() })
                    });
                    let is_complete = values.is_complete;
                    (Vec::from_iter((0..).zip(keys.into_iter().chain([values]))), is_complete)
                }
                _ => {
                    let is_own = !is_json
                        && !s.is_watched()
                        && (s.target.kind == own || (s.target.kind, own) == (Kind::Long, Kind::Int));
                    step.slots.push((slot, is_own));
                    step.is_complete |= !s.is_replaced;
                    continue;
                }
            };
            step.is_complete |= is_complete && !s.is_replaced;
            step.containers.push((slot, children));
        }
        if is_outer && own == Kind::Struct {
            let (flat, is_complete) = self.fields_below(types, node, ty, true);
            (step.flat, step.is_complete) = (flat, step.is_complete || is_complete);
        }
        if let ([(slot, true)], [], []) = (&step.slots[..], &step.containers[..], &step.flat[..]) {
            step.only = Some(*slot);
        }
        step
    }

    /// Gives the value at a place of the tape to its columns.
    #[inline(always)]
    pub(super) fn put(&mut self, p: &mut Placing<'_>, step: &Step, at: u32, row: usize) {
        let cell = p.tape.get(at);
        // Without a closure, which would not be inlined.
        if let Some(s) = step.only.and_then(|slot| self.slots.get_mut(slot as usize))
            && s.set_cell(row, cell, p.tape)
        {
            return;
        }
        if !matches!(cell, Cell::Null) {
            self.put_apart(p, step, cell, row);
        }
    }

    #[inline(never)]
    fn put_apart(&mut self, p: &mut Placing<'_>, step: &Step, cell: Cell, row: usize) {
        for (slot, is_own) in &step.slots {
            if !(*is_own && self.slots.get_mut(*slot as usize).is_some_and(|s| s.set_cell(row, cell, p.tape)))
            {
                self.convert(p, step, *slot, cell, row);
            }
        }
        step.containers
            .iter()
            .for_each(|(slot, children)| self.put_children(p, (*slot, children), cell, row));
        if let Cell::Struct(_, first) = cell {
            step.flat.iter().for_each(|(index, step)| self.put(p, step, first + index, row));
        }
    }

    fn put_children(
        &mut self,
        p: &mut Placing<'_>,
        (slot, children): (u32, &[(u32, Step)]),
        cell: Cell,
        row: usize,
    ) {
        let Some(s) = self.slots.get_mut(slot as usize) else { return };
        let (width, first, tape) = (s.width, s.spans().map_or(0, |spans| spans.begin(row)), p.tape);
        let count = match cell {
            Cell::Struct(_, at) => {
                children.iter().for_each(|(index, step)| self.put(p, step, at + index, row));
                0
            }
            Cell::List(all) | Cell::Map(all) => {
                let count = all.count as usize / children.len().max(1);
                // Two elements are free, as in JSON, however wide they are.
                let Some(left) = p.cells_left.checked_sub(count.saturating_sub(2) * width) else {
                    p.is_exact = false;
                    return self.explain(slot, "it has too many elements that are nearly empty");
                };
                p.cells_left = left;
                for ((n, at), (_, step)) in tape.places(all).enumerate().zip(children.iter().cycle()) {
                    self.put(p, step, at, first + n / children.len());
                }
                count
            }
            _ => return,
        };
        self.slots
            .get_mut(slot as usize)
            .and_then(|s| s.spans())
            .into_iter()
            .for_each(|spans| spans.set(row, count));
    }

    /// Gives a value to a column that is not of its type.
    #[cold]
    fn convert(&mut self, p: &mut Placing<'_>, step: &Step, slot: u32, cell: Cell, row: usize) {
        let Some(s) = self.slots.get_mut(slot as usize) else { return };
        let (kind, is_replaced, is_asked) = (s.target.kind, s.is_replaced, s.is_asked());
        let is_container = matches!(cell, Cell::Struct(..) | Cell::List(_) | Cell::Map(_));
        let odd = match cell {
            Cell::Float(v) => Some(f64::from(v)),
            Cell::Double(v) => Some(v),
            _ => None,
        }
        .filter(|v| !v.is_finite());
        p.text.clear();
        let mut why = match (cell, odd) {
            (Cell::Text(span), _) if kind == Kind::Binary && !is_asked => {
                s.set_cell(row, Cell::Bytes(span), p.tape);
                return;
            }
            (_, Some(v)) if s.set_odd(row, v) => return p.is_exact = false,
            (Cell::Unfit(why), _) => Some(why.to_string()),
            _ if is_container || step.is_json => {
                p.tape.write_json(p.types, cell, p.text).err().map(String::from)
            }
            _ => {
                p.tape.write_text(cell, p.text);
                None
            }
        };
        let value = match cell {
            Cell::Unfit(_) => None,
            _ if is_container || step.is_json => Some(Value::Json(p.text)),
            Cell::Bool(_) | Cell::Int(_) | Cell::Decimal(..) | Cell::Float(_) | Cell::Double(_) => {
                scalar(&mut Scanner::new(p.text)).ok().flatten()
            }
            _ => Some(Value::Plain(p.text)),
        };
        if let Some(value) = value {
            match if kind.is_container() { Fit::No } else { s.set(row, value) } {
                Fit::Exact => {}
                Fit::Null => p.is_exact = false,
                Fit::Near => why = Some(s.target.doubt(value)),
                Fit::No => {
                    why = Some(value.refusal(Some(kind)));
                    if !is_asked
                        && self.tree.get(step.node).is_some_and(|n| n.plain == slot && n.text == NONE)
                    {
                        self.note(step.node, self.sort(value));
                    }
                }
            }
            self.watch(slot, value);
        }
        if let Some(why) = why.filter(|_| !is_replaced) {
            p.is_exact = false;
            self.explain(slot, &why);
        }
    }
}
