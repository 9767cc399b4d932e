//! Items for tests. They are at version 7 of vgroup 2.

use std::sync::Arc;

use arrow_array::{
    ArrayRef, BinaryArray, BooleanArray, StringArray, TimestampMillisecondArray, TimestampNanosecondArray,
    UInt8Array,
};
use client::Column;
use model::mqtt::{DATABASE, MESSAGES_TOPIC, Message, Properties};
use model::{DataType, Precision};

use super::row::{Batch, Layout};
use super::{Item, Kind, Source};

type Columns<'a> = Vec<(&'a str, DataType, ArrayRef)>;

fn source() -> Source {
    let (topic, database) = ("readings".into(), "power".into());
    Source {
        topic,
        database,
        vgroup: 2,
        precision: Precision::Ms,
        written_ns: 5_000_000,
        json: String::new(),
        records: Vec::new(),
        is_retry: false,
    }
}

fn batch(source: Source, columns: Columns<'_>) -> Arc<Batch> {
    let precision = source.precision;
    let column =
        |(name, data_type, array): (&str, _, _)| (Column { name: name.into(), data_type, precision }, array);
    let (columns, arrays) = columns.into_iter().map(column).unzip();
    Arc::new(Batch { source: Arc::new(source), layout: Arc::new(Layout::new(columns)), arrays })
}

fn item(batch: Arc<Batch>, kind: Kind, originator: Option<&str>) -> Item {
    let rows = 0..batch.arrays.first().map_or(0, |array| array.len());
    Item { batch, kind, rows, originator: originator.map(Arc::from), version: 7, index: 0 }
}

/// Rows with `ts` = 1000 and a text column.
pub(super) fn readings<'a>(name: &str, texts: &[impl Into<Option<&'a str>> + Copy]) -> Arc<Batch> {
    let times = Arc::new(TimestampMillisecondArray::from(vec![1000; texts.len()]));
    let texts = Arc::new(texts.iter().map(|text| (*text).into()).collect::<StringArray>());
    batch(source(), vec![("ts", DataType::Timestamp, times), (name, DataType::Varchar(64), texts)])
}

/// A row of the table `d1` in the topic `readings`. Each array has one value.
pub(crate) fn row(columns: Columns<'_>) -> Item {
    item(batch(source(), columns), Kind::Row, Some("d1"))
}

/// A row of `d1` with the columns `ts` and `site`.
pub(crate) fn reading(site: Option<&str>) -> Item {
    item(readings("site", &[site]), Kind::Row, Some("d1"))
}

/// A block of such rows.
pub(crate) fn block(sites: &[Option<&str>]) -> Item {
    item(readings("site", sites), Kind::Rows, Some("d1"))
}

pub(crate) fn event(meta: &serde_json::Value) -> Item {
    item(batch(Source { json: meta.to_string(), ..source() }, Vec::new()), Kind::Meta, None)
}

/// An MQTT message that the node `n1` received.
pub(crate) fn published(message: &Message) -> Item {
    let text = |text: Option<&str>| Arc::new(StringArray::from(vec![text]));
    let properties = Some(&message.properties).filter(|properties| **properties != Properties::default());
    let properties = properties.map(|properties| serde_json::to_string(properties).unwrap());
    let columns: Columns<'_> = vec![
        ("ts", DataType::Timestamp, Arc::new(TimestampNanosecondArray::from(vec![message.received_ns]))),
        ("payload", DataType::Varbinary(1024), Arc::new(BinaryArray::from(vec![&*message.payload]))),
        ("qos", DataType::UTinyInt, Arc::new(UInt8Array::from(vec![message.qos]))),
        ("retain", DataType::Bool, Arc::new(BooleanArray::from(vec![message.retain]))),
        ("client_id", DataType::Varchar(256), text(Some(&message.client_id))),
        ("node", DataType::Varchar(256), text(Some("n1"))),
        ("props", DataType::Varchar(1024), text(properties.as_deref())),
        ("topic", DataType::Varchar(1024), text(Some(&message.topic))),
    ];
    let source = Source {
        topic: MESSAGES_TOPIC.into(),
        database: DATABASE.into(),
        precision: Precision::Ns,
        ..source()
    };
    item(batch(source, columns), Kind::Mqtt, Some(&message.topic))
}
