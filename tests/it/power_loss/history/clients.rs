//! One connection for each protocol. A request returns an error, and does not panic, if the server is killed.

use std::collections::BTreeSet;

use client::{Connection, ConnectionSettings, Consumer, FromValue, Rows};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio_postgres::{Config, NoTls};

use super::{Outcome, ensure};
use crate::mqtt::{Client, Login, Publish, Version};
use crate::support::Server;

/// `root:taosdata` in Base64.
const ROOT_CREDENTIALS: &str = "cm9vdDp0YW9zZGF0YQ==";

pub const RETAINED_TOPIC: &str = "state/valve";
pub const COMMAND_TOPIC: &str = "commands/valve";

/// The SDK's connection.
pub struct Sql(pub Connection);

impl Sql {
    pub async fn open(server: &Server) -> Self {
        Self(Connection::open(ConnectionSettings::new(server.address())).await.unwrap())
    }

    pub async fn run(&self, sql: &str) -> Outcome<Rows> {
        let result = self.0.sql(sql).await.map_err(|error| format!("{sql}: {error}"))?;
        result.rows().await.map_err(|error| format!("{sql}: {error}"))
    }

    /// The distinct values of the first column.
    pub async fn values<T: FromValue + Ord>(&self, sql: &str) -> Outcome<BTreeSet<T>> {
        let rows = self.run(sql).await?;
        rows.iter().map(|row| row.get(0).map_err(|error| format!("{sql}: {error}"))).collect()
    }

    /// The tables in which blocks have saved deleted rows.
    pub async fn saved_copies(&self) -> Outcome<BTreeSet<String>> {
        let mut names = self.values::<String>("SHOW d.TABLES").await?;
        names.extend(self.values::<String>("SHOW d.STABLES").await?);
        names.retain(|name| name.contains("_saved_"));
        Ok(names)
    }

    pub async fn alarms(&self) -> Outcome<Vec<Alarm>> {
        let rows = self.run("SELECT id, originator, `status` FROM _executor.alarms").await?;
        let alarms = rows.iter().map(|row| {
            let [id, originator, status] = [0, 1, 2].map(|index| row.get::<String>(index).unwrap());
            Alarm { id, originator, status }
        });
        Ok(alarms.collect())
    }
}

#[derive(Debug)]
pub struct Alarm {
    pub id: String,
    pub originator: String,
    pub status: String,
}

/// Connects as root. The client blocks its thread while it waits.
pub fn connect_mqtt(server: &Server, client_id: &str, is_persistent: bool) -> Outcome<Client> {
    let login = Login { is_persistent, ..Login::root().with_id(client_id) };
    Client::try_connect(server.mqtt_address(), Version::V311, &login)
        .map_err(|code| format!("CONNACK {code:#04x}"))
}

/// Starts or resumes the persistent session that the commands are for.
pub fn connect_valve(server: &Server) -> Outcome<Client> {
    connect_mqtt(server, "valve", true)
}

/// The connections of one writer.
pub struct Clients {
    pub(super) sql: Sql,
    /// With the name of its group, which it joins when it is first needed.
    pub(super) consumer: Option<(String, Consumer)>,
    postgres: tokio_postgres::Client,
    mqtt: Client,
    http_address: String,
}

impl Clients {
    /// The database `d` must exist.
    pub async fn open(server: &Server) -> Self {
        let socket = TcpStream::connect(server.listener("postgres").unwrap()).await.unwrap();
        socket.set_nodelay(true).unwrap();
        let mut config = Config::new();
        config.user("root").password("taosdata").dbname("d");
        let (postgres, connection) = config.connect_raw(socket, NoTls).await.unwrap();
        tokio::spawn(connection);
        Self {
            sql: Sql::open(server).await,
            consumer: None,
            postgres,
            mqtt: connect_mqtt(server, "", false).unwrap(),
            http_address: server.http_address().to_owned(),
        }
    }

    pub(super) async fn run_on_postgres_port(&self, sql: &str) -> Outcome {
        self.postgres.batch_execute(sql).await.map_err(|error| format!("{sql}: {error:?}"))
    }

    /// Waits for PUBACK.
    pub(super) fn publish(&mut self, message: &Publish) -> Outcome {
        let code = self.mqtt.publish_with(message);
        ensure(code == Some(0), || format!("PUBACK for {} is {code:?}", message.topic))
    }

    /// Sends line protocol to InfluxDB's route.
    pub(super) async fn write_lines(&self, lines: &str) -> Outcome {
        let (address, bytes) = (self.http_address.as_str(), lines.len());
        let request = format!(
            "POST /write?db=d&precision=ms HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\
             Authorization: Basic {ROOT_CREDENTIALS}\r\nContent-Length: {bytes}\r\n\r\n{lines}"
        );
        let response = exchange(address, &request).await.map_err(|error| format!("/write: {error}"))?;
        ensure(response.starts_with("HTTP/1.1 204"), || format!("/write: {response}"))
    }
}

async fn exchange(address: &str, request: &str) -> std::io::Result<String> {
    let (mut socket, mut response) = (TcpStream::connect(address).await?, String::new());
    socket.write_all(request.as_bytes()).await?;
    socket.read_to_string(&mut response).await?;
    Ok(response)
}
