//! The rows that are stored: one and the same for Tidemark and every database beside it, made once and kept in memory.
//!
//! What a value is counts here, as data files are compressed. So meters walk at random, and hosts as TSBS
//! lets them.

mod arrow_file;
mod hosts;
mod meters;

use std::ops::Range;
use std::sync::Arc;

use arrow_array::{ArrayRef, Float32Array, Float64Array, Int32Array, TimestampMillisecondArray};

use self::hosts::Hosts;
use self::meters::Meters;

/// Rows of one write.
pub const WRITE_ROWS: u64 = 10_000;

/// What is measured, and by whom.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// TDengine's example: a float, an int, a float, every second.
    Meters,
    /// TSBS' cpu-only: ten metrics in whole percent, kept as doubles, every ten seconds.
    Cpu,
}

impl Kind {
    /// Name of the super table, or of the table.
    pub const fn table(self) -> &'static str {
        match self {
            Self::Meters => "meters",
            Self::Cpu => "cpu",
        }
    }

    /// Names of the two tags, a number and a text.
    pub const fn tags(self) -> [&'static str; 2] {
        match self {
            Self::Meters => ["groupid", "location"],
            Self::Cpu => ["rack", "region"],
        }
    }

    /// Names of the values and their SQL type.
    pub const fn values(self) -> &'static [(&'static str, &'static str)] {
        match self {
            Self::Meters => &[("current", "FLOAT"), ("voltage", "INT"), ("phase", "FLOAT")],
            Self::Cpu => &[
                ("usage_user", "DOUBLE"),
                ("usage_system", "DOUBLE"),
                ("usage_idle", "DOUBLE"),
                ("usage_nice", "DOUBLE"),
                ("usage_iowait", "DOUBLE"),
                ("usage_irq", "DOUBLE"),
                ("usage_softirq", "DOUBLE"),
                ("usage_steal", "DOUBLE"),
                ("usage_guest", "DOUBLE"),
                ("usage_guest_nice", "DOUBLE"),
            ],
        }
    }

    /// The instant of a device's row, in milliseconds.
    pub fn instant(self, row: u64) -> i64 {
        let (first, step) = match self {
            Self::Meters => (1_700_000_000_000, 1_000),
            Self::Cpu => (1_451_606_400_000, 10_000),
        };
        first + i64::try_from(row).unwrap_or(0) * step
    }

    /// Name of a device, which is its child table's.
    pub fn device(self, device: u64) -> String {
        match self {
            Self::Meters => format!("d{device}"),
            Self::Cpu => format!("host_{device}"),
        }
    }
}

/// The first tag of a device.
pub fn number_tag(device: u64) -> i32 {
    i32::try_from(device % 10).unwrap_or(0)
}

/// Different texts of the second tag.
const TEXT_TAGS: u64 = 25;

/// The second tag of a device.
pub fn text_tag(device: u64) -> String {
    format!("district-{}", device % TEXT_TAGS)
}

/// In which order rows are written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Order {
    /// All of one device, then the next.
    Device,
    /// Each row is another device's.
    Time,
}

/// Rows of one device that follow each other within a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Run {
    /// Whose.
    pub device: u64,
    /// Number of its first row.
    pub first: u64,
    /// How many.
    pub rows: u64,
}

/// What is sent at once.
#[derive(Clone, Debug)]
pub struct Write {
    /// Whose the rows are.
    pub runs: Vec<Run>,
    /// Timestamps and values.
    pub columns: Vec<ArrayRef>,
}

/// How much there is of it.
#[derive(Clone, Copy, Debug)]
pub struct Amount {
    /// What.
    pub kind: Kind,
    /// Devices.
    pub devices: u64,
    /// Number of the first row of each.
    pub first: u64,
    /// Rows of each.
    pub rows: u64,
}

impl Amount {
    /// Rows of all.
    pub fn total(&self) -> u64 {
        self.devices * self.rows
    }

    /// The instant behind the last row.
    pub fn end(&self) -> i64 {
        self.kind.instant(self.first + self.rows)
    }

    /// All rows, as writes of [`WRITE_ROWS`].
    pub fn writes(&self, order: Order) -> Vec<Write> {
        self.writes_of(0..self.devices, order, WRITE_ROWS)
    }

    /// The rows of some devices, as writes of `write_rows`.
    pub fn writes_of(&self, devices: Range<u64>, order: Order, write_rows: u64) -> Vec<Write> {
        let Self { first, rows, .. } = *self;
        let runs = match order {
            Order::Device => cut(devices.map(|device| Run { device, first, rows }), write_rows),
            Order::Time => {
                let of_row = |first| devices.clone().map(move |device| Run { device, first, rows: 1 });
                cut((first..first + rows).flat_map(of_row), write_rows)
            }
        };
        let mut source = Source::new(self.kind);
        runs.into_iter().map(|runs| source.write(runs)).collect()
    }
}

