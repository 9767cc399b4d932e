//! Notes where the counter of each table begins and ends, so that the query can tell if another table continues it.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::sync::Arc;

use arrow::util::display::array_value_to_string;
use datafusion::common::Result as DfResult;

use super::findings::Edge;
use super::readings::Readings;
use super::{Findings, Steps};
use crate::function::counter::{Counter, Reading, Rule};

const NS_PER_HOUR: f64 = 3.6e12;

pub(super) struct Edges {
    findings: Arc<Findings>,
    /// For each series, the table of its last reading so far, and that reading.
    open: Vec<Option<(String, Edge)>>,
}

impl Edges {
    /// `None` if no group can have several tables.
    pub(super) fn of(steps: &Steps, findings: Arc<Findings>) -> Option<Self> {
        let open = vec![None; steps.series.len()];
        (steps.has_tables && !steps.grouping.by_table).then_some(Self { findings, open })
    }

    /// Notes the next readings of the series `index`.
    pub(super) fn note(&mut self, steps: &Steps, index: usize, readings: &Readings<'_>) -> DfResult<()> {
        let (Readings { rows, values, .. }, Some(open)) = (readings, self.open.get_mut(index)) else {
            return Ok(());
        };
        for ((name, range), start) in rows.tables.iter().zip(&readings.starts) {
            let first = range.clone().find_map(|row| rows.reading(values, row));
            let Some((first, last)) = first.zip(rows.last_reading(values, range.clone())) else { continue };
            let mut hasher = DefaultHasher::new();
            (steps.id, index).hash(&mut hasher);
            for tag in 0..steps.grouping.tags {
                let column = rows.batch.column(rows.batch.schema_ref().index_of(&steps.tag_name(tag))?);
                array_value_to_string(column, range.start)?.hash(&mut hasher);
            }
            let group = hasher.finish();
            if start.last().is_none() {
                self.findings.note_edge(edge(group, first, readings), false);
            }
            let earlier = open.replace((name.clone(), edge(group, last, readings)));
            if let Some((_, end)) = earlier.filter(|(table, _)| table != name) {
                self.findings.note_edge(end, true);
            }
        }
        Ok(())
    }

    /// Call it after the last rows.
    pub(super) fn finish(self) {
        self.open.into_iter().flatten().for_each(|(_, end)| self.findings.note_edge(end, true));
    }
}

fn edge(group: u64, reading: Reading, readings: &Readings<'_>) -> Edge {
    let (value, bound) = match readings.series.counter {
        Counter::Float { bound_bits } => (reading.float, bound_bits.map(f64::from_bits)),
        Counter::Exact { bound, .. } => (reading.exact as f64, bound.map(|bound| bound as f64)),
    };
    let hours = reading.ticks as f64 * readings.ns_per_tick as f64 / NS_PER_HOUR;
    Edge { group, hours, value, limit: bound.filter(|_| readings.series.rule() == Rule::Consumption) }
}
