//! The last pass: converts blocks to arrays in parallel, then checks and writes their rows in file order.

mod batches;
mod cells;
mod children;
#[cfg(test)]
mod collision_tests;
mod collisions;
mod column;
mod convert;
#[cfg(test)]
mod existing_table_tests;
mod fractions;
mod job;
#[cfg(test)]
mod layout_tests;
mod merged_row;
#[cfg(test)]
mod new_table_tests;
pub(super) mod overwrites;
mod partitions;
mod repeated_hour;
mod repeats;
mod spellings;
mod stored;
#[cfg(test)]
mod tests;
#[cfg(test)]
mod typed_tests;
mod usual_times;
pub(super) mod widening;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};

use model::{Code, Error, Result, Value};

use super::options::OnError;
use super::read::block::{Block, LineCount};
use super::read::parallel::for_each_block;
pub use batches::Batch;
pub use children::Child;
use children::Children;
use collisions::Apart;
pub(super) use collisions::Collisions;
use convert::{Converted, Converter};
pub(super) use job::Job;
pub(super) use partitions::PARTITION_TABLES;
use partitions::Partitions;
use repeats::Repeats;
pub(super) use stored::StoredChildren;

/// Where the rows of a load go. Its methods block.
pub trait Destination {
    /// `children` are the tables that the batch's numbers stand for. Later calls only add to them.
    fn write(&mut self, batch: Batch, children: &[Child]) -> Result<()>;
    /// Waits until all rows are acknowledged.
    fn flush(&mut self) -> Result<()>;
    /// The rows that are acknowledged so far, also after a failure.
    fn acknowledged_rows(&self) -> u64;
}

/// Follows a load while it runs.
pub trait Observer {
    /// This many rows have been read.
    fn progress(&self, rows: u64);
    /// An invalid line was left out.
    fn skipped(&self, error: &Error);
}

/// What a load did.
#[derive(Default)]
pub(super) struct Outcome {
    pub rows: u64,
    /// Rows that the server acknowledged.
    pub written: u64,
    /// Whether a write failed, so that more than `written` rows may be stored.
    pub may_have_written: bool,
    pub skipped: u64,
    pub repeats: Repeats,
    pub collisions: Collisions,
    pub null_words: BTreeMap<String, u64>,
    pub moved_times: LineCount,
    /// New tables, each with another one that has the same tags.
    pub twins: Vec<(String, String)>,
    /// Why it stopped early.
    pub error: Option<Error>,
}

/// Fails if the import would stop at its first row, so that no table is created for it.
pub(super) fn check_first_row(job: &Job<'_>) -> Result<()> {
    let (mut reader, mut block) = (job.input.reader()?, Block::default());
    while job.args.on_error == OnError::Stop && reader.next(&mut block)? {
        if let Some((0, error)) = block.faults.first() {
            return Err(error.clone());
        }
        if block.rows() > 0 {
            let (mut first, mut children) =
                (Converter::new(job, 0).convert(&mut block, 0)?, Children::new(job));
            children.start_block(&mut first.children);
            return first
                .bad_rows
                .remove(&0)
                .map_or_else(|| children.check(&first.children, 0, block.line(0)).map(drop), Err);
        }
    }
    Ok(())
}

/// The first valid rows of the first block that has any, each with its line: the time, the tags, and the other values.
pub(super) fn first_rows(job: &Job<'_>, rows_max: usize) -> Result<Vec<(u64, Vec<Value>)>> {
    let (mut reader, mut block, mut rows) = (job.input.reader()?, Block::default(), Vec::new());
    let mut converter = Converter::new(job, 0);
    while rows.is_empty() && reader.next(&mut block)? {
        let valid =
            (0..block.rows()).filter_map(|row| Some((block.line(row), converter.row(&block, row).ok()?)));
        rows.extend(valid.take(rows_max));
    }
    Ok(rows)
}

/// Loads all lines, and then the rows that are merged from several. Without a destination it only checks them. It blocks.
pub(super) fn run(
    job: &Job<'_>,
    mut destination: Option<&mut dyn Destination>,
    observer: &dyn Observer,
) -> Outcome {
    let mut outcome = load_lines(job, destination.as_deref_mut(), observer);
    if outcome.may_have_written {
        return outcome;
    }
    let resolved = collisions::resolve(job, &outcome.repeats, &Apart::default(), destination.as_deref_mut());
    // If a write failed, only `flush` knows why.
    match destination.map_or(Ok(()), |destination| destination.flush()).and(resolved) {
        Ok(collisions) => {
            outcome.repeats.count = outcome.repeats.count.max(collisions.repeats);
            outcome.collisions = collisions;
        }
        Err(error) => (outcome.error, outcome.may_have_written) = (Some(error), outcome.written > 0),
    }
    outcome
}

