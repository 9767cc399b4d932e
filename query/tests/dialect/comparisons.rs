//! Comparison and ordering of JSON members and binary values.

use model::Code;
use serde_json::json;

use crate::acceptance::{answer, refused};
use crate::store::Store;

/// One child per member, with `v` counting from 0.
fn members(values: &[&str]) -> Store {
    let mut store = Store::with("UTC", &["CREATE STABLE s (ts TIMESTAMP, v INT) TAGS (j JSON)"]);
    for (v, value) in values.iter().enumerate() {
        store
            .run(&format!(r#"INSERT INTO c{v} USING s TAGS ('{{"n":{value}}}') VALUES ({v}, {v})"#))
            .unwrap();
    }
    store
}

#[test]
fn json_members_sort_by_type_then_value() {
    let ascending = ["null", "false", "true", "-20", "-3", "1e-11", "2e-11", "9", "100", "\"a\"", "\"a b\""];
    let store = members(&ascending);
    for sql in [
        "SELECT v FROM s ORDER BY j->'n' DESC",
        "SELECT v FROM (SELECT v, j->'n' n FROM s) ORDER BY n DESC",
        "SELECT SUM(v) FROM s GROUP BY j->'n' ORDER BY j->'n' DESC",
        "SELECT SUM(v) FROM s GROUP BY tbname ORDER BY MAX(j->'n') DESC",
    ] {
        answer(&store, sql, (0..ascending.len()).rev().map(|v| json!([v])).collect());
    }
}

#[test]
fn a_json_null_is_shown_and_grouped_apart_from_a_missing_member() {
    let mut store = members(&["null", "\"x\""]);
    store.run(r#"INSERT INTO other USING s TAGS ('{"z":1}') VALUES (2, 2)"#).unwrap();
    for sql in [
        "SELECT j->'n' FROM s ORDER BY 1",
        "SELECT DISTINCT j->'n' FROM s ORDER BY 1",
        "SELECT j->'n' FROM s GROUP BY j->'n' ORDER BY 1",
        "SELECT n FROM (SELECT j->'n' n FROM s) PARTITION BY n",
        "SELECT LAST_ROW(j->'n') n FROM s GROUP BY tbname ORDER BY n",
    ] {
        answer(&store, sql, json!([[null], ["null"], ["\"x\""]]));
    }
    answer(&store, "SELECT v FROM s WHERE j->'n' IS NULL ORDER BY v", json!([[0], [2]]));
    answer(&store, "SELECT v FROM s WHERE j->'n' = j->'n' OR j->'n' = 'null'", json!([[1]]));
    answer(&store, "SELECT COUNT(j->'n'), MIN(j->'n') FROM s", json!([[1, "\"x\""]]));
}

#[test]
fn json_numbers_are_numbers_in_every_clause() {
    let store = members(&["100", "9"]);
    let (nine, hundred) = ("9.000000000", "100.000000000");
    for sql in [
        "SELECT j->'n' FROM s ORDER BY 1",
        "SELECT j->'n' n FROM s ORDER BY n LIMIT 2",
        "SELECT DISTINCT j->'n' FROM s ORDER BY j->'n'",
        "SELECT TAGS j->'n' FROM s ORDER BY j->'n'",
        "SELECT j->'n' FROM s PARTITION BY j->'n' SLIMIT 2",
        "SELECT j->'n' n FROM c0 UNION SELECT j->'n' FROM s ORDER BY n",
    ] {
        answer(&store, sql, json!([[nine], [hundred]]));
    }
    answer(&store, "SELECT MIN(j->'n'), MAX(j->'n'), MAX(j->'x') FROM s", json!([[nine, hundred, null]]));
    answer(&store, "SELECT MAX(j->'n'), tbname FROM s", json!([[hundred, "c0"]]));
    answer(&store, "SELECT MAX(n) FROM (SELECT j->'n' n FROM s)", json!([[hundred]]));
    answer(&store, "SELECT * FROM (SELECT j->'n' n FROM s) WHERE n > 9.5", json!([[hundred]]));
    answer(&store, "SELECT j->'n' FROM s GROUP BY j->'n' HAVING j->'n' > 9.5", json!([[hundred]]));
    answer(&store, "SELECT MIN(j->'n') < MAX(j->'n') FROM s", json!([[true]]));
}

#[test]
fn hexadecimal_literals_match_what_insert_stored() {
    let store = Store::with(
        "UTC",
        &[
            "CREATE STABLE s (ts TIMESTAMP, v INT, b VARBINARY(8), w VARCHAR(8)) TAGS (t VARBINARY(8))",
            r"INSERT INTO c1 USING s TAGS ('\xBEEF') VALUES (1, 1, '\xBEEF', '\xBEEF')",
            r"INSERT INTO c2 USING s TAGS ('xBEEF') VALUES (2, 2, 'xBEEF', '')",
            r"INSERT INTO c3 USING s TAGS ('\\xBEEF') VALUES (3, 4, '\\xBEEF', '')",
        ],
    );
    for (condition, sum) in [
        (r"? = '\xBEEF'", 1),
        (r#""\xbeef" = ?"#, 1),
        (r"? = 'xBEEF'", 2),
        (r"? = '\\xBEEF'", 4),
        (r"? <> '\xBEEF'", 6),
        (r"? < '\xBE'", 6),
        (r"? > '\x'", 7),
        (r"? IN ('\xBEEF', 'xBEEF', '\x00', '\x01')", 3),
        (r"? NOT IN ('\xBEEF')", 6),
        (r"'\xBEEF' IN (?)", 1),
        (r"? BETWEEN '\xBE' AND '\xBF'", 1),
        (r"? NOT BETWEEN '\xBE' AND '\xBF'", 6),
        (r"CASE ? WHEN '\xBEEF' THEN 1 END", 1),
        (r"NULLIF(?, '\xBEEF') IS NULL", 1),
        (r"GREATEST(?, '\x80') = '\x80'", 6),
        (r"w = '\xBEEF'", 1),
    ] {
        for column in ["b", "t"] {
            let sql = format!("SELECT SUM(v) FROM s WHERE {}", condition.replace('?', column));
            answer(&store, &sql, json!([[sum]]));
        }
    }
    answer(&store, r"SELECT SUM(v) FROM s GROUP BY b HAVING b = '\xBEEF'", json!([[1]]));
    refused(&store, r"SELECT v FROM s WHERE b = '\xBEE'", Code::InvalidVarbinary);
}
