use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use model::Code;
use model::rules::Message;
use serde_json::{Value, json};
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;

use super::{Subject, email, message};
use crate::Settings;
use crate::sink::email::testing::{converse, serve_plain};
use crate::sink::testing::{Authority, closed_address};

async fn start(mut configuration: Value) -> (TcpListener, Subject) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    configuration["useSystemSmtpSettings"] = false.into();
    configuration["smtpHost"] = "127.0.0.1".into();
    configuration["smtpPort"] = listener.local_addr().unwrap().port().into();
    configuration["timeout"] = 60_000.into();
    (listener, Subject::new("send email", &configuration))
}

#[tokio::test]
async fn the_system_server_gets_all_recipients_and_no_injected_header() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut settings = Settings::default();
    settings.smtp.host = "127.0.0.1".into();
    settings.smtp.port = listener.local_addr().unwrap().port();
    settings.smtp.from = "Alarms <alarms@example.com>".into();
    let node = Subject::build("send email", &json!({}), settings).unwrap();
    let data = json!({
        "from": null, "to": "a@example.com, B <b@example.com>", "bcc": "hidden@example.com", "html": true,
        "subject": "Hot\r\nX-Evil: 1", "body": "<b>51</b>", "images": {"logo": "data:image/png;base64,AAEC"},
    });
    let (_, transcript) = tokio::join!(node.succeed(message(&data)), serve_plain(&listener, "none"));
    let (envelope, content) = transcript.split_once("DATA\r\n").unwrap();
    for expected in ["FROM:<alarms@example.com>", "TO:<a@example.com>", "TO:<b@example.com>", "TO:<hidden@"] {
        assert!(envelope.contains(expected), "{expected}: {transcript}");
    }
    for expected in ["Subject: Hot", "text/html", "<b>51</b>", "Content-ID: <logo>", "14 Nov 2023", "QUIT"] {
        assert!(content.contains(expected), "{expected}: {transcript}");
    }
    assert!(!content.contains("hidden") && !content.contains("\nX-Evil"), "{transcript}");
}

/// Sends `data` from `a@example.com`.
async fn sent(configuration: Value, mut data: Value) -> (model::Result<rules::Output>, String) {
    let (listener, node) = start(configuration).await;
    data["from"] = "a@example.com".into();
    tokio::join!(node.process(message(&data)), serve_plain(&listener, "none"))
}

#[tokio::test]
async fn the_greeting_names_the_host() {
    let own = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
    let own = crate::address::host_name(own.trim()).map(|name| (json!({}), name.to_str().into_owned()));
    let configured = [("a.example.com", "a.example.com"), ("192.0.2.1", "[192.0.2.1]")]
        .map(|(name, expected)| (json!({"helloName": name}), expected.to_owned()));
    for (configuration, expected) in configured.into_iter().chain(own) {
        let (_, transcript) = sent(configuration, json!({"to": "b@example.com"})).await;
        assert!(transcript.starts_with(&format!("EHLO {expected}\r\n")), "{transcript}");
    }
}

#[tokio::test]
async fn an_unknown_recipient_or_an_empty_entry_does_not_stop_the_others() {
    let to = r#",unknown@example.com, , "Doe, J" <b@example.com>,"#;
    let (output, transcript) = sent(json!({}), json!({"to": to})).await;
    let Ok(rules::Output::Next(passed, _)) = output else { panic!("{output:?}") };
    assert_eq!(passed.metadata.get("rejectedRecipients"), Some("unknown@example.com"));
    assert!(transcript.contains("TO:<b@example.com>\r\nDATA"), "{transcript}");

    // Nobody gets it yet, so that a retry repeats nothing.
    let (output, transcript) = sent(json!({}), json!({"to": "b@example.com, later@example.com"})).await;
    assert!(output.unwrap_err().message().contains("450") && !transcript.contains("DATA"), "{transcript}");
}

