//! Decodes arrays and objects into lists, maps and structs, and surveys those that have no such column yet.
//!
//! A *slot* builds one column, and a *node* is a path of keys in the decoder's tree; `NONE` stands for neither. A container's
//! children are below an extra node, the *step* into it, whose key is reserved. A node's `level` counts the containers around it.
//! `note_unfit` counts a value without a column, for inference. A *reason* is a text in the row's `kafka_error`.
//!
//! A value's *sort* is its class for inference, such as integer or text. `place` gives a value to the columns of its
//! path, and says whether one took it. `NOT_COVERED` says that no column holds a whole object around the value. The
//! *undo log* lists what the current record has set and counted, so that it can be taken back.
//!
//! Invariants:
//! - Each container column reads its value by itself, and its children are decoded like the keys of a record.
//! - A survey only counts: it changes no cell and gives no reason, so `verify` needs no `lake.nesting`.
//! - A value makes at most `CELLS_PER_BYTE` cells for each of its bytes, however many fields its structs have.
//!
//! Called by `object`.

use super::escapes;
use super::json::{RecordDecoder, RowEvent};
use super::object::{read_json_text, read_scalar};
use super::place::NOT_COVERED;
use super::scan::{self, JsonScanner, SyntaxError};
use crate::columns::kind::{ColumnKind, Nesting};
use crate::columns::list::DEPTH_MAX;
use crate::columns::observed::ValueSort;
use crate::columns::path::{self, ELEMENT, IN_ARRAY, IN_OBJECT, KEY, LEVELS_MAX, VALUE};
use crate::columns::tree::{ContainerSlot, KeyNode, NONE};
use crate::columns::value::ScannedValue;
use std::collections::BTreeMap;

const CELLS_PER_BYTE: usize = 16;
/// The first records of a decoder, in which objects that have a column as a whole are searched for keys that repeat.
const SAMPLED_RECORDS: u64 = 32;

/// Goes through the array or object that begins here. `read_item` must consume one element, or one key with its value.
fn for_each_item<'a>(
    scanner: &mut JsonScanner<'a>,
    mut read_item: impl FnMut(&mut JsonScanner<'a>) -> Result<(), SyntaxError>,
) -> Result<(), SyntaxError> {
    let is_array = scanner.peek() == b'[';
    let closing = if is_array { b']' } else { b'}' };
    scanner.at += 1;

    while scanner.peek_token() != closing {
        read_item(scanner)?;
        match scanner.peek_token() {
            b',' => scanner.at += 1,
            byte if byte == closing => break,
            _ => return Err(if is_array { scan::NO_COMMA_ARRAY } else { scan::NO_COMMA }),
        }
        if scanner.peek_token() == closing {
            return Err(scan::NO_VALUE);
        }
    }

    scanner.at += 1;
    Ok(())
}

/// Reads and unescapes a key, and moves on to its value.
fn read_key(scanner: &mut JsonScanner<'_>) -> Result<String, SyntaxError> {
    scanner.expect_token(b'"', scan::NO_KEY)?;
    let span = scanner.read_string()?.span;
    let mut key = Vec::new();
    escapes::unescape(scanner.bytes_of(span), &mut key);

    scanner.expect_token(b':', scan::NO_COLON)?;
    scanner.skip_spaces();
    Ok(String::from_utf8(key).unwrap_or_default())
}

/// Where the next children of a list or map go.
#[derive(Clone, Copy)]
struct ChildRows {
    /// The node of the step into the container.
    inside: u32,
    first_row: usize,
    /// Children beyond this number are only counted.
    count_max: usize,
    /// The number of objects and arrays around the container.
    depth: u32,
}

struct DecodedChildren {
    count: usize,
    /// Columns took all of every child.
    is_exact: bool,
}

/// What the container columns of a path made of an array or an object.
#[derive(Default)]
struct ContainerMatch {
    /// Some column has the value's shape: a list for an array, a struct or a map for an object.
    has_column: bool,
    /// The path's main column is among those.
    has_plain_column: bool,
    /// One of those took all of the value.
    is_exact: bool,
}

