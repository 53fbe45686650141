//! Values that bring their own types: the JSON of Kafka Connect with `schema` and `payload`, and flat JSON objects as keys.
//!
//! Invariant: a node and the type of its values have the same number, and the whole value has number 0.

use crate::DEPTH_MAX;
use crate::json::{Json, Parser};
use crate::logical::{Base, Logical};
use crate::schema::{Body, Schema, TEXT_BYTES_MAX};
use crate::tape::{Cell, Children, Fault, Tape};
use crate::types::{Field, Type, Types};
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The most schemas that are remembered.
const KEPT_MAX: usize = 16;
const NO_FIT: Fault = "the payload does not fit its schema";

/// How each node is written in JSON, and what that means.
pub struct Connect(Vec<(Type, Logical)>);

impl Connect {
    fn add(&mut self, ty: Type, logical: Logical) -> u32 {
        self.0.push((ty, logical));
        self.0.len() as u32 - 1
    }

    fn node(&mut self, json: &Json<'_>) -> Result<u32, Fault> {
        let (id, name) = (self.add(Type::Json, Logical::Plain), json.text_of("name").unwrap_or_default());
        let mut inner = |key| self.node(json.get(key).unwrap_or(&Json::Null));
        let (ty, base) = match json.text_of("type").ok_or("its schema has no type")? {
            "boolean" => (Type::Boolean, None),
            "int8" | "int16" | "int32" => (Type::Int, Some(Base::Integer)),
            "int64" => (Type::Long, Some(Base::Integer)),
            "float" | "float32" => (Type::Float, None),
            "double" | "float64" => (Type::Double, None),
            "string" => (Type::String, Some(Base::Text)),
            "bytes" => (Type::Binary, Some(Base::Bytes)),
            "array" => (Type::List(inner("items")?), None),
            "map" => (Type::Map(inner("values")?), None),
            "struct" => {
                let (mut fields, mut names) = (Vec::new(), BTreeSet::new());
                for field in json.get("fields").map_or(&[][..], Json::items) {
                    let name = field.text_of("field").filter(|name| names.insert(*name));
                    fields.push(Field {
                        name: name.ok_or("a field has no name of its own")?.into(),
                        ty: self.node(field)?,
                    });
                }
                let base = fields.iter().map(|f| &f.name).eq(["scale", "value"]).then_some(Base::Struct);
                (Type::Struct(fields), base)
            }
            _ => return Err("its schema has an unknown type"),
        };
        let number = |key| json.get("parameters")?.get(key)?.number();
        let logical =
            base.map(|base| Logical::named(name, base, number("connect.decimal.precision"), number("scale")));
        self.0
            .get_mut(id as usize)
            .into_iter()
            .for_each(|node| *node = (ty.clone(), logical.unwrap_or_default()));
        Ok(id)
    }

    fn schema(self) -> Schema {
        let of = |(ty, logical): &(Type, Logical)| match ty {
            Type::Struct(fields) if fields.is_empty() => Type::Boolean,
            ty => logical.ty(ty.clone()),
        };
        Schema { types: Types::new(self.0.iter().map(of).collect()), body: Body::Connect(self) }
    }

