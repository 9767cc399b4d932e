//! The statements on sources, with a stand-in executor that accepts every configuration and runs nothing.

use std::sync::{Arc, Mutex};

use model::Code;
use model::executor::{Check, Report};
use model::integration::SinkType;
use serde_json::json;

use super::integrations::report;
use super::{Fixture, PASSWORD, log_in};

const CREATE: &str = "CREATE SOURCE plant TYPE MQTT WITH ('filters' = 'a/+, b/#', 'credentials.password' = 'hunter2') \
    INTO s TABLE 't_${topic[1]}' TAGS (k = '${topic[1]}') COLUMNS (v = '$[v]', *) WITH ('timeUnit' = 's')";

/// The list gets every check that the executor receives.
pub(super) fn start_executor(fixture: &Fixture) -> Arc<Mutex<Vec<Check>>> {
    let checks = Arc::new(Mutex::new(Vec::new()));
    let (services, seen) = (Arc::clone(&fixture.services), Arc::clone(&checks));
    tokio::spawn(async move {
        let (session, mut checked) = (services.engine.executor_session(), Vec::new());
        let report = |checked| Report { types: SinkType::ALL.to_vec(), ..report(checked) };
        while let Ok(orders) = services.integrations.executor_sync(&session, report(checked)).await {
            checked = orders.checks.iter().map(|(id, _)| *id).collect();
            seen.lock().unwrap().extend(orders.checks.into_iter().map(|(_, check)| check));
            tokio::time::sleep(std::time::Duration::from_millis(5)).await;
        }
    });
    checks
}

/// Has the source `plant`, and the checks of its executor.
async fn with_source() -> (Fixture, Arc<Mutex<Vec<Check>>>) {
    let fixture = Fixture::new().await;
    let checks = start_executor(&fixture);
    fixture.sql(CREATE).await;
    (fixture, checks)
}

async fn code(fixture: &Fixture, sql: &str) -> Code {
    fixture.try_sql(&fixture.root, sql).await.unwrap_err().code()
}

#[tokio::test]
async fn what_is_shown_hides_secrets_and_defines_the_same_source() {
    let (fixture, _) = with_source().await;
    let Fixture { engine, services, root, .. } = &fixture;
    let stored = |name: &str| Arc::clone(engine.metadata().integration(name).unwrap());
    let original = stored("plant");

    let sql = fixture.column(root, "SHOW CREATE SOURCE plant", 1).await.unwrap().remove(0);
    fixture.sql(&sql.replace("`plant`", "copy").replace("'***'", "'hunter2'")).await;
    assert!(!sql.contains("hunter2"), "{sql}");
    assert_eq!(stored("copy").inbound, original.inbound);

    let mut entity = services.integrations.sources(root).await.unwrap().remove(0);
    assert_eq!(entity["configuration"]["clientConfiguration"]["credentials"]["password"], "***");
    entity["name"] = "renamed".into();
    services.integrations.save_source(root, entity, false).await.unwrap();
    let renamed = stored("renamed");
    assert_eq!((&renamed.inbound, &renamed.configuration), (&original.inbound, &original.configuration));
    assert_eq!(fixture.column(root, "SHOW SOURCES LIKE 'r%'", 7).await.unwrap(), ["a/+, b/#"]);
    assert_eq!(fixture.column(root, "SHOW SOURCES LIKE 'r%'", 8).await.unwrap(), ["d.s"]);
}

#[tokio::test]
async fn sources_and_integrations_share_names_but_no_statements() {
    let (fixture, _) = with_source().await;
    let Fixture { services, root, .. } = &fixture;
    fixture.sql("CREATE TOPIC t AS STABLE s").await;
    fixture.sql("CREATE INTEGRATION hook TYPE HTTP FROM TOPIC t").await;
    assert_eq!(fixture.sql("SHOW INTEGRATIONS").await, ["hook"]);
    assert_eq!(fixture.sql("SHOW SOURCES").await, ["plant"]);
    assert_eq!(services.integrations.integrations(root).await.unwrap().len(), 1);
    for (sql, expected) in [
        ("DROP INTEGRATION plant", Code::IntegrationNotExist),
        ("ALTER INTEGRATION plant SKIP TO LATEST", Code::IntegrationNotExist),
        ("SHOW CREATE INTEGRATION plant", Code::IntegrationNotExist),
        ("DISABLE SOURCE hook", Code::IntegrationNotExist),
        ("CREATE INTEGRATION IF NOT EXISTS plant TYPE HTTP FROM TOPIC t", Code::IntegrationExists),
        ("ALTER SOURCE plant RENAME TO hook", Code::IntegrationExists),
    ] {
        assert_eq!(code(&fixture, sql).await, expected, "{sql}");
    }
    let mut entity = services.integrations.sources(root).await.unwrap().remove(0);
    entity["configuration"]["topics"] = json!(["t"]);
    let refused = services.integrations.save_integration(root, entity, false).await.unwrap_err();
    assert_eq!(refused.code(), Code::IntegrationNotExist);
    fixture.sql("DROP INTEGRATION IF EXISTS plant").await;
    assert!(fixture.sql("SHOW DEAD LETTERS FROM plant").await.is_empty());
    let unknown = fixture.try_sql(root, "RETRY DEAD LETTERS FROM plnt").await.unwrap_err();
    assert_eq!(unknown.message(), "integration or source does not exist: plnt");
}