impl RecordDecoder {
    /// Decodes the array or object that begins here into every column of its path. True if columns took all of it, or if it
    /// `is_covered` by a column that holds a whole object around it.
    pub(super) fn decode_container(
        &mut self,
        scanner: &mut JsonScanner<'_>,
        node_id: u32,
        depth: u32,
        is_covered: bool,
    ) -> Result<bool, SyntaxError> {
        let start = scanner.at;
        let is_array = scanner.peek() == b'[';
        let matched = self.fill_matching_containers(scanner, node_id, depth)?;

        let Some(node) = self.tree.get(node_id) else {
            scanner.skip_value(depth)?;
            return Ok(false);
        };
        // Nothing else wants the value: no flattened key below it has a column (`carries`), and none takes it as JSON (`whole`).
        let has_single_column = node.slots.len() == 1 && !node.carries && node.whole == NONE;
        if matched.has_column && has_single_column {
            return Ok(is_covered || matched.is_exact);
        }

        let is_in_container = node.level > 0;
        let has_string_column = node.has_string;
        let has_columns = !node.slots.is_empty();
        if self.should_survey(node, is_array, depth) {
            self.survey(scanner, node_id, depth)?;
            if is_in_container && !has_columns {
                return Ok(false);
            }
        }

        // Read the value again for the columns that are no containers. Only an object outside of containers is
        // flattened into a column for each key, down to `DEPTH_MAX` keys. All else is offered as JSON text.
        scanner.at = start;
        let is_taken = if is_in_container || is_array || depth as usize >= DEPTH_MAX {
            let value = read_json_text(scanner, depth)?;
            self.place(node_id, value, is_covered)
        } else {
            self.decode_flattened_object(scanner, node_id, depth, is_covered || matched.has_plain_column)?
        };

        let is_complete = if matched.has_column { matched.is_exact || has_string_column } else { is_taken };
        Ok(is_covered || is_complete)
    }

    /// Reads the next value once for each container column of its shape. If there is none, the scanner does not move.
    #[inline]
    fn fill_matching_containers(
        &mut self,
        scanner: &mut JsonScanner<'_>,
        node_id: u32,
        depth: u32,
    ) -> Result<ContainerMatch, SyntaxError> {
        let start = scanner.at;
        let is_array = scanner.peek() == b'[';

        let mut matched = ContainerMatch::default();
        let mut position = 0;
        while let Some(node) = self.tree.get(node_id)
            && let Some(&ContainerSlot { slot: slot_id, inside }) = node.containers.get(position)
        {
            if let Some(slot) = self.slots.get(slot_id as usize)
                && (slot.target.kind == ColumnKind::List) == is_array
            {
                scanner.at = start;
                matched.has_column = true;
                matched.has_plain_column |= node.plain == slot_id;
                matched.is_exact |= self.fill_container(scanner, slot_id, inside, depth)?;
            }
            position += 1;
        }
        Ok(matched)
    }

    /// Whether inference may give this path a container column, and so needs to know what its values hold.
    fn should_survey(&self, node: &KeyNode, is_array: bool, depth: u32) -> bool {
        // `is_asked`: the user named the type. `may_nest`: the path has at most string columns that may give way to a container.
        // `whole`: the column that holds its objects as JSON text.
        if !node.containers.is_empty() || node.is_asked || node.level >= LEVELS_MAX {
            return false;
        }
        if node.level > 0 {
            return node.may_nest;
        }
        // `lake.nesting`: `Lists` adds a list beside each array's JSON text, and `Nested` also makes structs and maps.
        match self.nesting {
            Nesting::Flat => false,
            Nesting::Lists => is_array && node.has_string,
            Nesting::Nested => depth == 1 && node.may_nest && node.whole == NONE,
        }
    }

    /// Counts what is in an array or an object, by decoding it below a node that has no columns.
    fn survey(&mut self, scanner: &mut JsonScanner<'_>, node_id: u32, depth: u32) -> Result<(), SyntaxError> {
        let is_array = scanner.peek() == b'[';
        self.note_unfit(node_id, if is_array { ValueSort::Array } else { ValueSort::Struct });

        let inside = self.tree.child(node_id, if is_array { IN_ARRAY } else { IN_OBJECT });
        if inside == NONE {
            scanner.skip_value(depth)?;
        } else if is_array {
            self.decode_list(scanner, ChildRows { inside, first_row: 0, count_max: usize::MAX, depth })?;
        } else {
            self.decode_struct(scanner, inside, depth)?;
        }
        Ok(())
    }

