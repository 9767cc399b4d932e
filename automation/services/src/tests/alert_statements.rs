//! The statements on alerts. No alert runs here.

use std::cell::Cell;
use std::future::poll_fn;
use std::task::Poll;

use engine::{Outcome, Session};
use futures::future::join;
use model::alert::{Alert, HoldKind};
use model::{Code, SqlDialect, Zone};

use super::integrations::start_executor;
use super::random::{Random, seeds};
use super::{Fixture, PASSWORD, log_in};

const STATE: usize = 8;

impl Fixture {
    fn stored_alert(&self, name: &str) -> Alert {
        let metadata = self.engine.metadata();
        Alert::in_definition(&metadata.catalog().topic(&format!("_alert.{name}")).unwrap().definition)
            .unwrap()
    }

    /// Runs a statement in Madrid, and returns its note.
    async fn alert_note(&self, dialect: SqlDialect, sql: &str) -> String {
        let cx = self.engine.context(Some("d".into()), Zone::parse("Europe/Madrid").unwrap());
        match self.engine.execute(&self.root, &cx.with_dialect(dialect), sql).await.unwrap() {
            Outcome::Noted(note) => note,
            _ => String::new(),
        }
    }

    async fn refusal_code(&self, session: &Session, sql: &str) -> Code {
        self.try_sql(session, sql).await.unwrap_err().code()
    }

    /// The user `u` with READ on `d`.
    async fn reader_of_d(&self) -> Session {
        self.sql("GRANT READ ON d.* TO u").await;
        log_in(&self.engine, "u", PASSWORD).await
    }
}

#[tokio::test]
async fn every_kind_is_created_again_from_its_statement() {
    let f = Fixture::new().await;
    for dialect in [SqlDialect::Tdengine, SqlDialect::Standard] {
        for rest in [
            "ON s WHEN v > 5 FOR 90s SEVERITY minor",
            "ON s WHEN NO DATA FOR 30m WHERE k > 1 OR tbname = 't' BETWEEN '22:00' AND '6:30'",
            "EVERY 1m KEY (k) FOR 5m AS SELECT k, AVG(v) AS mean FROM s GROUP BY k",
        ] {
            f.alert_note(dialect, &format!("CREATE ALERT a {rest}")).await;
            let alert = f.stored_alert("a");
            assert!(alert.hours.is_none_or(|hours| hours.zone == "Europe/Madrid"));
            let sql = f.column(&f.root, "SHOW CREATE ALERT a", 1).await.unwrap().remove(0);
            let note = f.alert_note(dialect, &sql.replacen("CREATE", "CREATE OR REPLACE", 1)).await;
            assert!(note.contains("has this definition already"), "{sql}: {note}");
            f.sql("DROP ALERT a").await;
        }
    }
    for (scope, code) in [
        ("WHERE v > 1", Code::InvalidTopicQuery),
        ("BETWEEN '08:00' AND '18:00' TIME ZONE 'Mars/Olympus'", Code::InvalidParameters),
    ] {
        let error = f
            .try_sql(&f.root, &format!("CREATE ALERT a ON s WHEN NO DATA FOR 1m {scope}"))
            .await
            .unwrap_err();
        assert!(error.code() == code && error.place().is_some(), "{error}");
    }
}

#[tokio::test]
async fn a_replaced_alert_keeps_its_id_and_its_hold() {
    let f = Fixture::new().await;
    f.sql("CREATE ALERT a ON s WHEN v > 5").await;
    let id = f.stored_alert("a").id;

    // Neither undoes the other.
    join(f.sql("PAUSE ALERT a FOR 2h"), f.sql("CREATE OR REPLACE ALERT a ON s WHEN v > 6")).await;
    let alert = f.stored_alert("a");
    assert_eq!((alert.id, alert.condition.as_deref()), (id, Some("v > 6")));
    assert!(alert.hold.is_some_and(|hold| hold.kind == HoldKind::Paused && hold.until_ms.is_some()));
    assert_eq!(f.column(&f.root, "SHOW ALERTS", STATE).await.unwrap(), ["Paused"]);

    f.sql("SILENCE ALERT a").await;
    f.sql("CREATE TABLE n (ts TIMESTAMP, v INT)").await;
    let note = f.alert_note(SqlDialect::Tdengine, "CREATE OR REPLACE ALERT a ON n WHEN v > 6").await;
    let alert = f.stored_alert("a");
    assert!(note.contains("were cleared") && alert.id != id, "{note}");
    assert_eq!(alert.hold.map(|hold| (hold.kind, hold.until_ms)), Some((HoldKind::Silenced, None)));

    f.sql("RESUME ALERT a").await;
    assert_eq!(f.stored_alert("a").hold, None);
    assert!(f.alert_note(SqlDialect::Tdengine, "RESUME ALERT a").await.contains("nothing was changed"));
    for time in ["2001-01-01 00:00:00", "soon"] {
        assert_eq!(
            f.refusal_code(&f.root, &format!("PAUSE ALERT a UNTIL '{time}'")).await,
            Code::InvalidParameters
        );
    }
}