    fn cell(&self, id: u32, json: &Json<'_>, tape: &mut Tape, depth: usize) -> Result<Cell, Fault> {
        let (ty, logical) =
            self.0.get(id as usize).filter(|_| depth <= DEPTH_MAX).ok_or("it is nested too deeply")?;
        let mut children = Children::default();
        match (ty, json) {
            (_, Json::Null) => Ok(Cell::Null),
            (Type::Boolean, Json::Bool(v)) => Ok(Cell::Bool(*v)),
            (Type::Int, Json::Number(_)) => {
                tape.integer(*logical, json.number::<i32>().ok_or(NO_FIT)?.into())
            }
            (Type::Long, Json::Number(_)) => tape.integer(*logical, json.number().ok_or(NO_FIT)?),
            // Numbers that are not finite come as strings.
            (Type::Float, _) => json.number().map(Cell::Float).ok_or(NO_FIT),
            (Type::Double, _) => json.number().map(Cell::Double).ok_or(NO_FIT),
            (Type::String, Json::Text(text)) => tape.string(*logical, text.as_bytes()),
            (Type::String, _) if *logical == Logical::Plain => tape.keep_text(&json.to_string()),
            (Type::Binary, Json::Text(text)) => {
                tape.binary(*logical, &BASE64.decode(&**text).map_err(|_| NO_FIT)?)
            }
            (Type::Binary, Json::Number(digits)) => numeric(*logical, digits, tape),
            (Type::Struct(fields), Json::Object(_)) if fields.is_empty() => Ok(Cell::Bool(true)),
            (Type::Struct(fields), Json::Object(members)) => {
                let (first, mut by_name, mut found) = (tape.reserve(fields.len())?, None, 0);
                for (n, field) in fields.iter().enumerate() {
                    let value = members
                        .get(n)
                        .filter(|(key, _)| *key == field.name)
                        .map(|(_, value)| value)
                        .or_else(|| {
                            let all =
                                || BTreeMap::from_iter(members.iter().map(|(key, value)| (&**key, value)));
                            by_name.get_or_insert_with(all).get(&*field.name).copied()
                        });
                    found += usize::from(value.is_some());
                    let cell = self.cell(field.ty, value.unwrap_or(&Json::Null), tape, depth + 1)?;
                    tape.set(first + n as u32, cell);
                }
                tape.is_lossy |= found < members.len();
                match logical {
                    Logical::VariableDecimal => tape.variable_decimal(tape.get(first), tape.get(first + 1)),
                    _ => Ok(Cell::Struct(id, first)),
                }
            }
            (Type::List(node), Json::Array(items)) => {
                for item in items {
                    self.cell(*node, item, tape, depth + 1)
                        .and_then(|cell| tape.append(&mut children, cell))?;
                }
                Ok(Cell::List(children))
            }
            // A map whose keys are no strings is an array of pairs.
            (Type::Map(node), Json::Object(_) | Json::Array(_)) => {
                let pairs = json.items().iter().map(|pair| match pair.items() {
                    [key, value] => {
                        Ok((key.text().map_or_else(|| key.to_string(), String::from).into(), value))
                    }
                    _ => Err(NO_FIT),
                });
                for entry in json.members().iter().map(|(key, value)| Ok((key.clone(), value))).chain(pairs) {
                    let (key, value) = entry?;
                    tape.keep_text(&key).and_then(|key| tape.append(&mut children, key))?;
                    self.cell(*node, value, tape, depth + 1)
                        .and_then(|cell| tape.append(&mut children, cell))?;
                }
                tape.map(children)
            }
            _ => Err(NO_FIT),
        }
    }
}

