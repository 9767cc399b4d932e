use std::sync::Arc;

use model::Code;
use model::rules::Message;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt as _, AsyncRead, AsyncWrite, AsyncWriteExt as _, BufReader};
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;

use super::{Subject, email, message};
use crate::Settings;
use crate::sink::testing::{Authority, closed_address};

/// Answers until QUIT, STARTTLS or the end, and returns what the client has sent. Lines that start with `refused` get 550.
async fn converse(stream: impl AsyncRead + AsyncWrite + Unpin, has_starttls: bool, refused: &str) -> String {
    let (mut stream, mut transcript, mut is_data) = (BufReader::new(stream), String::new(), false);
    loop {
        let mut line = String::new();
        if stream.read_line(&mut line).await.unwrap_or(0) == 0 {
            return transcript;
        }
        transcript.push_str(&line);
        is_data &= line != ".\r\n";
        let reply = match line.get(..4).unwrap_or_default() {
            _ if is_data => continue,
            command if command == refused => format!("550 no {line}"),
            "EHLO" if has_starttls => "250-test\r\n250 STARTTLS\r\n".into(),
            "EHLO" => "250-test\r\n250 AUTH PLAIN\r\n".into(),
            "DATA" => "354 go\r\n".into(),
            "AUTH" => "235 ok\r\n".into(),
            "STAR" => "220 go\r\n".into(),
            _ => "250 ok\r\n".into(),
        };
        is_data = line == "DATA\r\n";
        stream.write_all(reply.as_bytes()).await.unwrap();
        stream.flush().await.unwrap();
        if line == "QUIT\r\n" || line == "STARTTLS\r\n" {
            return transcript;
        }
    }
}

async fn serve_plain(listener: &TcpListener, refused: &str) -> String {
    let mut stream = listener.accept().await.unwrap().0;
    stream.write_all(b"220 test\r\n").await.unwrap();
    converse(stream, false, refused).await
}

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