    /// Reads the next value into one container column, whose children are below the node `inside`. True if it took all of it.
    fn fill_container(
        &mut self,
        scanner: &mut JsonScanner<'_>,
        slot_id: u32,
        inside: u32,
        depth: u32,
    ) -> Result<bool, SyntaxError> {
        let row = self.row;
        let log_from = self.undo_log.len();
        let Some(slot) = self.slots.get_mut(slot_id as usize) else { return Err(scan::NO_VALUE) };
        let kind = slot.target.kind;
        let cells_per_child = slot.width;
        // The spans are the container's Arrow offsets and nulls. `begin` returns the row of this value's first child.
        let first_row = slot.spans().map_or(0, |spans| spans.begin(row));

        // An element has at least two bytes with its comma, so narrow ones need no counting.
        let mut count_max = usize::MAX;
        if cells_per_child > 2 * CELLS_PER_BYTE && kind != ColumnKind::Struct {
            let (span, _) = scanner.skip_value(depth)?;
            count_max = 2 + (span.to - span.from) * CELLS_PER_BYTE / cells_per_child;
            scanner.at = span.from;
        }

        let rows = ChildRows { inside, first_row, count_max, depth };
        let children = match kind {
            ColumnKind::List => self.decode_list(scanner, rows)?,
            ColumnKind::Map => self.decode_map(scanner, rows)?,
            _ => DecodedChildren { count: 0, is_exact: self.decode_struct(scanner, inside, depth)? },
        };
        if kind == ColumnKind::Struct && !children.is_exact {
            self.note_keys_without_field(inside, log_from);
        }
        if children.count > count_max {
            self.undo(log_from..self.undo_log.len());
            self.add_column_reason(slot_id, "it has too many elements that are nearly empty");
            return Ok(false);
        }

        if let Some(spans) = self.slots.get_mut(slot_id as usize).and_then(|slot| slot.spans()) {
            spans.set(row, children.count);
            self.undo_log.push(RowEvent::Set { slot: slot_id, row: row as u32 });
            // This notes only that the column has had a value, so the text does not matter.
            self.note_new_sort(slot_id, ScannedValue::Json(""));
        }
        Ok(children.is_exact)
    }

    /// Counts an object that has keys for which its struct has no field, because a map may fit better. The object's events
    /// begin at `log_from`.
    fn note_keys_without_field(&mut self, inside: u32, log_from: usize) {
        let events = self.undo_log.get(log_from..).unwrap_or_default();
        let is_key_without_field = |event: &RowEvent| {
            let RowEvent::Unfit { node, .. } = *event else { return false };
            self.tree.get(node).is_some_and(|node| node.parent == inside && node.slots.is_empty())
        };

        if events.iter().any(is_key_without_field) {
            // At a step, `Object` counts the objects with some new keys, and `Struct` those with only new ones.
            let has_set_field = events.iter().any(RowEvent::is_set);
            self.note_unfit(inside, if has_set_field { ValueSort::Object } else { ValueSort::Struct });
        }
    }

    /// Decodes the object that begins here into the fields below the node `inside`. True if they took all of it.
    fn decode_struct(
        &mut self,
        scanner: &mut JsonScanner<'_>,
        inside: u32,
        depth: u32,
    ) -> Result<bool, SyntaxError> {
        let untracked_before = self.untracked;
        scanner.at += 1;
        let is_empty = scanner.peek_token() == b'}';
        let is_exact = self.decode_members(scanner, inside, depth, NOT_COVERED)? || is_empty;

        // `untracked` counts values whose key got no node, because the tree is full or the key too long. They are
        // charged to this struct, as `Text` at its step, and not to the whole batch.
        if self.untracked > untracked_before {
            self.note_unfit(inside, ValueSort::Text);
        }
        self.untracked = untracked_before;
        Ok(is_exact)
    }

