//! An item as the body of a dead letter: a format byte, and then postcard.

use std::sync::Arc;

use arrow_array::{
    ArrayRef, BinaryArray, BooleanArray, Decimal128Array, Float32Array, Float64Array, Int64Array,
    StringArray, TimestampNanosecondArray, UInt64Array,
};
use client::Column;
use model::{DataType, Precision, Value};
use serde::{Deserialize, Serialize};

use super::row::{Batch, Layout};
use super::{Item, Kind, Source};

/// A change to [`Stored`] or to a type in it needs a new one. Enums may grow at the end.
const FORMAT: u8 = 1;

/// All that a sink can read of an item.
#[derive(Serialize, Deserialize)]
pub(super) struct Stored {
    pub kind: Kind,
    pub topic: String,
    pub database: String,
    pub stable: Option<String>,
    pub originator: Option<String>,
    pub vgroup: u32,
    pub version: u64,
    pub index: usize,
    pub record_rows: usize,
    pub precision: Precision,
    pub written_ns: i64,
    /// Empty unless it is a metadata event.
    pub json: String,
    pub columns: Vec<StoredColumn>,
}

#[derive(Serialize, Deserialize)]
pub(super) struct StoredColumn {
    pub name: String,
    pub data_type: DataType,
    pub precision: Precision,
    /// One for each row.
    pub values: Vec<Value>,
}

impl Item {
    /// The body of its dead letter.
    pub(crate) fn to_body(&self) -> Option<Vec<u8>> {
        let Batch { source, layout, .. } = &*self.batch;
        let column = |(index, column): (usize, &Column)| StoredColumn {
            name: column.name.clone(),
            data_type: column.data_type,
            precision: column.precision,
            values: self.rows().map(|row| row.value(index)).collect(),
        };
        let stored = Stored {
            kind: self.kind,
            topic: source.topic.clone(),
            database: source.database.clone(),
            stable: layout.stable.clone(),
            originator: self.originator().map(str::to_owned),
            vgroup: source.vgroup,
            version: self.version,
            index: self.index,
            record_rows: self.record_rows(),
            precision: source.precision,
            written_ns: source.written_ns,
            json: if self.kind == Kind::Meta { source.json.clone() } else { String::new() },
            columns: layout.columns.iter().enumerate().map(column).collect(),
        };
        postcard::to_vec(&(FORMAT, stored)).ok()
    }

    /// Reads the result of [`Self::to_body`], for a retry.
    pub(crate) fn of_body(body: &[u8]) -> Option<Self> {
        postcard::from_bytes::<Stored>(body.strip_prefix(&[FORMAT])?).ok()?.into_item()
    }
}

impl Stored {
    pub(super) fn into_item(self) -> Option<Item> {
        let rows = self.columns.first().map_or(0, |column| column.values.len());
        let arrays = self.columns.iter().map(array).collect::<Option<_>>()?;
        let column = |StoredColumn { name, data_type, precision, .. }| Column { name, data_type, precision };
        let mut layout = Layout::new(self.columns.into_iter().map(column).collect());
        layout.stable = self.stable;
        let source = Source {
            topic: self.topic,
            database: self.database,
            vgroup: self.vgroup,
            precision: self.precision,
            written_ns: self.written_ns,
            json: self.json,
            records: vec![(self.version, self.record_rows)],
            is_retry: true,
        };
        Some(Item {
            batch: Arc::new(Batch { source: Arc::new(source), layout: Arc::new(layout), arrays }),
            kind: self.kind,
            rows: 0..rows,
            originator: self.originator.map(Arc::from),
            version: self.version,
            index: self.index,
        })
    }
}

