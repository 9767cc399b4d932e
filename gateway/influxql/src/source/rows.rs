//! Orders the rows of a result by series and time.

use std::collections::HashMap;
use std::ops::Range;

use arrow::record_batch::RecordBatch;
use model::invariant::Invariant as _;
use model::{Error, Result};

use super::cells::Cells;
use super::request::Batch;
use super::scan::{Label, Scan};
use super::series::SeriesList;
use super::tables::Table;
use crate::scalar::{Type, Value};

/// Ends each part of a label. It does not occur in UTF-8.
const PART_END: u8 = 0xFF;

/// Turns the rows of a query into those of a read.
pub(super) trait Shape: Send + Sync {
    /// `entries` belong to one series, and include all of its rows at their times.
    fn batch(&self, rows: &Rows, entries: &[Entry], tables: &[Table]) -> Result<Batch>;
}

/// One row of a result.
#[derive(Clone, Copy)]
pub(super) struct Entry {
    pub time: i64,
    owner: Owner,
    batch: u32,
    row: u32,
}

/// Indexes into a [`SeriesList`]. If the label is not a table's name, the table is the first of the series.
#[derive(Clone, Copy)]
struct Owner {
    series: u32,
    table: u32,
}

impl Entry {
    pub fn series(&self) -> usize {
        self.owner.series as usize
    }
}

/// Where the value of a key comes from.
#[derive(Clone, Copy)]
pub(super) enum Input {
    Missing,
    /// An index into the scan's values, and the type to cast to.
    Field(usize, Type),
    /// An index into a table's tags.
    Tag(usize),
}

/// Rows in the order of the read: by series, time and table.
#[derive(Default)]
pub(super) struct Rows {
    pub entries: Vec<Entry>,
    /// The values of each batch.
    batches: Vec<Vec<Cells>>,
}

impl Rows {
    pub fn is_null(&self, entry: &Entry, index: usize) -> Result<bool> {
        Ok(self.cells(entry, index)?.is_null(entry.row as usize))
    }

    /// The scan's value at `index`.
    pub fn value(&self, entry: &Entry, index: usize) -> Result<Value> {
        Ok(self.cells(entry, index)?.value(entry.row as usize))
    }

    /// Appends the value of each input to `values`.
    pub fn read(
        &self,
        entry: &Entry,
        inputs: &[Input],
        tables: &[Table],
        values: &mut Vec<Value>,
    ) -> Result<()> {
        for input in inputs {
            values.push(self.input(entry, *input, tables)?);
        }
        Ok(())
    }

    fn input(&self, entry: &Entry, input: Input, tables: &[Table]) -> Result<Value> {
        Ok(match input {
            Input::Missing => Value::Null,
            Input::Field(index, data_type) => self.value(entry, index)?.cast(data_type),
            Input::Tag(index) => {
                let tag = tables.get(entry.owner.table as usize).and_then(|table| table.tags.get(index));
                let tag = tag.invariant("a row's table was listed with its tags")?;
                if tag.is_empty() { Value::Null } else { Value::String(tag.clone()) }
            }
        })
    }

    /// About `count` entries of `series` from `start` on. It does not end between two with the same time.
    pub fn span(&self, start: usize, series: usize, count: usize) -> Range<usize> {
        let rest = self.entries.get(start..self.end_of(series)).unwrap_or_default();
        let (taken, later) = rest.split_at(count.min(rest.len()));
        let last = taken.last().map(|entry| entry.time);
        start..start + taken.len() + later.iter().take_while(|entry| Some(entry.time) == last).count()
    }

    /// The index after the entries of `series`.
    pub fn end_of(&self, series: usize) -> usize {
        self.entries.partition_point(|entry| entry.series() <= series)
    }

    fn cells(&self, entry: &Entry, index: usize) -> Result<&Cells> {
        self.batches
            .get(entry.batch as usize)
            .and_then(|values| values.get(index))
            .invariant("a row has its values")
    }
}

/// Finds the series and time of rows.
pub(super) struct Sorter {
    owners: HashMap<Vec<u8>, Owner>,
    labels: usize,
    /// The time of all rows, if the result has no column for it.
    fixed_time: Option<i64>,
    descending: bool,
}

impl Sorter {
    /// A sorter without series. `time` is used if the scan has none.
    pub fn new(scan: &Scan, time: i64, descending: bool) -> Self {
        let fixed_time = scan.time.is_none().then_some(time);
        Self { owners: HashMap::new(), labels: scan.labels().len(), fixed_time, descending }
    }

