//! The MQTT listener against mosquitto: QoS 1 ingest, and the memory of idle connections.

use std::time::Duration;

use client::Connection;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use rustix::process::{Resource, getrlimit, setrlimit};
use tokio::task::JoinSet;

use super::Bench;
use crate::error::{Error, Result};
use crate::figures::{Cost, Line, Meter, Ratio, float, median, note, now};
use crate::peer::mosquitto::Mosquitto;
use crate::peer::mqtt_client::MqttClient;
use crate::peer::tidemark::{DATABASE, STABLE, Tidemark, WAL_LEVEL, create_database, run};
use crate::process::Process;

pub(super) const CLIENTS: u64 = 100;
/// Unacknowledged messages per client, with the messages that each client sends. 20 is the default of libmosquitto.
const WINDOWS: [(u64, u64); 2] = [(1, 2_000), (20, 8_000)];
const TELEMETRY: &str = "v1/devices/me/telemetry";
const ROWS_POLL: Duration = Duration::from_millis(100);
const ROWS_TIMEOUT: Duration = Duration::from_mins(1);
const IDLE_CONNECTIONS: u64 = 10_000;
const CONNECTING_AT_ONCE: usize = 64;
/// Lets the allocator return what connecting left behind.
const IDLE_WAIT: Duration = Duration::from_secs(5);

/// Tidemark stores each message, and mosquitto relays it to one subscriber.
pub async fn ingest(bench: &Bench) -> Result<Vec<Line>> {
    let mut lines = Vec::new();
    for (in_flight, messages) in WINDOWS {
        let load = Load { in_flight, messages: bench.amount(messages) };
        let total = load.messages * CLIENTS;
        let (mut telemetry, mut raw, mut theirs) = (Vec::new(), Vec::new(), Vec::new());
        for round in 0..bench.rounds {
            telemetry.push(load.store(bench, true).await?);
            raw.push(load.store(bench, false).await?);
            theirs.push(load.relay().await?);
            note(&format!("round {round}: {:?} {:?} {:?}", telemetry.last(), raw.last(), theirs.last()));
        }
        for (target, ours) in [("telemetry into a super table", telemetry), ("into `_mqtt.messages`", raw)] {
            let ratio = Cost::speed(&ours, &theirs);
            lines.push(Line {
                work: format!("QoS 1 from {CLIENTS} clients, {in_flight} in flight each, {target}"),
                ours: Cost::median(&ours).of_writes(total),
                reference: format!("mosquitto to one subscriber: {}", Cost::median(&theirs).of_writes(total)),
                ratio: Ratio::HigherIsBetter(format!("{ratio:.2}")),
            });
        }
    }
    Ok(lines)
}

/// What each client sends.
#[derive(Clone, Copy)]
pub(super) struct Load {
    pub in_flight: u64,
    pub messages: u64,
}

impl Load {
    pub async fn store(self, bench: &Bench, is_telemetry: bool) -> Result<Cost> {
        let (server, address) = Tidemark::start_with_mqtt(&bench.tidemark, "table")?;
        let connection = server.connect().await?;
        create_devices(&connection, bench.vgroups, CLIENTS).await?;
        let clients = connect(&address, CLIENTS).await?;
        // The first message creates the tables.
        let clients = Self { messages: 1, ..self }.publish(clients, is_telemetry).await?;
        if !is_telemetry && let Some(level) = WAL_LEVEL.get() {
            run(&connection, &format!("ALTER DATABASE _mqtt WAL_LEVEL {level}")).await?;
        }
        let meter = Meter::start(&server.process)?;
        self.publish(clients, is_telemetry).await?;
        let cost = meter.stop()?;
        let table = if is_telemetry { format!("{DATABASE}.{STABLE}") } else { "_mqtt.messages".to_owned() };
        await_rows(&connection, &table, (self.messages + 1) * CLIENTS).await.map(|()| cost)
    }

    async fn relay(self) -> Result<Cost> {
        let broker = Mosquitto::start().await?;
        let mut subscriber = MqttClient::connect(&broker.address(), "subscriber", "subscriber").await?;
        subscriber.subscribe("#").await?;
        let clients = connect(&broker.address(), CLIENTS).await?;
        let meter = Meter::start(&broker.process)?;
        let receiving = tokio::spawn(async move { subscriber.receive(self.messages * CLIENTS).await });
        self.publish(clients, false).await?;
        receiving.await??;
        meter.stop()
    }

