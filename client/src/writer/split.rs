//! A batch to writes: rows regrouped by vgroup and table, ascending by time (and composite key), each key once.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;

use arrow_array::cast::AsArray;
use arrow_array::types::{TimestampMicrosecondType, TimestampMillisecondType, TimestampNanosecondType};
use arrow_array::{Array, ArrayRef, UInt32Array};
use arrow_schema::{DataType as Arrow, TimeUnit};
use model::{Code, ColumnId, Error, Result, VgroupId};
use proto::keys::RowKeys;
use proto::names::NUMBERS_MAX;
use proto::size::rows_bytes;
use proto::write::{TableRun, WriteBlock};

use super::batch::Finished;
use super::runs::Span;
use super::tables::{Table, Tables};
use super::target::Target;

/// A request grows to about this many bytes.
const REQUEST_BYTES: usize = 16 << 20;
/// A counting sort visits every place between a batch's first and last table. It is used up to so many for each run.
const PLACES_PER_RUN_MAX: usize = 16;

/// The writes that `batch` becomes, each for one vgroup.
pub(super) fn split(target: &Target, batch: &Finished) -> Result<Vec<(VgroupId, WriteBlock)>> {
    let Finished { columns, tables, runs, merges_repeats } = batch;
    let Some((_, times)) = columns.first() else { return Ok(Vec::new()) };
    if times.null_count() > 0 {
        return Err(Error::with(Code::InvalidTimestamp, "the primary timestamp is NULL"));
    }
    u32::try_from(times.len())
        .map_err(|_| Error::with(Code::InvalidParameters, "too many rows in a batch"))?;
    let order = Order { ticks: ticks(times)?, keys: keys(target, columns)?, merges_repeats: *merges_repeats };
    let limit = RequestLimit::new(columns);
    let spans = runs.spans();
    if let [Span { first: table, tables: 1, rows_each: end }] = *spans
        && limit.fitting(0..end) >= end as usize
        && order.ascends_throughout()
    {
        // Rows of one device as they came from it: they go as they are.
        let table = tables.get(table)?;
        let vgroup = target.vgroups.get(table.vgroup_index).ok_or_else(no_vgroup)?;
        let runs = vec![TableRun { table: Arc::clone(&table.name), end }];
        return Ok(vec![(*vgroup, WriteBlock { stable: target.stable, columns: columns.clone(), runs })]);
    }
    let mut writes = Vec::new();
    let by_vgroup = match dense_places(spans) {
        Some(places) => counting_sort(target, tables, spans, places, &order)?,
        None => by_vgroup(target, tables, spans)?.into_iter().map(|pieces| ordered(pieces, &order)).collect(),
    };
    for (vgroup, ordered) in target.vgroups.iter().zip(by_vgroup) {
        for part in cut(&ordered, &limit) {
            let mut runs = Vec::with_capacity(part.runs.len());
            for (table, end) in part.runs {
                runs.push(TableRun { table: Arc::clone(&tables.get(table)?.name), end });
            }
            let columns = pick(columns, part.rows, &ordered.repeats)?;
            writes.push((*vgroup, WriteBlock { stable: target.stable, columns, runs }));
        }
    }
    Ok(writes)
}

/// Rows of a batch that were given together for one table.
#[derive(Clone, Copy)]
struct Piece {
    table: Table,
    start: u32,
    end: u32,
}

/// Rows of one vgroup, by their numbers in the batch: one run a table, each ascending.
#[derive(Default)]
struct Ordered {
    rows: Vec<u32>,
    /// Table, and first row that is not its.
    runs: Vec<(Table, usize)>,
    repeats: Repeats,
}

/// Where rows of one key are merged: of each that stays, all rows of its key, in the order in which they were given.
type Repeats = BTreeMap<u32, Vec<u32>>;

/// What goes into one write.
struct Part<'a> {
    rows: &'a [u32],
    runs: Vec<(Table, u32)>,
}

