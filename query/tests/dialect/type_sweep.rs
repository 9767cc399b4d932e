//! Every function and operator over every type, with extreme values: none may panic or give an internal error.

use std::collections::BTreeSet;
use std::panic::{AssertUnwindSafe, catch_unwind};

use model::Code;

use crate::store::Store;

/// Name, type, a low and a high value.
const COLUMNS: [[&str; 4]; 19] = [
    ["b", "BOOL", "false", "true"],
    ["i8", "TINYINT", "-128", "127"],
    ["i16", "SMALLINT", "-32768", "32767"],
    ["i32", "INT", "-2147483648", "2147483647"],
    ["i64", "BIGINT", "-9223372036854775808", "9223372036854775807"],
    ["u8", "TINYINT UNSIGNED", "0", "255"],
    ["u16", "SMALLINT UNSIGNED", "0", "65535"],
    ["u32", "INT UNSIGNED", "0", "4294967295"],
    ["u64", "BIGINT UNSIGNED", "18446744073709551614", "18446744073709551615"],
    ["f32", "FLOAT", "-3e38", "3e38"],
    ["f64", "DOUBLE", "-1.7e308", "1.7e308"],
    ["d9", "DECIMAL(9,2)", "-9999999.99", "0"],
    ["d38", "DECIMAL(38)", "-9.9e37", "99999999999999999999999999999999999999"],
    ["frac", "DECIMAL(38,38)", "-0.99", "1e-38"],
    ["vc", "VARCHAR(16)", "''", "'2024-01-01'"],
    ["nc", "NCHAR(8)", "'-1'", "'日本'"],
    ["t2", "TIMESTAMP", "-9223372036854775807", "9223372036854775807"],
    ["vb", "VARBINARY(8)", "''", r"'\xFF00'"],
    ["geo", "GEOMETRY(64)", "'POINT(0 0)'", "'POINT(1 2)'"],
];
const OTHER_OPERANDS: [&str; 10] = [
    "ts",
    "tbname",
    "j",
    "j->'n'",
    "NULL",
    "'x'",
    "1e300",
    "-9223372036854775808",
    "18446744073709551615",
    "1d",
];
/// Argument lists. Each operand in turn replaces the `?`.
const ARGUMENTS: [&str; 17] = [
    "?",
    "?, ?",
    "?, 1",
    "?, 'yyyy'",
    "?, 1d",
    "i64, ?",
    "vc, ?",
    "t2, ?",
    "?, ?, ?",
    "?, 1, 1",
    "vc, ?, 1",
    "vc, 1, ?",
    "vc, vc, ?",
    "?, vc, 1",
    "t2, ?, 1s",
    "t2, 1d, ?",
    "",
];

struct Sweep {
    store: Store,
    failures: Vec<String>,
}

impl Sweep {
    fn new() -> Self {
        let columns = COLUMNS.map(|[name, data_type, ..]| format!("{name} {data_type}")).join(",");
        let [low, high] = [2, 3].map(|at| COLUMNS.map(|column| column[at]).join(","));
        let store = Store::with(
            "Europe/Berlin",
            &[
                &format!("CREATE STABLE s (ts TIMESTAMP, {columns}) TAGS (j JSON)"),
                r#"CREATE TABLE c USING s TAGS ('{"n":"x"}') e USING s TAGS (NULL)"#,
                &format!("INSERT INTO c VALUES (1, {low}) (3, {high}) c (ts) VALUES (5)"),
            ],
        );
        Self { store, failures: Vec::new() }
    }

    /// Runs `template` with each operand, and returns whether any of them was accepted.
    fn run(&mut self, template: &str) -> bool {
        let operands = COLUMNS.iter().map(|[name, ..]| name).chain(&OTHER_OPERANDS);
        let statements: BTreeSet<_> = operands.map(|operand| template.replace('?', operand)).collect();
        let mut accepted = false;
        for sql in statements.iter().filter(|sql| query::parser::parse(sql).is_ok()) {
            match catch_unwind(AssertUnwindSafe(|| self.store.query_anew(sql))) {
                Ok(Ok(_)) => accepted = true,
                Ok(Err(error)) if error.code() == Code::ParameterCount => break,
                Ok(Err(error)) if error.code() != Code::Internal => {}
                Ok(Err(error)) => self.failures.push(format!("{sql}: {error}")),
                Err(_) => self.failures.push(format!("{sql}: panicked")),
            }
        }
        accepted
    }

    fn finish(self) {
        assert!(self.failures.is_empty(), "{}", self.failures.join("\n"));
    }
}

/// The functions in these rows of the manual's table, so that new ones are covered too.
fn documented(kinds: &[&str]) -> Vec<&'static str> {
    let manual = include_str!("../../../docs/sql.md").split_once("## Functions").unwrap().1;
    let row = |kind| manual.lines().find(|line| line.starts_with(&format!("| {kind}"))).unwrap();
    let words = kinds.iter().map(row).flat_map(|row| row.split([' ', ',', ';', '(', ')']));
    words.filter(|word| word.starts_with(char::is_uppercase) && !word.contains(char::is_lowercase)).collect()
}

#[test]
fn functions() {
    let mut sweep = Sweep::new();
    for name in documented(&["Aggregates", "Selections", "Numbers", "Text", "Time", "Choice", "System"]) {
        let accepted = ARGUMENTS.map(|arguments| sweep.run(&format!("SELECT {name}({arguments}) FROM c")));
        let has_own_syntax = matches!(name, "CASE" | "CAST" | "POSITION");
        assert!(accepted.contains(&true) || has_own_syntax, "no valid call of {name}");
    }
    sweep.finish();
}

#[test]
fn grouped_aggregates() {
    let mut sweep = Sweep::new();
    for name in documented(&["Aggregates", "Selections"]) {
        sweep.run(&format!("SELECT {name}(?), COUNT(*) FROM s PARTITION BY tbname"));
        sweep.run(&format!("SELECT {name}(?), ts FROM s"));
    }
    for fill in ["NULL", "PREV", "LINEAR", "VALUE, 1", "VALUE, 'x'"] {
        assert!(
            sweep.run(&format!("SELECT LAST(?) FROM c WHERE ts BETWEEN 0 AND 6 INTERVAL(1a) FILL({fill})"))
        );
    }
    assert!(sweep.run("SELECT ?, COUNT(*) FROM s GROUP BY 1 ORDER BY 1"));
    sweep.finish();
}

#[test]
fn operators_and_casts() {
    let mut sweep = Sweep::new();
    for other in ["?", "b", "1", "u64", "f32", "d38", "frac", "vc", "t2", "vb", "j", "j->'n'"] {
        for operator in ["+", "-", "*", "/", "%", "&", "<", "LIKE"] {
            sweep.run(&format!("SELECT {other} {operator} ? FROM c"));
        }
        sweep.run(&format!("SELECT ts FROM c WHERE ? IN ({other}, ?, {other}, {other})"));
        sweep.run(&format!("SELECT CASE WHEN b THEN ? ELSE {other} END FROM c"));
        assert!(sweep.run(&format!("SELECT {other} FROM c UNION SELECT ? FROM c")));
    }
    for expr in ["-(?)", "NOT ?", "POSITION(? IN vc)", "TRIM(? FROM vc)", "? + 1n"] {
        assert!(sweep.run(&format!("SELECT {expr} FROM c")), "{expr}");
    }
    for [_, data_type, ..] in COLUMNS {
        sweep.run(&format!("SELECT CAST(? AS {data_type}) FROM c"));
    }
    sweep.finish();
}
