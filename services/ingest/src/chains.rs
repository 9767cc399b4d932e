//! The writes of rule chains. They follow the rules for MQTT devices, and share their lanes.

use std::cell::OnceCell;
use std::sync::Arc;

use engine::service::SystemRows;
use futures::future::BoxFuture;
use mnode::MqttDevice;
use model::rules::{EntityType, Originator};
use model::{Clock as _, Result, StableInfo};
use serde_json::{Map, Value as Json};

use crate::bind::Bound;
use crate::datum::{Point, Series};
use crate::json;
use crate::limits::MESSAGE_ROWS_MAX;
use crate::receipt::{Receipt, Stored};
use crate::writer::{Destination, RowWriter};

/// The messages that are parsed before they are bound.
const PARSED_MAX: usize = 32;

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
    fn destination(&self, adds_columns: bool) -> Destination<'_> {
        let (stable, normal) = match &self.owner {
            SchemaOwner::Device(device) => (&device.stable, None),
            SchemaOwner::Stable(name) => (name, None),
            SchemaOwner::Itself(table) => (&self.name, Some(table)),
        };
        Destination { database: &self.database, stable, normal, adds_columns }
    }

    fn series(&self) -> Series<'_> {
        match &self.owner {
            SchemaOwner::Device(device) => Series::of_device(device),
            _ => Series { table: self.name.as_str().into(), tags: Vec::new(), points: Vec::new() },
        }
    }
}

impl RowWriter {
    /// Queues telemetry in a write with `mark`.
    pub async fn queue_telemetry(
        &self,
        table: &ChainTable,
        (data, ts_ns): Telemetry<'_>,
        mark: u32,
    ) -> Result<Stored> {
        let document = json::parse(data.as_bytes())?;
        let series = Series { points: points(&document, ts_ns)?.collect(), ..table.series() };
        let bound = self.bind(&table.destination(self.settings.auto_columns), &[series]).await?.pop();
        let Some(bound) = bound else { return Ok(Receipt::new(1).1) };
        self.queue_bound(Bound { mark, ..bound }).await
    }

    /// Queues the telemetry of many messages as one job, which costs much less than a job for each. Returns `None`, and
    /// queues nothing, if a message is invalid or needs a schema change.
    #[inline(never)]
    pub fn queue_all_telemetry<'a>(
        &'a self,
        table: &'a ChainTable,
        all: &'a [Telemetry<'_>],
        mark: u32,
    ) -> BoxFuture<'a, Option<Stored>> {
        Box::pin(async move {
            let (destination, mut joined) = (table.destination(self.settings.auto_columns), None::<Bound>);
            // Few documents are alive at a time, so that their memory is reused while it is in the CPU cache.
            for chunk in all.chunks(PARSED_MAX) {
                let documents = Vec::from_iter(chunk.iter().map(|_| OnceCell::new()));
                let mut series = table.series();
                for (document, &(data, default_ns)) in documents.iter().zip(chunk) {
                    if let Some(fields) = json::flat_object(data.as_bytes()).and_then(json::flat_fields) {
                        series.points.push(Point { time: None, default_ns, fields });
                    } else {
                        let parsed = json::parse(data.as_bytes()).ok()?;
                        series.points.extend(points(document.get_or_init(|| parsed), default_ns).ok()?);
                    }
                }
                let bound = self.bind_unchanged(&destination, series).ok()??;
                match &mut joined {
                    Some(joined) if Arc::ptr_eq(&joined.stable, &bound.stable) => {
                        joined.child.rows.extend(bound.child.rows);
                    }
                    Some(_) => return None,
                    None => joined = Some(bound),
                }
            }
            let bound = joined.filter(|bound| (1..=MESSAGE_ROWS_MAX).contains(&bound.child.rows.len()))?;
            self.queue_bound(Bound { mark, ..bound }).await.ok()
        })
    }

    /// Queues rows behind those that were queued for their table before.
    pub async fn queue_system_rows(&self, rows: SystemRows) -> Result<Stored> {
        self.queue_bound(Bound::of_system_rows(rows, self.engine.clock().now_ns())).await
    }

    /// Sets the tags of a child table that `members` names, and returns the names of those that were written.
    #[inline(never)]
    pub fn save_tags<'a>(
        &'a self,
        table: &'a ChainTable,
        members: &'a Map<String, Json>,
        is_only_changes: bool,
    ) -> BoxFuture<'a, Result<Vec<String>>> {
        Box::pin(async move {
            self.set_tags(&table.destination(true), table.series(), members, is_only_changes).await
        })
    }

    async fn queue_bound(&self, bound: Bound) -> Result<Stored> {
        let (receipt, stored) = Receipt::new(1);
        let (table, received_ns) = (self.table(&bound).await?, bound.checked_ns);
        self.queue((table, None), bound, received_ns, receipt.ticket(0)).await?;
        Ok(stored)
    }
}

fn points(document: &Json, default_ns: Option<i64>) -> Result<impl Iterator<Item = Point<'_>>> {
    Ok(json::telemetry(document)?.into_iter().map(move |point| Point { default_ns, ..point }))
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
