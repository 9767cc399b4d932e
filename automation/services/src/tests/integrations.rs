//! The integration service, with a stand-in executor that accepts every configuration and runs nothing.

use std::sync::Arc;

use model::executor::{EXECUTOR_USER, Event, EventKind, Process, Report};
use model::integration::{IntegrationId, SinkType};
use model::{Code, Origin};
use serde_json::json;

use super::{Fixture, PASSWORD, log_in};
use crate::EventFilter;

const CREATE: &str = "CREATE INTEGRATION h TYPE HTTP FROM TOPIC t WITH ('credentials.password' = 'hunter2')";

pub(super) fn report(checked: Vec<u64>) -> Report {
    Report {
        service_id: "e".into(),
        incarnation: 1,
        process: Process { release: model::Release::current(), ..Process::default() },
        types: SinkType::ALL.into(),
        session_timeout_ms: 60_000,
        wait_ms: 1_000,
        running: Vec::new(),
        rules: model::executor::RuleReport::default(),
        executors: Vec::new(),
        paused: Vec::new(),
        recalculate_delay_ms: 0,
        checking: Vec::new(),
        checked: checked.into_iter().map(|check| (check, Ok(Vec::new()))).collect(),
        is_leaving: false,
    }
}

pub(super) fn start_executor(fixture: &Fixture) {
    let services = Arc::clone(&fixture.services);
    tokio::spawn(async move {
        let (session, mut checked) = (services.engine.executor_session(), Vec::new());
        while let Ok(orders) = services.integrations.executor_sync(&session, report(checked)).await {
            checked = orders.checks.iter().map(|(check, _)| *check).collect();
            tokio::time::sleep(std::time::Duration::from_millis(5)).await;
        }
    });
}

/// Has the topic `t` with one row, and then the integration `h`.
pub(super) async fn with_integration() -> (Fixture, IntegrationId) {
    let fixture = Fixture::new().await;
    start_executor(&fixture);
    fixture.sql("CREATE TOPIC t AS STABLE s").await;
    fixture.sql("INSERT INTO a USING s TAGS (1) VALUES (NOW, 1)").await;
    fixture.sql(CREATE).await;
    let id = fixture.engine.metadata().integration("h").unwrap().id;
    (fixture, id)
}

async fn lag(fixture: &Fixture) -> Option<u64> {
    const LAG_VERSIONS: usize = 9;
    fixture.column(&fixture.root, "SHOW INTEGRATIONS", LAG_VERSIONS).await.unwrap()[0].parse().ok()
}

#[tokio::test]
async fn a_masked_secret_survives_an_update() {
    let (fixture, _) = with_integration().await;
    let Fixture { engine, services, root, .. } = &fixture;
    let mut entity = services.integrations.integrations(root).await.unwrap().remove(0);
    assert_eq!(entity["configuration"]["clientConfiguration"]["credentials"]["password"], "***");
    entity["name"] = "g".into();
    entity["configuration"]["delivery"] = json!({"retries": 2});
    services.integrations.save_integration(root, entity.clone(), false).await.unwrap();
    assert!(engine.metadata().integration("g").unwrap().configuration.0.contains("hunter2"));
    assert_eq!(fixture.sql("SHOW INTEGRATIONS LIKE 'g%'").await, ["g"]);
    assert_eq!(fixture.sql("SHOW EXECUTORS").await, ["e"]);

    entity["type"] = "KAFKA".into();
    assert_eq!(
        services.integrations.save_integration(root, entity, false).await.unwrap_err().code(),
        Code::IntegrationType
    );
}

#[tokio::test]
async fn lag_counts_from_the_start_and_skip_clears_it() {
    let (fixture, _) = with_integration().await;
    assert_eq!(lag(&fixture).await, Some(0));
    fixture.sql("INSERT INTO a VALUES (NOW + 1s, 2)").await;
    assert_eq!(lag(&fixture).await, Some(1));
    for skip in ["TO VERSION 1", "VGROUP 99 TO LATEST", "VGROUP 2 TO VERSION 99999"] {
        assert!(fixture.try_sql(&fixture.root, &format!("ALTER INTEGRATION h SKIP {skip}")).await.is_err());
    }
    fixture.sql("ALTER INTEGRATION h SKIP TO LATEST").await;
    assert_eq!(lag(&fixture).await, Some(0));
}

#[tokio::test]
async fn an_expired_backlog_is_skipped_on_enable() {
    let (fixture, id) = with_integration().await;
    let Fixture { engine, services, .. } = &fixture;
    let (error, message) = ("é".repeat(9_000), "é".repeat(40_000));
    let kind = EventKind::DeadLetter {
        topic: "t".into(),
        vgroup: 2,
        version: 7,
        attempts: 1,
        error,
        message,
        body: None,
    };
    let letter = Event { integration: id, server: "e".into(), kind };
    services.integrations.record_events(&engine.executor_session(), vec![letter; 100]).await.unwrap();
    assert_eq!(fixture.sql("SHOW DEAD LETTERS FROM h").await.len(), 100);
    fixture.sql("DISABLE INTEGRATION h").await;
    fixture.sql("INSERT INTO a VALUES (NOW + 1s, 2)").await;

    engine.clock().advance_ns(8 * 86_400 * 1_000_000_000);
    let cleaned = async {
        while !fixture
            .try_sql(&engine.executor_session(), "SHOW DEAD LETTERS FROM h")
            .await
            .unwrap()
            .is_empty()
        {}
        engine.begin_shutdown();
    };
    let both = async { tokio::join!(services.clean_up(), cleaned) };
    tokio::time::timeout(std::time::Duration::from_mins(1), both).await.unwrap();
    assert_eq!(lag(&fixture).await, None);
    fixture.sql("ENABLE INTEGRATION h").await;
    assert_eq!(lag(&fixture).await, Some(0));
}

