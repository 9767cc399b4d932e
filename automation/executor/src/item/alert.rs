//! The notifications of alerts, made from the rows of [`EVENTS_TOPIC`](model::alert::EVENTS_TOPIC).

use std::sync::Arc;

use arrow_array::{ArrayRef, StringArray, TimestampMillisecondArray};
use client::Column;
use model::alert::{Details, Summary};
use model::integration::IntegrationId;
use model::{DataType, Precision, Value, Zone, format_timestamp};
use serde_json::{Map, Value as Json, json};

use super::row::{Batch, Layout};
use super::{Item, Kind, Source};
use crate::work::{Items, Work as _};

const TEXT: DataType = DataType::Varchar(model::VARCHAR_BYTES_MAX);

/// The columns of an alarm other than its details.
struct AlarmRow<'a> {
    id: &'a str,
    database: &'a str,
    table: &'a str,
    alert: &'a str,
    severity: &'a str,
    start_ms: Option<i64>,
    clear_ms: Option<i64>,
}

/// A notification: its timestamp, and the name, type and value of each further column.
struct Content {
    time_ms: Option<i64>,
    cells: [(&'static str, DataType, Option<String>); 14],
}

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
    let [start_ms, clear_ms] = [7, 8].map(|column| match row.value(column) {
        Value::Timestamp(ticks) => Some(run.precision().convert(ticks, Precision::Ms)),
        _ => None,
    });
    let alarm = AlarmRow { id, database, table, alert, severity, start_ms, clear_ms };
    let Content { time_ms, cells } = alarm.content(Details::parse(details)?, integration)?;
    let stable = Some(stable.to_owned()).filter(|name| !name.is_empty());
    let column =
        |name: &str, data_type| Column { name: name.to_owned(), data_type, precision: Precision::Ms };
    let mut columns = vec![column("ts", DataType::Timestamp)];
    let mut arrays: Vec<ArrayRef> = vec![Arc::new(TimestampMillisecondArray::from(vec![time_ms]))];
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

impl AlarmRow<'_> {
    /// `None` unless the row is a notification for `integration`.
    fn content(&self, mut details: Details, integration: &str) -> Option<Content> {
        let summary = details.summary.take().filter(|summary| summary.notify.is_some());
        if summary.as_ref().map_or(&details.notify, |summary| &summary.notify).as_deref() != Some(integration)
        {
            return None;
        }
        // A summary of several tables names none.
        let has_table = summary.as_ref().is_none_or(|summary| summary.tables == 1);
        let series = has_table.then(|| details.series(self.table));
        let subject = match &series {
            Some(series) => format!("{} on {}.{series}", self.alert, self.database),
            None => format!("{} on {}", self.alert, self.database),
        };
        let (status, text, reading) = match &summary {
            Some(summary) => ("SUMMARY", summary_text(&subject, summary), Map::new()),
            None => self.change(&subject, &details),
        };
        let (start_ms, clear_ms) =
            summary.as_ref().map_or((self.start_ms, self.clear_ms), |it| (Some(it.start_ms), None));
        let counts = summary.as_ref().map(|it| {
            json!({"alarms": it.alarms, "active": it.active, "tables": it.tables, "end_time": time(it.end_ms)})
        });
        let tags = if has_table { details.tags } else { Map::new() };
        let cells = [
            ("text", TEXT, Some(text)),
            ("alert", TEXT, Some(self.alert.to_owned())),
            ("status", TEXT, Some(status.to_owned())),
            ("severity", TEXT, Some(self.severity.to_owned())),
            ("db", TEXT, Some(self.database.to_owned())),
            ("table", TEXT, has_table.then(|| self.table.to_owned())),
            ("condition", TEXT, Some(details.condition)),
            ("reading", DataType::Json, Some(Json::Object(reading).to_string())),
            ("tags", DataType::Json, Some(Json::Object(tags).to_string())),
            ("start_time", TEXT, start_ms.map(time)),
            ("clear_time", TEXT, clear_ms.map(time)),
            ("alarm_id", TEXT, summary.is_none().then(|| self.id.to_owned())),
            ("series", TEXT, series),
            ("summary", DataType::Json, counts.as_ref().map(Json::to_string)),
        ];
        Some(Content { time_ms: summary.map(|summary| summary.end_ms).or(clear_ms).or(start_ms), cells })
    }

    /// The status, the text and the reading of a raised or cleared alarm.
    fn change(&self, subject: &str, details: &Details) -> (&'static str, String, Map<String, Json>) {
        let cause = match (self.clear_ms, &details.cleared_by) {
            (None, _) => {
                return (
                    "RAISED",
                    format!("{}: {subject}: {}", self.severity, details.text),
                    details.reading.clone(),
                );
            }
            (Some(_), Some(reading)) if !reading.is_empty() => {
                return (
                    "CLEARED",
                    format!("CLEARED: {subject}{}", details.clearing_text()),
                    reading.clone(),
                );
            }
            (Some(_), Some(_)) => "the alert no longer watches it",
            (Some(_), None) => "by a user or a chain",
        };
        // No recovery, so the reading stays the one that raised it.
        ("CLEARED", format!("CLEARED: {subject} ({cause})"), details.reading.clone())
    }
}

fn summary_text(subject: &str, summary: &Summary) -> String {
    let Summary { alarms, active, tables, start_ms, end_ms, .. } = *summary;
    let tables = if tables == 1 { String::new() } else { format!(" of {tables} tables") };
    let noun = if alarms == 1 { "alarm" } else { "alarms" };
    let (start, end) = (time(start_ms), time(end_ms));
    format!(
        "SUMMARY: {subject}: old readings{tables} gave {alarms} {noun} from {start} to {end}, {active} still active"
    )
}

fn time(ms: i64) -> String {
    format_timestamp(ms, Precision::Ms, Zone::UTC)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The text of the notification for a cleared or active alarm of a table with a generated name.
    fn text(details: &Details, clear_ms: Option<i64>) -> Option<String> {
        let table = "t_a741b446692156ee4e5d7c196a6a078b";
        let row = AlarmRow {
            id: "",
            database: "d",
            table,
            alert: "weak",
            severity: "MAJOR",
            start_ms: Some(0),
            clear_ms,
        };
        let Content { cells: [(_, _, text), ..], .. } = row.content(details.clone(), "hook")?;
        text
    }

    fn details() -> Details {
        let json = r#"{"text":"r < 0.5 (r = 0.225001)","condition":"r < 0.5","reading":{},"alertId":1,
            "tags":{"group_id":7,"tag_tbname":"inv2"},"clearedBy":{"r":0.50000012345}}"#;
        Details::parse(json).unwrap()
    }

