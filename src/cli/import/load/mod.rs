//! The last pass: converts records to rows and writes them.

mod batches;
mod cells;
mod job;
mod repeated_hour;
mod repeats;
mod rows;

use std::collections::BTreeMap;

use client::Writer;
use model::{Error, Result};

pub(super) use job::Job;

use super::args::OnError;
use super::detect::profile::LineCount;
use super::read::record::{Next, Record};
use batches::Batches;
use repeats::Repeats;
use rows::{Converter, Row};

const PROGRESS_ROWS: u64 = 4_096;

/// Follows a load while it runs.
pub(super) trait Observer {
    fn progress(&self, rows: u64);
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
    pub null_words: BTreeMap<String, u64>,
    pub moved_times: LineCount,
    /// Why it stopped early.
    pub error: Option<Error>,
}

/// Fails if the import would stop at its first row, so that no table is created for it.
pub(super) fn check_first_row(job: &Job<'_>) -> Result<()> {
    let (mut reader, mut record) = (job.input.reader()?, Record::default());
    loop {
        match reader.next(&mut record)? {
            _ if job.args.on_error == OnError::Skip => return Ok(()),
            Next::Row => return Converter::new(job).convert(&record, &mut Row::default()),
            Next::Bad(error) => return Err(error),
            Next::End => return Ok(()),
            Next::Ignored => {}
        }
    }
}

/// Loads all rows. Without a writer it only checks them.
pub(super) async fn run(job: &Job<'_>, writer: Option<&Writer>, observer: &impl Observer) -> Outcome {
    let batches = writer.map(|writer| Batches::new(writer, job.plan.column_names()));
    let mut load = Load { job, converter: Converter::new(job), batches, outcome: Outcome::default() };
    let error = load.read_all(observer).await.err();
    let Load { converter, batches, outcome, .. } = load;
    let mut outcome = Outcome {
        error,
        null_words: converter.cells.null_words,
        moved_times: converter.moved_times,
        ..outcome
    };
    if let Some(batches) = batches {
        match batches.finish().await {
            Ok(written) => outcome.written = written,
            Err(error) => {
                outcome.error = Some(error);
                outcome.may_have_written = true;
            }
        }
    }
    outcome
}

struct Load<'a> {
    job: &'a Job<'a>,
    converter: Converter<'a>,
    batches: Option<Batches<'a>>,
    outcome: Outcome,
}

impl Load<'_> {
    async fn read_all(&mut self, observer: &impl Observer) -> Result<()> {
        let (mut reader, mut record, mut row) = (self.job.input.reader()?, Record::default(), Row::default());
        loop {
            let converted = match reader.next(&mut record)? {
                Next::Row => self.converter.convert(&record, &mut row),
                Next::Bad(error) => Err(error),
                Next::Ignored => continue,
                Next::End => return Ok(()),
            };
            self.outcome.rows += 1;
            match converted {
                Ok(()) => self.write(&row, record.memory_bytes()).await?,
                Err(error) if self.job.args.on_error == OnError::Stop => return Err(error),
                Err(error) => {
                    self.outcome.skipped += 1;
                    observer.skipped(&error);
                }
            }
            if self.outcome.rows.is_multiple_of(PROGRESS_ROWS) {
                observer.progress(self.outcome.rows);
            }
        }
    }

    async fn write(&mut self, row: &Row, bytes: usize) -> Result<()> {
        let is_new_key = self.outcome.repeats.insert(row.key);
        let Some(batches) = &mut self.batches else { return Ok(()) };
        batches.push(row, is_new_key, bytes)?;
        if batches.is_full() { batches.send().await } else { Ok(()) }
    }
}
