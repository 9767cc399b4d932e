//! INSERT .. SELECT and INSERT .. FILE.

use std::fmt::Write as _;

use client::Code;

use crate::rights::people::{PASSWORD, connect_as};
use crate::support::{Server, connect, query, sql_refusal};

const START_MS: i64 = 1_700_000_000_000;

fn server() -> Server {
    let server = Server::start();
    server.sql(
        "CREATE DATABASE d KEEP 36500 VGROUPS 2;
         CREATE TABLE d.t (ts TIMESTAMP, i INT, v VARCHAR(64));
         CREATE STABLE d.s (ts TIMESTAMP, i INT, v VARCHAR(64)) TAGS (site VARCHAR(8))",
    );
    server
}

/// The lines of a result, without its header.
fn rows(server: &Server, sql: &str) -> Vec<String> {
    server.sql(sql).lines().skip(1).map(str::to_owned).collect()
}

fn affected(server: &Server, sql: &str) -> u64 {
    let output = server.run("sql", &["-o", "json", "-s", sql]);
    assert!(output.status.success(), "{sql}\n{}", String::from_utf8_lossy(&output.stderr));
    let answer: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
    answer["affected_rows"].as_u64().unwrap()
}

fn file(server: &Server, name: &str, content: impl AsRef<[u8]>) -> String {
    let path = server.scratch().join(name);
    std::fs::write(&path, content).unwrap();
    path.to_str().unwrap().to_owned()
}

/// Rows of `d.t`, one millisecond apart.
fn numbered(count: i64) -> String {
    (0..count).fold(String::new(), |mut text, i| {
        writeln!(text, "{},{i},x", START_MS + i).unwrap();
        text
    })
}

#[track_caller]
fn assert_fails(server: &Server, sql: &str, parts: &[&str]) {
    let error = server.sql_error(sql);
    assert!(parts.iter().all(|part| error.contains(part)), "{sql}\n{error}");
}

#[test]
fn a_query_is_written_by_position_and_converted() {
    let server = server();
    server.sql(
        "CREATE DATABASE n KEEP 36500 PRECISION 'us';
         CREATE TABLE n.u (ts TIMESTAMP, a TINYINT, b VARCHAR(4), c DOUBLE, e DECIMAL(6,2), f VARBINARY(64));
         INSERT INTO d.t VALUES (1700000000000, 44, '12.5') (1700000000001, NULL, NULL)",
    );
    assert_eq!(affected(&server, "INSERT INTO n.u SELECT ts, i, v, v, i, v FROM d.t"), 2);
    assert_eq!(
        rows(&server, "SELECT CAST(ts AS BIGINT), a, b, c, e, LENGTH(f) FROM n.u"),
        ["1700000000000000,44,12.5,12.5,44.00,4", "1700000000001000,,,,,"]
    );

    // Columns that are not listed keep their values.
    assert_eq!(affected(&server, "INSERT INTO n.u (c, ts, f) (SELECT 7, ts, NULL FROM d.t LIMIT 1)"), 1);
    assert_eq!(rows(&server, "SELECT a, CAST(c AS INT), f FROM n.u LIMIT 1"), ["44,7,"]);
    assert_eq!(affected(&server, "INSERT INTO n.u SELECT * FROM n.u"), 2);
    assert_eq!(affected(&server, "INSERT INTO d.t SELECT ts, i, v FROM d.s"), 0);
    assert_eq!(affected(&server, "INSERT INTO d.t (ts, i) SELECT 1600000000000, i FROM d.t"), 1);
}

