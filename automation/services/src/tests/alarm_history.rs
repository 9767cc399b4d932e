//! The alarms of alerts: history, silences, the times of readings, and owners without WRITE.

use std::sync::Arc;
use std::time::Duration;

use model::alert::{Details, Unannounced};
use model::rules::{AlarmAction, AlarmCall, Call, EntityType, Originator, Reply, Request, Severity, Uuid};
use model::{Clock as _, Code};

use super::{Fixture, PASSWORD, log_in};
use crate::{AlarmFilter, AlertSupervisor};

pub(super) const SECOND_NS: i64 = 1_000_000_000;
const MINUTE_MS: i64 = 60_000;
pub(super) const DAY_MS: i64 = 1_440 * MINUTE_MS;
pub(super) const HOT: &str = "CREATE ALERT hot ON s WHEN v > 5";
const ANNOUNCED: &str = "details NOT LIKE '%unannounced%'";
pub(super) const SUMMARY: &str = "details LIKE '%\"summary\"%'";

pub(super) fn now_ms(f: &Fixture) -> i64 {
    f.engine.clock().now_ns() / 1_000_000
}

/// Readings a minute apart, of which the first is true and the next false.
pub(super) async fn alternate(f: &Fixture, table: &str, first_ms: i64, count: i64) {
    let rows = (0..count).map(|n| format!("({}, {})", first_ms + n * MINUTE_MS, 9 - n % 2 * 9));
    f.sql(&format!("INSERT INTO {table} USING s TAGS (1) VALUES {}", String::from_iter(rows))).await;
}

async fn count(f: &Fixture, condition: &str) -> usize {
    let sql = format!("SELECT COUNT(*) FROM _executor.alarms WHERE {condition}");
    f.sql(&sql).await.concat().parse().unwrap_or(0)
}

