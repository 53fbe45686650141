//! The tables of `pg_catalog`. They have the columns of PostgreSQL 9.6, and those of later versions that tools ask for.
//!
//! A column is `name:type=value`, and text if it has no type. The function's rows give the first columns; the others have their
//! `value`, or null, in all rows. An `empty` table never has rows. The catalog has only what the user may know of.

use super::{
    Catalog, DATABASE, PG_CATALOG, PROCEDURES, RelationColumn, Row, SystemTable, USER, empty, row, table_of,
};
use crate::functions::StatementEnv;
use crate::values::{TYPES, Ty};
use sqlparser::keywords::RESERVED_FOR_COLUMN_ALIAS;

/// The first has the id of `pg_class`, and the others count on from there.
pub(super) const ALL: &[SystemTable] = &[
    table_of(
        "pg_class",
        "oid:oid relname:name relkind:char relnamespace:oid relowner:oid=10 reltype:oid=0
         reloftype:oid=0 relam:oid=0 relfilenode:oid=0 reltablespace:oid=0 relpages:int4=0
         reltuples:float4=-1 relallvisible:int4=0 reltoastrelid:oid=0 relhasindex:bool=f
         relisshared:bool=f relpersistence:char=p relnatts:int2 relchecks:int2=0 relhasoids:bool=f
         relhaspkey:bool=f relhasrules:bool=f relhastriggers:bool=f relhassubclass:bool=f
         relrowsecurity:bool=f relforcerowsecurity:bool=f relispopulated:bool=t relreplident:char=d
         relispartition:bool=f relpartbound relacl:text[] reloptions:text[] tableoid:oid=1259 xmin:oid=1",
        |catalog, _| {
            catalog
                .all()
                .map(|(oid, relation)| row![oid, relation.name(), relation.kind(), catalog.schema_oid(relation.schema())])
                .collect()
        },
    ),
    table_of(
        "pg_namespace",
        "oid:oid nspname:name nspowner:oid=10 nspacl:text[] tableoid:oid=1260 xmin:oid=1",
        |catalog, _| catalog.schemas.iter().map(|(oid, schema)| row![*oid, &*schema.name]).collect(),
    ),
    table_of(
        "pg_attribute",
        "attrelid:oid attname:name atttypid:oid attnum:int2 atttypmod:int4 attlen:int2 attndims:int4
         attnotnull:bool attisdropped:bool=f atthasdef:bool=f attstattarget:int4=-1 attcacheoff:int4=-1
         attbyval:bool=f attstorage:char=p attalign:char=i attislocal:bool=t attinhcount:int4=0
         attcollation:oid=0 attidentity:char= attgenerated:char= attcompression:char= attacl:text[]
         attoptions:text[] attfdwoptions:text[]",
        attributes,
    ),
    table_of(
        "pg_type",
        "oid:oid typname:name typlen:int2 typcategory:char typelem:oid typarray:oid typtype:char
         typinput:regproc typreceive:regproc typoutput:regproc typsend:regproc typnamespace:oid=11 typowner:oid=10
         typbyval:bool=f typispreferred:bool=f typisdefined:bool=t typdelim:char=, typrelid:oid=0
         typalign:char=i typstorage:char=p typnotnull:bool=f typbasetype:oid=0
         typtypmod:int4=-1 typndims:int4=0 typcollation:oid=0 typdefaultbin typdefault typacl:text[]",
        types,
    ),
    table_of(
        "pg_proc",
        "oid:oid proname:name pronamespace:oid proowner:oid=10 prolang:oid=12 proargdefaults
         prokind:char=f proisagg:bool=f proiswindow:bool=f prosecdef:bool=f proisstrict:bool=t
         proretset:bool=f provolatile:char=i pronargs:int2=0 prorettype:oid=25 proargtypes:oid[]={}
         proallargtypes:oid[] proargmodes:char[] proargnames:text[] prosrc= proacl:text[]",
        |_, _| PROCEDURES.iter().map(|(oid, name)| row![*oid, name.as_str(), PG_CATALOG]).collect(),
    ),
    table_of("pg_description", "objoid:oid objsubid:int4 description classoid:oid=1259", descriptions),
    table_of(
        "pg_database",
        "datname:name oid:oid=1 datdba:oid=10 encoding:int4=6 datcollate:name=C datctype:name=C.UTF-8
         datistemplate:bool=f datallowconn:bool=t datconnlimit:int4=-1 datlastsysoid:oid=16383
         dattablespace:oid=1663 datacl:text[]",
        |_, _| vec![row![DATABASE]],
    ),
    table_of(
        "pg_roles",
        "rolname:name oid:oid rolsuper:bool=f rolinherit:bool=t rolcreaterole:bool=f rolcreatedb:bool=f
         rolcanlogin:bool=t rolreplication:bool=f rolconnlimit:int4=-1 rolpassword
         rolvaliduntil:timestamptz rolbypassrls:bool=f rolconfig:text[]",
        user,
    ),
    table_of(
        "pg_user",
        "usename:name usesysid:oid usecreatedb:bool=f usesuper:bool=f userepl:bool=f usebypassrls:bool=f
         passwd valuntil:timestamptz useconfig:text[]",
        user,
    ),
    table_of(
        "pg_tablespace",
        "oid:oid spcname:name spcowner:oid=10 spcacl:text[] spcoptions:text[]",
        |_, _| vec![row![1_663, "pg_default"]],
    ),
    table_of(
        "pg_tables",
        "tablename:name tableowner:name schemaname:name tablespace:name hasindexes:bool=f
         hasrules:bool=f hastriggers:bool=f rowsecurity:bool=f",
        |catalog, env| {
            catalog
                .all()
                .filter(|(_, relation)| !relation.is_view && !relation.is_scheduled()).map(|(_, relation)| row![relation.name(), &*env.user, relation.schema()])
                .collect()
        },
    ),
    table_of("pg_views", "viewname:name viewowner:name definition schemaname:name", |catalog, env| {
        catalog
            .all()
            .filter(|(_, relation)| relation.is_view)
            .map(|(_, relation)| row![relation.name(), &*env.user, relation.definition.as_deref(), relation.schema()])
            .collect()
    }),
    table_of(
        "pg_settings",
        "name setting unit category short_desc context=user vartype=string source=default",
        |_, env| env.settings.lock().all().map(|setting| row![setting.name, setting.value]).collect(),
    ),
    table_of(
        "pg_stat_activity",
        "pid:int4 usename:name state query query_start:timestamptz application_name datname:name=lipno
         datid:oid=1 client_addr wait_event wait_event_type backend_start:timestamptz
         xact_start:timestamptz",
        |_, env| env.sessions.activity(env),
    ),
    table_of("pg_get_keywords", "word catcode:char=R catdesc=reserved", |_, _| {
        RESERVED_FOR_COLUMN_ALIAS.iter().map(|word| row![word.to_string().to_lowercase()]).collect()
    }),
    table_of("pg_timezone_names", "name", |_, _| {
        chrono_tz::TZ_VARIANTS.iter().map(|zone| row![zone.name()]).collect()
    }),
    table_of(
        "lipno_schedules",
        "name:name mode every:interval last_run:timestamptz last_rows:int8 error",
        |catalog, _| {
            catalog
                .all()
                .filter(|(_, relation)| relation.is_scheduled()).map(|(_, relation)| [row![&*relation.key], relation.schedule.clone()].concat())
                .collect()
        },
    ),
    empty("pg_aggregate", "aggfnoid:regproc aggkind:char"),
    empty("pg_available_extensions", "name:name default_version installed_version comment"),
    empty("pg_conversion", "oid:oid conname:name conforencoding:int4 contoencoding:int4"),
    empty("pg_default_acl", "oid:oid defaclrole:oid defaclnamespace:oid defaclobjtype:char defaclacl"),
    empty("pg_am", "oid:oid amname:name amtype:char amcanorder:bool"),
    empty("pg_attrdef", "oid:oid adrelid:oid adnum:int2 adbin adsrc"),
    empty("pg_auth_members", "roleid:oid member:oid grantor:oid admin_option:bool"),
    empty("pg_cast", "oid:oid castsource:oid casttarget:oid castfunc:oid castcontext:char"),
    empty(
        "pg_collation",
        "oid:oid collname:name collnamespace:oid collencoding:int4 collcollate:name collctype:name",
    ),
    empty(
        "pg_constraint",
        "oid:oid conname:name connamespace:oid contype:char condeferrable:bool condeferred:bool
         convalidated:bool conrelid:oid contypid:oid conindid:oid conparentid:oid confrelid:oid
         confupdtype:char confdeltype:char confmatchtype:char conkey:int2[] confkey:int2[] conbin consrc",
    ),
    empty(
        "pg_depend",
        "classid:oid objid:oid objsubid:int4 refclassid:oid refobjid:oid refobjsubid:int4 deptype:char",
    ),
    empty("pg_enum", "oid:oid enumtypid:oid enumsortorder:float4 enumlabel:name"),
    empty("pg_event_trigger", "oid:oid evtname:name"),
    empty("pg_extension", "oid:oid extname:name extowner:oid extnamespace:oid extversion"),
    empty("pg_foreign_data_wrapper", "oid:oid fdwname:name"),
    empty("pg_foreign_server", "oid:oid srvname:name srvfdw:oid"),
    empty("pg_foreign_table", "ftrelid:oid ftserver:oid ftoptions:text[]"),
    empty(
        "pg_index",
        "indexrelid:oid indrelid:oid indnatts:int2 indnkeyatts:int2 indisunique:bool indisprimary:bool
         indisexclusion:bool indisclustered:bool indisvalid:bool indisreplident:bool indkey:int2[]
         indclass:oid[] indoption:int2[] indexprs indpred",
    ),
    empty("pg_indexes", "schemaname:name tablename:name indexname:name tablespace:name indexdef"),
    empty("pg_inherits", "inhrelid:oid inhparent:oid inhseqno:int4"),
    empty("pg_language", "oid:oid lanname:name"),
    empty("pg_locks", "locktype relation:oid pid:int4 mode granted:bool"),
    table_of("pg_matviews",
        "schemaname:name matviewname:name matviewowner:name tablespace:name hasindexes:bool
         ispopulated:bool definition", materialized_views,
    ),
    empty("pg_opclass", "oid:oid opcname:name opcdefault:bool"),
    empty("pg_operator", "oid:oid oprname:name oprnamespace:oid"),
    empty("pg_partitioned_table", "partrelid:oid partstrat:char partattrs:int2[]"),
    empty(
        "pg_policy",
        "oid:oid polname:name polrelid:oid polcmd:char polpermissive:bool polroles:oid[] polqual
         polwithcheck",
    ),
    empty("pg_publication", "oid:oid pubname:name puballtables:bool"),
    empty("pg_publication_rel", "oid:oid prpubid:oid prrelid:oid"),
    empty("pg_range", "rngtypid:oid rngsubtype:oid rngmultitypid:oid"),
    empty("pg_replication_slots", "slot_name:name plugin:name slot_type database:name active:bool"),
    empty("pg_rewrite", "oid:oid rulename:name ev_class:oid ev_type:char ev_enabled:char"),
    empty("pg_rules", "schemaname:name tablename:name rulename:name definition"),
    empty("pg_seclabel", "objoid:oid classoid:oid objsubid:int4 provider label"),
    empty(
        "pg_sequence",
        "seqrelid:oid seqtypid:oid seqstart:int8 seqincrement:int8 seqmax:int8 seqmin:int8 seqcache:int8
         seqcycle:bool",
    ),
    empty("pg_shdescription", "objoid:oid classoid:oid description"),
    empty("pg_stat_all_tables", "relid:oid schemaname:name relname:name n_live_tup:int8"),
    empty("pg_stat_user_tables", "relid:oid schemaname:name relname:name n_live_tup:int8"),
    empty("pg_statistic_ext", "oid:oid stxrelid:oid stxname:name"),
    empty("pg_stats", "schemaname:name tablename:name attname:name null_frac:float4 n_distinct:float4"),
    empty(
        "pg_trigger",
        "oid:oid tgrelid:oid tgname:name tgfoid:oid tgenabled:char tgisinternal:bool tgconstraint:oid
         tgconstrrelid:oid tgargs:bytea tgnargs:int2",
    ),
];

