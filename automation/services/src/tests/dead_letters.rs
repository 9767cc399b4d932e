//! How dead letters are stored, marked and settled, also in the table of an earlier release.

use std::assert_matches;
use std::sync::Arc;

use model::dead_letter::{BODY_BYTES_MAX, Content, DeadLetter, RetryCall, Verdict, of_source};
use model::executor::{Event, EventKind};
use model::integration::IntegrationId;
use model::rules::{EntityType, MAIN, Message, NodeId, Originator, Queued, Route, Uuid};
use model::{Code, Error};
use serde_json::json;

use super::integrations::with_integration;
use super::source_packs::{MQTT, messages, refusal};
use super::{Fixture, PASSWORD, log_in};

const STATE: usize = 7;

async fn record(fixture: &Fixture, id: IntegrationId, bodies: Vec<Vec<u8>>) {
    let letter = |body| {
        let (topic, error, message) = ("t".into(), "refused".into(), "{}".into());
        let kind = EventKind::DeadLetter {
            topic,
            vgroup: 2,
            version: 7,
            attempts: 1,
            error,
            message,
            body: Some(body),
        };
        Event { integration: id, server: "e".into(), kind }
    };
    fixture.services.logs.record_events(bodies.into_iter().map(letter).collect()).await.unwrap();
}

async fn call(fixture: &Fixture, call: RetryCall) -> Vec<DeadLetter> {
    let session = fixture.engine.executor_session();
    fixture.services.integrations.executor_retry(&session, call).await.unwrap().letters
}

async fn take(fixture: &Fixture, integration: IntegrationId, after: Option<i64>) -> Vec<DeadLetter> {
    call(fixture, RetryCall::Take { integration, service_id: "e".into(), after }).await
}

/// Oldest first.
async fn states(fixture: &Fixture, owner: &str) -> Vec<String> {
    let sql = format!("SHOW DEAD LETTERS FROM {owner}");
    fixture.column(&fixture.root, &sql, STATE).await.unwrap().into_iter().rev().collect()
}

#[tokio::test]
async fn a_letter_stays_until_it_is_delivered_and_no_late_verdict_brings_it_back() {
    let (fixture, integration) = with_integration().await;
    record(&fixture, integration, vec![vec![0], vec![1; 5 << 20], vec![2], vec![3; BODY_BYTES_MAX + 1]])
        .await;
    assert!(take(&fixture, integration, None).await.is_empty());
    let user = log_in(&fixture.engine, "u", PASSWORD).await;
    for sql in ["RETRY DEAD LETTERS FROM h", "RETRY DEAD LETTERS FROM QUEUE Main"] {
        assert_eq!(fixture.try_sql(&user, sql).await.unwrap_err().code(), Code::NoPrivilege);
    }

    let retry = fixture.services.integrations.retry_dead_letters(&fixture.root, integration).await.unwrap();
    assert_eq!((retry.retried, retry.incomplete), (3, 1));
    record(&fixture, integration, vec![vec![4]]).await;
    assert_eq!(states(&fixture, "h").await, ["retrying", "retrying", "retrying", "incomplete", "failed"]);
    let letters = take(&fixture, integration, None).await;
    assert_matches!(&letters[1].content, Content::Body(body) if *body == vec![1; 5 << 20]);

    let failed = letters[1].failed(2, &Error::of(Code::DeliveryFailed));
    let verdicts = vec![(letters[0].id, Verdict::Delivered), (letters[1].id, failed.clone())];
    call(&fixture, RetryCall::Settle { integration, verdicts }).await;
    // An executor that was replaced has failed to send the first one.
    call(&fixture, RetryCall::Settle { integration, verdicts: vec![(letters[0].id, failed)] }).await;
    assert_eq!(states(&fixture, "h").await, ["failed", "retrying", "incomplete", "failed"]);

    // The last page removes the row of the delivered letter.
    assert!(take(&fixture, integration, Some(letters[2].id)).await.is_empty());
    assert_eq!(fixture.sql("SELECT COUNT(*) FROM _executor.dead_letters").await, ["4"]);
    fixture.sql("RETRY DEAD LETTERS FROM h").await;
    let again = take(&fixture, integration, None).await;
    let counts = Vec::from_iter(again.iter().map(|letter| (letter.attempts, letter.retries)));
    assert_eq!((again[0].id, counts), (letters[1].id, vec![(3, 1), (1, 0), (1, 0)]));
    assert_matches!(&again[0].content, Content::Body(body) if body.len() == 5 << 20);
}

