//! Views: the statements, names, limits, privileges, restarts and a cluster.

use client::{Code, Connection, Value};

use crate::rights::people::{PASSWORD, connect_as, fails};
use crate::support::{Server, connect, number, query, run};

const SETUP: [&str; 6] = [
    "CREATE DATABASE d VGROUPS 3 KEEP 36500",
    "USE d",
    "CREATE STABLE s (ts TIMESTAMP, v INT) TAGS (g INT)",
    "INSERT INTO a USING s TAGS (1) VALUES (1000, 1) (2000, 2) b USING s TAGS (2) VALUES (1000, 4)",
    "INSERT INTO c USING s TAGS (3) VALUES (9000, 8)",
    "CREATE VIEW w AS SELECT ts, v FROM s",
];

async fn prepared() -> (Server, Connection) {
    let server = Server::start();
    let root = connect(&server).await;
    run(&root, &SETUP).await;
    (server, root)
}

/// One text column of a result.
async fn texts(connection: &Connection, sql: &str, column: &str) -> Vec<Option<String>> {
    query(connection, sql).await.iter().map(|row| row.by_name(column).expect("text")).collect()
}

async fn names(connection: &Connection, sql: &str, column: &str) -> String {
    Vec::from_iter(texts(connection, sql, column).await.into_iter().flatten()).join(" ")
}

