use model::Code;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};

use super::{Subject, message};
use crate::sink::testing::closed_address;

/// The first byte and the body of a packet below 128 bytes.
async fn packet(stream: &mut TcpStream) -> (u8, Vec<u8>) {
    let first = stream.read_u8().await.unwrap();
    let mut body = vec![0; stream.read_u8().await.unwrap().into()];
    stream.read_exact(&mut body).await.unwrap();
    (first, body)
}

/// Accepts a client, and returns its connection and its CONNECT.
async fn accept(broker: &TcpListener) -> (TcpStream, Vec<u8>) {
    let mut stream = broker.accept().await.unwrap().0;
    let connect = packet(&mut stream).await.1;
    stream.write_all(&[0x20, 2, 0, 0]).await.unwrap();
    (stream, connect)
}

/// Acknowledges a PUBLISH, and returns its first byte, its topic and its payload.
async fn acknowledge(stream: &mut TcpStream) -> (u8, String, String) {
    let (first, body) = packet(stream).await;
    let (topic, rest) = body[2..].split_at(body[1].into());
    stream.write_all(&[0x40, 2, rest[0], rest[1]]).await.unwrap();
    (first, String::from_utf8(topic.into()).unwrap(), String::from_utf8(rest[2..].into()).unwrap())
}

async fn mqtt(mut configuration: Value) -> (TcpListener, Subject) {
    let broker = TcpListener::bind("127.0.0.1:0").await.unwrap();
    configuration["host"] = "127.0.0.1".into();
    configuration["port"] = broker.local_addr().unwrap().port().into();
    (broker, Subject::new("mqtt", &configuration))
}

#[tokio::test]
async fn mqtt_fails_a_message_with_its_connection_and_connects_again() {
    let (broker, node) = mqtt(json!({
        "topicPattern": "out/${path}", "clientId": "c", "appendClientIdSuffix": true, "retainedMessage": true,
        "parseToPlainText": true,
    }))
    .await;
    assert!(node.warnings[0].contains("3.1.1 is used"), "{:?}", node.warnings);
    let (failed, ()) = tokio::join!(node.process(message(&json!("lost"))), async {
        let (mut stream, connect) = accept(&broker).await;
        assert!(connect.ends_with(b"c_e1"));
        packet(&mut stream).await;
    });
    assert_eq!(failed.unwrap_err().code(), Code::DeliveryFailed);
    let (_, (published, _stream)) = tokio::join!(node.succeed(message(&json!("next"))), async {
        let mut stream = accept(&broker).await.0;
        (acknowledge(&mut stream).await, stream)
    });
    assert_eq!(published, (0x33, "out/a%2Fb c".into(), "next".into()));
}

#[tokio::test]
async fn mqtt_keeps_the_order_of_concurrent_messages() {
    let (broker, node) = mqtt(json!({"topicPattern": "${path}"})).await;
    let sent = (0..20).map(|n| node.succeed(message(&json!(n))));
    let (_, _stream) = tokio::join!(futures::future::join_all(sent), async {
        let mut stream = accept(&broker).await.0;
        for n in 0..20 {
            assert_eq!(acknowledge(&mut stream).await, (0x32, "a/b c".into(), n.to_string()));
        }
        stream
    });
}

#[tokio::test]
async fn a_value_that_makes_an_invalid_topic_fails_the_message() {
    let kafka = json!({"bootstrapServers": closed_address().to_string(), "topicPattern": "$[topic]"});
    let (_broker, mqtt) = mqtt(json!({"topicPattern": "$[topic]"})).await;
    for node in [mqtt, Subject::new("kafka", &kafka)] {
        let error = node.process(message(&json!({"topic": "a/#"}))).await.unwrap_err();
        assert_eq!(error.code(), Code::TemplateField, "{error}");
    }
}
