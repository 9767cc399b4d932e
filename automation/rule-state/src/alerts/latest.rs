//! The latest value of each column that an alert reads, for each table. It decides which rows are readings.

use std::collections::HashMap;
use std::ops::RangeInclusive;
use std::sync::Arc;

use arrow::array::{
    Array as _, ArrayRef, BinaryArray, BooleanArray, Float64Array, Int64Array, StringArray, UInt64Array,
    new_null_array,
};
use arrow::compute::{cast, interleave};
use arrow::datatypes::DataType as Arrow;
use model::{ColumnId, DataType, Error, Precision, Result, Value, number_in_text};
use query::stream::value_at;
use serde::{Deserialize, Serialize};

use super::machine::AHEAD_MAX_NS;
use super::rows::{Rows, Run};

/// The two sources of [`Filled::picks`].
const WRITTEN: usize = 0;
const KEPT: usize = 1;

/// Checkpoints store it.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Latest {
    columns: Vec<ColumnId>,
    /// A cell for each column.
    tables: HashMap<Arc<str>, Vec<Cell>>,
    pub ignored_rows: u64,
    pub future_rows: u64,
    /// Checkpoints store it separately.
    #[serde(skip)]
    pub reached: Reached,
}

/// Upper bounds for the rows that an alert has read, with any columns, or that were stored before it.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(super) struct Reached {
    /// For their timestamps, except those of future rows.
    pub newest_ns: i64,
    pub received_ns: i64,
}

impl Reached {
    pub fn extend(&mut self, newest_ns: i64, received_ns: i64) {
        (self.newest_ns, self.received_ns) =
            (self.newest_ns.max(newest_ns), self.received_ns.max(received_ns));
    }

    /// The bounds if no row was received after `now_ns`. They differ once the clock has been set back.
    pub fn until(self, now_ns: i64) -> Self {
        let newest_ns = self.newest_ns.min(now_ns.saturating_add(AHEAD_MAX_NS));
        Self { newest_ns, received_ns: self.received_ns.min(now_ns) }
    }
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Cell {
    value: Value,
    /// The timestamp of its row. `None` without a value.
    ticks: Option<i64>,
    /// An older value is late. It is never ahead of a receive time.
    late_before: Option<i64>,
}

/// A row that has brought a new value.
pub(super) struct Reading<'a> {
    pub run: &'a Run,
    /// Its place in the run.
    pub index: usize,
    /// Its place in the arrays.
    pub row: usize,
    /// When the table had these values.
    pub ticks: i64,
}

/// The latest values of one column at each reading.
pub(super) struct Filled<'a> {
    pub id: ColumnId,
    written: Option<&'a ArrayRef>,
    /// The values from before a run.
    kept: Vec<Value>,
    picks: Vec<(usize, usize)>,
    /// Where the latest value of the current run is, once that is needed.
    current: Option<(usize, usize)>,
}

impl Latest {
    pub fn columns(&self) -> &[ColumnId] {
        &self.columns
    }

    /// Keeps the values of exactly these columns. Returns those that are new.
    pub fn set_columns(&mut self, columns: Vec<ColumnId>) -> Vec<ColumnId> {
        if columns == self.columns {
            return Vec::new();
        }
        let added = Vec::from_iter(columns.iter().copied().filter(|id| self.place(*id).is_none()));
        let places = Vec::from_iter(columns.iter().map(|id| self.place(*id)));
        for cells in self.tables.values_mut() {
            let kept =
                |place: &Option<usize>| place.and_then(|place| cells.get(place)).cloned().unwrap_or_default();
            *cells = places.iter().map(kept).collect();
        }
        self.columns = columns;
        added
    }

