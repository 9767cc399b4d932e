//! Rows of a result as the points of one write.

use std::borrow::Cow;
use std::sync::Arc;

use ingest::points::{Chunk, Cursor, Decoder, Field, Scalar, SeriesId};
use model::{Error, Result};

use crate::context::Memory;
use crate::eval::heap_bytes;
use crate::scalar::Value;
use crate::source::Batch;
use crate::syntax::Name;
use crate::syntax::ast::Literal;

/// The offset of a point, in a cursor or an error, is the number of its row.
pub(super) struct Points {
    runs: Vec<Run>,
    rows: usize,
    bytes: usize,
    memory: Memory,
}

/// The columns that are written as fields, each with its name.
pub(super) type FieldColumns = Arc<[(usize, String)]>;

/// A series of the target.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct SeriesKey {
    pub measurement: Arc<str>,
    /// No value is empty.
    pub tags: Vec<(Arc<str>, Arc<str>)>,
}

/// Consecutive rows of one series.
struct Run {
    first_row: usize,
    series: Arc<SeriesKey>,
    columns: FieldColumns,
    batch: Batch,
}

impl Points {
    pub const fn new(memory: Memory) -> Self {
        Self { runs: Vec::new(), rows: 0, bytes: 0, memory }
    }

    pub fn push(&mut self, series: Arc<SeriesKey>, columns: FieldColumns, batch: Batch) -> Result<()> {
        let tags = series.tags.iter().map(|tag| 2 * size_of_val(tag) + tag.1.len());
        self.bytes += 2 * size_of::<Run>()
            + size_of::<SeriesKey>()
            + tags.sum::<usize>()
            + batch.times.capacity() * size_of::<i64>()
            + batch.values.capacity() * size_of::<Value>()
            + batch.values.iter().map(heap_bytes).sum::<usize>();
        self.memory.resize(self.bytes)?;
        let first_row = self.rows;
        self.rows += batch.times.len();
        self.runs.push(Run { first_row, series, columns, batch });
        Ok(())
    }

    /// The runs from the one that has `row` on.
    fn runs_from(&self, row: usize) -> impl Iterator<Item = &Run> {
        let before = self.runs.partition_point(|run| run.first_row + run.batch.times.len() <= row);
        self.runs.get(before..).into_iter().flatten()
    }
}

impl Decoder for Points {
    fn protocol(&self) -> &'static str {
        "influxql"
    }

    fn bytes(&self) -> usize {
        self.bytes
    }

    fn read(&self, from: Cursor, chunk: &mut Chunk) -> Result<Option<Cursor>> {
        chunk.use_influxdb_types();
        let mut fields = Vec::new();
        for run in self.runs_from(from.offset) {
            let (text, mut known) = (run.series.text(), None::<SeriesId>);
            let rows = (run.first_row..).zip(run.batch.rows());
            for (offset, (time_ns, values)) in rows.skip(from.offset.saturating_sub(run.first_row)) {
                fields.clear();
                fields.extend(written(&run.columns, values).filter_map(|(name, value)| {
                    Some(Field { name: Cow::Borrowed(name), value: scalar(value)?, offset })
                }));
                if fields.is_empty() {
                    continue;
                }
                if chunk.is_full() {
                    return Ok(Some(Cursor { offset, item: 0 }));
                }
                let mut used = known;
                let is_taken = chunk.point(|chunk| {
                    let series = match known.or_else(|| chunk.find_series(&text)) {
                        Some(series) => series,
                        None => {
                            let key = &run.series;
                            chunk.add_series(&text, &key.measurement, &mut key.tag_fields(offset), offset)?
                        }
                    };
                    used = Some(series);
                    chunk.add_row(series, &mut fields, Some(time_ns.into()), offset)
                });
                // A series leaves the chunk with the point that added it.
                if is_taken {
                    known = used;
                }
            }
        }
        Ok(None)
    }

    fn locate(&self, error: Error, _: usize) -> Error {
        error
    }

    /// The point in the form of line protocol, with InfluxQL's quotes.
    fn excerpt(&self, offset: usize) -> String {
        let Some(run) = self.runs_from(offset).next() else { return String::new() };
        let Some((time_ns, values)) = run.batch.rows().nth(offset - run.first_row) else {
            return String::new();
        };
        let tags = run.series.tags.iter().map(|(key, value)| format!(",{}={}", Name(key), Name(value)));
        let fields =
            written(&run.columns, values).map(|(name, value)| format!("{}={}", Name(name), text(value)));
        let (tags, fields) = (tags.collect::<String>(), Vec::from_iter(fields).join(","));
        format!("{}{tags} {fields} {time_ns}", Name(&run.series.measurement))
    }
}

impl SeriesKey {
    /// What the writer's cache knows the series by. UTF-8 has no byte 0xff.
    fn text(&self) -> Vec<u8> {
        let mut text = self.measurement.as_bytes().to_vec();
        for part in self.tags.iter().flat_map(|(key, value)| [key, value]) {
            text.push(0xff);
            text.extend_from_slice(part.as_bytes());
        }
        text
    }

    fn tag_fields(&self, offset: usize) -> Vec<Field<'_>> {
        let mut fields = Vec::with_capacity(self.tags.len());
        for (key, value) in &self.tags {
            fields.push(Field {
                name: Cow::Borrowed(key),
                value: Scalar::nchar(Cow::Borrowed(value)),
                offset,
            });
        }
        fields
    }
}

/// The fields of a row that a point can have.
pub(super) fn written<'a>(
    columns: &'a [(usize, String)],
    values: &'a [Value],
) -> impl Iterator<Item = (&'a str, &'a Value)> {
    let fields = columns.iter().filter_map(|(index, name)| Some((name.as_str(), values.get(*index)?)));
    fields.filter(|(_, value)| match value {
        Value::Float(float) => float.is_finite(),
        other => !other.is_null(),
    })
}

fn scalar(value: &Value) -> Option<Scalar<'_>> {
    Some(match value {
        Value::Null => return None,
        Value::Float(float) => Scalar::double(*float),
        Value::Integer(integer) => Scalar::bigint(*integer),
        Value::Unsigned(integer) => Scalar::ubigint(*integer),
        Value::String(text) => Scalar::varchar(Cow::Borrowed(text)),
        Value::Boolean(truth) => Scalar::boolean(*truth),
    })
}

fn text(value: &Value) -> String {
    match value {
        Value::Null => String::new(),
        Value::Float(float) => float.to_string(),
        Value::Integer(integer) => format!("{integer}i"),
        Value::Unsigned(integer) => format!("{integer}u"),
        Value::String(text) => Literal::String(text.to_string()).to_string(),
        Value::Boolean(truth) => truth.to_string(),
    }
}
