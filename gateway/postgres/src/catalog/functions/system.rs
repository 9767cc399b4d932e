//! Functions that describe the session and the catalog.

use std::time::Duration;

use super::{ANY, Call, Function, function};
use crate::catalog::cast::{missing_object, object_named};
use crate::catalog::datum::{Datum, too_large, unsupported};
use crate::catalog::names::{parse_ident, quote_ident, quote_literal};
use crate::catalog::rows::UTF8;
use crate::catalog::snapshot::{RELATIONS, Relation, SIZES, Schema, index_definition};
use crate::catalog::types::{
    self, BOOL, FLOAT8, INT4, INT8, NAME, NAME_ARRAY, OID, Oid, REGCLASS, REGNAMESPACE, REGPROC, REGROLE,
    REGTYPE, TEXT, TEXT_ARRAY, VOID,
};
use crate::errors::{PgError, PgResult};

/// What `version()` returns. Clients read the version of the protocol's dialect from its start.
const VERSION: &str = concat!("PostgreSQL 15.0 (Tidemark ", env!("CARGO_PKG_VERSION"), ")");

const SLEEP_MAX: Duration = Duration::from_hours(1);
const CHANGED_SETTINGS_MAX: usize = 64;

pub(super) static FUNCTIONS: &[Function] = &[
    // The session
    function("version", &[], TEXT, |_| Ok(VERSION.into())),
    function("current_user session_user current_role user getpgusername", &[], NAME, |call| {
        Ok(call.snapshot.user.as_str().into())
    }),
    function("current_database current_catalog", &[], NAME, |call| {
        Ok(call.snapshot.current_database().into())
    }),
    function("current_schema", &[], NAME, |call| Ok(call.snapshot.database.as_ref().into())),
    function("current_schemas", &[BOOL], NAME_ARRAY, |call| {
        let implicit = call.flag(0).then_some("pg_catalog");
        Ok(implicit.into_iter().chain(call.snapshot.database.as_deref()).map(Datum::from).collect())
    }),
    function("current_setting", &[TEXT, BOOL], TEXT, current_setting).optional(1),
    function("set_config", &[TEXT, TEXT, BOOL], TEXT, set_config),
    function("pg_backend_pid", &[], INT4, |call| Ok(call.snapshot.backend_pid.into())),
    function("pg_client_encoding getdatabaseencoding", &[], NAME, |_| Ok("UTF8".into())),
    // PostgreSQL gives NULL on a local socket, so clients expect it.
    function("inet_server_addr inet_client_addr", &[], TEXT, |_| Ok(Datum::Null)),
    function("inet_server_port inet_client_port", &[], INT4, |_| Ok(Datum::Null)),
    function("pg_my_temp_schema", &[], OID, |_| Ok(0.into())),
    function("pg_is_in_recovery pg_is_other_temp_schema pg_jit_available", &[], BOOL, |_| Ok(false.into())),
    // No lock can be held.
    function("pg_advisory_unlock_all", &[], VOID, |_| Ok("".into())),
    function("pg_sleep", &[FLOAT8], VOID, sleep),
    // Names and types
    function("quote_ident", &[TEXT], TEXT, |call| Ok(quote_ident(call.text(0)).into())),
    function("quote_literal", &[TEXT], TEXT, |call| Ok(quote_literal(call.text(0)).into())),
    function("parse_ident", &[TEXT], TEXT_ARRAY, |call| {
        let invalid =
            || PgError::new("22023", format!("string is not a valid identifier: \"{}\"", call.text(0)));
        Datum::array(parse_ident(call.text(0)).ok_or_else(invalid)?.into_iter().map(Datum::from).collect())
    }),
    function("format_type", &[OID, INT4], TEXT, |call| {
        Ok(call.value(0).as_int().map(|_| types::format_type(call.oid(0), call.int(1))).into())
    })
    .takes_null(),
    function("pg_typeof", &[ANY], REGTYPE, |call| Ok(call.ty(0).into())).takes_null(),
    function("to_regclass", &[TEXT], REGCLASS, |call| Ok(look_up(call, REGCLASS))).reading(RELATIONS),
    function("to_regtype", &[TEXT], REGTYPE, |call| Ok(look_up(call, REGTYPE))),
    function("to_regnamespace", &[TEXT], REGNAMESPACE, |call| Ok(look_up(call, REGNAMESPACE))),
    function("to_regrole", &[TEXT], REGROLE, |call| Ok(look_up(call, REGROLE))),
    function("to_regproc", &[TEXT], REGPROC, |call| Ok(look_up(call, REGPROC))),
    function("pg_get_userbyid", &[OID], NAME, |call| {
        let name = call.snapshot.role_name(call.oid(0));
        Ok(name.map_or_else(|| format!("unknown (OID={})", call.oid(0)), str::to_owned).into())
    }),
    function("pg_encoding_to_char", &[INT4], NAME, |call| {
        Ok(if call.int(0) == UTF8 { "UTF8" } else { "" }.into())
    }),
    function("pg_char_to_encoding", &[TEXT], INT4, |call| {
        Ok(if call.text(0).replace('-', "").eq_ignore_ascii_case("UTF8") { UTF8 } else { -1 }.into())
    }),
    function("pg_table_is_visible", &[OID], BOOL, |call| {
        Ok(relation(call).map(|relation| call.snapshot.is_visible(relation)).into())
    })
    .reading(RELATIONS),
    // All such objects are in pg_catalog.
    function(
        "pg_type_is_visible pg_function_is_visible pg_collation_is_visible pg_operator_is_visible \
         pg_opclass_is_visible",
        &[OID],
        BOOL,
        |_| Ok(true.into()),
    ),
    // Definitions
    function("obj_description", &[OID], TEXT, |call| {
        Ok(relation(call).and_then(|relation| relation.comment.as_ref()).into())
    })
    .reading(RELATIONS),
    function("pg_get_viewdef", &[REGCLASS], TEXT, |call| {
        Ok(relation(call).and_then(|relation| relation.definition.as_ref()).into())
    })
    .reading(RELATIONS),
    function("pg_get_indexdef", &[OID, INT4, BOOL], TEXT, |call| Ok(index_text(call).into()))
        .optional(2)
        .reading(RELATIONS),
    function("pg_get_constraintdef", &[OID, BOOL], TEXT, |call| {
        let index = call.snapshot.relation(call.oid(0).wrapping_sub(1)).filter(|index| index.kind == "i");
        Ok(index.map(|index| format!("PRIMARY KEY ({})", index.column_list())).into())
    })
    .optional(1)
    .reading(RELATIONS),
    // There are no such comments, expressions or objects.
    function(
        "col_description shobj_description pg_get_expr pg_get_partkeydef pg_get_partition_constraintdef \
         pg_get_serial_sequence pg_get_ruledef pg_get_triggerdef pg_get_functiondef pg_get_function_result \
         pg_get_function_arguments pg_get_function_identity_arguments pg_relation_filepath",
        &[ANY],
        TEXT,
        |_| Ok(Datum::Null),
    ),
    // The first thing that pg_dump misses.
    function("acldefault", &[ANY, ANY], TEXT_ARRAY, |_| {
        Err(PgError::new("0A000", "pg_dump and its function acldefault are not supported")
            .hint("use tidemark backup for a database, and tidemark export or COPY for a table"))
    }),
    function("pg_tablespace_location", &[OID], TEXT, |_| Ok("".into())),
    function("pg_relation_is_publishable", &[ANY], BOOL, |_| Ok(false.into())),
    // Sizes
    function("pg_table_size pg_relation_size pg_total_relation_size", &[REGCLASS], INT8, |call| {
        Ok(relation(call).and_then(|relation| relation.bytes).into())
    })
    .reading(SIZES),
    function("pg_indexes_size pg_stat_get_numscans", &[ANY], INT8, |_| Ok(0.into())),
    function("pg_database_size", &[ANY], INT8, |call| {
        Ok(schema(call, 0).and_then(|schema| schema.bytes).into())
    })
    .reading(SIZES),
    function("pg_size_pretty", &[INT8], TEXT, |call| Ok(pretty_size(call.int(0)).into())),
    // Privileges
    function("has_table_privilege has_any_column_privilege", &[ANY, ANY], BOOL, |call| {
        table_privilege(call, 2)
    })
    .reading(RELATIONS),
    function("has_column_privilege", &[ANY, ANY, ANY], BOOL, |call| table_privilege(call, 3))
        .reading(RELATIONS),
    function("has_schema_privilege has_database_privilege", &[ANY, ANY], BOOL, schema_privilege),
    function("has_function_privilege has_type_privilege has_language_privilege", &[ANY, ANY], BOOL, |_| {
        Ok(true.into())
    }),
    function(
        "has_sequence_privilege has_tablespace_privilege has_server_privilege",
        &[ANY, ANY],
        BOOL,
        |_| Ok(false.into()),
    ),
    function("pg_has_role", &[ANY, ANY], BOOL, |call| {
        let role = object_argument(call, 2)?;
        let mut own = call.snapshot.roles.iter().filter(|role| role.name == call.snapshot.user);
        Ok((is_current_user(call, role) || own.any(|role| role.options.is_some_and(|own| own.is_super)))
            .into())
    }),
];