#[tokio::test]
async fn the_alert_of_a_dropped_user_is_taken_over_by_replacing_it() {
    let f = Fixture::new().await;
    f.try_sql(&f.reader_of_d().await, "CREATE ALERT a ON s WHEN v > 5").await.unwrap();
    let id = f.stored_alert("a").id;
    f.sql("PAUSE ALERT a").await;
    f.sql("DROP USER u").await;
    f.sql("CREATE OR REPLACE ALERT a ON s WHEN v > 5").await;
    let alert = f.stored_alert("a");
    assert_eq!((alert.id, alert.owner.as_str(), alert.hold.is_some()), (id, "root", true));
}

#[tokio::test]
async fn a_reader_sees_the_alerts_of_a_database_but_cannot_change_them() {
    let f = Fixture::new().await;
    f.sql("CREATE ALERT a ON s WHEN v > 5").await;
    assert!(f.try_sql(&log_in(&f.engine, "u", PASSWORD).await, "SHOW ALERTS").await.unwrap().is_empty());
    let reader = f.reader_of_d().await;
    assert_eq!(f.try_sql(&reader, "SHOW ALERTS").await.unwrap(), ["a"]);
    for sql in ["PAUSE ALERT a", "SILENCE ALERT a", "RESUME ALERT a", "DROP ALERT a"] {
        assert_eq!(f.refusal_code(&reader, sql).await, Code::NoPrivilege, "{sql}");
    }
}

#[tokio::test]
async fn a_readers_alert_blocks_no_statement() {
    let f = Fixture::new().await;
    let reader = f.reader_of_d().await;
    f.try_sql(&reader, "CREATE ALERT a ON s WHEN ABS(v) > 5 AND k > 0").await.unwrap();
    f.sql("CREATE ALERT b ON s WHEN v > 5").await;
    assert_eq!(f.refusal_code(&f.root, "DROP DATABASE d").await, Code::TopicMustDrop);
    assert_eq!(f.refusal_code(&f.root, "DROP STABLE _executor.alert_state").await, Code::RuleExists);
    f.sql("DROP ALERT b").await;
    assert_eq!(f.sql("SHOW ALERTS").await, ["a"]);

    f.sql("ALTER STABLE s MODIFY COLUMN v VARCHAR(20)").await;
    f.sql("DROP STABLE _executor.alert_state").await;
    f.sql("DROP STABLE s").await;
    let note = f.alert_note(SqlDialect::Tdengine, "DROP DATABASE d").await;
    assert!(note.starts_with("alert a: dropped with the database"), "{note}");
    assert!(f.sql("SHOW ALERTS").await.is_empty());
}

#[tokio::test]
async fn only_a_writers_alert_keeps_its_integration_from_being_dropped() {
    let f = Fixture::new().await;
    start_executor(&f);
    f.sql("GRANT READ ON d.* TO u").await;
    f.sql("GRANT WRITE ON d.* TO u").await;
    f.sql("GRANT CREATE INTEGRATION TO u").await;
    let user = log_in(&f.engine, "u", PASSWORD).await;
    for sql in [
        "CREATE INTEGRATION h TYPE HTTP FROM ALERTS WITH ('restEndpointUrl' = 'http://h.example')",
        "CREATE ALERT a ON s WHEN v > 5 NOTIFY h",
    ] {
        f.try_sql(&user, sql).await.unwrap();
    }
    assert_eq!(f.refusal_code(&f.root, "DROP INTEGRATION h").await, Code::RuleExists);
    f.sql("REVOKE WRITE ON d.* FROM u").await;
    assert_eq!(f.refusal_code(&user, "DROP INTEGRATION h").await, Code::RuleExists);
    f.sql("DROP INTEGRATION h").await;
}

