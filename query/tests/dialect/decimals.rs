//! DECIMAL in expressions and aggregates.

use model::Code;
use serde_json::json;

use crate::acceptance::{answer, refused};
use crate::numbers::column;

const MAX: &str = "99999999999999999999999999999999999999";

#[test]
fn comparisons_use_every_digit_of_a_literal() {
    let store = column(
        "DECIMAL(38,2)",
        &["-100000000000000000000.01", "0", "0.1", "1e20", "100000000000000000000.01", "NULL"],
    );
    for (condition, rows) in [
        ("v = 0.1", &[2][..]),
        ("v = 100000000000000000000.01", &[4]),
        ("v = '100000000000000000000.01'", &[4]),
        ("100000000000000000000 = v", &[3]),
        ("v = -100000000000000000000.01", &[0]),
        ("v > 100000000000000000000.009", &[4]),
        ("v = 0.1000000000000000000000000000000000000000001", &[]),
        ("v <> 0.101", &[0, 1, 2, 3, 4]),
        ("v < 1e-400 AND v > -0.001", &[1]),
        ("v < 1e400 AND v > -1e99", &[0, 1, 2, 3, 4]),
        ("v IN (0.1, 7, 8, 9, 100000000000000000000.01)", &[2, 4]),
        ("v IN (0.101, 0.102, 0.103, 0.104, 0.105)", &[]),
        ("v NOT IN (0, 0.101, 1e20)", &[0, 2, 4]),
        ("v BETWEEN 0.001 AND 100000000000000000000.005", &[2, 3]),
        ("v = CAST(v AS DECIMAL(30))", &[1, 3]),
        ("v > ts", &[3, 4]),
        ("v", &[0, 2, 3, 4]),
    ] {
        let rows: Vec<[i32; 1]> = rows.iter().map(|ts| [*ts]).collect();
        answer(&store, &format!("SELECT ts FROM t WHERE {condition}"), json!(rows));
    }
}

#[test]
fn expressions_have_exact_values_and_documented_types() {
    let store = column("DECIMAL(5,2)", &["-12.55", "NULL"]);
    for (expr, data_type, value) in [
        ("v + v", "DECIMAL(6,2)", json!("-25.10")),
        ("1 - v", "DECIMAL(22,2)", json!("13.55")),
        ("v + 100000000000000000000", "DECIMAL(38,2)", json!("99999999999999999987.45")),
        ("v + -18446744073709551601", "DECIMAL(38,2)", json!("-18446744073709551613.55")),
        ("v * v", "DECIMAL(11,4)", json!("157.5025")),
        ("v / CAST(6 AS DECIMAL(1))", "DECIMAL(9,6)", json!("-2.091667")),
        ("v % 5", "DECIMAL(5,2)", json!("-2.55")),
        ("MOD(v, 5)", "DECIMAL(5,2)", json!("-2.55")),
        ("v / NULLIF(v, v)", "DECIMAL(13,8)", json!(null)),
        ("v + NULL", "DECIMAL(6,2)", json!(null)),
        ("v * 2.0", "DOUBLE", json!(-25.1)),
        ("v * '2'", "DOUBLE", json!(-25.1)),
        ("-v", "DECIMAL(5,2)", json!("12.55")),
        ("ABS(v)", "DECIMAL(5,2)", json!("12.55")),
        ("SIGN(v)", "DECIMAL(1,0)", json!("-1")),
        ("CEIL(v)", "DECIMAL(4,0)", json!("-12")),
        ("FLOOR(v)", "DECIMAL(4,0)", json!("-13")),
        ("ROUND(v, 1)", "DECIMAL(6,2)", json!("-12.60")),
        ("ROUND(v, -99)", "DECIMAL(6,2)", json!("0.00")),
        ("TRUNCATE(v, -1)", "DECIMAL(5,2)", json!("-10.00")),
        ("GREATEST(v, 0.125)", "DECIMAL(6,3)", json!("0.125")),
        ("CASE WHEN v < 0 THEN v WHEN v > 0 THEN 1000 END", "DECIMAL(6,2)", json!("-12.55")),
        ("CAST(v AS DECIMAL(3,1))", "DECIMAL(3,1)", json!("-12.6")),
        ("CAST(v AS INT)", "INT", json!(-12)),
        ("CAST(v AS BOOL)", "BOOL", json!(true)),
        ("CAST(v AS VARCHAR(9))", "VARCHAR(9)", json!("-12.55")),
        ("CAST(CAST(v AS DECIMAL(38,33)) AS DOUBLE)", "DOUBLE", json!(-12.55)),
        ("CAST(CAST(v AS FLOAT) AS DECIMAL(12,9))", "DECIMAL(12,9)", json!("-12.550000000")),
    ] {
        let sql = format!("SELECT {expr} FROM t");
        answer(&store, &sql, json!([[value], [null]]));
        assert_eq!(store.query(&sql).unwrap().columns[0].data_type.to_string(), data_type, "{expr}");
    }
    for (source, value) in [
        ("1.005", "1.01"),
        ("' 2.5kg'", "2.50"),
        ("true", "1.00"),
        ("-12345678901234567890.125", "-12345678901234567890.13"),
    ] {
        answer(&store, &format!("SELECT CAST({source} AS DECIMAL(30,2))"), json!([[value]]));
    }
}