    #[test]
    fn the_members_are_those_that_templates_are_checked_against() {
        let (id, database, table, alert, severity) = Default::default();
        let row = AlarmRow { id, database, table, alert, severity, start_ms: None, clear_ms: None };
        let cells =
            row.content(Details { notify: Some("hook".to_owned()), ..details() }, "hook").unwrap().cells;
        let names = |data_type| cells.iter().filter(move |cell| cell.1 == data_type).map(|cell| cell.0);
        assert_eq!(Vec::from_iter(["ts"].into_iter().chain(names(TEXT))), model::alert::NOTIFICATION_VALUES);
        assert_eq!(Vec::from_iter(names(DataType::Json)), model::alert::NOTIFICATION_OBJECTS);
    }

    #[test]
    fn the_text_names_the_series_and_rounds_the_reading() {
        assert_eq!(text(&details(), None), None);
        let details = Details { notify: Some("hook".to_owned()), ..details() };
        assert_eq!(text(&details, None).unwrap(), "MAJOR: weak on d.inv2: r < 0.5 (r = 0.225001)");
        assert_eq!(text(&details, Some(1)).unwrap(), "CLEARED: weak on d.inv2 (r = 0.5000001)");
    }

    #[test]
    fn only_a_summary_that_names_the_integration_is_sent() {
        let summary = Summary { alarms: 9, active: 1, tables: 3, start_ms: 0, end_ms: 1_000, notify: None };
        assert_eq!(text(&Details { summary: Some(summary.clone()), ..details() }, Some(1)), None);
        let summary = Some(Summary { notify: Some("hook".to_owned()), ..summary });
        assert_eq!(
            text(&Details { summary, ..details() }, Some(1)).unwrap(),
            "SUMMARY: weak on d: old readings of 3 tables gave 9 alarms from 1970-01-01T00:00:00.000Z to \
             1970-01-01T00:00:01.000Z, 1 still active"
        );
    }
}