fn current_setting(call: &mut Call<'_>) -> PgResult<Datum> {
    let name = call.text(0);
    let changed = call.effects.settings.iter().rev().map(|(name, value, _)| (name, value));
    let mut settings = changed.chain(call.snapshot.settings.iter().map(|(name, value)| (name, value)));
    match settings.find(|(known, _)| known.eq_ignore_ascii_case(name)) {
        Some((_, value)) => Ok(value.into()),
        None if call.flag(1) => Ok(Datum::Null),
        None => Err(PgError::new("42704", format!("unrecognized configuration parameter \"{name}\""))
            .hint("SHOW ALL lists the parameters")),
    }
}

fn set_config(call: &mut Call<'_>) -> PgResult<Datum> {
    if call.effects.settings.len() == CHANGED_SETTINGS_MAX {
        return Err(too_large(format!("the query changes more than {CHANGED_SETTINGS_MAX} settings")));
    }
    let change = (call.text(0).to_owned(), call.text(1).to_owned(), call.flag(2));
    call.effects.settings.push(change);
    Ok(call.value(1).clone())
}

fn sleep(call: &mut Call<'_>) -> PgResult<Datum> {
    if let Datum::Float(seconds) = call.value(0) {
        let added = Duration::try_from_secs_f64(seconds.max(0.0)).unwrap_or(SLEEP_MAX);
        call.effects.sleep = call.effects.sleep.saturating_add(added).min(SLEEP_MAX);
    }
    Ok("".into())
}

