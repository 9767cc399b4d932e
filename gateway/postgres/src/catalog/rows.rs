//! The rows of the system relations. Those that are not listed here are empty.

use super::datum::{Datum, Row};
use super::definitions::Definition;
use super::names::KEYWORDS;
use super::snapshot::{
    COLUMNS, LISTING, NO_DATABASE, PG_CATALOG_OID, RELATIONS, ROOT_OID, Reads, Relation, SYSTEM_SCHEMAS,
    Snapshot, index_definition,
};
use super::types::{
    self, ANYARRAY, ARRAY_FUNCTIONS, CHAR, Class, FLOAT4, FLOAT8, INT2, INT4, INT8, NUMERIC, Oid,
    TIMESTAMPTZ, TYPES,
};

const HEAP_OID: Oid = 2;
const NO_DATABASE_OID: Oid = 5;
const BTREE_OID: Oid = 403;
const PG_CLASS_OID: Oid = 1259;
const TABLESPACE_OID: Oid = 1663;
pub(super) const UTF8: i64 = 6;

type Fill = fn(&mut Table, &Snapshot);

/// What a relation is made from, and how. `None` if it is always empty.
fn source(definition: &Definition) -> Option<(Reads, Fill)> {
    let source: (Reads, Fill) = match definition.name {
        "pg_namespace" => (0, namespaces),
        "pg_database" => (0, databases),
        "pg_roles" => (0, roles),
        "pg_user" => (0, users),
        "pg_settings" => (0, settings),
        "pg_stat_activity" => (0, activity),
        "pg_type" => (0, data_types),
        "pg_proc" => (0, array_functions),
        "pg_am" => (0, access_methods),
        "pg_tablespace" => (0, tablespaces),
        "pg_collation" => (0, collations),
        "pg_get_keywords" => (0, keywords),
        "pg_class" => (RELATIONS, classes),
        "pg_attribute" => (COLUMNS, attributes),
        "pg_index" => (RELATIONS, indexes),
        "pg_constraint" => (RELATIONS, constraints),
        "pg_description" => (RELATIONS, descriptions),
        "pg_tables" => (RELATIONS, pg_tables),
        "pg_views" => (RELATIONS, pg_views),
        "pg_indexes" => (RELATIONS, pg_indexes),
        "pg_stat_user_tables" | "pg_stat_all_tables" | "pg_statio_user_tables" | "pg_statio_all_tables" => {
            (RELATIONS, table_statistics)
        }
        "schemata" => (0, schemata),
        "tables" => (RELATIONS, tables),
        "views" => (RELATIONS, views),
        "columns" => (COLUMNS, columns),
        "table_constraints" => (RELATIONS, table_constraints),
        "key_column_usage" | "constraint_column_usage" => (RELATIONS, key_columns),
        _ => return None,
    };
    Some(source)
}

/// The parts of a snapshot that the relation is made from. `None` if it is always empty.
pub(super) fn reads(definition: &Definition) -> Option<Reads> {
    let (reads, _) = source(definition)?;
    // Tools join the comments to their list of schemas.
    let is_listing = reads & RELATIONS != 0 && definition.name != "pg_description";
    Some(if is_listing { reads | LISTING } else { reads })
}

pub(super) fn rows(definition: &'static Definition, snapshot: &Snapshot) -> Vec<Row> {
    // PostgreSQL's tables have no NULL in columns of a fixed size. Its views do.
    let default = |&(_, ty): &(&str, Oid)| match types::class(ty) {
        Class::Bool => Datum::Bool(false),
        Class::Int if definition.kind == "r" => Datum::Int(0),
        Class::Text if ty == CHAR => "".into(),
        _ => Datum::Null,
    };
    let mut table =
        Table { definition, defaults: definition.columns.iter().map(default).collect(), rows: Vec::new() };
    if let Some((_, fill)) = source(definition) {
        fill(&mut table, snapshot);
    }
    table.rows
}

struct Table {
    definition: &'static Definition,
    defaults: Vec<Datum>,
    rows: Vec<Row>,
}

impl Table {
    /// Adds a row in which the other columns have their defaults. Relations that share a source may lack some cells.
    fn push(&mut self, cells: &[(&str, Datum)]) {
        let row = self.definition.columns.iter().zip(&self.defaults).map(|((column, _), default)| {
            cells.iter().find(|(name, _)| name == column).map_or(default, |(_, value)| value).clone()
        });
        self.rows.push(row.collect());
    }
}

