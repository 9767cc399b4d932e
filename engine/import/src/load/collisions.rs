//! Reads a file with repeated keys again, and makes one [`MergedRow`] of the lines of each key.
//!
//! If those rows do not fit into memory, each pass takes a range of the keys' hashes.

use std::ops::RangeInclusive;
use std::sync::atomic::{AtomicUsize, Ordering};

use client::{ReplacedValue, value_at};
use hashbrown::HashMap;
use model::{Error, Result, Value, format_timestamp};
use sql::collisions::combine_bytes;

use super::Destination;
use super::batches::Batch;
use super::children::{Child, Children};
use super::column::Column;
use super::convert::{Converted, Converter};
use super::job::Job;
use super::merged_row::{Line, Lost, MergedRow, heap_bytes};
use super::repeats::{Repeats, RowKey};
use super::stored::tags_key;
use crate::plan::field::Field;
use crate::read::parallel::for_each_block;
use crate::read::replaced::{LOGGED_MAX, REMEDY_FOR_TOTALS, Replaced};

const WRITE_BYTES: usize = 4 << 20;
const REMEDY: &str =
    "if the lines belong to different devices or times, import the file again with --tags, --ts or --tz";

/// What happens to the lines that share a key.
#[derive(Clone, Default)]
pub struct Collisions {
    /// Lines that have the key of an earlier line.
    pub repeats: u64,
    /// Lines that lose a value.
    pub replaced_lines: u64,
    /// Rows with values of several lines.
    pub merged_rows: u64,
    pub replaced: Replaced,
    /// For each of the plan's values, the rows whose lines differ in it, and the first line that ends such a row.
    pub differences: Vec<(u64, Option<u64>)>,
    /// The first line that a clock change moves onto another one, with its ticks.
    pub moved: Option<(u64, i64)>,
}

/// What else keeps lines apart. It tries the advice of a refusal.
#[derive(Default)]
pub struct Apart {
    /// Positions among the plan's values, as if they were tags.
    pub columns: Vec<usize>,
    /// Whether a time that a clock change skips stays where it is.
    pub moved: bool,
}

/// `repeats` are those of a load of `job`. `destination` gets each row that differs from its last line.
pub fn resolve(
    job: &Job<'_>,
    repeats: &Repeats,
    apart: &Apart,
    mut destination: Option<&mut (dyn Destination + '_)>,
) -> Result<Collisions> {
    let mut found = Collisions {
        replaced: job.input.left_out_values.clone(),
        differences: vec![(0, None); job.plan.values.len()],
        ..Collisions::default()
    };
    let mut first_hash = repeats.need_comparison().then_some(0);
    while let Some(first) = first_hash {
        let (children, (rows, lost, bytes)) = (Children::new(job), Default::default());
        let mut pass = Pass { job, repeats, apart, hashes: first..=u64::MAX, children, rows, lost, bytes };
        pass.read()?;
        pass.report(&mut found)?;
        if let Some(destination) = &mut destination {
            pass.write(&mut **destination)?;
        }
        first_hash = pass.hashes.end().checked_add(1);
    }
    Ok(found)
}

/// With a hash of what [`Apart`] adds.
type Key = (RowKey, u64);

struct Pass<'a> {
    job: &'a Job<'a>,
    repeats: &'a Repeats,
    apart: &'a Apart,
    /// It shrinks whenever `rows` take too much memory.
    hashes: RangeInclusive<u64>,
    children: Children<'a>,
    rows: HashMap<Key, MergedRow>,
    /// The first lost values.
    lost: Vec<(RowKey, Lost)>,
    bytes: usize,
}

