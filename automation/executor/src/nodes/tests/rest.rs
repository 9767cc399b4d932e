use model::Code;
use model::rules::ChainLevel;
use rules::Output;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};

use super::{Subject, message};
use crate::sink::testing::{Authority, Receiver, encrypted_pem};

async fn start(target: &str, mut configuration: Value) -> (Receiver, Subject) {
    let receiver = Receiver::start(None).await;
    configuration["restEndpointUrlPattern"] = format!("http://127.0.0.1:{}{target}", receiver.port).into();
    (receiver, Subject::new("rest api call", &configuration))
}

/// The request that `data` causes.
async fn request(target: &str, configuration: Value, data: Value) -> http::Request<String> {
    let (mut receiver, node) = start(target, configuration).await;
    let (passed, request) =
        tokio::join!(node.succeed(message(&data)), async { receiver.next().await.answer(204, "") });
    assert_eq!(&*passed.data, "{}");
    request
}

#[tokio::test]
async fn values_are_encoded_in_the_url_and_the_headers() {
    let configuration = json!({
        "requestMethod": "DELETE",
        "headers": {"X-Note": "$[note]"},
        "queryParams": [{"key": "a b", "value": "x+${path}"}, {"key": "n", "value": "$[n]"}],
    });
    let data = json!({"note": "1\r\n2", "n": 5});
    let request = request("/d/${path}", configuration, data.clone()).await;
    assert_eq!(request.uri(), "/d/a%2Fb%20c?a%20b=x%2Ba%2Fb%20c&n=5");
    assert_eq!(request.headers()["x-note"], "1%0D%0A2");
    assert_eq!(request.headers()["content-type"], "application/json");
    assert_eq!((request.method().as_str(), request.body()), ("DELETE", &data.to_string()));
}

