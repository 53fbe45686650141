//! What the decoder needs of each message, in plain tables, and the types of its values.
//!
//! Invariant: a message and its type have the same number, except that a wrapper has the type of its value.

use crate::schema::Root;
use crate::types::{self, Type, TypeId, Types};
use prost_reflect::{DescriptorPool, FieldDescriptor, Kind, MessageDescriptor};
use std::collections::BTreeMap;

/// How a value is encoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wire {
    Bool,
    Int32,
    Int64,
    Uint32,
    Uint64,
    Sint32,
    Sint64,
    Fixed32,
    Fixed64,
    Sfixed32,
    Sfixed64,
    Float,
    Double,
    String,
    Bytes,
    /// These have their number in the plan.
    Enum(u32),
    Message(u32),
    Group(u32),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Count {
    /// If it is not sent, it is zero or empty.
    One,
    /// If it is not sent, it is null. The number tells its `oneof` from others, if that has further fields.
    Optional(Option<i32>),
    List,
    Map,
}

#[derive(Debug)]
pub struct Field {
    pub number: u32,
    pub wire: Wire,
    pub count: Count,
}

impl Field {
    /// Whether a value is final as it is read, and replaces nothing but an earlier one of the same field.
    fn is_simple(&self) -> bool {
        matches!(self.count, Count::One | Count::Optional(None))
            && !matches!(self.wire, Wire::Enum(_) | Wire::Message(_) | Wire::Group(_))
    }
}

/// A field whose values need no more than to be read.
#[derive(Clone, Copy, Debug)]
pub struct Simple {
    /// Its number and form, as they precede a value.
    pub key: u32,
    pub index: u32,
    pub wire: Wire,
}

/// What a message stands for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Meaning {
    #[default]
    Struct,
    /// Whichever of its fields is set.
    Content,
    /// The same, but its first field means null.
    JsonValue,
    Timestamp,
    Date,
    TimeOfDay,
    Decimal,
}

#[derive(Debug, Default)]
pub struct Message {
    /// In the order of their declaration.
    pub fields: Vec<Field>,
    /// The index of each field, sorted by its number.
    pub by_number: Vec<(u32, u32)>,
    /// At each low number, its field if that is simple.
    pub simple: Vec<Option<Simple>>,
    /// The indexes of the fields that may need a default or a final form.
    pub unsettled: Vec<u32>,
    /// The indexes of the fields of each `oneof`.
    pub oneofs: BTreeMap<i32, Vec<u32>>,
    pub meaning: Meaning,
}

impl Message {
    fn new(fields: Vec<Field>, meaning: Meaning) -> Message {
        let mut m = Message { meaning, ..Message::default() };
        for (f, index) in fields.iter().zip(0..) {
            m.by_number.push((f.number, index));
            if let Count::Optional(Some(oneof)) = f.count {
                m.oneofs.entry(oneof).or_default().push(index);
            }
            if !f.is_simple() || f.count == Count::One {
                m.unsettled.push(index);
            }
            // The table stays in proportion to the schema, whose numbers can be large.
            let number = f.number as usize;
            if f.is_simple() && number <= 4 * fields.len() + 16 {
                m.simple.resize(m.simple.len().max(number + 1), None);
                let simple =
                    Simple { key: f.number << 3 | super::read::form(f.wire) as u32, index, wire: f.wire };
                m.simple.get_mut(number).into_iter().for_each(|place| *place = Some(simple));
            }
        }
        m.by_number.sort();
        Message { fields, ..m }
    }
}

#[derive(Default)]
pub struct Plan {
    pub messages: Vec<Message>,
    /// The name of each number.
    pub enums: Vec<BTreeMap<i32, String>>,
    numbers: BTreeMap<String, u32>,
}

fn declared(m: &MessageDescriptor) -> Vec<FieldDescriptor> {
    let mut fields = Vec::from_iter(m.fields());
    fields.sort_by_key(|f| f.path().last().copied());
    fields
}

/// The meaning of a well-known message, and its type unless that is its field's.
fn known(m: &MessageDescriptor) -> (Meaning, Option<Type>) {
    let has = |kinds: &[Kind]| {
        declared(m).iter().map(|f| (f.kind(), f.is_list())).eq(kinds.iter().map(|k| (k.clone(), false)))
    };
    match (m.package_name(), m.parent_file().name(), m.name()) {
        (_, "google/protobuf/timestamp.proto", _) => (Meaning::Timestamp, Some(Type::Timestamptz)),
        (_, "google/protobuf/wrappers.proto", _) => (Meaning::Content, None),
        (_, "google/protobuf/struct.proto", "Value") => (Meaning::JsonValue, Some(Type::Json)),
        (_, "google/protobuf/struct.proto", "Struct" | "ListValue") => (Meaning::Content, Some(Type::Json)),
        ("google.type", _, "Date") if has(&[const { Kind::Int32 }; 3]) => (Meaning::Date, Some(Type::Date)),
        ("google.type", _, "TimeOfDay") if has(&[const { Kind::Int32 }; 4]) => {
            (Meaning::TimeOfDay, Some(Type::String))
        }
        ("confluent.type", _, "Decimal") if has(&[Kind::Bytes, Kind::Uint32, Kind::Int32]) => {
            (Meaning::Decimal, Some(Type::String))
        }
        _ => (Meaning::Struct, None),
    }
}

