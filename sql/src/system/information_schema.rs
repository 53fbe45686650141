//! The tables of `information_schema`.
//!
//! A column is `name:type=value`, and text if it has no type. The closure's rows give the first columns; the others have their
//! `value`, or null, in all rows. An `empty` table never has rows. The catalog has only what the user may know of.

use super::{Attribute, Catalog, CatalogRelation, Row, SystemTable, empty, row, table_of};
use crate::functions::StatementEnv;
use crate::values::Ty;

pub(super) const ALL: &[SystemTable] = &[
    table_of(
        "schemata",
        "catalog_name schema_name schema_owner default_character_set_catalog default_character_set_schema
         default_character_set_name sql_path",
        |catalog, env| {
            catalog.schemas.values().map(|schema| row![super::DATABASE, &*schema.name, &*env.user]).collect()
        },
    ),
    table_of(
        "tables",
        "table_catalog table_schema table_name table_type self_referencing_column_name
         reference_generation user_defined_type_catalog user_defined_type_schema user_defined_type_name
         is_insertable_into=NO is_typed=NO commit_action",
        |catalog, _| {
            catalog
                .all()
                .map(|(_, relation)| {
                    named(relation, row![if relation.is_view { "VIEW" } else { "BASE TABLE" }])
                })
                .collect()
        },
    ),
    table_of(
        "views",
        "table_catalog table_schema table_name view_definition check_option=NONE is_updatable=NO
         is_insertable_into=NO",
        |catalog, _| {
            catalog
                .all()
                .filter(|(_, relation)| relation.is_view)
                .map(|(_, relation)| named(relation, row![relation.definition.as_deref()]))
                .collect()
        },
    ),
    table_of(
        "columns",
        "table_catalog table_schema table_name column_name ordinal_position:int4 is_nullable data_type
         udt_name numeric_precision:int4 numeric_precision_radix:int4 numeric_scale:int4
         datetime_precision:int4 column_default character_maximum_length:int4 character_octet_length:int4
         interval_type interval_precision:int4 character_set_catalog character_set_schema
         character_set_name collation_catalog collation_schema collation_name domain_catalog
         domain_schema domain_name udt_catalog=lipno udt_schema=pg_catalog dtd_identifier
         is_self_referencing=NO is_identity=NO identity_generation is_generated=NEVER
         generation_expression is_updatable=NO",
        |catalog, _| {
            catalog
                .attributes()
                .map(|entry| named(entry.relation, column(entry.number, entry.attribute)))
                .collect()
        },
    ),
    table_of(
        "character_sets",
        "character_set_name character_repertoire=UCS form_of_use=UTF8 default_collate_catalog=lipno",
        |_, _| vec![row!["UTF8"]],
    ),
    table_of("table_privileges", PRIVILEGES, privileges),
    table_of("role_table_grants", PRIVILEGES, privileges),
    empty(
        "table_constraints",
        "constraint_catalog constraint_schema constraint_name table_catalog table_schema table_name
         constraint_type is_deferrable initially_deferred",
    ),
    empty(
        "key_column_usage",
        "constraint_catalog constraint_schema constraint_name table_catalog table_schema table_name
         column_name ordinal_position:int4 position_in_unique_constraint:int4",
    ),
    empty(
        "constraint_column_usage",
        "table_catalog table_schema table_name column_name constraint_catalog constraint_schema
         constraint_name",
    ),
    empty(
        "referential_constraints",
        "constraint_catalog constraint_schema constraint_name unique_constraint_catalog
         unique_constraint_schema unique_constraint_name match_option update_rule delete_rule",
    ),
    empty("check_constraints", "constraint_catalog constraint_schema constraint_name check_clause"),
    empty(
        "column_privileges",
        "grantor grantee table_catalog table_schema table_name column_name privilege_type is_grantable",
    ),
    empty(
        "routines",
        "specific_catalog specific_schema specific_name routine_catalog routine_schema routine_name
         routine_type data_type",
    ),
    empty(
        "parameters",
        "specific_catalog specific_schema specific_name ordinal_position:int4 parameter_mode
         parameter_name data_type",
    ),
    empty("sequences", "sequence_catalog sequence_schema sequence_name data_type"),
    empty(
        "triggers",
        "trigger_catalog trigger_schema trigger_name event_manipulation event_object_schema
         event_object_table",
    ),
    empty("domains", "domain_catalog domain_schema domain_name data_type"),
    empty("foreign_tables", "foreign_table_catalog foreign_table_schema foreign_table_name"),
];

const PRIVILEGES: &str =
    "table_catalog table_schema table_name grantee grantor privilege_type=SELECT is_grantable=NO
         with_hierarchy=YES";

/// A row that begins with the relation's database, schema and name.
fn named(listed: &CatalogRelation, rest: Row) -> Row {
    [row![super::DATABASE, listed.schema(), listed.name()], rest].concat()
}

fn privileges(catalog: &Catalog, env: &StatementEnv) -> Vec<Row> {
    catalog
        .all()
        .filter(|(_, relation)| relation.may_read)
        .map(|(_, relation)| named(relation, row![&*env.user, &*env.user]))
        .collect()
}

/// A row of `columns`, from `column_name` to `datetime_precision`.
fn column(position: i32, attribute: &Attribute) -> Row {
    let is_array = attribute.ty.element().is_some();
    // `row()` is the type's row of `pg_type`, or for an array that of its elements.
    let data_type = if is_array { "ARRAY" } else { attribute.ty.row().sql_name };
    let udt_prefix = if is_array { "_" } else { "" };

    let (precision, radix, scale) = match attribute.ty {
        Ty::Int2 | Ty::Int4 | Ty::Int8 => (Some(8 * i32::from(attribute.ty.length())), Some(2), Some(0)),
        Ty::Float4 => (Some(24), Some(2), None),
        Ty::Float8 => (Some(53), Some(2), None),
        Ty::Decimal(precision, scale) => (Some(precision.into()), Some(10), Some(i32::from(scale))),
        Ty::Numeric => (None, Some(10), None),
        _ => (None, None, None),
    };
    let decimals = if attribute.ty == Ty::Date {
        Some(0)
    } else {
        // Times, both timestamps and intervals, which all have microseconds.
        (Ty::Time..=Ty::Interval).contains(&attribute.ty).then_some(6)
    };

    row![
        &*attribute.name,
        position,
        if attribute.is_required { "NO" } else { "YES" },
        data_type,
        format!("{udt_prefix}{}", attribute.ty.row().name),
        precision,
        radix,
        scale,
        decimals
    ]
}