/// Fills writes of `write_rows`, the last of which may be smaller.
fn cut(runs: impl Iterator<Item = Run>, write_rows: u64) -> Vec<Vec<Run>> {
    let (mut writes, mut write, mut room) = (Vec::new(), Vec::new(), write_rows);
    for mut rest in runs {
        while rest.rows > 0 {
            let rows = rest.rows.min(room);
            write.push(Run { rows, ..rest });
            rest.first += rows;
            rest.rows -= rows;
            room -= rows;
            if room == 0 {
                writes.push(std::mem::take(&mut write));
                room = write_rows;
            }
        }
    }
    writes.extend((!write.is_empty()).then_some(write));
    writes
}

/// Where values come from; each device goes on where it was.
enum Source {
    Meters(Meters),
    Cpu(Hosts),
}

impl Source {
    fn new(kind: Kind) -> Self {
        match kind {
            Kind::Meters => Self::Meters(Meters::default()),
            Kind::Cpu => Self::Cpu(Hosts::default()),
        }
    }

    fn write(&mut self, runs: Vec<Run>) -> Write {
        let kind = match self {
            Self::Meters(_) => Kind::Meters,
            Self::Cpu(_) => Kind::Cpu,
        };
        let instants =
            runs.iter().flat_map(|run| run.first..run.first + run.rows).map(|row| kind.instant(row));
        let mut columns: Vec<ArrayRef> =
            vec![Arc::new(TimestampMillisecondArray::from_iter_values(instants))];
        let rows = |run: &Run| usize::try_from(run.rows).unwrap_or(0);
        match self {
            Self::Meters(meters) => {
                let mut readings = Vec::new();
                runs.iter().for_each(|run| readings.extend(meters.read(run.device).take(rows(run))));
                columns.push(Arc::new(Float32Array::from_iter_values(readings.iter().map(|r| r.current))));
                columns.push(Arc::new(Int32Array::from_iter_values(readings.iter().map(|r| r.voltage))));
                columns.push(Arc::new(Float32Array::from_iter_values(readings.iter().map(|r| r.phase))));
            }
            Self::Cpu(hosts) => {
                let mut values = vec![Vec::new(); kind.values().len()];
                runs.iter().for_each(|run| hosts.read(run.device, rows(run), &mut values));
                columns.extend(values.into_iter().map(|v| Arc::new(Float64Array::from(v)) as ArrayRef));
            }
        }
        Write { runs, columns }
    }
}

#[cfg(test)]
mod tests {
    use arrow_array::cast::AsArray as _;
    use arrow_array::types::{Float32Type, Float64Type};

    use super::*;

    #[test]
    fn every_row_is_written_once_in_either_order() {
        for order in [Order::Device, Order::Time] {
            let amount = Amount { kind: Kind::Meters, devices: 7, first: 0, rows: 3_000 };
            let writes = amount.writes(order);
            assert_eq!(
                writes.iter().map(|write| write.columns[0].len()).collect::<Vec<_>>(),
                [10_000, 10_000, 1_000]
            );
            let runs = writes.iter().flat_map(|write| &write.runs);
            let rows = runs.flat_map(|run| (run.first..run.first + run.rows).map(|row| (run.device, row)));
            let rows: std::collections::BTreeSet<_> = rows.collect();
            assert_eq!(rows.len(), 21_000, "{order:?}");
        }
    }

    #[test]
    fn a_device_reads_the_same_in_either_order() {
        let amount = Amount { kind: Kind::Meters, devices: 2, first: 0, rows: 50 };
        let [by_device, by_time] = [Order::Device, Order::Time].map(|order| amount.writes(order));
        let current = |writes: &[Write]| writes[0].columns[1].as_primitive::<Float32Type>().values().to_vec();
        let (by_device, by_time) = (current(&by_device), current(&by_time));
        assert_eq!(by_device[50..], by_time.iter().skip(1).step_by(2).copied().collect::<Vec<_>>());
    }

    #[test]
    fn hosts_are_busy_in_whole_percent_and_change_by_little() {
        let amount = Amount { kind: Kind::Cpu, devices: 1, first: 0, rows: 5_000 };
        for column in &amount.writes(Order::Device)[0].columns[1..] {
            let values = column.as_primitive::<Float64Type>();
            assert_eq!(values.len(), 5_000);
            assert!(values.values().iter().all(|v| (0.0..=100.0).contains(v) && v.fract() == 0.0));
            assert!(values.values().windows(2).all(|pair| (pair[0] - pair[1]).abs() < 7.0));
            let changed = values.values().windows(2).filter(|pair| pair[0] != pair[1]).count();
            assert!((2_000..4_500).contains(&changed), "{changed}");
        }
    }
}
