//! Casts and comparisons give NULL for text without a number, and for a number that does not fit.

use model::Code;
use serde_json::json;

use crate::acceptance::{answer, refused};
use crate::numbers::column;

#[test]
fn text_without_a_number_is_left_out() {
    let store = column("VARCHAR(16)", &["'21.5'", "'unavailable'", "'22.5 C'", "'10'", "''"]);
    answer(
        &store,
        "SELECT AVG(CAST(v AS DOUBLE)), MIN(v + 0), MIN(CAST(v AS INT)) FROM t",
        json!([[18.0, 10.0, 10]]),
    );
    for data_type in ["TINYINT", "BIGINT UNSIGNED", "FLOAT", "DECIMAL(9,2)", "BOOL"] {
        answer(&store, &format!("SELECT COUNT(CAST(v AS {data_type})) FROM t"), json!([[3]]));
    }
    answer(&store, "SELECT COUNT(CAST(v AS TIMESTAMP)) FROM t WHERE ts = 1", json!([[0]]));
    for (condition, rows) in [
        ("v < 5", 0),
        ("v = 0", 0),
        ("v <> 10", 2),
        ("v IN (0, 10)", 1),
        ("v NOT IN (1, 10)", 2),
        ("v BETWEEN -1 AND 1", 0),
        ("v < 9007199254740993", 3),
        ("v < CAST(1 AS DECIMAL(3,1))", 0),
        ("v < ts AND ts = 1", 0),
    ] {
        answer(&store, &format!("SELECT COUNT(*) FROM t WHERE {condition}"), json!([[rows]]));
    }
}

#[test]
fn a_number_matches_no_constant_without_a_number() {
    for data_type in ["INT", "BIGINT", "DOUBLE", "DECIMAL(9,2)"] {
        let store = column(data_type, &["0", "7"]);
        for (condition, rows) in [("v = 'off'", 0), ("v >= ''", 0), ("v IN ('off', '7')", 1)] {
            answer(&store, &format!("SELECT COUNT(*) FROM t WHERE {condition}"), json!([[rows]]));
        }
    }
}

#[test]
fn a_bool_is_compared_with_its_words() {
    let store = column("BOOL", &["true", "true", "false"]);
    for (text, rows) in [("true", 2), ("FALSE", 1), ("1", 2), ("0", 1), ("off", 0)] {
        answer(&store, &format!("SELECT COUNT(*) FROM t WHERE v = '{text}'"), json!([[rows]]));
    }
}

#[test]
fn a_number_that_does_not_fit_is_null() {
    for data_type in ["BIGINT", "DOUBLE", "DECIMAL(20,1)", "VARCHAR(16)"] {
        let store = column(data_type, &["3000000000", "-128", "255"]);
        answer(
            &store,
            "SELECT CAST(v AS INT), CAST(v AS TINYINT), CAST(v AS TINYINT UNSIGNED), CAST(v AS BIGINT UNSIGNED) FROM t",
            json!([[null, null, null, 3_000_000_000_u64], [-128, -128, null, null], [255, null, 255, 255]]),
        );
    }
    let store = column("DOUBLE", &["1e300"]);
    let sql =
        "SELECT CAST(v AS FLOAT), CAST(v AS BIGINT), CAST(v AS TIMESTAMP), CAST(v * v - v * v AS INT) FROM t";
    answer(&store, sql, json!([[null, null, null, null]]));
    refused(&store, "SELECT CAST(v AS DECIMAL(9,2)) FROM t", Code::DecimalOverflow);
}

#[test]
fn bit_operators_keep_the_highest_bit() {
    let store = column("BIGINT UNSIGNED", &["18446744073709551615", "6"]);
    answer(&store, "SELECT v & 5, v | 1, CAST(v AS BIGINT) FROM t", json!([[5, -1, null], [4, 7, 6]]));
    answer(&store, "SELECT COUNT(*) FROM t WHERE v & 9223372036854775808 <> 0", json!([[1]]));
}
