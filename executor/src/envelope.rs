//! The JSON that sinks send for a topic's rows and metadata events.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use client::Column;
use model::{DataType, Precision, Value};
use serde::ser::SerializeMap as _;
use serde::{Serialize, Serializer};

use crate::config::Metadata;

/// The metadata key that every envelope has.
pub(crate) const INTEGRATION_NAME: &str = "integrationName";

/// The content of an item.
pub(crate) struct Decoded<'a> {
    pub topic: &'a str,
    pub database: &'a str,
    pub table: Option<&'a str>,
    pub vgroup: u32,
    pub version: u64,
    pub precision: Precision,
    /// When the server received the write.
    pub written_ns: i64,
    pub payload: Payload<'a>,
}

/// What a sink sends if it omits the envelope.
#[derive(Serialize)]
#[serde(untagged)]
pub(crate) enum Payload<'a> {
    Row(Row<'a>),
    Rows(Vec<Row<'a>>),
    Meta(serde_json::Value),
}

/// Serializes as an object, in column order.
#[derive(Default)]
pub(crate) struct Row<'a> {
    pub columns: &'a [Column],
    pub values: Vec<Value>,
}

/// A payload with its origin and the integration's metadata.
pub(crate) struct Envelope<'a> {
    pub message: &'a Decoded<'a>,
    pub metadata: &'a Metadata,
}

impl Decoded<'_> {
    /// The first timestamp of the first row, or else the time of the write, in the database's precision.
    fn timestamp(&self) -> i64 {
        let row = match &self.payload {
            Payload::Row(row) => Some(row),
            Payload::Rows(rows) => rows.first(),
            Payload::Meta(_) => None,
        };
        let first = row.into_iter().flat_map(|row| &row.values).find_map(|value| match value {
            Value::Timestamp(ticks) => Some(*ticks),
            _ => None,
        });
        first.unwrap_or_else(|| self.precision.ticks_from_ns(self.written_ns))
    }
}

impl Serialize for Envelope<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let message = self.message;
        let (event_type, payload_key) = match message.payload {
            Payload::Row(_) => ("ROW", "row"),
            Payload::Rows(_) => ("ROWS", "rows"),
            Payload::Meta(_) => ("META", "meta"),
        };
        let mut map = serializer.serialize_map(None)?;
        map.serialize_entry("eventType", event_type)?;
        map.serialize_entry("topic", message.topic)?;
        map.serialize_entry("db", message.database)?;
        map.serialize_entry("table", &message.table)?;
        map.serialize_entry("vgroup", &message.vgroup)?;
        map.serialize_entry("version", &message.version)?;
        map.serialize_entry("ts", &message.timestamp())?;
        map.serialize_entry("precision", message.precision.as_str())?;
        map.serialize_entry(payload_key, &message.payload)?;
        map.serialize_entry("metadata", self.metadata)?;
        map.end()
    }
}

impl Serialize for Row<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let cells = self.columns.iter().zip(&self.values);
        serializer.collect_map(cells.map(|(column, value)| (&column.name, Cell(column.data_type, value))))
    }
}

struct Cell<'a>(DataType, &'a Value);

impl Serialize for Cell<'_> {
    /// serde_json writes NaN and the infinities as null. A DECIMAL stays a string, so that no receiver rounds it.
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self.1 {
            Value::Null => serializer.serialize_none(),
            Value::Bool(value) => value.serialize(serializer),
            Value::Int(value) | Value::Timestamp(value) => value.serialize(serializer),
            Value::UInt(value) => value.serialize(serializer),
            Value::Float(value) => value.serialize(serializer),
            Value::Double(value) => value.serialize(serializer),
            Value::Text(text) if self.0 == DataType::Json => match text.parse::<serde_json::Value>() {
                Ok(json) => json.serialize(serializer),
                Err(_) => text.serialize(serializer),
            },
            Value::Text(text) => text.serialize(serializer),
            Value::Bytes(bytes) => STANDARD.encode(bytes).serialize(serializer),
        }
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use std::sync::LazyLock;

    use serde_json::json;

    use super::*;

    fn column(name: &str, data_type: DataType) -> Column {
        Column { name: name.into(), data_type, precision: Precision::Ms }
    }

    fn message(payload: Payload<'_>) -> Decoded<'_> {
        Decoded {
            topic: "readings",
            database: "power",
            table: Some("d1"),
            vgroup: 2,
            version: 7,
            precision: Precision::Ms,
            written_ns: 5_000_000,
            payload,
        }
    }

    fn row(site: Option<&str>) -> Row<'static> {
        static COLUMNS: LazyLock<[Column; 2]> =
            LazyLock::new(|| [column("ts", DataType::Timestamp), column("site", DataType::Varchar(64))]);
        let site = site.map_or(Value::Null, |site| Value::Text(site.into()));
        Row { columns: &*COLUMNS, values: vec![Value::Timestamp(1000), site] }
    }

    /// A row with the columns `ts` and `site`.
    pub(crate) fn reading(site: Option<&str>) -> Decoded<'static> {
        message(Payload::Row(row(site)))
    }

    pub(crate) fn event(meta: serde_json::Value) -> Decoded<'static> {
        Decoded { table: None, ..message(Payload::Meta(meta)) }
    }

    #[test]
    fn envelopes_of_a_row_a_block_and_an_event() {
        let metadata = Metadata::from([("line".into(), "7".into())]);
        let encode =
            |message| serde_json::to_value(Envelope { message: &message, metadata: &metadata }).unwrap();
        assert_eq!(
            encode(reading(Some("a"))),
            json!({"eventType": "ROW", "topic": "readings", "db": "power", "table": "d1", "vgroup": 2, "version": 7,
                "ts": 1000, "precision": "ms", "row": {"ts": 1000, "site": "a"}, "metadata": {"line": "7"}})
        );
        let block = encode(message(Payload::Rows(vec![row(None), row(Some("b"))])));
        assert_eq!(block["eventType"], "ROWS");
        assert_eq!(block["rows"], json!([{"ts": 1000, "site": null}, {"ts": 1000, "site": "b"}]));
        let meta = encode(event(json!({"type": "drop"})));
        assert_eq!(
            json!([meta["eventType"], meta["meta"], meta["ts"], meta["table"]]),
            json!(["META", {"type": "drop"}, 5, null])
        );
    }

    #[test]
    fn values_keep_their_digits_and_their_order() {
        let (columns, values): (Vec<_>, Vec<_>) = [
            (column("u", DataType::UBigInt), Value::UInt(u64::MAX)),
            (column("i", DataType::BigInt), Value::Int(i64::MIN)),
            (column("f", DataType::Float), Value::Float(10.3)),
            (column("nan", DataType::Double), Value::Double(f64::NAN)),
            (column("inf", DataType::Float), Value::Float(f32::INFINITY)),
            (column("b", DataType::Varbinary(4)), Value::Bytes(vec![0, 255])),
            (column("d", DataType::Decimal { precision: 4, scale: 2 }), Value::Text("1.50".into())),
            (column("j", DataType::Json), Value::Text(r#"{"k":1}"#.into())),
        ]
        .into_iter()
        .unzip();
        assert_eq!(
            serde_json::to_string(&Row { columns: &columns, values }).unwrap(),
            r#"{"u":18446744073709551615,"i":-9223372036854775808,"f":10.3,"nan":null,"inf":null,"b":"AP8=","d":"1.50","j":{"k":1}}"#
        );
    }
}