pub(super) fn ticks(times: &ArrayRef) -> Result<&[i64]> {
    match times.data_type() {
        Arrow::Timestamp(TimeUnit::Millisecond, _) => {
            Ok(times.as_primitive::<TimestampMillisecondType>().values())
        }
        Arrow::Timestamp(TimeUnit::Microsecond, _) => {
            Ok(times.as_primitive::<TimestampMicrosecondType>().values())
        }
        Arrow::Timestamp(TimeUnit::Nanosecond, _) => {
            Ok(times.as_primitive::<TimestampNanosecondType>().values())
        }
        other => Err(Error::with(Code::FirstColumn, other)),
    }
}

fn no_vgroup() -> Error {
    Error::internal("slot without vgroup")
}

/// The batch's rows for each vgroup.
fn by_vgroup(target: &Target, tables: &Tables, spans: &[Span]) -> Result<Vec<Vec<Piece>>> {
    let mut slots = vec![Vec::new(); target.vgroups.len()];
    let mut start = 0;
    for span in spans {
        for table in (0..span.tables).map(|places| span.first.after(places)) {
            let end = start + span.rows_each;
            let slot = slots.get_mut(tables.get(table)?.vgroup_index);
            slot.ok_or_else(no_vgroup)?.push(Piece { table, start, end });
            start = end;
        }
    }
    Ok(slots)
}

fn ordered(mut pieces: Vec<Piece>, order: &Order<'_>) -> Ordered {
    // Stable, because the last row of a key wins.
    pieces.sort_by_key(|piece| piece.table);
    let mut ordered = Ordered::default();
    ordered.rows.reserve(pieces.iter().map(|piece| (piece.end - piece.start) as usize).sum());
    for of_table in pieces.chunk_by(|a, b| a.table == b.table) {
        let Some(first) = of_table.first() else { continue };
        of_table.iter().for_each(|piece| ordered.rows.extend(piece.start..piece.end));
        ordered.end_run(first.table, order);
    }
    ordered
}

impl Ordered {
    /// Makes the rows behind the last run the run of `table`, and sorts them.
    fn end_run(&mut self, table: Table, order: &Order<'_>) {
        let first = self.runs.last().map_or(0, |(_, end)| *end);
        if !order.ascends(self.rows.get(first..).unwrap_or_default()) {
            let mut unordered = self.rows.split_off(first);
            order.sort(&mut unordered, &mut self.repeats);
            self.rows.append(&mut unordered);
        }
        self.runs.push((table, self.rows.len()));
    }

    /// The same runs, each sorted.
    fn sorted(&self, order: &Order<'_>) -> Self {
        let (mut sorted, mut start) = (Self::default(), 0);
        sorted.rows.reserve(self.rows.len());
        for (table, end) in &self.runs {
            sorted.rows.extend_from_slice(self.rows.get(start..*end).unwrap_or_default());
            sorted.end_run(*table, order);
            start = *end;
        }
        sorted
    }
}

/// The places from the first to the last table of `spans`, unless they are many more than the runs.
fn dense_places(spans: &[Span]) -> Option<RangeInclusive<u32>> {
    let (mut first, mut last, mut runs) = (u32::MAX, 0_u32, 0_usize);
    for span in spans {
        first = first.min(span.first.place);
        last = last.max(span.last().place);
        runs += span.tables as usize;
    }
    ((last.checked_sub(first)? as usize) < runs.saturating_mul(PLACES_PER_RUN_MAX)).then_some(first..=last)
}

/// The state of one table in a counting sort.
#[derive(Clone, Copy)]
struct Counter {
    /// First the number of its rows, then the position of the next one in its vgroup.
    next: u32,
    vgroup_index: u32,
    last_tick: i64,
}