#[tokio::test]
async fn a_clock_jump_drops_no_backlog_and_no_dead_letter() {
    const JUMP_NS: i64 = 8 * 86_400 * 1_000_000_000;
    let (fixture, id) = with_integration().await;
    let Fixture { engine, services, .. } = &fixture;
    let (error, message) = ("refused".to_owned(), "{}".to_owned());
    let kind = EventKind::DeadLetter {
        topic: "t".into(),
        vgroup: 2,
        version: 7,
        attempts: 1,
        error,
        message,
        body: None,
    };
    let letter = Event { integration: id, server: "e".into(), kind };
    services.integrations.record_events(&engine.executor_session(), vec![letter]).await.unwrap();
    fixture.sql("DISABLE INTEGRATION h").await;
    fixture.sql("INSERT INTO a VALUES (NOW + 1s, 2)").await;

    engine.clock().jump_ns(JUMP_NS);
    services.integrations.clean_up().await;
    assert_eq!(fixture.sql("SHOW DEAD LETTERS FROM h").await.len(), 1);
    assert!(lag(&fixture).await.is_some_and(|versions| versions > 0));

    fixture.sql("CONFIRM CLOCK").await;
    services.integrations.clean_up().await;
    assert!(fixture.sql("SHOW DEAD LETTERS FROM h").await.is_empty());
    assert_eq!(lag(&fixture).await, None);
}

#[tokio::test]
async fn events_are_paged_newest_first_and_outlive_the_integration() {
    let (fixture, id) = with_integration().await;
    let Fixture { engine, services, root, .. } = &fixture;
    let kind = EventKind::Statistics { processed: 5, errors: 1 };
    let statistics = Event { integration: id, server: "7".into(), kind };
    services.integrations.record_events(&engine.executor_session(), vec![statistics]).await.unwrap();
    fixture.sql("RESTART INTEGRATION h").await;
    assert_eq!(fixture.sql("SHOW INTEGRATION h EVENTS TYPE LC_EVENT LIMIT 5").await.len(), 2);
    fixture.sql("DROP INTEGRATION h").await;

    let page =
        |filter| async move { services.integrations.integration_events(root, id, filter).await.unwrap() };
    let all =
        EventFilter { limit: 2, start_ms: Some(i64::MIN), end_ms: Some(i64::MAX), ..EventFilter::default() };
    let second = page(EventFilter { offset: 1, ..all.clone() }).await;
    assert_eq!((second.total, &second.events[0]["body"]["event"]), (4, &json!("REINIT")));
    assert_eq!(second.events[1]["body"], json!({"server": "7", "messagesProcessed": 5, "errorsOccurred": 1}));
    assert_eq!(page(EventFilter { end_ms: Some(1_000), ..all }).await.total, 0);
}

#[tokio::test]
async fn other_users_and_sessions_are_refused() {
    let (fixture, id) = with_integration().await;
    let Fixture { engine, services, root, .. } = &fixture;
    let user = log_in(engine, "u", PASSWORD).await;
    for sql in
        [CREATE, "DROP INTEGRATION IF EXISTS h", "SHOW CREATE INTEGRATION h", "SHOW DEAD LETTERS FROM h"]
    {
        assert_eq!(fixture.try_sql(&user, sql).await.unwrap_err().code(), Code::NoPrivilege, "{sql}");
    }
    assert!(fixture.try_sql(&user, "SHOW INTEGRATIONS").await.unwrap().is_empty());
    assert_eq!(
        services.integrations.executor_sync(root, report(Vec::new())).await.unwrap_err().code(),
        Code::NoPrivilege
    );
    assert_eq!(engine.require_group_access(root, &id.group()).unwrap_err().code(), Code::ManagedGroup);

    engine.accept_executors("derived", None);
    assert!(engine.log_in(EXECUTOR_USER, "guessed", Origin::Client, None).await.is_err());
    let listed = fixture.sql("SHOW CONNECTIONS").await.len();
    let executor = log_in(engine, EXECUTOR_USER, "derived").await;
    engine.require_group_access(&executor, &id.group()).unwrap();
    assert_eq!(fixture.sql("SHOW CONNECTIONS").await.len(), listed);

    // The cluster secret changes. A session lasts as long as its password is accepted.
    engine.accept_executors("derived", Some("new"));
    let renewed = log_in(engine, EXECUTOR_USER, "new").await;
    assert_eq!([executor.uses_second_secret(), renewed.uses_second_secret()], [false, true]);
    engine.accept_executors("new", Some("derived"));
    assert_eq!([executor.uses_second_secret(), renewed.uses_second_secret()], [true, false]);
    executor.check_open().unwrap();
    tokio::join!(biased; executor.closed(), async { engine.accept_executors("new", None) });
    assert_eq!(executor.check_open().unwrap_err().code(), Code::AuthFailure);
    renewed.check_open().unwrap();
}
