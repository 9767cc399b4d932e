//! Everything that is settled before the first row is written.

use std::collections::HashMap;

use model::{Error, Result, Value};

use super::cells::{Cells, Misfit, pick};
use super::repeated_hour::RepeatedHours;
use crate::cli::import::args::{ImportArgs, Occurrence, OnError};
use crate::cli::import::message::{bad_cell, excerpt};
use crate::cli::import::parse::local_time::Instant;
use crate::cli::import::plan::Plan;
use crate::cli::import::plan::field::Field;
use crate::cli::import::read::Input;
use crate::cli::import::read::record::{Next, Record};

pub struct Job<'a> {
    pub input: &'a Input,
    pub args: &'a ImportArgs,
    pub plan: Plan,
    /// The tags of the children that exist on the server.
    pub children: HashMap<String, Vec<Value>>,
    hours: RepeatedHours,
}

impl<'a> Job<'a> {
    /// Reads the input again if it has local times that occur twice, and refuses it if their order does not place them.
    pub fn new(input: &'a Input, args: &'a ImportArgs, plan: Plan) -> Result<Self> {
        let mut job = Self { input, args, plan, children: HashMap::new(), hours: RepeatedHours::default() };
        if job.plan.has_repeated_hour {
            let mut hours = RepeatedHours::default();
            job.for_each_time(|record, table, instant| {
                hours.observe(table, record.line, instant);
                Ok(())
            })?;
            job.hours = hours;
        }
        if !job.hours.is_decided() && args.repeated_hour.is_none() && args.on_error == OnError::Stop {
            job.for_each_time(|record, table, instant| {
                let Instant::Repeated { first, second } = instant else { return Ok(()) };
                let picked = pick(job.occurrence(table, record.line, first), first, second);
                picked.map(drop).map_err(|misfit| job.misfit(record, &job.plan.time, misfit))
            })?;
        }
        Ok(job)
    }

    pub(super) fn occurrence(&self, table: &str, line: u64, first_ns: i128) -> Option<Occurrence> {
        self.hours.occurrence(table, line, first_ns).or(self.args.repeated_hour)
    }

    pub(super) fn misfit(&self, record: &Record, field: &Field, misfit: Misfit) -> Error {
        let what = format!("value={} {}", excerpt(record.cell(field.source).text), misfit.what);
        let error = bad_cell(self.input.file(), record.line, &field.label, &what);
        misfit.hint.into_iter().fold(error, Error::hint)
    }

    /// Visits each record that has a valid time, with the name of its table.
    fn for_each_time(&self, mut visit: impl FnMut(&Record, &str, Instant) -> Result<()>) -> Result<()> {
        let (mut reader, mut cells) = (self.input.reader()?, Cells::new(self.args));
        let (mut record, mut table, time) = (Record::default(), String::new(), &self.plan.time);
        loop {
            match reader.next(&mut record)? {
                Next::End => return Ok(()),
                Next::Ignored | Next::Bad(_) => {}
                Next::Row => {
                    let Ok(instant) = cells.instant(record.cell(time.source).trimmed(), time) else {
                        continue;
                    };
                    self.plan.name.fill(&record, &mut table);
                    visit(&record, &table, instant)?;
                }
            }
        }
    }
}
