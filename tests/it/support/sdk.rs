//! What tests ask of a server through the SDK.

use std::collections::BTreeMap;
use std::future::Future;
use std::sync::LazyLock;
use std::time::{Duration, Instant};

use client::{Code, Connection, ConnectionSettings, Consumer, ConsumerSettings, Rows};
use tokio::runtime::{Builder, Runtime};

use super::{PATIENCE, Server};

/// The server closes a connection that does not answer its pings, and a test blocks its own runtime while it fetches or runs
/// another program.
static CONNECTIONS: LazyLock<Runtime> =
    LazyLock::new(|| Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap());

/// A connection to the server.
pub async fn connect(server: &Server) -> Connection {
    connect_with(ConnectionSettings::new(server.address())).await
}

pub(super) async fn connect_with(options: ConnectionSettings) -> Connection {
    CONNECTIONS.spawn(Connection::open(options)).await.unwrap().expect("the server answers")
}

/// A connection to the database `d` on the server's PostgreSQL port.
pub async fn connect_postgres(server: &Server) -> tokio_postgres::Client {
    let socket = tokio::net::TcpStream::connect(server.listener("postgres").unwrap()).await.unwrap();
    let mut config = tokio_postgres::Config::new();
    config.user("root").password("taosdata").dbname("d");
    let (client, connection) = config.connect_raw(socket, tokio_postgres::NoTls).await.unwrap();
    tokio::spawn(connection);
    client
}

/// All rows of a statement that must succeed.
pub async fn query(connection: &Connection, sql: &str) -> Rows {
    let result = connection.sql(sql).await.unwrap_or_else(|e| panic!("{sql}: {e}"));
    result.rows().await.unwrap_or_else(|e| panic!("{sql}: {e}"))
}

/// Runs statements that must succeed, in order.
pub async fn run(connection: &Connection, statements: &[&str]) {
    for sql in statements {
        query(connection, sql).await;
    }
}

/// What `sql` is refused with; `None` where it is not.
pub async fn sql_refusal(connection: &Connection, sql: &str) -> Option<Code> {
    match connection.sql(sql).await {
        Ok(result) => result.rows().await.err().map(|error| error.code()),
        Err(error) => Some(error.code()),
    }
}

/// The whole number that a query of one row and column answers with.
pub async fn number(connection: &Connection, sql: &str) -> i64 {
    query(connection, sql).await.iter().next().expect("a row").get(0).expect("a number")
}

/// A consumer of `group` with the shortest timeouts there are, and these parameters.
pub fn consumer(connection: &Connection, group: &str, parameters: &[(&str, &str)]) -> Consumer {
    let mut config = ConsumerSettings::new(group);
    let shortest = [("session.timeout.ms", "6000"), ("heartbeat.interval.ms", "1000")];
    for (key, value) in shortest.iter().chain(parameters) {
        config.set(key, value).unwrap_or_else(|e| panic!("{key}={value}: {e}"));
    }
    connection.consumer_with(config).expect("a consumer")
}

/// Looks until `done` holds. The bound is for a hang, not a measurement.
pub async fn wait_for<F: Future<Output = bool>>(what: &str, mut done: impl FnMut() -> F) {
    let started = Instant::now();
    while !done().await {
        assert!(started.elapsed() < PATIENCE, "waited in vain: {what}");
        tokio::time::sleep(pause_since(started)).await;
    }
}

/// The pause between two queries for a condition. It grows, so that a long wait leaves the cores to the tests that work.
pub fn pause_since(started: Instant) -> Duration {
    (started.elapsed() / 4).clamp(Duration::from_millis(20), Duration::from_millis(300))
}

/// Vgroups of a group by owner; `None` owns what nobody does.
pub type Shares = BTreeMap<Option<String>, Vec<i64>>;

/// Who owns what, as SHOW SUBSCRIPTIONS tells.
pub async fn shares(connection: &Connection, group: &str) -> Shares {
    let mut shares = Shares::new();
    for row in query(connection, "SHOW SUBSCRIPTIONS").await.iter() {
        if row.by_name::<String>("consumer_group").expect("consumer_group") == group {
            let owner = row.by_name("consumer_id").expect("consumer_id");
            shares.entry(owner).or_default().push(row.by_name("vgroup_id").expect("vgroup_id"));
        }
    }
    shares
}
