//! Functions that make a changed copy of a `jsonb`. `FunctionTable` explains the signatures.
//!
//! All JSON here is text in the form that `json::canonical` gives, so parts are put together without being parsed.

use super::udf::check_result_size;
use super::{Call, FunctionTable, ok};
use crate::error::{Result, fail};
use crate::values::Value;
use crate::values::json::{self, Level};
use std::collections::BTreeMap;

pub(super) const ALL: FunctionTable = &[
    ("||(jsonb, jsonb) jsonb", |call| ok(concatenated(call.text(0), call.text(1)).text())),
    ("-(jsonb, text) jsonb", |call| without_keys(call.text(0), std::slice::from_ref(call.value(1)))),
    ("-(jsonb, text[]) jsonb", |call| without_keys(call.text(0), call.elements(1))),
    ("-(jsonb, int8) jsonb", |call| match Node::of(call.text(0)) {
        array @ Node::Array(_) => ok(edited(array, &[call.int(1).to_string().into()], Edit::Remove)?),
        _ => fail!(BAD_ARGUMENT, "only from an array can an element be deleted by its index"),
    }),
    ("#-(jsonb, text[]) jsonb", |call| edit_at_path(call, Edit::Remove)),
    ("jsonb_set(jsonb, text[], jsonb, bool?) jsonb", |call| {
        edit_at_path(call, Edit::Set { value: call.text(2), may_add: *call.value(3) != Value::Bool(false) })
    }),
    ("jsonb_insert(jsonb, text[], jsonb, bool?) jsonb", |call| {
        edit_at_path(
            call,
            Edit::Insert { value: call.text(2), is_after: *call.value(3) == Value::Bool(true) },
        )
    }),
    ("jsonb_strip_nulls|json_strip_nulls(jsonb) jsonb", |call| ok(without_nulls(call.text(0)))),
    ("jsonb_pretty(jsonb) text", |call| ok(pretty(call.text(0), "\n")?)),
];

/// The outermost level of a value.
enum Node {
    Object(BTreeMap<String, String>),
    Array(Vec<String>),
    Scalar(String),
}

impl Node {
    fn of(text: &str) -> Node {
        match json::open(text) {
            Some(Level::Object(members)) => {
                Node::Object(members.into_iter().map(|(key, raw)| (key, raw.get().into())).collect())
            }
            Some(Level::Array(items)) => Node::Array(items.iter().map(|raw| raw.get().into()).collect()),
            _ => Node::Scalar(text.into()),
        }
    }

    fn text(self) -> String {
        match self {
            Node::Object(members) => json::object(members),
            Node::Array(items) => json::array(items),
            Node::Scalar(text) => text,
        }
    }

    fn into_items(self) -> Vec<String> {
        if let Node::Array(items) = self { items } else { vec![self.text()] }
    }
}

/// Two objects are merged. Anything else becomes an array.
fn concatenated(left: &str, right: &str) -> Node {
    match (Node::of(left), Node::of(right)) {
        (Node::Object(left), Node::Object(right)) => Node::Object(left.into_iter().chain(right).collect()),
        (left, right) => Node::Array([left.into_items(), right.into_items()].concat()),
    }
}

