//! Decodes Avro's binary encoding.

use super::{Avro, Kind, Node};
use crate::DEPTH_MAX;
use crate::frame::{array, take, varint, zigzag};
use crate::logical::Logical;
use crate::schema::Root;
use crate::tape::{Cell, Children, Fault, Tape};

struct Reader<'a> {
    avro: &'a Avro,
    bytes: &'a [u8],
    tape: &'a mut Tape,
}

pub fn value(avro: &Avro, root: Root, bytes: &[u8], tape: &mut Tape) -> Result<(), Fault> {
    if root.is_bare {
        return tape.binary(avro.node(root.wire).logical, bytes).map(|cell| tape.set(0, cell));
    }
    let mut r = Reader { avro, bytes, tape };
    let cell = r.cell(root.wire, 0)?;
    r.tape.set(0, cell);
    if r.bytes.is_empty() { Ok(()) } else { Err("bytes follow its end") }
}

impl<'a> Reader<'a> {
    #[inline]
    fn long(&mut self) -> Result<i64, Fault> {
        varint(&mut self.bytes).map(zigzag)
    }

    #[inline]
    fn count(&mut self) -> Result<usize, Fault> {
        usize::try_from(self.long()?).map_err(|_| "a length or an index is negative")
    }

    #[inline]
    fn sized(&mut self) -> Result<&'a [u8], Fault> {
        let len = self.count()?;
        take(&mut self.bytes, len)
    }

    /// Reads a field into its place, which is null. The usual types go there directly, because a returned cell is slow to copy.
    #[inline(always)]
    fn field(&mut self, id: u32, at: u32, depth: usize) -> Result<(), Fault> {
        let (whole, mut node) = (self.bytes, self.avro.node(id));
        if let (Kind::Union(branches), Some(_), [index @ (0 | 2), rest @ ..]) = (&node.kind, node.null, whole)
            && let [first, second] = branches[..]
        {
            (node, self.bytes) = (self.avro.node(if *index == 0 { first } else { second }), rest);
        }
        match (&node.kind, node.logical) {
            (Kind::Null, _) => Ok(()),
            (Kind::Long, Logical::Plain) => self.long().map(|v| self.tape.set(at, Cell::Int(v))),
            (Kind::String, Logical::Plain) => {
                let bytes = self.sized()?;
                self.tape.keep_utf8(bytes).map(|cell| self.tape.set(at, cell))
            }
            _ => {
                self.bytes = whole;
                self.cell(id, depth).map(|cell| self.tape.set(at, cell))
            }
        }
    }

    #[inline(always)]
    fn cell(&mut self, id: u32, depth: usize) -> Result<Cell, Fault> {
        let mut node = self.avro.node(id);
        let mut id = id;
        if let Kind::Union(branches) = &node.kind {
            let index = self.count()?;
            let branch = *branches.get(index).ok_or("a union has no such branch")?;
            let others = branches.len() - usize::from(node.null.is_some());
            if others > 1 && node.null != Some(index) {
                let place = index - usize::from(node.null.is_some_and(|null| null < index));
                return self.branch((id, others), (branch, place), depth);
            }
            (id, node) = (branch, self.avro.node(branch));
        }
        match &node.kind {
            Kind::Null => Ok(Cell::Null),
            Kind::Int | Kind::Long => match self.long()? {
                v if matches!(node.kind, Kind::Int) && i32::try_from(v).is_err() => {
                    Err("an int has more than 32 bits")
                }
                v => self.tape.integer(node.logical, v),
            },
            Kind::Double => Ok(Cell::Double(f64::from_le_bytes(array(&mut self.bytes)?))),
            Kind::String => self.sized().and_then(|bytes| self.tape.string(node.logical, bytes)),
            _ => self.other(id, node, depth),
        }
    }

    /// A union of several types is a struct, of which one field is set.
    #[inline(never)]
    fn branch(
        &mut self,
        (union, fields): (u32, usize),
        (branch, place): (u32, usize),
        depth: usize,
    ) -> Result<Cell, Fault> {
        let (first, cell) = (self.tape.reserve(fields)?, self.cell(branch, depth + 1)?);
        self.tape.set(first + place as u32, cell);
        Ok(Cell::Struct(union, first))
    }

    #[inline(never)]
    fn other(&mut self, id: u32, node: &Node, depth: usize) -> Result<Cell, Fault> {
        match &node.kind {
            _ if depth > DEPTH_MAX => Err("it is nested too deeply"),
            Kind::Boolean => match array(&mut self.bytes)? {
                [b @ (0 | 1)] => Ok(Cell::Bool(b == 1)),
                _ => Err("a boolean is neither 0 nor 1"),
            },
            Kind::Float => Ok(Cell::Float(f32::from_le_bytes(array(&mut self.bytes)?))),
            Kind::Bytes => self.sized().and_then(|bytes| self.tape.binary(node.logical, bytes)),
            Kind::Fixed(size) => {
                take(&mut self.bytes, *size).and_then(|bytes| self.tape.binary(node.logical, bytes))
            }
            Kind::Enum(symbols, _) => {
                let index = self.count()?;
                self.tape.keep_text(symbols.get(index).ok_or("an enum has no such symbol")?)
            }
            Kind::Record(fields) if fields.is_empty() => Ok(Cell::Bool(true)),
            Kind::Record(fields) => {
                let first = self.tape.reserve(fields.len())?;
                for (field, at) in fields.iter().zip(first..) {
                    self.field(field.node, at, depth + 1)?;
                }
                match node.logical {
                    Logical::VariableDecimal => {
                        self.tape.variable_decimal(self.tape.get(first), self.tape.get(first + 1))
                    }
                    _ => Ok(Cell::Struct(id, first)),
                }
            }
            Kind::Array(items) => self.blocks(*items, false, depth).map(Cell::List),
            Kind::Map(values) => {
                self.blocks(*values, true, depth).and_then(|children| self.tape.map(children))
            }
            _ => Err("a union is in a union"),
        }
    }

    fn blocks(&mut self, node: u32, has_keys: bool, depth: usize) -> Result<Children, Fault> {
        let mut children = Children::default();
        loop {
            let count = self.long()?;
            if count == 0 {
                return Ok(children);
            }
            // The block's size follows a negative count.
            if count < 0 {
                self.count()?;
            }
            for _ in 0..count.unsigned_abs() {
                if has_keys {
                    let key = self.sized().and_then(|bytes| self.tape.keep_utf8(bytes))?;
                    self.tape.append(&mut children, key)?;
                }
                let cell = self.cell(node, depth + 1)?;
                self.tape.append(&mut children, cell)?;
            }
        }
    }
}