#[tokio::test(flavor = "multi_thread")]
async fn views_are_created_listed_replaced_and_dropped() {
    let (_server, c) = prepared().await;
    assert_eq!(number(&c, "SELECT SUM(v) FROM w").await, 15);
    fails(&c, "CREATE VIEW w AS SELECT 1", Code::ViewExists).await;
    fails(&c, "CREATE OR REPLACE VIEW w AS SELECT nothing FROM s", Code::InvalidColumn).await;
    fails(&c, "CREATE VIEW x AS SELECT v, g AS v FROM s", Code::DuplicateColumn).await;
    run(&c, &["CREATE OR REPLACE VIEW w AS SELECT ts, v FROM a;", "CREATE VIEW top_w AS SELECT * FROM w"])
        .await;
    assert_eq!(number(&c, "SELECT SUM(v) FROM top_w").await, 3);

    assert_eq!(names(&c, "SHOW VIEWS", "view_name").await, "top_w w");
    assert_eq!(names(&c, "SHOW d.VIEWS LIKE 'w%'", "query_sql").await, "SELECT ts, v FROM a");
    assert_eq!(names(&c, "DESCRIBE w", "type").await, "TIMESTAMP INT");
    assert_eq!(names(&c, "SHOW TABLES", "table_name").await, "a b c");
    assert!(c.complete().await.unwrap().contains(&"top_w".to_owned()));
    let create = names(&c, "SHOW CREATE VIEW w", "Create View").await;
    assert_eq!(create, "CREATE VIEW `d`.`w` AS SELECT ts, v FROM a");

    run(&c, &["DROP VIEW w", "DROP VIEW IF EXISTS w", "DROP VIEW IF EXISTS nowhere.w"]).await;
    fails(&c, "DROP VIEW w", Code::ViewNotExist).await;
    fails(&c, "SHOW CREATE VIEW w", Code::ViewNotExist).await;
    // Unqualified names belong to the view's database.
    run(&c, &["CREATE DATABASE other VGROUPS 1", "USE other", &create]).await;
    assert_eq!(number(&c, "SELECT SUM(v) FROM d.top_w").await, 3);
    run(&c, &["DROP DATABASE d", "CREATE DATABASE d VGROUPS 1"]).await;
    assert_eq!(number(&c, "SELECT COUNT(*) FROM information_schema.ins_views").await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dropped_table_is_reported_with_its_view() {
    let (server, c) = prepared().await;
    let output = server.run("sql", &["-s", "DROP STABLE d.s"]);
    assert!(String::from_utf8_lossy(&output.stderr).contains("missing: d.w"), "{output:?}");
    let error = fails(&c, "SELECT *\nFROM w", Code::TableNotExist).await.to_string();
    assert!(error.contains("s (in view d.w); at line 2, column 6"), "{error}");
    run(&c, &["CREATE TABLE s (ts TIMESTAMP, v BIGINT)", "INSERT INTO s VALUES (1, 99)"]).await;
    assert_eq!(number(&c, "SELECT v FROM w").await, 99);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_view_is_not_a_table() {
    let (_server, c) = prepared().await;
    for sql in [
        "CREATE VIEW s AS SELECT 1",
        "CREATE OR REPLACE VIEW a AS SELECT 1",
        "CREATE TABLE IF NOT EXISTS w (ts TIMESTAMP, v INT)",
        "CREATE STABLE w (ts TIMESTAMP, v INT) TAGS (g INT)",
        "CREATE TABLE w USING s TAGS (9)",
        "INSERT INTO w USING s TAGS (9) VALUES (1, 1)",
        "INSERT INTO s (tbname, ts, v) VALUES ('w', 1, 1)",
    ] {
        fails(&c, sql, Code::ViewNameConflict).await;
    }
    for sql in [
        "INSERT INTO w VALUES (1, 1)",
        "INSERT INTO w SELECT ts, v FROM a",
        "DELETE FROM w",
        "ALTER TABLE w ADD COLUMN x INT",
        "DROP TABLE IF EXISTS w",
        "DROP STABLE IF EXISTS w",
        "SHOW CREATE TABLE w",
    ] {
        fails(&c, sql, Code::NotATable).await;
    }
    fails(&c, "CREATE TOPIC t AS SELECT * FROM w", Code::InvalidTopicQuery).await;
    fails(&c, "DROP VIEW a", Code::ViewNotExist).await;
    run(&c, &["INSERT INTO a SELECT ts + 1a, v FROM w WHERE v < 4"]).await;
    assert_eq!(number(&c, "SELECT SUM(v) FROM a").await, 6);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_table_that_a_write_creates_hides_the_view() {
    let (_server, c) = prepared().await;
    let writer = c.writer("d", "s").await.unwrap();
    let mut batch = writer.batch().unwrap();
    let child = batch.child("w", &[Value::Int(9)]).unwrap();
    batch.push(child, &[Value::Timestamp(5000), Value::Int(70)]).unwrap();
    writer.write(batch).await.unwrap();
    writer.flush().await.unwrap();
    assert_eq!(number(&c, "SELECT SUM(v) FROM w").await, 70);
    run(&c, &["DROP TABLE w"]).await;
    assert_eq!(number(&c, "SELECT SUM(v) FROM w").await, 15);
}

#[tokio::test(flavor = "multi_thread")]
async fn cycles_and_excess_are_refused() {
    let (_server, c) = prepared().await;
    run(&c, &["CREATE VIEW n1 AS SELECT 1 AS v", "CREATE VIEW f1 AS SELECT 1 AS v"]).await;
    let nested = |level: u32| format!("CREATE VIEW n{level} AS SELECT v FROM n{}", level - 1);
    for level in 2..=16 {
        query(&c, &nested(level)).await;
    }
    assert_eq!(number(&c, "SELECT v FROM n16").await, 1);
    fails(&c, &nested(17), Code::ViewLimit).await;
    fails(&c, "CREATE OR REPLACE VIEW n1 AS SELECT v FROM n1", Code::InvalidView).await;
    fails(&c, "CREATE OR REPLACE VIEW n1 AS SELECT (SELECT v FROM d.n3) AS v", Code::InvalidView).await;
    // A replacement can take the views above it past a limit.
    run(&c, &["CREATE OR REPLACE VIEW n1 AS SELECT v FROM f1"]).await;
    fails(&c, "SELECT v FROM n16", Code::ViewLimit).await;

    let fan_out = |level: u32| {
        let branches = vec![format!("SELECT v FROM f{}", level - 1); 16];
        format!("CREATE VIEW f{level} AS {}", branches.join(" UNION ALL "))
    };
    query(&c, &fan_out(2)).await;
    fails(&c, &fan_out(3), Code::ViewLimit).await;
    let long = format!("CREATE VIEW long_view AS SELECT /* {} */ 1", "x".repeat(48 << 10));
    fails(&c, &long, Code::ViewLimit).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_view_grants_no_access_and_names_no_hidden_database() {
    let (server, root) = prepared().await;
    let statements = [
        "CREATE DATABASE vault VGROUPS 1",
        "CREATE TABLE vault.ledger (ts TIMESTAMP, v INT)",
        "CREATE VIEW leak AS SELECT * FROM vault.ledger",
        "CREATE VIEW above_leak AS SELECT * FROM leak",
        &format!("CREATE USER ann PASS '{PASSWORD}'"),
        "GRANT ALL ON d.* TO ann",
    ];
    run(&root, &statements).await;
    let ann = connect_as(&server, "ann").await;
    assert_eq!(number(&ann, "SELECT SUM(v) FROM d.w").await, 15);
    for sql in [
        "SELECT * FROM d.leak",
        "EXPLAIN SELECT * FROM d.above_leak",
        "DESCRIBE d.leak",
        "SHOW CREATE VIEW d.leak",
        "CREATE VIEW d.mine AS SELECT * FROM leak",
    ] {
        let error = fails(&ann, sql, Code::PermissionDenied).await.to_string();
        assert!(!error.contains("vault") && !error.contains("ledger"), "{error}");
    }
    assert_eq!(texts(&ann, "SHOW d.VIEWS LIKE 'leak'", "query_sql").await, [None]);

    run(&root, &["GRANT READ ON vault.* TO ann"]).await;
    run(&ann, &["CREATE VIEW d.mine AS SELECT * FROM leak", "SELECT * FROM d.mine"]).await;
    run(&root, &["REVOKE READ ON vault.* FROM ann"]).await;
    fails(&ann, "SELECT * FROM d.mine", Code::PermissionDenied).await;
    assert_eq!(names(&root, "SHOW VIEWS LIKE 'mine'", "effective_user").await, "ann");
    run(&root, &["DROP USER ann"]).await;
    assert_eq!(names(&root, "SHOW VIEWS LIKE 'mine'", "effective_user").await, "root");
}

#[test]
fn views_keep_their_mode_across_restarts() {
    let mut server = Server::start();
    server.sql(&SETUP.join(";"));
    let halves = "SELECT ts, v / 2 AS half FROM w";
    server.sql(&format!(
        "CREATE VIEW d.exact AS {halves}; SET sql_dialect = 'standard'; CREATE VIEW d.whole AS {halves}"
    ));
    let create = server.sql("SHOW CREATE VIEW d.whole");
    assert!(create.contains(r#"CREATE VIEW ""d"".""whole"" AS"#), "{create}");
    // The first start replays the log, and the second reads the snapshot.
    server.kill();
    for _ in 0..2 {
        server.start_again();
        for (view, half) in [("exact", "0.5"), ("whole", "0")] {
            assert_eq!(server.sql(&format!("SELECT MIN(half) FROM d.{view}")).lines().last(), Some(half));
        }
        assert!(server.terminate().success());
    }
}

#[cfg(target_os = "linux")]
#[tokio::test(flavor = "multi_thread")]
async fn every_node_of_a_cluster_has_the_views() {
    let mut cluster = crate::support::Cluster::start().await;
    let first = cluster.connect_to(2).await;
    run(&first, &SETUP).await;
    for id in cluster.up() {
        let c = cluster.connect_to(id).await;
        assert_eq!(number(&c, "SELECT SUM(v) FROM d.w").await, 15 * i64::from(id), "node {id}");
        query(
            &c,
            &format!("CREATE OR REPLACE VIEW d.w AS SELECT ts, CAST(v * {} AS INT) AS v FROM s", id + 1),
        )
        .await;
    }
    let id = cluster.add_node();
    cluster.await_healthy().await;
    let joined = cluster.connect_to(id).await;
    assert_eq!(number(&joined, "SELECT SUM(v) FROM d.w INTERVAL(5s)").await, 28);
    query(&joined, "DROP VIEW d.w").await;
    fails(&first, "SELECT * FROM d.w", Code::TableNotExist).await;
}
