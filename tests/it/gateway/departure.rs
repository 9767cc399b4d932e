//! HTTP clients that leave without reading the answer.

use std::io::{Read as _, Write as _};
use std::net::{Shutdown, TcpStream};

use client::Connection;

use crate::integrations::{config_file, rest};
use crate::mqtt::secured::{Secured, dial_tls};
use crate::support::{Server, connect, console_headers, number, query, wait_for};

const ROOT: &str = "Authorization: Basic cm9vdDp0YW9zZGF0YQ==";
const REQUESTS: i64 = 12;
const START_MS: i64 = 1_700_000_000_000;

fn request(server: &Server, line: &str, headers: &str, body: impl AsRef<[u8]>) -> Vec<u8> {
    let (host, body) = (server.http_address(), body.as_ref());
    let head =
        format!("{line} HTTP/1.1\r\nHost: {host}\r\n{headers}\r\nContent-Length: {}\r\n\r\n", body.len());
    [head.as_bytes(), body].concat()
}

fn send(server: &Server, bytes: &[u8]) -> TcpStream {
    let mut socket = TcpStream::connect(server.http_address()).unwrap();
    socket.write_all(bytes).unwrap();
    socket
}

/// A remote write of one sample of the metric `prom`. Its Snappy block is one literal.
fn remote_write(time_ms: i64) -> Vec<u8> {
    let field = |tag: u8, bytes: &[u8]| [&[tag, u8::try_from(bytes.len()).unwrap()], bytes].concat();
    let label = [field(0x0a, b"__name__"), field(0x12, b"prom")].concat();
    let time = (0..6).map(|n| (time_ms >> (7 * n)).to_le_bytes()[0] & 0x7f | if n < 5 { 0x80 } else { 0 });
    let sample = Vec::from_iter([0x10].into_iter().chain(time));
    let series = field(0x0a, &[field(0x0a, &label), field(0x12, &sample)].concat());
    let length = u8::try_from(series.len()).unwrap();
    [&[length, (length - 1) << 2], &series[..]].concat()
}

