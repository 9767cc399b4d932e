//! Finds the readings that a stream stores with a new horizon.

use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;

use arrow::array::ArrayRef;
use arrow::compute::cast;
use arrow_schema::DataType;
use model::horizon::LastReadings;
use model::{Error, Result};

use super::rows::Values;
use super::search::Search;
use crate::error::from_datafusion;
use crate::function::counter::Rule;
use crate::source::TableBound;

/// A search for the state of each counter of some tables. Each round notes earlier rows than the one before it.
#[derive(Debug)]
pub struct ReadingSearch {
    rules: Vec<Rule>,
    /// For each counter, the scale of its exact values. `None` for floats, and until it has had a row.
    scales: Vec<Option<u8>>,
    tables: HashMap<Arc<str>, Table>,
}

#[derive(Debug)]
struct Table {
    earlier: TableBound,
    horizon: i64,
    searches: Vec<Search>,
}

impl Table {
    /// The times of the rows that count for a counter. Its earlier readings replace those before them.
    fn times(&self, counter: usize) -> Range<i64> {
        let has_earlier = self.earlier.counters.get(counter).is_some_and(|last| !last.readings.is_empty());
        (if has_earlier { self.earlier.horizon } else { i64::MIN })..self.horizon
    }
}

impl ReadingSearch {
    /// `rules` has one for each counter.
    #[must_use]
    pub fn new(rules: Vec<Rule>) -> Self {
        Self { scales: vec![None; rules.len()], rules, tables: HashMap::new() }
    }

    /// Adds a table whose horizon moves from `earlier` to `horizon`.
    pub fn add(&mut self, table: Arc<str>, earlier: TableBound, horizon: i64) {
        let open = |rule: &Rule| {
            let mut search = Search::new(*rule);
            search.is_open = true;
            search
        };
        self.tables
            .insert(table, Table { earlier, horizon, searches: self.rules.iter().map(open).collect() });
    }

    /// The tables whose rows before `end` can still matter, and the earliest time of those rows.
    #[must_use]
    pub fn open_tables(&self, end: i64) -> (Vec<String>, i64) {
        let (mut names, mut earliest) = (Vec::new(), end);
        for (name, table) in &self.tables {
            let open = table.searches.iter().enumerate().filter(|(_, search)| search.is_open);
            if let Some(first) = open.map(|(index, _)| table.times(index).start).min().filter(|at| *at < end)
            {
                names.push(name.to_string());
                earliest = earliest.min(first);
            }
        }
        (names, earliest)
    }

    /// Notes rows of the current round. Those of each table ascend by time. `counters` has the values of each counter.
    ///
    /// # Errors
    /// If those are no numbers.
    pub fn note<'n>(
        &mut self,
        tables: impl Iterator<Item = (&'n str, Range<usize>)>,
        ticks: &[i64],
        counters: &[ArrayRef],
    ) -> Result<()> {
        let mut columns = Vec::new();
        for (column, scale) in counters.iter().zip(&mut self.scales) {
            let (wide, exact) = match column.data_type() {
                DataType::Decimal128(_, scale) => (column.data_type().clone(), Some(scale.unsigned_abs())),
                unsigned if unsigned.is_unsigned_integer() => (DataType::UInt64, Some(0)),
                signed if signed.is_integer() => (DataType::Int64, Some(0)),
                _ => (DataType::Float64, None),
            };
            *scale = exact;
            columns
                .push(Values::of(&cast(column, &wide).map_err(Error::internal)?).map_err(from_datafusion)?);
        }
        for (name, rows) in tables {
            let Some(table) = self.tables.get_mut(name) else { continue };
            for (index, values) in columns.iter().enumerate() {
                let times = table.times(index);
                let readings = rows.clone().filter_map(|row| values.reading(row, *ticks.get(row)?));
                if let Some(search) = table.searches.get_mut(index).filter(|search| search.is_open) {
                    search.note(readings.filter(|reading| times.contains(&reading.ticks)));
                }
            }
        }
        Ok(())
    }

    /// Call it after the last rows of each round.
    pub fn end_round(&mut self) {
        self.tables.values_mut().flat_map(|table| &mut table.searches).for_each(Search::end_round);
    }

    /// The readings of each table at its new horizon.
    ///
    /// # Errors
    /// If an earlier reading is no number.
    pub fn finish(self) -> Result<Vec<(Arc<str>, Vec<LastReadings>)>> {
        let mut found = Vec::new();
        for (name, Table { earlier, searches, .. }) in self.tables {
            let mut counters = Vec::new();
            for (index, (mut search, scale)) in searches.into_iter().zip(&self.scales).enumerate() {
                let earlier = earlier.counters.get(index).cloned().unwrap_or_default();
                // Without a new reading, the scale may be unknown.
                if !search.has_readings() {
                    counters.push(earlier);
                    continue;
                }
                if search.is_open {
                    search.add_stored(&earlier, *scale)?;
                }
                let readings = search.previous().readings().map(|at| at.to_stored(*scale)).collect();
                counters.push(LastReadings { readings });
            }
            found.push((name, counters));
        }
        Ok(found)
    }
}
