//! PostgreSQL's spellings in table definitions.

use std::assert_matches;

use model::DataType;

use super::*;
use crate::ast::AlterTable;

fn standard(sql: &str) -> Result<Parsed> {
    parse_with_notes(sql, &ParseOptions { dialect: SqlDialect::Standard, ..ParseOptions::default() })
}

/// Compares a list of columns with one of the dialect, and returns its notes.
#[track_caller]
fn same(columns: &str, in_dialect: &str) -> String {
    let mut parsed = standard(&format!("CREATE TABLE t ({columns})")).unwrap();
    if let Statement::CreateTable { options, .. } = &mut parsed.statement {
        options.comment = None;
    }
    assert_eq!(parsed.statement, parse(&format!("CREATE TABLE t ({in_dialect})")).unwrap());
    parsed.notes.join("\n")
}

#[test]
fn type_names_are_aliases_in_standard_mode_only() {
    for (alias, stored) in [
        ("timestamptz", "TIMESTAMP"),
        ("timestamp(3) with time zone", "TIMESTAMP"),
        ("timestamp without time zone", "TIMESTAMP"),
        ("date", "TIMESTAMP"),
        ("double precision", "DOUBLE"),
        ("float(53)", "DOUBLE"),
        ("float(23)", "FLOAT"),
        ("real", "FLOAT"),
        ("int8", "BIGINT"),
        ("boolean", "BOOL"),
        ("numeric(10,2)", "DECIMAL(10,2)"),
        ("numeric", "DECIMAL(38,10)"),
        ("text", "VARCHAR(65517)"),
        ("varchar", "VARCHAR(65517)"),
        ("jsonb", "VARCHAR(65517)"),
        ("character varying(8)", "VARCHAR(8)"),
        ("bytea", "VARBINARY(65517)"),
    ] {
        same(&format!("ts timestamp, v {alias}"), &format!("ts TIMESTAMP, v {stored}"));
        assert!(parse(&format!("CREATE TABLE t (ts TIMESTAMP, v {alias})")).is_err(), "{alias}");
    }
}

#[test]
fn alter_table_takes_postgresqls_spellings() {
    for (written, in_dialect) in [
        ("ALTER COLUMN v TYPE int8", "MODIFY COLUMN v BIGINT"),
        ("ALTER v SET DATA TYPE double precision", "MODIFY COLUMN v DOUBLE"),
        ("RENAME COLUMN v TO w", "RENAME COLUMN v w"),
        ("RENAME TAG v TO w", "RENAME TAG v w"),
        ("ALTER COLUMN v TYPE float", "MODIFY COLUMN v DOUBLE"),
        ("ADD v float", "ADD COLUMN v DOUBLE"),
        ("ADD v integer", "ADD COLUMN v INT"),
        ("ADD TAG v integer", "ADD TAG v INT"),
    ] {
        let parsed = standard(&format!("ALTER TABLE t {written}")).unwrap();
        assert_eq!(parsed.statement, parse(&format!("ALTER TABLE t {in_dialect}")).unwrap(), "{written}");
    }
    for sql in [
        "ALTER TABLE IF EXISTS t ADD v int",
        "ALTER TABLE t DROP COLUMN IF EXISTS v",
        "ALTER TABLE t ALTER COLUMN v SET NOT NULL",
        "CREATE TABLE t (id serial, ts timestamptz)",
    ] {
        assert_eq!(standard(sql).unwrap_err().code(), Code::NotSupported, "{sql}");
    }
}

#[test]
fn a_key_without_the_time_gets_a_note() {
    let notes = same("id int primary key, v int, ts timestamptz", "ts TIMESTAMP, id INT PRIMARY KEY, v INT");
    assert!(notes.contains("id alone is not unique"), "{notes}");
}

#[test]
fn float_has_eight_bytes_whatever_else_is_written() {
    assert_eq!(same("ts timestamp, v float", "ts TIMESTAMP, v DOUBLE"), "");
    assert_eq!(same("ts timestamp, v float, w int8", "ts TIMESTAMP, v DOUBLE, w BIGINT"), "");
    same("ts timestamp, id int, v float) TAGS (t float", "ts TIMESTAMP, id INT, v DOUBLE) TAGS (t DOUBLE");
    same("ts timestamp, id int, v float", "ts TIMESTAMP, id INT, v DOUBLE");
}

