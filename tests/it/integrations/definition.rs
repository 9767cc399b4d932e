//! Validation, connection checks, privileges and secrets.

use client::Code;

use super::receiver::{Answer, Receiver};
use super::{Fixture, Session, create_statement, sink_keys};
use crate::rights::people::{PASSWORD, connect_as};
use crate::support::consumer;

async fn names(session: &Session) -> Vec<String> {
    session.column("SHOW INTEGRATIONS", "name").await
}

fn checked(statement: &str) -> String {
    statement.replace(" WITH", " CHECK WITH")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bad_configuration_is_refused_naming_the_key() {
    let (fixture, receiver) = (Fixture::start().await, Receiver::closed());
    let url = receiver.url();
    for (url, keys, named) in [
        ("", "", "restEndpointUrl"),
        (&url.replace("http:", "ftp:"), "", "restEndpointUrl"),
        (&url, "'requestMethod' = 'FETCH'", "requestMethod"),
        (&url, "'retries' = -1", "retries"),
        (&url, "'ackStrategy' = 'SOMETIMES'", "ackStrategy"),
        (&url, "'readTimeoutMs' = 'soon'", "readTimeoutMs"),
        (&url, "'from' = 'yesterday'", "from"),
        (&url, "'credentials.type' = 'basic'", "username"),
    ] {
        let error = fixture.error(&create_statement("hook", url, keys)).await;
        assert!(
            error.code() == Code::IntegrationConfig && error.message().contains(named),
            "{keys}: {error}"
        );
    }
    for (sink, key, value) in [
        ("MQTT", "qos", "3"),
        ("MQTT", "spread", "'yes'"),
        ("KAFKA", "acks", "'2'"),
        ("KAFKA", "compression", "'br'"),
        ("KAFKA", "clientConfiguration.retries", "-1"),
        ("KAFKA", "otherProperties.no.such.property", "'1'"),
        ("POSTGRESQL", "columns.a.b", "'${'"),
        ("POSTGRESQL", "packMaxMessages", "0"),
    ] {
        let keys = sink_keys(sink, receiver.address().port());
        let sql = format!(
            "CREATE INTEGRATION hook TYPE {sink} FROM TOPIC readings WITH ({keys}, '{key}' = {value})"
        );
        let error = fixture.error(&sql).await;
        assert!(error.code() == Code::IntegrationConfig && error.message().contains(key), "{key}: {error}");
    }
    let no_topic = create_statement("hook", &url, "").replace("readings", "missing");
    assert_eq!(fixture.error(&no_topic).await.code(), Code::TopicNotExist);
    assert_eq!(names(&fixture).await, [""; 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_connection_check_says_why_and_saves_nothing() {
    let (fixture, receiver) = (Fixture::start().await, Receiver::closed());
    let create = checked(&create_statement("hook", &receiver.url(), ""));
    let error = fixture.error(&create).await;
    assert_eq!(error.code(), Code::ConnectionCheck);
    assert!(error.message().contains(&receiver.address().to_string()), "{error}");
    receiver.answer(|_| Answer::Status(401));
    receiver.open();
    let error = fixture.error(&create).await;
    assert!(error.code() == Code::ConnectionCheck && error.message().contains("401"), "{error}");
    assert_eq!(names(&fixture).await, [""; 0]);

    // A server that does not implement HEAD is reachable.
    receiver.answer(|_| Answer::Status(405));
    fixture.run(&create).await;
    assert!(receiver.requests().iter().all(|request| request.method == "HEAD"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_path_that_no_message_has_gets_a_note() {
    let (fixture, receiver) = (Fixture::start().await, Receiver::closed());
    fixture.run("CREATE STABLE d.j (ts TIMESTAMP, v INT) TAGS (info JSON)").await;
    fixture.run("CREATE TOPIC tagged AS SELECT v AS `a.b`, info FROM d.j").await;
    fixture.run("CREATE TOPIC everything AS DATABASE d").await;
    let body = "'requestBodyTemplate' = '[$[v], $[g], $[a.b], $[info.x.0], $[reading.a.b]]'";
    let create = create_statement("hook", &receiver.url(), body).replace(" WITH", " DISABLED WITH");
    for (sql, expected) in [
        (&*create, &["a.b", "g", "info.x.0", "reading.a.b"][..]),
        ("ALTER INTEGRATION hook FROM TOPIC tagged", &["g", "reading.a.b", "v"]),
        ("ALTER INTEGRATION hook FROM TOPIC tagged, readings", &["g", "reading.a.b"]),
        ("ALTER INTEGRATION hook FROM TOPIC everything", &[]),
        ("ALTER INTEGRATION hook FROM ALERTS", &["a.b", "g", "info.x.0", "v"]),
    ] {
        let note = fixture.0.sql(sql).await.unwrap().summary().unwrap().note.clone();
        let paths =
            note.lines().filter_map(|line| line.split_once("requestBodyTemplate uses $[")?.1.split_once(']'));
        assert_eq!(Vec::from_iter(paths.map(|(path, _)| path)), expected, "{sql}: {note}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_address_guard_refuses_a_loopback_receiver() {
    let fixture = Fixture::start_with("integrations.allow_local_network_hosts = false").await;
    let receiver = Receiver::start();
    for url in [receiver.url(), receiver.url().replace("127.0.0.1", "localhost")] {
        let error = fixture.error(&checked(&create_statement("hook", &url, ""))).await;
        assert!(format!("{error} {}", error.help()).contains("allow_local_network_hosts"), "{error}");
    }
    assert!(receiver.requests().is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn statements_that_conflict_with_an_integration_are_refused() {
    let (fixture, receiver) = (Fixture::start_with("integrations.limit = 2").await, Receiver::start());
    let create = |name| create_statement(name, &receiver.url(), "");
    fixture.create("hook", &receiver, "").await;
    assert_eq!(fixture.error(&create("hook")).await.code(), Code::IntegrationExists);
    fixture.run(&create("IF NOT EXISTS hook")).await;
    fixture.run(&create("off").replace(" WITH", " DISABLED WITH")).await;
    fixture.run("DROP INTEGRATION IF EXISTS missing").await;
    let group = format!("_ie.{}", fixture.shown::<String>("hook", "id").await.unwrap());
    for (sql, code) in [
        (create("third").as_str(), Code::IntegrationLimit),
        ("ALTER INTEGRATION off RENAME TO hook", Code::IntegrationExists),
        ("ALTER INTEGRATION hook TYPE KAFKA", Code::IntegrationType),
        ("RESTART INTEGRATION off", Code::IntegrationDisabled),
        ("DROP INTEGRATION missing", Code::IntegrationNotExist),
        (&format!("DROP CONSUMER GROUP `{group}` ON readings"), Code::ManagedGroup),
    ] {
        assert_eq!(fixture.error(sql).await.code(), code, "{sql}");
    }
    let error = fixture.error("DROP TOPIC FORCE readings").await;
    assert!(error.message().contains("hook"), "{error}");
    let joined = consumer(&fixture.0, &group, &[]).subscribe(["readings"]).await;
    assert_eq!(joined.unwrap_err().code(), Code::ManagedGroup);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_integration_needs_its_owners_privileges() {
    let (root, receiver) = (Fixture::start().await, Receiver::start());
    root.run(&format!("CREATE USER ann PASS '{PASSWORD}'")).await;
    root.create("roots", &Receiver::closed(), "").await;
    root.run("DISABLE INTEGRATION roots").await;
    let ann = Session(connect_as(&root.server, "ann").await);
    let create = checked(&create_statement("anns", &receiver.url(), ""));
    for privilege in ["CREATE INTEGRATION", "SUBSCRIBE ON readings"] {
        root.run(&format!("GRANT {privilege} TO ann")).await;
        assert_eq!(ann.error(&create).await.code(), Code::NoPrivilege, "only {privilege}");
        root.run(&format!("REVOKE {privilege} FROM ann")).await;
    }
    assert!(receiver.requests().is_empty(), "a refused statement opens no connection");

    root.run("GRANT CREATE INTEGRATION TO ann").await;
    root.run("GRANT SUBSCRIBE ON readings TO ann").await;
    ann.create("anns", &receiver, "").await;
    assert_eq!(names(&ann).await, ["anns"]);
    for sql in [
        "DROP INTEGRATION roots",
        "ENABLE INTEGRATION roots",
        "CHECK INTEGRATION roots",
        "SHOW CREATE INTEGRATION roots",
        "SHOW INTEGRATION roots EVENTS",
        "SHOW DEAD LETTERS FROM roots",
    ] {
        assert_eq!(ann.error(sql).await.code(), Code::NoPrivilege, "{sql}");
    }
    assert_eq!(ann.error("SELECT * FROM _executor.events").await.code(), Code::PermissionDenied);

    // Delivery stops while the owner may not subscribe.
    root.run("REVOKE SUBSCRIBE ON readings FROM ann").await;
    root.await_event("anns", "LC_EVENT", "event", "STOPPED").await;
    root.write(0..10).await;
    root.await_shown("anns", "state", "Pending").await;
    assert!(receiver.requests().is_empty());
    root.run("GRANT SUBSCRIBE ON readings TO ann").await;
    receiver.await_values(0..10).await;
    assert!(root.error("DROP USER ann").await.message().contains("anns"));

    // Without CREATE INTEGRATION, the owner can only stop it.
    root.run("REVOKE CREATE INTEGRATION FROM ann").await;
    let other = Receiver::start();
    let alter = format!("ALTER INTEGRATION anns SET ('restEndpointUrl' = '{}') CHECK", other.url());
    for sql in [&alter, "CHECK INTEGRATION anns"] {
        assert_eq!(ann.error(sql).await.code(), Code::NoPrivilege, "{sql}");
    }
    assert!(other.requests().is_empty());
    ann.run("DISABLE INTEGRATION anns").await;
    ann.run("DROP INTEGRATION anns").await;
}
