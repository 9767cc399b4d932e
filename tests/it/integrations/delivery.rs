//! What reaches the receiver, in which order, and what happens when it fails.

use serde_json::json;
use tokio_rustls::rustls::ServerConfig;
use tokio_rustls::rustls::crypto::ring;

use super::receiver::{Answer, OK, Receiver};
use super::{Fixture, RETRY_FOR_EVER, create_statement};
use crate::support::wait_for;

#[tokio::test(flavor = "multi_thread")]
async fn new_rows_arrive_once_and_in_order_per_table() {
    let (fixture, receiver) = (Fixture::start().await, Receiver::start());
    fixture.write(0..10).await;
    fixture.run(&create_statement("hook", &receiver.url(), "")).await;
    // Rows written before the executor has started the integration count too.
    fixture.write(10..1010).await;
    receiver.await_values(10..1010).await;
    fixture.await_count("hook", "processed", 1000).await;
    fixture.await_count("hook", "lag_versions", 0).await;
    assert_eq!(receiver.values(), Vec::from_iter(10..1010));
    for event in ["CREATED", "STARTED"] {
        fixture.await_event("hook", "LC_EVENT", "event", event).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_holds_an_envelope_a_bare_row_or_a_batch() {
    let fixture = Fixture::start().await;
    let [envelope, bare, batch] = [(); 3].map(|()| Receiver::start());
    fixture.write(3..4).await;
    let earliest = "'from' = 'earliest'";
    fixture.create("envelope", &envelope, &format!("{earliest}, 'metadata.plant' = 'A'")).await;
    let keys = "'sendOnlyMsgPayload' = true, 'requestMethod' = 'PUT', 'headers.X-Table' = '${table}'";
    fixture.create("bare", &bare, &format!("{earliest}, {keys}")).await;
    fixture.create("batch", &batch, &format!("{earliest}, 'batchSize' = 5")).await;
    wait_for("requests", || async { [&envelope, &bare, &batch].iter().all(|to| !to.requests().is_empty()) })
        .await;

    let [envelope, bare, batch] = [envelope, bare, batch].map(|receiver| receiver.requests().remove(0));
    assert_eq!((envelope.method.as_str(), envelope.target.as_str()), ("POST", "/hook"));
    assert_eq!(envelope.headers["content-type"], "application/json");
    let expected = json!({
        "eventType": "ROW", "topic": "readings", "db": "d", "stable": "m", "table": "t3",
        "ts": 1_700_000_000_003_i64,
        "row": {"ts": 1_700_000_000_003_i64, "v": 3, "site": "north"},
        "metadata": {"integrationName": "envelope", "plant": "A"},
    });
    for (member, value) in expected.as_object().unwrap() {
        assert_eq!(&envelope.body[member], value, "{member} of {}", envelope.body);
    }
    assert_eq!((bare.method.as_str(), bare.headers["x-table"].as_str()), ("PUT", "t3"));
    assert_eq!(bare.body, expected["row"]);
    assert_eq!(batch.body[0]["row"], expected["row"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn retries_outlast_refused_connections_timeouts_errors_and_resets() {
    let (fixture, receiver) = (Fixture::start().await, Receiver::closed());
    fixture.create("hook", &receiver, &format!("{RETRY_FOR_EVER}, 'readTimeoutMs' = 300")).await;
    fixture.write(0..500).await;
    fixture.await_shown("hook", "health", "degraded").await;
    assert_eq!(fixture.shown::<String>("hook", "state").await.unwrap(), "Active");

    let mut faults = [Answer::Hang, Answer::Status(503), Answer::Close].into_iter();
    receiver.answer(move |request| if request.value() == 7 { faults.next().unwrap_or(OK) } else { OK });
    receiver.open();
    receiver.await_values(0..500).await;
    fixture.await_shown("hook", "health", "ok").await;
    fixture.await_count("hook", "lag_versions", 0).await;
    assert_eq!(fixture.shown("hook", "errors").await, Some(0_i64));
    assert!(fixture.shown::<i64>("hook", "retries").await > Some(0));
}

#[tokio::test(flavor = "multi_thread")]
async fn by_default_a_failed_row_becomes_a_dead_letter_without_a_retry() {
    let (fixture, receiver) = (Fixture::start().await, Receiver::start());
    receiver.answer(|request| if request.value() % 11 == 0 { Answer::Status(500) } else { OK });
    fixture.create("hook", &receiver, "").await;
    fixture.write(0..110).await;
    fixture.await_count("hook", "lag_versions", 0).await;
    assert_eq!(receiver.values(), Vec::from_iter((0..110).filter(|v| v % 11 != 0)));
    assert_eq!(receiver.requests().len(), 110);
    let errors = fixture.column::<String>("SHOW DEAD LETTERS FROM hook", "error").await;
    assert!(errors.len() == 10 && errors.iter().all(|error| error.contains("500")), "{errors:?}");
    fixture.await_count("hook", "errors", 10).await;
    fixture.await_event("hook", "ERROR", "error", "500").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_row_is_given_up_after_its_retries_and_its_table_goes_on() {
    let (fixture, receiver) = (Fixture::start().await, Receiver::start());
    receiver.answer(|request| if request.value() == 4 { Answer::Status(500) } else { OK });
    fixture.create("hook", &receiver, "'ackStrategy' = 'RETRY_ALL', 'retries' = 2").await;
    fixture.write(0..30).await;
    fixture.await_count("hook", "lag_versions", 0).await;
    assert_eq!(receiver.values(), Vec::from_iter((0..30).filter(|&v| v != 4)));
    let requests = receiver.requests();
    let of_table = requests.iter().filter(|request| request.table() == "t4").map(|request| request.value());
    assert_eq!(Vec::from_iter(of_table), [4, 4, 4, 14, 24]);
    assert_eq!(fixture.column::<i64>("SHOW DEAD LETTERS FROM hook", "attempts").await, [3]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_hanging_receiver_holds_back_only_its_own_integration() {
    let (fixture, hanging, healthy) = (Fixture::start().await, Receiver::start(), Receiver::start());
    hanging.answer(|_| Answer::Hang);
    fixture.create("stuck", &hanging, &format!("{RETRY_FOR_EVER}, 'packProcessingTimeoutMs' = 300")).await;
    fixture.create("healthy", &healthy, "").await;
    fixture.write(0..200).await;
    healthy.await_values(0..200).await;
    fixture.await_shown("stuck", "health", "degraded").await;
    assert!(fixture.shown::<i64>("stuck", "lag_versions").await > Some(0));

    // SKIP gives up the backlog.
    fixture.run("DISABLE INTEGRATION stuck").await;
    fixture.await_event("stuck", "LC_EVENT", "event", "STOPPED").await;
    fixture.run("ALTER INTEGRATION stuck SKIP TO LATEST").await;
    hanging.answer(|_| OK);
    fixture.run("ENABLE INTEGRATION stuck").await;
    fixture.write(200..210).await;
    hanging.await_values(200..210).await;
    assert_eq!(hanging.values().first(), Some(&200));
}

#[tokio::test(flavor = "multi_thread")]
async fn template_values_are_encoded_and_a_missing_one_fails_only_its_row() {
    let (fixture, strict, lenient) = (Fixture::start().await, Receiver::start(), Receiver::start());
    for (name, receiver, keys) in
        [("strict", &strict, ""), ("lenient", &lenient, "'templateMissing' = 'empty'")]
    {
        fixture.run(&create_statement(name, &format!("{}/$[site]/x", receiver.url()), keys)).await;
    }
    fixture.run("INSERT INTO d.t0 VALUES (now, 0, NULL) (now + 1s, 1, 'a/b?c d')").await;
    strict.await_values([1]).await;
    lenient.await_values([0, 1]).await;
    let targets = |receiver: &Receiver| Vec::from_iter(receiver.requests().into_iter().map(|r| r.target));
    assert_eq!(targets(&strict), ["/hook/a%2Fb%3Fc%20d/x"]);
    assert_eq!(targets(&lenient), ["/hook//x", "/hook/a%2Fb%3Fc%20d/x"]);
    fixture.await_event("strict", "ERROR", "error", "0x7109").await;
    fixture.await_event("strict", "ERROR", "error", "site").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn https_needs_a_trusted_certificate_and_a_failed_handshake_affects_nobody_else() {
    let (fixture, receiver) = (Fixture::start().await, Receiver::closed());
    let [own, other] =
        [(); 2].map(|()| rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap());
    #[expect(deprecated, reason = "the server is built with ring")]
    let provider = ring::default_provider();
    let config = ServerConfig::builder_with_provider(provider.into())
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(vec![own.cert.der().clone()], own.signing_key.serialize_der().try_into().unwrap());
    receiver.open_tls(config.unwrap());
    let not_tls = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    for (name, address, ca) in [
        ("trusting", receiver.address(), &own),
        ("wary", receiver.address(), &other),
        ("garbled", not_tls.local_addr().unwrap(), &own),
    ] {
        let keys = format!("'credentials.caCert' = '{}', {RETRY_FOR_EVER}", ca.cert.pem());
        fixture.run(&create_statement(name, &format!("https://{address}/"), &keys)).await;
    }
    fixture.write(0..1).await;
    let (mut garbled, _) = tokio::task::spawn_blocking(move || not_tls.accept().unwrap()).await.unwrap();
    std::io::Write::write_all(&mut garbled, b"this is not a handshake").unwrap();
    fixture.await_event("garbled", "ERROR", "error", "corrupt message").await;
    fixture.await_event("wary", "ERROR", "error", "invalid peer certificate").await;
    fixture.write(1..100).await;
    fixture.await_count("trusting", "processed", 100).await;
    assert_eq!(receiver.values(), Vec::from_iter(0..100));
}

#[tokio::test(flavor = "multi_thread")]
async fn packs_hold_pack_max_messages_and_by_default_a_whole_batch() {
    let fixture = Fixture::start().await;
    let (small, large) = (Receiver::start(), Receiver::start());
    fixture.create("small", &small, "'batchSize' = 200, 'packMaxMessages' = 7").await;
    fixture.create("large", &large, "'batchSize' = 200").await;
    fixture.write(0..1000).await;
    for (name, receiver, expected) in [("small", small, 7), ("large", large, 200)] {
        fixture.await_count(name, "processed", 1000).await;
        fixture.await_count(name, "lag_versions", 0).await;
        let sizes = receiver.requests().into_iter().map(|request| request.body.as_array().unwrap().len());
        assert_eq!(sizes.max(), Some(expected));
    }
}

#[cfg(target_os = "linux")]
#[tokio::test(flavor = "multi_thread")]
async fn a_backlog_waits_in_the_wal_and_not_in_memory() {
    const WRITES: i64 = 200;
    let (fixture, receiver) = (Fixture::start().await, Receiver::start());
    fixture.run("CREATE DATABASE wide VGROUPS 1").await;
    fixture.run("CREATE TABLE wide.t (ts TIMESTAMP, v INT, pad VARCHAR(50000))").await;
    // The topic repeats the padding, so that 50 MB of writes are a backlog of 400 MB.
    let pads = String::from_iter((0..8).map(|n| format!(", pad AS p{n}")));
    fixture.run(&format!("CREATE TOPIC padded AS SELECT v{pads} FROM wide.t")).await;
    let pad = "x".repeat(50_000);
    for write in 0..WRITES {
        let row = |v| format!("({}, {v}, '{pad}')", 1_700_000_000_000 + v);
        fixture
            .run(&format!(
                "INSERT INTO wide.t VALUES {}",
                String::from_iter((write * 5..write * 5 + 5).map(row))
            ))
            .await;
    }
    let before = fixture.server.resident_bytes();
    receiver.answer(|_| Answer::Hang);
    let keys =
        format!("'requestMethod' = 'GET', 'from' = 'earliest', 'readTimeoutMs' = 300, {RETRY_FOR_EVER}");
    let create = create_statement("hook", &format!("{}/$[v]", receiver.url()), &keys);
    fixture.run(&create.replace("readings", "padded")).await;
    wait_for("three attempts", || async { receiver.requests().len() >= 3 }).await;
    let grown = fixture.server.resident_bytes().saturating_sub(before);
    assert!(grown < 300 << 20, "the server grew by {grown} bytes");
    assert!(fixture.shown::<i64>("hook", "lag_versions").await >= Some(WRITES));

    receiver.answer(|_| OK);
    fixture.await_count("hook", "lag_versions", 0).await;
    let mut targets = Vec::from_iter(receiver.accepted().into_iter().map(|request| request.target));
    targets.dedup();
    assert_eq!(targets, Vec::from_iter((0..WRITES * 5).map(|v| format!("/hook/{v}"))));
}