#[test]
fn constraints_make_the_key_or_get_a_note() {
    assert_eq!(same("ts timestamptz NOT NULL PRIMARY KEY, v int NULL", "ts TIMESTAMP, v INT"), "");
    let keyed = "ts TIMESTAMP, k INT PRIMARY KEY";
    assert_eq!(same("ts timestamptz, k int NOT NULL, CONSTRAINT c PRIMARY KEY (k, ts)", keyed), "");
    assert!(same("ts timestamptz, v int NOT NULL", "ts TIMESTAMP, v INT").starts_with("NOT NULL"));
    assert!(same("ts timestamptz, v int, UNIQUE (v)", "ts TIMESTAMP, v INT").starts_with("UNIQUE"));
    for (columns, code) in [
        ("a int, b text", Code::FirstColumn),
        ("d date, ts timestamptz, v int", Code::FirstColumn),
        ("ts timestamptz, v int, k int, PRIMARY KEY (ts, k)", Code::KeyPosition),
        ("ts timestamptz, v int, PRIMARY KEY (other)", Code::InvalidColumn),
        ("ts timestamptz DEFAULT now(), v int", Code::NotSupported),
        ("ts timestamptz, v int[]", Code::NotSupported),
        ("ts timestamptz, v int, FOREIGN KEY (v) REFERENCES o (id)", Code::NotSupported),
    ] {
        assert_eq!(standard(&format!("CREATE TABLE t ({columns})")).unwrap_err().code(), code, "{columns}");
    }
}

#[test]
fn the_time_moves_to_the_front_and_a_row_id_joins_the_key() {
    let note = same(
        "index BIGINT, d DATE, timestamp TIMESTAMP WITH TIME ZONE",
        "`timestamp` TIMESTAMP, `index` BIGINT PRIMARY KEY, d TIMESTAMP",
    );
    assert!(note.contains("(timestamp, index)"), "{note}");
    same("ts timestamptz, v int, _dlt_id varchar(9)", "ts TIMESTAMP, _dlt_id VARCHAR(9) PRIMARY KEY, v INT");
    same("n int8, ts timestamptz", "ts TIMESTAMP, n BIGINT PRIMARY KEY");
    same("v real, ts timestamptz", "ts TIMESTAMP, v FLOAT");
    same("ts timestamptz, pair varchar(9) NOT NULL", "ts TIMESTAMP, pair VARCHAR(9) PRIMARY KEY");
    same("ts timestamptz, sensor_id int", "ts TIMESTAMP, sensor_id INT PRIMARY KEY");
    same("ts timestamptz, note varchar(9)", "ts TIMESTAMP, note VARCHAR(9)");
    same(
        "ts timestamptz, state varchar(9) NOT NULL) TAGS (k int",
        "ts TIMESTAMP, state VARCHAR(9)) TAGS (k INT",
    );
    same("ts timestamp, v int, _dlt_id int", "ts TIMESTAMP, v INT, _dlt_id INT");
}

#[test]
fn a_guessed_key_is_recorded_in_the_comment() {
    let guessed = "gets a hidden key if a load repeats a key; no primary key was declared";
    let with_own = format!("own; {guessed}");
    for (definition, expected) in [
        ("(ts timestamptz, v int)", Some(guessed)),
        ("(site int, ts timestamp)", Some(guessed)),
        ("(ts timestamptz, v int) COMMENT 'own'", Some(with_own.as_str())),
        ("(ts timestamptz PRIMARY KEY, site text)", None),
        ("(ts timestamptz, _dlt_id text)", None),
        ("(ts timestamp, site varchar(9))", None),
    ] {
        let statement = standard(&format!("CREATE TABLE t {definition}")).unwrap().statement;
        let Statement::CreateTable { options, .. } = statement else { panic!("{definition}") };
        assert_eq!(options.comment.as_deref(), expected, "{definition}");
    }
}

#[test]
fn create_hypertable_points_to_super_tables() {
    for sql in [
        "SELECT create_hypertable('t', 'ts')",
        "SELECT * FROM create_hypertable('t', 'ts')",
        "CREATE TABLE t (ts timestamptz, v int) WITH (tsdb.hypertable)",
    ] {
        assert!(standard(sql).unwrap_err().help().contains("super table"), "{sql}");
    }
}

#[test]
fn statements_of_loaders_parse() {
    let statement = |sql| standard(sql).unwrap().statement;
    assert_eq!(statement("CREATE SCHEMA \"s\""), parse("CREATE DATABASE s").unwrap());
    assert_eq!(statement("TRUNCATE TABLE s.t"), parse("DELETE FROM s.t").unwrap());
    assert_matches!(
        statement("CREATE INDEX ON t USING btree (a, timestamp DESC)"),
        Statement::CreateIndex { .. }
    );
    let added = statement("ALTER TABLE t ADD COLUMN a bigint, ADD COLUMN b boolean");
    let Statement::AlterTable { change: AlterTable::AddColumns { columns, .. }, .. } = added else {
        panic!()
    };
    assert_eq!(Vec::from_iter(columns.iter().map(|c| c.data_type)), [DataType::BigInt, DataType::Bool]);
}
