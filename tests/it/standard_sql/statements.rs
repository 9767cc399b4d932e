//! Standard queries in topics, INSERT, SHOW QUERIES and clusters, and their limits.

use std::assert_matches;

use client::{Code, Connection, SqlDialect};

use super::{error, line, lines, outcome, start};
use crate::support::{connect, consumer, query, read_to_the_end, wait_for};

#[tokio::test(flavor = "multi_thread")]
async fn a_topic_keeps_its_mode_across_a_restart() {
    let (mut server, connection) = start().await;
    let definition = r#"SELECT v / 2 AS half, "Text" || '\' AS t FROM d.m WHERE site ILIKE 'N%'"#;
    query(&connection, &format!("CREATE TOPIC halves AS {definition}")).await;
    let read = async |connection: &Connection| {
        let consumer = consumer(connection, "g", &[("auto.offset.reset", "earliest")]);
        consumer.subscribe(["halves"]).await.unwrap();
        let messages = read_to_the_end(&consumer).await.unwrap();
        consumer.close().await.unwrap();
        Vec::from_iter(messages.iter().flat_map(|message| message.rows().map(line)))
    };
    assert_eq!(read(&connection).await, [r"0,x\", r"1,y\"]);

    server.kill();
    server.start_again();
    let connection = connect(&server).await;
    query(&connection, "INSERT INTO d.a VALUES (4000, 9, 'w') d.b VALUES (4000, 11, 'no')").await;
    assert_eq!(read(&connection).await, [r"4,w\"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_mode_is_part_of_the_definition_of_a_topic() {
    let (_server, connection) = start().await;
    query(&connection, "CREATE TOPIC t AS SELECT v / 2 AS half FROM d.m").await;
    query(&connection, r#"CREATE TOPIC s AS STABLE "d"."m" WHERE "site" = 'north'"#).await;
    query(&connection, r#"CREATE TOPIC whole AS DATABASE "d""#).await;
    for (dialect, definition, is_same) in [
        (SqlDialect::Standard, "t AS\n select v/2 as half from d.m", true),
        (SqlDialect::Standard, "t AS SELECT v / 3 AS half FROM d.m", false),
        (SqlDialect::Tdengine, "t AS SELECT v / 2 AS half FROM d.m", false),
        (SqlDialect::Tdengine, "s AS STABLE d.m WHERE `site` = 'north'", true),
        (SqlDialect::Tdengine, r#"s AS STABLE d.m WHERE "site" = 'north'"#, false),
        (SqlDialect::Tdengine, "whole AS DATABASE d", true),
    ] {
        let sql = format!("CREATE TOPIC IF NOT EXISTS {definition}");
        let result = connection.sql_with_dialect(dialect, &sql).await.unwrap();
        assert_eq!(!result.summary().unwrap().note.contains("another definition"), is_same, "{sql}");
    }
    let aggregate = error(&connection, "CREATE TOPIC sums AS SELECT sum(v) FROM d.m").await;
    assert_eq!(aggregate.code(), Code::InvalidTopicQuery, "{aggregate}");
}

#[tokio::test(flavor = "multi_thread")]
async fn insert_takes_a_standard_query() {
    let (_server, connection) = start().await;
    for sql in [
        r#"INSERT INTO "d"."copy" (ts, "N") WITH t AS (SELECT ts, sum(v) / 4 AS n FROM d.m GROUP BY ts) SELECT * FROM t"#,
        r"INSERT INTO d.copy (SELECT ts + INTERVAL '1 hour', v::bigint, 'a\' FROM d.c)",
    ] {
        query(&connection, sql).await;
    }
    let copied = lines(&connection, r#"SELECT "N", coalesce(s, '-') FROM d.copy ORDER BY ts"#).await;
    assert_eq!(copied, ["1,-", "0,-", "1,-", r"7,a\"]);
    let wrong = error(&connection, "INSERT INTO d.copy\n  SELECT ts, 1, 'a' FROM d.missing").await;
    assert_eq!(wrong.place().map(|place| (place.line, place.column)), Some((2, 26)), "{wrong}");

    connection.set_dialect(SqlDialect::Tdengine);
    let hinted = error(&connection, "INSERT INTO d.copy WITH t AS (SELECT * FROM d.c) SELECT * FROM t").await;
    assert!(hinted.help().contains("standard"), "{hinted}");
}

#[tokio::test(flavor = "multi_thread")]
async fn excess_length_and_depth_are_refused() {
    let (_server, connection) = start().await;
    let long = format!("SELECT '{}'", "x".repeat(2 << 20));
    assert_eq!(error(&connection, &long).await.code(), Code::SqlTooLong);
    for deep in [
        format!("SELECT {}1{}", "(".repeat(50_000), ")".repeat(50_000)),
        format!("SELECT 1{}", " + 1".repeat(50_000)),
        format!("SELECT 1{}", " UNION SELECT 1".repeat(50_000)),
    ] {
        let error = error(&connection, &deep).await;
        assert_matches!(error.code(), Code::Syntax | Code::NotSupported, "{error}");
    }
    assert_eq!(lines(&connection, "SELECT count(*) FROM d.m").await, ["4"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn endless_queries_are_listed_and_can_be_killed() {
    let (_server, connection) = start().await;
    let rows: String = (0..2_000).map(|row| format!("({row},{row},'s')")).collect();
    query(&connection, &format!("INSERT INTO d.copy VALUES {rows}")).await;
    let running = async || {
        let rows = query(&connection, "SHOW QUERIES").await;
        Vec::from_iter(
            rows.iter().map(|row| ["kill_id", "sql"].map(|name| row.by_name::<String>(name).unwrap())),
        )
    };
    for sql in [
        r#"SELECT max(a."N" + b."N" + c."N" + e."N") FROM d.copy a, d.copy b, d.copy c, d.copy e"#,
        "WITH RECURSIVE r(n) AS (SELECT 1 UNION ALL SELECT n FROM r) SELECT count(*) FROM r",
    ] {
        let killer = async {
            wait_for("the query runs", || async { running().await.len() == 1 }).await;
            let [id, text] = running().await.remove(0);
            assert_eq!(text, sql);
            query(&connection, &format!("KILL QUERY '{id}'")).await;
            std::future::pending::<()>().await;
        };
        tokio::select! {
            answer = outcome(&connection, sql) => {
                let error = answer.map(drop).unwrap_err();
                assert_eq!(error.code(), Code::Terminated, "{sql}: {error}");
            }
            () = killer => {}
        }
        wait_for("no query runs", || async { running().await.is_empty() }).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_listed_text_shows_no_hashed_string() {
    let (_server, connection) = start().await;
    let select = "SELECT sql FROM performance_schema.perf_queries WHERE";
    assert_eq!(lines(&connection, &format!("{select} sql <> 'a'")).await, [format!("{select} sql <> 'a'")]);
    for string in ["$$secret$$", r"'\' || 'secret'"] {
        let shown = lines(&connection, &format!("{select} md5({string}) IS NOT NULL")).await;
        assert_eq!(shown, [format!("{select} md5(? ...")]);
    }
}

#[cfg(target_os = "linux")]
#[tokio::test(flavor = "multi_thread")]
async fn every_node_of_a_cluster_answers_and_failover_keeps_the_mode() {
    let mut cluster = crate::support::Cluster::start().await;
    let connection = cluster.connect().await;
    query(&connection, "SET sql_dialect = 'standard'").await;
    for sql in super::SETUP {
        query(&connection, &sql.replace("VGROUPS 3", "VGROUPS 3 REPLICA 3")).await;
    }
    let sql = "WITH sums AS (SELECT site, sum(v / 2) FILTER (WHERE date_trunc('second', ts) < '1970-01-01 00:00:03') AS n \
               FROM d.m WHERE site ILIKE '%TH' GROUP BY site) \
               SELECT m.site, m.v, n, rank() OVER (ORDER BY v DESC) FROM d.m JOIN sums USING (site) ORDER BY v";
    let expected = ["north,1,1,4", "north,3,1,3", "south,5,2,2", "south,7,2,1"];
    for id in cluster.up() {
        let node = cluster.connect_to(id).await;
        node.set_dialect(SqlDialect::Standard);
        assert_eq!(lines(&node, sql).await, expected, "dnode {id}");
    }
    cluster.kill(1);
    assert_eq!(lines(&connection, sql).await, expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn all_statements_have_standard_quotes() {
    let (_server, connection) = start().await;
    for sql in [
        r#"CREATE STABLE d.p (ts TIMESTAMP, "Path" VARCHAR(16), b VARBINARY(4)) TAGS (root VARCHAR(8))"#,
        r"CREATE TABLE d.p1 USING d.p TAGS ('C:\')",
        r#"INSERT INTO d."p1" (ts, "Path", b) VALUES (1000, 'C:\temp\', '\x0102') (2000, '\xyz"', NULL)"#,
        r"INSERT INTO d.p2 USING d.p TAGS ('D:\new') VALUES (1000, 'gone', NULL)",
        r"DELETE FROM d.p WHERE root = 'D:\new'",
    ] {
        query(&connection, sql).await;
    }
    let sql = r#"SELECT root, "Path", coalesce(encode(b, 'hex'), '') FROM d.p ORDER BY ts"#;
    assert_eq!(lines(&connection, sql).await, [r"C:\,C:\temp\,0102", r#"C:\,\xyz","#]);
}
