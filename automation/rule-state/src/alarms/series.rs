//! The tags of alarms' tables, and the labels that stand for generated names.

use std::sync::Arc;

use arrow::array::{Array as _, ArrayRef, AsArray as _};
use arrow::compute::cast;
use arrow::datatypes::DataType as Arrow;
use arrow::record_batch::RecordBatch;
use engine::Engine;
use model::alert::Details;
use model::series::is_generated_name;
use model::{DatabaseId, TableInfo, TableKind, Zone};
use serde_json::{Map, Value as Json};
use text::json::{Encoder, Time};

/// The longest reading and the longest tags in an alarm's details. Longer ones are left out.
pub(crate) const JSON_BYTES_MAX: usize = 4_096;
const TAG_ENCODER: Encoder = Encoder { time: Time::Rfc3339(Zone::UTC), ..Encoder::SINK };

/// What the label of an alarm's table is made from.
pub(super) struct Named<'a> {
    pub database: &'a str,
    pub table: &'a str,
    pub details: &'a str,
}

/// The tags of each table. An alarm without tags is better than none, so those that cannot be read are empty.
pub(crate) async fn tags_of(engine: &Engine, names: &[(DatabaseId, &str)]) -> Vec<Map<String, Json>> {
    let tables =
        if names.is_empty() { Vec::new() } else { engine.lookup_tables(names).await.unwrap_or_default() };
    let catalog = engine.cache().catalog();
    let encode = |database: DatabaseId, table: &TableInfo| -> Option<Map<String, Json>> {
        let TableKind::Child { stable, tags, .. } = &table.kind else { return None };
        let database = catalog.database_by_id(database)?;
        let (stable, precision) = (database.stable_by_uid(*stable)?, database.info.options.precision);
        let fields = stable.schema.tags.iter().zip(tags.iter());
        let json =
            TAG_ENCODER.row(fields.map(|(tag, value)| (&*tag.name, value.clone(), tag.data_type, precision)));
        serde_json::from_str(&json).ok().filter(|_| json.len() <= JSON_BYTES_MAX)
    };
    let table = |index: usize| tables.get(index).and_then(Option::as_deref);
    let tags = names.iter().enumerate().map(|(index, (database, _))| encode(*database, table(index)?));
    tags.map(Option::unwrap_or_default).collect()
}

/// The label of each alarm's table. An alert has stored the tags, and for the alarm of a chain they are looked up.
pub(super) async fn labels(engine: &Engine, alarms: &[Named<'_>]) -> Vec<String> {
    let catalog = engine.cache().catalog();
    let (mut labels, mut names, mut positions) = (Vec::new(), Vec::new(), Vec::new());
    for (position, alarm) in alarms.iter().enumerate() {
        let mut label = alarm.table.to_owned();
        if is_generated_name(alarm.table) {
            if let Some(details) = Details::parse(alarm.details) {
                label = details.series(alarm.table);
            } else if let Ok(database) = catalog.database(alarm.database) {
                names.push((database.info.id, alarm.table));
                positions.push(position);
            }
        }
        labels.push(label);
    }
    for (position, tags) in positions.into_iter().zip(tags_of(engine, &names).await) {
        debug_assert!(position < labels.len(), "each alarm has a label");
        if let Some(label) = labels.get_mut(position) {
            *label = Details { tags, ..Details::default() }.series(label);
        }
    }
    labels
}

/// The labels for rows that have the columns `db_name`, `originator` and `details`.
pub(super) async fn batch_labels(engine: Arc<Engine>, batch: RecordBatch) -> Vec<String> {
    let [databases, tables, details] =
        ["db_name", "originator", "details"].map(|name| cast(batch.column_by_name(name)?, &Arrow::Utf8).ok());
    let mut alarms = Vec::with_capacity(batch.num_rows());
    for row in 0..batch.num_rows() {
        let (database, table) = (cell(databases.as_ref(), row), cell(tables.as_ref(), row));
        alarms.push(Named { database, table, details: cell(details.as_ref(), row) });
    }
    labels(&engine, &alarms).await
}

fn cell(column: Option<&ArrayRef>, row: usize) -> &str {
    let texts = column.and_then(|column| column.as_string_opt::<i32>());
    texts.filter(|texts| texts.is_valid(row)).map_or("", |texts| texts.value(row))
}
