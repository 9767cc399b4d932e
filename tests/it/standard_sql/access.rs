//! Standard SQL reaches only what the dialect reaches.

use client::{Code, Connection, ConnectionSettings, SqlDialect};

use super::{error, lines, start};
use crate::support::{Server, query};

/// A user in standard mode who may read and write the database `own`, and nothing else.
async fn limited_user(server: &Server, root: &Connection) -> Connection {
    for sql in [
        "CREATE DATABASE own VGROUPS 1",
        "CREATE TABLE own.t (ts TIMESTAMP, v INT)",
        "INSERT INTO own.t VALUES (now, 1)",
        "CREATE USER ann PASS 'Ann-passw0rd!'",
        "GRANT ALL ON own.* TO ann",
    ] {
        query(root, sql).await;
    }
    let mut options = ConnectionSettings::new(server.address());
    options.user = "ann".into();
    options.password = "Ann-passw0rd!".into();
    options.database = "d".into();
    let ann = Connection::open(options).await.unwrap();
    ann.set_dialect(SqlDialect::Standard);
    ann
}

#[tokio::test(flavor = "multi_thread")]
async fn every_table_of_a_query_needs_the_read_privilege() {
    let (server, root) = start().await;
    let ann = limited_user(&server, &root).await;
    let queries = [
        "SELECT * FROM d.m",
        "SELECT * FROM tidemark.\"d\".M",
        "WITH x AS (SELECT v FROM d.m) SELECT * FROM x",
        // The inner name is the table, not the CTE.
        "WITH m AS (SELECT v FROM m) SELECT * FROM m",
        "SELECT * FROM (WITH m AS (SELECT 1 AS v) SELECT v FROM m) x, m",
        "SELECT (SELECT max(v) FROM d.m) FROM own.t",
        "SELECT v FROM own.t WHERE EXISTS (SELECT 1 FROM d.a WHERE a.v = t.v)",
        "SELECT t.v FROM own.t LEFT JOIN d.m ON m.v = t.v",
        "SELECT v FROM own.t UNION ALL SELECT v FROM d.m",
        "EXPLAIN SELECT * FROM d.m",
        "EXPLAIN ANALYZE SELECT * FROM d.m",
        "INSERT INTO own.t WITH x AS (SELECT now(), v FROM d.c) SELECT * FROM x",
    ];
    for sql in queries {
        assert_eq!(error(&ann, sql).await.code(), Code::PermissionDenied, "{sql}");
    }
    assert_eq!(lines(&ann, "WITH m AS (SELECT v FROM own.t) SELECT * FROM m").await, ["1"]);
    query(&root, "GRANT READ ON d.* TO ann").await;
    for sql in queries {
        query(&ann, sql).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn system_tables_have_the_same_rows_in_both_modes() {
    let (server, root) = start().await;
    let ann = limited_user(&server, &root).await;
    for database in ["information_schema", "performance_schema"] {
        for table in lines(&root, &format!("SHOW {database}.TABLES")).await {
            let sql = format!("SELECT * FROM {database}.{table}");
            let count = async |dialect| {
                let rows = async { ann.sql_with_dialect(dialect, &sql).await?.rows().await }.await;
                rows.map(|rows| rows.len()).map_err(|error| error.code())
            };
            assert_eq!(count(SqlDialect::Standard).await, count(SqlDialect::Tdengine).await, "{sql}");
        }
    }
    // The outer filter must not narrow the rows that the subquery reads.
    let sql = "SELECT table_name, (SELECT count(*) FROM information_schema.ins_tables WHERE db_name = 'd') \
               FROM information_schema.ins_tables WHERE db_name = 'own' AND table_name = 't'";
    assert_eq!(lines(&root, sql).await, ["t,4"]);
    assert_eq!(lines(&ann, sql).await, ["t,0"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn no_statement_reads_or_writes_a_file_of_the_server() {
    let (server, root) = start().await;
    query(&root, "USE d").await;
    let (input, output) = (server.scratch().join("in.csv"), server.scratch().join("out.csv"));
    std::fs::write(&input, "1000,1,x\n").unwrap();
    let (from, to) = (input.display(), output.display());
    for sql in [
        format!("COPY m TO '{to}'"),
        format!("COPY (SELECT 1) TO '{to}'"),
        format!("EXPLAIN ANALYZE COPY (SELECT 1) TO '{to}'"),
        format!("COPY copy FROM '{from}'"),
        format!("CREATE EXTERNAL TABLE e STORED AS CSV LOCATION '{from}'"),
        format!("SELECT * FROM '{from}'"),
        format!("SELECT * FROM \"{from}\""),
        format!("SELECT * FROM read_csv('{from}')"),
        format!("SELECT pg_read_file('{from}')"),
        "SELECT * INTO e FROM m".to_owned(),
    ] {
        let error = error(&root, &sql).await;
        assert_ne!(error.code(), Code::Internal, "{sql}: {error}");
    }
    assert!(!output.exists());
    assert_eq!(lines(&root, "SELECT count(*) FROM d.copy").await, ["0"]);
}