    pub async fn publish(self, clients: Vec<MqttClient>, is_telemetry: bool) -> Result<Vec<MqttClient>> {
        let mut tasks = JoinSet::new();
        for (number, mut client) in clients.into_iter().enumerate() {
            let topic = if is_telemetry { TELEMETRY.to_owned() } else { format!("meters/d{number}") };
            let payloads = (0..self.messages).map(payload);
            tasks.spawn(
                async move { client.publish(&topic, payloads, self.in_flight).await.map(|()| client) },
            );
        }
        tasks.join_all().await.into_iter().collect()
    }
}

pub(super) fn payload(n: u64) -> String {
    format!(r#"{{"current":{}.25,"voltage":{},"phase":0.{}}}"#, n % 17, 198 + n % 44, n % 1_000)
}

/// Waits until `table` exists and has `expected` rows.
pub(super) async fn await_rows(connection: &Connection, table: &str, expected: u64) -> Result<()> {
    let count = async || {
        let rows = connection.sql(&format!("SELECT COUNT(*) FROM {table}")).await?.rows().await?;
        rows.iter().next().map(|row| row.get::<u64>(0)).transpose()
    };
    let started = now();
    loop {
        match count().await {
            Ok(Some(stored)) if stored == expected => return Ok(()),
            stored if started.elapsed() > ROWS_TIMEOUT => {
                return Err(Error::Odd(format!("{table} should have {expected} rows: {stored:?}")));
            }
            _ => tokio::time::sleep(ROWS_POLL).await,
        }
    }
}

/// The whole memory of a server that holds idle connections.
pub async fn idle(bench: &Bench) -> Result<Line> {
    let mut limit = getrlimit(Resource::Nofile);
    limit.current = limit.maximum;
    setrlimit(Resource::Nofile, limit).map_err(Error::peer("the limit on open files"))?;
    let count = bench.amount(IDLE_CONNECTIONS);

    let (mut ours, mut theirs) = (Vec::new(), Vec::new());
    for _ in 0..bench.rounds {
        let (server, address) = Tidemark::start_with_mqtt(&bench.tidemark, "table")?;
        create_devices(&server.connect().await?, bench.vgroups, count).await?;
        ours.push(idle_mib(&server.process, &address, count).await?);
        let broker = Mosquitto::start().await?;
        theirs.push(idle_mib(&broker.process, &broker.address(), count).await?);
    }
    let (ours, theirs) = (median(ours), median(theirs));
    Ok(Line {
        work: format!("{count} idle MQTT connections, each of its own device"),
        ours: format!("{ours:.0} MiB (RssAnon of the whole server)"),
        reference: format!("mosquitto: {theirs:.0} MiB"),
        ratio: Ratio::LowerIsBetter(format!("{:.1} of its memory", ours / theirs)),
    })
}

async fn idle_mib(server: &Process, address: &str, count: u64) -> Result<f64> {
    let _clients = connect(address, count).await?;
    tokio::time::sleep(IDLE_WAIT).await;
    Ok(server.anon_bytes()? / float(1 << 20))
}

pub(super) async fn create_devices(connection: &Connection, vgroups: u32, count: u64) -> Result<()> {
    create_database(connection, &format!("VGROUPS {vgroups}")).await?;
    for n in 0..count {
        let into = format!("{DATABASE}.{STABLE}");
        run(connection, &format!("CREATE MQTT DEVICE 'd{n}' TOKEN '{}' INTO {into}", token(n))).await?;
        if n < CLIENTS {
            run(connection, &format!("GRANT MQTT PUBLISH 'meters/#' TO DEVICE 'd{n}'")).await?;
        }
    }
    Ok(())
}

pub(super) async fn connect(address: &str, count: u64) -> Result<Vec<MqttClient>> {
    let connecting = stream::iter(0..count)
        .map(|n| async move { MqttClient::connect(address, &format!("d{n}"), &token(n)).await });
    connecting.buffered(CONNECTING_AT_ONCE).try_collect().await
}

fn token(device: u64) -> String {
    format!("benchmark-token-{device}")
}