    /// Decodes the next value into this row of a list's or map's children. True if columns took all of it.
    fn decode_child(
        &mut self,
        scanner: &mut JsonScanner<'_>,
        node_id: u32,
        row: usize,
        depth: u32,
    ) -> Result<bool, SyntaxError> {
        if node_id == NONE {
            scanner.skip_value(depth + 1)?;
            return Ok(false);
        }

        // With a stamp of its own, the child's keys are not taken for duplicates of the previous child's.
        self.last_stamp += 1;
        let outer_stamp = std::mem::replace(&mut self.stamp, self.last_stamp);
        let outer_row = std::mem::replace(&mut self.row, row);
        let result = self.decode_value(scanner, node_id, depth + 1, NOT_COVERED);
        self.row = outer_row;
        self.stamp = outer_stamp;
        result
    }

    /// Decodes the array that begins here into the elements of a list.
    fn decode_list(
        &mut self,
        scanner: &mut JsonScanner<'_>,
        rows: ChildRows,
    ) -> Result<DecodedChildren, SyntaxError> {
        let element_node = self.tree.child(rows.inside, ELEMENT);
        let mut count = 0;
        let mut is_exact = true;
        for_each_item(scanner, |scanner| {
            let node_id = if count < rows.count_max { element_node } else { NONE };
            is_exact &= self.decode_child(scanner, node_id, rows.first_row + count, rows.depth)?;
            count += 1;
            Ok(())
        })?;
        Ok(DecodedChildren { count, is_exact })
    }

    /// Decodes the object that begins here into the entries of a map.
    fn decode_map(
        &mut self,
        scanner: &mut JsonScanner<'_>,
        rows: ChildRows,
    ) -> Result<DecodedChildren, SyntaxError> {
        // A first pass finds the last value of each key, because engines refuse a map that has a key twice.
        let mut value_starts = BTreeMap::new();
        for_each_item(scanner, |scanner| {
            let key = read_key(scanner)?;
            value_starts.insert(key, scanner.at);
            scanner.skip_value(rows.depth + 1)?;
            Ok(())
        })?;
        let end = scanner.at;
        let mut entries: Vec<(String, usize)> = value_starts.into_iter().collect();
        entries.sort_unstable_by_key(|(_, value_start)| *value_start);

        let key_node = self.tree.child(rows.inside, KEY);
        let value_node = self.tree.child(rows.inside, VALUE);
        let mut is_exact = true;
        for ((key, value_start), row) in entries.iter().take(rows.count_max).zip(rows.first_row..) {
            let outer_row = std::mem::replace(&mut self.row, row);
            self.place(key_node, ScannedValue::Plain(key), NOT_COVERED);
            self.row = outer_row;

            scanner.at = *value_start;
            is_exact &= self.decode_child(scanner, value_node, row, rows.depth)?;
        }

        scanner.at = end;
        Ok(DecodedChildren { count: entries.len(), is_exact })
    }

    /// Counts the keys of an object that an inferred column takes as a whole, if this record is in the sample.
    pub(super) fn sample_keys(&mut self, text: &str, slot_id: u32, node_id: u32, depth: u32) {
        // A column is asked if the user named it.
        let is_inferred = self.slots.get(slot_id as usize).is_some_and(|slot| !slot.is_asked());
        if self.is_inferring && is_inferred && self.records_seen <= SAMPLED_RECORDS {
            // The text was scanned before, so it has no syntax error.
            let _ = self.note_keys(&mut JsonScanner::new(text), node_id, depth);
        }
    }

    /// Notes for inference the object that begins here and, recursively, its keys that have no column.
    fn note_keys(
        &mut self,
        scanner: &mut JsonScanner<'_>,
        node_id: u32,
        depth: u32,
    ) -> Result<(), SyntaxError> {
        self.note_unfit(node_id, ValueSort::Object);
        for_each_item(scanner, |scanner| {
            let key = read_key(scanner)?;
            // With `true` the node counts against the bound for containers, so that it crowds out no key that needs a column.
            let child = if path::is_step(&key) { NONE } else { self.tree.child_of(node_id, &key, true) };
            let lacks_column = self.tree.get(child).is_some_and(|node| node.slots.is_empty());

            let value = match scanner.peek() {
                b'{' if lacks_column && depth as usize + 1 < DEPTH_MAX => {
                    return self.note_keys(scanner, child, depth + 1);
                }
                b'{' | b'[' => Some(read_json_text(scanner, depth + 1)?),
                _ => read_scalar(scanner)?,
            };
            if lacks_column && let Some(value) = value {
                self.note_unfit(child, self.sort_of(value));
            }
            Ok(())
        })
    }
}