/// A decimal that is written as a number (`decimal.format=NUMERIC`).
fn numeric(logical: Logical, text: &str, tape: &mut Tape) -> Result<Cell, Fault> {
    let scale = match (logical, logical.ty(Type::Binary)) {
        (_, Type::Decimal(_, scale)) => i64::from(scale),
        (Logical::Decimal(..), _) => return tape.keep_text(text),
        _ => return Err(NO_FIT),
    };
    let unscaled = || {
        let (digits, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
        let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
        let power = scale + i64::from(exponent.parse::<i32>().ok()?) - fraction.len() as i64;
        let (v, ten) = (
            format!("{whole}{fraction}").parse::<i128>().ok()?,
            10_i128.checked_pow(power.abs().try_into().ok()?)?,
        );
        if power < 0 { (v % ten == 0).then_some(v / ten) } else { v.checked_mul(ten) }
    };
    unscaled().map_or(Ok(Cell::Unfit("it has more digits than its schema")), |v| {
        tape.binary(logical, &v.to_be_bytes())
    })
}

/// Decodes values that bring their own types. It remembers the last schemas, because one is often ten times as long as its
/// payload. Values with equal types get the same `Arc` meanwhile.
#[derive(Default)]
pub struct Inline(Vec<(String, Arc<Schema>)>);

impl Inline {
    fn keep(&mut self, text: &str, connect: Connect) -> Arc<Schema> {
        let schema = Arc::new(connect.schema());
        self.0.truncate(KEPT_MAX - 1);
        self.0.insert(0, (text.into(), schema.clone()));
        schema
    }

    fn schema(&mut self, p: &mut Parser<'_>) -> Result<Arc<Schema>, Fault> {
        p.peek();
        let known = self.0.iter().find_map(|(text, schema)| Some((p.0.strip_prefix(text.as_str())?, schema)));
        if let Some((rest, schema)) = known.filter(|_| p.0.starts_with('{')) {
            p.0 = rest;
            return Ok(schema.clone());
        }
        let (from, mut connect) = (p.0, Connect(Vec::new()));
        connect.node(&p.value(0)?)?;
        let text = from.get(..from.len() - p.0.len()).filter(|text| text.len() <= TEXT_BYTES_MAX);
        Ok(self.keep(text.ok_or("its schema is too long")?, connect))
    }

    /// The payload of an envelope whose schema is null, as Connect writes it for a record that has none.
    pub fn untyped(value: &[u8]) -> Option<&[u8]> {
        value.strip_prefix(br#"{"schema":null,"payload":"#)?.strip_suffix(b"}")
    }

    /// Decodes the payload of Connect's envelope into `tape`, and returns its schema.
    pub fn envelope(&mut self, value: &[u8], tape: &mut Tape) -> Result<Arc<Schema>, Fault> {
        let mut p = Parser(std::str::from_utf8(value).map_err(|_| "it is not UTF-8")?);
        let (mut schema, mut payload) = (None, None);
        if !p.passes("{") {
            return Err("it does not begin with '{'");
        }
        p.each("}", |p| match &*p.key()? {
            "schema" => self.schema(p).map(|found| schema = Some(found)),
            "payload" => p.value(0).map(|found| payload = Some(found)),
            _ => Err("it has other keys than schema and payload"),
        })?;
        let (schema, payload) =
            schema.zip(payload).filter(|_| p.peek().is_none()).ok_or("it lacks schema or payload")?;
        fill(&schema, &payload, value.len(), tape).map(|()| schema)
    }

    /// Decodes a JSON object into `tape`, and returns a schema of its members. Arrays and objects in it are text.
    pub fn object(&mut self, value: &[u8], tape: &mut Tape) -> Result<Arc<Schema>, Fault> {
        let json = std::str::from_utf8(value).ok().and_then(|text| Json::parse(text).ok());
        let json = json.filter(|json| matches!(json, Json::Object(_))).ok_or("it is not a JSON object")?;
        let type_of = |json: &Json<'_>| match json {
            Json::Null => None,
            Json::Bool(_) => Some(Type::Boolean),
            Json::Number(_) if json.number::<i64>().is_some() => Some(Type::Long),
            Json::Number(digits) if digits.len() <= 15 => Some(Type::Double),
            _ => Some(Type::String),
        };
        let types =
            Vec::from_iter(json.members().iter().filter_map(|(key, value)| Some((key, type_of(value)?))));
        let text = format!("{types:?}");
        let schema = self.0.iter().find(|(known, _)| *known == text).map(|(_, schema)| schema.clone());
        let schema = schema.unwrap_or_else(|| {
            let mut names = BTreeSet::new();
            let distinct = Vec::from_iter(types.iter().filter(|(key, _)| names.insert(*key)));
            let fields =
                (1..).zip(&distinct).map(|(ty, (key, _))| Field { name: key.to_string(), ty }).collect();
            let nodes = [Type::Struct(fields)].into_iter().chain(distinct.iter().map(|(_, ty)| ty.clone()));
            self.keep(&text, Connect(nodes.map(|ty| (ty, Logical::Plain)).collect()))
        });
        fill(&schema, &json, value.len(), tape).map(|()| schema)
    }
}

fn fill(schema: &Schema, json: &Json<'_>, size: usize, tape: &mut Tape) -> Result<(), Fault> {
    let Body::Connect(connect) = &schema.body else { return Err(NO_FIT) };
    tape.begin(&schema.types, size);
    connect.cell(0, json, tape, 0).map(|cell| tape.set(0, cell))
}

#[cfg(test)]
mod tests {
    use super::*;

    const SCHEMA: &str = r#"{"type":"struct","fields":[
        {"type":"bytes","name":"org.apache.kafka.connect.data.Decimal","parameters":{"scale":"2"},"field":"price"},
        {"type":"struct","name":"io.debezium.data.VariableScaleDecimal","field":"any",
         "fields":[{"type":"int32","field":"scale"},{"type":"bytes","field":"value"}]},
        {"type":"string","name":"io.debezium.time.ZonedTimestamp","field":"at"},
        {"type":"int64","name":"io.debezium.time.MicroTime","field":"time"},
        {"type":"map","keys":{"type":"int32"},"values":{"type":"double"},"field":"map"}]}"#;

    #[test]
    fn an_envelope_is_read_by_its_schema() {
        let (mut inline, mut tape) = (Inline::default(), Tape::default());
        let mut read = |payload: &str| {
            let schema = inline
                .envelope(format!(r#"{{"schema":{SCHEMA},"payload":{payload}}}"#).as_bytes(), &mut tape)?;
            let mut out = String::new();
            tape.write_json(schema.types(), tape.get(0), &mut out).map(|()| (out, schema))
        };
        let first = r#"{"price":"BOI=","any":{"scale":3,"value":"/w=="},"at":"2026-03-01T10:00:00+02:00","time":86400000000,"map":[[1,"NaN"]]}"#;
        let (json, schema) = read(first).unwrap();
        assert_eq!(
            json,
            r#"{"price":12.50,"any":"-0.001","at":"2026-03-01T08:00:00Z","time":"24:00:00","map":{"1":"NaN"}}"#
        );
        let (json, again) = read(r#"{"price":1.5e1}"#).unwrap();
        assert!(json.starts_with(r#"{"price":15.00,"any":null"#) && Arc::ptr_eq(&schema, &again));
        assert_eq!(read(r#"{"at":"infinity"}"#).err(), Some("it is not in the years 1 to 9999"));
        assert_eq!(read(r#"{"time":"noon"}"#).err(), Some(NO_FIT));
    }
}