#[test]
fn a_result_that_does_not_fit_is_refused() {
    let server = server();
    server.sql(
        "CREATE DATABASE n KEEP 36500 PRECISION 'ns';
         CREATE TABLE n.u (ts TIMESTAMP, i INT, v VARCHAR(8), b VARBINARY(8), t TIMESTAMP);
         INSERT INTO d.t VALUES (1700000000000, 0, '7') (1700000000001, 3, 'Hamburg-Altona')",
    );
    for (column, value, part) in [
        ("i", "i * 1000000000", "'3000000000' does not fit i INT"),
        ("i", "v", "'Hamburg-Altona' does not fit i INT"),
        ("v", "v", "v VARCHAR(8) length=14"),
        ("v", "i * 1000000000", "10 bytes do not fit VARCHAR(8)"),
        ("b", "v", "b VARBINARY(8) length=14"),
        ("t", "v", "invalid timestamp"),
        ("t", "CAST(i * 10000000000000 AS TIMESTAMP)", "out of range"),
    ] {
        assert_fails(
            &server,
            &format!("INSERT INTO n.u (ts, {column}) SELECT ts, {value} FROM d.t"),
            &[part, "row=2"],
        );
    }
    assert_fails(&server, "INSERT INTO d.s (tbname, ts, site) SELECT i, ts, v FROM d.t", &["site", "row=2"]);
    assert!(rows(&server, "SELECT * FROM n.u").is_empty());

    // Fractions are rounded, as in VALUES.
    server.sql("INSERT INTO n.u (ts, i) SELECT ts, i - 0.5 FROM d.t");
    assert_eq!(rows(&server, "SELECT i FROM n.u"), ["-1", "3"]);
}

#[test]
fn a_query_creates_the_children_that_it_names() {
    let server = server();
    server.sql(
        "INSERT INTO d.t VALUES (1700000000000, 1, 'A') (1700000000001, 2, 'b') (1700000000002, 3, 'A')",
    );
    assert_eq!(affected(&server, "INSERT INTO d.s (tbname, ts, i, site) SELECT v, ts, i, i FROM d.t"), 3);
    let all = "SELECT tbname, site, i FROM d.s ORDER BY i";
    assert_eq!(rows(&server, all), ["A,1,1", "b,2,2", "A,1,3"]);

    let sums = "INSERT INTO d.b (ts, i) SELECT _wstart, SUM(i) FROM d.s INTERVAL(1s)";
    assert_eq!(affected(&server, sums), 1);
    assert_eq!(rows(&server, all), ["A,1,1", "b,2,2", "A,1,3", "b,2,6"]);
}

