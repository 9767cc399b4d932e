//! A refused row ends up in the table, as a dead letter or in an ERROR event, whatever happens before its retry.

use super::super::Fixture;
use super::{await_exactly, await_reason, create, split};
use crate::mqtt::{Client, LISTEN, Login, Version};
use crate::support::postgres::Postgres;
use crate::support::wait_for;

const KEYS: &str = "'table' = 'readings', 'retries' = 0, 'maxPauseBetweenRetriesSec' = 1";
const VALUES: &str = "SELECT string_agg(v::text, ' ' ORDER BY v) FROM readings";

#[tokio::test(flavor = "multi_thread")]
#[ignore = "real clients: needs PostgreSQL; run tests/clients/run"]
async fn a_refused_row_is_written_or_reported_after_reload_topic() {
    let (fixture, postgres) = (Fixture::start().await, Postgres::start().await);
    let query = |added: i64, filter: &str| {
        format!("SELECT ts, tbname, CAST(v + {added} AS INT) AS v FROM d.m WHERE {filter}")
    };
    fixture.run(&format!("CREATE TOPIC q AS {}", query(0, "v < 4"))).await;
    postgres.run("CREATE TABLE readings (ts timestamptz, tbname text, v int CHECK (v <> 2))").await;
    create(&fixture, "pg", "TOPIC q", postgres.port(), KEYS).await;

    // Each case writes one record with the values 1 to 4. The topic shows three, and PostgreSQL refuses the second.
    let cases = [
        ("other values", query(10, "v < 4"), "1 3 12", 0),
        ("other rows", query(0, "v = 2"), "1 2 3", 0),
        ("as many rows, but others", query(0, "v > 1"), "1 2 3", 0),
        ("other values and rows", query(10, "v > 0"), "1 3", 1),
        ("other values and as many rows, but others", query(10, "v > 1"), "1 3", 2),
    ];
    for (start, (case, reloaded, expected, reports)) in (1_700_000_000_000_i64..).step_by(10).zip(cases) {
        let rows = String::from_iter((1..=4).map(|v| format!(" ({}, {v})", start + v)));
        fixture.run(&format!("INSERT INTO d.t0 (ts, v) VALUES{rows}")).await;
        postgres.await_rows(VALUES, &["1 3"]).await;
        fixture.run("DISABLE INTEGRATION pg").await;
        wait_for("the sink is closed", || async {
            let sessions = "SELECT count(*) FROM pg_stat_activity WHERE application_name LIKE 'tidemark %'";
            postgres.rows(sessions).await == ["0"]
        })
        .await;
        postgres.run("ALTER TABLE readings DROP CONSTRAINT readings_v_check").await;
        fixture.run(&format!("RELOAD TOPIC q AS {reloaded}")).await;
        fixture.run("ENABLE INTEGRATION pg").await;
        fixture.await_count("pg", "lag_versions", 0).await;
        postgres.await_rows(VALUES, &[expected]).await;
        let lost = || async {
            let errors = fixture.column::<String>("SHOW INTEGRATION pg EVENTS TYPE ERROR", "error").await;
            errors.iter().filter(|error| error.contains("are not written: rows=1 topic=q")).count()
        };
        wait_for(&format!("{case}: {reports} reports"), || async { lost().await == reports }).await;

        fixture.run(&format!("RELOAD TOPIC q AS {}", query(0, "v < 4"))).await;
        postgres.run("DELETE FROM readings; ALTER TABLE readings ADD CHECK (v <> 2)").await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "real clients: needs PostgreSQL; run tests/clients/run"]
async fn a_hidden_refused_row_is_reported_from_the_position_of_another_restore() {
    let (fixture, postgres) = (Fixture::start().await, Postgres::start().await);
    fixture.run("CREATE TOPIC q AS SELECT ts, tbname, v FROM d.m").await;
    postgres.run("CREATE TABLE readings (ts timestamptz, tbname text, v int CHECK (v <> 2))").await;
    create(&fixture, "pg", "TOPIC q", postgres.port(), KEYS).await;
    fixture.run("INSERT INTO d.t0 (ts, v) VALUES (1700000000001, 1) (1700000000002, 2)").await;
    postgres.await_rows(VALUES, &["1"]).await;
    fixture.run("DISABLE INTEGRATION pg").await;
    wait_for("the sink is closed", || async {
        let sessions = "SELECT count(*) FROM pg_stat_activity WHERE application_name LIKE 'tidemark %'";
        postgres.rows(sessions).await == ["0"]
    })
    .await;
    // As after a restore, the next pack has another position than the refused row.
    postgres.run("UPDATE tidemark_offsets SET integration = integration || ' from 1099511627776'").await;
    fixture.run("RELOAD TOPIC q AS SELECT ts, tbname, v FROM d.m WHERE v > 2").await;
    fixture.run("INSERT INTO d.t0 (ts, v) VALUES (1700000000003, 3)").await;
    fixture.run("ENABLE INTEGRATION pg").await;
    postgres.await_rows(VALUES, &["1 3"]).await;
    wait_for("the report", || async {
        let errors = fixture.column::<String>("SHOW INTEGRATION pg EVENTS TYPE ERROR", "error").await;
        errors.iter().any(|error| error.contains("are not written: rows=1 topic=q"))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "real clients: needs PostgreSQL; run tests/clients/run"]
async fn a_row_is_not_inserted_again_after_the_retry_of_its_dead_letter() {
    let (fixture, postgres) = (Fixture::start().await, Postgres::start().await);
    fixture.run("CREATE TOPIC q AS SELECT ts, tbname, v FROM d.m").await;
    fixture.run("CREATE TOPIC silent AS SELECT ts, tbname, v FROM d.m WHERE v < 0").await;
    postgres.run("CREATE TABLE readings (ts timestamptz, tbname text, v int CHECK (v <> 2))").await;
    let keys = "'table' = 'readings', 'ackStrategy' = 'SKIP_ALL', 'from' = 'earliest'";
    create(&fixture, "pg", "TOPIC q", postgres.port(), keys).await;
    fixture.run("INSERT INTO d.t0 (ts, v) VALUES (1700000000001, 1) (1700000000002, 2)").await;
    let dead_letters = || fixture.column::<String>("SHOW DEAD LETTERS FROM pg", "error");
    wait_for("a dead letter", || async { !dead_letters().await.is_empty() }).await;
    fixture.await_count("pg", "lag_versions", 0).await;
    postgres.run("ALTER TABLE readings DROP CONSTRAINT readings_v_check").await;
    fixture.run("RETRY DEAD LETTERS FROM pg").await;
    wait_for("no dead letter", || async { dead_letters().await.is_empty() }).await;

    // As after a restore, the first write is delivered again.
    fixture.run("ALTER INTEGRATION pg FROM TOPIC silent").await;
    fixture.run("ALTER INTEGRATION pg FROM TOPIC q").await;
    fixture.run("INSERT INTO d.t0 (ts, v) VALUES (1700000000003, 3)").await;
    postgres.await_rows(VALUES, &["1 2 3"]).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "real clients: needs PostgreSQL; run tests/clients/run"]
async fn the_refused_rows_of_a_split_vgroup_are_retried_or_skipped() {
    let (fixture, postgres) = (Fixture::start().await, Postgres::start().await);
    // Every table has a refused row, so every vgroup has.
    postgres
        .run("CREATE TABLE readings (ts timestamptz, v int CONSTRAINT c CHECK (v >= 10), site text)")
        .await;
    create(&fixture, "pg", "TOPIC readings", postgres.port(), KEYS).await;
    fixture.write(0..100).await;
    postgres.await_rows("SELECT count(*) FROM readings", &["90"]).await;
    split(&fixture).await;
    fixture.write(100..200).await;
    fixture.run("RESTART INTEGRATION pg").await;
    await_reason(&fixture, "pg", "SQLSTATE 23514").await;
    postgres.run("ALTER TABLE readings DROP CONSTRAINT c").await;
    await_exactly(&fixture, &postgres, 200).await;

    // SKIP in a retired vgroup releases its children.
    postgres.run("ALTER TABLE readings ADD CHECK (v >= 0)").await;
    fixture
        .run(&format!(
            "INSERT INTO{}",
            String::from_iter((0..10).map(|n| format!(" d.t{n} VALUES (now, -1, '')")))
        ))
        .await;
    await_reason(&fixture, "pg", "readings_v_check").await;
    split(&fixture).await;
    fixture.run("ALTER INTEGRATION pg SKIP TO LATEST").await;
    fixture.write(200..300).await;
    await_exactly(&fixture, &postgres, 300).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "real clients: needs PostgreSQL; run tests/clients/run"]
async fn a_refused_mqtt_message_is_retried_or_becomes_a_dead_letter() {
    let (fixture, postgres) = (Fixture::start_process("", &LISTEN, None).await, Postgres::start().await);
    postgres.run("CREATE TABLE readings (v int CONSTRAINT c CHECK (v <> 3))").await;
    create(&fixture, "pg", "MQTT ('a/+')", postgres.port(), &format!("{KEYS}, 'columns.v' = '$[*]'")).await;
    let mut client = Client::connect(&fixture.server, Version::V5, &Login::root().with_id("c1"));
    for v in 0..10 {
        for topic in ["a/b", "other"] {
            assert_eq!(client.publish(topic, v.to_string()), Some(0));
        }
    }
    await_reason(&fixture, "pg", "SQLSTATE 23514").await;
    fixture.run("RESTART INTEGRATION pg").await;
    postgres.run("ALTER TABLE readings DROP CONSTRAINT c").await;
    await_exactly(&fixture, &postgres, 10).await;

    fixture.run("ALTER INTEGRATION pg SET ('retries' = 1)").await;
    for payload in ["ten", "10"] {
        assert_eq!(client.publish("a/b", payload), Some(0));
    }
    postgres.await_rows(VALUES, &["0 1 2 3 4 5 6 7 8 9 10"]).await;
    fixture.await_count("pg", "lag_versions", 0).await;
    let dead_letters = || fixture.column::<String>("SHOW DEAD LETTERS FROM pg", "error");
    wait_for("a dead letter", || async { !dead_letters().await.is_empty() }).await;
    let errors = dead_letters().await;
    assert!(errors.iter().all(|error| error.contains("SQLSTATE 22P02")), "{errors:?}");
}
