//! Times that are plainly a slip, in DELETE and in queries.

use std::time::Duration;

use model::SqlDialect::{Standard, Tdengine};
use model::{Code, Origin, Zone};
use tokio::time::Instant;

use super::no_effect::note;
use super::{Fixture, PASSWORD, log_in};

/// Only the child `old` has a row that is older than a day.
async fn with_rows() -> Fixture {
    let f = Fixture::new().await;
    f.sql("INSERT INTO old USING s TAGS (1) VALUES (NOW - 2d, 1) (NOW - 1h, 2)").await;
    f.sql("INSERT INTO young USING s TAGS (2) VALUES (NOW - 2h, 3) (NOW - 1h, 4)").await;
    f
}

#[tokio::test]
async fn delete_refuses_a_slip_with_the_spelling_that_works() {
    let f = with_rows().await;
    for (dialect, condition, remedy) in [
        (Tdengine, "ts < now - 6M", "6n"),
        (Tdengine, "ts < now - 30", "now - 30d"),
        (Tdengine, "ts > 1700000000", "'2023-11-14T22:13:20.000Z'"),
        (Tdengine, "ts < 1700000000", "'2023-11-14T22:13:20.000Z'"),
        (Tdengine, "k = 1 AND _rowts > 2024-01-04", "'2024-01-04'"),
        (Standard, "ts < now - 6M", "6n"),
        (Standard, "ts < now() - INTERVAL '6M'", "'6 months'"),
        (Standard, "ts < now() - 30", "now() - INTERVAL '30 days'"),
        (Standard, "ts > 20240104", "'2024-01-04'"),
    ] {
        let error = f.write_in(dialect, &format!("DELETE FROM s WHERE {condition}")).await.unwrap_err();
        assert_eq!(error.code(), Code::DeleteWhere, "{condition}: {error}");
        assert!(error.help().contains(remedy) && error.place().is_some(), "{condition}: {error}");
    }
    let on_postgres_port = f.run_once("DELETE FROM s WHERE ts > 1700000000", &[]).await.unwrap_err();
    assert!(on_postgres_port.help().contains("if it is in seconds"), "{on_postgres_port}");
    assert_eq!(f.sql("SELECT COUNT(*) FROM s").await, ["4"]);
}

#[tokio::test]
async fn delete_takes_what_a_program_can_have_meant() {
    let f = with_rows().await;
    f.sql("INSERT INTO old VALUES (1700000000, 5)").await;
    for (dialect, condition, rows, is_noted) in [
        (Tdengine, "ts > now - 5M", 0, true),
        (Tdengine, "ts < now - 90M AND k = 2", 1, true),
        (Standard, "ts < now() - INTERVAL '30M' AND k = 2", 1, true),
        (Tdengine, "ts < 2000000000", 1, true),
        (Tdengine, "ts < now - 86400000", 1, false),
        (Tdengine, "ts > 0", 1, false),
    ] {
        let (affected, text) =
            f.write_in(dialect, &format!("DELETE FROM s WHERE {condition}")).await.unwrap();
        assert_eq!((affected, !text.is_empty()), (rows, is_noted), "{condition}: {text}");
    }
}

#[tokio::test]
async fn replication_and_the_server_are_not_refused() {
    let f = with_rows().await;
    let token = f.engine.log_in("root", mnode::DEFAULT_PASSWORD, Origin::Replication, None).await.unwrap();
    for (session, table) in
        [(f.engine.session(&token).unwrap(), "old"), (f.engine.executor_session(), "young")]
    {
        f.try_sql(&session, &format!("DELETE FROM {table} WHERE ts >= 1700000000")).await.unwrap();
    }
    assert_eq!(f.sql("SELECT COUNT(*) FROM s").await, ["0"]);
}

#[tokio::test]
async fn a_query_keeps_its_result_and_gets_a_note() {
    let f = with_rows().await;
    for (condition, remedy) in [
        ("ts < now - 6M", "6n"),
        ("ts < now - 30", "30d"),
        ("ts > 1700000000", "seconds"),
        ("ts > 2024-01-04", "quotes"),
    ] {
        let sql = format!("SELECT COUNT(*) FROM (SELECT v FROM s WHERE {condition})");
        assert_eq!(f.sql(&sql).await, ["4"], "{condition}");
        assert!(note(&f, &sql).await.contains(remedy), "{condition}");
    }
    assert_eq!(note(&f, "SELECT v FROM s WHERE ts > 0 AND v < 1700000000").await, "");
}

#[tokio::test]
async fn a_preview_has_the_range_and_counts_the_rows_for_a_reader() {
    let f = with_rows().await;
    f.sql("GRANT WRITE ON d.* TO u").await;
    let writer = log_in(&f.engine, "u", PASSWORD).await;
    let sql = "DELETE FROM s WHERE ts >= '2024-01-01' AND k = 2";
    for (session, dialect, rows) in
        [(&f.root, Tdengine, Some(2)), (&f.root, Standard, Some(2)), (&writer, Tdengine, None)]
    {
        let cx = f.engine.context(Some("d".into()), Zone::UTC).with_dialect(dialect);
        let deadline = Instant::now() + Duration::from_mins(10);
        let preview = f.engine.preview_delete(session, &cx, sql, deadline).await.unwrap();
        assert_eq!((preview.range.first, preview.rows), (1_704_067_200_000, rows), "{dialect}");
    }
    assert_eq!(f.sql("SELECT COUNT(*) FROM s").await, ["4"]);
}
