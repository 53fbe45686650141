//! Functions about the session and the catalog, which drivers and BI tools call.
//!
//! Each entry is `name|alias(arguments) result` and the rule for one row, in which `call.int(0)` is the first argument. `?`
//! marks an optional argument. With `lax`, null arguments reach the rule; `volatile` keeps it from being computed while
//! planning; and with `catalog`, the list of the user's tables is loaded first.

use super::{Call, FunctionTable, ok};
use crate::error::{Error, Result, code};
use crate::names::PUBLIC;
use crate::system::{self, CatalogRelation};
use crate::values::{Reg, Ty, Value};
use std::time::Duration;
use tokio::runtime::Handle;

pub(super) const ALL: FunctionTable = &[
    ("version() text", |_| {
        ok(format!("PostgreSQL {} (Lipno {}), 64-bit", system::VERSION, env!("CARGO_PKG_VERSION")))
    }),
    ("current_database|current_catalog() name", |_| ok(system::DATABASE)),
    ("current_schema() name", |call| ok(schemas(call).first().map(String::as_str))),
    ("current_schemas(bool) name[]", |call| {
        let implicit = (*call.value(0) == Value::Bool(true)).then(|| "pg_catalog".to_string());
        Ok(implicit.into_iter().chain(schemas(call)).collect())
    }),
    ("current_user|session_user|user|current_role() name", |call| ok(&*call.env.user)),
    // A user sees only one role, its own, which owns everything.
    ("pg_get_userbyid(oid) name", |call| ok(&*call.env.user)),
    ("pg_backend_pid() int4", |call| ok(call.env.pid)),
    // These two reach only the user's own sessions, unless it is a super user.
    // The flag says whether the session ends, or only its statement.
    ("pg_cancel_backend(int8) bool volatile", |call| {
        ok(call.env.sessions.interrupt(call.int(0), call.env, false))
    }),
    ("pg_terminate_backend(int8) bool volatile", |call| {
        ok(call.env.sessions.interrupt(call.int(0), call.env, true))
    }),
    ("pg_advisory_unlock_all() text volatile", |_| ok("")),
    ("pg_sleep(float8) text volatile", sleep),
    ("current_setting(text, bool?) text", |call| match call.env.settings.lock().get(call.text(0)) {
        Err(_) if *call.value(1) == Value::Bool(true) => Ok(Value::Null),
        found => ok(found?.value),
    }),
    ("set_config(text, text, bool) text volatile", |call| {
        call.env
            .settings
            .lock()
            .set(call.text(0), Some(call.text(1)), *call.value(2) == Value::Bool(true))
            .and_then(|()| ok(call.text(1)))
    }),
    ("pg_is_in_recovery() bool", |_| ok(false)),
    ("pg_postmaster_start_time() timestamptz", |call| ok(call.env.sessions.started)),
    ("pg_encoding_to_char(int4) name", |_| ok("UTF8")),
    ("pg_client_encoding|getdatabaseencoding() name", |_| ok("UTF8")),
    ("pg_my_temp_schema() oid catalog", |call| {
        ok(i64::from(call.catalog()?.schema_oid(crate::names::TEMPORARY).unwrap_or(0)))
    }),
    ("pg_is_other_temp_schema(oid) bool", |_| ok(false)),
    ("pg_table_is_visible(oid) bool catalog", |call| {
        let catalog = call.catalog()?;
        ok(relation(call)?.is_none_or(|listed| catalog.is_on_path(listed)))
    }),
    ("pg_type_is_visible|pg_function_is_visible|pg_collation_is_visible(oid) bool", |_| ok(true)),
    ("pg_typeof(any) text lax", |call| ok(call.ty(0).to_string())),
    ("format_type(oid, int4) text lax", |call| {
        ok(call.value(0).int().map(|oid| system::type_name(oid, call.value(1).int())))
    }),
    ("pg_get_expr(text, oid, bool?) text", |call| ok(call.text(0))),
    ("pg_get_viewdef(regclass, any?) text catalog", |call| {
        ok(relation(call)?.and_then(|listed| listed.definition.as_deref()))
    }),
    ("obj_description(oid, text?) text catalog", |call| ok(call.catalog()?.comment(call.int(0)))),
    ("col_description(oid, int4) text catalog", |call| {
        ok(relation(call)?.and_then(|listed| {
            listed.columns.get(usize::try_from(call.int(1) - 1).ok()?)?.comment.as_deref()
        }))
    }),
    ("pg_relation_size|pg_table_size|pg_total_relation_size|pg_indexes_size(regclass, text?) int8", |_| {
        Ok(Value::Null)
    }),
    ("pg_database_size(any) int8", |_| Ok(Value::Null)),
    ("pg_size_pretty(int8) text", |call| {
        let (power, unit) = (0..)
            .zip(["bytes", "kB", "MB", "GB", "TB"])
            .find(|(power, _)| call.int(0).unsigned_abs() >> (10 * power) < 10_240)
            .unwrap_or((5, "PB"));
        ok(format!("{} {unit}", (call.int(0) as f64 / 1024_f64.powi(power)).round()))
    }),
    (
        "shobj_description|pg_get_serial_sequence|pg_tablespace_location|pg_get_partkeydef|pg_get_indexdef|pg_get_constraintdef|pg_get_ruledef|pg_get_triggerdef|\
      pg_get_function_result|pg_get_function_arguments|pg_get_function_identity_arguments|pg_get_functiondef|inet_server_addr|inet_client_addr(any...) text",
        |_| Ok(Value::Null),
    ),
    ("to_regclass(text) regclass catalog", |call| ok(call.catalog()?.oid_of(Reg::Class, call.text(0)).ok())),
    ("to_regtype(text) regtype", |call| ok(Ty::named(&call.text(0).to_lowercase()).map(Ty::oid))),
    ("has_table_privilege|has_any_column_privilege(any, any, text?) bool catalog", |call| {
        may_select(call, 2)
    }),
    ("has_column_privilege(any, any, any, text?) bool catalog", |call| may_select(call, 3)),
    (
        "has_schema_privilege|has_database_privilege|has_function_privilege|has_type_privilege|pg_has_role(any, any, text?) bool",
        |call| ok(!call.text(call.args.len() - 1).to_uppercase().contains("CREATE")),
    ),
];