fn look_up(call: &Call<'_>, ty: Oid) -> Datum {
    object_named(call.text(0), ty, call.snapshot).into()
}

/// The relation whose OID is the first argument.
fn relation<'a>(call: &Call<'a>) -> Option<&'a Relation> {
    call.snapshot.relation(call.oid(0))
}

/// The schema or database that an argument gives by name or OID.
fn schema<'a>(call: &Call<'a>, index: usize) -> Option<&'a Schema> {
    let oid = call.oid(index);
    match call.value(index).as_text() {
        Some(name) => call.snapshot.schema(name),
        None => call
            .snapshot
            .schemas
            .iter()
            .find(|schema| [schema.oid, schema.database_oid(), schema.public_oid()].contains(&oid)),
    }
}

/// The definition of an index, or of the column that the second argument counts from 1.
fn index_text(call: &Call<'_>) -> Option<String> {
    let index = relation(call).filter(|index| index.kind == "i")?;
    Some(match usize::try_from(call.int(1)).ok()?.checked_sub(1) {
        Some(column) => index.columns.get(column).map(|column| quote_ident(&column.name)).unwrap_or_default(),
        None => index_definition(index, call.snapshot.relation(index.table_oid())?),
    })
}

/// In the first unit that gives fewer than 10,240 of itself.
fn pretty_size(bytes: i64) -> String {
    let mut size = bytes as f64;
    for unit in ["bytes", "kB", "MB", "GB", "TB"] {
        if size.abs().round() < 10_240.0 {
            return format!("{} {unit}", size.round());
        }
        size /= 1_024.0;
    }
    format!("{} PB", size.round())
}

fn is_current_user(call: &Call<'_>, index: usize) -> bool {
    let name = call.value(index).as_text().or_else(|| call.snapshot.role_name(call.oid(index)));
    name == Some(call.snapshot.user.as_str())
}

/// The position of the object in a call that has `count` arguments, or a user before those.
fn object_argument(call: &Call<'_>, count: usize) -> PgResult<usize> {
    let has_user = call.values.len() > count;
    if has_user && !is_current_user(call, 0) {
        return Err(unsupported("asking for the privileges of another user"));
    }
    Ok(has_user.into())
}

/// Whether `is_held` accepts one of the privileges in the last argument.
fn holds_any(call: &Call<'_>, is_held: &dyn Fn(&str) -> bool) -> Datum {
    let privileges = call.text(call.values.len().saturating_sub(1)).to_ascii_lowercase();
    privileges.split(',').map(str::trim).any(is_held).into()
}

fn table_privilege(call: &Call<'_>, count: usize) -> PgResult<Datum> {
    let index = object_argument(call, count)?;
    let relation = match call.value(index).as_text() {
        Some(name) => Some(call.snapshot.relation_named(name).ok_or_else(|| missing_object(name, REGCLASS))?),
        None => call.snapshot.relation(call.oid(index)),
    };
    let Some(relation) = relation else { return Ok(Datum::Null) };
    let schema = call.snapshot.schema(&relation.schema);
    Ok(holds_any(call, &|privilege| match privilege {
        "select" => schema.is_none_or(|schema| schema.can_read),
        "insert" | "delete" => relation.kind == "r" && schema.is_some_and(|schema| schema.can_write),
        _ => false,
    }))
}

/// A hidden database gives the same answer as a missing one.
fn schema_privilege(call: &mut Call<'_>) -> PgResult<Datum> {
    let index = object_argument(call, 2)?;
    let snapshot = call.snapshot;
    let schema = schema(call, index);
    let is_known = match call.value(index).as_text() {
        Some(name) => snapshot.schema_oid(name).is_some() || name == snapshot.current_database(),
        None => schema.is_some() || snapshot.schema_name(call.oid(index)).is_some(),
    };
    Ok(holds_any(call, &|privilege| match privilege {
        "usage" | "connect" => is_known,
        "create" => schema.is_some_and(|schema| schema.can_write),
        _ => false,
    }))
}
