//! Reads the result of an alert's query as one row for each key.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use arrow::array::ArrayRef;
use arrow::compute::cast;
use arrow::record_batch::RecordBatch;
use model::{Code, Error, Result, Zone};
use query::plan::OutputColumn;
use query::topic::{ResultCondition, Verdict};
use text::json::{ColumnWriter, Encoder, Object};

use super::originator::originator;

/// The most keys that a run raises.
const KEYS_MAX: usize = 10_000;
/// A longer reading or longer tags are left out.
const JSON_BYTES_MAX: usize = 4_096;
/// It tells NaN from NULL, and writes a JSON tag as text.
const KEY_ENCODER: Encoder = Encoder::command_line(Zone::UTC);
const DETAILS_ENCODER: Encoder = Encoder::rest(Zone::UTC);

/// The first row of a key, as two JSON objects. One that is too long is empty text.
pub(super) struct Row {
    /// The columns of the key.
    pub tags: String,
    /// The other columns.
    pub reading: String,
}

/// The keys of a complete run, by originator.
#[derive(Default)]
pub(super) struct Returned {
    /// Those whose alarms should be active.
    pub raising: BTreeMap<String, Row>,
    /// Those with an active alarm and a row that meets CLEAR WHEN.
    pub clearing: BTreeMap<String, Row>,
}

/// WHEN and CLEAR WHEN in one run.
pub(super) struct Conditions<'a> {
    pub compiled: ResultCondition,
    pub now_ns: i64,
    /// The keys whose alarms are active.
    pub active: &'a BTreeSet<String>,
}

pub(super) struct Rows<'a> {
    columns: Vec<OutputColumn>,
    key: Vec<usize>,
    others: Vec<usize>,
    /// The originator if the key has no columns.
    table: &'a str,
    /// Without them, each row raises.
    conditions: Option<Conditions<'a>>,
    returned: Returned,
}

impl<'a> Rows<'a> {
    pub fn new(
        columns: Vec<OutputColumn>,
        key: &[String],
        table: &'a str,
        conditions: Option<Conditions<'a>>,
    ) -> Result<Self> {
        let key = key.iter().map(|name| position(&columns, name)).collect::<Result<Vec<_>>>()?;
        let others = Vec::from_iter((0..columns.len()).filter(|index| !key.contains(index)));
        Ok(Self { columns, key, others, table, conditions, returned: Returned::default() })
    }

    pub fn add(&mut self, batch: &RecordBatch) -> Result<()> {
        let arrays = batch.columns().iter().zip(&self.columns);
        let arrays = arrays.map(|(array, column)| cast(array, &column.data_type.arrow(column.precision)));
        let arrays = arrays.collect::<Result<Vec<_>, _>>().map_err(Error::internal)?;
        let key = writers(&KEY_ENCODER, &self.columns, &self.key, &arrays)?;
        let tags = writers(&DETAILS_ENCODER, &self.columns, &self.key, &arrays)?;
        let reading = writers(&DETAILS_ENCODER, &self.columns, &self.others, &arrays)?;
        let verdicts = match &self.conditions {
            Some(it) => it.compiled.verdicts(&arrays, batch.num_rows(), it.now_ns)?,
            None => vec![Some(Verdict::Raise); batch.num_rows()],
        };
        for (row, verdict) in verdicts.into_iter().enumerate() {
            let values = Vec::from_iter(key.iter().map(|(_, write)| {
                let mut json = Vec::new();
                write(row, &mut json);
                String::from_utf8_lossy(&json).into_owned()
            }));
            let name = if values.is_empty() { self.table.to_owned() } else { originator(&values) };
            let is_active = || self.conditions.as_ref().is_some_and(|it| it.active.contains(&name));
            let keys = match verdict {
                Some(Verdict::Raise) => &mut self.returned.raising,
                Some(Verdict::Clear) if is_active() => &mut self.returned.clearing,
                _ => continue,
            };
            if let Entry::Vacant(entry) = keys.entry(name) {
                entry.insert(Row { tags: object(&tags, row), reading: object(&reading, row) });
            }
            if self.returned.raising.len() > KEYS_MAX {
                let text = format!("the result has more than {KEYS_MAX} keys");
                return Err(Error::text(Code::RuleLimit, text).hint("return fewer rows, or shorten KEY"));
            }
        }
        Ok(())
    }

    pub fn finish(self) -> Returned {
        self.returned
    }
}

/// The index of the key column `name`.
pub(super) fn position(columns: &[OutputColumn], name: &str) -> Result<usize> {
    let mut found = columns.iter().enumerate().filter(|(_, column)| column.name == name);
    match (found.next(), found.next()) {
        (Some((index, _)), None) => Ok(index),
        (Some(_), Some(_)) => {
            let text = format!("the result has several columns with the name of the key column {name}");
            Err(Error::text(Code::AmbiguousColumn, text).hint("give them different names with AS"))
        }
        (None, _) => {
            let names = Vec::from_iter(columns.iter().map(|column| column.name.as_str())).join(", ");
            Err(Error::text(Code::InvalidColumn, format!("the result lacks the key column {name}"))
                .hint(format!("its columns are {names}")))
        }
    }
}

fn writers<'b>(
    encoder: &Encoder,
    columns: &'b [OutputColumn],
    indices: &[usize],
    arrays: &'b [ArrayRef],
) -> Result<Vec<(&'b str, ColumnWriter<'b>)>> {
    let mut writers = Vec::with_capacity(indices.len());
    for &index in indices {
        let (Some(column), Some(array)) = (columns.get(index), arrays.get(index)) else {
            return Err(Error::internal("a batch lacks a column of its result"));
        };
        writers.push((column.name.as_str(), encoder.column(array, column.data_type, column.precision)?));
    }
    Ok(writers)
}

fn object(writers: &[(&str, ColumnWriter<'_>)], row: usize) -> String {
    let mut json = Vec::new();
    let mut object = Object::new(&mut json);
    for (name, write) in writers {
        write(row, object.member(name));
    }
    object.finish();
    String::from_utf8(json).ok().filter(|json| json.len() <= JSON_BYTES_MAX).unwrap_or_default()
}