    /// Takes the values of `runs`. `written` gives those of a column.
    pub fn take<'a>(
        &mut self,
        rows: &Rows,
        runs: &mut dyn Iterator<Item = &'a Run>,
        written: &dyn Fn(ColumnId) -> Option<&'a ArrayRef>,
        precision: Precision,
    ) -> Result<(Vec<Reading<'a>>, Vec<Filled<'a>>)> {
        let filled = |id: &ColumnId| Filled {
            id: *id,
            written: written(*id),
            kept: Vec::new(),
            picks: Vec::new(),
            current: None,
        };
        let (mut readings, mut columns) = (Vec::new(), Vec::from_iter(self.columns.iter().map(filled)));
        for run in runs {
            let cells = self.tables.entry(Arc::clone(&run.table)).or_default();
            cells.resize_with(columns.len(), Cell::default);
            let received = precision.ticks_from_ns(run.received_ns);
            let ahead_max = precision.ticks_from_ns(run.received_ns.saturating_add(AHEAD_MAX_NS));
            // If the clock has been set back, the earlier rows have turned out to be future rows.
            for cell in &mut *cells {
                cell.late_before = cell.late_before.filter(|late_before| *late_before <= ahead_max);
            }
            let mut newest = 0;
            for (index, (row, ticks)) in rows.of(run)?.enumerate() {
                let (is_future, mut has_value, mut is_new) = (ticks > ahead_max, false, false);
                if !is_future {
                    newest = ticks;
                }
                for (cell, column) in cells.iter_mut().zip(&mut columns) {
                    if column.written.is_none_or(|array| array.is_null(row)) {
                        continue;
                    }
                    has_value = true;
                    if is_future || Some(ticks) >= cell.late_before {
                        (is_new, cell.ticks, column.current) = (true, Some(ticks), Some((WRITTEN, row)));
                        cell.late_before = cell.late_before.max((!is_future).then_some(ticks.min(received)));
                    }
                }
                self.ignored_rows += u64::from(has_value && !is_new);
                if is_new {
                    self.future_rows += u64::from(is_future);
                    let own = if is_future { received } else { ticks };
                    let ticks = cells.iter().filter_map(|cell| cell.late_before).fold(own, i64::max);
                    readings.push(Reading { run, index, row, ticks });
                    cells.iter().zip(&mut columns).for_each(|(cell, column)| column.pick(cell));
                }
            }
            for (cell, column) in cells.iter_mut().zip(&mut columns) {
                if let (Some((WRITTEN, row)), Some(array)) = (column.current.take(), column.written) {
                    cell.value = value_at(array.as_ref(), row)?;
                }
            }
            self.reached.extend(precision.convert(newest, Precision::Ns), run.received_ns);
        }
        Ok((readings, columns))
    }

    /// Gives a column that has no value that of a stored row.
    pub fn seed(&mut self, table: &str, id: ColumnId, (ticks, value): (i64, Value), late_before: i64) {
        let place = self.place(id);
        let cells = self.tables.entry(Arc::from(table)).or_default();
        cells.resize_with(self.columns.len(), Cell::default);
        if let Some(cell) = place.and_then(|place| cells.get_mut(place)).filter(|cell| cell.ticks.is_none()) {
            *cell = Cell { value, ticks: Some(ticks), late_before: Some(late_before) };
        }
    }

    /// Forgets the values of deleted rows, of one table or of all. Returns their columns and tables.
    pub fn delete(&mut self, name: Option<&str>, deleted: &RangeInclusive<i64>) -> Vec<(ColumnId, String)> {
        let (columns, mut forgotten) = (&self.columns, Vec::new());
        let mut forget = |table: &str, cells: &mut Vec<Cell>| {
            for (id, cell) in columns.iter().zip(cells) {
                if cell.ticks.is_some_and(|ticks| deleted.contains(&ticks)) {
                    *cell = Cell::default();
                    forgotten.push((*id, table.to_owned()));
                }
            }
        };
        match name {
            Some(name) => self.tables.get_mut(name).into_iter().for_each(|cells| forget(name, cells)),
            None => self.tables.iter_mut().for_each(|(table, cells)| forget(table, cells)),
        }
        forgotten
    }

    /// Forgets the text that is NULL now that its column is a number. Returns the last timestamp of such a value.
    pub fn forget_unparsed(&mut self, id: ColumnId) -> Option<i64> {
        let (place, mut last) = (self.place(id)?, None::<i64>);
        for cell in self.tables.values_mut().filter_map(|cells| cells.get_mut(place)) {
            if matches!(cell.value, Value::Text(_)) && double(&cell.value).is_none() {
                last = last.max(std::mem::take(cell).ticks);
            }
        }
        last
    }

    pub fn drop_column(&mut self, id: ColumnId) {
        if let Some(place) = self.place(id) {
            self.tables
                .values_mut()
                .filter_map(|cells| cells.get_mut(place))
                .for_each(|cell| *cell = Cell::default());
        }
    }

    pub fn drop_table(&mut self, name: &str) {
        self.tables.remove(name);
    }

    pub fn retain(&mut self, exists: &dyn Fn(&str) -> bool) {
        self.tables.retain(|name, _| exists(name));
    }

    fn place(&self, id: ColumnId) -> Option<usize> {
        self.columns.iter().position(|column| *column == id)
    }
}

