//! Everything that is settled before the first row is written.

use model::{Error, Result};

use super::cells::{Cells, Misfit, pick};
use super::repeated_hour::RepeatedHours;
use super::stored::StoredChildren;
use crate::message::{bad_cell, excerpt, fixed_zone_flag};
use crate::options::{Occurrence, OnError, Options};
use crate::parse::NS_PER_SECOND;
use crate::parse::local_time::Instant;
use crate::plan::Plan;
use crate::plan::field::Field;
use crate::read::Input;
use crate::read::block::{Block, Row};

const HINT_FOR_PAIRS: &str = "two lines have this time: give --repeated-hour \
    first if the line that comes first is in summer time, or else --repeated-hour second; \
    if they belong to different devices, pass --tags";
const HINT_FOR_DEVICES: &str = "more than two lines have this time: name the columns that identify a device with --tags, \
    or write the time with its offset";

pub struct Job<'a> {
    pub input: &'a Input,
    pub args: &'a Options,
    pub plan: Plan,
    pub children: StoredChildren,
    /// The quoted names of the database's default retention policy, if the table exists and has the tag `_rp`.
    pub default_policy_names: Vec<String>,
    /// Whether the rows of some tables may be written long after later rows of others.
    pub may_delay_tables: bool,
    hours: RepeatedHours,
}

impl<'a> Job<'a> {
    /// Reads the input again if it has local times that occur twice, and refuses it if their order does not place them.
    pub fn new(input: &'a Input, args: &'a Options, plan: Plan) -> Result<Self> {
        let mut job = Self {
            input,
            args,
            plan,
            children: StoredChildren::default(),
            default_policy_names: Vec::new(),
            may_delay_tables: false,
            hours: RepeatedHours::default(),
        };
        if job.plan.has_repeated_hour {
            let mut hours = RepeatedHours::default();
            job.for_each_time(|row, table, instant| {
                hours.observe(table, row.line, instant);
                Ok(())
            })?;
            // Lines with the same time are different rows if the table has a composite key.
            if !hours.is_decided() && job.plan.key.is_none() {
                job.for_each_time(|row, table, instant| {
                    if let Instant::Repeated { first, .. } = instant {
                        let cells: Vec<_> = (0..input.names.len()).map(|at| row.cell(at).text).collect();
                        hours.count(table, row.line, first, &cells);
                    }
                    Ok(())
                })?;
                hours.find_pairs();
            }
            job.hours = hours;
        }
        if !job.hours.is_decided() && args.repeated_hour.is_none() && args.on_error == OnError::Stop {
            job.for_each_time(|row, table, instant| {
                let Instant::Repeated { first, second } = instant else { return Ok(()) };
                let picked = pick(job.occurrence(table, row.line, first), first, second);
                picked.map(drop).map_err(|misfit| {
                    let hint = match job.hours.lines(table, first) {
                        0 | 1 => hint_for_single_line(args, first),
                        2 => HINT_FOR_PAIRS.to_owned(),
                        _ => HINT_FOR_DEVICES.to_owned(),
                    };
                    job.misfit(row, &job.plan.time, misfit).hint(hint)
                })
            })?;
        }
        Ok(job)
    }

    /// Says how a repeated hour that is sorted by local time is read.
    pub fn pairs_note(&self) -> Option<&'static str> {
        (self.hours.has_pairs() && self.args.repeated_hour.is_none()).then_some(
            "the hour that a clock change repeats has each time twice: both are read in the order of the file's times; \
             to choose, give --repeated-hour first if the line that comes first is in summer time, or else second",
        )
    }

    pub(super) fn occurrence(&self, table: &str, line: u64, first_ns: i128) -> Option<Occurrence> {
        self.hours.occurrence(table, line, first_ns, self.args.repeated_hour)
    }

    pub(super) fn misfit(&self, row: Row<'_>, field: &Field, misfit: Misfit) -> Error {
        let what = format!("value={} {}", excerpt(row.cell(field.source).text), misfit.what);
        misfit.hint.into_iter().fold(self.error(row.line, field, &what), Error::hint)
    }

    pub(super) fn error(&self, line: u64, field: &Field, what: &str) -> Error {
        bad_cell(self.input.file(), line, &field.label, what)
    }

    /// Visits each row that has a valid time, with the name of its table.
    fn for_each_time(&self, mut visit: impl FnMut(Row<'_>, &str, Instant) -> Result<()>) -> Result<()> {
        let (mut reader, mut cells) = (self.input.reader()?, Cells::new(self.args));
        let (mut block, mut table, time) = (Block::default(), String::new(), &self.plan.time);
        while reader.next(&mut block)? {
            for row in (0..block.rows()).map(|row| block.row(row)) {
                if let Ok(instant) = cells.instant(row.cell(time.source).trimmed(), time) {
                    self.plan.name.fill_series(row, &mut table);
                    visit(row, &table, instant)?;
                }
            }
        }
        Ok(())
    }
}

/// A clock that goes back lists the hour twice, so this one may have no summer time.
fn hint_for_single_line(args: &Options, time_ns: i128) -> String {
    let flag = fixed_zone_flag(args.zone(), (time_ns / NS_PER_SECOND).try_into().unwrap_or(i64::MAX));
    format!("give {flag} if the clock never changes, or else --repeated-hour first or second")
}
