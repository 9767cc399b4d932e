//! The writes of rule chains. They follow the rules for MQTT devices, and share their lanes.

use std::sync::{Arc, OnceLock};

use engine::service::SystemRows;
use engine::{IngestProtocol, RejectedSource};
use futures::future::BoxFuture;
use ingest::messages::{MESSAGE_ROWS_MAX, Point, Rejections, Series, json};
use mnode::MqttDevice;
use model::rules::{EntityType, Originator};
use model::{Clock as _, Result, StableInfo};
use serde_json::Value as Json;

use crate::bound::{Bound, device_series};
use crate::receipt::{Receipt, Stored};
use crate::writer::{Destination, Naming, RowWriter};

/// The messages that are parsed before they are bound.
const PARSED_MAX: usize = 32;
/// The most data of the messages that share one schema change.
const LOOK_AHEAD_BYTES_MAX: usize = 256 << 10;

/// JSON text, and the time of its values that have none. With `None`, they get a unique server time.
pub type Telemetry<'a> = (&'a str, Option<i64>);

/// A table that a chain writes to.
pub struct ChainTable {
    /// Its database.
    pub database: String,
    /// Its name.
    pub name: String,
    /// What defines its columns.
    pub owner: SchemaOwner,
}

/// What defines the columns of a table.
pub enum SchemaOwner {
    /// The super table of a device. Neither table has to exist yet.
    Device(Arc<MqttDevice>),
    /// The super table with this name.
    Stable(String),
    /// A normal table, as [`normal_owner`](crate::normal_owner) describes it.
    Itself(Arc<StableInfo>),
}

impl ChainTable {
    /// Where its values are checked.
    pub fn destination(&self, adds_columns: bool) -> Destination<'_> {
        let (stable, normal) = match &self.owner {
            SchemaOwner::Device(device) => (&device.stable, None),
            SchemaOwner::Stable(name) => (name, None),
            SchemaOwner::Itself(table) => (&self.name, Some(table)),
        };
        let naming = matches!(self.owner, SchemaOwner::Device(_)).then_some(Naming::Device);
        Destination { database: &self.database, stable, normal, adds_columns, time: None, naming }
    }

    /// Its series without rows.
    pub fn series(&self) -> Series<'_> {
        match &self.owner {
            SchemaOwner::Device(device) => device_series(device),
            _ => Series { table: self.name.as_str().into(), tags: Vec::new(), points: Vec::new() },
        }
    }
}

impl RowWriter {
    /// Queues telemetry in a write with `mark`. `None` if it gives no row. Fails if it is not JSON.
    pub async fn queue_telemetry(
        &self,
        table: &ChainTable,
        (data, ts_ns): Telemetry<'_>,
        mark: u32,
        rejected: &mut Rejections,
    ) -> Result<Option<Stored>> {
        let document = json::parse(data.as_bytes(), rejected)?;
        let series = [Series { points: points(&document, ts_ns, rejected), ..table.series() }];
        let bound = self.bind(&table.destination(self.settings.auto_columns), &series, rejected).await?.pop();
        let Some(bound) = bound else { return Ok(None) };
        self.queue_for(table, Bound { mark, ..bound }).await.map(Some)
    }