    /// Learns the labels of all series.
    pub fn index(&mut self, list: &SeriesList, label: &Label) -> Result<()> {
        for (series, bounds) in list.bounds.iter().enumerate() {
            let owner = |table: usize| -> Result<Owner> {
                Ok(Owner { series: narrow(series)?, table: narrow(table)? })
            };
            match label {
                Label::Table => {
                    for (index, table) in bounds.clone().zip(list.tables_of(&(series..series + 1))?) {
                        let mut label = Vec::with_capacity(table.name.len() + 1);
                        push_part(&mut label, &table.name);
                        self.owners.insert(label, owner(index)?);
                    }
                }
                Label::Tags(tags) => {
                    let (values, mut label) = (list.tags_of(series)?, Vec::new());
                    for (index, _) in tags {
                        push_part(&mut label, values.get(*index).invariant("a label is a dimension")?);
                    }
                    self.owners.insert(label, owner(bounds.start)?);
                }
            }
        }
        Ok(())
    }

    /// Leaves out the rows of tables that were not listed for `series`: they were created or changed meanwhile.
    pub fn sort(&self, batches: &[RecordBatch], series: &Range<usize>) -> Result<Rows> {
        let mut rows = Rows::default();
        rows.entries.reserve(batches.iter().map(RecordBatch::num_rows).sum());
        for batch in batches {
            let mut columns = Cells::all(batch.columns())?.into_iter();
            let labels: Vec<Cells> = columns.by_ref().take(self.labels).collect();
            let times = if self.fixed_time.is_none() { columns.next() } else { None };
            let (number, mut finder) = (narrow(rows.batches.len())?, Finder::default());
            for row in 0..narrow(batch.num_rows())? {
                // A selector that finds no point has no time.
                if let Some(time) = times.as_ref().map_or(self.fixed_time, |times| times.time(row as usize))
                    && let Some(owner) = finder.find(&self.owners, &labels, row as usize)
                    && series.contains(&(owner.series as usize))
                {
                    rows.entries.push(Entry { time, owner, batch: number, row });
                }
            }
            rows.batches.push(columns.collect());
        }
        // The stable sort merges runs that are in order already, and keeps the order of a composite key.
        let flip = if self.descending { -1 } else { 0 };
        rows.entries.sort_by_key(|entry| (entry.owner.series, entry.time ^ flip, entry.owner.table));
        Ok(rows)
    }
}

/// The latest rows of a result that is ordered by time. They all have one time, of which the next batch may have more.
#[derive(Default)]
pub(super) struct Ties {
    pub batches: Vec<RecordBatch>,
    time: Option<i64>,
}

impl Ties {
    /// Takes the next batch, and returns the rows before its last time. Without `time_index`, all rows have one time.
    pub fn push(&mut self, batch: &RecordBatch, time_index: Option<usize>) -> Result<Vec<RecordBatch>> {
        let times =
            time_index.map(|index| Cells::new(batch.columns().get(index).invariant("a scan has its time")?));
        let times = times.transpose()?;
        let time = |row: usize| times.as_ref().and_then(|times| times.time(row));
        let rows = batch.num_rows();
        let last = time(rows.checked_sub(1).invariant("a batch has rows")?);
        let start = (0..rows).rfind(|row| time(*row) != last).map_or(0, |row| row + 1);
        let is_same = start == 0 && self.time == last;
        let mut ready = if is_same { Vec::new() } else { std::mem::take(&mut self.batches) };
        ready.extend((start > 0).then(|| batch.slice(0, start)));
        self.batches.push(batch.slice(start, rows - start));
        self.time = last;
        Ok(ready)
    }
}

/// Remembers the last label, because rows mostly come in runs.
#[derive(Default)]
struct Finder {
    label: Vec<u8>,
    last_label: Vec<u8>,
    last_owner: Option<Owner>,
}

impl Finder {
    fn find(&mut self, owners: &HashMap<Vec<u8>, Owner>, labels: &[Cells], row: usize) -> Option<Owner> {
        self.label.clear();
        for cells in labels {
            push_part(&mut self.label, &cells.text(row));
        }
        if self.last_owner.is_none() || self.label != self.last_label {
            self.last_owner = owners.get(&self.label).copied();
            std::mem::swap(&mut self.label, &mut self.last_label);
        }
        self.last_owner
    }
}

fn push_part(label: &mut Vec<u8>, text: &str) {
    label.extend_from_slice(text.as_bytes());
    label.push(PART_END);
}

fn narrow(index: usize) -> Result<u32> {
    u32::try_from(index).map_err(Error::internal)
}
