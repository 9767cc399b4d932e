//! The first pass: whether the file is line protocol, where its points come from, and the unit of their timestamps.

use std::collections::BTreeSet;
use std::ops::Range;

use model::{Code, Error, Result, TimeUnit, quote_text};

use super::at_line;
use super::reader::{Origin, PointReader};
use crate::message::{bad_line, excerpt};
use crate::parse::epoch::EpochUnit;
use crate::read::block::LineCount;

/// The years 1973 to 2128. A timestamp is in them in at most one unit.
const PLAUSIBLE_S: Range<i128> = 100_000_000..5_000_000_000;
/// A file that starts with this many malformed lines has another format.
const MALFORMED_START_MAX: u64 = 1_000;
/// A dry run takes further measurements to be new.
const MEASUREMENTS_MAX: usize = 10_000;
const UNIT_HINT: &str = "give --time-format unix, unix_ms, unix_us or unix_ns";

/// The unit of timestamps.
#[derive(Clone, Copy)]
pub(super) struct Unit {
    pub time: TimeUnit,
    pub ns: i128,
    pub name: &'static str,
}

impl Unit {
    const S: Self = Self { time: TimeUnit::Second, ns: 1_000_000_000, name: "seconds" };
    const MS: Self = Self { time: TimeUnit::Millisecond, ns: 1_000_000, name: "milliseconds" };
    const US: Self = Self { time: TimeUnit::Microsecond, ns: 1_000, name: "microseconds" };
    const NS: Self = Self { time: TimeUnit::Nanosecond, ns: 1, name: "nanoseconds" };
    const ALL: [Self; 4] = [Self::S, Self::MS, Self::US, Self::NS];

    pub const fn of_flag(unit: EpochUnit) -> Self {
        match unit {
            EpochUnit::Seconds => Self::S,
            EpochUnit::Ms => Self::MS,
            EpochUnit::Us => Self::US,
            EpochUnit::Ns => Self::NS,
        }
    }

    fn is_plausible(self, timestamp: i128) -> bool {
        let per_s = Self::S.ns / self.ns;
        (PLAUSIBLE_S.start * per_s..PLAUSIBLE_S.end * per_s).contains(&timestamp)
    }
}

#[derive(Default)]
pub(super) struct Survey {
    /// The well-formed points.
    pub points: u64,
    pub measurements: BTreeSet<String>,
    origin: Option<Origin>,
    is_export: bool,
    timed: LineCount,
    untimed: LineCount,
    /// For each of [`Unit::ALL`], the first line whose timestamp is plausible in it.
    plausible: [Option<u64>; 4],
}

impl Survey {
    pub fn of(mut reader: PointReader<'_>, file: &str) -> Result<Self> {
        let (mut survey, mut malformed, mut first_error) = (Self::default(), 0, None);
        while let Some(entry) = reader.next_entry()? {
            match entry.point {
                Ok((_, point)) => {
                    survey.check_origin(entry.origin, file, entry.line)?;
                    survey.add(&point.measurement, point.timestamp, entry.line);
                }
                Err(error) => {
                    malformed += 1;
                    first_error = first_error.or_else(|| Some(at_line(&error, file, entry.line)));
                }
            }
            if survey.points == 0 && malformed >= MALFORMED_START_MAX {
                break;
            }
        }
        survey.is_export = reader.is_export;
        // A line above a table, such as `Sample rate=100`, can be a well-formed point.
        match first_error.filter(|_| survey.timed.count == 0 && malformed > survey.points) {
            Some(error) => Err(other_format(error.message())),
            None => Ok(survey),
        }
    }

    /// Points of the same series and time from two databases or retention policies would overwrite each other.
    fn check_origin(&mut self, origin: &Origin, file: &str, line: u64) -> Result<()> {
        let first = self.origin.get_or_insert_with(|| origin.clone());
        if *first == *origin {
            return Ok(());
        }
        let name = |origin: &Origin| excerpt(&format!("{}.{}", origin.database, origin.policy));
        let what = format!("has a point of {}, and earlier lines are of {}", name(origin), name(first));
        Err(bad_line(file, line, &what).hint(
            "export each database and retention policy by itself, with -database and -retention, and import it into \
             its own database",
        ))
    }

    fn add(&mut self, measurement: &str, timestamp: Option<i128>, line: u64) {
        self.points += 1;
        if self.measurements.len() < MEASUREMENTS_MAX && !self.measurements.contains(measurement) {
            self.measurements.insert(measurement.to_owned());
        }
        let Some(timestamp) = timestamp else {
            self.untimed.add(line);
            return;
        };
        // It is the same in every unit.
        if timestamp == 0 {
            return;
        }
        self.timed.add(line);
        for (unit, first) in Unit::ALL.iter().zip(&mut self.plausible) {
            if first.is_none() && unit.is_plausible(timestamp) {
                *first = Some(line);
            }
        }
    }

    /// The only unit in which timestamps are plausible. InfluxDB always exports nanoseconds.
    pub fn unit(&self, file: &str) -> Result<Unit> {
        if self.is_export || self.timed.count == 0 {
            return Ok(Unit::NS);
        }
        let mut found =
            Unit::ALL.into_iter().zip(self.plausible).filter_map(|(unit, line)| Some((unit, line?)));
        let (line, what) = match (found.next(), found.next()) {
            (Some((unit, _)), None) => return Ok(unit),
            (Some((unit, line)), Some((other, other_line))) => {
                (line, format!("has a timestamp in {}, and line {other_line} in {}", unit.name, other.name))
            }
            (None, _) => (self.timed.first, "has a timestamp whose unit is unclear".to_owned()),
        };
        Err(bad_line(file, line, &what).hint(UNIT_HINT))
    }

    /// The points go into the default policy. Fails if the target has given that another name, which `quoted` is. Returns a
    /// note if the target may need a name.
    pub fn check_policy(&self, quoted: Option<&str>) -> Result<Option<String>> {
        let policy = self.origin.as_ref().map_or("", |origin| origin.policy.as_str());
        match quoted {
            Some(quoted) if !policy.is_empty() && quoted != quote_text(policy) => {
                let text = format!(
                    "the file has points of the retention policy {}, which would go into the database's default policy \
                     {quoted}",
                    excerpt(policy)
                );
                Err(Error::text(Code::InvalidParameters, text).hint(
                    "choose another --into, or keep the policies apart with influx -import; to mix them, remove the \
                     file's lines # CONTEXT-RETENTION-POLICY",
                ))
            }
            None if !matches!(policy, "" | "autogen" | "default") => Ok(Some(format!(
                "the points of the retention policy {} go into the default policy: if writers or queries name it, set \
                 that name with ALTER DATABASE .. DEFAULT_POLICY",
                excerpt(policy)
            ))),
            _ => Ok(None),
        }
    }

    pub fn notes(&self) -> Vec<String> {
        let mut notes = Vec::new();
        if self.untimed.count > 0 {
            notes.push(format!(
                "points without a timestamp get the server's time, and overwrite others of their series: {}, first on \
                 line {}",
                self.untimed.count, self.untimed.first
            ));
        }
        notes
    }
}

/// The error for a file that is not line protocol.
pub(super) fn other_format(reason: &str) -> Error {
    Error::with(
        Code::InvalidParameters,
        format!("--into names no table, and this is not line protocol: {reason}"),
    )
    .hint("for CSV, Excel, JSON or Parquet, give --into DB.TABLE")
}
