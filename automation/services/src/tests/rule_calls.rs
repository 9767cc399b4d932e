//! The calls of rule nodes, made for the default chain.

use std::sync::Arc;

use model::rules::{
    Aggregation, Call, DebugEvent, EntityType, HistoryQuery, Message, Metadata, Originator, Queued, Reply,
    Request, Route, Scope, Uuid,
};
use model::{Code, Result};

use super::Fixture;

const MS: i64 = 1_000_000;
const T0: i64 = 1_700_000_000_000;

fn table(database: &str, name: &str, stable: &str) -> Arc<Originator> {
    let (database, name, stable) = (database.into(), name.into(), stable.into());
    Arc::new(Originator { entity: EntityType::Device, database, name, stable })
}

fn save(originator: &Arc<Originator>, ts_ns: Option<i64>, data: &str) -> Call {
    Call::SaveTelemetry { originator: Arc::clone(originator), ts_ns, data: data.into() }
}

fn message(data: &str) -> Message {
    let (originator, metadata) = (table("d", "a", "s"), Metadata::default());
    Message {
        id: Uuid::default(),
        ts_ns: 1,
        kind: "K".into(),
        originator,
        data: data.into(),
        metadata,
        is_stored: false,
    }
}

/// A short text for each kind of reply, with times relative to [`T0`].
fn show(reply: Result<Reply>) -> String {
    match reply {
        Ok(Reply::Json(text)) => text,
        Ok(Reply::Points(points)) => {
            Vec::from_iter(points.iter().map(|p| format!("{}@{}={}", p.key, p.ts_ms - T0, p.value))).join(" ")
        }
        Ok(Reply::Device(Some(device))) => format!("{} {:?}", device.originator.stable, device.attributes),
        Ok(other) => format!("{other:?}"),
        Err(error) => format!("{:?}", error.code()),
    }
}

impl Fixture {
    async fn calls(&self, calls: impl IntoIterator<Item = Call>) -> Vec<String> {
        let chain = self.engine.metadata().rules().chains[0].id;
        let requests =
            calls.into_iter().map(|call| Request { chain, mark: 1, executions: 0, call }).collect();
        let replies = self
            .services
            .rules
            .rule_calls(&self.engine.executor_session(), requests, Vec::new())
            .await
            .unwrap();
        replies.into_iter().map(show).collect()
    }
}