impl Filled<'_> {
    /// One value for each reading.
    pub fn array(&self, to: &Arrow) -> Result<ArrayRef> {
        let written = match self.written {
            Some(array) if array.data_type() == to => Arc::clone(array),
            Some(array) => cast(array, to).map_err(Error::internal)?,
            None => new_null_array(to, 0),
        };
        let is_all = |source: usize, count: usize| {
            self.picks.iter().copied().eq((0..count).map(|index| (source, index)))
        };
        if is_all(WRITTEN, written.len()) {
            return Ok(written);
        }
        let kept = array_of(&self.kept, to)?;
        if is_all(KEPT, kept.len()) {
            return Ok(kept);
        }
        interleave(&[written.as_ref(), kept.as_ref()], &self.picks).map_err(Error::internal)
    }

    fn pick(&mut self, cell: &Cell) {
        let kept = &mut self.kept;
        self.picks.push(*self.current.get_or_insert_with(|| {
            kept.push(cell.value.clone());
            (KEPT, kept.len() - 1)
        }));
    }
}

/// The values may be from before MODIFY COLUMN has converted their column to `to`.
pub(super) fn array_of(values: &[Value], to: &Arrow) -> Result<ArrayRef> {
    let values = values.iter();
    let array: ArrayRef = match to {
        Arrow::Boolean => {
            Arc::new(values.map(|value| integer(value).map(|it| it != 0)).collect::<BooleanArray>())
        }
        Arrow::Float32 | Arrow::Float64 => Arc::new(values.map(double).collect::<Float64Array>()),
        Arrow::Utf8 | Arrow::Decimal128(..) => Arc::new(values.map(string).collect::<StringArray>()),
        Arrow::Binary => Arc::new(values.map(bytes).collect::<BinaryArray>()),
        Arrow::UInt64 => {
            Arc::new(values.map(|value| u64::try_from(integer(value)?).ok()).collect::<UInt64Array>())
        }
        _ => Arc::new(values.map(|value| i64::try_from(integer(value)?).ok()).collect::<Int64Array>()),
    };
    if array.data_type() == to { Ok(array) } else { cast(&array, to).map_err(Error::internal) }
}

fn integer(value: &Value) -> Option<i128> {
    match *value {
        Value::Bool(value) => Some(value.into()),
        Value::Int(value) | Value::Timestamp(value) => Some(value.into()),
        Value::UInt(value) => Some(value.into()),
        Value::Text(ref text) => integer(
            &number_in_text(text, DataType::BigInt).or_else(|| number_in_text(text, DataType::UBigInt))?,
        ),
        _ => None,
    }
}

fn double(value: &Value) -> Option<f64> {
    match *value {
        Value::Float(value) => Some(value.into()),
        Value::Double(value) => Some(value),
        Value::Text(ref text) => double(&number_in_text(text, DataType::Double)?),
        _ => integer(value).map(|value| value as f64),
    }
}

fn string(value: &Value) -> Option<String> {
    match value {
        Value::Null => None,
        Value::Float(value) => Some(value.to_string()),
        Value::Double(value) => Some(value.to_string()),
        other => Some(other.to_string()),
    }
}

fn bytes(value: &Value) -> Option<&[u8]> {
    if let Value::Bytes(bytes) = value { Some(bytes.as_slice()) } else { None }
}