#[test]
fn overflow_and_division_by_zero_are_errors() {
    let store = column("DECIMAL(38)", &[MAX, MAX, MAX, MAX]);
    for expr in
        ["v + 1", "-v - 1", "v * v", "SUM(v)", "ROUND(v, -1)", "CAST(v AS DECIMAL(37))", "IFNULL(v, 0.5)"]
    {
        refused(&store, &format!("SELECT {expr} FROM t"), Code::DecimalOverflow);
    }
    for expr in ["v / 0", "v % (v - v)"] {
        refused(&store, &format!("SELECT {expr} FROM t"), Code::DivisionByZero);
    }
    answer(&store, "SELECT AVG(v), SUM(IF(ts < 2, v, -v)) FROM t", json!([[MAX, "0"]]));
    let store = column("DECIMAL(2)", &["0", "4"]);
    answer(&store, "SELECT CASE WHEN v <> 0 THEN 1 / v END FROM t", json!([[null], ["0.250000"]]));
}

#[test]
fn aggregates_groups_and_unions() {
    for data_type in ["DECIMAL(4,2)", "DECIMAL(30,2)"] {
        let store = column(data_type, &["10.1", "-0.2", "10.1", "NULL"]);
        let check = |sql, expected| answer(&store, sql, expected);
        check(
            "SELECT SUM(v), AVG(v), MIN(v), MAX(v) FROM t",
            json!([["20.00", "6.666667", "-0.20", "10.10"]]),
        );
        check(
            "SELECT COUNT(v), HYPERLOGLOG(v), SPREAD(v), PERCENTILE(v, 50) FROM t",
            json!([[3, 2, 10.3, 10.1]]),
        );
        check("SELECT FIRST(v), LAST(v), LAST_ROW(v) FROM t", json!([["10.10", "10.10", null]]));
        check("SELECT MIN(v), ts FROM t", json!([["-0.20", 1]]));
        check("SELECT SUM(v), AVG(v) FROM t INTERVAL(3a)", json!([["20.00", "6.666667"], [null, null]]));
        check("SELECT v, COUNT(*) FROM t GROUP BY v HAVING SUM(v) = 20.2", json!([["10.10", 2]]));
        check("SELECT DISTINCT v FROM t ORDER BY v", json!([[null], ["-0.20"], ["10.10"]]));
        check(
            "SELECT v FROM t WHERE v > 0 UNION SELECT CAST(100.125 AS DECIMAL(6,3)) FROM t ORDER BY v",
            json!([["10.100"], ["100.125"]]),
        );
        check("SELECT 1 AS v FROM t UNION SELECT MIN(v) FROM t ORDER BY v", json!([["-0.20"], ["1.00"]]));
    }
}

#[test]
fn fill_is_exact() {
    let [first, middle, last] =
        ["100000000000000000000.01", "100000000000000000000.03", "100000000000000000000.04"];
    let store = column("DECIMAL(30,2)", &[first, "NULL", last]);
    for (fill, value) in
        [("LINEAR", middle), ("PREV", first), ("NEXT", last), (&format!("VALUE, {middle}"), middle)]
    {
        let sql =
            format!("SELECT SUM(v) FROM t WHERE ts BETWEEN 0 AND 2 AND v > 0 INTERVAL(1a) FILL({fill})");
        answer(&store, &sql, json!([[first], [value], [last]]));
    }
}