macro_rules! row {
    ($table:ident; $($column:ident: $value:expr),+ $(,)?) => {
        $table.push(&[$((stringify!($column), Datum::from($value))),+])
    };
}

fn namespaces(table: &mut Table, snapshot: &Snapshot) {
    for (oid, name) in SYSTEM_SCHEMAS {
        row!(table; oid: oid, nspname: name, nspowner: ROOT_OID);
    }
    for (oid, name, schema) in snapshot.listed_schemas() {
        row!(table; oid: oid, nspname: name, nspowner: schema.owner);
    }
}

/// Clients look up the database to which they are connected, even if it is none.
fn databases(table: &mut Table, snapshot: &Snapshot) {
    let is_missing = snapshot.current_database() == NO_DATABASE && snapshot.schema(NO_DATABASE).is_none();
    let visible =
        snapshot.schemas.iter().map(|schema| (schema.database_oid(), schema.name.as_str(), schema.owner));
    for (oid, name, owner) in visible.chain(is_missing.then_some((NO_DATABASE_OID, NO_DATABASE, ROOT_OID))) {
        row!(table; oid: oid, datname: name, datdba: owner, encoding: UTF8, datlocprovider: "c", datallowconn: true,
            datconnlimit: -1, dattablespace: TABLESPACE_OID, datcollate: "C", datctype: "C");
    }
}

fn roles(table: &mut Table, snapshot: &Snapshot) {
    for role in &snapshot.roles {
        let Some(options) = role.options else { continue };
        row!(table; oid: role.oid, rolname: &role.name, rolsuper: options.is_super, rolinherit: true,
            rolcreaterole: options.is_super, rolcreatedb: options.can_create_databases,
            rolcanlogin: options.can_log_in, rolconnlimit: -1, rolpassword: "********");
    }
}

fn users(table: &mut Table, snapshot: &Snapshot) {
    for role in &snapshot.roles {
        let Some(options) = role.options else { continue };
        row!(table; usesysid: role.oid, usename: &role.name, usesuper: options.is_super,
            usecreatedb: options.can_create_databases, passwd: "********");
    }
}

fn settings(table: &mut Table, snapshot: &Snapshot) {
    for (name, value) in &snapshot.settings {
        row!(table; name: name, setting: value, category: "Client Connection Defaults", short_desc: "",
            context: "user", vartype: "string", source: "session");
    }
}

/// Only this connection. SHOW CONNECTIONS lists the others.
fn activity(table: &mut Table, snapshot: &Snapshot) {
    let application = snapshot.settings.iter().find(|(name, _)| name == "application_name");
    row!(table; pid: snapshot.backend_pid, datname: snapshot.current_database(), usename: &snapshot.user,
        application_name: application.map(|(_, value)| value), state: "active", backend_type: "client backend");
}

fn data_types(table: &mut Table, _: &Snapshot) {
    for info in TYPES.values() {
        let [input, output, receive, send] = info.functions.map(|(_, oid)| oid);
        row!(table; oid: info.oid, typname: &info.name, typnamespace: PG_CATALOG_OID, typowner: ROOT_OID,
            typlen: info.length, typbyval: (1..=8).contains(&info.length), typtype: info.kind,
            typcategory: info.category, typisdefined: true, typdelim: ",", typelem: info.element,
            typarray: info.array, typinput: input, typoutput: output, typreceive: receive, typsend: send,
            typalign: info.alignment, typstorage: info.storage, typtypmod: -1, typcollation: info.collation);
    }
}

/// Npgsql recognizes an array type by the name of its function.
fn array_functions(table: &mut Table, _: &Snapshot) {
    for (name, oid) in ARRAY_FUNCTIONS {
        row!(table; oid: oid, proname: name, pronamespace: PG_CATALOG_OID, proowner: ROOT_OID, prokind: "f",
            provolatile: "s", proparallel: "s", prorettype: ANYARRAY, proargtypes: Datum::from_iter([]),
            prosrc: name);
    }
}

fn access_methods(table: &mut Table, _: &Snapshot) {
    row!(table; oid: HEAP_OID, amname: "heap", amtype: "t");
    row!(table; oid: BTREE_OID, amname: "btree", amtype: "i");
}

