//! `tidemark compare` finds each kind of difference between two databases.

use client::Connection;

use crate::support::{Server, connect, query, run, tidemark};

/// A server with the databases `a` and `b`, which have different numbers of vgroups.
async fn start() -> (Server, Connection) {
    let server = Server::start();
    let connection = connect(&server).await;
    run(&connection, &["CREATE DATABASE a VGROUPS 1", "CREATE DATABASE b VGROUPS 2"]).await;
    (server, connection)
}

async fn run_in(connection: &Connection, databases: &[&str], statements: &[&str]) {
    for database in databases {
        query(connection, &format!("USE {database}")).await;
        run(connection, statements).await;
    }
}

fn command(server: &Server, args: &[&str]) -> std::process::Command {
    let mut command = tidemark();
    command.args(["compare", "--from", server.address(), "--to", server.address(), "-d", "a"]).args(args);
    command
}

#[track_caller]
fn assert_reports(server: &Server, args: &[&str], differences: &[&str], summary: &str) {
    let output = command(server, args).args(["--into", "b"]).output().unwrap();
    assert_eq!(String::from_utf8_lossy(&output.stderr), "");
    let stdout = String::from_utf8(output.stdout).unwrap();
    assert_eq!(stdout.lines().collect::<Vec<_>>(), [differences, &[summary]].concat());
    assert_eq!(output.status.code(), Some(i32::from(!differences.is_empty())));
}

#[tokio::test(flavor = "multi_thread")]
async fn each_table_that_differs_is_named() {
    let (server, connection) = start().await;
    for (database, columns) in
        [("a", "x DOUBLE, m DECIMAL(38,2), b BLOB"), ("b", "b BLOB, m DECIMAL(38,2), x DOUBLE")]
    {
        let create = format!("CREATE STABLE st (ts TIMESTAMP, k INT PRIMARY KEY, {columns}) TAGS (g INT)");
        run_in(&connection, &[database], &[&create]).await;
    }
    let fill = |table: &str| {
        format!(
            "INSERT INTO {table} USING st TAGS (1) (ts, k, x, m, b) \
             VALUES (1700000000000, 1, 0.0, 1.25, 'x') (1700000000000, 2, 1.0, NULL, NULL)"
        )
    };
    let filled = ["blobs", "decimals", "deleted", "floats", "same", "swapped"].map(fill);
    run_in(&connection, &["a", "b"], &filled.each_ref().map(String::as_str)).await;
    let others = [
        "CREATE TABLE rowless USING st TAGS (NULL)",
        "CREATE TABLE dropped USING st TAGS (2)",
        "CREATE STABLE childless (ts TIMESTAMP, v INT) TAGS (j JSON)",
        "CREATE TABLE `Normal` (ts TIMESTAMP, `tbname` VARCHAR(4))",
        "INSERT INTO `Normal` VALUES (1700000000000, NULL)",
    ];
    run_in(&connection, &["a", "b"], &others).await;
    assert_reports(&server, &[], &[], "tables=11 different=0 source_rows=13 target_rows=13");

    let changes = [
        "INSERT INTO blobs (ts, k, b) VALUES (1700000000000, 1, 'y')",
        "INSERT INTO decimals (ts, k, m) VALUES (1700000000000, 1, 1.26)",
        "DELETE FROM deleted",
        "INSERT INTO floats (ts, k, x) VALUES (1700000000000, 1, -0.0)",
        "INSERT INTO swapped (ts, k, x) VALUES (1700000000000, 1, 1.0) (1700000000000, 2, 0.0)",
        "ALTER TABLE rowless SET TAG g = 0",
        "DROP TABLE dropped",
        "ALTER STABLE childless ADD COLUMN w INT",
        "INSERT INTO `Normal` VALUES (1700000000000, '')",
        "CREATE TABLE added (ts TIMESTAMP, v INT)",
    ];
    run_in(&connection, &["b"], &changes).await;
    let differences = [
        "`Normal`: values differ",
        "`blobs`: values differ",
        "`childless`: definitions differ",
        "`decimals`: values differ",
        "`deleted`: rows differ: source=2 target=0",
        "`dropped`: only in the source",
        "`floats`: values differ",
        "`rowless`: tags differ",
        "`swapped`: values differ",
        "`added`: only in the target",
    ];
    assert_reports(&server, &[], &differences, "tables=12 different=10 source_rows=13 target_rows=11");

    // As in `tidemark compare | head`.
    let (reader, writer) = std::io::pipe().unwrap();
    drop(reader);
    assert_eq!(command(&server, &["--into", "b"]).stdout(writer).status().unwrap().code(), Some(1));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_time_range_includes_its_start_and_not_its_end() {
    let (server, connection) = start().await;
    let common = [
        "CREATE STABLE st (ts TIMESTAMP, v INT) TAGS (g INT)",
        "CREATE TABLE n (ts TIMESTAMP, v INT)",
        "INSERT INTO c USING st TAGS (1) VALUES (1700000000000, 1) n VALUES (1700000000000, 1)",
    ];
    run_in(&connection, &["a", "b"], &common).await;
    let around = "VALUES (1699999999999, 0) (1700000000001, 2)";
    run_in(&connection, &["a"], &[&format!("INSERT INTO c {around} n {around}")]).await;
    let range = ["--since", "2023-11-14 22:13:20", "--until", "2023-11-14T23:13:20.001+01:00"];
    assert_reports(&server, &range, &[], "tables=3 different=0 source_rows=2 target_rows=2");
    let differences = ["`c`: rows differ: source=3 target=1", "`n`: rows differ: source=3 target=1"];
    assert_reports(
        &server,
        &["--until", "5m"],
        &differences,
        "tables=3 different=2 source_rows=6 target_rows=2",
    );
}

/// Only `a` has enough normal tables to be read with unions.
#[tokio::test(flavor = "multi_thread")]
async fn normal_tables_have_the_same_checksums_alone_and_in_unions() {
    let (server, connection) = start().await;
    let mut insert = "INSERT INTO".to_owned();
    for n in 0..100 {
        let data_type = if n % 2 == 0 { "BIGINT" } else { "DOUBLE" };
        for database in ["a", "b"] {
            query(&connection, &format!("CREATE TABLE {database}.n{n} (ts TIMESTAMP, v {data_type})")).await;
        }
        insert += &format!(" n{n} VALUES (1700000000000, {n})");
    }
    run_in(&connection, &["a", "b"], &[&insert]).await;
    let changes =
        ["CREATE TABLE rowless (ts TIMESTAMP, v BIGINT)", "INSERT INTO n7 VALUES (1700000000000, 8)"];
    run_in(&connection, &["a"], &changes).await;
    let differences = ["`n7`: values differ", "`rowless`: only in the source"];
    assert_reports(&server, &[], &differences, "tables=101 different=2 source_rows=100 target_rows=100");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_comparison_of_nothing_is_an_error_without_a_summary() {
    let (server, _connection) = start().await;
    let cases: [(&[&str], &str); 3] = [
        (&[], "with itself"),
        (&["--into", "missing"], "--to "),
        (&["--into", "b", "--since", "1h", "--until", "2h"], "the time range is empty"),
    ];
    for (args, wanted) in cases {
        let output = command(&server, args).output().unwrap();
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(error.contains(wanted) && output.stdout.is_empty(), "{args:?}: {error}");
        assert_eq!(output.status.code(), Some(2));
    }
}
