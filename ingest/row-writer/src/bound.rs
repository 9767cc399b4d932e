//! Rows that have been checked against their table.

use std::sync::Arc;

use engine::service::{CheckedStable, SystemRows};
use ingest::Datum;
use ingest::identity::NamedSeries;
use ingest::messages::{ChildRows, Row, Series};
use mnode::MqttDevice;
use model::{DatabaseInfo, StableInfo, TableInfo, TableKind, Value};

/// Valid rows for one table.
pub struct Bound {
    /// The database.
    pub database: Arc<DatabaseInfo>,
    /// The super table, or a normal table as [`normal_owner`] describes it.
    pub stable: Arc<StableInfo>,
    /// The time at which the timestamps were checked against KEEP.
    pub checked_ns: i64,
    /// The mark of the queue whose chain writes them, or 0.
    pub mark: u32,
    /// The table and its rows.
    pub child: ChildRows,
}

impl Bound {
    /// Takes rows of the server, which need no check. They get their timestamps when they are queued.
    #[must_use]
    pub fn of_system_rows(rows: SystemRows, checked_ns: i64) -> Self {
        let SystemRows { stable: CheckedStable { database, stable }, table, tag, rows } = rows;
        let row =
            |values: Vec<Value>| Row { tick: None, is_generated: false, cells: (1..).zip(values).collect() };
        let child =
            ChildRows { name: table, tags: vec![(0, tag)], rows: rows.into_iter().map(row).collect() };
        Self { database, stable, checked_ns, mark: 0, child }
    }

    /// The name and the tags of the rows.
    #[must_use]
    pub fn series(&self) -> NamedSeries<'_> {
        NamedSeries { name: &self.child.name, tags: &self.child.tags }
    }

    /// A value for each tag of the super table.
    #[must_use]
    pub fn tag_values(&self) -> Vec<Value> {
        let mut values = vec![Value::Null; self.stable.schema.tags.len()];
        for (position, value) in &self.child.tags {
            if let Some(tag) = values.get_mut(*position) {
                tag.clone_from(value);
            }
        }
        values
    }
}

/// A series without rows, for the table of a device.
pub fn device_series(device: &MqttDevice) -> Series<'_> {
    let tags = device.tags.iter().map(|(name, value)| (name.into(), Datum::Label(value.into())));
    Series { table: device.name.as_str().into(), tags: tags.collect(), points: Vec::new() }
}

/// Describes a normal table as a super table without tags, whose only child is the table itself.
pub fn normal_owner(table: &TableInfo) -> Option<Arc<StableInfo>> {
    let TableInfo { uid, name, kind: TableKind::Normal { schema }, create_time_ns, .. } = table else {
        return None;
    };
    let (name, schema) = (name.clone(), Arc::clone(schema));
    Some(Arc::new(StableInfo { uid: *uid, name, schema, create_time_ns: *create_time_ns, comment: None }))
}

/// Whether it comes from [`normal_owner`].
pub(crate) fn is_normal(owner: &StableInfo) -> bool {
    owner.schema.tags.is_empty()
}