/// Of an array, the strings that are such a key go.
fn without_keys(text: &str, keys: &[Value<'_>]) -> Result<Value<'static>> {
    let quoted = std::collections::BTreeSet::from_iter(keys.iter().filter_map(Value::text).map(json::quoted));
    let mut node = Node::of(text);

    match &mut node {
        Node::Object(members) => members.retain(|key, _| !quoted.contains(&json::quoted(key))),
        Node::Array(items) => items.retain(|item| !quoted.contains(item)),
        Node::Scalar(_) => fail!(BAD_ARGUMENT, "cannot delete from scalar"),
    }
    ok(node.text())
}

/// What happens at the end of a path.
#[derive(Clone, Copy)]
enum Edit<'a> {
    Remove,
    Set { value: &'a str, may_add: bool },
    Insert { value: &'a str, is_after: bool },
}

impl Edit<'_> {
    /// What is added if the path's last step leads nowhere.
    fn addition(self) -> Option<String> {
        match self {
            Edit::Set { value, may_add: true } | Edit::Insert { value, .. } => Some(value.into()),
            _ => None,
        }
    }
}

fn edit_at_path(call: &Call<'_>, edit: Edit<'_>) -> Result<Value<'static>> {
    match Node::of(call.text(0)) {
        Node::Scalar(_) => fail!(BAD_ARGUMENT, "cannot change a path in a scalar"),
        // PostgreSQL does not look at the path then.
        Node::Array(items) if items.is_empty() && edit.addition().is_none() => ok("[]"),
        node => ok(edited(node, call.elements(1), edit)?),
    }
}

fn edited(mut node: Node, path: &[Value<'_>], edit: Edit<'_>) -> Result<String> {
    let Some((step, rest)) = path.split_first() else { return Ok(node.text()) };
    let Some(step) = step.text() else { fail!(BAD_ARGUMENT, "an element of the path is null") };
    let addition = edit.addition().filter(|_| rest.is_empty());

    match &mut node {
        Node::Object(members) => match (members.get_mut(step), edit) {
            (None, _) => members.extend(addition.map(|value| (step.into(), value))),
            (Some(member), _) if !rest.is_empty() => *member = edited(Node::of(member), rest, edit)?,
            (Some(member), Edit::Set { value, .. }) => *member = value.into(),
            (Some(_), Edit::Remove) => drop(members.remove(step)),
            (Some(_), Edit::Insert { .. }) => fail!(BAD_ARGUMENT, "cannot replace existing key"),
        },
        Node::Array(items) => {
            let Ok(written) = step.parse::<isize>() else {
                fail!(BAD_TEXT, "path element is not an integer: \"{step}\"")
            };
            // A negative index counts from the end. One before the start wraps around, and so finds nothing.
            let index = if written < 0 { items.len().wrapping_add_signed(written) } else { written as usize };

            match (items.get_mut(index), edit) {
                (None, _) if written < 0 => drop(items.splice(..0, addition)),
                (None, _) => items.extend(addition),
                (Some(item), _) if !rest.is_empty() => *item = edited(Node::of(item), rest, edit)?,
                (Some(item), Edit::Set { value, .. }) => *item = value.into(),
                (Some(_), Edit::Remove) => drop(items.remove(index)),
                (Some(_), Edit::Insert { value, is_after }) => {
                    items.insert(index + usize::from(is_after), value.into())
                }
            }
        }
        Node::Scalar(_) => {}
    }
    Ok(node.text())
}

fn without_nulls(text: &str) -> String {
    match Node::of(text) {
        Node::Object(members) => json::object(
            members
                .into_iter()
                .filter(|(_, value)| value != "null")
                .map(|(key, value)| (key, without_nulls(&value))),
        ),
        Node::Array(items) => json::array(items.iter().map(|item| without_nulls(item))),
        Node::Scalar(text) => text,
    }
}

/// `newline` is a line break with the indent of the value's own line.
fn pretty(text: &str, newline: &str) -> Result<String> {
    let (brackets, entries) = match Node::of(text) {
        Node::Object(members) => {
            let labelled = json::in_stored_order(members)
                .into_iter()
                .map(|(key, value)| (json::quoted(&key) + ": ", value));
            (["{", "}"], Vec::from_iter(labelled))
        }
        Node::Array(items) => (["[", "]"], items.into_iter().map(|item| (String::new(), item)).collect()),
        Node::Scalar(text) => return Ok(text),
    };

    let [open, close] = brackets;
    let deeper = format!("{newline}    ");
    let mut out = String::from(open);
    for (index, (label, value)) in entries.iter().enumerate() {
        out.extend([if index > 0 { "," } else { "" }, &deeper, label, &pretty(value, &deeper)?]);
        check_result_size(out.len())?;
    }
    Ok(out + newline + close)
}