fn materialized_views(catalog: &Catalog, env: &StatementEnv) -> Vec<Row> {
    let scheduled = catalog.all().map(|(_, relation)| relation).filter(|relation| relation.is_scheduled());
    scheduled
        .map(|table| {
            row![
                table.schema(),
                table.name(),
                &*env.user,
                None::<&str>,
                false,
                !table.is_empty,
                table.definition.as_deref()
            ]
        })
        .collect()
}

/// The one role that a user sees, which is its own.
fn user(_: &Catalog, env: &StatementEnv) -> Vec<Row> {
    vec![row![&*env.user, USER]]
}

/// The rows of `pg_attribute`: one for each column of a table or view, whose id is `oid`.
fn attributes(catalog: &Catalog, _: &StatementEnv) -> Vec<Row> {
    let row = |RelationColumn { oid, number, attribute, .. }| {
        let ty = attribute.ty;
        let dimensions = i32::from(ty.element().is_some());
        row![
            oid,
            &*attribute.name,
            ty.oid(),
            number,
            ty.modifier(),
            ty.length(),
            dimensions,
            attribute.is_required
        ]
    };
    catalog.attributes().map(row).collect()
}

/// Each type, and then the types of their arrays. "p" marks a pseudo-type, and "b" a base type.
fn types(_: &Catalog, _: &StatementEnv) -> Vec<Row> {
    let procedures = |type_name| -> Row {
        let oid_of = |name| PROCEDURES.iter().find(|(_, known)| *known == name).map(|(oid, _)| *oid).into();
        super::procedures_of(type_name).map(oid_of).into()
    };

    let scalars = TYPES.iter().map(|entry| {
        let kind = if matches!(entry.ty, Ty::Unknown | Ty::Record) { "p" } else { "b" };
        [
            row![entry.oid, entry.name, entry.length, entry.category, 0, entry.array_oid, kind],
            procedures(entry.name),
        ]
        .concat()
    });
    let arrays = TYPES.iter().filter(|entry| entry.array_oid != 0).map(|entry| {
        [row![entry.array_oid, format!("_{}", entry.name), -1, "A", entry.oid, 0, "b"], procedures("array")]
            .concat()
    });
    scalars.chain(arrays).collect()
}

/// The comments of tables, under the column number 0, and those of their columns.
fn descriptions(catalog: &Catalog, _: &StatementEnv) -> Vec<Row> {
    let of_tables =
        catalog.all().filter_map(|(oid, relation)| Some(row![oid, 0, relation.comment.as_deref()?]));
    let of_columns = catalog
        .attributes()
        .filter_map(|column| Some(row![column.oid, column.number, column.attribute.comment.as_deref()?]));
    of_tables.chain(of_columns).collect()
}
