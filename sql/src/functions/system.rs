//! Functions about the session and the catalog, which drivers and BI tools call.

use super::{Call, Table, ok};
use crate::error::{Error, Result, code};
use crate::system::{self, Listed};
use crate::values::{Reg, Ty, Value};
use std::time::Duration;
use tokio::runtime::Handle;

#[rustfmt::skip]
pub(super) const ALL: Table = &[
    ("version() text", |_| ok(format!("PostgreSQL {} (Lipno {}), 64-bit", system::VERSION, env!("CARGO_PKG_VERSION")))),
    ("current_database|current_catalog() name", |_| ok(system::DATABASE)),
    ("current_schema() name", |_| ok("public")),
    ("current_schemas(bool) name[]", |c| Ok(["pg_catalog", "public"].into_iter().skip(usize::from(*c.value(0) != Value::Bool(true))).collect())),
    ("current_user|session_user|user|current_role() name", |c| ok(&*c.env.user)),
    ("pg_get_userbyid(oid) name", |c| ok(&*c.env.user)),
    ("pg_backend_pid() int4", |c| ok(c.env.pid)),
    ("pg_cancel_backend(int8) bool volatile", |c| ok(c.env.sessions.interrupt(c.int(0), &c.env.user, false))),
    ("pg_terminate_backend(int8) bool volatile", |c| ok(c.env.sessions.interrupt(c.int(0), &c.env.user, true))),
    ("pg_advisory_unlock_all() text volatile", |_| ok("")),
    ("pg_sleep(float8) text volatile", sleep),
    ("current_setting(text, bool?) text", |c| match c.env.settings.lock().get(c.text(0)) {
        Err(_) if *c.value(1) == Value::Bool(true) => Ok(Value::Null),
        found => ok(found?.1),
    }),
    ("set_config(text, text, bool) text volatile", |c| c.env.settings.lock().set(c.text(0), Some(c.text(1)), *c.value(2) == Value::Bool(true)).and_then(|()| ok(c.text(1)))),
    ("pg_is_in_recovery() bool", |_| ok(false)),
    ("pg_postmaster_start_time() timestamptz", |c| ok(c.env.sessions.started)),
    ("pg_encoding_to_char(int4) name", |_| ok("UTF8")),
    ("pg_client_encoding|getdatabaseencoding() name", |_| ok("UTF8")),
    ("pg_my_temp_schema() oid", |_| ok(0)),
    ("pg_is_other_temp_schema(oid) bool", |_| ok(false)),
    ("pg_table_is_visible|pg_type_is_visible|pg_function_is_visible|pg_collation_is_visible(oid) bool", |_| ok(true)),
    ("pg_typeof(any) text lax", |c| ok(c.ty(0).to_string())),
    ("format_type(oid, int4) text lax", |c| ok(c.value(0).int().map(|oid| system::type_name(oid, c.value(1).int())))),
    ("pg_get_expr(text, oid, bool?) text", |c| ok(c.text(0))),
    ("pg_get_viewdef(regclass, any?) text catalog", |c| ok(relation(c)?.and_then(|r| r.definition.as_deref()))),
    ("obj_description(oid, text?) text catalog", |c| ok(relation(c)?.and_then(|r| r.comment.as_deref()))),
    ("col_description(oid, int4) text catalog", |c| ok(relation(c)?.and_then(|r| r.columns.get(usize::try_from(c.int(1) - 1).ok()?)?.comment.as_deref()))),
    ("pg_relation_size|pg_table_size|pg_total_relation_size|pg_indexes_size(regclass, text?) int8", |_| Ok(Value::Null)),
    ("pg_database_size(any) int8", |_| Ok(Value::Null)),
    ("pg_size_pretty(int8) text", |c| {
        let (n, unit) = (0..).zip(["bytes", "kB", "MB", "GB", "TB"]).find(|(n, _)| c.int(0).unsigned_abs() >> (10 * n) < 10_240).unwrap_or((5, "PB"));
        ok(format!("{} {unit}", (c.int(0) as f64 / 1024_f64.powi(n)).round()))
    }),
    ("shobj_description|pg_get_serial_sequence|pg_tablespace_location|pg_get_partkeydef|pg_get_indexdef|pg_get_constraintdef|pg_get_ruledef|pg_get_triggerdef|\
      pg_get_function_result|pg_get_function_arguments|pg_get_function_identity_arguments|pg_get_functiondef|inet_server_addr|inet_client_addr(any...) text", |_| Ok(Value::Null)),
    ("to_regclass(text) regclass catalog", |c| ok(c.catalog()?.oid_of(Reg::Class, c.text(0)).ok())),
    ("to_regtype(text) regtype", |c| ok(Ty::named(&c.text(0).to_lowercase()).map(Ty::oid))),
    ("has_table_privilege|has_any_column_privilege(any, any, text?) bool catalog", |c| may_select(c, 2)),
    ("has_column_privilege(any, any, any, text?) bool catalog", |c| may_select(c, 3)),
    ("has_schema_privilege|has_database_privilege|has_function_privilege|has_type_privilege|pg_has_role(any, any, text?) bool", |c| {
        ok(!c.text(c.args.len() - 1).to_uppercase().contains("CREATE"))
    }),
];

fn relation<'a>(c: &Call<'a>) -> Result<Option<&'a Listed>> {
    Ok(c.catalog()?.relation(c.int(0)))
}

/// The table is the first of the last `count` arguments, and the privilege the last.
fn may_select(c: &Call<'_>, count: usize) -> Result<Value<'static>> {
    let (catalog, table) = (c.catalog()?, c.value(c.args.len() - count));
    let oid = table.int().map_or_else(|| catalog.oid_of(Reg::Class, table.text().unwrap_or_default()), Ok)?;
    ok(catalog
        .relation(oid)
        .map(|r| r.may_read && c.text(c.args.len() - 1).to_uppercase().contains("SELECT")))
}

fn sleep(c: &Call<'_>) -> Result<Value<'static>> {
    let pause = async {
        tokio::time::timeout(
            Duration::try_from_secs_f64(c.float(0)).unwrap_or_default(),
            c.env.cancel.cancelled(),
        )
        .await
    };
    match tokio::task::block_in_place(|| Handle::current().block_on(pause)) {
        Ok(()) => Err(Error::new(code::CANCELLED, "the statement was cancelled")),
        Err(_) => ok(""),
    }
}