#[tokio::test]
async fn no_line_is_too_long_and_the_subject_stays_text() {
    let to = Vec::from_iter((0..100).map(|n| format!("recipient{n}@example.com"))).join(",");
    for subject in ["x".repeat(1500), "aö".repeat(1500), "=?utf-8?q?a?=".to_owned()] {
        let data = json!({"to": to, "subject": subject, "body": "y".repeat(3000)});
        let (output, transcript) = sent(json!({}), data).await;
        output.unwrap();
        assert!(transcript.lines().all(|line| line.len() <= 998), "{transcript}");
        assert!(transcript.replace("\r\n ", " ").contains(&to.replace(',', ", ")), "{transcript}");
        let words = transcript
            .split_whitespace()
            .filter_map(|word| word.strip_prefix("=?utf-8?b?")?.strip_suffix("?="));
        let words = words.map(|word| String::from_utf8(STANDARD.decode(word).unwrap()).unwrap());
        assert_eq!(String::from_iter(words), subject);
    }
}

#[tokio::test]
async fn an_untrusted_server_gets_neither_the_login_nor_the_email() {
    let authority = Authority::new("ca");
    for (server, problem) in [
        (Authority::new("other").server("127.0.0.1", None), "no trusted CA"),
        (authority.server("mail.example", None), "not valid for name"),
    ] {
        let login =
            json!({"smtpProtocol": "smtps", "caCert": authority.pem(), "username": "u", "password": "p"});
        let (listener, node) = start(login).await;
        let (output, transcript) = tokio::join!(node.process(email()), async {
            let stream = listener.accept().await.unwrap().0;
            let mut stream = TlsAcceptor::from(Arc::new(server)).accept(stream).await.unwrap();
            stream.write_all(b"220 test\r\n").await.unwrap();
            converse(stream, false, "none").await
        });
        assert!(output.unwrap_err().message().contains(problem));
        assert!(transcript.lines().all(|line| line.starts_with("EHLO")), "{transcript}");
    }
}

#[tokio::test]
async fn both_kinds_of_tls_encrypt_the_login() {
    let authority = Authority::new("ca");
    let acceptor = TlsAcceptor::from(Arc::new(authority.server("127.0.0.1", None)));
    for protocol in ["smtp", "smtps"] {
        let login = json!({
            "smtpProtocol": protocol, "enableTls": true, "caCert": authority.pem(), "username": "u", "password": "p",
        });
        let (listener, node) = start(login).await;
        let (_, encrypted) = tokio::join!(node.succeed(email()), async {
            let mut stream = listener.accept().await.unwrap().0;
            if protocol == "smtp" {
                stream.write_all(b"220 test\r\n").await.unwrap();
                assert!(converse(&mut stream, true, "none").await.ends_with("STARTTLS\r\n"));
            }
            let mut stream = acceptor.accept(stream).await.unwrap();
            if protocol == "smtps" {
                stream.write_all(b"220 test\r\n").await.unwrap();
            }
            converse(stream, false, "none").await
        });
        assert!(encrypted.contains("AUTH PLAIN AHUAcA==") && encrypted.contains("Subject: s"), "{encrypted}");
    }
}

#[tokio::test]
async fn a_refusal_or_missing_starttls_fails_the_message() {
    for (configuration, refused, expected) in [
        (json!({}), "RCPT", "550"),
        (json!({"username": "u", "password": "p"}), "AUTH", "login was refused with status 550"),
        (json!({"enableTls": true, "caCert": Authority::new("ca").pem()}), "none", "STARTTLS"),
    ] {
        let (listener, node) = start(configuration).await;
        let (result, transcript) = tokio::join!(node.process(email()), serve_plain(&listener, refused));
        let error = result.unwrap_err();
        assert!(error.message().contains(expected) && !error.message().contains("AHUAcA"), "{error}");
        assert!(!transcript.contains("DATA"), "{transcript}");
    }
}

#[tokio::test]
async fn a_message_that_is_no_email_fails() {
    let node = Subject::new("send email", &super::configurations(closed_address().port())[3].1);
    for input in [
        Message { kind: "ALARM".into(), ..email() },
        message(&json!([1])),
        message(&json!({"to": "b@example.com"})),
        message(&json!({"from": "a@example.com", "to": " "})),
        message(&json!({"from": "a@example.com", "to": "b@example.com\r\nRCPT TO:<c@example.com>"})),
    ] {
        assert_eq!(node.process(input).await.unwrap_err().code(), Code::NodeFailed);
    }
    let unset = Subject::new("send email", &json!({}));
    assert!(unset.warnings[0].contains("executor.smtp.host"));
    assert_eq!(unset.process(email()).await.unwrap_err().code(), Code::InvalidConfig);
}
