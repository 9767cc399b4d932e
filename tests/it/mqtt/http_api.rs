//! ThingsBoard's HTTP device API, on a server without an MQTT listener.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;

use serde_json::{Value, json};

use crate::integrations::Fixture;
use crate::integrations::rest::{ROOT, http};

const TOKEN: &str = "pump-token";

async fn start(settings: &str) -> Fixture {
    let f = Fixture::start_with(&format!("mqtt.http_devices = 'on'\n{settings}")).await;
    f.run(&format!("CREATE MQTT DEVICE 'pump' TOKEN '{TOKEN}' INTO d.pumps")).await;
    f
}

/// Root's credentials go with every request, and must not count.
fn call(f: &Fixture, method: &str, path: &str, body: &str) -> (u16, String) {
    http(f.server.http_address(), ROOT, &format!("{method} /api/v1/{path}"), body)
}

/// The status for a POST that announces `bytes` and sends none.
fn status_before_body(f: &Fixture, token: &str, bytes: usize) -> String {
    let mut stream = TcpStream::connect(f.server.http_address()).unwrap();
    let head = format!("Host: localhost\r\nContent-Length: {bytes}\r\n\r\n");
    write!(stream, "POST /api/v1/{token}/telemetry HTTP/1.1\r\n{head}").unwrap();
    let mut line = [0; 12];
    stream.read_exact(&mut line).unwrap();
    String::from_utf8_lossy(&line[9..]).into_owned()
}

#[tokio::test]
async fn a_device_posts_telemetry_and_attributes_and_reads_them() {
    let f = start("mqtt.max_packet_bytes = 200").await;
    let post = |resource: &str, body: &str| call(&f, "POST", &format!("{TOKEN}/{resource}"), body);
    assert_eq!(post("telemetry", r#"{"ts": 1700000000000, "values": {"t": 1}}"#), (200, String::new()));
    assert_eq!(post("telemetry", "[{t:2}, 7]").0, 200);
    assert_eq!(post("attributes", r#"{"firmware": "v2", "board": "x"}"#).0, 200);
    assert_eq!(post("telemetry", r#"{"t": 3"#).0, 400);
    assert_eq!(status_before_body(&f, TOKEN, 201), "413");
    assert_eq!(status_before_body(&f, "wrong-token", 100), "401");
    assert_eq!(f.column::<f64>("SELECT t FROM d.pump ORDER BY ts", "t").await, [1.0, 2.0]);
    assert_eq!(f.column::<String>("SHOW REJECTED VALUES", "key").await.len(), 2);

    f.run("ALTER STABLE d.pumps ADD TAG shared_mode NCHAR(16)").await;
    f.run("ALTER TABLE d.pump SET TAG shared_mode = 'eco'").await;
    let get = |query: &str| {
        let (status, body) = call(&f, "GET", &format!("{TOKEN}/attributes{query}"), "");
        assert_eq!(status, 200, "{body}");
        body.parse::<Value>().unwrap()
    };
    let named = get("?clientKeys=firmware,other&sharedKeys=mode");
    assert_eq!(named, json!({"client": {"firmware": "v2"}, "shared": {"mode": "eco"}}));
    assert_eq!(get("")["client"]["board"], "x");

    for (method, path, status) in [
        ("POST", "wrong-token/telemetry", 401),
        ("GET", "root/attributes", 401),
        ("GET", "pump-token/telemetry", 405),
        ("GET", "pump-token/rpc", 404),
    ] {
        assert_eq!(call(&f, method, path, "").0, status, "{method} {path}");
    }
    let metrics = http(f.server.http_address(), ROOT, "GET /metrics", "").1;
    assert!(metrics.contains(r#"route="/api/v1",status="401""#), "{metrics}");
    for text in [metrics, f.server.log()] {
        assert!(!text.contains(TOKEN) && !text.contains("wrong-token"), "{text}");
    }
}

#[tokio::test]
async fn without_an_mqtt_listener_tokens_are_refused_by_default() {
    let f = Fixture::start_with("").await;
    f.run(&format!("CREATE MQTT DEVICE 'pump' TOKEN '{TOKEN}' INTO d.pumps")).await;
    for (method, path) in [
        ("POST", "pump-token/telemetry"),
        ("POST", "wrong-token/attributes"),
        ("GET", "pump-token/attributes"),
    ] {
        let (status, body) = call(&f, method, path, "");
        assert_eq!(status, 403, "{body}");
        assert!(body.contains("listeners are off") && body.contains("http_devices = 'on'"), "{body}");
    }
}

#[tokio::test]
async fn requests_enter_the_queue_within_the_rate_of_their_device() {
    let f = start("mqtt.ingest = 'queue'\nmqtt.client_rate = '2:86400'").await;
    f.run("ALTER QUEUE Main SET ('partitions' = 1, 'packProcessingTimeout' = 60000)").await;
    for body in ["{t:1}", "{t:2}"] {
        assert_eq!(call(&f, "POST", "pump-token/telemetry", body).0, 200);
    }
    assert_eq!(call(&f, "GET", "pump-token/attributes", "").0, 429);
    f.await_queue("Main", "successful", 2).await;
    assert_eq!(f.column::<f64>("SELECT t FROM d.pump ORDER BY ts", "t").await, [1.0, 2.0]);
}