/// The schemas of the search path that exist. The planner has the catalog loaded if the path has any but `public`.
fn schemas(call: &Call<'_>) -> Vec<String> {
    let mut path = call.env.settings.lock().search_path();
    path.retain(|name| call.env.catalog.as_ref().is_some_and(|catalog| catalog.has_schema(name)));
    if !path.iter().any(|name| name == PUBLIC) {
        path.push(PUBLIC.into());
    }
    path
}

/// The table or view whose object id is the first argument.
fn relation<'a>(call: &Call<'a>) -> Result<Option<&'a CatalogRelation>> {
    Ok(call.catalog()?.relation(call.int(0)))
}

/// The table is the first of the last `count` arguments, and the privilege the last.
fn may_select(call: &Call<'_>, count: usize) -> Result<Value<'static>> {
    let catalog = call.catalog()?;
    let table = call.value(call.args.len() - count);
    let oid = table.int().map_or_else(|| catalog.oid_of(Reg::Class, table.text().unwrap_or_default()), Ok)?;
    ok(catalog
        .relation(oid)
        .map(|listed| listed.may_read && call.text(call.args.len() - 1).to_uppercase().contains("SELECT")))
}

/// `pg_sleep`. It waits for the statement to be cancelled, so a timeout means that it has slept in full.
fn sleep(call: &Call<'_>) -> Result<Value<'static>> {
    let pause = async {
        tokio::time::timeout(
            Duration::try_from_secs_f64(call.float(0)).unwrap_or_default(),
            call.env.cancel.cancelled(),
        )
        .await
    };
    match tokio::task::block_in_place(|| Handle::current().block_on(pause)) {
        Ok(()) => Err(Error::new(code::CANCELLED, "the statement was cancelled")),
        Err(_) => ok(""),
    }
}
