//! Persistent sessions in the mnode's catalog, and their statements.

use std::sync::Arc;

use futures::FutureExt as _;
use futures::future::{join_all, try_join_all};
use mnode::{MqttOwner, MqttSessionId, MqttSessionKey, MqttSubscription};
use model::Code;
use model::mqtt::{Filter, Message};
use mqtt_state::SessionCatalog;

use super::Fixture;

const EXPIRY_SEC: u32 = 3_600;

fn key(user: &str, client_id: &str) -> MqttSessionKey {
    MqttSessionKey { owner: MqttOwner::User(user.into()), client_id: client_id.into() }
}

fn subscription(filter: &str, qos: u8) -> Vec<(Filter, MqttSubscription)> {
    vec![(filter.parse().unwrap(), MqttSubscription { qos, is_queued: true, ..MqttSubscription::default() })]
}

fn matching(catalog: &SessionCatalog, topic: &str) -> Vec<MqttSessionId> {
    let message = Message { topic: topic.into(), qos: 1, ..Message::default() };
    catalog.matches(&message, &|_| false).iter().map(|found| found.id).collect()
}

async fn open(catalog: &SessionCatalog, key: MqttSessionKey) -> MqttSessionId {
    catalog.open(key, false, EXPIRY_SEC).await.unwrap().session.id
}

/// Returns the session, and whether it is new.
async fn connect(catalog: &SessionCatalog, n: usize) -> model::Result<(MqttSessionId, bool)> {
    let opened = catalog.open(key("u", &n.to_string()), false, EXPIRY_SEC).await?;
    catalog.subscribe(opened.session.id, subscription(&format!("fleet/{n}/#"), 1)).await?;
    Ok((opened.session.id, opened.is_new))
}

#[tokio::test]
async fn a_fleet_connects_in_few_records_and_resumes_without_any() {
    let f = Fixture::new().await;
    let catalog = SessionCatalog::new(Arc::clone(&f.engine), 2_000);
    let connect = |n| connect(&catalog, n);
    let metadata = f.engine.metadata();
    let created = try_join_all((0..2_000).map(connect)).await.unwrap();
    let version = catalog.current().version();
    assert!(version.0 - metadata.version().0 < 100, "{version}");
    assert!(created.iter().all(|(_, is_new)| *is_new));
    assert_eq!(matching(&catalog, "fleet/7/valve"), [created[7].0]);

    let resumed = try_join_all((0..2_000).map(connect)).await.unwrap();
    assert!(resumed.into_iter().eq(created.iter().map(|(id, _)| (*id, false))));
    catalog.discard(key("u", "unknown")).await.unwrap();
    catalog.unsubscribe(created[0].0, vec!["unknown".parse().unwrap()]).await.unwrap();
    assert_eq!(catalog.current().version(), version);

    let refusal = connect(2_000).await.unwrap_err();
    assert!(
        refusal.code() == Code::MqttLimit && refusal.message().contains("sessions_max=2000"),
        "{refusal}"
    );
    assert!(Arc::ptr_eq(&metadata, &f.engine.metadata()), "sessions are not part of the metadata");
}

#[tokio::test]
async fn an_abandoned_change_does_not_undo_a_later_one() {
    let f = Fixture::new().await;
    let catalog = SessionCatalog::new(Arc::clone(&f.engine), 10);
    let id = open(&catalog, key("u", "c")).await;
    catalog.subscribe(id, subscription("a", 1)).await.unwrap();

    // The cache still has the subscription when it is made again.
    assert!(catalog.unsubscribe(id, vec!["a".parse().unwrap()]).now_or_never().is_none());
    catalog.subscribe(id, subscription("a", 1)).await.unwrap();
    assert!(catalog.open(key("u", "gone"), false, EXPIRY_SEC).now_or_never().is_none());
    catalog.discard(key("u", "gone")).await.unwrap();
    open(&catalog, key("u", "last")).await;
    assert_eq!((matching(&catalog, "a"), catalog.current().len()), (vec![id], 2));

    assert!(catalog.open(key("u", "c"), true, EXPIRY_SEC).await.unwrap().is_new);
    assert_eq!(matching(&catalog, "a"), []);
    assert_eq!(catalog.subscribe(id, subscription("a", 1)).await.unwrap_err().code(), Code::MqttNotExist);
}

#[tokio::test]
async fn a_batch_is_sent_again_if_the_node_did_not_know_its_last_one() {
    let f = Fixture::new().await;
    // The first stands for this node before a restart.
    let catalogs = [(); 2].map(|()| SessionCatalog::new(Arc::clone(&f.engine), 10));
    let opened =
        join_all(catalogs.iter().zip(["old", "new"]).map(|(it, id)| it.open(key("u", id), true, 60))).await;
    assert!(opened[1].as_ref().unwrap().is_new);
    assert!(["old", "new"].iter().all(|id| catalogs[1].current().find(&key("u", id)).is_some()));
}

#[tokio::test]
async fn sessions_are_listed_and_dropped_by_client_id_and_owner() {
    let f = Fixture::new().await;
    let catalog = f.services.mqtt.sessions().catalog();
    f.sql("CREATE MQTT DEVICE u INTO s").await;
    let device = MqttSessionKey { owner: MqttOwner::Device("u".into()), client_id: "same".into() };
    let anonymous = MqttSessionKey { owner: MqttOwner::Anonymous, ..device.clone() };
    for key in [key("u", "Other"), key("u", "same"), key("root", "same"), device, anonymous] {
        catalog.subscribe(open(catalog, key).await, subscription("a", 1)).await.unwrap();
    }
    let column = async |index| f.column(&f.root, "SHOW MQTT SESSIONS LIKE 's%'", index).await.unwrap();
    assert_eq!(column(1).await, ["", "u", "root", "u"]);
    assert_eq!(column(2).await, ["ANONYMOUS", "DEVICE", "USER", "USER"]);
    assert_eq!(column(4).await, ["1"; 4]);

    for (sql, code) in [
        ("DROP MQTT SESSION IF EXISTS same", Code::MqttDefinition),
        ("DROP MQTT SESSION 'other'", Code::MqttNotExist),
        ("DROP MQTT SESSION 'Other' FOR DEVICE u", Code::MqttNotExist),
    ] {
        assert_eq!(f.try_sql(&f.root, sql).await.unwrap_err().code(), code, "{sql}");
    }
    for (sql, left) in [
        ("DROP MQTT SESSION IF EXISTS 'other'", 5),
        ("DROP MQTT SESSION 'Other'", 4),
        ("DROP MQTT SESSION same FOR ANONYMOUS", 3),
        ("DROP USER u", 2),
        ("DROP MQTT DEVICE u", 1),
        ("DROP MQTT SESSION same FOR USER root", 0),
    ] {
        f.sql(sql).await;
        assert_eq!(
            [f.sql("SHOW MQTT SESSIONS").await.len(), matching(catalog, "a").len()],
            [left; 2],
            "{sql}"
        );
    }
    assert_eq!(catalog.open(key("u", "c"), false, EXPIRY_SEC).await.unwrap_err().code(), Code::MqttDenied);
}
