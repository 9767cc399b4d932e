//! Catalog queries over a fixed snapshot, and the rewriting of other statements.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use engine::{ColumnDescription, RelationDescription, SchemaDescription, TableType};
use model::{DataType, DatabaseId, DatabaseInfo, Precision};

use super::datum::Datum;
use super::definitions::DEFINITIONS;
use super::execute::Budget;
use super::snapshot::{LISTING, Snapshot};
use super::spelling::{Tokens, Usage, is_of_interest};
use super::types::{INT8, NAME, OID, REGCLASS, TEXT, TYPES, array_of};
use super::{CatalogQuery, NamedTables};
use crate::errors::PgResult;
use crate::values::{Encoded, Format, Parameters};

fn table(name: &str, table_type: TableType) -> RelationDescription {
    let price = DataType::Decimal { precision: 10, scale: 2 };
    let columns = [("ts", DataType::Timestamp), ("price", price), ("Site", DataType::Varchar(20))];
    let columns = columns.map(|(name, data_type)| {
        let is_key = name == "ts" && table_type != TableType::View;
        ColumnDescription { name: name.to_owned(), data_type, is_key, is_nullable: !is_key }
    });
    let comment = Some(format!("about {name}"));
    let name = name.to_owned();
    RelationDescription {
        name,
        table_type,
        comment,
        definition: None,
        bytes: Some(20_480),
        columns: columns.into(),
    }
}

fn schema(name: &str, relations: Vec<RelationDescription>) -> SchemaDescription {
    let database = Arc::new(DatabaseInfo {
        id: DatabaseId(1),
        name: name.to_owned(),
        options: model::DatabaseOptions::default(),
        vgroups: Vec::new(),
        create_time_ns: 0,
        splits: model::Splits::default(),
    });
    let owner = "root".to_owned();
    let mut schema =
        SchemaDescription { database, owner, access: Default::default(), bytes: None, relations };
    schema.access.read = true;
    schema
}

fn snapshot_of(schemas: &[SchemaDescription]) -> Snapshot {
    let mut snapshot = Snapshot::default();
    (snapshot.user, snapshot.database) = ("ann".to_owned(), Some("plant".to_owned()));
    snapshot.settings = vec![("search_path".to_owned(), "\"$user\", public".to_owned())];
    snapshot.add_system_relations();
    snapshot.add_schemas(schemas);
    snapshot
}

