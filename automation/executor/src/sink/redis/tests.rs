use std::collections::BTreeSet;

use model::Code;
use model::integration::SinkType;
use serde_json::json;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpListener;

use crate::Settings;
use crate::item::testing::reading;
use crate::sink::testing::{open_sink, sent};

const PROBE_REFUSED: &str = "-ERR The ID specified in XADD must be greater than 0-0\r\n";

/// Accepts one connection, and answers each of its requests with the next reply. The last one is repeated without end if
/// `floods`. Returns the requests.
async fn serve(listener: &TcpListener, replies: &[&str], floods: bool) -> Vec<String> {
    let (mut stream, _) = listener.accept().await.unwrap();
    let (mut requests, mut buffer) = (Vec::new(), [0; 4096]);
    for reply in replies {
        let length = stream.read(&mut buffer).await.unwrap();
        assert!(length > 0);
        requests.push(String::from_utf8_lossy(&buffer[..length]).into_owned());
        stream.write_all(reply.as_bytes()).await.ok();
    }
    while floods && stream.write_all(replies.last().unwrap().as_bytes()).await.is_ok() {}
    requests
}

#[tokio::test]
async fn a_broken_server_only_fails_the_connection() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let client = json!({"host": "127.0.0.1", "port": listener.local_addr().unwrap().port(), "stream": "s",
        "credentials": {"type": "basic", "password": "hunter2hunter2"}});
    let sink = open_sink(SinkType::Redis, &client, &Settings::default()).unwrap();
    let (nested, line) = ("*1\r\n".repeat(5000), "+".repeat(4096));
    for (reply, floods, text) in [
        ("HTTP/1.1 400 Bad Request\r\n\r\n", false, "not in the Redis protocol"),
        (&nested, false, "not in the Redis protocol"),
        (&line, true, "too long"),
        ("$9223372036854775807\r\n", true, "too long"),
        ("*9223372036854775807\r\n:1\r\n", false, "cause="),
        ("|-1\r\n", false, "cause="),
        (":1\r\n", false, "not one that Redis gives"),
        ("", false, "has ended"),
        ("-ERR unknown command 'AUTH', with args beginning with: 'hunter2\r\n", false, "unknown command"),
    ] {
        let replies = [reply];
        let (checked, _) = tokio::join!(sink.check(), serve(&listener, &replies, floods));
        let error = checked.unwrap_err();
        assert!(error.code() == Code::ConnectionCheck && error.message().contains(text), "{error}");
        assert!(!error.message().contains("hunter2"), "{error}");
    }
}

#[tokio::test]
async fn an_error_is_about_one_message_or_about_the_server() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    for (stream, error, is_outage) in [
        ("${table}", "WRONGTYPE wrong kind of value", false),
        ("${table}", "NOPERM this user has no permissions to access one of the keys", false),
        ("${table}", "NOPERM this user has no permissions to run the 'xadd' command", true),
        ("${table}", "OOM command not allowed", true),
        ("${table}", "MOVED 1 other:6379", true),
        ("s", "ERR the stream has exhausted the last possible ID", false),
        ("s", "WRONGTYPE wrong kind of value", true),
        ("s", "READONLY replica", true),
        ("s", "MISCONF errors writing to the AOF file", true),
    ] {
        let client =
            json!({"host": "127.0.0.1", "port": listener.local_addr().unwrap().port(), "stream": stream});
        let sink = open_sink(SinkType::Redis, &client, &Settings::default()).unwrap();
        let pack = format!("$3\r\n1-0\r\n-{error}\r\n$3\r\n1-1\r\n");
        let mut replies = vec!["+PONG\r\n", PROBE_REFUSED];
        replies.extend((stream == "s").then_some("+none\r\n"));
        replies.push(&pack);
        let items = vec![reading(None); 3];
        let (results, _) = tokio::join!(sent(&*sink, &items), serve(&listener, &replies, false));
        assert!(results[0].is_ok() && results[2].is_ok(), "{results:?}");
        assert!(results[1].as_ref().unwrap_err().message().contains(error), "{results:?}");
        assert_eq!(sink.disconnected().unwrap().borrow().is_some(), is_outage, "{error}");
    }
}

#[tokio::test]
async fn a_payload_template_replaces_the_envelope() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut client = json!({"host": "127.0.0.1", "port": listener.local_addr().unwrap().port(), "stream": "${table}",
        "payloadTemplate": "${table} $[site]"});
    let error = open_sink(SinkType::Redis, &client, &Settings::default()).err().unwrap();
    assert!(error.message().contains("payloadTemplate is not valid JSON"), "{error}");

    client["contentType"] = "text/plain".into();
    let sink = open_sink(SinkType::Redis, &client, &Settings::default()).unwrap();
    let (items, replies) = ([reading(Some("\"a"))], ["+PONG\r\n", PROBE_REFUSED, "$3\r\n1-0\r\n"]);
    let (results, requests) = tokio::join!(sent(&*sink, &items), serve(&listener, &replies, false));
    assert!(results[0].is_ok(), "{results:?}");
    assert!(requests[2].ends_with("data\r\n$5\r\nd1 \"a\r\n"), "{requests:?}");
}

#[tokio::test]
async fn no_error_depends_on_the_password() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    let (mut at_login, mut later) = (BTreeSet::new(), BTreeSet::new());
    for password in ["e", "password", "dataset", "hunter2"] {
        let client = json!({"host": "127.0.0.1", "port": port, "stream": "s",
            "credentials": {"type": "basic", "password": password}});
        let sink = open_sink(SinkType::Redis, &client, &Settings::default()).unwrap();
        let echo = format!("-WRONGPASS invalid password {password}\r\n");
        let loading = vec!["+OK\r\n", "-LOADING Redis is loading the dataset\r\n"];
        for (replies, errors) in [(vec![echo.as_str()], &mut at_login), (loading, &mut later)] {
            let (checked, _) = tokio::join!(sink.check(), serve(&listener, &replies, false));
            errors.insert(checked.unwrap_err().message().to_owned());
        }
    }
    for (errors, text) in [(at_login, "WRONGPASS"), (later, "loading the dataset")] {
        assert!(errors.len() == 1 && errors.iter().all(|error| error.contains(text)), "{errors:?}");
    }
}

#[tokio::test]
async fn a_channel_needs_no_discard_and_a_database_names_its_permission() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut client =
        json!({"host": "127.0.0.1", "port": listener.local_addr().unwrap().port(), "channel": "c"});
    let denied = "-NOPERM this user has no permissions to run the command\r\n";
    let allowed = vec![denied, "-ERR DISCARD without MULTI\r\n", "+OK\r\n", "+QUEUED\r\n", "+OK\r\n"];
    for replies in [vec![denied, denied], allowed] {
        let sink = open_sink(SinkType::Redis, &client, &Settings::default()).unwrap();
        let (checked, requests) = tokio::join!(sink.check(), serve(&listener, &replies, false));
        checked.unwrap();
        assert!(
            requests[1].contains("DISCARD") && requests.last().unwrap().contains("DISCARD"),
            "{requests:?}"
        );
    }

    client["database"] = 1.into();
    let (sink, replies) = (open_sink(SinkType::Redis, &client, &Settings::default()).unwrap(), [denied]);
    let (checked, _) = tokio::join!(sink.check(), serve(&listener, &replies, false));
    assert!(checked.unwrap_err().help().contains("+select"));
}