#[tokio::test]
async fn reads_see_the_earlier_saves_of_their_batch() {
    let db = Fixture::new().await;
    let a = table("d", "a", "s");
    let at = |ms: i64, data| save(&a, Some((T0 + ms) * MS), data);
    let keys = || vec!["v".to_owned(), "Odd key".to_owned(), "none".to_owned()];
    let latest = || Call::Latest { originator: Arc::clone(&a), keys: keys() };
    let history = |end, is_descending, aggregation| {
        let query = HistoryQuery {
            keys: keys(),
            start_ns: T0 * MS,
            end_ns: (T0 + end) * MS,
            is_descending,
            limit: 2,
            aggregation,
        };
        Call::History { originator: Arc::clone(&a), query }
    };
    let steps = [
        (latest(), ""),
        (at(1, r#"{"v": 1}"#), "Done"),
        (latest(), "v@1=1"),
        (at(2, r#"{"v": 9}"#), "Done"),
        (at(2, r#"{"v": 2}"#), "Done"),
        (at(3, r#"{"v": "text"}"#), "NodeFailed"),
        (at(4, r#"{"v": 4}"#), "Done"),
        (at(5, r#"{"Odd key": "x"}"#), "Done"),
        (save(&a, Some(i64::MIN), r#"{"v": 0}"#), "NodeFailed"),
        (latest(), r#"v@4=4 Odd key@5="x""#),
        (history(10, true, None), r#"v@4=4 v@2=2 Odd key@5="x""#),
        (history(4, false, None), "v@1=1 v@2=2"),
        (history(10, false, Some(Aggregation::Count)), "v@5=3 Odd key@5=1"),
    ];
    let (calls, expected): (Vec<_>, Vec<_>) = steps.into_iter().unzip();
    assert_eq!(db.calls(calls).await, expected);
}

#[tokio::test]
async fn a_save_succeeds_with_its_other_values_and_logs_each_rejected_one_once() {
    let db = Fixture::new().await;
    let a = table("d", "a", "s");
    let at = |ms: i64, data| save(&a, Some((T0 + ms) * MS), data);
    // `k` is also a tag.
    let saves = [at(1, r#"{"v": 1}"#), at(2, r#"{"v": "error", "k": 5}"#), at(3, "7")];
    assert_eq!(db.calls(saves).await, ["Done", "Done", "NodeFailed"]);
    let latest = Call::Latest { originator: Arc::clone(&a), keys: vec!["v".into(), "k".into()] };
    let attributes = Call::SaveAttributes {
        originator: Arc::clone(&a),
        scope: Scope::Client,
        data: r#"{"k": "high", "v": 2}"#.into(),
        is_only_changes: false,
    };
    let delete =
        Call::DeleteAttributes { originator: Arc::clone(&a), scope: Scope::Client, keys: vec!["v".into()] };
    assert_eq!(
        db.calls([latest, attributes, delete]).await,
        ["v@1=1 k@2=5", r#"{"k":null,"v":2}"#, r#"["v"]"#]
    );
    let log = "SHOW REJECTED VALUES WHERE protocol = 'rule_chain' AND device = 'a'";
    assert_eq!(db.column(&db.root, log, 9).await.unwrap(), ["high", "7", "error"]);
}

#[tokio::test]
async fn a_normal_table_gets_new_columns_and_unique_server_times() {
    let db = Fixture::new().await;
    db.sql("CREATE DATABASE fine PRECISION 'us' KEEP 36500").await;
    db.sql("CREATE TABLE fine.n (at TIMESTAMP, v INT)").await;
    let normal = table("fine", "n", "");
    let first = save(&normal, Some(T0 * MS + 7_000), r#"{"v": 1, "note": "new"}"#);
    let untimed = (0..50).map(|_| save(&normal, None, r#"{"v": 2, "other": true}"#));
    assert_eq!(db.calls([first].into_iter().chain(untimed)).await, ["Done"; 51]);
    assert_eq!(
        db.sql("SELECT CAST(_rowts AS BIGINT) FROM fine.n WHERE note = 'new'").await,
        ["1700000000000007"]
    );
    assert_eq!(db.sql("SELECT COUNT(other) FROM fine.n").await, ["50"]);

    let view = Arc::new(Originator { entity: EntityType::EntityView, ..(*normal).clone() });
    let refused = [view, table("fine", "missing", ""), table("d", "a", "dropped")];
    let replies = db.calls(refused.iter().map(|originator| save(originator, None, r#"{"v": 1}"#))).await;
    assert_eq!(replies, ["NodeFailed", "TableNotExist", "TableNotExist"]);
}

#[tokio::test]
async fn attributes_are_tags_with_the_prefix_of_their_scope() {
    let db = Fixture::new().await;
    let a = table("d", "a", "s");
    let set = |scope, data: &str| Call::SaveAttributes {
        originator: Arc::clone(&a),
        scope,
        data: data.into(),
        is_only_changes: true,
    };
    let delete =
        |scope| Call::DeleteAttributes { originator: Arc::clone(&a), scope, keys: vec!["max".into()] };
    let device = || Call::Device { database: "d".into(), name: "a".into() };
    let steps = [
        (device(), "Device(None)"),
        (set(Scope::Server, r#"{"max": 50}"#), r#"{"max":50}"#),
        (set(Scope::Server, r#"{"max": 50, "unit": "C"}"#), r#"{"unit":"C"}"#),
        (set(Scope::Client, r#"{"ss_max": 99}"#), "NodeFailed"),
        (delete(Scope::Shared), "[]"),
        (device(), r#"s [(Server, "max", "50"), (Server, "unit", "\"C\"")]"#),
        (delete(Scope::Server), r#"["max"]"#),
        (device(), r#"s [(Server, "unit", "\"C\"")]"#),
    ];
    let (calls, expected): (Vec<_>, Vec<_>) = steps.into_iter().unzip();
    assert_eq!(db.calls(calls).await, expected);
}

#[tokio::test]
async fn queued_messages_and_debug_events_are_rows_that_chains_cannot_forge() {
    let db = Fixture::new().await;
    db.sql("ALTER QUEUE Main SET ('partitions' = 2)").await;
    let enqueue = |queue: &str, data: &str| Call::Enqueue {
        queue: queue.into(),
        queued: Box::new(Queued { message: message(data), route: Route::default() }),
    };
    let long = "é".repeat(40_000);
    let event = DebugEvent { node: "n".into(), relation: None, message: message(&long), error: None };
    let calls =
        [enqueue("Main", "1"), enqueue("gone", "2"), enqueue("Main", &long), Call::Debug(Box::new(event))];
    assert_eq!(db.calls(calls).await, ["Done", "Done", "RuleLimit", "Done"]);
    assert_eq!(db.sql("SELECT COUNT(*) FROM _queue_main.messages").await, ["2"]);
    assert_eq!(db.sql("SELECT LENGTH(`data`) FROM _executor.debug WHERE direction = 'IN'").await, ["48000"]);

    let forged = [table("_queue_main", "x", "messages"), table("_executor", "x", "debug")];
    assert_eq!(
        db.calls(forged.iter().map(|table| save(table, None, r#"{"v": 1}"#))).await,
        ["NodeFailed"; 2]
    );
    assert_eq!(
        db.services.rules.rule_calls(&db.root, Vec::new(), Vec::new()).await.unwrap_err().code(),
        Code::PermissionDenied
    );
}

#[tokio::test]
async fn a_write_that_outlasts_its_queue_must_be_retried() {
    let db = Fixture::new().await;
    db.sql("CREATE QUEUE q WITH ('partitions' = 1)").await;
    let queued = Queued { message: message("1"), route: Route::default() };
    let write = db.services.rules.start_enqueue("q", &queued).await.unwrap();
    while db.sql("SELECT COUNT(*) FROM _queue_q.messages").await != ["1"] {
        tokio::task::yield_now().await;
    }
    db.sql("ALTER QUEUE q SKIP PARTITION 0 TO LATEST").await;
    db.sql("DROP QUEUE q").await;
    assert!(write.finish(&db.services.rules).await.unwrap_err().may_retry());
}

#[tokio::test]
async fn saves_of_one_table_have_their_own_results() {
    let db = Fixture::new().await;
    let a = table("d", "a", "s");
    // A bad or unusual message comes late, and the last one overwrites the first.
    let batch = |first: i64, odd: &str| {
        let data = |n| if n == 70 { odd.to_owned() } else { format!(r#"{{"v": {n}}}"#) };
        Vec::from_iter((0..100).map(|n| save(&a, Some((T0 + first + n % 99) * MS), &data(n))))
    };
    for (first, odd, reply, rows) in [
        (0, r#"[{"v": 1, "v": 70}]"#, "Done", "99"),
        (100, r#"{"v": 1, "v": 70}"#, "Done", "99"),
        (200, r#"{"v": "text"}"#, "NodeFailed", "98"),
        (300, "not json", "NodeFailed", "98"),
        (400, r#"{"v": 70, "added": 1}"#, "Done", "99"),
    ] {
        let expected = Vec::from_iter((0..100).map(|n| if n == 70 { reply } else { "Done" }));
        assert_eq!(db.calls(batch(first, odd)).await, expected, "{odd}");
        let range = format!("FROM d.a WHERE _rowts >= {}", T0 + first);
        assert_eq!(db.sql(&format!("SELECT COUNT(*) {range}")).await, [rows], "{odd}");
        assert_eq!(db.sql(&format!("SELECT CAST(FIRST(v) AS INT) {range}")).await, ["99"], "{odd}");
        assert_eq!(db.sql(&format!("SELECT COUNT(*) {range} AND v = 1")).await, ["1"], "{odd}");
    }
}
