//! A table's columns in Iceberg's JSON, as Arrow's fields with their ids.

use crate::system::Attribute;
use crate::values::Ty;
use datafusion::arrow::datatypes::{DataType, Field, Fields};
use serde_json::Value;

/// Arrow's key for a Parquet field id.
const FIELD_ID: &str = "PARQUET:field_id";

fn field(name: &str, id: &Value, of: &Value) -> Option<Field> {
    Some(
        Field::new(name, data_type(of)?, true)
            .with_metadata([(FIELD_ID.to_string(), id.as_i64()?.to_string())].into()),
    )
}

fn data_type(of: &Value) -> Option<DataType> {
    let ty = match of.get("type").unwrap_or(of).as_str()? {
        "struct" => return Some(DataType::Struct(fields(of.get("fields")?.as_array()?)?)),
        "list" => {
            return Some(DataType::List(field("item", of.get("element-id")?, of.get("element")?)?.into()));
        }
        "map" => {
            let key = field("key", of.get("key-id")?, of.get("key")?)?.with_nullable(false);
            let entry = Field::new_struct(
                "entries",
                vec![key, field("value", of.get("value-id")?, of.get("value")?)?],
                false,
            );
            return Some(DataType::Map(entry.into(), false));
        }
        "long" => "int8".into(),
        "float" => "float4".into(),
        "double" => "float8".into(),
        "string" => "text".into(),
        "binary" => "bytea".into(),
        other => other.replace("decimal", "numeric").replace(' ', ""),
    };
    Ty::named(&ty).map(Ty::arrow)
}

/// All are nullable, because a file may lack any. `None` if a type is unknown.
pub fn fields(all: &[Value]) -> Option<Fields> {
    all.iter().map(|one| field(one.get("name")?.as_str()?, one.get("id")?, one.get("type")?)).collect()
}

/// Without the ids in it, which DataFusion would take for a difference between types.
pub fn plain(field: &Field) -> Field {
    let data_type = match field.data_type() {
        DataType::Struct(all) => DataType::Struct(all.iter().map(|one| plain(one)).collect()),
        DataType::List(item) => DataType::List(plain(item).into()),
        DataType::Map(entry, is_sorted) => DataType::Map(plain(entry).into(), *is_sorted),
        other => other.clone(),
    };
    Field::new(field.name(), data_type, field.is_nullable())
}

pub fn attributes<'a>(all: impl Iterator<Item = &'a Value>) -> Vec<Attribute> {
    let one = |json: &Value| {
        let (name, comment) =
            (json.get("name")?.as_str()?.into(), json.get("doc").and_then(Value::as_str).map(String::from));
        Some(Attribute {
            name,
            ty: Ty::of_arrow(&data_type(json.get("type")?)?),
            is_required: json.get("required")?.as_bool()?,
            comment,
        })
    };
    all.filter_map(one).collect()
}
