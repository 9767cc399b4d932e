use http::Request;
use http::header::{AUTHORIZATION, CONTENT_TYPE};
use model::integration::{SecretJson, SinkType};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpListener;

use super::*;
use crate::Settings;
use crate::config::{Config, Input};
use crate::item::testing::{published, reading};
use crate::sink::SinkConfig;
use crate::sink::testing::{Authority, Receiver, closed_address, encrypted_pem, open_sink};

fn sink_with(url: &str, mut client: Value, settings: &Settings) -> HttpSink {
    client["restEndpointUrl"] = url.into();
    let text = json!({"clientConfiguration": client, "metadata": {"line": "7"}}).to_string();
    let config = Config::parse(SinkType::Http, &SecretJson(text), Input::default(), settings).unwrap();
    let (SinkConfig::Http(http), metadata) = (&config.sink, &config.metadata) else { panic!("not HTTP") };
    let context = OpenContext::for_test("hook", settings, metadata);
    HttpSink::open(http, &context).unwrap()
}

fn sink(url: &str, client: Value) -> HttpSink {
    sink_with(url, client, &Settings::default())
}

async fn start(target: &str, client: Value) -> (Receiver, HttpSink) {
    let receiver = Receiver::start(None).await;
    let sink = sink(&format!("http://127.0.0.1:{}{target}", receiver.port), client);
    (receiver, sink)
}

async fn send(sink: &HttpSink, site: Option<&str>) -> Result<()> {
    send_all(sink, vec![reading(site)]).await.remove(0)
}

async fn send_all(sink: &HttpSink, items: Vec<Item>) -> Vec<Result<()>> {
    let results = Results::new(items.len());
    sink.send(&items, &results).await;
    results.take().map(Option::unwrap).collect()
}

/// Answers the request that `call` makes.
async fn answered<T: std::fmt::Debug>(
    receiver: &mut Receiver,
    call: impl Future<Output = T>,
    (status, body): (u16, &str),
) -> (T, Request<String>) {
    let mut call = std::pin::pin!(call);
    let request = tokio::select! {
        received = receiver.next() => received.answer(status, body),
        result = &mut call => panic!("no request arrived: {result:?}"),
    };
    (call.await, request)
}

async fn delivered(receiver: &mut Receiver, sink: &HttpSink, site: Option<&str>) -> Request<String> {
    let (result, request) = answered(receiver, send(sink, site), (200, "ok")).await;
    result.unwrap();
    request
}

#[track_caller]
fn assert_fails<T: std::fmt::Debug>(result: Result<T>, code: Code, expected: &str) {
    let error = result.unwrap_err();
    assert!(error.code() == code && error.to_string().contains(expected), "{error}; expected {expected}");
}

#[tokio::test]
async fn a_row_is_posted_in_an_envelope() {
    let (mut receiver, sink) = start("?zone=A B", json!({})).await;
    let request = delivered(&mut receiver, &sink, Some("a")).await;
    assert_eq!((request.method(), request.uri().to_string()), (&Method::POST, "/?zone=A%20B".into()));
    assert_eq!(request.headers()[CONTENT_TYPE], "application/json");
    let body: Value = request.body().parse().unwrap();
    assert_eq!(body["row"], json!({"ts": 1000, "site": "a"}));
    assert_eq!(body["metadata"], json!({"line": "7", "integrationName": "hook"}));
}

#[tokio::test]
async fn only_a_status_about_the_message_refuses_it_for_good() {
    for (target, gives_up_refused, status, expected) in [
        ("/", true, 400, true),
        ("/", true, 413, true),
        ("/", true, 401, false),
        ("/", true, 404, false),
        ("/$[site]", true, 404, true),
        ("/${line}", true, 404, false),
        ("/", false, 302, true),
        ("/", false, 303, true),
        ("/", true, 307, false),
        ("/", true, 429, false),
        ("/", true, 500, false),
        ("/", false, 400, false),
    ] {
        let (mut receiver, mut sink) = start(target, json!({})).await;
        sink.config.gives_up_refused = gives_up_refused;
        let (items, results) = ([reading(Some("a"))], Results::new(1));
        answered(&mut receiver, sink.send(&items, &results), (status, "")).await;
        assert_eq!(results.is_refused(), expected, "{target} {status}");
    }
}