#[tokio::test]
async fn a_queue_letter_of_an_earlier_release_goes_on_at_the_node_where_it_stood() {
    let fixture = Fixture::new().await;
    let (database, name, stable) = ("d".into(), "a".into(), "s".into());
    let message = Message {
        id: Uuid([7; 16]),
        ts_ns: 1_000_001,
        kind: "K".into(),
        originator: Arc::new(Originator { entity: EntityType::Device, database, name, stable }),
        data: "{}".into(),
        metadata: [("a", "b")].into_iter().collect(),
        is_stored: false,
    };
    let after = Some((NodeId { chain: Uuid([8; 16]), node: 2 }, "Success".to_owned()));
    let queued = Queued { message, route: Route { after, ..Route::default() } };
    let rules = &fixture.services.rules;
    rules.start_enqueue(MAIN, &queued).await.unwrap().finish(rules).await.unwrap();

    fixture.services.logs.ensure_event_tables().await.unwrap();
    for column in ["body", "bytes", "retries", "state"] {
        fixture.sql(&format!("ALTER STABLE _executor.dead_letters DROP COLUMN `{column}`")).await;
    }
    let text = json!({
        "id": queued.message.id.to_string(), "ts": 1, "type": "K", "metadata": {"a": "b"}, "data": "{}",
        "originator": {"entityType": "DEVICE", "db": "d", "name": "a"},
    });
    let id = fixture.engine.metadata().rules().queue(MAIN).unwrap().id.to_string();
    let table =
        format!("_executor.dead_letters_{} USING _executor.dead_letters TAGS ('{id}')", id.replace('-', ""));
    for (age, text) in [(2, text.to_string()), (1, text.to_string()[..40].to_owned())] {
        fixture
            .sql(&format!("INSERT INTO {table} VALUES (NOW - {age}s, '_queue_main', 2, 7, 1, 'e', '{text}')"))
            .await;
    }
    assert_eq!(states(&fixture, "QUEUE Main").await, ["failed", "failed"]);

    let retry = rules.retry_dead_letters(&fixture.root, MAIN).await.unwrap();
    assert_eq!(
        retry.to_string(),
        "put 1 dead letter back into the queue; skipped 1 without the whole message"
    );
    assert_eq!(states(&fixture, "QUEUE Main").await, ["incomplete"]);
    let logged = fixture.sql("SELECT message FROM _queue_main.messages").await;
    assert!(logged.len() == 2 && logged[0] == logged[1], "{logged:?}");
}

