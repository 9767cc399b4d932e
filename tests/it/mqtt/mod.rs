//! The MQTT listener, driven by a scripted client and by mosquitto's.

mod bridge;
mod catalog;
mod clients;
#[cfg(target_os = "linux")]
mod cluster;
mod frames;
mod http_api;
mod limits;
mod mappings;
#[cfg(target_os = "linux")]
mod memory;
mod protocol;
mod refusals;
mod retained;
mod scripted;
pub mod secured;
mod session_failover;
mod session_retained;
mod sessions;
mod shared;
mod shared_filters;
mod storage;
mod system_objects;
mod telemetry;
mod tls;
mod websocket;

use std::io::{Read as _, Write as _};
use std::process::Output;

pub use self::scripted::{Client, Login, Publish, Received, Reply, Version};
pub use self::sessions::persistent;
use crate::support::{PATIENCE, Server, mosquitto};

/// The arguments that start the listener on a free port.
pub const LISTEN: [&str; 2] = ["--mqtt", "127.0.0.1:0"];

/// Starts a server with a listener. [`Server::mqtt_address`] has its address.
pub fn start() -> Server {
    Server::start_with(&LISTEN)
}

/// Like [`start`], with `settings` as the lines that follow `[executor.mqtt]` in the configuration file.
pub fn start_with(settings: &str) -> Server {
    let mut server = Server::start();
    assert!(server.terminate().success());
    let file = server.scratch().join("mqtt.toml");
    std::fs::write(&file, format!("[executor.mqtt]\n{settings}\n")).unwrap();
    server.reconfigure(&[LISTEN[0], LISTEN[1], "--config", file.to_str().unwrap()], None);
    server.start_again();
    server
}

/// The port of the server's listener.
pub fn port(server: &Server) -> u16 {
    server.mqtt_address().rsplit_once(':').unwrap().1.parse().unwrap()
}

/// Runs `mosquitto_pub ARGS..` against the server's listener.
pub fn mosquitto_pub(server: &Server, args: &[&str]) -> Output {
    mosquitto::mosquitto_pub(port(server)).args(args).output().expect("mosquitto_pub runs")
}

/// The number of rows in `_mqtt.messages`.
pub fn stored_messages(server: &Server) -> u64 {
    server.sql("SELECT COUNT(*) FROM _mqtt.messages").lines().last().unwrap().parse().unwrap()
}

/// The value of the series `tidemark_SERIES`, labels included, or 0 if it is absent.
pub fn metric(server: &Server, series: &str) -> f64 {
    let mut stream = std::net::TcpStream::connect(server.http_address()).unwrap();
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    write!(stream, "GET /metrics HTTP/1.0\r\n\r\n").unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    let prefix = format!("tidemark_{series} ");
    response.lines().find_map(|line| line.strip_prefix(&prefix)?.parse().ok()).unwrap_or(0.0)
}