#[tokio::test]
async fn a_batch_is_an_array_and_get_has_no_body() {
    let client = json!({"batchSize": 5, "sendOnlyMsgPayload": true, "requestMethod": "PUT"});
    let (mut receiver, sink) = start("/", client).await;
    let batch = send_all(&sink, vec![reading(Some("a")), reading(None)]);
    let (_, request) = answered(&mut receiver, batch, (204, "")).await;
    assert_eq!(request.body(), r#"[{"ts":1000,"site":"a"},{"ts":1000,"site":null}]"#);
    assert_eq!(delivered(&mut receiver, &sink, None).await.body(), r#"[{"ts":1000,"site":null}]"#);

    let (mut receiver, sink) = start("/", json!({"requestMethod": "GET"})).await;
    let request = delivered(&mut receiver, &sink, None).await;
    assert_eq!((request.method(), request.body().as_str()), (&Method::GET, ""));
}

#[tokio::test]
async fn a_payload_that_does_not_parse_fails_only_itself_in_a_batch() {
    let client = json!({"batchSize": 5, "sendOnlyMsgPayload": true, "payloadContentType": "JSON",
        "sendBinaryOnParseFailure": false});
    let (mut receiver, sink) = start("/", client).await;
    let item =
        |payload: &str| published(&model::mqtt::Message { payload: payload.into(), ..Default::default() });
    assert_fails(send_all(&sink, vec![item("{")]).await.remove(0), Code::PayloadFormat, "expected=JSON");
    assert_eq!(receiver.connections(), 0);
    let batch = send_all(&sink, ["1", "{", "[2]", ""].map(item).into());
    let (results, request) = answered(&mut receiver, batch, (200, "")).await;
    assert_eq!(request.body(), "[1,[2]]");
    assert_eq!(Vec::from_iter(results.iter().map(Result::is_ok)), [true, false, true, false]);
}

#[tokio::test]
async fn values_are_encoded_for_the_path_the_query_and_headers() {
    let client = json!({"headers": {"X-Site": "${line}/$[site]"}});
    let (mut receiver, sink) = start("/${table}/$[site]?s=$[site]", client).await;
    let request = delivered(&mut receiver, &sink, Some("a/b?c&d=#%ö\r\n")).await;
    let encoded = "a%2Fb%3Fc%26d%3D%23%25%C3%B6%0D%0A";
    assert_eq!(request.uri().to_string(), format!("/d1/{encoded}?s={encoded}"));
    assert_eq!(request.headers()["x-site"], "7/a/b?c&d=#%25%C3%B6%0D%0A");
}

#[tokio::test]
async fn a_message_that_does_not_fit_the_template_is_not_sent() {
    let (receiver, sink) = start("/a/$[site]/b", json!({})).await;
    assert_fails(
        send(&sink, None).await,
        Code::TemplateField,
        "integration=hook template=restEndpointUrl field=$[site]",
    );
    assert_fails(send(&sink, Some("..")).await, Code::TemplateField, "path segment");
    assert_eq!(receiver.connections(), 0);

    let (mut receiver, sink) = start("/a/$[site]/b", json!({"templateMissing": "empty"})).await;
    assert_eq!(delivered(&mut receiver, &sink, None).await.uri(), "/a//b");
}

#[tokio::test]
async fn credentials_are_sent_and_never_quoted() {
    let mut receiver = Receiver::start(None).await;
    let address = format!("127.0.0.1:{}", receiver.port);
    let basic = "Basic YW5uOnBAc3M=";
    for (user, client, expected) in [
        ("", json!({"credentials": {"type": "basic", "username": "ann", "password": "p@ss"}}), basic),
        ("ann:p%40ss@", json!({}), basic),
        ("", json!({"credentials": {"type": "bearer", "token": "p@ss"}}), "Bearer p@ss"),
        ("", json!({"headers": {"Authorization": "Token p@ss"}}), "Token p@ss"),
    ] {
        let sink = sink(&format!("http://{user}{address}/private?key=private"), client);
        let echo = format!("got {expected} p@ss");
        let (result, request) = answered(&mut receiver, send(&sink, None), (401, &echo)).await;
        assert_eq!(request.headers()[AUTHORIZATION], expected);
        assert_eq!(request.headers()["host"], address);
        let error = result.unwrap_err().to_string();
        assert!(error.contains(&format!("address={address} status=401 body=***")), "{error}");
        assert!(["p@ss", "YW5u", "private"].iter().all(|secret| !error.contains(secret)), "{error}");
    }
}

#[tokio::test]
async fn only_a_long_secret_is_masked_in_place() {
    let long = "0123456789abcdef0123456789abcdef";
    for (token, body, expected) in [
        ("e", "was refused", "***"),
        ("refused", "was refused", "***"),
        (long, &*format!("no {long}!"), "no ***!"),
    ] {
        let (mut receiver, sink) =
            start("/", json!({"credentials": {"type": "bearer", "token": token}})).await;
        let (result, _) = answered(&mut receiver, send(&sink, None), (401, body)).await;
        let error = result.unwrap_err();
        assert!(error.message().ends_with(&format!("body={expected}")), "{error}");
    }
}

#[tokio::test]
async fn a_2xx_response_of_any_size_is_a_delivery() {
    let (mut receiver, sink) = start("/", json!({"maxInMemoryBufferSizeInKb": 8})).await;
    let long = "ö".repeat(4097);
    answered(&mut receiver, send(&sink, None), (200, &long)).await.0.unwrap();
    let quoted = format!("status=500 body={};", "ö".repeat(2048));
    for (answer, expected) in
        [((500, long.as_str()), quoted.as_str()), ((307, ""), "redirects are not followed")]
    {
        assert_fails(
            answered(&mut receiver, send(&sink, None), answer).await.0,
            Code::DeliveryFailed,
            expected,
        );
    }
}

/// Answers one request with the bytes `response`, and keeps the connection open if `stalls`.
async fn answered_raw(target: &str, response: &str, stalls: bool) -> Result<()> {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let sink =
        sink(&format!("http://{}{target}", listener.local_addr().unwrap()), json!({"requestMethod": "GET"}));
    let answer = async {
        let (mut stream, mut request) = (listener.accept().await.unwrap().0, Vec::new());
        while !request.ends_with(b"\r\n\r\n") {
            request.push(stream.read_u8().await.unwrap());
        }
        stream.write_all(response.as_bytes()).await.unwrap();
        stalls.then_some(stream)
    };
    tokio::join!(send(&sink, None), answer).0
}

#[tokio::test]
async fn a_2xx_response_whose_body_breaks_off_or_stalls_is_a_delivery() {
    for stalls in [false, true] {
        answered_raw("/", "HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nok", stalls).await.unwrap();
    }
}

#[tokio::test]
async fn a_redirect_names_its_location_without_the_secrets_of_the_url() {
    let target = "/hooks/0123456789abcdef?key=hush";
    let response =
        format!("HTTP/1.1 302 Found\r\nLocation: https://a.example{target}\r\nContent-Length: 0\r\n\r\n");
    let error = answered_raw(target, &response, false).await.unwrap_err();
    assert!(error.message().ends_with("status=302 location=https://a.example/hooks/***"), "{error}");
}

#[tokio::test]
async fn a_listed_status_is_a_delivery() {
    for listed in [json!(302), json!("409, 302"), json!([302, 409]), json!("[302]")] {
        let (mut receiver, sink) = start("/", json!({"successStatuses": listed})).await;
        answered(&mut receiver, send(&sink, None), (302, "")).await.0.unwrap();
        answered(&mut receiver, sink.check(), (302, "")).await.0.unwrap();
        let unlisted = answered(&mut receiver, send(&sink, None), (303, "")).await.0;
        assert_fails(unlisted, Code::DeliveryFailed, "status=303 location=/moved");
    }
    for listed in [json!("3xx"), json!(100), json!(true)] {
        let client = json!({"restEndpointUrl": "http://127.0.0.1/", "successStatuses": listed});
        let opened = open_sink(SinkType::Http, &client, &Settings::default());
        assert_fails(opened.map(drop), Code::IntegrationConfig, "successStatuses must be");
    }
}

#[test]
fn notifications_share_a_request_only_if_it_does_not_name_their_database() {
    let settings = Settings::default();
    for (path, header, reads_alerts, expected) in
        [("${db}", "a", true, 1), ("a", "${db}", true, 1), ("a", "a", true, 10), ("${db}", "a", false, 10)]
    {
        let url = format!("http://127.0.0.1/{path}");
        let client = json!({"restEndpointUrl": url, "headers": {"X-Db": header}, "batchSize": 10});
        let text = SecretJson(json!({"clientConfiguration": client}).to_string());
        let input = Input { reads_alerts, ..Input::default() };
        let config = Config::parse(SinkType::Http, &text, input, &settings).unwrap();
        let sink = config.sink.open(&OpenContext::for_test("hook", &settings, &config.metadata)).unwrap();
        assert_eq!(sink.batching(), Batching::Requests(expected), "{path} {header}");
    }
}

#[tokio::test]
async fn only_a_request_on_a_reused_connection_is_repeated_when_it_closes() {
    let (mut receiver, sink) = start("/", json!({})).await;
    let (closed, ()) = tokio::join!(send(&sink, None), async { drop(receiver.next().await) });
    assert_fails(closed, Code::DeliveryFailed, "closed");
    assert_eq!(receiver.connections(), 1);

    delivered(&mut receiver, &sink, None).await;
    let (repeated, request) = tokio::join!(send(&sink, Some("a")), async {
        drop(receiver.next().await);
        receiver.next().await.answer(200, "")
    });
    repeated.unwrap();
    assert!(request.body().contains(r#""site":"a""#));
}

#[tokio::test]
async fn no_request_is_sent_before_retry_after() {
    let (mut receiver, sink) = start("/", json!({})).await;
    let (items, refused, held) = ([reading(None)], Results::new(1), Results::new(1));
    tokio::join!(sink.send(&items, &refused), async { receiver.next().await.throttle("600") });
    assert_fails(refused.take().next().flatten().unwrap(), Code::DeliveryFailed, "retry_after_ms=600000");
    sink.send(&items, &held).await;
    assert!(held.is_empty());

    tokio::time::pause();
    tokio::time::advance(std::time::Duration::from_mins(10)).await;
    tokio::time::resume();
    delivered(&mut receiver, &sink, None).await;
}

#[tokio::test]
async fn a_body_template_replaces_the_envelope() {
    let form = "application/x-www-form-urlencoded";
    for (client, content_type, expected) in [
        (json!({"requestBodyTemplate": r#"{"text":"${table}: $[site]"}"#}), JSON, r#"{"text":"d1: \"&"}"#),
        (
            json!({"requestBodyTemplate": "text=$[site]", "headers": {"Content-Type": form}}),
            form,
            "text=%22%26",
        ),
    ] {
        let (mut receiver, sink) = start("/", client).await;
        let request = delivered(&mut receiver, &sink, Some("\"&")).await;
        assert_eq!(request.headers()[CONTENT_TYPE], content_type);
        assert_eq!(request.body(), expected);
        assert_fails(
            send(&sink, None).await,
            Code::TemplateField,
            "template=requestBodyTemplate field=$[site]",
        );
    }
    for (mut client, expected) in [
        (json!({"batchSize": 2}), "batchSize must be 1"),
        (json!({"requestMethod": "GET"}), "GET has no body"),
        (json!({"headers": {"Content-Type": "$[site]"}}), "Content-Type cannot have placeholders"),
    ] {
        client["restEndpointUrl"] = "http://127.0.0.1/".into();
        client["requestBodyTemplate"] = "{}".into();
        let text = SecretJson(json!({"clientConfiguration": client}).to_string());
        let parsed = Config::parse(SinkType::Http, &text, Input::default(), &Settings::default());
        assert_fails(parsed.map(drop), Code::IntegrationConfig, expected);
    }
}

#[tokio::test]
async fn a_silent_server_runs_into_the_timeouts() {
    let (_receiver, unanswered) = start("/", json!({"readTimeoutMs": 20})).await;
    assert_fails(send(&unanswered, None).await, Code::DeliveryFailed, "no response within 20 ms");

    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let client = json!({"connectTimeoutMs": 50, "readTimeoutMs": 1, "credentials": {"caCert": Authority::new("ca").pem()}});
    let no_handshake = sink(&format!("https://{}/", listener.local_addr().unwrap()), client);
    assert_fails(send(&no_handshake, None).await, Code::DeliveryFailed, "no connection within 50 ms");
}

#[tokio::test]
async fn cancelling_closes_the_connection_and_frees_the_slot() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let sink =
        sink(&format!("http://{}/", listener.local_addr().unwrap()), json!({"maxParallelRequestsCount": 1}));
    let received = async {
        let mut stream = listener.accept().await.unwrap().0;
        stream.read_u8().await.unwrap();
        assert_eq!(sink.client.requests.available_permits(), 0);
        stream
    };
    let mut stream = tokio::select! {
        result = send(&sink, None) => panic!("{result:?}"),
        stream = received => stream,
    };
    stream.read_to_end(&mut Vec::new()).await.unwrap();
    assert_eq!(sink.client.requests.available_permits(), 1);
}

#[tokio::test]
async fn the_check_sends_head() {
    let (mut receiver, plain) =
        start("/hook", json!({"credentials": {"type": "bearer", "token": "t"}})).await;
    let (warnings, request) = answered(&mut receiver, plain.check(), (200, "")).await;
    assert_eq!((warnings.unwrap().len(), request.method()), (0, &Method::HEAD));
    assert_eq!(request.headers()[AUTHORIZATION], "Bearer t");
    for status in [404, 405, 501] {
        assert_eq!(answered(&mut receiver, plain.check(), (status, "")).await.0.unwrap().len(), 1);
    }
    for status in [302, 401, 500] {
        let result = answered(&mut receiver, plain.check(), (status, "")).await.0;
        assert_fails(result, Code::ConnectionCheck, &format!("status={status}"));
    }

    let (mut receiver, templated) = start("/${line}/$[site]", json!({})).await;
    let (warnings, request) = answered(&mut receiver, templated.check(), (404, "")).await;
    assert_eq!((warnings.unwrap().len(), request.uri().path()), (1, "/7/"));

    let address = closed_address();
    let result = sink(&format!("http://{address}/"), json!({})).check().await;
    assert_fails(result, Code::ConnectionCheck, &format!("address={address} cause=Connection refused"));
}

#[tokio::test]
async fn the_guard_refuses_loopback_by_address_and_by_name() {
    let mut receiver = Receiver::start(None).await;
    let mut strict = Settings::default();
    strict.integrations.allow_local_network_hosts = false;
    let tls = json!({"credentials": {"caCert": Authority::new("ca").pem()}});
    for host in ["127.0.0.1", "localhost", "2130706433", "[::1]", "[::ffff:127.0.0.1]"] {
        for (scheme, client) in [("http", json!({})), ("https", tls.clone())] {
            let sink = sink_with(&format!("{scheme}://{host}:{}/", receiver.port), client, &strict);
            assert_fails(send(&sink, None).await, Code::DeliveryFailed, "allow_local_network_hosts");
            assert_fails(sink.check().await, Code::ConnectionCheck, "allow_local_network_hosts");
        }
    }
    assert_eq!(receiver.connections(), 0);
    let allowed = sink(&format!("http://localhost:{}/", receiver.port), json!({}));
    delivered(&mut receiver, &allowed, None).await;
}

#[tokio::test]
async fn the_server_needs_a_certificate_of_the_ca_for_its_name() {
    let authority = Authority::new("ca");
    let mut receiver = Receiver::start(Some(authority.server("127.0.0.1", None))).await;
    let port = receiver.port;
    let trusting = |host: &str, authority: &Authority| {
        let indented = authority.pem().replace('\n', "\r\n  ");
        let credentials = json!({"type": "bearer", "token": "t", "caCert": indented});
        sink(&format!("https://{host}:{port}/"), json!({"credentials": credentials}))
    };
    delivered(&mut receiver, &trusting("127.0.0.1", &authority), None).await;
    assert_fails(
        trusting("127.0.0.1", &Authority::new("other")).check().await,
        Code::ConnectionCheck,
        "UnknownIssuer",
    );
    assert_fails(
        trusting("localhost", &authority).check().await,
        Code::ConnectionCheck,
        "not valid for name",
    );
}

#[tokio::test]
async fn a_client_certificate_is_presented_with_a_plain_or_encrypted_key() {
    let (servers, clients) = (Authority::new("servers"), Authority::new("clients"));
    let mut receiver = Receiver::start(Some(servers.server("127.0.0.1", Some(&clients)))).await;
    let url = format!("https://127.0.0.1:{}/", receiver.port);
    let presenting = |mut credentials: Value| {
        credentials["type"] = "cert.PEM".into();
        credentials["caCert"] = servers.pem().into();
        sink(&url, json!({"credentials": credentials}))
    };
    let (certificate, key) = clients.issue("client");
    for key in [key.serialize_pem(), encrypted_pem(&key, "password", |_| {})] {
        let sink = presenting(
            json!({"cert": certificate.pem(), "privateKey": key, "privateKeyPassword": "password"}),
        );
        delivered(&mut receiver, &sink, None).await;
    }
    // With TLS 1.3 the refusal comes after the handshake, as an alert or a closed connection.
    let (certificate, key) = servers.issue("client");
    for credentials in [json!({}), json!({"cert": certificate.pem(), "privateKey": key.serialize_pem()})] {
        assert_fails(send(&presenting(credentials), None).await, Code::DeliveryFailed, "cause=");
    }
}
