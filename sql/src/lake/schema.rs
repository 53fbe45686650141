//! A table's columns in Iceberg's JSON, as Arrow's fields with their ids.

use crate::system::Attribute;
use crate::values::Ty;
use datafusion::arrow::datatypes::{DataType, Field, Fields};
use serde_json::Value;

/// Arrow's key for a Parquet field id.
const FIELD_ID: &str = "PARQUET:field_id";

fn field(name: &str, id: &Value, iceberg_type: &Value) -> Option<Field> {
    Some(
        Field::new(name, data_type(iceberg_type)?, true)
            .with_metadata([(FIELD_ID.to_string(), id.as_i64()?.to_string())].into()),
    )
}

/// A nested type is an object, and any other a name, which is read as PostgreSQL's name for it.
fn data_type(iceberg_type: &Value) -> Option<DataType> {
    let ty = match iceberg_type.get("type").unwrap_or(iceberg_type).as_str()? {
        "struct" => return Some(DataType::Struct(fields(iceberg_type.get("fields")?.as_array()?)?)),
        "list" => {
            return Some(DataType::List(
                field("item", iceberg_type.get("element-id")?, iceberg_type.get("element")?)?.into(),
            ));
        }
        "map" => {
            let key =
                field("key", iceberg_type.get("key-id")?, iceberg_type.get("key")?)?.with_nullable(false);
            let entry = Field::new_struct(
                "entries",
                vec![key, field("value", iceberg_type.get("value-id")?, iceberg_type.get("value")?)?],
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
pub fn fields(columns: &[Value]) -> Option<Fields> {
    columns
        .iter()
        .map(|column| field(column.get("name")?.as_str()?, column.get("id")?, column.get("type")?))
        .collect()
}

/// Without the ids in it, which DataFusion would take for a difference between types.
pub fn without_ids(field: &Field) -> Field {
    let data_type = match field.data_type() {
        DataType::Struct(children) => {
            DataType::Struct(children.iter().map(|child| without_ids(child)).collect())
        }
        DataType::List(item) => DataType::List(without_ids(item).into()),
        DataType::Map(entry, is_sorted) => DataType::Map(without_ids(entry).into(), *is_sorted),
        other => other.clone(),
    };
    Field::new(field.name(), data_type, field.is_nullable())
}

/// The columns for the catalog, without those of unknown types.
pub fn attributes<'a>(columns: impl Iterator<Item = &'a Value>) -> Vec<Attribute> {
    let attribute = |json: &Value| {
        let name = json.get("name")?.as_str()?.into();
        let comment = json.get("doc").and_then(Value::as_str).map(String::from);
        Some(Attribute {
            name,
            ty: Ty::of_arrow(&data_type(json.get("type")?)?),
            is_required: json.get("required")?.as_bool()?,
            comment,
        })
    };
    columns.filter_map(attribute).collect()
}
