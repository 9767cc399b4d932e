//! The notifications of alerts, made from the rows of [`EVENTS_TOPIC`](model::alert::EVENTS_TOPIC).

use std::sync::Arc;

use arrow_array::{ArrayRef, StringArray, TimestampMillisecondArray};
use client::Column;
use model::alert::{Details, with_values};
use model::integration::IntegrationId;
use model::{DataType, Precision, Value, Zone, format_timestamp};
use serde_json::Value as Json;

use super::row::{Batch, Layout};
use super::{Item, Kind, Source};
use crate::work::{Items, Work as _};

const TEXT: DataType = DataType::Varchar(model::VARCHAR_BYTES_MAX);

/// A notification for each of the alarms' rows whose alert names `integration`.
pub(crate) fn notifications(alarms: Items<Item>, integration: IntegrationId) -> Items<Item> {
    let (integration, mut runs) = (integration.to_string(), Vec::new());
    for run in &alarms.runs {
        runs.extend((0..run.rows.len()).filter_map(|offset| notification(run, offset, &integration)));
    }
    Items { bytes: runs.iter().map(Item::bytes).sum(), runs }
}

fn notification(run: &Item, offset: usize, integration: &str) -> Option<Item> {
    let row = run.rows().nth(offset)?;
    let [id, database, stable, table, alert, severity, details] =
        [0, 1, 2, 3, 4, 5, 6].map(|column| row.text(column).unwrap_or_default());
    let details = serde_json::from_str::<Details>(details).ok()?;
    if details.notify.as_deref() != Some(integration) {
        return None;
    }
    let [start_ms, clear_ms] = [7, 8].map(|column| match row.value(column) {
        Value::Timestamp(ticks) => Some(run.precision().convert(ticks, Precision::Ms)),
        _ => None,
    });
    let subject = format!("{alert} on {database}.{table}");
    let (status, text, reading) = match (clear_ms, details.cleared_by) {
        (None, _) => ("RAISED", format!("{severity}: {subject}: {}", details.text), details.reading),
        (Some(_), Some(reading)) if !reading.is_empty() => {
            ("CLEARED", with_values(&format!("CLEARED: {subject}"), &reading), reading)
        }
        // No recovery, so the reading stays the one that raised it.
        (Some(_), cleared_by) => {
            let cause = if cleared_by.is_some() {
                "the table or the alert was dropped"
            } else {
                "by a user or a chain"
            };
            ("CLEARED", format!("CLEARED: {subject} ({cause})"), details.reading)
        }
    };
    let time = |ms: Option<i64>| ms.map(|ms| format_timestamp(ms, Precision::Ms, Zone::UTC));
    let stable = Some(stable.to_owned()).filter(|name| !name.is_empty());
    let cells = [
        ("text", TEXT, Some(text)),
        ("alert", TEXT, Some(alert.to_owned())),
        ("status", TEXT, Some(status.to_owned())),
        ("severity", TEXT, Some(severity.to_owned())),
        ("db", TEXT, Some(database.to_owned())),
        ("table", TEXT, Some(table.to_owned())),
        ("condition", TEXT, Some(details.condition)),
        ("reading", DataType::Json, Some(Json::Object(reading).to_string())),
        ("tags", DataType::Json, Some(Json::Object(details.tags).to_string())),
        ("start_time", TEXT, time(start_ms)),
        ("clear_time", TEXT, time(clear_ms)),
        ("alarm_id", TEXT, Some(id.to_owned())),
    ];
    let column =
        |name: &str, data_type| Column { name: name.to_owned(), data_type, precision: Precision::Ms };
    let mut columns = vec![column("ts", DataType::Timestamp)];
    let mut arrays: Vec<ArrayRef> =
        vec![Arc::new(TimestampMillisecondArray::from(vec![clear_ms.or(start_ms)]))];
    for (name, data_type, value) in cells {
        columns.push(column(name, data_type));
        arrays.push(Arc::new(StringArray::from(vec![value])));
    }
    let mut layout = Layout::new(columns);
    layout.stable = stable;
    let source = Source {
        topic: run.batch.source.topic.clone(),
        database: database.to_owned(),
        vgroup: run.batch.source.vgroup,
        precision: Precision::Ms,
        written_ns: run.written_ns(),
        json: String::new(),
        records: vec![(run.version, run.record_rows())],
        is_retry: false,
    };
    Some(Item {
        batch: Arc::new(Batch { source: Arc::new(source), layout: Arc::new(layout), arrays }),
        kind: Kind::Row,
        rows: 0..1,
        originator: Some(table.into()),
        version: run.version,
        index: run.index + offset,
    })
}
