//! The queues of persistent MQTT sessions on real vnodes, with calls that are lost or late.

use std::sync::Arc;
use std::time::Duration;

use model::mqtt::Message;
use model::{Clock as _, Code};

use super::Fixture;
use super::resends::{Fault, start};
use crate::{MqttClient, MqttSubscription, OpenSession, SessionProgress, SessionTerms};

async fn open(db: &Fixture, id: &str) -> OpenSession {
    let terms = SessionTerms { is_clean: false, expiry_sec: 60, window: 10 };
    let key = MqttClient::Anonymous.session_key(id.into());
    db.services.mqtt.sessions().open(key, terms).await.unwrap().unwrap()
}

/// Starts a session that subscribes to `t`.
async fn subscribe(db: &Fixture, id: &str) -> OpenSession {
    let opened = open(db, id).await;
    assert!(!opened.is_present);
    let options = MqttSubscription { qos: 1, is_queued: true, ..MqttSubscription::default() };
    let catalog = db.services.mqtt.sessions().catalog();
    catalog.subscribe(opened.link.id(), vec![("t".parse().unwrap(), options)]).await.unwrap();
    opened
}

async fn leave(opened: OpenSession) {
    opened.link.close(&SessionProgress::default(), None).await.unwrap();
}

async fn publish(db: &Fixture, payloads: &[&str]) {
    let received_ns = db.engine.clock().now_ns();
    let message = |payload: &&str| {
        let payload = payload.as_bytes().to_vec();
        Arc::new(Message { topic: "t".into(), payload, qos: 1, received_ns, ..Message::default() })
    };
    let messages = Vec::from_iter(payloads.iter().map(message));
    let outcomes = db.services.mqtt.store().submit(&MqttClient::Anonymous.publisher(), messages).await;
    outcomes.await.await.into_iter().for_each(Result::unwrap);
}

/// The payloads that the session has in its queue.
async fn backlog(db: &Fixture, id: &str) -> Vec<String> {
    let OpenSession { link, is_present, progress, backlog_end, .. } = open(db, id).await;
    assert!(is_present);
    let (mut from, mut payloads) = (progress.acknowledged, Vec::new());
    while from < backlog_end {
        let messages = link.read(from, 2, 1 << 10).await.unwrap();
        from = messages.last().map_or(backlog_end, |last| last.sequence + 1);
        payloads
            .extend(messages.iter().map(|queued| String::from_utf8(queued.message.payload.clone()).unwrap()));
    }
    link.close(&progress, None).await.unwrap();
    payloads
}

async fn split_all(db: &Fixture) {
    let layout = Arc::clone(&db.engine.cache().catalog().database("_mqtt").unwrap().info);
    for vgroup in &layout.vgroups {
        db.sql(&format!("SPLIT VGROUP {vgroup}")).await;
    }
}

#[tokio::test]
async fn a_resent_publish_is_queued_once_also_across_a_split() {
    let (db, network) = start().await;
    leave(subscribe(&db, "a").await).await;
    *network.fault.lock() = Some(Fault::AnswerLost(Box::pin(async {})));
    publish(&db, &["0", "1"]).await;

    *network.fault.lock() = Some(Fault::Delayed);
    publish(&db, &["2"]).await;
    assert_eq!(network.deliver_delayed().await.unwrap_err(), Code::OutcomeUnknown);

    let splitter = Arc::clone(&db);
    *network.fault.lock() = Some(Fault::AnswerLost(Box::pin(async move { split_all(&splitter).await })));
    publish(&db, &["3"]).await;
    publish(&db, &["4"]).await;
    assert_eq!(backlog(&db, "a").await, ["0", "1", "2", "3", "4"]);
}

#[tokio::test]
async fn a_retained_message_is_stored_before_it_is_queued_and_is_not_overtaken() {
    let db = Fixture::new().await;
    let (store, publisher) = (db.services.mqtt.store(), MqttClient::Anonymous.publisher());
    let submit = |payload: &str, retain| {
        let (payload, received_ns) = (payload.as_bytes().to_vec(), db.engine.clock().now_ns());
        let message =
            Message { topic: "t".into(), payload, qos: 1, retain, received_ns, ..Message::default() };
        store.submit(&publisher, vec![Arc::new(message)])
    };
    submit("old", true).await.await.await.into_iter().for_each(Result::unwrap);
    let old = store.retained(&"t".parse().unwrap()).await.unwrap().remove(0);
    assert_eq!(store.replacement(&old).await.unwrap(), None);

    let opened = subscribe(&db, "a").await;
    let outcomes = [submit("new", true).await, submit("plain", false).await];
    let first = opened.link.read(0, 1, 1 << 10).await.unwrap().remove(0).message;
    assert_eq!(store.replacement(&old).await.unwrap().unwrap().payload, b"new");
    assert_eq!(store.replacement(&first).await.unwrap(), None);
    for outcome in outcomes {
        outcome.await.await.into_iter().for_each(Result::unwrap);
    }

    // Clearing the topic replaces its message too.
    submit("", true).await.await.await.into_iter().for_each(Result::unwrap);
    assert!(store.replacement(&first).await.unwrap().unwrap().payload.is_empty());
    leave(opened).await;
    assert_eq!(backlog(&db, "a").await, ["new", "plain", ""]);
}

