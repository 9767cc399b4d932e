//! An item from the listed text of a dead letter. That is all that storage formats before 10 have kept.

use std::fmt;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use model::dead_letter::{DeadLetter, TopicShape};
use model::{DataType, VARCHAR_BYTES_MAX, Value};
use serde::de::{MapAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::Value as Json;

use super::stored::{Stored, StoredColumn};
use super::{Item, Kind, TABLE_COLUMN};

const TEXT: DataType = DataType::Varchar(VARCHAR_BYTES_MAX);
/// The types that the JSON of a value does not tell apart.
const DECLARED: [DataType; 13] = [
    DataType::Timestamp,
    DataType::TinyInt,
    DataType::SmallInt,
    DataType::Int,
    DataType::BigInt,
    DataType::UTinyInt,
    DataType::USmallInt,
    DataType::UInt,
    DataType::UBigInt,
    DataType::Float,
    DataType::Double,
    DataType::Varbinary(VARCHAR_BYTES_MAX),
    DataType::Blob,
];

/// The members of an object, in order.
struct Members(Vec<(String, Json)>);

#[derive(Deserialize)]
struct Declared {
    name: String,
    #[serde(rename = "type")]
    type_name: String,
}

#[derive(Deserialize)]
struct Published {
    #[serde(rename = "topicName")]
    topic: String,
    payload: String,
}

impl Item {
    /// `None` if the text was cut. Rows know their table only if the topic selects it.
    pub(crate) fn of_text(
        letter: &DeadLetter,
        text: &str,
        topic: &TopicShape,
        is_mqtt: bool,
    ) -> Option<Self> {
        let mut stored = Stored {
            kind: Kind::Row,
            topic: topic.name.clone(),
            database: topic.database.clone(),
            stable: None,
            originator: None,
            vgroup: letter.vgroup,
            version: letter.version,
            // The true one is unknown, and sinks tell the items of a record apart by it.
            index: usize::try_from(letter.id).unwrap_or(0),
            record_rows: 0,
            precision: topic.precision,
            written_ns: letter.id,
            json: String::new(),
            columns: Vec::new(),
        };
        if is_mqtt {
            let Published { topic: name, payload } = serde_json::from_str(text).ok()?;
            let column = |name: &str, data_type, value| StoredColumn {
                name: name.to_owned(),
                data_type,
                precision: topic.precision,
                values: vec![value],
            };
            stored.columns = vec![
                column("ts", DataType::Timestamp, Value::Timestamp(topic.precision.ticks_from_ns(letter.id))),
                column("payload", DataType::Blob, Value::Bytes(STANDARD.decode(payload).ok()?)),
                column("qos", DataType::TinyInt, Value::Int(1)),
            ];
            return Stored { kind: Kind::Mqtt, originator: Some(name), ..stored }.into_item();
        }
        let rows: Vec<Members> = if text.starts_with('[') {
            stored.kind = Kind::Rows;
            serde_json::from_str(text).ok()?
        } else {
            vec![serde_json::from_str(text).ok()?]
        };
        let first = &rows.first()?.0;
        // The rows of the other topics start with their timestamp.
        if topic.schema_json.is_none() && !first.first()?.1.is_i64() {
            return Stored { kind: Kind::Meta, json: text.to_owned(), ..stored }.into_item();
        }
        let table = first.iter().find(|(name, _)| name == TABLE_COLUMN && topic.schema_json.is_some());
        stored.originator = table.and_then(|(_, table)| table.as_str()).map(str::to_owned);
        Stored { columns: columns(&rows, topic)?, ..stored }.into_item()
    }
}

fn columns(rows: &[Members], topic: &TopicShape) -> Option<Vec<StoredColumn>> {
    let declared: Vec<Declared> = serde_json::from_str(topic.schema_json.as_deref().unwrap_or("[]")).ok()?;
    let column = |(index, (name, _)): (usize, &(String, Json))| {
        let type_name = declared.iter().find(|column| column.name == *name).map(|column| &*column.type_name);
        let known = DECLARED.into_iter().find(|data_type| Some(data_type.name()) == type_name);
        let known = known.or((topic.schema_json.is_none() && index == 0).then_some(DataType::Timestamp));
        let guesses =
            [DataType::BigInt, DataType::UBigInt, DataType::Double, DataType::Bool, TEXT, DataType::Json];
        known.into_iter().chain(guesses).find_map(|data_type| {
            let values =
                rows.iter().map(|row| value(&row.0.get(index)?.1, data_type)).collect::<Option<_>>()?;
            Some(StoredColumn { name: name.clone(), data_type, precision: topic.precision, values })
        })
    };
    rows.first()?.0.iter().enumerate().map(column).collect()
}

/// `None` if `json` is not a value of that type.
fn value(json: &Json, data_type: DataType) -> Option<Value> {
    match data_type {
        _ if json.is_null() => Some(Value::Null),
        DataType::Timestamp => json.as_i64().map(Value::Timestamp),
        DataType::Bool => json.as_bool().map(Value::Bool),
        DataType::TinyInt | DataType::SmallInt | DataType::Int | DataType::BigInt => {
            json.as_i64().map(Value::Int)
        }
        DataType::UTinyInt | DataType::USmallInt | DataType::UInt | DataType::UBigInt => {
            json.as_u64().map(Value::UInt)
        }
        DataType::Float => json.as_f64()?.to_string().parse().ok().map(Value::Float),
        DataType::Double => json.as_f64().map(Value::Double),
        DataType::Json => Some(Value::Text(json.to_string())),
        _ if data_type.is_binary() => STANDARD.decode(json.as_str()?).ok().map(Value::Bytes),
        _ => json.as_str().map(|text| Value::Text(text.to_owned())),
    }
}

impl<'de> Deserialize<'de> for Members {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(Self(Vec::new()))
    }
}