#[tokio::test]
async fn the_owner_of_a_database_may_drop_a_readers_alert() {
    let f = Fixture::new().await;
    f.sql(&format!("CREATE USER o PASS '{PASSWORD}' CREATEDB 1")).await;
    let owner = log_in(&f.engine, "o", PASSWORD).await;
    for sql in
        ["CREATE DATABASE e VGROUPS 1", "CREATE TABLE e.n (ts TIMESTAMP, v INT)", "GRANT READ ON e.* TO u"]
    {
        f.try_sql(&owner, sql).await.unwrap();
    }
    f.try_sql(&log_in(&f.engine, "u", PASSWORD).await, "CREATE ALERT a ON e.n WHEN v > 5").await.unwrap();
    f.sql("CREATE ALERT b ON e.n WHEN v > 5").await;
    f.try_sql(&owner, "DROP ALERT a").await.unwrap();
    assert_eq!(f.refusal_code(&owner, "DROP ALERT b").await, Code::NoPrivilege);
}

#[tokio::test]
async fn the_owner_of_a_database_may_drop_a_readers_topic_and_stream() {
    let f = Fixture::new().await;
    f.sql(&format!("CREATE USER o PASS '{PASSWORD}' CREATEDB 1")).await;
    f.sql("GRANT ALL ON d.* TO u").await;
    let owner = log_in(&f.engine, "o", PASSWORD).await;
    for sql in [
        "CREATE DATABASE e VGROUPS 1",
        "CREATE STABLE e.m (ts TIMESTAMP, v INT) TAGS (k INT)",
        "GRANT ALL ON e.* TO u",
    ] {
        f.try_sql(&owner, sql).await.unwrap();
    }
    let user = log_in(&f.engine, "u", PASSWORD).await;
    for sql in [
        "CREATE TOPIC everything AS STABLE e.m",
        "CREATE STREAM daily INTO d.days AS SELECT _wstart AS ts, SUM(v) AS v FROM e.m INTERVAL(1d)",
    ] {
        f.try_sql(&user, sql).await.unwrap();
    }
    let drops = ["DROP TOPIC everything", "DROP STREAM daily"];
    for sql in drops {
        assert_eq!(f.refusal_code(&owner, sql).await, Code::NoPrivilege, "{sql}");
    }
    f.sql("REVOKE WRITE ON e.* FROM u").await;
    assert_eq!(f.refusal_code(&owner, "PAUSE STREAM daily").await, Code::NoPrivilege);
    for sql in drops.into_iter().chain(["DROP DATABASE e"]) {
        f.try_sql(&owner, sql).await.unwrap();
    }
}

#[tokio::test]
async fn a_hold_counts_at_any_step_of_a_replacement() {
    let holds = [("PAUSE", Some(HoldKind::Paused)), ("SILENCE", Some(HoldKind::Silenced)), ("RESUME", None)];
    let f = Fixture::new().await;
    f.sql("CREATE TABLE n (ts TIMESTAMP, v INT)").await;
    for seed in seeds("SEED") {
        let (mut random, mut last_steps) = (Random(seed), 0_i64);
        f.sql("CREATE OR REPLACE ALERT a ON s WHEN v < 0").await;
        for (round, table) in ["n", "s", "n", "s", "s"].into_iter().cycle().take(10).enumerate() {
            let ((verb, kind), begin) = (holds[random.index(holds.len())], random.within(0..last_steps + 1));
            let replacement = format!("CREATE OR REPLACE ALERT a ON {table} WHEN v > {round}");
            let (steps, is_done) = (Cell::new(0_i64), Cell::new(false));
            let mut replacing = Box::pin(f.sql(&replacement));
            let replace = poll_fn(|cx| {
                let polled = replacing.as_mut().poll(cx);
                steps.set(steps.get() + 1);
                is_done.set(polled.is_ready());
                polled
            });
            let hold = async {
                // `join` polls this after each step of the replacement, so it needs no waker.
                let is_due = || steps.get() >= begin || is_done.get();
                poll_fn(|_| if is_due() { Poll::Ready(()) } else { Poll::Pending }).await;
                f.sql(&format!("{verb} ALERT a")).await;
            };
            join(replace, hold).await;
            last_steps = steps.get();
            let alert = f.stored_alert("a");
            let found = (alert.condition, alert.hold.map(|hold| hold.kind));
            assert_eq!(found, (Some(format!("v > {round}")), kind), "seed={seed} step={begin}");
        }
    }
}
