//! `tidemark demo --keep`: a server that stays up with simulated devices, so that every page of the console has data.
//!
//! Visitors may change or drop anything. The demo creates its objects once and never restores them; a device or consumer
//! that fails says so and tries again.

mod consumers;
mod devices;
mod heat_meter;
mod retry;
mod schema;
mod servers;
mod signals;

use std::path::Path;

use client::{Connection, ConnectionSettings};
use model::Result;
use tool_common::Signals;

use self::devices::{Devices, Fleet};
use self::heat_meter::HeatMeter;
use self::servers::Servers;
use super::screen::Screen;
use super::webhook::{Response, Webhook};
use crate::args::DemoArgs;

/// Runs until a signal arrives or every server has exited.
pub(super) async fn run(args: &DemoArgs, dir: &Path, signals: &mut Signals) -> Result<()> {
    let screen = Screen::new();
    screen.print(format_args!("Tidemark live demo: starting in {}", dir.display()));
    let mut servers = Servers::start(args, dir)?;
    let outcome = tokio::select! {
        biased;
        () = signals.next() => Ok(()),
        outcome = Box::pin(serve(&mut servers, args, &screen)) => outcome,
    };
    screen.print("\nStopping");
    tokio::select! {
        () = servers.stop() => {}
        // A second signal kills what has not stopped.
        () = signals.next() => {}
    }
    outcome
}

struct Addresses {
    /// Of all nodes, separated by commas.
    grpc: String,
    http: String,
    mqtt: String,
    postgres: Option<String>,
    kafka: Option<String>,
}

const fn servers_count(args: &DemoArgs) -> u32 {
    if args.cluster { 3 } else { 1 }
}

/// Returns only if the setup fails or every server has exited.
async fn serve(servers: &mut Servers, args: &DemoArgs, screen: &Screen) -> Result<()> {
    Box::pin(load_history(servers.grpc(), servers_count(args))).await?;
    // A node's charts begin when it starts. An hour of rows in a few seconds would dwarf the live rate on them.
    servers.restart_first(args).await?;
    let addresses = Addresses {
        grpc: servers.grpc(),
        http: servers.http(),
        mqtt: servers.mqtt()?,
        postgres: servers.postgres(),
        kafka: servers.kafka(),
    };
    tokio::select! {
        biased;
        error = servers.exited() => Err(error),
        outcome = Box::pin(simulate(&addresses, screen)) => outcome,
    }
}

async fn load_history(grpc: String, replicas: u32) -> Result<()> {
    let connection = Connection::open(ConnectionSettings::new(&grpc)).await?;
    schema::create_tables(&connection, replicas).await?;
    Devices::new(&connection).write_history().await
}

/// Returns only if the setup fails.
async fn simulate(addresses: &Addresses, screen: &Screen) -> Result<()> {
    let connection = Connection::open(ConnectionSettings::new(&addresses.grpc)).await?;
    let webhook = Webhook::start("voltage", check_reading).await?;
    let heat_meter = HeatMeter::new(&addresses.mqtt);
    schema::create_pipelines(&connection, &webhook.url, &heat_meter.token).await?;
    heat_meter.publish_history().await?;
    print_welcome(screen, addresses, connection.settings());
    let devices = Devices::new(&connection);
    tokio::join!(
        devices.run(Fleet::Meters, screen),
        devices.run(Fleet::Boilers, screen),
        heat_meter.run(screen),
        consumers::run(&connection, screen),
        schema::limit_alarm_events(&connection),
    );
    Ok(())
}

/// The webhook refuses surges, which makes them dead letters.
fn check_reading(body: String) -> Response {
    let envelope: serde_json::Value = serde_json::from_str(&body).unwrap_or_default();
    match envelope.pointer("/row/voltage").and_then(serde_json::Value::as_i64) {
        Some(voltage) if voltage >= signals::SURGE_VOLTS => {
            Response { status: "422 Unprocessable Content", body: "voltage is out of range" }
        }
        _ => Response::OK,
    }
}

fn print_welcome(screen: &Screen, addresses: &Addresses, login: &ConnectionSettings) {
    screen.print(
        "
   Data          100 meters in demo.meters and 4 boilers in plant.boilers, with an hour of history
   MQTT device   heat1 publishes its counter to plant.heat_meters
   Consumers     billing keeps up, analytics falls behind, and report is idle between its runs
   Integration   voltage_webhook forwards the topic high_voltage; surges become dead letters
   Rule chain    Boiler alarms raises and clears alarms; boiler1 is always too hot
   Alert         voltage_surge raises an alarm for each surge
   Stream        per_minute writes averages to demo.meters_1m
",
    );
    screen.print(format_args!("Console:   http://{}/", addresses.http));
    screen.print(format_args!("Dashboard: http://{}/console/dashboards/view?name=demo", addresses.http));
    screen.print(format_args!("Login:     {} / {}", login.user, login.password));
    screen.print(format_args!("SQL:       tidemark sql -h {}", addresses.grpc));
    screen.print(format_args!("MQTT:      {}", addresses.mqtt));
    if let Some(postgres) = &addresses.postgres {
        screen.print(format_args!("psql:      psql postgresql://{}@{postgres}/demo", login.user));
    }
    if let Some(kafka) = &addresses.kafka {
        screen.print(format_args!(
            "Kafka:     kcat -C -t high_voltage -b {kafka} -X security.protocol=SASL_PLAINTEXT -X sasl.mechanism=PLAIN \
             -X sasl.username={} -X sasl.password={}",
            login.user, login.password
        ));
    }
    if let Some(warning) = tool_common::UNOPTIMIZED {
        screen.print(format_args!("Warning:   {warning}"));
    }
    screen.print("\nPress Ctrl-C to stop.");
}