impl Pass<'_> {
    fn read(&mut self) -> Result<()> {
        let (job, tables, mut is_done) = (self.job, AtomicUsize::new(0), false);
        let read = for_each_block(
            job.input,
            |thread| Converter::new(job, thread),
            |converter, block| converter.convert(block, tables.load(Ordering::Relaxed)),
            |block| {
                is_done = self.add(block?);
                tables.store(self.children.all.len(), Ordering::Relaxed);
                // Only an error ends a pass early.
                if is_done { Err(Error::internal("the last repeat is read")) } else { Ok(()) }
            },
        );
        if is_done { Ok(()) } else { read.map(drop) }
    }

    /// Returns whether it has reached the last repeat. The load may have stopped behind that.
    fn add(&mut self, mut block: Converted) -> bool {
        self.children.start_block(&mut block.children);
        block.moved_rows.sort_unstable();
        for (row, (&ticks, &line)) in block.ticks.iter().zip(&block.lines).enumerate() {
            if block.bad_rows.contains_key(&row) {
                continue;
            }
            // The load has reported the bad lines.
            let known = self.children.known(&block.children, row);
            let table = known.or_else(|| self.children.check(&block.children, row, line).ok());
            if let Some(key) = table.map(|table| block.key(row, table, ticks))
                && self.repeats.may_repeat(key)
                && self.hashes.contains(&key.hash())
            {
                let values = block.arrays.iter().skip(1).map(|array| value_at(array, row)).collect();
                let is_longer = self.job.input.longer_periods.binary_search(&line).is_ok();
                let is_moved = block.moved_rows.binary_search(&row).is_ok();
                self.add_line(key, Line { number: line, values, is_longer, is_moved });
            }
            if line >= self.repeats.last_line {
                return true;
            }
        }
        false
    }

    fn add_line(&mut self, key: RowKey, line: Line) {
        let tags = self.apart.columns.iter().filter_map(|column| line.values.get(*column));
        let apart = tags.fold(u64::from(self.apart.moved && line.is_moved), |hash, tag| {
            combine_bytes(hash, tags_key(std::slice::from_ref(tag)).as_bytes())
        });
        let row = self.rows.entry((key, apart)).or_default();
        self.bytes -= if row.lines == 0 { 0 } else { row_bytes(row) };
        let lost = row.add(line).into_iter().take(LOGGED_MAX - self.lost.len());
        self.lost.extend(lost.map(|lost| (key, Lost { value: shortened(lost.value), ..lost })));
        self.bytes += row_bytes(row);
        while self.bytes > self.job.input.source.limits().memory_bytes_max()
            && self.rows.len() > 1
            && self.hashes.start() < self.hashes.end()
        {
            let (first, last) = (*self.hashes.start(), *self.hashes.end());
            self.hashes = first..=first.midpoint(last);
            self.rows.retain(|(key, _), _| self.hashes.contains(&key.hash()));
            self.lost.retain(|(key, _)| self.hashes.contains(&key.hash()));
            self.bytes = self.rows.values().map(row_bytes).sum();
        }
    }

    fn report(&self, found: &mut Collisions) -> Result<()> {
        for ((key, _), row) in &self.rows {
            found.repeats += row.lines - 1;
            found.replaced_lines += row.replaced_lines;
            found.merged_rows += u64::from(row.is_merged());
            found.replaced.count += row.lost_values;
            let differences = found.differences.iter_mut().zip(&row.has_differed);
            for ((rows, line), _) in differences.filter(|(_, has_differed)| **has_differed) {
                (*rows, *line) = (*rows + 1, line.iter().copied().chain([row.last_line]).min());
            }
            let moved = row.colliding_moved_line().map(|line| (line, key.ticks));
            found.moved = found.moved.into_iter().chain(moved).min();
        }
        for (key, lost) in &self.lost {
            found.replaced.keep(self.describe(*key, lost)?);
        }
        Ok(())
    }

    fn describe(&self, key: RowKey, lost: &Lost) -> Result<ReplacedValue> {
        let (job, Lost { line, kept_line, .. }) = (self.job, lost);
        let place = self.children.all.get(key.table).zip(job.plan.values.get(lost.column));
        let (child, field) = place.ok_or_else(|| Error::internal("a value without a table or column"))?;
        let show = |ticks| format_timestamp(ticks, job.plan.time.column.precision, job.args.zone());
        let (what, remedy) = match job.input.longer_periods.binary_search(line) {
            Ok(_) => ("has a longer period than", REMEDY_FOR_TOTALS),
            Err(_) => ("is replaced by", REMEDY),
        };
        Ok(ReplacedValue {
            table: child.name.clone(),
            column: field.column.name.clone(),
            value: match &lost.value {
                Value::Float(number) => number.to_string(),
                Value::Double(number) => number.to_string(),
                Value::Timestamp(ticks) => show(*ticks),
                other => other.to_string(),
            },
            reason: format!("line {line} {what} line {kept_line}: time={}", show(key.ticks)),
            remedy: remedy.to_owned(),
        })
    }

    fn write(&self, destination: &mut dyn Destination) -> Result<()> {
        let mut rows = Vec::from_iter(self.rows.iter().filter(|(_, row)| row.needs_write()));
        rows.sort_unstable_by_key(|(_, row)| row.last_line);
        let (mut part, mut bytes) = (Vec::new(), 0);
        for (at, ((key, _), row)) in rows.iter().enumerate() {
            part.push((*key, *row));
            bytes += row_bytes(row) + self.children.all.get(key.table).map_or(0, Child::bytes);
            if bytes >= WRITE_BYTES || at + 1 == rows.len() {
                destination.write(self.batch(&part)?, &self.children.all)?;
                (part, bytes) = (Vec::new(), 0);
            }
        }
        Ok(())
    }

    fn batch(&self, rows: &[(RowKey, &MergedRow)]) -> Result<Batch> {
        let plan = &self.job.plan;
        let times = Column::array_of(&plan.time, rows.iter().map(|(key, _)| Value::Timestamp(key.ticks)));
        let values = |(at, field): (usize, &Field)| {
            Column::array_of(field, rows.iter().map(|(_, row)| row.value(at).clone()))
        };
        let arrays = [times].into_iter().chain(plan.values.iter().enumerate().map(values));
        let arrays = arrays.collect::<Result<_, _>>().map_err(|e| Error::internal(&e).caused_by(e))?;
        Ok(Batch::new(arrays, rows.iter().map(|(key, _)| key.table).collect()))
    }
}

/// A hash table is at least half full.
fn row_bytes(row: &MergedRow) -> usize {
    2 * size_of::<(Key, MergedRow)>() + row.heap_bytes()
}

/// Long values are cut at once, because many lost ones are kept.
fn shortened(value: Value) -> Value {
    if heap_bytes(&value) == 0 { value } else { Value::Text(Replaced::cut(&value.to_string())) }
}