    /// Queues the telemetry of many messages as one job, which costs much less than a job for each. Returns `None`, and
    /// queues nothing, if a message has a rejected value or needs a schema change. `rejected` must be ignored then.
    #[inline(never)]
    pub fn queue_all_telemetry<'a>(
        &'a self,
        table: &'a ChainTable,
        all: &'a [Telemetry<'_>],
        mark: u32,
        rejected: &'a mut Rejections,
    ) -> BoxFuture<'a, Option<Stored>> {
        Box::pin(async move {
            let (destination, mut joined) = (table.destination(self.settings.auto_columns), None::<Bound>);
            // Few documents are alive at a time, so that their memory is reused while it is in the CPU cache.
            for (chunk, first) in all.chunks(PARSED_MAX).zip((0..).step_by(PARSED_MAX)) {
                let documents = Vec::from_iter(chunk.iter().map(|_| OnceLock::new()));
                let series = [joined_series(table, chunk, &documents, rejected)];
                let Some(mut bound) = self.bind_unchanged(&destination, &series, rejected).ok()? else {
                    self.extend_for(table, all.get(first..)?).await;
                    return None;
                };
                let bound = bound.pop().filter(|_| rejected.is_empty())?;
                match &mut joined {
                    Some(joined) if Arc::ptr_eq(&joined.stable, &bound.stable) => {
                        joined.child.rows.extend(bound.child.rows);
                    }
                    Some(_) => return None,
                    None => joined = Some(bound),
                }
            }
            let bound = joined.filter(|bound| bound.child.rows.len() <= MESSAGE_ROWS_MAX)?;
            self.queue_for(table, Bound { mark, ..bound }).await.ok()
        })
    }

    /// Makes one schema change for the first of these messages. Without `auto_columns`, only one message may add columns.
    async fn extend_for(&self, table: &ChainTable, all: &[Telemetry<'_>]) {
        let mut bytes = 0;
        let fits = |(data, _): &&Telemetry<'_>| {
            bytes += data.len();
            self.settings.auto_columns && bytes <= LOOK_AHEAD_BYTES_MAX
        };
        let documents = Vec::from_iter(all.iter().take_while(fits).map(|_| OnceLock::new()));
        let mut ignored = Rejections::default();
        let series = [joined_series(table, all, &documents, &mut ignored)];
        // Each message reports its own error when it is saved.
        let _ = self.bind(&table.destination(true), &series, &mut ignored).await;
    }

    /// Queues rows behind those that were queued for their table before.
    pub async fn queue_system_rows(&self, rows: SystemRows) -> Result<Stored> {
        self.queue_bound(Bound::of_system_rows(rows, self.engine.clock().now_ns())).await
    }

    async fn queue_for(&self, table: &ChainTable, mut bound: Bound) -> Result<Stored> {
        let to = table.destination(self.settings.auto_columns);
        for (_, note) in self.choose_tables(&to, std::slice::from_mut(&mut bound)).await? {
            let unknown = RejectedSource::new(IngestProtocol::RuleChain, &table.database);
            self.engine.record_rejected(
                &RejectedSource { table: &table.name, device: &table.name, ..unknown },
                &note,
            );
        }
        self.queue_bound(bound).await
    }

    async fn queue_bound(&self, bound: Bound) -> Result<Stored> {
        let (receipt, stored) = Receipt::new(1);
        let (table, received_ns) = (self.table(&bound).await?, bound.checked_ns);
        self.queue((table, None), bound, received_ns, receipt.ticket(0)).await?;
        Ok(stored)
    }
}

/// The rows of as many messages as there are `documents`, which hold those that need the parser.
fn joined_series<'a>(
    table: &'a ChainTable,
    all: &[Telemetry<'a>],
    documents: &'a [OnceLock<Json>],
    rejected: &mut Rejections,
) -> Series<'a> {
    let mut series = table.series();
    for (document, &(data, default_ns)) in documents.iter().zip(all) {
        if let Some(fields) = json::flat_object(data.as_bytes()).and_then(json::flat_fields) {
            series.points.push(Point { default_ns, fields, ..Point::default() });
            continue;
        }
        match json::parse(data.as_bytes(), rejected) {
            Ok(parsed) => series.points.extend(points(document.get_or_init(|| parsed), default_ns, rejected)),
            Err(error) => rejected.payload(data.as_bytes(), error),
        }
    }
    series
}

fn points<'a>(document: &'a Json, default_ns: Option<i64>, rejected: &mut Rejections) -> Vec<Point<'a>> {
    json::telemetry(document, rejected).into_iter().map(|point| Point { default_ns, ..point }).collect()
}

/// The originator of a device's messages.
pub fn device_originator(device: &MqttDevice) -> Originator {
    let MqttDevice { database, name, stable, .. } = device;
    Originator {
        entity: EntityType::Device,
        database: database.clone(),
        name: name.clone(),
        stable: stable.clone(),
    }
}