#[tokio::test]
async fn messages_come_from_files_and_memory_whatever_their_size() {
    let db = Fixture::new().await;
    for id in ["a", "b"] {
        leave(subscribe(&db, id).await).await;
    }
    let large = "x".repeat(5 << 20);
    publish(&db, &["first", &large]).await;
    db.sql("FLUSH DATABASE _mqtt").await;
    publish(&db, &["", "last"]).await;
    for id in ["a", "b"] {
        assert!(backlog(&db, id).await == ["first", &large, "", "last"]);
    }

    // What a user deletes is skipped.
    db.sql("DELETE FROM _mqtt.sessions WHERE ts < NOW + 1d").await;
    publish(&db, &["later"]).await;
    assert_eq!(backlog(&db, "a").await, ["later"]);
}

#[tokio::test]
async fn a_session_whose_storage_is_dropped_ends() {
    let db = Fixture::new().await;
    let services = Arc::clone(&db.services);
    let maintenance = tokio::spawn(async move { services.mqtt.sessions().maintain().await });
    for statement in ["DROP TABLE _mqtt.session_ID", "DROP STABLE _mqtt.sessions", "DROP DATABASE _mqtt"] {
        let opened = subscribe(&db, "a").await;
        publish(&db, &["new"]).await;
        let messages = opened.link.read(0, 10, 1 << 10).await.unwrap();
        assert_eq!(Vec::from_iter(messages.iter().map(|queued| queued.sequence)), [0]);
        if statement.contains("DATABASE") {
            db.sql("DROP TOPIC _mqtt_messages").await;
        }
        db.sql(&statement.replace("ID", &opened.link.id().to_string())).await;
        assert_eq!(opened.link.closed().await.code(), Code::MqttNotExist, "{statement}");
    }
    leave(subscribe(&db, "a").await).await;
    publish(&db, &["again"]).await;
    assert_eq!(backlog(&db, "a").await, ["again"]);
    maintenance.abort();
}

/// Waits until this many rows of a super table in `_mqtt` have more than 10,000 bytes.
async fn await_large_rows(db: &Fixture, stable: &str, count: usize) {
    let sql = format!("SELECT ts FROM _mqtt.{stable} WHERE LENGTH(`body`) > 10000");
    let wait = async {
        while db.sql(&sql).await.len() != count {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    tokio::time::timeout(Duration::from_mins(2), wait).await.expect(&sql);
}

async fn acknowledge(db: &Fixture, id: &str, acknowledged: u64) {
    let progress = SessionProgress { acknowledged, sent: acknowledged, ..SessionProgress::default() };
    open(db, id).await.link.close(&progress, None).await.unwrap();
}

#[tokio::test]
async fn a_payload_is_stored_once_and_stays_until_its_last_session_is_done_also_across_a_split() {
    let db = Fixture::new().await;
    db.sql("CREATE DATABASE _mqtt VGROUPS 1 PRECISION 'ns' DURATION 1d KEEP 7d").await;
    let ids = ["a", "b", "c", "d"];
    for id in ids {
        leave(subscribe(&db, id).await).await;
    }
    // After the split, some of them are in another vgroup than the session that needs them longest.
    let payloads = Vec::from_iter((10..26).map(|number: u32| number.to_string().repeat(10_000)));
    publish(&db, &Vec::from_iter(payloads.iter().map(String::as_str))).await;
    await_large_rows(&db, "payloads", 16).await;
    await_large_rows(&db, "sessions", 0).await;

    split_all(&db).await;
    let services = Arc::clone(&db.services);
    let maintenance = tokio::spawn(async move { services.mqtt.sessions().maintain().await });
    for (id, acknowledged) in ids.into_iter().zip([16, 16, 16, 6]) {
        acknowledge(&db, id, acknowledged).await;
    }
    await_large_rows(&db, "payloads", 10).await;
    assert!(backlog(&db, "d").await == payloads[6..]);
    // A page ends with the payload that fills it.
    let opened = open(&db, "d").await;
    assert_eq!(opened.link.read(6, 100, 30_000).await.unwrap().len(), 2);

    db.sql("DROP MQTT SESSION 'd'").await;
    await_large_rows(&db, "payloads", 0).await;
    maintenance.abort();
}

#[tokio::test]
async fn the_rows_of_acknowledged_messages_are_deleted() {
    let db = Fixture::new().await;
    leave(subscribe(&db, "a").await).await;
    publish(&db, &["x".repeat(30_000).as_str(); 10]).await;
    await_large_rows(&db, "sessions", 10).await;
    acknowledge(&db, "a", 10).await;

    let services = Arc::clone(&db.services);
    let maintenance = tokio::spawn(async move { services.mqtt.sessions().maintain().await });
    await_large_rows(&db, "sessions", 0).await;
    publish(&db, &["later"]).await;
    assert_eq!(backlog(&db, "a").await, ["later"]);
    maintenance.abort();
}