#[tokio::test]
async fn the_body_follows_the_configuration() {
    let quoting = json!({"s": "\", \"x\": \"\\", "n": 5});
    let template = json!({"requestBodyTemplate": r#"{"a": "\"$[s]", "b": $[s], "c": $[n], "d": $[*]}"#});
    let body: Value = request("/", template, quoting.clone()).await.body().parse().unwrap();
    assert_eq!(body, json!({"a": "\"\", \"x\": \"\\", "b": quoting["s"], "c": 5, "d": quoting}));
    for (configuration, expected) in [
        (json!({"parseToPlainText": true}), "a\"b"),
        (json!({"trimDoubleQuotes": true}), "a\"b"),
        (json!({"parseToPlainText": true, "requestBodyTemplate": "${path} ${none}"}), "a/b c ${none}"),
        (json!({"ignoreRequestBody": true}), ""),
        (json!({"requestMethod": "GET"}), ""),
    ] {
        assert_eq!(request("/", configuration, json!("a\"b")).await.body(), expected);
    }
}

#[tokio::test]
async fn an_empty_body_has_a_length_if_the_method_expects_one() {
    for (method, expected) in [("POST", Some("0")), ("PUT", Some("0")), ("PATCH", Some("0")), ("GET", None)] {
        let request =
            request("/", json!({"ignoreRequestBody": true, "requestMethod": method}), json!(1)).await;
        assert_eq!(request.headers().get("content-length").map(|value| value.to_str().unwrap()), expected);
    }
}

#[tokio::test]
async fn response_headers_keep_their_case_except_in_an_older_chain() {
    let long = "X-Long".repeat(2_000);
    let headers = format!("X-Auth-Token: t\r\nETag: a\r\netag: b\r\n{long}: 1\r\nConnection: close");
    for (framing, value, body) in [
        ("Content-Length", "2", "{}"),
        ("Content-Length", "0", ""),
        ("Transfer-Encoding", "chunked", "2\r\n{}\r\n0\r\n\r\n"),
    ] {
        for level in [ChainLevel::Current, ChainLevel::Legacy] {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let url = format!("http://{}/", listener.local_addr().unwrap());
            let configuration = json!({"restEndpointUrlPattern": url, "requestMethod": "GET"});
            let node = Subject::build_at(level, "rest api call", &configuration, crate::Settings::default())
                .unwrap();
            let answer = async {
                let mut client = BufReader::new(listener.accept().await.unwrap().0);
                while client.read_line(&mut String::new()).await.unwrap() > 2 {}
                let response = format!("HTTP/1.1 200 OK\r\n{headers}\r\n{framing}: {value}\r\n\r\n{body}");
                client.write_all(response.as_bytes()).await.unwrap();
            };
            let (passed, ()) = tokio::join!(node.succeed(message(&json!({}))), answer);
            for (name, value) in
                [("X-Auth-Token", "t"), ("ETag", r#"["a","b"]"#), (&long, "1"), (framing, value)]
            {
                let found = [name, &name.to_lowercase()].map(|key| passed.metadata.get(key));
                assert_eq!(
                    found,
                    if level == ChainLevel::Current { [Some(value), None] } else { [None, Some(value)] }
                );
            }
        }
    }
}

#[tokio::test]
async fn the_response_goes_on_and_a_refusal_hides_the_password() {
    let credentials = json!({"type": "basic", "username": "ann", "password": "hunter2"});
    let (mut receiver, node) = start("/", json!({"credentials": credentials})).await;
    let input = message(&json!({"v": 1}));
    let (passed, _) =
        tokio::join!(node.succeed(input.clone()), async { receiver.next().await.answer(201, "[1]") });
    let shown =
        ["status", "statusCode", "statusReason", "location"].map(|key| passed.metadata.get(key).unwrap());
    assert_eq!((&*passed.data, shown), ("[1]", ["CREATED", "201", "Created", "/moved"]));

    let (output, _) =
        tokio::join!(node.process(input.clone()), async { receiver.next().await.answer(404, "no hunter2") });
    let Ok(Output::Failure(failed, error)) = output else { panic!("{output:?}") };
    assert_eq!((&failed.data, failed.metadata.get("error_body")), (&input.data, Some("no ***")));
    assert_eq!(failed.metadata.get("status"), Some("NOT_FOUND"));
    assert!(error.message().contains("status=404 body=***"), "{error}");

    // A gap inside a word would spell the password.
    let (output, _) =
        tokio::join!(node.process(input.clone()), async { receiver.next().await.answer(404, "no hunter2s") });
    let Ok(Output::Failure(failed, _)) = output else { panic!("{output:?}") };
    assert_eq!(failed.metadata.get("error_body"), Some("***"));
}

#[tokio::test]
async fn nothing_is_sent_for_an_unusable_template() {
    for (target, configuration) in [
        ("/$[none]", json!({})),
        ("/$[dots]/x", json!({})),
        ("/", json!({"requestBodyTemplate": "{$[dots]"})),
    ] {
        let (receiver, node) = start(target, configuration).await;
        let error = node.process(message(&json!({"dots": ".."}))).await.unwrap_err();
        assert_eq!((error.code(), receiver.connections()), (Code::TemplateField, 0));
    }
}

#[tokio::test]
async fn a_client_certificate_passes_through_a_proxy() {
    let authority = Authority::new("ca");
    let mut receiver = Receiver::start(Some(authority.server("127.0.0.1", Some(&authority)))).await;
    let (proxy, target) =
        (TcpListener::bind("127.0.0.1:0").await.unwrap(), format!("127.0.0.1:{}", receiver.port));
    let (certificate, key) = authority.issue("client");
    let node = Subject::new(
        "rest api call",
        &json!({
            "restEndpointUrlPattern": format!("https://{target}/"),
            "credentials": {
                "type": "cert.PEM", "caCert": authority.pem(), "caCertFileName": "ca.pem", "cert": certificate.pem(),
                "privateKey": encrypted_pem(&key, "hush", |_| {}), "password": "hush",
            },
            "enableProxy": true, "proxyHost": "127.0.0.1", "proxyPort": proxy.local_addr().unwrap().port(),
            "proxyUser": "u", "proxyPassword": "p",
        }),
    );
    assert_eq!(node.warnings, [""; 0]);
    let relay = tokio::spawn(async move {
        let (mut client, mut head) = (BufReader::new(proxy.accept().await.unwrap().0), String::new());
        while client.read_line(&mut head).await.unwrap() > 2 {}
        assert!(head.starts_with(&format!("CONNECT {target} ")) && head.contains("Basic dTpw"), "{head}");
        client.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await.unwrap();
        drop(
            tokio::io::copy_bidirectional(&mut client, &mut TcpStream::connect(target).await.unwrap()).await,
        );
    });
    let called = async {
        tokio::join!(node.succeed(message(&json!(1))), async { receiver.next().await.answer(200, "2") })
    };
    assert_eq!(&*called.await.0.data, "2");
    relay.abort();
}
