//! The writes of rule chains. They follow the rules for MQTT devices, and share their lanes.

use std::sync::Arc;

use mnode::MqttDevice;
use model::{Clock as _, Result, StableInfo, Value};
use serde_json::{Map, Value as Json};

use super::bind::{Bound, ChildRows, Row, invalid_timestamp};
use super::datum::Series;
use super::evolve::Destination;
use super::receipt::Receipt;
use super::{MqttStore, Stored, json};
use crate::system_stable::CheckedStable;

/// A table that a chain writes to.
pub(crate) struct ChainTable {
    pub database: String,
    pub name: String,
    pub owner: SchemaOwner,
}

/// What defines the columns of a table.
pub(crate) enum SchemaOwner {
    /// The super table of a device. Neither table has to exist yet.
    Device(Arc<MqttDevice>),
    /// The super table with this name.
    Stable(String),
    /// A normal table, as [`normal_owner`](super::evolve::normal_owner) describes it.
    Itself(Arc<StableInfo>),
}

/// Rows for one child table of a super table of the server. The store assigns their timestamps.
pub(crate) struct SystemRows {
    pub stable: CheckedStable,
    pub table: String,
    pub tag: Value,
    /// Each has the values of all columns but the timestamp.
    pub rows: Vec<Vec<Value>>,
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

impl SystemRows {
    pub(super) fn bind(self, checked_ns: i64) -> Bound {
        let Self { stable: CheckedStable { database, stable }, table, tag, rows } = self;
        let row = |values: Vec<Value>| Row { tick: None, cells: (1..).zip(values).collect() };
        let child = ChildRows { name: table, tags: vec![tag], rows: rows.into_iter().map(row).collect() };
        Bound { database, stable, checked_ns, mark: 0, child }
    }
}

impl MqttStore {
    /// Queues JSON telemetry in a write with `mark`. Values without a time get `ts_ns`, or else a unique server time.
    pub(crate) async fn queue_telemetry(
        &self,
        table: &ChainTable,
        data: &str,
        ts_ns: Option<i64>,
        mark: u32,
    ) -> Result<Stored> {
        let document = json::parse(data.as_bytes())?;
        let series = Series { points: json::telemetry(&document)?, ..table.series() };
        let bound = self.0.bind(&table.destination(self.0.settings.auto_columns), &[series]).await?.pop();
        let Some(mut bound) = bound else { return Ok(Receipt::new(1).1) };
        bound.mark = mark;
        if let Some(ts_ns) = ts_ns {
            let options = &bound.database.options;
            let tick = options.precision.ticks_from_ns(ts_ns);
            for row in bound.child.rows.iter_mut().filter(|row| row.tick.is_none()) {
                if !options.accepted_ticks(bound.checked_ns).contains(&tick) {
                    return Err(invalid_timestamp());
                }
                row.tick = Some(tick);
            }
        }
        self.queue_bound(bound).await
    }

    /// Queues rows behind those that were queued for their table before.
    pub(crate) async fn queue_system_rows(&self, rows: SystemRows) -> Result<Stored> {
        self.queue_bound(rows.bind(self.0.engine.clock.now_ns())).await
    }

    /// Sets the tags of a child table that `members` names, and returns the names of those that were written.
    pub(crate) async fn save_tags(
        &self,
        table: &ChainTable,
        members: &Map<String, Json>,
        is_only_changes: bool,
    ) -> Result<Vec<String>> {
        self.0.set_tags(&table.destination(true), table.series(), members, is_only_changes).await
    }

    async fn queue_bound(&self, bound: Bound) -> Result<Stored> {
        let (receipt, stored) = Receipt::new(1);
        let (table, received_ns) = (self.0.table(&bound).await?, bound.checked_ns);
        self.0.queue(table, bound, received_ns, receipt.ticket(0)).await?;
        Ok(stored)
    }
}
