//! BLOB values in queries.

use model::{BLOB_BYTES_MAX, Code, DataType};
use serde_json::json;

use crate::acceptance::{answer, refused};
use crate::store::{Layout, Store};

fn fixture() -> Store {
    Store::with(
        "UTC",
        &[
            "CREATE STABLE s (ts TIMESTAMP, v INT, b MEDIUMBLOB, w VARBINARY(4), n NCHAR(4)) TAGS (g INT)",
            r"INSERT INTO a USING s TAGS (1) VALUES (1, 1, '\x41FF42', '\x01', 'é') (2, 2, 'größe', NULL, NULL)",
            r"INSERT INTO c USING s TAGS (2) VALUES (3, 3, '', NULL, NULL) (4, 4, NULL, '\x0203', NULL)",
        ],
    )
}

#[test]
fn functions_and_casts_count_bytes() {
    for layout in [Layout::Local, Layout::Remote] {
        let mut store = fixture();
        store.distribute(layout);
        for (expression, expected) in [
            ("LENGTH(b)", json!([3, 7, 0, null])),
            ("b IS NULL", json!([false, false, false, true])),
            ("CAST(b AS VARCHAR)", json!(["A\u{FFFD}B", "größe", "", null])),
            ("CAST(b AS VARCHAR(3))", json!(["A", "gr", "", null])),
            ("CAST(b AS NCHAR(3))", json!(["A\u{FFFD}B", "grö", "", null])),
            ("CAST(SUBSTR(b, 3, 2) AS VARCHAR)", json!(["B", "ö", "", null])),
            ("CAST(SUBSTRING(b, -1) AS VARCHAR)", json!(["B", "e", "", null])),
            ("LENGTH(SUBSTR(b, v, v))", json!([1, 2, 0, null])),
            ("LENGTH(SUBSTR(b, 0))", json!([0, 0, 0, null])),
            ("LENGTH(SUBSTR(b, -9223372036854775807, 9223372036854775807))", json!([3, 7, 0, null])),
            ("LENGTH(SUBSTR(b, 1, NULL))", json!([null, null, null, null])),
            (r"CAST(b AS VARBINARY(2)) = '\x41FF'", json!([true, false, false, false])),
            ("LENGTH(CAST(w AS BLOB))", json!([1, null, null, 2])),
            ("LENGTH(CAST(n AS BLOB))", json!([2, null, null, null])),
            ("LENGTH(CAST(tbname AS BLOB))", json!([1, 1, 1, 1])),
            (r"LENGTH(COALESCE(b, CAST('\xBEEF' AS BLOB)))", json!([3, 7, 0, 2])),
        ] {
            let rows = expected.as_array().unwrap().iter().map(|value| json!([value])).collect();
            answer(&store, &format!("SELECT {expression} FROM s ORDER BY ts"), rows);
        }
        answer(&store, "SELECT COUNT(b), LENGTH(FIRST(b)), LENGTH(LAST(b)) FROM s", json!([[3, 3, 0]]));
        answer(&store, "SELECT v FROM s WHERE LENGTH(b) > 0 ORDER BY b DESC", json!([[2], [1]]));
    }
}

#[test]
fn results_that_can_hold_a_blob_are_blobs() {
    let store = fixture();
    for sql in [
        "SELECT b FROM s",
        "SELECT LAST(b) FROM s",
        "SELECT SUBSTR(b, 2) FROM s",
        "SELECT COALESCE(w, b) FROM s",
        "SELECT CASE WHEN v = 1 THEN 'x' ELSE b END FROM s",
        "SELECT w FROM a UNION ALL SELECT b FROM c",
        "SELECT b FROM a UNION SELECT w FROM c",
        "SELECT CAST(NULL AS BLOB)",
    ] {
        let columns = store.query(sql).unwrap_or_else(|error| panic!("{sql}: {error}")).columns;
        assert_eq!(columns[0].data_type, DataType::Blob, "{sql}");
    }
}

/// A VARBINARY column can become a BLOB, and its queries must go on working.
#[test]
fn a_blob_takes_the_queries_of_a_varbinary() {
    let mut store = fixture();
    for (sql, expected) in [
        ("SELECT v FROM s WHERE b = 'größe'", json!([[2]])),
        ("SELECT v FROM s WHERE w < b", json!([[1]])),
        (r"SELECT v FROM s WHERE b IN ('\x41FF42', '') ORDER BY v", json!([[1], [3]])),
        ("SELECT v FROM s WHERE b IN (SELECT b FROM c)", json!([[3]])),
        ("SELECT v FROM s WHERE b = (SELECT LAST(b) FROM a)", json!([[2]])),
        ("SELECT COUNT(*) FROM a STATE_WINDOW(b)", json!([[1], [1]])),
    ] {
        answer(&store, sql, expected);
    }
    store.run(&format!("INSERT INTO a (ts, b) VALUES (5, '{}')", "x".repeat(65_536))).unwrap();
    refused(&store, "SELECT (SELECT LAST(b) FROM a), v FROM s", Code::NotSupported);
}

#[test]
fn other_uses_are_refused() {
    let store = fixture();
    for (sql, code) in [
        ("SELECT v FROM s WHERE b = 1", Code::NotSupported),
        ("SELECT b + 1 FROM s", Code::InvalidOperation),
        ("SELECT SUM(b) FROM s", Code::ParameterType),
        ("SELECT UPPER(b) FROM s", Code::ParameterType),
        ("SELECT CAST(b AS INT) FROM s", Code::ParameterType),
        ("SELECT CAST(v AS BLOB) FROM s", Code::ParameterType),
    ] {
        refused(&store, sql, code);
    }
}

#[test]
fn a_table_has_one_blob_of_limited_size() {
    let mut store =
        Store::with("UTC", &["CREATE TABLE t (ts TIMESTAMP, wide VARCHAR(65517), v INT, b BLOB)"]);
    let insert = |bytes: u32| format!("INSERT INTO t (ts, b) VALUES (1, '{}')", "x".repeat(bytes as usize));
    store.run(&insert(BLOB_BYTES_MAX)).unwrap();
    for (sql, code) in [
        (insert(BLOB_BYTES_MAX + 1).as_str(), Code::ValueTooLong),
        (r"INSERT INTO t (ts, b) VALUES (1, '\xABC')", Code::InvalidVarbinary),
        ("INSERT INTO t (ts, b) VALUES (1, 12)", Code::InsertSyntax),
        ("CREATE TABLE u (ts TIMESTAMP, a BLOB, b MEDIUMBLOB)", Code::WrongValueType),
        ("CREATE TABLE u (ts TIMESTAMP, a BLOB PRIMARY KEY, v INT)", Code::KeyType),
        ("CREATE TABLE u (ts TIMESTAMP, a BLOB(10))", Code::Syntax),
        ("CREATE STABLE u (ts TIMESTAMP, v INT) TAGS (b BLOB)", Code::WrongValueType),
    ] {
        assert_eq!(store.run(sql).unwrap_err().code(), code, "{sql:.80}");
    }
    answer(&store, "SELECT LENGTH(b) FROM t", json!([[BLOB_BYTES_MAX]]));
}