fn tablespaces(table: &mut Table, _: &Snapshot) {
    row!(table; oid: TABLESPACE_OID, spcname: "pg_default", spcowner: ROOT_OID);
}

fn collations(table: &mut Table, _: &Snapshot) {
    for (oid, name, provider) in [(100, "default", "d"), (950, "C", "c")] {
        row!(table; oid: oid, collname: name, collnamespace: PG_CATALOG_OID, collowner: ROOT_OID,
            collprovider: provider, collisdeterministic: true, collencoding: -1);
    }
}

fn keywords(table: &mut Table, _: &Snapshot) {
    for (category, words) in KEYWORDS {
        for word in words.split(' ') {
            row!(table; word: word, catcode: category);
        }
    }
}

fn classes(table: &mut Table, snapshot: &Snapshot) {
    for relation in &snapshot.relations {
        let (method, replica_identity) = match relation.kind {
            "r" => (HEAP_OID, "d"),
            "i" => (BTREE_OID, "n"),
            _ => (0, "n"),
        };
        row!(table; oid: relation.oid, relname: &relation.name, relnamespace: relation.schema_oid,
            relowner: relation.owner, relam: method, reltuples: Datum::Float(-1.0),
            relhasindex: relation.kind == "r" && !relation.key.is_empty(), relpersistence: "p",
            relkind: relation.kind, relnatts: relation.columns.len(), relispopulated: true,
            relreplident: replica_identity);
    }
}

fn attributes(table: &mut Table, snapshot: &Snapshot) {
    for relation in &snapshot.relations {
        for (index, column) in relation.columns.iter().enumerate() {
            let Some(info) = TYPES.get(&column.ty) else { continue };
            row!(table; attrelid: relation.oid, attname: &column.name, atttypid: column.ty, attstattarget: -1,
                attlen: info.length, attnum: index + 1, attcacheoff: -1, atttypmod: column.modifier,
                attbyval: (1..=8).contains(&info.length), attalign: info.alignment, attstorage: info.storage,
                attnotnull: !column.is_nullable, attislocal: true, attcollation: info.collation);
        }
    }
}

/// The positions of an index's columns in its table.
fn key_positions(index: &Relation) -> Datum {
    index.key.iter().copied().map(Datum::from).collect()
}

fn indexes(table: &mut Table, snapshot: &Snapshot) {
    for (index, indexed) in snapshot.primary_keys() {
        let zeros = Datum::from_iter(index.columns.iter().map(|_| Datum::Int(0)));
        row!(table; indexrelid: index.oid, indrelid: indexed.oid, indnatts: index.columns.len(),
            indnkeyatts: index.columns.len(), indisunique: true, indisprimary: true, indimmediate: true,
            indisvalid: true, indisready: true, indislive: true, indkey: key_positions(index),
            indcollation: zeros.clone(), indclass: zeros.clone(), indoption: zeros);
    }
}

fn constraints(table: &mut Table, snapshot: &Snapshot) {
    for (index, indexed) in snapshot.primary_keys() {
        row!(table; oid: index.constraint_oid(), conname: &index.name, connamespace: index.schema_oid,
            contype: "p", convalidated: true, conrelid: indexed.oid, conindid: index.oid, confupdtype: " ",
            confdeltype: " ", confmatchtype: " ", conislocal: true, connoinherit: true,
            conkey: key_positions(index));
    }
}

fn descriptions(table: &mut Table, snapshot: &Snapshot) {
    for relation in &snapshot.relations {
        if let Some(comment) = &relation.comment {
            row!(table; objoid: relation.oid, classoid: PG_CLASS_OID, description: comment);
        }
    }
}

fn pg_tables(table: &mut Table, snapshot: &Snapshot) {
    for relation in snapshot.tables_and_views().filter(|relation| relation.kind == "r") {
        row!(table; schemaname: &relation.schema, tablename: &relation.name,
            tableowner: snapshot.role_name(relation.owner), hasindexes: !relation.key.is_empty());
    }
}

fn pg_views(table: &mut Table, snapshot: &Snapshot) {
    for view in snapshot.tables_and_views().filter(|relation| relation.kind == "v") {
        row!(table; schemaname: &view.schema, viewname: &view.name, viewowner: snapshot.role_name(view.owner),
            definition: view.definition.as_ref());
    }
}

