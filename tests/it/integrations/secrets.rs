//! Secrets reach their sink, and no output.

use client::Code;
use serde_json::Value;

use super::receiver::{Answer, Receiver};
use super::rest::{ROOT, http};
use super::{Fixture, Session, create_statement, sink_keys};
use crate::rights::people::{PASSWORD, connect_as};

#[tokio::test(flavor = "multi_thread")]
async fn secrets_reach_only_the_receiver() {
    let (fixture, receiver) = (Fixture::start().await, Receiver::start());
    receiver.answer(|request| Answer::Status(if request.value() == 0 { 500 } else { 200 }));
    let keys =
        "'credentials.type' = 'bearer', 'credentials.token' = 'hush-1', 'headers.X-Api-Key' = 'hush-2'";
    fixture.create("hook", &receiver, keys).await;
    fixture.run("ALTER INTEGRATION hook SET ('credentials.token' = '***', 'requestMethod' = 'PUT')").await;
    fixture.write(0..2).await;
    fixture.await_count("hook", "lag_versions", 0).await;
    let request = receiver.accepted().remove(0);
    assert_eq!(
        (&*request.headers["authorization"], &*request.headers["x-api-key"]),
        ("Bearer hush-1", "hush-2")
    );

    let mut output = fixture.server.sql(
        "SHOW INTEGRATIONS; SHOW CREATE INTEGRATION hook; SHOW CREATE INTEGRATION hook AS JSON; \
         SHOW INTEGRATION hook EVENTS; SHOW DEAD LETTERS FROM hook",
    );
    assert!(output.contains("***"), "{output}");
    for bad in ["'credentials.token' 'hush-3'", "'headers.X-Api-Key' = 'hush-4\\n'"] {
        let error = fixture.error(&format!("ALTER INTEGRATION hook SET ({bad})")).await;
        output += &format!("{error} {}", error.help());
    }
    output += &fixture.server.log();
    assert!(!output.contains("hush"), "{output}");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_secrets_of_every_sink_are_masked_and_survive_an_update() {
    // The check of a Kafka sink tries the closed port for this long.
    let (fixture, closed) =
        (Fixture::start_with("integrations.connection_timeout_sec = 3").await, Receiver::closed());
    let port = closed.address().port();
    let basic = "'credentials.type' = 'basic', 'credentials.password' = 'hush'";
    let sasl = "'otherProperties.security.protocol' = 'SASL_PLAINTEXT', 'otherProperties.sasl.mechanism' = 'PLAIN', \
                'otherProperties.sasl.username' = 'hush', 'otherProperties.sasl.password' = 'hush'";
    let api = |request: &str, body: &str| http(fixture.server.http_address(), ROOT, request, body);
    let mut output = String::new();
    for (sink, keys) in [
        ("HTTP", format!("'restEndpointUrl' = 'http://u:hush@127.0.0.1:{port}/?zone=1&api_key=hush'")),
        ("MQTT", format!("{}, {basic}, 'credentials.username' = 'u'", sink_keys("MQTT", port))),
        ("KAFKA", format!("{}, {sasl}, 'kafkaHeaders.Api-Key' = 'hush'", sink_keys("KAFKA", port))),
        ("POSTGRESQL", sink_keys("POSTGRESQL", port)),
        ("EMAIL", sink_keys("EMAIL", port)),
        ("REDIS", sink_keys("REDIS", port)),
        ("RABBITMQ", format!("{}, 'headers.Api-Key' = 'hush'", sink_keys("RABBITMQ", port))),
    ] {
        fixture
            .run(&format!("CREATE INTEGRATION '{sink}' TYPE {sink} FROM TOPIC readings WITH ({keys})"))
            .await;
        let error = fixture.error(&format!("CHECK INTEGRATION '{sink}'")).await;
        let shown = fixture.server.sql(&format!("SHOW CREATE INTEGRATION '{sink}'"));
        assert!(shown.contains("***"), "{shown}");
        let id = fixture.shown::<String>(sink, "id").await.unwrap();
        let (_, entity) = api(&format!("GET /api/integration/{id}"), "");
        let (status, saved) = api("POST /api/integration", &entity);
        assert_eq!(status, 200, "{saved}");
        let configuration = |text| serde_json::from_str::<Value>(text).unwrap()["configuration"].take();
        assert_eq!(configuration(&saved), configuration(&entity));
        let exported =
            String::from_utf8(fixture.server.run("integration", &["export", sink]).stdout).unwrap();
        output.extend([error.to_string(), shown, entity, saved, exported]);
    }
    fixture.write(0..1).await;
    fixture.await_count("HTTP", "errors", 1).await;
    fixture.await_shown("MQTT", "state", "Failed").await;
    output += &fixture.server.sql("SHOW INTEGRATIONS; SHOW USERS FULL; SELECT * FROM _executor.events");
    output.extend([api("GET /api/integrations", "").1, api("GET /metrics", "").1, fixture.server.log()]);
    assert!(!output.contains("hush"), "{output}");
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_owner_can_send_a_stored_secret_to_another_address() {
    let (root, first, second) = (Fixture::start().await, Receiver::start(), Receiver::start());
    root.run(&format!("CREATE USER ann PASS '{PASSWORD}'")).await;
    root.run("GRANT CREATE INTEGRATION TO ann").await;
    root.run("GRANT SUBSCRIBE ON readings TO ann").await;
    let ann = Session(connect_as(&root.server, "ann").await);
    ann.run(&create_statement("hook", &format!("{}?token=hush", first.url()), "'headers.Api-Key' = 'hush'"))
        .await;
    root.run("ALTER INTEGRATION hook SET ('readTimeoutMs' = 9000)").await;

    let alter = |query, keys| {
        format!("ALTER INTEGRATION hook SET ('restEndpointUrl' = '{}{query}'{keys}) CHECK", second.url())
    };
    for sql in [alter("", ""), alter("?token=***", ", 'headers.Api-Key' = 'own'")] {
        assert_eq!(root.error(&sql).await.code(), Code::NoPrivilege, "{sql}");
    }
    let entity = root.column::<String>("SHOW CREATE INTEGRATION hook AS JSON", "json").await.remove(0);
    let entity = entity.replace(&first.url(), &second.url());
    for request in ["POST /api/integration", "POST /api/integration/check"] {
        assert_eq!(http(root.server.http_address(), ROOT, request, &entity).0, 403, "{request}");
    }
    assert!(second.requests().is_empty());

    ann.run(&alter("?token=***", "")).await;
    root.run(&alter("?token=own", ", 'headers.Api-Key' = 'own'")).await;
    let sent =
        second.requests().into_iter().map(|sent| format!("{} {}", sent.target, sent.headers["api-key"]));
    assert_eq!(Vec::from_iter(sent), ["/hook?token=hush hush", "/hook?token=own own"]);
}