impl Plan {
    pub fn of(pool: &DescriptorPool) -> (Plan, Types) {
        let mut plan = Plan::default();
        for (e, n) in pool.all_enums().zip(0..) {
            plan.numbers.insert(e.full_name().into(), n);
            // Of several names for a number, the first counts.
            let values = e.enum_descriptor_proto().value.iter().rev();
            plan.enums.push(values.map(|v| (v.number(), v.name().to_string())).collect());
        }
        plan.numbers.extend(pool.all_messages().zip(0..).map(|(m, n)| (m.full_name().to_string(), n)));
        let mut types = vec![Type::Json; pool.all_messages().len()];
        for (n, m) in pool.all_messages().enumerate() {
            let (declared, (meaning, own)) = (declared(&m), known(&m));
            let field = |f: &FieldDescriptor| types::Field {
                name: f.name().into(),
                ty: plan.field_type(f, &mut types),
            };
            let ty = match (own, meaning, declared.first()) {
                (Some(own), ..) => own,
                (_, Meaning::Content, Some(only)) => scalar(&only.kind()),
                _ => Type::of_fields(declared.iter().map(field).collect()),
            };
            types.get_mut(n).into_iter().for_each(|place| *place = ty.clone());
            plan.messages.push(Message::new(declared.iter().map(|f| plan.field(f, &m)).collect(), meaning));
        }
        (plan, Types::new(types))
    }

    fn number(&self, name: &str) -> u32 {
        self.numbers.get(name).copied().unwrap_or(u32::MAX)
    }

    pub fn root(&self, m: &MessageDescriptor) -> Root {
        Root::new(self.number(m.full_name()), self.number(m.full_name()))
    }

    fn field(&self, f: &FieldDescriptor, of: &MessageDescriptor) -> Field {
        let wire = match f.kind() {
            Kind::Bool => Wire::Bool,
            Kind::Int32 => Wire::Int32,
            Kind::Int64 => Wire::Int64,
            Kind::Uint32 => Wire::Uint32,
            Kind::Uint64 => Wire::Uint64,
            Kind::Sint32 => Wire::Sint32,
            Kind::Sint64 => Wire::Sint64,
            Kind::Fixed32 => Wire::Fixed32,
            Kind::Fixed64 => Wire::Fixed64,
            Kind::Sfixed32 => Wire::Sfixed32,
            Kind::Sfixed64 => Wire::Sfixed64,
            Kind::Float => Wire::Float,
            Kind::Double => Wire::Double,
            Kind::String => Wire::String,
            Kind::Bytes => Wire::Bytes,
            Kind::Enum(e) => Wire::Enum(self.number(e.full_name())),
            Kind::Message(m) if f.is_group() => Wire::Group(self.number(m.full_name())),
            Kind::Message(m) => Wire::Message(self.number(m.full_name())),
        };
        let count = match () {
            () if f.is_map() => Count::Map,
            () if f.is_list() => Count::List,
            () if f.supports_presence() && !of.is_map_entry() => {
                let has_others = f.containing_oneof().is_some_and(|oneof| oneof.fields().len() > 1);
                Count::Optional(f.field_descriptor_proto().oneof_index.filter(|_| has_others))
            }
            () => Count::One,
        };
        Field { number: f.number(), wire, count }
    }

    fn field_type(&self, f: &FieldDescriptor, types: &mut Vec<Type>) -> TypeId {
        let ty = match f.kind() {
            Kind::Message(entry) if f.is_map() => {
                Type::Map(self.field_type(&entry.map_entry_value_field(), types))
            }
            Kind::Message(m) if f.is_list() => Type::List(self.number(m.full_name())),
            Kind::Message(m) => return self.number(m.full_name()),
            kind if f.is_list() => {
                types.push(scalar(&kind));
                Type::List(types.len() as u32 - 1)
            }
            kind => scalar(&kind),
        };
        types.push(ty);
        types.len() as u32 - 1
    }
}

fn scalar(kind: &Kind) -> Type {
    match kind {
        Kind::Bool => Type::Boolean,
        Kind::Int32 | Kind::Sint32 | Kind::Sfixed32 => Type::Int,
        Kind::Int64 | Kind::Sint64 | Kind::Sfixed64 | Kind::Uint32 | Kind::Fixed32 => Type::Long,
        Kind::Uint64 | Kind::Fixed64 => Type::Decimal(20, 0),
        Kind::Float => Type::Float,
        Kind::Double => Type::Double,
        Kind::Bytes => Type::Binary,
        Kind::String | Kind::Enum(_) | Kind::Message(_) => Type::String,
    }
}