/// An array from which a [`super::Row`] reads the same values again. Its Arrow type may be wider than the column's.
fn array(column: &StoredColumn) -> Option<ArrayRef> {
    let values = column.values.iter();
    macro_rules! collect {
        ($array:ty, $pattern:pat => $value:expr) => {
            values.map(|value| if let $pattern = value { Some($value) } else { None }).collect::<$array>()
        };
    }
    Some(match (column.values.iter().find(|value| **value != Value::Null), column.data_type) {
        (None | Some(Value::Null | Value::Int(_)), _) => {
            Arc::new(collect!(Int64Array, Value::Int(it) => *it))
        }
        (Some(Value::Bool(_)), _) => Arc::new(collect!(BooleanArray, Value::Bool(it) => *it)),
        (Some(Value::UInt(_)), _) => Arc::new(collect!(UInt64Array, Value::UInt(it) => *it)),
        (Some(Value::Float(_)), _) => Arc::new(collect!(Float32Array, Value::Float(it) => *it)),
        (Some(Value::Double(_)), _) => Arc::new(collect!(Float64Array, Value::Double(it) => *it)),
        (Some(Value::Timestamp(_)), _) => {
            Arc::new(collect!(TimestampNanosecondArray, Value::Timestamp(it) => *it))
        }
        (Some(Value::Text(_)), DataType::Decimal { precision, scale }) => {
            // The text has every digit of the scale.
            let numbers =
                collect!(Decimal128Array, Value::Text(it) => it.replace('.', "").parse::<i128>().ok()?);
            Arc::new(numbers.with_precision_and_scale(precision, scale.try_into().ok()?).ok()?)
        }
        (Some(Value::Text(_)), _) => Arc::new(collect!(StringArray, Value::Text(it) => it.as_str())),
        (Some(Value::Bytes(_)), _) => Arc::new(collect!(BinaryArray, Value::Bytes(it) => it.as_slice())),
    })
}

#[cfg(test)]
mod tests {
    use arrow_array::{Int8Array, TimestampMillisecondArray};
    use serde_json::json;

    use super::*;
    use crate::envelope::write_payload;
    use crate::item::testing::{block, event, reading, row};

    fn described(item: &Item) -> String {
        let mut payload = Vec::new();
        write_payload(item, &mut payload);
        let columns = item.rows().next().map(|row| row.columns());
        let origin = (item.position(), item.database(), item.table(), item.timestamp());
        format!("{} {columns:?} {origin:?}", String::from_utf8(payload).unwrap())
    }

    #[test]
    fn a_body_gives_the_same_item_back() {
        let decimal = Decimal128Array::from(vec![-5]).with_precision_and_scale(10, 2).unwrap();
        let all_types = row(vec![
            ("ts", DataType::Timestamp, Arc::new(TimestampMillisecondArray::from(vec![-1]))),
            ("tiny", DataType::TinyInt, Arc::new(Int8Array::from(vec![-128]))),
            ("big", DataType::UBigInt, Arc::new(UInt64Array::from(vec![u64::MAX]))),
            ("flag", DataType::Bool, Arc::new(BooleanArray::from(vec![true]))),
            ("float", DataType::Float, Arc::new(Float32Array::from(vec![0.1]))),
            ("nan", DataType::Double, Arc::new(Float64Array::from(vec![f64::NAN]))),
            ("price", DataType::Decimal { precision: 10, scale: 2 }, Arc::new(decimal)),
            ("blob", DataType::Blob, Arc::new(BinaryArray::from(vec![&[0, 255][..]]))),
        ]);
        for item in [all_types, reading(None), block(&[None, Some("é")]), event(&json!({"type": "drop"}))] {
            let read = Item::of_body(&item.to_body().unwrap()).unwrap();
            assert_eq!(described(&read), described(&item));
            assert!(read.is_retry() && !item.is_retry());
        }
    }

    #[test]
    fn golden_bytes() {
        let golden: [&[u8]; 3] = [
            b"\x01\x00\x08readings\x05power\x00\x01\x02d1\x02\x07\x00\x00\x00\x80\xad\xe2\x04\x00",
            b"\x02\x02ts\x08\x00\x01\x06\xd0\x0f",
            b"\x04site\x07\x40\x00\x01\x07\x01x",
        ];
        let body = reading(Some("x")).to_body().unwrap();
        assert_eq!(body, golden.concat());
        assert!((0..body.len()).all(|length| Item::of_body(&body[..length]).is_none()));
    }
}
