//! The table of a device that writes to an existing table with another name.
//!
//! Attributes are tags, so that table soon has other tags than the device's definition. It therefore gets the device's name
//! in the tag [`DEVICE_TAG`].

use std::sync::Arc;

use arrow::util::display::array_value_to_string;
use futures::future::BoxFuture;
use ingest::Datum;
use ingest::messages::{Rejections, Series};
use mnode::MqttDevice;
pub use model::tag_index::DEVICE_TAG;
use model::{DatabaseInfo, Error, Result, StableInfo, TableInfo, TableKind, Value};
use query::ast::ObjectName;

use super::RowWriter;
use super::bind::Destination;
use crate::bound::Bound;

impl RowWriter {
    /// The table that a device has chosen in place of one with its own name.
    ///
    /// # Errors
    /// The tables cannot be looked up.
    #[inline(never)]
    pub fn adopted_table<'a>(
        &'a self,
        device: &'a MqttDevice,
    ) -> BoxFuture<'a, Result<Option<Arc<TableInfo>>>> {
        Box::pin(async move {
            let catalog = self.engine.cache().catalog();
            let Ok(database) = catalog.database(&device.database) else { return Ok(None) };
            match database.stables.get(&device.stable).filter(|_| device.gateway.is_none()) {
                Some(stable) => self.marked_table(&database.info, stable, &device.name).await,
                None => Ok(None),
            }
        })
    }

    /// The child that has the name of `device` in [`DEVICE_TAG`].
    pub(super) async fn marked_table(
        &self,
        database: &DatabaseInfo,
        stable: &StableInfo,
        device: &str,
    ) -> Result<Option<Arc<TableInfo>>> {
        if !stable.schema.tag(DEVICE_TAG).is_some_and(|(_, tag)| tag.data_type.is_string()) {
            return Ok(None);
        }
        let entry = self.cached_table(database, device)?;
        let known = entry.settled.lock().as_ref().and_then(|settled| settled.adopted.clone());
        let marked = |name: String| async move {
            let found = self.engine.lookup_tables(&[(database.id, &name)]).await?.pop().flatten();
            Ok::<_, Error>(found.filter(|table| device_of(stable, table) == Some(device)))
        };
        if let Some(name) = known
            && let Some(table) = marked(name).await?
        {
            return Ok(Some(table));
        }
        let sql = "SELECT TAGS tbname FROM t WHERE v = ? ORDER BY tbname LIMIT 1";
        let (from, values) =
            (ObjectName::new(Some(&database.name), &stable.name), vec![Value::Text(device.into())]);
        let batches = self.engine.select_column(sql, from, DEVICE_TAG, values).await?.collect().await?;
        let names =
            batches.iter().find(|batch| batch.num_rows() > 0).and_then(|batch| batch.columns().first());
        let Some(names) = names else { return Ok(None) };
        marked(array_value_to_string(names, 0).map_err(Error::internal)?).await
    }

    /// Makes `table` that of the device whose rows are `bound`. Returns false if it is another device's, or has no room.
    pub(super) async fn mark_for_device(&self, bound: &Bound, table: &TableInfo) -> Result<bool> {
        let (stable, device) = (&bound.stable, bound.child.name.as_str());
        if let Some(owner) = device_of(stable, table) {
            return Ok(owner == device);
        }
        let metadata = self.engine.metadata();
        if metadata.mqtt().device(&table.name).is_some_and(|other| other.database == bound.database.name) {
            return Ok(false);
        }
        let (database, stable) = (bound.database.name.as_str(), stable.name.as_str());
        let to = Destination { database, stable, normal: None, adds_columns: true, time: None, naming: None };
        let series = Series { table: table.name.as_str().into(), tags: Vec::new(), points: Vec::new() };
        let (fields, mut rejected) =
            ([(DEVICE_TAG.into(), Datum::Label(device.into()))], Rejections::default());
        Ok(!self.set_tags(&to, &series, &fields, false, &mut rejected).await?.written.is_empty())
    }
}

fn device_of<'a>(stable: &StableInfo, table: &'a TableInfo) -> Option<&'a str> {
    let TableKind::Child { stable: uid, tags } = &table.kind else { return None };
    match tags.get(stable.schema.tag(DEVICE_TAG)?.0) {
        Some(Value::Text(name)) if *uid == stable.uid => Some(name),
        _ => None,
    }
}
