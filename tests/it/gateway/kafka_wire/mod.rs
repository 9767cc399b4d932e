//! The Kafka port, byte by byte: what real clients do not send or do not show.

mod connections;
#[cfg(target_os = "linux")]
mod forwarding;
mod metadata;
pub(crate) mod raw;

use self::raw::{Out, Raw};
use crate::support::Server;

const PRODUCE: i16 = 0;
const FETCH: i16 = 1;
const METADATA: i16 = 3;
const FIND_COORDINATOR: i16 = 10;
const SASL_HANDSHAKE: i16 = 17;
const API_VERSIONS: i16 = 18;

const UNKNOWN_TOPIC: i16 = 3;
const TOPIC_AUTHORIZATION_FAILED: i16 = 29;
const UNSUPPORTED_VERSION: i16 = 35;

const PASSWORD: &str = "Secret-123";

/// A server with the topic `p` of one partition and one row, which the user `ann` may read.
fn start(args: &[&str]) -> Server {
    let server = Server::start_with(&[&["--kafka", "127.0.0.1:0"], args].concat());
    server.sql(&format!(
        "CREATE DATABASE d VGROUPS 1; CREATE TABLE d.t (ts TIMESTAMP, v INT); CREATE TOPIC p AS DATABASE d; \
         INSERT INTO d.t VALUES (now, 1); CREATE USER ann PASS '{PASSWORD}'; GRANT SUBSCRIBE ON p TO ann"
    ));
    server
}

fn address(server: &Server) -> &str {
    server.listener("kafka").unwrap()
}

fn root(server: &Server) -> Raw {
    Raw::login(address(server), "root", "taosdata")
}

/// Sends Fetch 4 for partition 0. At the end of the partition, it waits for an hour.
fn send_fetch(raw: &mut Raw, topic: &str, offset: i64) {
    let limits = Out::new().i32(-1).i32(3_600_000).i32(1).i32(1 << 20).i8(0);
    raw.send(FETCH, 4, limits.i32(1).string(topic).i32(1).i32(0).i64(offset).i32(1 << 20));
}

/// The records of the response, or its error code.
fn fetched(raw: &mut Raw) -> Result<Vec<u8>, i16> {
    let mut reply = raw.receive();
    let (_throttle, _topics, _name, _partitions, _index) =
        (reply.i32(), reply.i32(), reply.string(), reply.i32(), reply.i32());
    let (code, _end, _stable, _aborted) = (reply.i16(), reply.i64(), reply.i64(), reply.i32());
    if code == 0 { Ok(reply.bytes()) } else { Err(code) }
}

fn fetch(raw: &mut Raw, topic: &str) -> Result<Vec<u8>, i16> {
    send_fetch(raw, topic, 0);
    fetched(raw)
}