#[tokio::test]
async fn a_new_target_is_checked_and_needs_write() {
    let (fixture, _) = with_source().await;
    for (target, expected) in [
        ("DATABASE _executor FORMAT LINE", Code::IntegrationConfig),
        ("DATABASE missing FORMAT LINE", Code::DatabaseNotExist),
        ("s TABLE '${key}' COLUMNS (*)", Code::IntegrationConfig),
        ("s TABLE 's' COLUMNS (*)", Code::IntegrationConfig),
        ("other TABLE 'other' COLUMNS (*)", Code::IntegrationConfig),
        ("other TABLE 's' COLUMNS (*)", Code::IntegrationConfig),
        ("s TABLE 't' COLUMNS (k = '$[k]')", Code::IntegrationConfig),
        ("s TABLE 't' COLUMNS (*) WITH ('timeUnit' = 'weeks')", Code::IntegrationConfig),
    ] {
        assert_eq!(code(&fixture, &format!("ALTER SOURCE plant INTO {target}")).await, expected, "{target}");
    }
    assert_eq!(code(&fixture, "DROP DATABASE d").await, Code::InvalidOperation);

    let user = log_in(&fixture.engine, "u", PASSWORD).await;
    let refused = async |sql: &str| fixture.try_sql(&user, sql).await.err().map(|error| error.code());
    let create = CREATE.replace("plant", "own");
    assert_eq!(refused(&create).await, Some(Code::NoPrivilege));
    fixture.sql("GRANT CREATE INTEGRATION TO u").await;
    assert_eq!(refused(&create).await, Some(Code::PermissionDenied));
    fixture.sql("GRANT WRITE ON d.* TO u").await;
    assert_eq!(refused(&create).await, None);
    assert_eq!(refused("DISABLE SOURCE plant").await, Some(Code::NoPrivilege));
    assert_eq!(fixture.try_sql(&user, "SHOW SOURCES").await.unwrap(), ["own"]);

    fixture.sql("REVOKE WRITE ON d.* FROM u").await;
    let reasons = fixture.column(&user, "SHOW SOURCES", 6).await.unwrap();
    assert_eq!(reasons, ["its owner u lacks WRITE on database d"]);
    assert_eq!(refused("ALTER SOURCE own INTO DATABASE d FORMAT LINE").await, Some(Code::PermissionDenied));
    assert_eq!(refused("DISABLE SOURCE own").await, None);
}

#[tokio::test]
async fn the_brokers_session_follows_alter_and_drop() {
    let (fixture, checks) = with_source().await;
    fixture.sql("ALTER SOURCE plant SET ('filters' = '$share/g/a/+', 'spread' = true)").await;
    fixture.sql("ALTER SOURCE plant INTO DATABASE d FORMAT LINE").await;
    let inbound = fixture.engine.metadata().integration("plant").unwrap().inbound.clone().unwrap();
    assert_eq!(inbound.retired_filters, ["a/+", "b/#"]);
    assert_eq!(code(&fixture, "ALTER SOURCE plant UNSET ('spread')").await, Code::IntegrationConfig);

    // The session of a disabled source's own client id may be another server's.
    fixture
        .sql("CREATE SOURCE copy TYPE MQTT DISABLED WITH ('clientId' = 'c') INTO DATABASE d FORMAT LINE")
        .await;
    fixture.sql("DROP SOURCE copy").await;
    fixture.sql("DROP SOURCE plant").await;
    let sources = Vec::from_iter(checks.lock().unwrap().iter().filter_map(|check| check.source));
    let cleared = sources.iter().filter(|source| source.clears_session).map(|source| source.origin_ns);
    assert_eq!(Vec::from_iter(cleared), [inbound.origin_ns]);
}