/// The rows of each vgroup. Rows in time order make a run each, and this moves each only once. `places` has all tables of
/// `spans`, which cover the rows of `order`.
fn counting_sort(
    target: &Target,
    tables: &Tables,
    spans: &[Span],
    places: RangeInclusive<u32>,
    order: &Order<'_>,
) -> Result<Vec<Ordered>> {
    let first = *places.start();
    let narrow = |number: usize| u32::try_from(number).unwrap_or(u32::MAX);
    let unused = Counter { next: 0, vgroup_index: 0, last_tick: i64::MIN };
    let mut counters = vec![unused; (places.end() - first) as usize + 1];
    let counters_of = |span: &Span| {
        let start = (span.first.place - first) as usize;
        start..start + span.tables as usize
    };
    for span in spans {
        // Its other tables are of the same batch, and have lower places.
        tables.get(span.last())?;
        for counter in &mut counters[counters_of(span)] {
            counter.next += span.rows_each;
        }
    }

    let mut vgroups = Vec::from_iter(target.vgroups.iter().map(|_| Ordered::default()));
    for (counter, place) in counters.iter_mut().zip(places).filter(|(counter, _)| counter.next > 0) {
        let table = tables.handle(place);
        let index = tables.get(table)?.vgroup_index;
        let runs = &mut vgroups.get_mut(index).ok_or_else(no_vgroup)?.runs;
        let start = runs.last().map_or(0, |(_, end)| *end);
        runs.push((table, start + counter.next as usize));
        (counter.next, counter.vgroup_index) = (narrow(start), narrow(index));
    }
    for vgroup in &mut vgroups {
        vgroup.rows = vec![0; vgroup.runs.last().map_or(0, |(_, end)| *end)];
    }

    let (mut row, mut ascends) = (0_usize, true);
    for span in spans {
        for counter in &mut counters[counters_of(span)] {
            let rows = &mut vgroups[counter.vgroup_index as usize].rows;
            let (mut next, mut last_tick) = (counter.next, counter.last_tick);
            let end = row + span.rows_each as usize;
            while row < end {
                let tick = order.ticks[row];
                ascends &= last_tick < tick;
                rows[next as usize] = narrow(row);
                (row, next, last_tick) = (row + 1, next + 1, tick);
            }
            (counter.next, counter.last_tick) = (next, last_tick);
        }
    }
    Ok(if ascends { vgroups } else { vgroups.iter().map(|vgroup| vgroup.sorted(order)).collect() })
}

/// The values of a composite key.
fn keys(target: &Target, columns: &[(ColumnId, ArrayRef)]) -> Result<RowKeys> {
    let Some(key) = target.key() else { return Ok(RowKeys::None) };
    let found = columns.iter().find(|(id, _)| *id == key.id);
    let (_, values) = found.ok_or_else(|| Error::internal("a batch without its key column"))?;
    if values.null_count() > 0 {
        return Err(Error::with(Code::KeyNull, &key.column.name));
    }
    RowKeys::of(values).ok_or_else(|| Error::with(Code::KeyType, key.column.data_type))
}

/// What rows of a table are ordered by.
struct Order<'a> {
    ticks: &'a [i64],
    keys: RowKeys,
    merges_repeats: bool,
}

impl Order<'_> {
    fn compare(&self, a: u32, b: u32) -> Ordering {
        let time = |row: u32| self.ticks.get(row as usize).copied().unwrap_or(0);
        time(a).cmp(&time(b)).then_with(|| self.keys.compare(a as usize, b as usize))
    }

    /// Whether all rows ascend strictly, by time alone.
    fn ascends_throughout(&self) -> bool {
        self.ticks.is_sorted_by(|a, b| a < b)
    }

    /// Whether they ascend strictly.
    fn ascends(&self, rows: &[u32]) -> bool {
        rows.is_sorted_by(|a, b| self.compare(*a, *b).is_lt())
    }

    /// Ascending by time and key; of rows of one key the last stays.
    fn sort(&self, rows: &mut Vec<u32>, repeats: &mut Repeats) {
        rows.sort_by(|a, b| self.compare(*a, *b));
        if self.merges_repeats {
            let of_one_key = rows.chunk_by(|a, b| self.compare(*a, *b).is_eq()).filter(|rows| rows.len() > 1);
            repeats.extend(of_one_key.filter_map(|rows| Some((*rows.last()?, rows.to_vec()))));
        }
        rows.reverse();
        rows.dedup_by(|a, b| self.compare(*a, *b).is_eq());
        rows.reverse();
    }
}

