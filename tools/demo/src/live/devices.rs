//! Writes the readings of the simulated devices.

use std::ops::Range;
use std::time::Duration;

use client::{Batch, Connection, Value, Writer};
use model::Result;
use tokio::time::MissedTickBehavior;
use tool_common::unix_time_ns;

use super::retry::Retry;
use super::signals::{self, Load};
use crate::meters::location;
use crate::scenario::METERS;
use crate::screen::Screen;

const BOILERS: u32 = 4;
pub(super) const HISTORY_MINUTES: i32 = 60;
const HISTORY_STEP_SECONDS: usize = 10;
/// The devices make up for a delay of up to this long. A longer one, as after a suspend, leaves a gap.
const CATCH_UP_SECONDS: i32 = 30;

/// The devices of one super table.
#[derive(Clone, Copy)]
pub(super) enum Fleet {
    Meters,
    Boilers,
}

impl Fleet {
    async fn writer(self, connection: &Connection) -> Result<Writer> {
        match self {
            Self::Meters => connection.writer("demo", "meters").await,
            Self::Boilers => connection.writer("plant", "boilers").await,
        }
    }

    const fn name(self) -> &'static str {
        match self {
            Self::Meters => "the writer of demo.meters",
            Self::Boilers => "the writer of plant.boilers",
        }
    }

    /// The seconds in `range` at which the devices report.
    fn seconds(self, range: Range<i32>) -> Vec<i32> {
        range.filter(|second| matches!(self, Self::Meters) || second % 2 == 0).collect()
    }
}

pub(super) struct Devices<'a> {
    connection: &'a Connection,
    /// Second 0 of the signals, in Unix time.
    start_seconds: i64,
}

impl<'a> Devices<'a> {
    /// Devices whose signals start now.
    pub(super) fn new(connection: &'a Connection) -> Self {
        Self { connection, start_seconds: unix_seconds() }
    }

    /// Writes the history, one WAL record for each minute, so that a consumer that starts at the beginning has a backlog.
    pub(super) async fn write_history(&self) -> Result<()> {
        for fleet in [Fleet::Meters, Fleet::Boilers] {
            let writer = fleet.writer(self.connection).await?;
            for minute in -HISTORY_MINUTES..0 {
                let seconds: Vec<i32> =
                    (minute * 60..(minute + 1) * 60).step_by(HISTORY_STEP_SECONDS).collect();
                writer.write(self.batch(fleet, &writer, &seconds)?).await?;
                // Batches that wait together would share a record.
                writer.flush().await?;
            }
        }
        Ok(())
    }

    /// Writes new readings every second until the future is dropped.
    pub(super) async fn run(&self, fleet: Fleet, screen: &Screen) {
        let mut retry = Retry::new(fleet.name().to_owned(), screen);
        let mut next_second = 0;
        while let Err(error) = self.write_live(fleet, &mut next_second, &mut retry).await {
            if !retry.pause_after(&error).await {
                return;
            }
        }
    }

    async fn write_live(&self, fleet: Fleet, next_second: &mut i32, retry: &mut Retry<'_>) -> Result<()> {
        let writer = fleet.writer(self.connection).await?;
        let mut ticks = tokio::time::interval(Duration::from_secs(1));
        ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
        loop {
            ticks.tick().await;
            let end = i32::try_from(unix_seconds() - self.start_seconds + 1).unwrap_or(0);
            // The first write always starts at 0, where the first surge and the first alarms are.
            let first = if *next_second == 0 { 0 } else { (*next_second).max(end - CATCH_UP_SECONDS) };
            let end = end.min(first + CATCH_UP_SECONDS);
            let seconds = fleet.seconds(first..end);
            *next_second = end.max(first);
            if !seconds.is_empty() {
                writer.write(self.batch(fleet, &writer, &seconds)?).await?;
                writer.flush().await?;
                retry.succeeded();
            }
        }
    }

    fn batch(&self, fleet: Fleet, writer: &Writer, seconds: &[i32]) -> Result<Batch> {
        match fleet {
            Fleet::Meters => self.meter_batch(writer, seconds),
            Fleet::Boilers => self.boiler_batch(writer, seconds),
        }
    }

    fn meter_batch(&self, writer: &Writer, seconds: &[i32]) -> Result<Batch> {
        let mut batch = writer.batch_of(&["ts", "current", "voltage", "phase"])?;
        for meter in 0..METERS {
            let tags =
                [text(location(meter)), Value::Int(i64::from(meter % 10)), text(Load::of(meter).name())];
            let table = batch.child(&format!("d{meter:03}"), &tags)?;
            for &second in seconds {
                let Some(reading) = signals::meter(meter, second) else { continue };
                #[expect(clippy::cast_possible_truncation, reason = "small numbers with two decimals")]
                let [current, phase] =
                    [reading.current, reading.phase].map(|value| Value::Float(value as f32));
                batch.push(table, &[self.timestamp(second), current, Value::Int(reading.voltage), phase])?;
            }
        }
        Ok(batch)
    }

    fn boiler_batch(&self, writer: &Writer, seconds: &[i32]) -> Result<Batch> {
        let mut batch = writer.batch_of(&["ts", "temperature", "pressure"])?;
        for boiler in 1..=BOILERS {
            let table = batch.child(&format!("boiler{boiler}"), &[text(location(boiler))])?;
            for &second in seconds {
                let reading = signals::boiler(boiler, second);
                let [temperature, pressure] = [reading.temperature, reading.pressure].map(Value::Double);
                batch.push(table, &[self.timestamp(second), temperature, pressure])?;
            }
        }
        Ok(batch)
    }

    fn timestamp(&self, second: i32) -> Value {
        Value::Timestamp((self.start_seconds + i64::from(second)) * 1_000)
    }
}

pub(super) fn unix_seconds() -> i64 {
    unix_time_ns() / 1_000_000_000
}

fn text(value: &str) -> Value {
    Value::Text(value.to_owned())
}
