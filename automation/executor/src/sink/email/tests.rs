use model::integration::SinkType;
use serde_json::{Value, json};
use tokio::net::TcpListener;

use super::testing::serve_plain;
use super::*;
use crate::Settings;
use crate::item::testing::reading;
use crate::sink::testing::{closed_address, open_sink};

/// `keys` replace those of a valid configuration.
fn open(port: u16, keys: &Value, settings: &Settings) -> Result<Arc<dyn Sink>> {
    let mut client = json!({
        "host": "127.0.0.1", "port": port, "security": "none", "sender": "a@example.com", "recipients": "b@example.com",
    });
    client.as_object_mut().unwrap().extend(keys.as_object().unwrap().clone());
    open_sink(SinkType::Email, &client, settings)
}

async fn start(keys: &Value) -> (TcpListener, Arc<dyn Sink>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let sink = open(listener.local_addr().unwrap().port(), keys, &Settings::default()).unwrap();
    (listener, sink)
}

/// Sends a row for each site to a server that refuses the command `refused`. Also returns what the server got.
async fn send(keys: Value, sites: &[Option<&str>], refused: &str) -> (Results, String) {
    let (listener, sink) = start(&keys).await;
    let (items, results) =
        (Vec::from_iter(sites.iter().map(|site| reading(*site))), Results::new(sites.len()));
    let ((), transcript) = tokio::join!(sink.send(&items, &results), serve_plain(&listener, refused));
    (results, transcript)
}

fn delivered(results: &Results) -> Vec<bool> {
    results.take().map(|result| result.unwrap().is_ok()).collect()
}

#[tokio::test]
async fn a_message_that_does_not_fit_the_template_is_left_out_of_the_digest() {
    let keys = json!({"subjectTemplate": "${table} at $[site]"});
    let (results, transcript) = send(keys, &[None, Some("a"), Some("b")], "none").await;
    assert!(results.is_refused());
    assert_eq!(delivered(&results), [false, true, true]);
    let rows = "\r\n\r\n{\"ts\":1000,\"site\":\"a\"}\r\n{\"ts\":1000,\"site\":\"b\"}\r\n";
    assert!(
        transcript.contains("Subject: d1 at a (and 1 more)\r\n") && transcript.contains(rows),
        "{transcript}"
    );
}

#[tokio::test]
async fn a_value_adds_no_header_and_no_recipient() {
    let site = "a\r\nBcc: c@example.com\r\n\r\n.\r\nRCPT TO:<c@example.com>\n.\nDATA\r.\r\nend";
    let keys = json!({"subjectTemplate": "$[site]", "bodyTemplate": "$[site]"});
    let (results, transcript) = send(keys, &[Some(site)], "none").await;
    assert_eq!(delivered(&results), [true]);
    let (envelope, content) = transcript.split_once("DATA\r\n").unwrap();
    let (headers, body) = content.split_once("\r\n\r\n").unwrap();
    assert!(!envelope.contains("c@example") && !headers.contains("\nBcc"), "{transcript}");
    assert_eq!(body.split_once("\r\n.\r\n").unwrap().1, "QUIT\r\n", "{transcript}");
    assert!(!transcript.replace("\r\n", "").contains(['\r', '\n']), "{transcript:?}");
}

#[tokio::test]
async fn only_a_permanent_refusal_of_the_email_gives_it_up() {
    let login = json!({"credentials": {"type": "basic", "username": "ann", "password": "hush"}});
    for (keys, refused, status, is_given_up) in [
        (json!({"recipients": "unknown@example.com"}), "none", "550", true),
        (json!({}), "MAIL", "550", true),
        (json!({}), "DATA", "550", true),
        (json!({"recipients": "later@example.com"}), "none", "450", false),
        (json!({"sender": "stranger@example.com"}), "none", "530", false),
        (json!({}), "EHLO", "550", false),
        (login, "AUTH", "550", false),
    ] {
        let (results, _) = send(keys, &[None], refused).await;
        assert_eq!(results.is_refused(), is_given_up, "{refused} {status}");
        let error = results.take().next().flatten().unwrap().unwrap_err().to_string();
        assert!(error.contains(status) && !error.contains("PLAIN"), "{error}");
    }
}

#[tokio::test]
async fn a_recipient_who_misses_an_email_is_reported_once() {
    let (listener, sink) = start(&json!({"recipients": "unknown@example.com, b@example.com"})).await;
    let (warnings, transcript) = tokio::join!(sink.check(), serve_plain(&listener, "none"));
    assert_eq!(warnings.unwrap(), ["the mail server refuses the recipients unknown@example.com"]);
    assert!(!transcript.contains("DATA"), "{transcript}");

    let (items, results) = ([reading(None)], Results::new(1));
    tokio::join!(sink.send(&items, &results), serve_plain(&listener, "none"));
    assert_eq!(delivered(&results), [true]);
    let partition = PartitionId { topic: "t".to_owned(), vgroup: 1 };
    assert!(sink.take_loss(&partition).unwrap().message().contains("unknown@example.com"));
    assert!(sink.take_loss(&partition).is_none());
}

#[tokio::test]
async fn the_check_fails_without_starttls_or_a_permitted_address() {
    let (listener, sink) = start(&json!({"security": null, "credentials": {"caCert": ca()}})).await;
    let (checked, transcript) = tokio::join!(sink.check(), serve_plain(&listener, "none"));
    assert!(checked.unwrap_err().message().contains("STARTTLS") && !transcript.contains("MAIL"));

    let mut strict = Settings::default();
    strict.integrations.allow_local_network_hosts = false;
    let port = closed_address().port();
    let error = open(port, &json!({}), &strict).unwrap().check().await.unwrap_err();
    let expected =
        format!("{}: address=127.0.0.1:{port} cause=127.0.0.1 is a local", Code::ConnectionCheck.message());
    assert!(error.code() == Code::ConnectionCheck && error.message().starts_with(&expected), "{error}");
}

fn ca() -> String {
    crate::sink::testing::Authority::new("ca").pem()
}

#[test]
fn an_invalid_key_is_named() {
    for (keys, expected) in [
        (json!({"recipients": null}), "recipients is required"),
        (json!({"recipients": "${table}@example.com"}), "recipients cannot have placeholders"),
        (
            json!({"recipients": "b@example.com\r\nBcc: c@example.com"}),
            "recipients must be 1 to 100 valid addresses",
        ),
        (json!({"recipients": ","}), "recipients must be 1 to 100"),
        (json!({"sender": "a@example.com, b@example.com"}), "sender must be one address"),
        (json!({"credentials": {"type": "bearer", "token": "t"}}), "cannot be bearer"),
        (json!({"credentials": {"caCert": ca()}}), "security cannot be none"),
        (json!({"subjectTemplate": "${table"}), "subjectTemplate"),
    ] {
        let error = open(closed_address().port(), &keys, &Settings::default()).err().unwrap();
        assert!(error.code() == Code::IntegrationConfig && error.message().contains(expected), "{error}");
    }
}