/// Runs `sql` in the database `plant`, which has `meters` and the view `hot`. The database `other` has `Pumps`.
fn run(sql: &str, values: &[&'static str]) -> PgResult<Vec<Vec<Option<Encoded>>>> {
    let plant = schema("plant", vec![table("hot", TableType::View), table("meters", TableType::Stable)]);
    let mut snapshot = snapshot_of(&[schema("other", vec![table("Pumps", TableType::Normal)]), plant]);
    let query = CatalogQuery::prepare(&normalized(sql), &[])?;
    snapshot.place_public(query.reads(), &[]);
    let parameters = Parameters {
        values: values.iter().map(|value| Some(Bytes::from_static(value.as_bytes()))).collect(),
        formats: vec![Format::Text; values.len()],
    };
    Ok(query.compute(&snapshot, &query.arguments(&parameters)?, &mut Budget::default())?.rows)
}

/// The rows as psql writes them without alignment, separated by semicolons.
fn answer_with(sql: &str, values: &[&'static str]) -> String {
    let rows = run(sql, values).unwrap_or_else(|error| panic!("{sql}: {error:?}"));
    let text =
        |cell: Option<Encoded>| cell.map_or_else(String::new, |cell| String::from_utf8(cell.text).unwrap());
    Vec::from_iter(rows.into_iter().map(|row| Vec::from_iter(row.into_iter().map(text)).join("|"))).join(";")
}

fn assert_answers(cases: &[(&str, &str)]) {
    for (sql, expected) in cases {
        assert_eq!(answer_with(sql, &[]), *expected, "{sql}");
    }
}

fn normalized(sql: &str) -> String {
    Tokens::new(sql).normalized(Some("plant"), "plant")
}

#[test]
fn every_line_of_the_data_files_is_a_table_or_type() {
    let lines = |file: &str| file.lines().filter(|line| !line.starts_with('#')).count();
    assert_eq!(DEFINITIONS.len(), lines(include_str!("relations.txt")));
    let declared = TYPES.values().filter(|info| !info.name.starts_with('_')).count();
    assert_eq!(declared, lines(include_str!("types.txt")));
    for definition in DEFINITIONS.values() {
        let rows = run(&format!("SELECT * FROM {}.{}", definition.schema, definition.name), &[]).unwrap();
        assert!(rows.iter().all(|row| row.len() == definition.columns.len()), "{}", definition.name);
    }
}

#[test]
fn tables_columns_and_keys_are_described() {
    assert_answers(&[
        (
            "SELECT n.nspname, c.relname, c.relkind, pg_catalog.pg_get_userbyid(c.relowner) \
             FROM pg_catalog.pg_class c LEFT JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace \
             WHERE n.nspname !~ '^pg_' AND pg_catalog.pg_table_is_visible(c.oid) ORDER BY 1, 2",
            "plant|hot|v|root;plant|meters|r|root;plant|meters_pkey|i|root",
        ),
        (
            "SELECT attname, format_type(atttypid, atttypmod), attnotnull FROM pg_attribute \
             WHERE attrelid = 'other.\"Pumps\"'::regclass ORDER BY attnum",
            "ts|timestamp with time zone|t;price|numeric(10,2)|f;Site|character varying(20)|f",
        ),
        (
            "SELECT conrelid::regclass, pg_get_constraintdef(oid), conkey FROM pg_constraint ORDER BY conname",
            "other.\"Pumps\"|PRIMARY KEY (ts)|{1};meters|PRIMARY KEY (ts)|{1}",
        ),
        (
            "SELECT a.attname, (k.pair).n FROM pg_attribute a JOIN (SELECT indrelid, \
             information_schema._pg_expandarray(indkey) AS pair FROM pg_index) k \
             ON a.attnum = (k.pair).x AND a.attrelid = k.indrelid WHERE k.indrelid = 'meters'::regclass",
            "ts|1",
        ),
        ("SELECT i.indkey, i.indkey[0], (i.indkey::int2[])[0] FROM pg_index i LIMIT 1", "1|1|1"),
        (
            "SELECT obj_description('meters'::regclass), pg_size_pretty(pg_table_size('meters')), \
             has_table_privilege('meters', 'SELECT'), has_table_privilege('meters', 'INSERT'), to_regclass('x')",
            "about meters|20 kB|t|f|",
        ),
    ]);
}

#[test]
fn a_key_need_not_be_the_first_columns() {
    let mut meters = table("meters", TableType::Stable);
    meters.columns[2].is_key = true;
    let snapshot = snapshot_of(&[schema("plant", vec![meters])]);
    let (index, _) = snapshot.primary_keys().next().unwrap();
    assert_eq!(index.key, [1, 3]);
    assert_eq!(index.column_list(), "ts, \"Site\"");
}

#[test]
fn only_the_probe_after_a_super_tables_columns_gets_tbname() {
    let tables = vec![table("events", TableType::Normal), table("meters", TableType::Stable)];
    let (snapshot, named) = (snapshot_of(&[schema("plant", tables)]), NamedTables::default());
    let probe = |name: &str| named.completed_probe(&format!("SELECT * FROM \"{name}\" LIMIT 1"));
    named.describe(&snapshot, &["events".to_owned()]);
    assert_eq!(probe("events"), None);

    named.describe(&snapshot, &["meters".to_owned()]);
    assert_eq!(probe("meters").unwrap(), "SELECT *, tbname FROM \"meters\" LIMIT 1");
    assert_eq!(named.completed_probe("SELECT * FROM \"meters\""), None);
    assert_eq!(probe("meters"), None);
}

#[test]
fn times_with_nanoseconds_are_no_key() {
    for (precision, keys) in [(Precision::Us, 1), (Precision::Ns, 0)] {
        let mut plant = schema("plant", vec![table("events", TableType::Normal)]);
        Arc::get_mut(&mut plant.database).unwrap().options.precision = precision;
        assert_eq!(snapshot_of(&[plant]).primary_keys().count(), keys);
    }
}

#[test]
fn public_matches_the_current_database() {
    let tables = "SELECT table_name FROM information_schema.tables WHERE";
    for condition in [
        "table_schema = 'public'",
        "'public' = table_schema",
        "table_schema LIKE 'public'",
        "table_schema OPERATOR(pg_catalog.~) '^(public)$' COLLATE pg_catalog.default",
        "quote_ident(table_schema) IN (SELECT trim(s) FROM unnest(string_to_array(current_setting('search_path'), ',')) s)",
        "table_schema = ANY (current_schemas(false))",
    ] {
        assert_eq!(answer_with(&format!("{tables} {condition}"), &[]), "hot;meters", "{condition}");
    }
    assert_eq!(answer_with(&format!("{tables} table_schema <> $1"), &["public"]), "Pumps");
}

#[test]
fn public_is_listed_and_stays_the_database_of_the_login() {
    assert_answers(&[
        ("SELECT schema_name FROM information_schema.schemata", "other;plant;public"),
        ("SELECT count(*) FROM pg_namespace WHERE nspname = 'public'", "1"),
        ("SELECT nspname, obj_description(oid) FROM pg_namespace WHERE nspname = 'public'", "public|"),
        (
            "SELECT nspname FROM pg_namespace n LEFT JOIN pg_description ON objoid = n.oid \
             WHERE nspname <> 'public' AND n.oid > 16000 ORDER BY 1",
            "other;plant",
        ),
        (
            "SELECT nspname FROM pg_class JOIN pg_namespace n ON n.oid = relnamespace WHERE relname = 'hot'",
            "plant",
        ),
    ]);

    let tables = |name| schema(name, vec![table("meters", TableType::Stable)]);
    let mut snapshot = snapshot_of(&[tables("other"), tables("plant")]);
    (snapshot.login_database, snapshot.database) = (Some("plant".to_owned()), Some("other".to_owned()));
    let schema_of = |snapshot: &Snapshot, name: &str| {
        snapshot.schema_name(snapshot.relation_named(name).unwrap().schema_oid).unwrap().to_owned()
    };
    snapshot.place_public(LISTING, &[]);
    assert_eq!(["public.meters", "meters"].map(|name| schema_of(&snapshot, name)), ["plant", "other"]);

    let oid = Datum::from(snapshot.public_schema().unwrap().public_oid());
    snapshot.place_public(LISTING, &[(&oid, false)]);
    assert_eq!(["plant.meters", "meters"].map(|name| schema_of(&snapshot, name)), ["public", "other"]);

    let text = Tokens::new("SELECT 1 FROM plant.public.t").normalized(Some("plant"), "other");
    assert_eq!(text.split_whitespace().last(), Some("\"plant\".t"));
    assert_eq!(normalized("CREATE SCHEMA IF NOT EXISTS public"), "CREATE SCHEMA IF NOT EXISTS \"plant\"");
}

/// The expected rows are those of PostgreSQL.
#[test]
fn queries_follow_the_rules_of_sql() {
    assert_answers(&[
        (
            "SELECT 1 IN (2, NULL), 1 NOT IN (2, 3), NULL IS DISTINCT FROM 1, 2 <> ALL ('{1,3}'::int[])",
            "|t|t|t",
        ),
        (
            "SELECT 7 / 2, -7 % 3, 2 BETWEEN 1 AND 2, nullif(1, 1), coalesce(NULL, 'x'), 'a' || 1",
            "3|-1|t||x|a1",
        ),
        (
            "SELECT ARRAY['a b', NULL, ''] || 'x'::text, ('{\"a,b\", c}'::text[])[1]",
            "{\"a b\",NULL,\"\",x}|a,b",
        ),
        ("SELECT 'a_b' LIKE 'a/_%' ESCAPE '/', 'axb' LIKE 'a\\_b', substring('abc' FROM 0 FOR 3)", "t|f|ab"),
        ("SELECT x FROM (VALUES (1), (NULL), (2)) v (x) ORDER BY x DESC OFFSET 1", "2;1"),
        (
            "SELECT x % 2, sum(x), array_agg(x ORDER BY x DESC) FROM generate_series(1, 4) x GROUP BY 1 ORDER BY 1",
            "0|6|{4,2};1|4|{3,1}",
        ),
        ("SELECT count(*), max(oid) FROM pg_policy", "0|"),
        (
            "SELECT EXISTS (SELECT FROM pg_tables WHERE tablename = 'meters'), round(2560 / 1024.0, 1)",
            "t|2.5",
        ),
        ("SELECT 'pg_class'::regclass::oid, 'array_in(cstring,oid,integer)'::regprocedure::oid", "1259|750"),
        ("SELECT '\"pg_catalog\".\"timestamptz\"'::\"regtype\"::text", "timestamp with time zone"),
        ("SELECT count(*) FROM pg_statio_all_tables WHERE relname = 'meters'", "1"),
        ("SELECT 'abc'::char, 'abcdef'::varchar(3), user", "a|abc|ann"),
        (
            "SELECT row_number() OVER (ORDER BY x DESC), count(*) OVER () FROM generate_series(1, 2) x ORDER BY x",
            "2|2;1|2",
        ),
        ("SELECT unnest(ARRAY[7, 8]), generate_series(1, 3)", "7|1;8|2;|3"),
        ("SELECT * FROM unnest(ARRAY['a', 'b']) WITH ORDINALITY AS u (x, n)", "a|1;b|2"),
        (
            "SELECT a, b FROM generate_series(1, 2) a LEFT JOIN generate_series(2, 3) b ON a = b ORDER BY a",
            "1|;2|2",
        ),
        (
            "SELECT a, b, c FROM generate_series(1, 2) a JOIN generate_series(2, 3) b ON a = b \
             RIGHT JOIN generate_series(2, 3) c ON b = c ORDER BY c",
            "2|2|2;||3",
        ),
        (
            "SELECT * FROM (VALUES (1, 'a')) l (k, x) JOIN (VALUES (1, 'b'), (2, 'c')) r (k, y) USING (k)",
            "1|a|b",
        ),
        (
            "SELECT (SELECT (SELECT a + b) FROM generate_series(10, 10) b) FROM generate_series(1, 2) a",
            "11;12",
        ),
        ("WITH w AS (SELECT 5 AS v) SELECT a, (SELECT v FROM w), a FROM generate_series(1, 1) a", "1|5|1"),
        (
            "WITH RECURSIVE r (n) AS (SELECT 1 UNION SELECT n % 3 + 1 FROM r) SELECT n FROM r ORDER BY n",
            "1;2;3",
        ),
        ("SELECT NULL UNION SELECT 1 UNION SELECT 1 EXCEPT SELECT 2 ORDER BY 1", "1;"),
        ("SELECT DISTINCT ON (x % 2) x FROM generate_series(1, 4) x ORDER BY x % 2, x DESC", "4;3"),
    ]);
}

#[test]
fn what_is_missing_fails_only_if_it_is_evaluated() {
    assert_answers(&[(
        "SELECT json_build_object('a', 1) FROM pg_class c, pg_policy p WHERE mystery(c.oid)",
        "",
    )]);
    for (sql, state) in [
        ("SELECT json_build_object('a', 1) FROM pg_class", "0A000"),
        ("SELECT 1 FROM pg_class, meters", "0A000"),
        ("SELECT nothing_here FROM pg_policy", "42703"),
        ("SELECT oid FROM pg_class, pg_type", "42702"),
        ("SELECT 'pumps'::regclass", "42P01"),
        ("SELECT relname, count(*) FROM pg_class", "42803"),
        ("SELECT (SELECT oid FROM pg_class)", "21000"),
    ] {
        assert_eq!(run(sql, &[]).unwrap_err().state(), state, "{sql}");
    }
}

#[test]
fn size_and_nesting_are_bounded() {
    let chain = String::from_iter((1..300).map(|n| format!(", w{n} AS (SELECT x FROM w{})", n - 1)));
    for sql in [
        "WITH RECURSIVE r (t) AS (SELECT 'x' UNION ALL SELECT t || t FROM r) SELECT 1 FROM r".to_owned(),
        "SELECT generate_series(1, 9000000000)".to_owned(),
        format!("WITH w0 AS (SELECT 1 AS x){chain} SELECT * FROM w299"),
        format!("SELECT 1 FROM pg_am{}", ", pg_am".repeat(200)),
    ] {
        assert_eq!(run(&sql, &[]).unwrap_err().state(), "54000", "{sql}");
    }
}

#[test]
fn parameters_get_the_types_of_their_uses() {
    let sql = "SELECT relname FROM pg_class WHERE relname = $1 OR oid = ANY ($2) OR oid = $3::regclass \
               OR lower($4) = '' ORDER BY 1 LIMIT $5";
    let query = CatalogQuery::prepare(sql, &[]).unwrap();
    assert_eq!(query.parameters(), [NAME, array_of(OID), REGCLASS, TEXT, INT8]);
    assert_eq!(answer_with(sql, &["hot", "{1259}", "public.meters", "x", "5"]), "hot;meters;pg_class");
}

#[test]
fn values_have_the_binary_forms_of_their_types() {
    let rows = run("SELECT 258::int2, 'pg_class'::regclass, ''::\"char\", ARRAY[7, NULL]", &[]).unwrap();
    let cells = Vec::from_iter(rows.concat().into_iter().map(|cell| cell.unwrap().binary));
    let array = [1, 1, 23, 2, 1, 4, 7, -1].map(i32::to_be_bytes).concat();
    assert_eq!(cells, [vec![1, 2], 1259_u32.to_be_bytes().to_vec(), vec![0], array]);
}

#[test]
fn oids_are_unique_and_do_not_depend_on_the_children_that_are_named() {
    // So many names have colliding hashes.
    let name = |number: u64| format!("t{:x}", number.wrapping_mul(0x9e37_79b9_7f4a_7c15));
    let tables = Vec::from_iter((0..40_000).map(|number| table(&name(number), TableType::View)));
    let children = (40_000..50_000).map(|number| table(&name(number), TableType::Child));
    let with_children = snapshot_of(&[schema("plant", children.chain(tables.clone()).collect())]);
    let oids = BTreeSet::from_iter(with_children.relations.iter().map(|relation| relation.oid));
    assert_eq!(oids.len(), with_children.relations.len());
    assert!(oids.iter().all(|oid| i32::try_from(*oid).is_ok()));
    for relation in &snapshot_of(&[schema("plant", tables)]).relations {
        assert_eq!(with_children.relation(relation.oid).unwrap().name, relation.name);
    }
}

#[test]
fn ordinary_statements_are_left_alone() {
    for sql in [
        "SELECT m.ts, name, version FROM plant.meters m WHERE site = 'public.pg_class' -- version()",
        "INSERT INTO meters (ts, name) VALUES (now(), 'x'::pg_catalog.text)",
    ] {
        assert!(!is_of_interest(sql), "{sql}");
    }
    for sql in
        ["SELECT public.v FROM public", "SELECT a COLLATE \"de_DE\" FROM t", "SELECT pg_class, user FROM t"]
    {
        assert_eq!(normalized(sql), sql);
        assert!(Tokens::new(sql).usage() < Usage::Shared, "{sql}");
    }
}

#[test]
fn spellings_of_postgresql_are_replaced() {
    for (sql, expected) in [
        ("INSERT INTO public.t (a) VALUES ('public.t')", "INSERT INTO \"plant\".t (a) VALUES ('public.t')"),
        ("SELECT public.last(v, ts) FROM plant.\"public\".t", "SELECT last(v, ts) FROM \"plant\".t"),
        (
            "SELECT 1 WHERE a OPERATOR(pg_catalog.<=) pg_catalog.abs(b) COLLATE \"C\"",
            "SELECT 1 WHERE a <= abs(b)",
        ),
    ] {
        assert!(is_of_interest(sql), "{sql}");
        assert_eq!(Vec::from_iter(normalized(sql).split_whitespace()).join(" "), expected);
    }
    let sql = "SELECT version(), f(a, pg_backend_pid()), current_schema AS s, t.version FROM t";
    let calls = Tokens::new(sql).system_calls().into_iter().map(|call| (&sql[call.range], call.names_column));
    assert_eq!(
        Vec::from_iter(calls),
        [("version()", true), ("pg_backend_pid()", false), ("current_schema", false)]
    );
}
