//! Converts one record to a row of a table.

use std::collections::HashMap;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};

use model::{Code, Error, Result, Value, Zone, format_timestamp};

use super::cells::{Cells, Misfit, pick, ticks};
use super::job::Job;
use super::repeats::RowKey;
use crate::cli::import::detect::profile::LineCount;
use crate::cli::import::message::{bad_cell, excerpt, list};
use crate::cli::import::parse::local_time::Instant;
use crate::cli::import::parse::number::has_leading_zeros;
use crate::cli::import::plan::field::Field;
use crate::cli::import::read::record::Record;

const TABLE_NAME_BYTES_MAX: usize = 192;

/// A converted record. Its buffers are reused from row to row.
#[derive(Default)]
pub struct Row {
    pub table: String,
    pub tags: Vec<Value>,
    /// The time first.
    pub values: Vec<Value>,
    pub key: RowKey,
}

pub struct Converter<'a> {
    job: &'a Job<'a>,
    pub cells: Cells<'a>,
    /// Lines whose local time a clock change skipped.
    pub moved_times: LineCount,
    /// The number and the tags of each child seen so far.
    children: HashMap<String, (usize, Vec<Value>)>,
}

impl<'a> Converter<'a> {
    pub fn new(job: &'a Job<'a>) -> Self {
        Self { job, cells: Cells::new(job.args), moved_times: LineCount::default(), children: HashMap::new() }
    }

    /// Fills `row`. An error means that the line is bad.
    pub fn convert(&mut self, record: &Record, row: &mut Row) -> Result<()> {
        let plan = &self.job.plan;
        plan.name.fill(record, &mut row.table);
        let ticks = self.time(record, &row.table)?;
        row.values.clear();
        row.values.push(Value::Timestamp(ticks));
        for field in &plan.values {
            row.values.push(self.value(record, field)?);
        }
        row.tags.clear();
        for field in &plan.tags {
            row.tags.push(self.tag(record, field)?);
        }
        row.key = RowKey { ticks, composite: self.composite(record, row)?, table: self.child(record, row)? };
        Ok(())
    }

    fn time(&mut self, record: &Record, table: &str) -> Result<i64> {
        let (job, field) = (self.job, &self.job.plan.time);
        let cell = record.cell(field.source);
        if cell.is_blank() || self.cells.is_declared_null(cell) {
            return Err(self.error(record, field, "the time is missing"));
        }
        let ns = self.cells.instant(cell.trimmed(), field).and_then(|instant| match instant {
            Instant::Unique(ns) => Ok(ns),
            Instant::Skipped(ns) => {
                self.moved_times.add(record.line);
                Ok(ns)
            }
            Instant::Repeated { first, second } => {
                pick(job.occurrence(table, record.line, first), first, second)
            }
        });
        let ticks = ns.and_then(|ns| ticks(ns, field)).map_err(|misfit| job.misfit(record, field, misfit))?;
        if job.plan.times.contains(&ticks) {
            return Ok(ticks);
        }
        let show = |ticks: &i64| format_timestamp(*ticks, field.column.precision, Zone::UTC);
        let (first, last) = (show(job.plan.times.start()), show(job.plan.times.end()));
        Err(self
            .error(record, field, &format!("value={} is outside the database's time range", show(&ticks)))
            .hint(format!(
                "the accepted range is {first} to {last}; extend it with ALTER DATABASE .. KEEP for older \
                 rows"
            )))
    }

    fn value(&mut self, record: &Record, field: &Field) -> Result<Value> {
        self.cells
            .value(record.cell(field.source), field)
            .map_err(|misfit| self.job.misfit(record, field, misfit))
    }

    fn tag(&mut self, record: &Record, field: &Field) -> Result<Value> {
        match self.value(record, field)? {
            Value::Int(_) | Value::UInt(_) if has_leading_zeros(record.cell(field.source).trimmed()) => {
                let misfit = Misfit::new(
                    "would lose its leading zeros as a number",
                    "import into a super table whose tag is text",
                );
                Err(self.job.misfit(record, field, misfit))
            }
            value => Ok(value),
        }
    }

    fn composite(&self, record: &Record, row: &Row) -> Result<u64> {
        let plan = &self.job.plan;
        match plan.key.and_then(|key| plan.values.get(key).zip(row.values.get(key + 1))) {
            None => Ok(0),
            Some((_, Value::Int(key))) => Ok(key.cast_unsigned()),
            Some((_, Value::UInt(key))) => Ok(*key),
            Some((_, Value::Text(key))) => Ok(BuildHasherDefault::<DefaultHasher>::new().hash_one(key)),
            Some((field, _)) => Err(Error::with(
                Code::KeyNull,
                format!(
                    "file={} line={} column={}",
                    self.job.input.file(),
                    record.line,
                    excerpt(&field.label)
                ),
            )),
        }
    }

    /// The number of the row's table. A name that belongs to a child with other tags is refused.
    fn child(&mut self, record: &Record, row: &Row) -> Result<usize> {
        let Some(first_tag) = self.job.plan.tags.first() else { return Ok(0) };
        let other_tags = match self.children.get(&row.table) {
            Some((number, tags)) if *tags == row.tags => return Ok(*number),
            Some((_, tags)) => Some((tags, "had other tags in an earlier line")),
            None => self
                .job
                .children
                .get(&row.table)
                .filter(|tags| **tags != row.tags)
                .map(|tags| (tags, "exists with other tags")),
        };
        if let Some((tags, what)) = other_tags {
            let show = |tags: &[Value]| list(tags.iter().map(Value::to_string), ", ");
            let what = format!(
                "table {} {what}: it has ({}), this line has ({})",
                excerpt(&row.table),
                show(tags),
                show(&row.tags)
            );
            return Err(self.error(record, first_tag, &what).hint(
                "use a --name that is unique per device, or ALTER TABLE .. SET TAG if it is the same device",
            ));
        }
        if row.table.is_empty() || row.table.len() > TABLE_NAME_BYTES_MAX {
            let what = format!("produces an invalid table name: \"{}\"", excerpt(&row.table));
            return Err(self.error(record, first_tag, &what).hint("--name must produce 1 to 192 bytes"));
        }
        let number = self.children.len();
        self.children.insert(row.table.clone(), (number, row.tags.clone()));
        Ok(number)
    }

    fn error(&self, record: &Record, field: &Field, what: &str) -> Error {
        bad_cell(self.job.input.file(), record.line, &field.label, what)
    }
}
