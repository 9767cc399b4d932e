//! Tables with locks, policies, partitions and triggers.

use client::Code;

use super::super::Fixture;
use super::{PASSWORD, await_exactly, await_reason, create, login};
use crate::support::postgres::Postgres;
use crate::support::wait_for;

const COLUMNS: &str = "ts timestamptz, v int, site text";

/// Runs `body` for each row that is inserted into `readings`.
async fn add_trigger(postgres: &Postgres, body: &str) {
    let function =
        format!("CREATE OR REPLACE FUNCTION f() RETURNS trigger AS $$ BEGIN {body}; RETURN NEW; END $$");
    let trigger = "CREATE OR REPLACE TRIGGER t BEFORE INSERT ON readings FOR EACH ROW EXECUTE FUNCTION f()";
    postgres.run(&format!("{function} LANGUAGE plpgsql; {trigger}")).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "real clients: needs PostgreSQL; run tests/clients/run"]
async fn a_check_fails_for_a_target_that_cannot_be_written() {
    let (fixture, postgres) = (Fixture::start().await, Postgres::start().await);
    postgres
        .run(&format!(
            "CREATE USER writer PASSWORD '{PASSWORD}'; GRANT CREATE ON SCHEMA public TO writer; \
             CREATE TABLE secured ({COLUMNS}); ALTER TABLE secured ENABLE ROW LEVEL SECURITY; \
             CREATE POLICY p ON secured FOR INSERT WITH CHECK (true); CREATE VIEW viewed AS TABLE secured; \
             CREATE TABLE numbered (id serial, {COLUMNS}, twice int GENERATED ALWAYS AS (2 * v) STORED); \
             GRANT INSERT ON secured, viewed, numbered TO writer"
        ))
        .await;
    let login = login(postgres.port(), "writer", PASSWORD);
    let instead = "CREATE FUNCTION f() RETURNS trigger AS 'BEGIN RETURN NEW; END' LANGUAGE plpgsql; \
        CREATE TRIGGER t INSTEAD OF INSERT ON viewed FOR EACH ROW EXECUTE FUNCTION f()";
    for (number, (keys, problem, remedy)) in (0..).zip([
        ("'table' = 'secured'", "row-level security", "ALTER USER writer BYPASSRLS"),
        ("'table' = 'viewed'", "is not a table", instead),
        (
            "'table' = 'numbered'",
            "SEQUENCE numbered_id_seq",
            "GRANT USAGE ON SEQUENCE numbered_id_seq TO writer",
        ),
        (
            "'table' = 'numbered', 'columns.twice' = '$[v]'",
            "column twice",
            "ALTER TABLE numbered ALTER twice DROP EXPRESSION",
        ),
    ]) {
        let statement = format!(
            "CREATE INTEGRATION i{number} TYPE POSTGRESQL FROM TOPIC readings DISABLED CHECK WITH ({login}, {keys})"
        );
        let error = fixture.error(&statement).await;
        assert!(error.code() == Code::ConnectionCheck && error.to_string().contains(problem), "{error}");
        postgres.run(remedy).await;
        fixture.run(&statement).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "real clients: needs PostgreSQL; run tests/clients/run"]
async fn rows_wait_for_a_partition_and_pass_a_slow_or_refusing_trigger() {
    let (fixture, postgres) = (Fixture::start().await, Postgres::start().await);
    postgres.run(&format!("CREATE TABLE readings ({COLUMNS}) PARTITION BY RANGE (v)")).await;
    // The sink has its own role, so that the timeout cannot cancel the test's statements.
    postgres.run(&format!("CREATE USER writer SUPERUSER PASSWORD '{PASSWORD}'")).await;
    postgres.run("ALTER USER writer SET statement_timeout = '500ms'").await;
    let login = login(postgres.port(), "writer", PASSWORD);
    let keys = format!("{login}, 'table' = 'readings', 'ackStrategy' = 'SKIP_ALL'");
    fixture.run(&format!("CREATE INTEGRATION pg TYPE POSTGRESQL FROM TOPIC readings WITH ({keys})")).await;
    fixture.write(0..20).await;
    await_reason(&fixture, "pg", "no partition").await;
    postgres.run("CREATE TABLE rest PARTITION OF readings DEFAULT").await;
    await_exactly(&fixture, &postgres, 20).await;

    // One COPY of a vgroup's rows would outlast the role's timeout.
    add_trigger(&postgres, "PERFORM pg_sleep(0.005)").await;
    fixture.write(20..320).await;
    await_exactly(&fixture, &postgres, 320).await;

    add_trigger(&postgres, "IF NEW.v = 322 THEN RAISE insufficient_privilege; END IF").await;
    fixture.write(320..326).await;
    fixture.await_count("pg", "errors", 1).await;
    postgres.await_rows("SELECT count(*) FROM readings", &["325"]).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "real clients: needs PostgreSQL; run tests/clients/run"]
async fn sessions_do_not_pile_up_behind_a_lock_and_the_integration_stays_degraded() {
    let (fixture, postgres) = (Fixture::start().await, Postgres::start().await);
    postgres.run(&format!("CREATE TABLE readings ({COLUMNS})")).await;
    create(
        &fixture,
        "pg",
        "TOPIC readings",
        postgres.port(),
        "'table' = 'readings', 'packProcessingTimeoutMs' = 900",
    )
    .await;
    // With this lock, as during CREATE INDEX, each reconnect succeeds and each write waits.
    let holder = postgres.connect().await;
    holder.batch_execute("BEGIN; LOCK TABLE readings IN SHARE MODE").await.unwrap();
    fixture.write(0..10).await;
    await_reason(&fixture, "pg", "lock").await;
    let (observer, seen) =
        (postgres.connect().await, parking_lot::Mutex::new(std::collections::BTreeSet::new()));
    wait_for("the sink has had six sessions", || async {
        let sql = "SELECT pid FROM pg_stat_activity WHERE application_name LIKE 'tidemark%'";
        let sessions = observer.query(sql, &[]).await.unwrap();
        assert!(sessions.len() <= 4, "{} sessions", sessions.len());
        assert_eq!(fixture.shown::<String>("pg", "health").await.unwrap(), "degraded");
        let mut seen = seen.lock();
        seen.extend(sessions.iter().map(|session| session.get::<_, i32>(0)));
        seen.len() >= 6
    })
    .await;
    holder.batch_execute("ROLLBACK").await.unwrap();
    await_exactly(&fixture, &postgres, 10).await;
    fixture.await_shown("pg", "health", "ok").await;
}
