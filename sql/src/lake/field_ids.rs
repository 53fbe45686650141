//! Finds a table's columns in each file by their field ids, because a column that became wider has a new id under its old name.

use super::schema::plain;
use crate::error::{Error, Result};
use crate::functions::udf::{Arg, Udf};
use datafusion::arrow::array::{Array, ArrayRef, AsArray, ListArray, MapArray, StructArray, new_null_array};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::{DataType, Field, FieldRef, Fields, SchemaRef};
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::common::{Result as EngineResult, ScalarValue};
use datafusion::physical_expr::expressions::{Column, Literal};
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use datafusion::physical_expr_adapter::{PhysicalExprAdapter, PhysicalExprAdapterFactory};
use std::sync::Arc;
use tiering::iceberg::schema::id_of;

fn place_of(wanted: &Field, all: &Fields) -> Option<usize> {
    all.iter().position(|field| id_of(field) == id_of(wanted))
}

/// A file's values in the form of the table's field, which has its ids. What the file lacks is null.
fn conformed(all: &ArrayRef, wanted: &Field) -> Result<ArrayRef> {
    Ok(match (wanted.data_type(), all.data_type(), plain(wanted).data_type()) {
        (DataType::Struct(own), DataType::Struct(found), DataType::Struct(fields)) => {
            let one = |field: &FieldRef| match place_of(field, found) {
                Some(n) => conformed(all.as_struct().column(n), field),
                None => Ok(new_null_array(plain(field).data_type(), all.len())),
            };
            Arc::new(StructArray::try_new_with_length(
                fields.clone(),
                own.iter().map(one).collect::<Result<_>>()?,
                all.nulls().cloned(),
                all.len(),
            )?)
        }
        (DataType::List(own), DataType::List(_), DataType::List(item)) => {
            let list = all.as_list::<i32>();
            Arc::new(ListArray::try_new(
                item.clone(),
                list.offsets().clone(),
                conformed(list.values(), own)?,
                list.nulls().cloned(),
            )?)
        }
        (DataType::Map(own, _), DataType::Map(..), DataType::Map(entry, _)) => {
            let (map, entries): (_, ArrayRef) = (all.as_map(), Arc::new(all.as_map().entries().clone()));
            Arc::new(MapArray::try_new(
                entry.clone(),
                map.offsets().clone(),
                conformed(&entries, own)?.as_struct().clone(),
                map.nulls().cloned(),
                false,
            )?)
        }
        (.., data_type) => cast(all, data_type)?,
    })
}

/// The table's fields with their ids, and those of a file once it is open.
#[derive(Debug)]
pub struct ById {
    pub table: Fields,
    pub file: Fields,
}

impl ById {
    fn column(&self, name: &str) -> Result<Arc<dyn PhysicalExpr>> {
        let wanted = self
            .table
            .find(name)
            .ok_or_else(|| Error::internal(format!("the table has no column {name}")))?
            .1
            .clone();
        let (result, found) =
            (plain(&wanted), place_of(&wanted, &self.file).and_then(|n| Some((n, self.file.get(n)?))));
        let Some((n, found)) = found else {
            return Ok(Arc::new(Literal::new(ScalarValue::try_from(result.data_type())?)));
        };
        let column = Arc::new(Column::new(found.name(), n));
        if found.data_type() == result.data_type() {
            return Ok(column);
        }
        let run = move |args: &[Arg], _| {
            conformed(&args.first().ok_or_else(|| Error::internal("no column"))?.array, &wanted)
        };
        let function = Arc::new(Udf::new("conform", name, result.data_type().clone(), run).into());
        Ok(Arc::new(ScalarFunctionExpr::new(
            "conform",
            function,
            vec![column],
            result.into(),
            Arc::default(),
        )))
    }
}

impl PhysicalExprAdapterFactory for ById {
    fn create(&self, _: SchemaRef, file: SchemaRef) -> EngineResult<Arc<dyn PhysicalExprAdapter>> {
        Ok(Arc::new(ById { table: self.table.clone(), file: file.fields().clone() }))
    }
}

impl PhysicalExprAdapter for ById {
    fn rewrite(&self, expr: Arc<dyn PhysicalExpr>) -> EngineResult<Arc<dyn PhysicalExpr>> {
        let one = |e: Arc<dyn PhysicalExpr>| match e.downcast_ref::<Column>() {
            Some(column) => Ok(Transformed::yes(self.column(column.name())?)),
            None => Ok(Transformed::no(e)),
        };
        Ok(expr.transform_up(one)?.data)
    }
}