async fn await_count(connection: &Connection, from: &str, expected: i64) {
    wait_for(&format!("{from} has {expected} rows"), || async {
        let sql = format!("SELECT COUNT(*) FROM {from}");
        connection.sql(&sql).await.is_ok() && number(connection, &sql).await == expected
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn every_route_carries_out_a_complete_write() {
    let config = config_file("mqtt.http_devices = 'on'");
    let server = Server::start_with(&["--config", config.path().to_str().unwrap()]);
    server.sql(
        "CREATE DATABASE d VGROUPS 1 KEEP 36500; CREATE MQTT DEVICE 'dev' TOKEN 'token_of_dev' INTO d.device;
         CREATE TABLE d.rest (ts TIMESTAMP, v INT); CREATE TABLE d.console (ts TIMESTAMP, v INT);
         CREATE STABLE d.doomed (ts TIMESTAMP, v INT) TAGS (g INT)",
    );
    let (connection, console) = (connect(&server).await, console_headers(&server));
    let times = START_MS..START_MS + 2 * REQUESTS;
    let rows = String::from_iter(times.map(|ms| format!("({ms}, 1)")));
    query(&connection, &format!("INSERT INTO d.doomed1 USING d.doomed TAGS (1) VALUES {rows}")).await;
    for n in 0..REQUESTS {
        let ms = START_MS + n;
        let delete = |ms: i64| format!("db=d&q=DELETE+FROM+doomed+WHERE+time+%3D+{ms}ms");
        let put = format!(r#"{{"metric":"tsdb","timestamp":{ms},"value":1,"tags":{{"a":"b"}}}}"#);
        let script = format!("tab=t{n}&sql=SELECT+1%3BINSERT+INTO+d.console+VALUES+({ms},1)");
        let form = format!("{ROOT}\r\nContent-Type: application/x-www-form-urlencoded");
        for bytes in [
            request(
                &server,
                "POST /api/v1/token_of_dev/telemetry",
                ROOT,
                format!(r#"{{"ts":{ms},"values":{{"v":1}}}}"#),
            ),
            request(&server, "POST /write?db=d&precision=ms", ROOT, format!("line v=1 {ms}")),
            request(&server, "POST /rest/sql", ROOT, format!("INSERT INTO d.rest VALUES ({ms}, 1)")),
            request(&server, "POST /rest/sql", ROOT, format!("CREATE TABLE d.made{n} (ts TIMESTAMP, v INT)")),
            request(&server, "POST /opentsdb/v1/put/json/d", ROOT, put),
            request(&server, "POST /prometheus/v1/remote_write/d", ROOT, remote_write(ms)),
            request(&server, "POST /query", &form, delete(ms)),
            request(&server, &format!("GET /query?{}", delete(ms + REQUESTS)), ROOT, ""),
            request(&server, "POST /console/query/run", &console, script),
        ] {
            let mut socket = send(&server, &bytes);
            if n % 2 == 0 {
                // A client that only stops sending still gets its answer.
                let mut answer = String::new();
                socket.shutdown(Shutdown::Write).unwrap();
                socket.read_to_string(&mut answer).unwrap();
                assert!(answer.starts_with("HTTP/1.1 20"), "{}: {answer}", String::from_utf8_lossy(&bytes));
            }
        }
    }
    for table in ["device", "line", "rest", "tsdb", "prom", "console"] {
        await_count(&connection, &format!("d.{table}"), REQUESTS).await;
    }
    await_count(&connection, "information_schema.ins_tables WHERE table_name LIKE 'made%'", REQUESTS).await;
    await_count(&connection, "d.doomed", 0).await;

    // All the requests of one connection count, apart from the last, which lacks a byte.
    let write =
        |n| request(&server, "POST /write?db=d&precision=ms", ROOT, format!("many v=1 {}\n", START_MS + n));
    let bytes = Vec::from_iter((0..=REQUESTS).flat_map(write));
    drop(send(&server, &bytes[..bytes.len() - 1]));
    await_count(&connection, "d.many", REQUESTS).await;
    wait_for("no other connection is open", || async {
        let (_, metrics) = rest::http(server.http_address(), rest::ROOT, "GET /metrics", "");
        metrics.contains("\ntidemark_http_connections 1\n")
    })
    .await;
    assert_eq!(number(&connection, "SELECT COUNT(*) FROM d.many").await, REQUESTS);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_write_counts_if_its_connection_is_reset_at_once() {
    let server = Server::start();
    server.sql("CREATE DATABASE d VGROUPS 1 KEEP 36500; CREATE TABLE d.t (ts TIMESTAMP, v INT)");
    for ms in START_MS..START_MS + 100 {
        let sql = format!("INSERT INTO d.t VALUES ({ms}, 1)");
        let socket = send(&server, &request(&server, "POST /rest/sql", ROOT, sql));
        socket.set_nonblocking(true).unwrap();
        tokio::net::TcpStream::from_std(socket).unwrap().set_zero_linger().unwrap();
    }
    await_count(&connect(&server).await, "d.t", 100).await;
}

/// A client that closes with unread input discards the rest of its request.
#[test]
fn a_tls_client_gets_nothing_to_read_but_its_answer() {
    let Secured { server, ca, .. } = &Secured::start("", "https://example.com");
    let (mut socket, mut status) = (dial_tls(server.http_address(), ca, None), [0; 12]);
    socket.write_all(&request(server, "GET /-/ping", ROOT, "")).unwrap();
    socket.read_exact(&mut status).unwrap();
    assert_eq!((&status, socket.conn.tls13_tickets_received()), (b"HTTP/1.1 200", 0));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_query_ends_when_its_client_leaves() {
    let server = Server::start();
    server.sql("CREATE DATABASE d VGROUPS 1 KEEP 36500; CREATE TABLE d.t (ts TIMESTAMP, s VARCHAR(8))");
    let (connection, console) = (connect(&server).await, console_headers(&server));
    let rows = String::from_iter((0..30_000).map(|row| format!("({},'abcd')", START_MS + row)));
    query(&connection, &format!("INSERT INTO d.t VALUES {rows}")).await;
    // It would hash 500 million pairs of rows.
    let slow = "SELECT COUNT(*) FROM (SELECT b.s s FROM d.t a LEFT WINDOW JOIN d.t b WINDOW_OFFSET(-10s, 10s)) \
                WHERE MD5(REPEAT(s, 10)) <> s";
    let await_running = async |count| {
        wait_for("the number of queries", || async {
            query(&connection, "SHOW QUERIES").await.iter().count() == count
        })
        .await;
    };
    for bytes in [
        request(&server, "POST /rest/sql", ROOT, slow),
        request(&server, "POST /rest/sql", ROOT, format!("EXPLAIN ANALYZE {slow}")),
        request(&server, "POST /console/query/run", &console, format!("sql={slow}")),
    ] {
        let socket = send(&server, &bytes);
        await_running(1).await;
        drop(socket);
        await_running(0).await;
    }
}
