//! Many clients that stop sending or reading, on each port but MQTT's.

use std::time::Duration;

use client::Connection;
use futures::FutureExt as _;
use proto::v1;
use proto::v1::session_client::SessionClient;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tonic::transport::Channel;

use crate::gateway::kafka_wire::raw::Out;
use crate::mqtt::metric;
use crate::support::{ByHand, PATIENCE, Server, connect, number, query, send, wait_for};

const MIB: usize = 1 << 20;
/// A quarter of `memory_bytes`.
const BUDGET_BYTES: usize = 32 * MIB;
/// Of 60,000 bytes each.
const ROWS_PER_WRITE: usize = 16;
const CREDENTIALS: &str = "Basic cm9vdDp0YW9zZGF0YQ==";
const PING: &str = "/tidemark.v1.Session/Ping";
const REASON: &str = "the memory for clients is full";

/// What a client sends. It awaits the start of an answer between two steps.
type Steps = Vec<Vec<u8>>;

/// A server whose topic `t` has `writes` messages of almost 1 MiB.
async fn start(writes: usize) -> (Server, Connection) {
    let (memory, any) = ((4 * BUDGET_BYTES).to_string(), "127.0.0.1:0");
    let server = Server::start_with(&["--memory-bytes", &memory, "--postgres", any, "--kafka", any]);
    server.sql(
        "CREATE DATABASE d VGROUPS 1 KEEP 36500; CREATE TABLE d.w (ts TIMESTAMP, v VARCHAR(60000)); \
         CREATE TOPIC t AS DATABASE d",
    );
    let connection = connect(&server).await;
    for write in 0..writes {
        insert(&connection, write).await;
    }
    (server, connection)
}

async fn insert(connection: &Connection, write: usize) {
    let first = 1_700_000_000_000 + write * ROWS_PER_WRITE;
    let rows = (first..first + ROWS_PER_WRITE).map(|time| format!("({time}, '{}')", "w".repeat(60_000)));
    query(connection, &format!("INSERT INTO d.w VALUES {}", rows.collect::<String>())).await;
}

/// The server may close the connection at any step.
async fn take_steps(address: String, steps: Steps) -> TcpStream {
    let mut socket = TcpStream::connect(address).await.unwrap();
    for (index, step) in steps.iter().enumerate() {
        let is_open = index == 0 || socket.read(&mut [0; 4_096]).await.is_ok_and(|count| count > 0);
        if !is_open || socket.write_all(step).await.is_err() {
            break;
        }
    }
    socket
}

/// What the server still sends, once it has closed the connection.
async fn last_words(mut socket: TcpStream) -> String {
    let mut words = Vec::new();
    let _ = socket.read_to_end(&mut words).await;
    String::from_utf8_lossy(&words).into_owned()
}

