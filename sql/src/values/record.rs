//! A row as a value, such as `(a, b)`. It is held as bytes that name each field's name and type, so that one `Ty` serves all.
//!
//! A field is its name, its type's object id and its value, in the forms of `binary`.

use super::{Ty, Value, binary};
use bytes::{Buf, BufMut};

pub struct Field<'a> {
    pub name: &'a str,
    pub ty: Ty,
    pub value: Value<'static>,
}

/// A row inside a row keeps this form, because that of the protocol has no names. JSON need not be checked again.
fn carrier(ty: Ty) -> Ty {
    match ty {
        Ty::Record => Ty::Bytea,
        Ty::Jsonb => Ty::Text,
        Ty::Array(element) => carrier(*element).array(),
        other => other,
    }
}

pub fn push_field(out: &mut Vec<u8>, name: &str, ty: Ty, value: &Value<'_>) {
    binary::with_length(out, 0, |out| out.put_slice(name.as_bytes()));
    out.put_u32(ty.oid());
    binary::write(out, value, carrier(ty));
}

pub fn fields(mut bytes: &[u8]) -> impl Iterator<Item = Field<'_>> {
    std::iter::from_fn(move || {
        let name_length = bytes.try_get_u32().ok()? as usize;
        let name = str::from_utf8(bytes.split_off(..name_length)?).ok()?;
        let ty = Ty::of_oid(bytes.try_get_u32().ok()?)?;
        Some(Field { name, ty, value: binary::read_with_length(&mut bytes, carrier(ty))? })
    })
}

/// How many rows lie inside each other in a value.
pub fn depth(value: &Value<'_>, ty: Ty) -> usize {
    match (value, ty) {
        (Value::Bytes(bytes), Ty::Record) => {
            1 + fields(bytes).map(|field| depth(&field.value, field.ty)).max().unwrap_or(0)
        }
        (Value::Array(items), Ty::Array(Ty::Record)) => {
            items.iter().map(|item| depth(item, Ty::Record)).max().unwrap_or(0)
        }
        _ => 0,
    }
}