#[test]
fn an_invalid_insert_select_writes_nothing() {
    let server = server();
    server.sql("INSERT INTO d.t VALUES (1700000000000, 1, 'a') (1700000000001, NULL, NULL)");
    server.sql("CREATE TABLE d.u (ts TIMESTAMP, b VARBINARY(8))");
    for (sql, part) in [
        ("INSERT INTO d.u SELECT * FROM d.t", "3 values for 2 columns"),
        ("INSERT INTO d.u (b) SELECT v FROM d.t", "primary timestamp"),
        ("INSERT INTO d.u (ts, z) SELECT ts, v FROM d.t", "0x2602"),
        ("INSERT INTO d.z SELECT * FROM d.t", "0x2603"),
        ("INSERT INTO d.u\n  SELECT ts, z FROM d.t", "line 2, column 14"),
        ("INSERT INTO d.u SELECT ts, i FROM d.t", "cannot write i INT to b VARBINARY(8)"),
        ("INSERT INTO d.u SELECT i, v FROM d.t", "row=2"),
        ("INSERT INTO d.s SELECT ts, i, v FROM d.t", "tbname"),
        ("INSERT INTO d.s (tbname, ts) SELECT v, ts FROM d.t", "row=2"),
        ("INSERT INTO d.c USING d.s TAGS ('x') SELECT * FROM d.t", "without USING"),
    ] {
        assert_fails(&server, sql, &[part]);
    }
    assert!(rows(&server, "SELECT * FROM d.u").is_empty() && rows(&server, "SELECT * FROM d.s").is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn insert_select_needs_read_on_the_source_and_write_on_the_target() {
    let server = server();
    let root = connect(&server).await;
    server.sql(&format!(
        "CREATE DATABASE e KEEP 36500; CREATE TABLE e.t (ts TIMESTAMP, i INT, v VARCHAR(64));
         CREATE USER ann PASS '{PASSWORD}'; GRANT WRITE ON d.* TO ann; GRANT READ ON e.* TO ann"
    ));
    let ann = connect_as(&server, "ann").await;
    assert_eq!(sql_refusal(&ann, "INSERT INTO d.t SELECT * FROM e.t").await, None);
    for sql in [
        "INSERT INTO d.t SELECT * FROM d.t",
        "INSERT INTO e.t SELECT * FROM e.t",
        "INSERT INTO d.t SELECT * FROM e.t WHERE i IN (SELECT i FROM d.t)",
    ] {
        assert_eq!(sql_refusal(&ann, sql).await, Some(Code::PermissionDenied), "{sql}");
    }
    query(&root, "REVOKE READ ON e.* FROM ann").await;
    assert_eq!(sql_refusal(&ann, "INSERT INTO d.t SELECT * FROM e.t").await, Some(Code::PermissionDenied));
}

#[test]
fn many_chunks_are_loaded_and_copied_also_into_their_source() {
    let server = server();
    // The smallest limit, so that the shell has to divide its statements.
    server.sql("ALTER ALL DNODES 'maxSQLLength' '65480'");
    let path = file(&server, "many.csv", numbered(50_000));
    assert_eq!(affected(&server, &format!("INSERT INTO d.t FILE '{path}'")), 50_000);

    let copy =
        "INSERT INTO d.s (tbname, ts, i) SELECT CONCAT('c', CAST(CAST(i % 5 AS INT) AS VARCHAR(1))), ts, i";
    assert_eq!(affected(&server, &format!("{copy} FROM d.t")), 50_000);
    let twice = "INSERT INTO d.t (ts, i) SELECT ts + 1h, i FROM d.t UNION ALL SELECT ts + 2h, i FROM d.t";
    assert_eq!(affected(&server, twice), 100_000);
    assert_eq!(rows(&server, "SELECT COUNT(*), SUM(i) FROM d.t"), ["150000,3749925000"]);
    assert_eq!(rows(&server, "SELECT COUNT(*), SUM(i) FROM d.s"), ["50000,1249975000"]);

    let late = "INSERT INTO d.c0 (ts) SELECT CASE WHEN i < 49999 THEN ts END FROM d.t";
    assert_fails(&server, late, &["row=50000", "rows were written before the error"]);
}

#[test]
fn rows_of_a_query_with_one_key_are_merged_across_chunks() {
    let server = server();
    server.sql(&format!("INSERT INTO d.t FILE '{}'", file(&server, "many.csv", numbered(40_000))));
    server.sql(&format!(
        "CREATE TABLE d.u (ts TIMESTAMP, a INT, b INT, c INT); INSERT INTO d.u VALUES ({START_MS}, 7, 7, 7);
         CREATE TABLE d.k (ts TIMESTAMP, k VARCHAR(8) COMPOSITE KEY, a INT)"
    ));
    let halves = "SELECT ts, i, NULL, NULL FROM d.t UNION ALL SELECT ts, NULL, i, NULL FROM d.t";
    assert_eq!(affected(&server, &format!("INSERT INTO d.u {halves}")), 40_000);
    assert_eq!(rows(&server, "SELECT COUNT(a), COUNT(b), COUNT(c) FROM d.u"), ["40000,40000,0"]);

    // Each timestamp has two composite keys, and only one of them is repeated.
    let keyed = "SELECT ts, 'x', i FROM d.t UNION ALL SELECT ts, IF(i < 100, 'y', 'x'), NULL FROM d.t";
    assert_eq!(affected(&server, &format!("INSERT INTO d.k {keyed}")), 40_100);
    assert_eq!(rows(&server, "SELECT COUNT(*), COUNT(a) FROM d.k"), ["40100,40000"]);
}

#[test]
fn a_file_may_have_a_bom_crlf_quotes_and_empty_lines() {
    let server = server();
    let content = "\u{feff}'2023-11-14 22:13:20', 1 , 'it''s, \\'so\\''\r\n\r\n  \r\n\
                   2023-11-14 22:13:21,NULL,\"a \"\"b\"\"\r\nc:\\n\"\r\n\
                   1700000002000,,größe\r\n\
                   1700000003000,-4,''\r\n\
                   1700000004000,+5,";
    let path = file(&server, "saved.csv", content);
    assert_eq!(affected(&server, &format!("INSERT INTO d.t FILE '{path}'")), 5);
    let conditions = [
        r"ts = 1700000000000 AND i = 1 AND v = 'it\'s, \'so\''",
        r#"ts = 1700000001000 AND i IS NULL AND v = 'a "b"\r\nc:\\n'"#,
        "i IS NULL AND v = 'größe'",
        "i = -4 AND v = ''",
        "i = 5 AND v IS NULL",
    ];
    for condition in conditions {
        assert_eq!(
            rows(&server, &format!("SELECT COUNT(*) FROM d.t WHERE {condition}")),
            ["1"],
            "{condition}"
        );
    }
    assert_eq!(affected(&server, &format!("INSERT INTO d.t FILE '{}'", file(&server, "empty.csv", ""))), 0);
}

#[test]
fn files_work_with_using_super_tables_and_other_blocks() {
    let server = server();
    let (plain, named) =
        (file(&server, "a.csv", numbered(2)), file(&server, "b.csv", "'B',1700000000000,7,west\n"));
    let sql = format!(
        "INSERT INTO d.a USING d.s TAGS ('east') -- first\n FILE '{plain}'
           d.t VALUES (1700000000000, 1, 'file'), (1700000000001, 2, 'x')
           d.s (tbname, ts, i, site) file \"{named}\""
    );
    assert_eq!(affected(&server, &sql), 5);
    assert_eq!(
        rows(&server, "SELECT tbname, site, i FROM d.s ORDER BY i"),
        ["a,east,0", "a,east,1", "B,west,7"]
    );
}

#[test]
fn the_text_of_a_file_stays_data() {
    let server = server();
    let texts =
        ["x') d.a USING d.s TAGS ('t') VALUES (now", "1); DROP DATABASE d; --", "/* a", "b */", "c\\", "?"];
    let lines = texts.iter().zip(START_MS..).map(|(text, ts)| format!("{ts},1,{text}\n"));
    let path = file(&server, "odd.csv", lines.collect::<String>());
    assert_eq!(affected(&server, &format!("INSERT INTO d.t FILE '{path}'")), 6);
    assert_eq!(rows(&server, "SELECT v FROM d.t"), texts);
}

#[test]
fn errors_name_the_file_and_the_line() {
    let server = server();
    let cases: [(&[u8], &str); 8] = [
        (b"ts,i,v\n1700000000000,1,a\n", "header"),
        (b"1700000000000,1,'a\nb'\n\n1700000000001,x,a\n1700000000002,1,a", "line=4"),
        (b"1700000000000,1,a\r\n1700000000001,1\r\n1700000000002,1,a", "line=2"),
        (b"1700000000000,1,a\n1700000000001,1,a,b\n", "line=2"),
        (b"1700000000000,1,a\n1700000000001,1,'a\n\n", "line=2"),
        (b"1700000000000,1,'a'b\n", "line=1"),
        (b"1700000000000,1,a\n1700000000001,1,\xff\n", "line=2"),
        (b"1700000000000,1,a\n1700000000001,1,a\n99999999999999,1,a\n1700000000002,1,a\n", "line=3"),
    ];
    for (content, part) in cases {
        let path = file(&server, "bad.csv", content);
        assert_fails(&server, &format!("INSERT INTO d.t FILE '{path}'"), &[&path, part]);
    }
    let path = file(&server, "late.csv", numbered(20_000) + "now,x,x\n");
    assert_fails(
        &server,
        &format!("INSERT INTO d.t FILE '{path}'"),
        &["line=20001", "written before the error"],
    );
    assert_fails(
        &server,
        &format!("INSERT INTO d.t (ts, z) FILE '{path}'"),
        &["0x2602", "line 1, column 22"],
    );
    assert_fails(&server, "INSERT INTO d.t FILE 'missing.csv'", &["cannot read the file", "missing.csv"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_server_reads_no_file() {
    let server = server();
    let sql = format!("INSERT INTO d.t FILE '{}'", file(&server, "a.csv", numbered(1)));
    let error = connect(&server).await.sql(&sql).await.unwrap_err();
    assert_eq!(error.code(), Code::NotSupported);
    assert!(error.help().contains("tidemark sql"), "{error}");
    assert!(rows(&server, "SELECT * FROM d.t").is_empty());
}