fn http2_frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    [&(payload.len() as u32).to_be_bytes()[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat()
}

/// A client of the `Session` service, and the `authorization` header of a new session.
async fn log_in(server: &Server) -> (SessionClient<Channel>, String) {
    let channel = Channel::from_shared(format!("http://{}", server.address())).unwrap();
    let mut client = SessionClient::new(channel.connect().await.unwrap());
    let login = v1::LoginRequest { user: "root".into(), password: "taosdata".into(), replicates: false };
    let token = client.login(login).await.unwrap().into_inner().token;
    (client, format!("Bearer {token}"))
}

/// A call whose message of 1 MiB lacks its last bytes.
fn grpc_upload(path: &str, authorization: &str) -> Steps {
    let (data, headers, settings, ping, ack) = (0, 1, 4, 6, 1);
    let fields = [
        (":method", "POST"),
        (":scheme", "http"),
        (":authority", "localhost"),
        (":path", path),
        ("content-type", "application/grpc"),
        ("authorization", authorization),
    ];
    let literals = fields.map(|(name, value)| {
        [&[0, name.len() as u8][..], name.as_bytes(), &[value.len() as u8], value.as_bytes()].concat()
    });
    let mut message = Out::new().i8(0).i32(MIB as i32).0;
    message.resize(MIB, 0);
    let mut call = http2_frame(headers, 4, 1, &literals.concat());
    call.extend(message.chunks(512 << 10).flat_map(|chunk| http2_frame(data, 0, 1, chunk)));
    vec![
        [b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec(), http2_frame(settings, 0, 0, &[])].concat(),
        // After this, the server has opened its windows.
        [http2_frame(settings, ack, 0, &[]), http2_frame(ping, 0, 0, &[0; 8])].concat(),
        call,
    ]
}

fn http_request(declared: usize, body: &[u8]) -> Steps {
    let head = format!(
        "POST /rest/sql HTTP/1.1\r\nHost: localhost\r\nAuthorization: {CREDENTIALS}\r\nContent-Length: {declared}\r\n\r\n"
    );
    vec![[head.as_bytes(), body].concat()]
}

fn websocket_handshake(path: &str) -> Vec<u8> {
    format!(
        "GET {path} HTTP/1.1\r\nHost: localhost\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\
         Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n"
    )
    .into_bytes()
}

/// A text frame with a mask of zeros.
fn websocket_request(action: &str, args: serde_json::Value) -> Vec<u8> {
    let text = serde_json::json!({ "action": action, "args": args }).to_string();
    // The padding makes two bytes the shortest form of the length.
    Out::new().raw(&[0x81, 0xfe]).i16(256).i32(0).raw(format!("{text:256}").as_bytes()).0
}

/// A consumer that polls once.
fn websocket_consumer(id: usize) -> Steps {
    let subscribe = serde_json::json!({
        "user": "root", "password": "taosdata", "group_id": format!("g{id}"), "offset_rest": "earliest", "topics": ["t"],
    });
    vec![
        websocket_handshake("/rest/tmq"),
        websocket_request("subscribe", subscribe),
        websocket_request("poll", serde_json::json!({ "blocking_time": 60_000 })),
    ]
}

fn websocket_upload() -> Steps {
    vec![
        websocket_handshake("/ws"),
        websocket_request("conn", serde_json::json!({ "user": "root", "password": "taosdata" })),
        Out::new().raw(&[0x81, 0xff]).i64(MIB as i64).i32(0).raw(&vec![b' '; MIB - 1]).0,
    ]
}

fn postgres_query(declared: usize, text: &[u8]) -> Steps {
    let parameters = b"user\0root\0database\0d\0\0";
    vec![
        Out::new().i32(8 + parameters.len() as i32).i32(3 << 16).raw(parameters).0,
        Out::new().raw(b"p").i32(13).raw(b"taosdata\0").0,
        Out::new().raw(b"Q").i32(4 + declared as i32).raw(text).0,
    ]
}

fn kafka_upload() -> Steps {
    let head = |key, version| Out::new().i16(key).i16(version).i32(1).string("stalled");
    vec![
        Out::new().bytes(&head(17, 1).string("PLAIN").0).0,
        Out::new().bytes(&head(36, 1).bytes(b"\0root\0taosdata").0).0,
        Out::new().i32(MIB as i32).raw(&head(0, 3).0).raw(&vec![0; MIB - 100]).0,
    ]
}

/// Grants credit, and never reads.
async fn grpc_consumer(mut consumer: ByHand) {
    consumer.subscribe(&["t"]).await.unwrap();
    let (vgroup, held) = consumer.assigned(1).await.pop_first().unwrap();
    let (requests, _unread) = consumer.consume().await;
    let (topic, epoch, reset) = (held.topic, held.epoch, v1::ResetPolicy::Earliest.into());
    let start = v1::ConsumeStart { topic, vgroup, epoch, reset, ..v1::ConsumeStart::default() };
    send(&requests, v1::consume_request::Action::Start(start)).await;
    std::future::pending::<()>().await;
}

fn used_bytes(server: &Server) -> usize {
    metric(server, "client_memory_bytes") as usize
}

/// Waits until the server has closed one of `clients`, and returns the highest gauge and its last words.
async fn peak_until_closed(server: &Server, clients: &mut JoinSet<String>) -> (usize, String) {
    let mut peak = 0;
    let closed = async {
        loop {
            peak = peak.max(used_bytes(server));
            tokio::select! {
                words = clients.join_next() => return words.unwrap().unwrap(),
                () = sleep(Duration::from_millis(200)) => {}
            }
        }
    };
    let words = timeout(PATIENCE, closed).await.expect("a stalled client is closed");
    (peak.max(used_bytes(server)), words)
}

#[tokio::test(flavor = "multi_thread")]
async fn stalled_uploads_and_consumers_are_closed_with_a_reason_and_others_are_served() {
    const WRITES: usize = 11;
    let (server, healthy) = start(WRITES).await;

    // A stranger cannot hold a reservation.
    let ((mut stranger, token), large) = (log_in(&server).await, "x".repeat(100_000));
    let login = v1::LoginRequest { user: "root".into(), password: large.clone(), replicates: false };
    assert_eq!(stranger.login(login).await.unwrap_err().code(), tonic::Code::OutOfRange);
    let ping = v1::PingRequest { payload: large.into_bytes().into(), probe: false };
    let refusal = stranger.ping(ping).await.unwrap_err();
    assert_eq!(proto::status::from_status(&refusal).code(), client::Code::AuthFailure);

    let upload = grpc_upload(PING, &token);
    let mut clients = JoinSet::from_iter(
        (0..40).map(|_| take_steps(server.address().into(), upload.clone()).then(last_words)),
    );
    let (peak, words) = peak_until_closed(&server, &mut clients).await;
    assert!(words.contains(REASON), "{words:?}");
    assert!((MIB..=BUDGET_BYTES).contains(&peak), "{peak}");
    insert(&healthy, WRITES).await;
    clients.shutdown().await;
    wait_for("the memory of the uploads", || async { used_bytes(&server) == 0 }).await;

    // The whole backlog fits one message. Consumers that start while the budget is full get a small one.
    let mut peak = 0;
    for id in 0..16 {
        // The empty step awaits the answer to the poll.
        let steps = [websocket_consumer(id), vec![Vec::new()]].concat();
        clients.spawn(last_words(take_steps(server.http_address().into(), steps).await));
        peak = peak.max(used_bytes(&server));
    }
    assert!((BUDGET_BYTES..4 * BUDGET_BYTES).contains(&peak), "{peak}");
    let (_, words) = peak_until_closed(&server, &mut clients).await;
    assert!(!words.contains(REASON), "connectors take a close frame for an error: {words:?}");
    server.await_log(REASON);
    assert_eq!(number(&healthy, "SELECT COUNT(*) FROM d.w").await, ((WRITES + 1) * ROWS_PER_WRITE) as i64);
    clients.shutdown().await;
    wait_for("the memory of the consumers", || async { used_bytes(&server) == 0 }).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "extended suite: takes minutes"]
async fn extended_stalled_clients_of_each_listener_take_bounded_memory() {
    /// The budgets, what readers take until they count as stalled, buffers of connections, and the allocator.
    const GROWTH_BYTES_MAX: u64 = 400 << 20;
    const WRITES: usize = 16;
    const SELECT: &[u8] = b"SELECT * FROM d.w";
    // How many clients come, and the milliseconds between them.
    let (senders, readers) = ((800, 5), (300, 100));
    let text = vec![b' '; MIB - 1];
    let (select, upload) = ([SELECT, b"\0"].concat(), "/arrow.flight.protocol.FlightService/DoPut");
    let mut failures = Vec::new();
    for (listener, load, (count, pause_ms)) in [
        ("grpc", "uploads", senders),
        ("grpc", "consumers", readers),
        ("flight", "uploads", senders),
        ("http", "uploads", senders),
        ("http", "results", readers),
        ("websocket", "uploads", senders),
        ("websocket", "consumers", readers),
        ("postgres", "uploads", senders),
        ("postgres", "results", readers),
        ("kafka", "uploads", senders),
    ] {
        let (server, healthy) = start(WRITES).await;
        let (_, token) = log_in(&server).await;
        let address = match listener {
            "grpc" | "flight" => server.address(),
            "http" | "websocket" => server.http_address(),
            other => server.listener(other).unwrap(),
        };
        let (before, mut peak, mut clients) = (server.resident_bytes(), 0, JoinSet::new());
        for id in 1..=count {
            let steps = match (listener, load) {
                ("grpc", "uploads") => Some(grpc_upload(PING, &token)),
                ("flight", _) => Some(grpc_upload(upload, &token)),
                ("http", "uploads") => Some(http_request(MIB, &text)),
                ("http", _) => Some(http_request(SELECT.len(), SELECT)),
                ("websocket", "uploads") => Some(websocket_upload()),
                ("websocket", _) => Some(websocket_consumer(id)),
                ("postgres", "uploads") => Some(postgres_query(MIB, &text)),
                ("postgres", _) => Some(postgres_query(select.len(), &select)),
                ("kafka", _) => Some(kafka_upload()),
                _ => None,
            };
            if let Some(steps) = steps {
                let connected = take_steps(address.to_owned(), steps);
                clients.spawn(async move {
                    let _socket = connected.await;
                    std::future::pending::<()>().await;
                });
            } else {
                clients.spawn(grpc_consumer(ByHand::log_in(&server, id as u64, &format!("g{id}")).await));
            }
            sleep(Duration::from_millis(pause_ms)).await;
            peak = peak.max(server.resident_bytes());
        }
        for _ in 0..100 {
            query(&healthy, "INSERT INTO d.w VALUES (now, 'small')").await;
            sleep(Duration::from_millis(100)).await;
            peak = peak.max(server.resident_bytes());
        }
        assert!(clients.try_join_next().is_none(), "{listener} {load}: a client has failed");
        let line =
            format!("{count} {listener} {load}: {} MiB before, {} MiB at most", before >> 20, peak >> 20);
        eprintln!("{line}");
        failures.extend((peak > before + GROWTH_BYTES_MAX).then_some(line));
    }
    assert!(failures.is_empty(), "{failures:#?}");
}