fn pg_indexes(table: &mut Table, snapshot: &Snapshot) {
    for (index, indexed) in snapshot.primary_keys() {
        row!(table; schemaname: &index.schema, tablename: &indexed.name, indexname: &index.name,
            indexdef: index_definition(index, indexed));
    }
}

/// The counters are NULL.
fn table_statistics(table: &mut Table, snapshot: &Snapshot) {
    for relation in snapshot.tables_and_views().filter(|relation| relation.kind == "r") {
        row!(table; relid: relation.oid, schemaname: &relation.schema, relname: &relation.name);
    }
}

fn schemata(table: &mut Table, snapshot: &Snapshot) {
    for (_, name, schema) in snapshot.listed_schemas() {
        row!(table; catalog_name: snapshot.current_database(), schema_name: name,
            schema_owner: snapshot.role_name(schema.owner));
    }
}

const fn yes_or_no(value: bool) -> &'static str {
    if value { "YES" } else { "NO" }
}

fn tables(table: &mut Table, snapshot: &Snapshot) {
    for relation in snapshot.tables_and_views() {
        let is_table = relation.kind == "r";
        row!(table; table_catalog: snapshot.current_database(), table_schema: &relation.schema,
            table_name: &relation.name, table_type: if is_table { "BASE TABLE" } else { "VIEW" },
            is_insertable_into: yes_or_no(is_table), is_typed: "NO");
    }
}

fn views(table: &mut Table, snapshot: &Snapshot) {
    for view in snapshot.tables_and_views().filter(|relation| relation.kind == "v") {
        row!(table; table_catalog: snapshot.current_database(), table_schema: &view.schema, table_name: &view.name,
            view_definition: view.definition.as_ref(), check_option: "NONE", is_updatable: "NO",
            is_insertable_into: "NO");
    }
}

fn columns(table: &mut Table, snapshot: &Snapshot) {
    for relation in snapshot.tables_and_views() {
        let time_digits = snapshot.schema(&relation.schema).map(|schema| schema.time_digits);
        for (index, column) in relation.columns.iter().enumerate() {
            let Some(info) = TYPES.get(&column.ty) else { continue };
            let (precision, radix, scale) =
                match (column.ty, types::digits(column.ty, column.modifier.into())) {
                    (NUMERIC, Some((precision, scale))) => (Some(precision), Some(10), Some(scale)),
                    (INT2 | INT4 | INT8, _) => (Some(8 * i64::from(info.length)), Some(2), Some(0)),
                    (FLOAT4, _) => (Some(24), Some(2), None),
                    (FLOAT8, _) => (Some(53), Some(2), None),
                    _ => (None, None::<i64>, None),
                };
            row!(table; table_catalog: snapshot.current_database(), table_schema: &relation.schema,
                table_name: &relation.name, column_name: &column.name, ordinal_position: index + 1,
                is_nullable: yes_or_no(column.is_nullable), data_type: &info.sql_name,
                character_maximum_length: types::text_length(column.ty, column.modifier.into()),
                numeric_precision: precision, numeric_precision_radix: radix, numeric_scale: scale,
                datetime_precision: time_digits.filter(|_| column.ty == TIMESTAMPTZ),
                udt_catalog: snapshot.current_database(), udt_schema: "pg_catalog", udt_name: &info.name,
                dtd_identifier: (index + 1).to_string(), is_self_referencing: "NO", is_identity: "NO",
                identity_cycle: "NO", is_generated: "NEVER", is_updatable: "NO");
        }
    }
}

fn table_constraints(table: &mut Table, snapshot: &Snapshot) {
    let catalog = snapshot.current_database();
    for (index, indexed) in snapshot.primary_keys() {
        row!(table; constraint_catalog: catalog, constraint_schema: &index.schema, constraint_name: &index.name,
            table_catalog: catalog, table_schema: &index.schema, table_name: &indexed.name,
            constraint_type: "PRIMARY KEY", is_deferrable: "NO", initially_deferred: "NO", enforced: "YES");
    }
}

fn key_columns(table: &mut Table, snapshot: &Snapshot) {
    let catalog = snapshot.current_database();
    for (index, indexed) in snapshot.primary_keys() {
        for (position, column) in index.columns.iter().enumerate() {
            row!(table; constraint_catalog: catalog, constraint_schema: &index.schema, constraint_name: &index.name,
                table_catalog: catalog, table_schema: &index.schema, table_name: &indexed.name,
                column_name: &column.name, ordinal_position: position + 1);
        }
    }
}