#[tokio::test]
async fn the_letters_of_a_source_go_through_its_current_mapping() {
    let fixture = Fixture::for_sources().await;
    let reader = fixture.source("src", MQTT, "INTO d.m TABLE 't_$[missing]' COLUMNS (v = '$[v]')").await;
    let sent = messages([("a/1", r#"{"v": 1}"#), ("a/2", "{"), ("a/3", r#"{"v": 3}"#)]);
    let outcomes = fixture.ingest(reader.pack(sent.clone())).await.unwrap();
    let letter = |(index, outcome)| {
        let kind = of_source(&sent, index, refusal(outcome)).unwrap();
        Event { integration: reader.source.id, server: "e".into(), kind }
    };
    fixture.services.logs.record_events(outcomes.iter().enumerate().map(letter).collect()).await.unwrap();

    fixture.sql("ALTER SOURCE src INTO d.m TABLE 't_${topic[1]}' COLUMNS (v = '$[v]')").await;
    fixture.sql("DISABLE SOURCE src").await;
    let retry =
        fixture.services.integrations.retry_dead_letters(&fixture.root, reader.source.id).await.unwrap();
    assert_eq!(retry.to_string(), "stored the rows of 2 dead letters; 1 failed again");
    assert_eq!(fixture.sql("SELECT tbname FROM m ORDER BY v").await, ["t_1", "t_3"]);
    let left = fixture.joined_rows("SHOW DEAD LETTERS FROM src").await;
    assert!(
        left.len() == 1 && left[0].contains("|a/2|0|0|2|") && left[0].ends_with("|{|failed|1"),
        "{left:?}"
    );
}

/// Stores the payloads as letters of a source that has no others, and returns their times.
async fn give_up(fixture: &Fixture, id: IntegrationId, payloads: &[String]) -> Vec<i64> {
    let sent = messages(payloads.iter().map(|payload| ("a/1", payload)));
    let letter = |index| {
        let kind = of_source(&sent, index, &Error::of(Code::MqttPayload)).unwrap();
        Event { integration: id, server: "e".into(), kind }
    };
    fixture.services.logs.record_events((0..payloads.len()).map(letter).collect()).await.unwrap();
    let sql = "SELECT CAST(ts AS BIGINT) FROM _executor.dead_letters WHERE `vgroup` IS NOT NULL ORDER BY ts";
    fixture.sql(sql).await.iter().map(|time| time.parse().unwrap()).collect()
}

#[tokio::test]
async fn a_retried_letter_keeps_its_time_and_overwrites_nothing() {
    for (is_line, age_s) in [(false, 0), (true, 0), (false, 600), (true, 600)] {
        let (target, time) = match is_line {
            true => ("INTO DATABASE d FORMAT LINE WITH ('timeUnit' = 'ms')", "_ts"),
            false => ("INTO d.m TABLE 't' COLUMNS (*)", "ts"),
        };
        let untimed = |v: i64| if is_line { format!("m v={v}") } else { json!({"v": v}).to_string() };
        let timed = |v: i64, ms: i64| match is_line {
            true => ("a/1", format!("m v={v} {ms}")),
            false => ("a/1", json!({"v": v, "ts": ms}).to_string()),
        };
        let fixture = Fixture::for_sources().await;
        let reader = fixture.source("src", MQTT, target).await;
        let id = reader.source.id;

        // The letters share a millisecond with each other, and with a row that has the same value.
        let first_ms = give_up(&fixture, id, &[1, 1, 2].map(untimed)).await[0] / 1_000_000;
        let live = messages([timed(1, first_ms), timed(9, first_ms + 2), timed(20, first_ms + 50)]);
        fixture.ingest(reader.pack(live)).await.unwrap();
        fixture.engine.clock().advance_ns(age_s * 1_000_000_000);
        fixture.sql("RETRY DEAD LETTERS FROM src").await;
        let rows =
            fixture.joined_rows(&format!("SELECT CAST({time} AS BIGINT), v FROM m ORDER BY {time}")).await;
        let expected = [(0, 1), (1, 1), (2, 9), (3, 1), (4, 2), (50, 20)];
        assert_eq!(rows, expected.map(|(ms, v)| format!("{}|{v}.0", first_ms + ms)), "{target} {age_s}");

        // Equal letters stay separate rows.
        give_up(&fixture, id, &[3, 3, 3].map(untimed)).await;
        fixture.sql("RETRY DEAD LETTERS FROM src").await;
        assert_eq!(fixture.sql("SELECT COUNT(*) FROM m").await, ["9"], "{target} {age_s}");

        // A later message takes none of their timestamps.
        fixture.ingest(reader.pack(messages([("a/1", untimed(4))]))).await.unwrap();
        assert_eq!(fixture.sql("SELECT COUNT(*) FROM m WHERE v = 3").await, ["3"], "{target} {age_s}");
    }
}
