//! Every function and operator over every type, with extreme values: none may panic or give an internal error.

use std::collections::BTreeSet;
use std::panic::{AssertUnwindSafe, catch_unwind};

use model::{Code, Result};
use query::ast::{Query, Statement};
use query::plan::{Session, plan};

use crate::store::Store;

/// Name, type, a low and a high value.
const COLUMNS: [[&str; 4]; 20] = [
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
    ["bl", "BLOB", "''", r"'\xFF00'"],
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
/// A valid call of every function, optionally followed by the rest of its query. A unit test keeps the list complete.
const CALLS: &str = include_str!("../../src/tests/corpus/calls.txt");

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

    /// Runs `template` with each operand in place of `?`, and returns whether any of them was accepted.
    fn run(&mut self, template: &str) -> bool {
        substituted(template).iter().filter(|sql| self.execute(sql)).count() > 0
    }

    /// Selects `item` with each operand in place of `?`, and returns whether any of them was accepted.
    fn select(&mut self, item: &str, tails: &[&str]) -> bool {
        let mut items = substituted(item);
        items.retain(|item| self.can_plan(&format!("SELECT {item} {}", tails[0])));
        tails.iter().filter(|tail| self.select_together(&items, tail)).count() > 0
    }

    /// One query for many items is much faster than one for each. A list that fails is halved.
    fn select_together(&mut self, items: &[String], tail: &str) -> bool {
        if items.is_empty() {
            return false;
        }
        let reported = self.failures.len();
        let accepted = self.execute(&format!("SELECT {} {tail}", items.join(", ")));
        if accepted || items.len() == 1 {
            return accepted;
        }
        let combined = self.failures.split_off(reported);
        let (left, right) = items.split_at(items.len() / 2);
        let accepted = self.select_together(left, tail) | self.select_together(right, tail);
        if self.failures.len() == reported {
            self.failures.extend(combined);
        }
        accepted
    }

    fn can_plan(&mut self, sql: &str) -> bool {
        self.attempt(sql, |store, query| plan(query, &store.relations(query)?, &Session::default()).map(drop))
    }

    fn execute(&mut self, sql: &str) -> bool {
        self.attempt(sql, |store, _| store.query_anew(sql).map(drop))
    }

    /// Whether `step` succeeds. A panic or an internal error is recorded as a failure.
    fn attempt(&mut self, sql: &str, step: impl Fn(&Store, &Query) -> Result<()>) -> bool {
        let Ok(Statement::Query(query)) = query::parser::parse(sql) else { return false };
        match catch_unwind(AssertUnwindSafe(|| step(&self.store, &query))) {
            Ok(Ok(())) => return true,
            Ok(Err(error)) if error.code() != Code::Internal => {}
            Ok(Err(error)) => self.failures.push(format!("{sql}: {error}")),
            Err(_) => self.failures.push(format!("{sql}: panicked")),
        }
        false
    }

    fn finish(self) {
        assert!(self.failures.is_empty(), "{}", self.failures.join("\n"));
    }
}

fn substituted(template: &str) -> Vec<String> {
    let operands = COLUMNS.iter().map(|[name, ..]| name).chain(&OTHER_OPERANDS);
    operands.map(|operand| template.replace('?', operand)).collect::<BTreeSet<_>>().into_iter().collect()
}

/// Varies each argument of each call in turn. The calls run on the table `c`, and on `e`, which is empty.
fn sweep_calls(calls: impl Iterator<Item = &'static str>) {
    let mut sweep = Sweep::new();
    for line in calls {
        let (call, tail) = line.split_once(") ").unwrap_or((&line[..line.len() - 1], "FROM c"));
        let (name, arguments) = call.split_once('(').unwrap();
        let (over, from) = tail.split_at(tail.find("FROM").unwrap());
        let empty = from.replace("FROM c", "FROM e");
        for from in [from, &empty] {
            if !sweep.execute(&format!("SELECT {call}) {over}{from}")) {
                sweep.failures.push(format!("refused: {call}) {over}{from}"));
            }
        }
        let arguments: Vec<_> = arguments.split(", ").collect();
        sweep
            .select(&format!("{name}({}) {over}", vec!["NULL"; arguments.len()].join(", ")), &[from, &empty]);
        for index in 0..arguments.len() {
            let mut varied = arguments.clone();
            varied[index] = "?";
            sweep.select(&format!("{name}({}) {over}", varied.join(", ")), &[from]);
        }
    }
    sweep.finish();
}

/// The list has the scalar functions first.
fn is_before_aggregates(line: &&str) -> bool {
    !line.starts_with("count(")
}

#[test]
fn scalar_functions() {
    sweep_calls(CALLS.lines().take_while(is_before_aggregates));
}

#[test]
fn functions_of_several_rows() {
    sweep_calls(CALLS.lines().skip_while(is_before_aggregates));
}

#[test]
fn grouped_aggregates() {
    let mut sweep = Sweep::new();
    let selectors = ["MIN", "MAX", "FIRST", "LAST", "LAST_ROW", "MODE"];
    for name in ["COUNT", "SUM", "AVG", "SPREAD", "STDDEV", "HYPERLOGLOG", "ELAPSED"].iter().chain(&selectors)
    {
        assert!(sweep.select(&format!("{name}(?)"), &[", COUNT(*) FROM s PARTITION BY tbname"]), "{name}");
    }
    for name in selectors {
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
            sweep.select(&format!("{other} {operator} ?"), &["FROM c"]);
        }
        sweep.run(&format!("SELECT ts FROM c WHERE ? IN ({other}, ?, {other}, {other})"));
        sweep.select(&format!("CASE WHEN b THEN ? ELSE {other} END"), &["FROM c"]);
        assert!(sweep.run(&format!("SELECT {other} FROM c UNION SELECT ? FROM c")));
    }
    for expr in
        ["-(?)", "NOT ?", "POSITION(? IN vc)", "TRIM(? FROM vc)", "? + 1n", "? CONTAINS 'n'", "? -> 'n'"]
    {
        assert!(sweep.select(expr, &["FROM c", "FROM e"]), "{expr}");
    }
    for [_, data_type, ..] in COLUMNS {
        sweep.select(&format!("CAST(? AS {data_type})"), &["FROM c"]);
    }
    sweep.finish();
}