/// Writes each valid line as it is, so that topics deliver all of them.
fn load_lines(
    job: &Job<'_>,
    destination: Option<&mut (dyn Destination + '_)>,
    observer: &dyn Observer,
) -> Outcome {
    let output =
        destination.map(|destination| Output { destination, batches: Partitions::of(job), error: None });
    let mut load = Load { job, observer, children: Children::new(job), output, outcome: Outcome::default() };
    let tables = AtomicUsize::new(0);
    let error = for_each_block(
        job.input,
        |thread| Converter::new(job, thread),
        |converter, block| converter.convert(block, tables.load(Ordering::Relaxed)),
        |block| load.add(block?).map(|()| tables.store(load.children.all.len(), Ordering::Relaxed)),
    )
    .err();
    let Load { output, children, mut outcome, .. } = load;
    (outcome.error, outcome.twins) = (error, children.twins());
    if let Some(mut output) = output {
        if let Err(error) = output.finish(children) {
            (outcome.error, outcome.may_have_written) = (Some(error), true);
        }
        outcome.written = output.destination.acknowledged_rows();
    }
    outcome
}

struct Load<'a, 'd> {
    job: &'a Job<'a>,
    observer: &'a dyn Observer,
    children: Children<'a>,
    output: Option<Output<'d>>,
    outcome: Outcome,
}

impl Load<'_, '_> {
    fn add(&mut self, mut block: Converted) -> Result<()> {
        self.children.start_block(&mut block.children);
        let mut reached = 0;
        let added = self.add_rows(&mut block, &mut reached);
        // The rows after a line that stopped the load do not count.
        let moved = block.moved_rows.iter().filter(|row| **row < reached);
        moved.filter_map(|row| block.lines.get(*row)).for_each(|line| self.outcome.moved_times.add(*line));
        for (_, word) in block.null_words.into_iter().filter(|(row, _)| *row < reached) {
            *self.outcome.null_words.entry(word).or_default() += 1;
        }
        self.observer.progress(self.outcome.rows);
        let added = added.and_then(|()| self.check_table_count());
        let Some(output) = &mut self.output else { return added };
        output.batches.take_rows(&block.arrays)?;
        added?;
        output.send(&self.children)
    }

    /// Counts in `reached` the rows that it has looked at.
    fn add_rows(&mut self, block: &mut Converted, reached: &mut usize) -> Result<()> {
        let mut faults = std::mem::take(&mut block.faults).into_iter().peekable();
        let mut bad_rows =
            std::mem::take(&mut block.bad_rows).into_iter().collect::<Vec<_>>().into_iter().peekable();
        for (index, (row, (&ticks, &line))) in (0..).zip(block.ticks.iter().zip(&block.lines).enumerate()) {
            while faults.peek().is_some_and(|(before, _)| *before == row) {
                faults.next().map_or(Ok(()), |(_, error)| self.reject(error))?;
            }
            *reached = row + 1;
            if bad_rows.peek().is_some_and(|(bad, _)| *bad == row) {
                bad_rows.next().map_or(Ok(()), |(_, error)| self.reject(error))?;
                continue;
            }
            let table = match self.children.known(&block.children, row) {
                Some(table) => table,
                None => match self.children.check(&block.children, row, line) {
                    Ok(table) => table,
                    Err(error) => {
                        self.reject(error)?;
                        continue;
                    }
                },
            };
            let key = block.key(row, table, ticks);
            let is_new_key = self.outcome.repeats.insert(key, line);
            self.outcome.rows += 1;
            if let Some(output) = &mut self.output
                && output.batches.push(index, key, is_new_key, &self.children.all)
            {
                output.batches.take_rows(&block.arrays)?;
                output.send(&self.children)?;
            }
        }
        faults.try_for_each(|(_, error)| self.reject(error))
    }

    fn check_table_count(&self) -> Result<()> {
        let tables_max = self.job.input.source.limits().tables_max;
        let Some(max) = tables_max.filter(|max| self.children.all.len() > *max) else { return Ok(()) };
        let detail = format!("file={} has more than {max} child tables", self.job.input.file());
        Err(Error::with(Code::RequestTooLarge, detail)
            .hint("make only the columns that identify a device --tags, or use `tidemark import`"))
    }

    fn reject(&mut self, error: Error) -> Result<()> {
        self.outcome.rows += 1;
        if self.job.args.on_error == OnError::Stop {
            return Err(error);
        }
        self.outcome.skipped += 1;
        self.observer.skipped(&error);
        Ok(())
    }
}

/// The rows on their way to a destination.
struct Output<'a> {
    destination: &'a mut dyn Destination,
    batches: Partitions,
    /// Why a write failed. Nothing is sent after it.
    error: Option<Error>,
}

impl Output<'_> {
    fn send(&mut self, children: &Children<'_>) -> Result<()> {
        for batch in self.batches.drain() {
            self.destination
                .write(batch, &children.all)
                .inspect_err(|error| self.error = Some(error.clone()))?;
        }
        Ok(())
    }

    /// Sends the rest, and waits until all rows are acknowledged.
    fn finish(&mut self, children: Children<'_>) -> Result<()> {
        self.batches.finish();
        let sent = self.error.take().map_or_else(|| self.send(&children), Err);
        // Freeing many tables takes a while, which the server can use.
        drop(children);
        // If an earlier write failed, only `flush` knows why.
        self.destination.flush()?;
        sent
    }
}
