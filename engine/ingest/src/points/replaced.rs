//! Values that are replaced only because the database's precision cannot tell the times of their points apart.

use std::collections::{BTreeMap, BTreeSet};

use model::{Code, Error, Precision, Zone, format_timestamp};

use super::point::PointError;
use super::rows::{Cells, Row};
use crate::names::{Role, written_name};
use crate::rejected::RejectedValue;
use crate::schema::NeededSchema;

/// The most values of a chunk that are described. Nearly every value of a request can be replaced.
const DESCRIBED_MAX: usize = 1_000;

/// The replaced values of a chunk.
#[derive(Debug, Default)]
pub struct Replaced {
    /// The first ones.
    pub values: Vec<PointError>,
    /// How many more there are.
    pub omitted: usize,
}

/// The nanoseconds that rounding to a tick has dropped, by the ascending number of the point. Points that have lost none are
/// left out, so that they cost nothing.
#[derive(Debug, Default)]
pub(super) struct Remainders(Vec<(usize, i128)>);

impl Remainders {
    #[inline]
    pub fn note(&mut self, point: usize, time_ns: i128, tick: i64, precision: Precision) {
        let remainder_ns = time_ns - i128::from(tick) * i128::from(precision.ns_per_tick());
        if remainder_ns != 0 {
            self.0.push((point, remainder_ns));
        }
    }

    fn of(&self, row: &Row) -> i128 {
        let found = self.0.binary_search_by_key(&row.point, |(point, _)| *point);
        found.ok().and_then(|index| self.0.get(index)).map_or(0, |(_, remainder_ns)| *remainder_ns)
    }
}

impl Replaced {
    /// Adds the values that differ from the one that is stored. `rows` have one table and tick, and are in the order of the
    /// request. A value that a point with the same time overwrites is left out, because its sender has meant that.
    #[cold]
    pub(super) fn add(
        &mut self,
        rows: &[Row],
        remainders: &Remainders,
        cells: &Cells,
        needed: &NeededSchema,
        precision: Precision,
    ) {
        if rows.array_windows().all(|[a, b]| remainders.of(a) == remainders.of(b)) {
            return;
        }
        let (mut stored, mut seen, start) = (BTreeMap::new(), BTreeSet::new(), self.values.len());
        for row in rows.iter().rev() {
            let remainder_ns = remainders.of(row);
            for (position, cell) in cells.of_row(row.values) {
                let column = &needed.schema().columns[position];
                let winner = *stored.entry(position).or_insert(cell);
                if !seen.insert((position, remainder_ns)) || !cells.is_lost(cell, winner, column.data_type) {
                    continue;
                }
                if self.values.len() >= DESCRIBED_MAX {
                    self.omitted += 1;
                    continue;
                }
                let key = written_name(Role::Field, &column.name);
                let value = cells.spelling(cell, column.data_type);
                let value = RejectedValue::new(key, &value, reason(key, row.tick, precision));
                self.values.push(PointError::of_value(value, row.offset).in_table(needed.name()));
            }
        }
        self.values[start..].sort_by_key(PointError::offset);
    }
}

fn reason(key: &str, tick: i64, precision: Precision) -> Error {
    let time = format_timestamp(tick, precision, Zone::UTC);
    let text = format!("a later point in the same {precision} has replaced the value: key={key} time={time}");
    Error::text(Code::LineFormat, text).hint("to keep both, write to a database with PRECISION 'ns'")
}