/// Decides how many rows a request of [`REQUEST_BYTES`] holds.
struct RequestLimit<'a> {
    /// By the average size of a row.
    rows_max: usize,
    /// The binary columns that exceed a request. BLOB values differ too much in size for an average.
    measured: Vec<&'a ArrayRef>,
}

impl<'a> RequestLimit<'a> {
    fn new(columns: &'a [(ColumnId, ArrayRef)]) -> Self {
        let rows = columns.first().map_or(0, |(_, column)| column.len()).max(1);
        let arrays = columns.iter().map(|(_, column)| column);
        let bytes: usize = arrays.clone().map(|array| array.get_buffer_memory_size()).sum();
        let is_large = |array: &&ArrayRef| {
            *array.data_type() == Arrow::Binary && array.get_buffer_memory_size() > REQUEST_BYTES
        };
        let rows_max = (REQUEST_BYTES / (bytes / rows).max(1)).max(1);
        Self { rows_max, measured: arrays.filter(is_large).collect() }
    }

    /// The most rows in a request that starts with `rows`; at least one.
    fn fitting(&self, rows: impl Iterator<Item = u32>) -> usize {
        if self.measured.is_empty() {
            return self.rows_max;
        }
        let mut bytes = 0;
        let overflows = rows.take(self.rows_max).map(|row| row as usize).position(|row| {
            bytes += self.measured.iter().map(|array| rows_bytes(*array, row..row + 1)).sum::<usize>();
            bytes > REQUEST_BYTES
        });
        overflows.unwrap_or(self.rows_max).max(1)
    }
}

/// Cuts rows into writes within `limit`, and of no more tables than a stream has numbers for.
fn cut<'a>(ordered: &'a Ordered, limit: &RequestLimit<'_>) -> Vec<Part<'a>> {
    let fitting = |first: usize| limit.fitting(ordered.rows.get(first..).unwrap_or_default().iter().copied());
    let mut rows_max = fitting(0);
    let mut parts = Vec::new();
    let (mut first, mut at) = (0, 0);
    let mut runs = Vec::with_capacity(ordered.runs.len());
    let part = |first: usize, end: usize, runs| Part {
        rows: ordered.rows.get(first..end).unwrap_or_default(),
        runs,
    };
    for (table, end) in &ordered.runs {
        while at < *end {
            if at - first == rows_max || runs.len() == NUMBERS_MAX {
                parts.push(part(first, at, std::mem::take(&mut runs)));
                (first, rows_max) = (at, fitting(at));
            }
            at = (*end).min(first + rows_max);
            runs.push((*table, u32::try_from(at - first).unwrap_or(u32::MAX)));
        }
    }
    if !runs.is_empty() {
        parts.push(part(first, at, runs));
    }
    parts
}

/// The rows of each column: a slice where they lie together already.
fn pick(
    columns: &[(ColumnId, ArrayRef)],
    rows: &[u32],
    repeats: &Repeats,
) -> Result<Vec<(ColumnId, ArrayRef)>> {
    let first = rows.first().copied().unwrap_or(0);
    let together = (first..).zip(rows).all(|(expected, row)| expected == *row);
    if together && repeats.is_empty() {
        let slice = |(id, column): &(ColumnId, ArrayRef)| (*id, column.slice(first as usize, rows.len()));
        return Ok(columns.iter().map(slice).collect());
    }
    let last_valued = |column: &ArrayRef| -> UInt32Array {
        let valued =
            |row: &u32| repeats.get(row)?.iter().rfind(|row| column.is_valid(**row as usize)).copied();
        rows.iter().map(|row| Some(valued(row).unwrap_or(*row))).collect()
    };
    let last = UInt32Array::from(rows.to_vec());
    let take = |(id, column): &(ColumnId, ArrayRef)| {
        let merged = (!repeats.is_empty()).then(|| last_valued(column));
        let taken = arrow_select::take::take(column.as_ref(), merged.as_ref().unwrap_or(&last), None);
        Ok((*id, taken.map_err(|e| Error::internal(&e).caused_by(e))?))
    };
    columns.iter().map(take).collect()
}