impl<'de> Visitor<'de> for Members {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut map: A) -> Result<Self, A::Error> {
        while let Some(member) = map.next_entry()? {
            self.0.push(member);
        }
        Ok(self)
    }
}

#[cfg(test)]
mod tests {

    use model::Precision;
    use model::dead_letter::Content as Kept;

    use super::*;
    use crate::envelope::write_payload;
    use crate::item::Content;

    const SCHEMA: &str =
        r#"[{"name":"t","type":"TIMESTAMP","length":8},{"name":"f","type":"FLOAT","length":4}]"#;

    fn read(text: &str, schema: Option<&str>, is_mqtt: bool) -> Option<Item> {
        let (topic, content) = ("readings".to_owned(), Kept::Text(text.to_owned()));
        let letter = DeadLetter { id: 9, topic, vgroup: 2, version: 7, attempts: 1, retries: 0, content };
        let (name, database) = (letter.topic.clone(), "power".to_owned());
        let topic =
            TopicShape { name, database, precision: Precision::Ms, schema_json: schema.map(str::to_owned) };
        Item::of_text(&letter, text, &topic, is_mqtt)
    }

    #[test]
    fn a_whole_text_is_sent_as_it_was_and_a_cut_one_is_refused() {
        let row =
            r#"{"z":18446744073709551615,"t":1000,"f":0.1,"tbname":"d1","n":null,"d":0.30000000000000004}"#;
        let cases = [
            (row, Some(SCHEMA), false),
            (r#"[{"ts":5,"v":null,"on":true},{"ts":6,"v":"x","on":false}]"#, None, false),
            (r#"{"type":"drop","tableName":"d1"}"#, None, false),
            (r#"{"topicName":"a/b","payload":"AP8="}"#, Some("[]"), true),
        ];
        for (text, schema, is_mqtt) in cases {
            let mut payload = Vec::new();
            write_payload(&read(text, schema, is_mqtt).unwrap(), &mut payload);
            assert_eq!(String::from_utf8(payload).unwrap(), text);
            assert!((0..text.len()).all(|length| read(&text[..length], schema, is_mqtt).is_none()), "{text}");
        }
        let item = read(row, Some(SCHEMA), false).unwrap();
        assert_eq!((item.table(), item.timestamp()), (Some("d1"), 1000));
        assert!(matches!(read(cases[2].0, None, false).unwrap().content(), Content::Meta(_)));
    }
}
