//! The WAL is kept for services that are stopped, and SHOW INTEGRATIONS says until when.

use std::time::Duration;

use client::{Connection, ConnectionSettings};

use super::receiver::Receiver;
use super::{Fixture, Session, create_statement};
use crate::support::{number, wait_for};

const FIRST: &str = "SELECT MIN(wal_first) FROM information_schema.ins_vgroups WHERE db_name = 'd'";

async fn apply_retention(fixture: &Fixture) {
    fixture.run("FLUSH DATABASE d").await;
    fixture.run("TRIM DATABASE d").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_disabled_integration_a_paused_stream_and_a_paused_alert_miss_nothing() {
    let (fixture, receiver) = (Fixture::start().await, Receiver::start());
    for sql in [
        "CREATE DATABASE results VGROUPS 1",
        "CREATE STREAM s TRIGGER AT_ONCE IGNORE EXPIRED 0 IGNORE UPDATE 0 INTO results.r AS \
         SELECT _wstart AS day_start, count(*) AS n FROM d.m INTERVAL(1d)",
        "PAUSE STREAM s",
        "CREATE USER ann PASS 'Secret_123'",
        "GRANT READ ON d.* TO ann",
    ] {
        fixture.run(sql).await;
    }
    let host = fixture.server.address().to_owned();
    let mut options = ConnectionSettings::new(host);
    options.user = "ann".into();
    options.password = "Secret_123".into();
    Session(Connection::open(options).await.unwrap()).run("CREATE ALERT hot ON d.m WHEN v = 19").await;
    fixture.run("REVOKE READ ON d.* FROM ann").await;
    // It has never run, so it has committed nothing.
    fixture.run(&create_statement("hook", &receiver.url(), "").replace(" WITH", " DISABLED WITH")).await;

    fixture.write(0..20).await;
    fixture.run("ALTER DATABASE d WAL_RETENTION_PERIOD 1").await;
    fixture.run("FLUSH DATABASE d").await;
    // No event shows that the period has passed for a segment that is kept.
    tokio::time::sleep(Duration::from_millis(1_100)).await;
    apply_retention(&fixture).await;
    let held = number(&fixture.0, FIRST).await;
    for sql in ["SHOW STREAMS", "SHOW ALERTS"] {
        wait_for(&format!("{sql} has the held bytes"), || async {
            matches!(fixture.column::<Option<i64>>(sql, "held_bytes").await[..], [Some(1..)])
        })
        .await;
    }
    assert!(fixture.column::<Option<i64>>("SHOW ALERTS", "unread_expires").await[0].is_some());
    let in_a_week = "SELECT COUNT(*) FROM information_schema.ins_streams \
                     WHERE unread_expires > now + 6d AND unread_expires < now + 8d";
    assert_eq!(number(&fixture.0, in_a_week).await, 1);
    fixture.run("ENABLE INTEGRATION hook").await;
    receiver.await_values(0..20).await;
    fixture.run("DROP INTEGRATION hook").await;
    apply_retention(&fixture).await;
    fixture.run("RESUME STREAM s").await;
    wait_for("the stream has counted the rows", || async {
        fixture.column::<i64>("SELECT n FROM results.r", "n").await == [20]
    })
    .await;
    assert!(!fixture.server.log().contains("recomputing the stream"));
    fixture.run("DROP STREAM s").await;
    apply_retention(&fixture).await;
    fixture.run("GRANT READ ON d.* TO ann").await;
    let alarms = "SELECT COUNT(*) FROM _executor.alarms";
    wait_for("the alarm", || async { number(&fixture.0, alarms).await == 1 }).await;

    fixture.run("DROP ALERT hot").await;
    wait_for("the rows leave the WAL", || async {
        apply_retention(&fixture).await;
        number(&fixture.0, FIRST).await > held
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn without_the_unread_period_a_disabled_integration_shows_when_and_that_it_loses_rows() {
    let (fixture, receiver) = (Fixture::start().await, Receiver::start());
    fixture.create("hook", &receiver, "").await;
    fixture.run("ALTER DATABASE d WAL_UNREAD_PERIOD 0").await;
    let note = fixture.0.sql("DISABLE INTEGRATION hook").await.unwrap().summary().unwrap().note.clone();
    assert!(note.contains("more than 1h in database d"), "{note}");
    fixture.await_event("hook", "LC_EVENT", "event", "STOPPED").await;
    let early = create_statement("early", &receiver.url(), "'from' = 'earliest'");
    fixture.run(&early.replace(" WITH", " DISABLED WITH")).await;
    fixture.write(0..20).await;
    let since = fixture.shown::<i64>("hook", "disabled_since").await.unwrap();
    let hour = fixture.shown::<i64>("hook", "backlog_expires").await.unwrap() - since;
    fixture.run("ALTER DATABASE d WAL_UNREAD_PERIOD 604800").await;
    let week = fixture.shown::<i64>("hook", "backlog_expires").await.unwrap() - since;
    assert!(hour > 0 && hour * 24 < week, "{hour} {week}");
    assert_eq!(fixture.shown::<String>("hook", "health").await.unwrap(), "ok");

    fixture.run("ALTER DATABASE d WAL_UNREAD_PERIOD 0 WAL_RETENTION_PERIOD 1").await;
    wait_for("the loss is shown", || async {
        apply_retention(&fixture).await;
        fixture.shown::<String>("hook", "health").await.unwrap() == "degraded"
    })
    .await;
    assert!(fixture.shown::<String>("hook", "reason").await.unwrap().contains("retention"));
    // The second has no offset, and never had an executor.
    for name in ["hook", "early"] {
        let sql = format!("SHOW CREATE INTEGRATION {name} AS JSON");
        wait_for("the JSON form shows the loss", || async {
            apply_retention(&fixture).await;
            fixture.column::<String>(&sql, "json").await.remove(0).contains(r#""health":"degraded""#)
        })
        .await;
    }
}
