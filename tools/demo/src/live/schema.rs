//! The objects that the live demo creates.

use std::time::Duration;

use client::Connection;
use model::{Code, Result, quote_text};

use super::heat_meter;
use crate::meters::location;

/// Bounds the disk and memory of a demo that runs for days.
const RETENTION: &str = "DURATION 6h KEEP 1d BUFFER 8 WAL_SEGMENT_SIZE 1024 WAL_RETENTION_PERIOD 3600";
const CHAIN: &str = include_str!("boiler_alarms.json");
const DASHBOARD: &str = include_str!("dashboard.json");

pub(super) async fn create_tables(connection: &Connection, replicas: u32) -> Result<()> {
    let statements = [
        &format!("CREATE DATABASE demo VGROUPS 4 REPLICA {replicas} {RETENTION}"),
        "CREATE STABLE demo.meters (ts TIMESTAMP, current FLOAT, voltage INT, phase FLOAT) \
         TAGS (location VARCHAR(24), groupid INT, kind VARCHAR(16))",
        &format!("CREATE DATABASE plant VGROUPS 1 REPLICA {replicas} {RETENTION}"),
        "CREATE STABLE plant.boilers (ts TIMESTAMP, temperature DOUBLE, pressure DOUBLE) \
         TAGS (location VARCHAR(24))",
        &format!("CREATE DASHBOARD demo AS {}", quote_text(DASHBOARD)),
    ];
    execute(connection, &statements).await
}

/// The integration and the queue start at the end of their topics, so they skip the history.
pub(super) async fn create_pipelines(
    connection: &Connection,
    webhook_url: &str,
    device_token: &str,
) -> Result<()> {
    let statements = [
        "CREATE TOPIC readings AS STABLE demo.meters",
        "CREATE TOPIC high_voltage AS SELECT ts, tbname, location, voltage FROM demo.meters WHERE voltage > 238",
        "CREATE TOPIC boilers AS STABLE plant.boilers",
        "CREATE STREAM per_minute TRIGGER MAX_DELAY 5s FILL_HISTORY 1 \
         INTO demo.meters_1m TAGS (location VARCHAR(24)) SUBTABLE(location) AS \
         SELECT _wstart AS ts, AVG(current) AS current, AVG(voltage) AS voltage, MAX(voltage) AS peak_voltage \
         FROM demo.meters PARTITION BY location INTERVAL(1m)",
        &format!(
            "CREATE INTEGRATION voltage_webhook TYPE HTTP FROM TOPIC high_voltage \
             WITH ('restEndpointUrl' = {}, 'ackStrategy' = 'RETRY_ALL', 'retries' = 1)",
            quote_text(webhook_url)
        ),
        // Main gets the alarm events, for which ten vgroups are too many.
        "ALTER QUEUE Main SET ('partitions' = 1)",
        "CREATE QUEUE Boilers WITH ('partitions' = 1, 'submitStrategy.type' = 'SEQUENTIAL_BY_ORIGINATOR', \
         'processingStrategy.type' = 'RETRY_FAILED_AND_TIMED_OUT')",
        &format!(
            "CREATE RULE CHAIN FROM JSON {} WITH ('root' = true, 'queue' = 'Boilers')",
            quote_text(CHAIN)
        ),
        "ALTER QUEUE Boilers BIND TOPIC boilers",
        "CREATE ALERT voltage_surge ON demo.meters WHEN voltage > 250 SEVERITY WARNING",
        &format!(
            "CREATE MQTT DEVICE {} TOKEN {} INTO plant.heat_meters TAGS (location = {})",
            quote_text(heat_meter::NAME),
            quote_text(device_token),
            quote_text(location(1))
        ),
    ];
    execute(connection, &statements).await
}

/// Shortens the retention of the alarm events, whose database appears with the first alarm.
pub(super) async fn limit_alarm_events(connection: &Connection) {
    let statement = "ALTER DATABASE _queue_main KEEP 3d WAL_RETENTION_PERIOD 3600";
    // If this never succeeds, the default of a week applies.
    while connection.sql(statement).await.is_err_and(|error| error.code() == Code::DatabaseNotExist) {
        tokio::time::sleep(Duration::from_secs(5)).await;
    }
}

async fn execute(connection: &Connection, statements: &[&str]) -> Result<()> {
    for statement in statements {
        connection.sql(statement).await?;
    }
    Ok(())
}
