//! Finds a table's columns in each file by their field ids, because a column that became wider has a new id under its old name.

use super::schema::without_ids;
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

fn index_by_id(wanted: &Field, fields: &Fields) -> Option<usize> {
    fields.iter().position(|field| id_of(field) == id_of(wanted))
}

/// Converts a file's values to the type of the table's field `wanted`, matching struct fields by id. What the file
/// lacks is null. The result's type has no ids, which DataFusion would take for a difference between types.
fn conformed(array: &ArrayRef, wanted: &Field) -> Result<ArrayRef> {
    Ok(match (wanted.data_type(), array.data_type(), without_ids(wanted).data_type()) {
        (DataType::Struct(with_ids), DataType::Struct(in_file), DataType::Struct(fields)) => {
            let conform_field = |field: &FieldRef| match index_by_id(field, in_file) {
                Some(index) => conformed(array.as_struct().column(index), field),
                None => Ok(new_null_array(without_ids(field).data_type(), array.len())),
            };
            Arc::new(StructArray::try_new_with_length(
                fields.clone(),
                with_ids.iter().map(conform_field).collect::<Result<_>>()?,
                array.nulls().cloned(),
                array.len(),
            )?)
        }
        (DataType::List(with_ids), DataType::List(_), DataType::List(item)) => {
            let list = array.as_list::<i32>();
            Arc::new(ListArray::try_new(
                item.clone(),
                list.offsets().clone(),
                conformed(list.values(), with_ids)?,
                list.nulls().cloned(),
            )?)
        }
        (DataType::Map(with_ids, _), DataType::Map(..), DataType::Map(entry, _)) => {
            let map = array.as_map();
            let entries: ArrayRef = Arc::new(map.entries().clone());
            Arc::new(MapArray::try_new(
                entry.clone(),
                map.offsets().clone(),
                conformed(&entries, with_ids)?.as_struct().clone(),
                map.nulls().cloned(),
                false,
            )?)
        }
        (.., data_type) => cast(array, data_type)?,
    })
}

/// The table's fields with their ids, and those of a file once it is open.
#[derive(Debug)]
pub struct FieldIdAdapter {
    pub table: Fields,
    pub file: Fields,
}

impl FieldIdAdapter {
    /// How a table's column is read from this file: as null, as it is, or converted.
    fn column(&self, name: &str) -> Result<Arc<dyn PhysicalExpr>> {
        let (_, wanted) = self
            .table
            .find(name)
            .ok_or_else(|| Error::internal(format!("the table has no column {name}")))?;
        let wanted = wanted.clone();
        let result = without_ids(&wanted);
        let in_file = index_by_id(&wanted, &self.file).and_then(|index| Some((index, self.file.get(index)?)));
        let Some((index, in_file)) = in_file else {
            return Ok(Arc::new(Literal::new(ScalarValue::try_from(result.data_type())?)));
        };

        let column = Arc::new(Column::new(in_file.name(), index));
        if in_file.data_type() == result.data_type() {
            return Ok(column);
        }

        let run = move |args: &[Arg], _| {
            conformed(&args.first().ok_or_else(|| Error::internal("no column"))?.array, &wanted)
        };
        // `name` tells the functions of different columns apart, because DataFusion may compute equal ones only once.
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

impl PhysicalExprAdapterFactory for FieldIdAdapter {
    fn create(&self, _: SchemaRef, file: SchemaRef) -> EngineResult<Arc<dyn PhysicalExprAdapter>> {
        Ok(Arc::new(FieldIdAdapter { table: self.table.clone(), file: file.fields().clone() }))
    }
}

impl PhysicalExprAdapter for FieldIdAdapter {
    fn rewrite(&self, expr: Arc<dyn PhysicalExpr>) -> EngineResult<Arc<dyn PhysicalExpr>> {
        let adapt = |node: Arc<dyn PhysicalExpr>| match node.downcast_ref::<Column>() {
            Some(column) => Ok(Transformed::yes(self.column(column.name())?)),
            None => Ok(Transformed::no(node)),
        };
        Ok(expr.transform_up(adapt)?.data)
    }
}