/// Waits until at least `least` alarms meet `condition`. It lets `step_ns` pass after each attempt.
pub(super) async fn await_alarms(f: &Fixture, least: usize, condition: &str, step_ns: i64) {
    let polled = async {
        while count(f, condition).await < least {
            f.engine.clock().advance_ns(step_ns);
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(Duration::from_mins(3), polled).await.expect(condition);
}

async fn details(f: &Fixture, condition: &str) -> Vec<Details> {
    let rows =
        f.sql(&format!("SELECT details FROM _executor.alarms WHERE {condition} ORDER BY row_key")).await;
    rows.iter().map(|text| Details::parse(text).unwrap()).collect()
}

/// Cancels the alerts without a checkpoint, and starts them again.
fn crash(f: &Fixture, supervisor: AlertSupervisor) -> AlertSupervisor {
    drop(supervisor);
    AlertSupervisor::start(&f.services.rules)
}

#[tokio::test]
async fn a_backfill_is_stored_behind_a_live_alarm_and_summarized_once_despite_crashes() {
    let f = Fixture::new().await;
    f.sql("CREATE TABLE live USING s TAGS (2)").await;
    f.sql(HOT).await;
    let first_ms = now_ms(&f) - 90 * DAY_MS;
    alternate(&f, "past", first_ms, 20_000).await;
    f.sql("INSERT INTO live VALUES (NOW, 9)").await;
    let supervisor = AlertSupervisor::start(&f.services.rules);

    await_alarms(&f, 1, "originator = 'live'", 0).await;
    await_alarms(&f, 1, "originator = 'past'", 0).await;
    let supervisor = crash(&f, supervisor);
    await_alarms(&f, 10_000, "originator = 'past' AND clear_ts IS NOT NULL", 0).await;
    let supervisor = crash(&f, supervisor);
    let end_ns = (first_ms + 19_999 * MINUTE_MS) * 1_000_000;
    await_alarms(&f, 1, &format!("end_ts = {end_ns} AND {SUMMARY}"), 0).await;
    let _supervisor = crash(&f, supervisor);

    // The next summary covers only what is new.
    alternate(&f, "fresh", first_ms, 4).await;
    await_alarms(&f, 1, &format!("originator = 'fresh' AND {SUMMARY}"), 0).await;
    let summaries = Vec::from_iter(details(&f, SUMMARY).await.into_iter().filter_map(|it| it.summary));
    // A restart that takes over a second can divide the first one.
    let counts = Vec::from_iter(summaries.iter().map(|it| it.alarms));
    assert!(counts.len() <= 3 && counts.ends_with(&[2]), "{counts:?}");
    assert_eq!((counts.iter().sum::<u64>(), summaries[0].start_ms), (10_002, first_ms));
    assert_eq!(count(&f, "originator = 'past'").await, 10_000);
    assert_eq!(f.sql(&format!("SELECT originator FROM _executor.alarms WHERE {ANNOUNCED}")).await, ["live"]);
    let last = f.sql(
        "SELECT originator FROM _executor.alarms WHERE originator <> 'fresh' ORDER BY row_key DESC LIMIT 1",
    );
    assert_eq!(last.await, ["past"], "the live alarm has overtaken history");
}

#[tokio::test]
async fn an_upload_announces_its_recent_active_alarm_and_a_live_reading_an_older_one() {
    let f = Fixture::new().await;
    f.sql(HOT).await;
    alternate(&f, "recent", now_ms(&f) - 60 * MINUTE_MS, 3).await;
    alternate(&f, "stale", now_ms(&f) - 2 * DAY_MS, 1).await;
    let supervisor = AlertSupervisor::start(&f.services.rules);
    await_alarms(&f, 1, &format!("originator = 'recent' AND clear_ts IS NULL AND {ANNOUNCED}"), 0).await;
    await_alarms(&f, 1, SUMMARY, 0).await;
    assert_eq!(details(&f, "originator = 'stale'").await[0].unannounced, Some(Unannounced::History));

    let _supervisor = crash(&f, supervisor);
    f.sql("INSERT INTO stale VALUES (NOW, 9)").await;
    await_alarms(&f, 1, &format!("originator = 'stale' AND {ANNOUNCED}"), 0).await;
    assert_eq!(count(&f, "originator = 'stale'").await, 1);
}

#[tokio::test]
async fn an_ended_alarm_is_not_announced_after_the_next_one_of_its_table() {
    let f = Fixture::new().await;
    f.sql(HOT).await;
    f.sql("INSERT INTO t USING s TAGS (1) VALUES (NOW - 2h, 9) (NOW - 1h, 0) (NOW, 9)").await;
    let _supervisor = AlertSupervisor::start(&f.services.rules);
    await_alarms(&f, 1, &format!("clear_ts IS NULL AND {ANNOUNCED}"), 0).await;
    await_alarms(&f, 1, SUMMARY, 0).await;
    assert_eq!(count(&f, ANNOUNCED).await, 1);
}

#[tokio::test]
async fn an_old_alarm_is_announced_once_its_table_has_a_recent_reading() {
    let f = Fixture::new().await;
    f.sql(HOT).await;
    for table in ["back", "gone"] {
        alternate(&f, table, now_ms(&f) - 2 * DAY_MS, 1).await;
    }
    let _supervisor = AlertSupervisor::start(&f.services.rules);
    await_alarms(&f, 1, SUMMARY, 0).await;
    alternate(&f, "back", now_ms(&f) - 60 * MINUTE_MS, 1).await;
    await_alarms(&f, 1, ANNOUNCED, 60 * SECOND_NS).await;
    assert_eq!(f.sql(&format!("SELECT originator FROM _executor.alarms WHERE {ANNOUNCED}")).await, ["back"]);
}

#[tokio::test]
async fn a_recent_row_of_other_columns_announces_no_old_alarm() {
    let f = Fixture::new().await;
    f.sql("CREATE TABLE two (ts TIMESTAMP, v INT, w INT)").await;
    f.sql("CREATE ALERT hot ON two WHEN v > 5").await;
    f.sql("INSERT INTO two (ts, w) VALUES (NOW - 1m, 1)").await;
    f.sql("INSERT INTO two (ts, v) VALUES (NOW - 92d, 9) (NOW - 91d, 0) (NOW - 90d, 9)").await;
    let _supervisor = AlertSupervisor::start(&f.services.rules);
    await_alarms(&f, 1, &format!("({SUMMARY} OR {ANNOUNCED})"), 0).await;
    assert_eq!(count(&f, ANNOUNCED).await, 0);
}

#[tokio::test]
async fn the_last_window_of_a_rollup_is_announced_and_an_old_one_is_not() {
    let f = Fixture::new().await;
    f.sql("CREATE STABLE raw (ts TIMESTAMP, v INT) TAGS (k INT)").await;
    f.sql("CREATE STREAM daily INTO days AS SELECT _wstart AS ts, SUM(v) AS v FROM raw INTERVAL(1d)").await;
    f.sql("CREATE ALERT hot ON days WHEN v > 5").await;
    // No stream runs here, so its results are written by hand.
    let rows = [("a", "25h"), ("b", "25h"), ("c", "90d"), ("e", "90d")]
        .map(|(table, age)| format!("{table} USING days TAGS (1) VALUES (NOW - {age}, 9)"));
    f.sql(&format!("INSERT INTO {}", rows.join(" "))).await;
    let _supervisor = AlertSupervisor::start(&f.services.rules);
    await_alarms(&f, 2, &format!("originator IN ('a', 'b') AND {ANNOUNCED}"), 0).await;
    await_alarms(&f, 1, SUMMARY, 0).await;
    assert_eq!(count(&f, ANNOUNCED).await, 2);
}

#[tokio::test]
async fn private_and_unannounced_alarms_send_no_events() {
    let f = Fixture::new().await;
    f.sql("ALTER QUEUE Main SET ('partitions' = 1)").await;
    f.sql("GRANT READ ON d.* TO u").await;
    f.try_sql(&log_in(&f.engine, "u", PASSWORD).await, HOT).await.unwrap();
    f.sql("CREATE ALERT muted ON s WHEN v > 5").await;
    f.sql("SILENCE ALERT muted").await;
    f.sql("CREATE ALERT loud ON s WHEN v > 9").await;
    let _supervisor = AlertSupervisor::start(&f.services.rules);
    alternate(&f, "t", now_ms(&f) - 3 * MINUTE_MS, 3).await;
    await_alarms(&f, 4, "db_id > 0", 0).await;

    // Events are stored in order, so those of this alarm come last.
    f.sql("INSERT INTO t VALUES (NOW, 10)").await;
    await_alarms(&f, 1, "`type` = 'loud'", 0).await;
    f.sql("DROP ALERT loud").await;
    let events = || f.try_sql(&f.root, "SELECT tbname, _rowts FROM _queue_main.messages");
    let stored = async {
        while !events().await.is_ok_and(|events| events.len() >= 2) {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(Duration::from_mins(3), stored).await.unwrap();
    assert_eq!(events().await.unwrap().len(), 2);
}

#[tokio::test]
async fn an_alarm_ends_at_its_reading_and_is_kept_from_when_it_was_stored() {
    let f = Fixture::new().await;
    f.sql(HOT).await;
    let mut supervisor = AlertSupervisor::start(&f.services.rules);
    let first_ms = now_ms(&f) - 90 * DAY_MS;
    alternate(&f, "t", first_ms, 2).await;
    // A single alarm needs no summary.
    await_alarms(&f, 1, &format!("clear_ts IS NOT NULL AND {ANNOUNCED}"), 0).await;
    supervisor.stop().await;
    let end_ns = (first_ms + MINUTE_MS) * 1_000_000;
    assert_eq!(count(&f, &format!("clear_ts = {end_ns} AND end_ts = {end_ns}")).await, 1);

    for (days, left) in [(29, 1), (2, 0)] {
        f.engine.clock().advance_ns(days * 86_400 * SECOND_NS);
        f.services.rules.clean_up().await;
        assert_eq!(count(&f, "db_id > 0").await, left);
    }
}

#[tokio::test]
async fn the_end_of_a_silence_announces_only_the_active_alarms() {
    let f = Fixture::new().await;
    f.sql(HOT).await;
    f.sql("SILENCE ALERT hot FOR 1d").await;
    let supervisor = AlertSupervisor::start(&f.services.rules);
    alternate(&f, "t", now_ms(&f) - 3 * MINUTE_MS, 3).await;
    await_alarms(&f, 2, "details LIKE '%silenced%'", 0).await;
    alternate(&f, "past", now_ms(&f) - 90 * DAY_MS, 3).await;
    await_alarms(&f, 2, "details LIKE '%history%'", 0).await;

    let _supervisor = crash(&f, supervisor);
    await_alarms(&f, 1, ANNOUNCED, 86_400 * SECOND_NS).await;
    let marks = Vec::from_iter(details(&f, "db_id > 0").await.iter().map(|it| it.unannounced));
    assert_eq!(
        marks,
        [Some(Unannounced::Silenced), None, Some(Unannounced::History), Some(Unannounced::History)]
    );
}

#[tokio::test]
async fn a_silenced_alarm_that_ends_in_a_pause_is_never_announced() {
    let f = Fixture::new().await;
    f.sql(HOT).await;
    f.sql("SILENCE ALERT hot").await;
    let mut supervisor = AlertSupervisor::start(&f.services.rules);
    alternate(&f, "t", now_ms(&f) - 3 * MINUTE_MS, 1).await;
    await_alarms(&f, 1, "details LIKE '%silenced%'", 0).await;
    supervisor.stop().await;
    drop(supervisor);
    f.sql("PAUSE ALERT hot FOR 10m").await;
    f.sql("INSERT INTO t VALUES (NOW, 0)").await;
    f.engine.clock().advance_ns(1_200 * SECOND_NS);

    let _supervisor = AlertSupervisor::start(&f.services.rules);
    await_alarms(&f, 1, "clear_ts IS NOT NULL", 0).await;
    assert_eq!(count(&f, ANNOUNCED).await, 0);
}

/// Raises the alarm `hot` of a table as a chain does, and returns whether it is new.
pub(super) async fn raise_in_chain(f: &Fixture, table: &str) -> bool {
    let (database, name, stable) = ("d".to_owned(), table.to_owned(), "s".to_owned());
    let originator = Arc::new(Originator { entity: EntityType::Device, database, name, stable });
    let action = AlarmAction::Raise { severity: Severity::Major, start_ms: 1, details: "{}".to_owned() };
    let call =
        Call::Alarm(AlarmCall { originator, kind: "hot".into(), cause: u64::MAX, is_quiet: true, action });
    let request = Request { chain: Uuid::default(), mark: 0, executions: 0, call };
    let reply = f.services.rules.alarm_call(&f.root, &request, None).await.unwrap();
    matches!(reply, Reply::Alarm(Some(state)) if state.is_new)
}

#[tokio::test]
async fn only_the_alert_of_a_writer_shares_its_alarms_with_chains() {
    let f = Fixture::new().await;
    f.sql("GRANT READ ON d.* TO u").await;
    f.try_sql(&log_in(&f.engine, "u", PASSWORD).await, HOT).await.unwrap();
    let _supervisor = AlertSupervisor::start(&f.services.rules);
    assert!(raise_in_chain(&f, "t1").await);
    for table in ["t1", "t2"] {
        alternate(&f, table, now_ms(&f), 1).await;
    }
    await_alarms(&f, 2, "details LIKE '%privateTo%'", 0).await;
    assert!(raise_in_chain(&f, "t2").await);
    // The alarms of the chain have the same type, and are not exempt.
    let refusal = f.try_sql(&f.root, "DROP STABLE _executor.alarms").await.unwrap_err();
    assert!(refusal.code() == Code::RuleExists && refusal.message().contains("count=2"), "{refusal}");

    f.sql("GRANT WRITE ON d.* TO u").await;
    f.sql("INSERT INTO t2 VALUES (NOW + 1s, 0) t3 USING s TAGS (1) VALUES (NOW, 9)").await;
    await_alarms(&f, 1, "clear_ts IS NOT NULL AND details LIKE '%privateTo%'", 0).await;
    await_alarms(&f, 1, "originator = 't3'", 0).await;
    assert!(!raise_in_chain(&f, "t3").await);

    f.sql("DROP ALERT hot").await;
    assert_eq!(count(&f, "clear_ts IS NULL AND details = '{}'").await, 3);
    assert_eq!(count(&f, "clear_ts IS NULL").await, 3);
}

#[tokio::test]
async fn a_generated_name_is_listed_and_found_by_its_tags() {
    let f = Fixture::new().await;
    let [alerted, chained] = ["a", "b"].map(|digit| format!("t_{}", digit.repeat(32)));
    f.sql(HOT).await;
    let _supervisor = AlertSupervisor::start(&f.services.rules);
    f.sql(&format!("INSERT INTO {alerted} USING s TAGS (4711) VALUES (NOW, 9)")).await;
    f.sql(&format!("CREATE TABLE {chained} USING s TAGS (2)")).await;
    await_alarms(&f, 1, "db_id > 0", 0).await;
    raise_in_chain(&f, &chained).await;
    assert_eq!(f.column(&f.root, "SHOW ALARMS", 11).await.unwrap(), ["k=2", "k=4711"]);

    let filter =
        AlarmFilter { statuses: &["ACTIVE_UNACK"], severity: None, kind: None, search: "4711", tables: &[] };
    let found = f.services.rules.list_alarms(&f.root, filter, 0..9).await.unwrap();
    assert_eq!(Vec::from_iter(found.iter().map(|it| it.series.as_str())), ["k=4711"]);
    let of_chain = AlarmFilter { search: "hot K=2", ..filter };
    let found = f.services.rules.list_alarms(&f.root, of_chain, 0..9).await.unwrap();
    assert_eq!(Vec::from_iter(found.iter().map(|it| it.series.as_str())), ["k=2"]);
    assert_eq!(f.services.rules.count_selected_alarms(&f.root, of_chain).await.unwrap(), 1);
}
