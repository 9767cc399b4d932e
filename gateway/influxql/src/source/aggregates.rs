//! Pushes aggregates down to the dialect.
//!
//! The dialect aggregates each series, grouped by its tags. Where that would differ from InfluxDB, it aggregates each table, and
//! the tables of a series are merged here: `first` and `last` break ties by value, and NULL and `''` are one value of a tag.

use futures::future::BoxFuture;
use model::invariant::Invariant as _;
use model::{Code, ColumnDef, Result};
use query::ast::{Window, WindowDuration};

use super::batches::Batches;
use super::cells::Cells;
use super::condition::Condition;
use super::points::Inputs;
use super::request::{Aggregates, Batch, Read};
use super::rows::{Entry, Input, Rows, Shape};
use super::scan::{Label, Scan};
use super::series::SeriesList;
use super::state::{Function, State};
use super::stream::{Prepared, Stream};
use super::tables::Table;
use super::tree;
use crate::context::Context;
use crate::eval::window::Windows;
use crate::plan::TimeRange;
use crate::scalar::{Kind, Type, Value};
use crate::syntax::ast::Page;

/// The most calls and selected keys. Each takes up to two columns.
const VALUES_MAX: usize = 1_000;
/// The longest window, about 18 years. Its start cannot overflow in the dialect.
const LENGTH_NS_MAX: i64 = 1 << 59;

/// `None` if the aggregates cannot be pushed down, and must be computed from points.
pub(crate) fn aggregates<'a>(
    cx: &'a Context,
    read: Read<'a>,
    wanted: Aggregates<'a>,
) -> BoxFuture<'a, Result<Option<Stream<'a>>>> {
    Box::pin(async move {
        let condition = Condition::of_read(read)?;
        let grid = wanted.windows.map(|windows| Grid::new(read, windows));
        let Some(calls) = functions(read, wanted) else { return Ok(None) };
        if condition.points.is_some() || matches!(grid, Some(None)) {
            return Ok(None);
        }
        let grid = grid.flatten();
        let tags = selected_tags(read, wanted);
        let is_plain =
            read.dimensions.is_empty() && read.series == Page::default() && condition.tables.is_none();
        let used = || calls.iter().flatten().map(|(function, _)| *function);
        let breaks_ties = used().any(|function| matches!(function, Function::First | Function::Last));
        let list = if used().next().is_none() || read.time.is_empty() {
            SeriesList::default()
        } else if is_plain && tags.is_empty() && !breaks_ties {
            SeriesList::unlisted()
        } else {
            SeriesList::list(cx, read, &condition, &tags).await?
        };
        let merges = !list.has_one_table_each() && (breaks_ties || list.has_aliases || !tags.is_empty());
        if merges && !used().all(Function::is_mergeable) {
            return Ok(None);
        }

        let mut scan = Scan::new(read, &condition)?;
        let parts = match (grid, wanted.expected_windows) {
            (Some(grid), Some(count)) if list.bounds.len() == 1 => {
                grid.divide(cx, read, &list, &scan, count).await?
            }
            _ => None,
        };
        scan.label = label(read, &list, merges || !tags.is_empty());
        scan.is_grouped = true;
        scan.window = grid.map(|grid| grid.clause(read.measurement.ns_per_tick()));
        scan.time = grid.map(|_| tree::pseudo_column("_wstart"));
        let shape = AggregateRows::new(read, wanted, &calls, &tags, merges, &mut scan)?;
        let (row_work, series_rows) = (shape.width(), grid.map(|grid| grid.count(read.time)));
        let prepared =
            Prepared { list, scan, shape: Box::new(shape), row_work, limit: None, series_rows, parts };
        let has_sum = used().any(|function| function == Function::Sum);
        match Stream::start(cx, read, prepared).await {
            // The dialect refuses a sum of integers that overflows, and InfluxDB lets it wrap around.
            Err(error) if has_sum && error.code() == Code::FunctionFailed => Ok(None),
            started => started.map(Some),
        }
    })
}

/// A call's function and column, or `None` if the measurement lacks its field.
type Pushed<'a> = Option<(Function, &'a ColumnDef)>;

fn functions<'a>(read: Read<'a>, wanted: Aggregates<'_>) -> Option<Vec<Pushed<'a>>> {
    if wanted.calls.len() + wanted.selected.map_or(0, <[_]>::len) > VALUES_MAX {
        return None;
    }
    let mut calls = Vec::new();
    for call in wanted.calls {
        calls.push(match read.measurement.field(&call.key) {
            Some(column) => Some((Function::of(call, column)?, column)),
            None => None,
        });
    }
    let is_lone_selector =
        matches!(calls.as_slice(), [call] if call.is_none_or(|(function, _)| function.is_selector()));
    (wanted.selected.is_none() || is_lone_selector).then_some(calls)
}

/// Sorted.
fn selected_tags(read: Read<'_>, wanted: Aggregates<'_>) -> Vec<String> {
    let keys = wanted.selected.into_iter().flatten().filter(|key| !matches!(key.kind, Kind::Field(_)));
    let mut tags: Vec<String> =
        keys.filter(|key| read.measurement.tag(&key.name).is_some()).map(|key| key.name.clone()).collect();
    tags.sort_unstable();
    tags
}

fn label(read: Read<'_>, list: &SeriesList, needs_tables: bool) -> Label {
    let dimensions = read.dimensions.iter().enumerate();
    let tags: Vec<_> = dimensions
        .filter_map(|(index, name)| Some((index, tree::column(read.measurement.tag(name)?))))
        .collect();
    // The dialect aggregates each table without exchanging rows between vnodes.
    if needs_tables || (!tags.is_empty() && list.has_one_table_each()) {
        Label::Table
    } else {
        Label::Tags(tags)
    }
}

/// Windows that start at `phase + k * length`, in nanoseconds.
#[derive(Clone, Copy)]
struct Grid {
    length: i64,
    phase: i64,
}

impl Grid {
    /// `None` if a clock change moves the windows, or they do not start at ticks of the database.
    fn new(read: Read<'_>, windows: Windows) -> Option<Self> {
        let (length, tick) = (windows.length(), read.measurement.ns_per_tick());
        let phase = windows.phase(read.time.first, read.time.last)?;
        (length <= LENGTH_NS_MAX && length % tick == 0 && phase % tick == 0).then_some(Self { length, phase })
    }

    /// In ticks, so that the dialect applies no calendar.
    fn clause(self, ns_per_tick: i64) -> Window {
        let ticks = |ns: i64| WindowDuration::Ticks(ns / ns_per_tick);
        Window::Interval {
            interval: ticks(self.length),
            offset: Some(ticks(self.phase)),
            sliding: None,
            closes_right: false,
        }
    }

    /// At least the number of windows in `time`.
    fn count(self, time: TimeRange) -> u64 {
        (time.last.abs_diff(time.first) / self.length.unsigned_abs()).saturating_add(2)
    }

    /// Divides the time range of a single series, so that the first part has its first `count` windows and a few more.
    async fn divide(
        self,
        cx: &Context,
        read: Read<'_>,
        list: &SeriesList,
        points: &Scan,
        count: u64,
    ) -> Result<Option<[TimeRange; 2]>> {
        if self.count(read.time) / 4 <= count.saturating_add(2) {
            return Ok(None);
        }
        let select =
            points.select(read, list, &(0..1), read.time, vec![tree::time_column(read.measurement)?])?;
        let query = tree::query(select, vec![tree::position(0)], read.descending, Some(1));
        let mut batches = Batches::start(cx, read.measurement, query).await?;
        let Some(batch) = batches.next_batch().await? else { return Ok(None) };
        let times = Cells::new(batch.columns().first().invariant("a result has a column")?)?;
        let time = i128::from(times.time(0).invariant("a point has a time")?);
        let (length, windows) = (i128::from(self.length), i128::from(count) + 2);
        let start = time - (time - i128::from(self.phase)).rem_euclid(length);
        let cut = start + length * if read.descending { -windows } else { windows };
        let cut = i64::try_from(cut).ok().filter(|cut| read.time.first < *cut && *cut <= read.time.last);
        Ok(cut.map(|cut| {
            let (early, late) =
                (TimeRange { last: cut - 1, ..read.time }, TimeRange { first: cut, ..read.time });
            if read.descending { [late, early] } else { [early, late] }
        }))
    }
}

/// A call, with the indexes of its state among the scan's values.
struct Column {
    function: Function,
    value: usize,
    detail: Option<usize>,
    data_type: Type,
}

struct AggregateRows {
    calls: Vec<Option<Column>>,
    selected: Option<Vec<Input>>,
}

impl AggregateRows {
    /// Also sets the values of `scan`.
    fn new(
        read: Read<'_>,
        wanted: Aggregates<'_>,
        pushed: &[Pushed<'_>],
        tags: &[String],
        merges: bool,
        scan: &mut Scan,
    ) -> Result<Self> {
        let (measurement, time) = (read.measurement, tree::time_column(read.measurement)?);
        let mut inputs = Inputs { measurement, tags, first_tag: read.dimensions.len(), fields: Vec::new() };
        let selected = wanted.selected.map(|keys| inputs.of(keys));
        if let [Some((function, column))] = pushed {
            let selector = function.value(column);
            scan.values =
                inputs.fields.into_iter().map(|field| tree::of_selected(&selector, field)).collect();
        }
        let mut calls = Vec::new();
        for (call, pushed) in wanted.calls.iter().zip(pushed) {
            calls.push(pushed.zip(call.aggregate_type()).map(|((function, column), data_type)| {
                let detail = function.detail(column, &time, merges || selected.is_some());
                Column {
                    function,
                    value: tree::index_in(&mut scan.values, function.value(column)),
                    detail: detail.map(|detail| tree::index_in(&mut scan.values, detail)),
                    data_type,
                }
            }));
        }
        Ok(Self { calls, selected })
    }

    fn width(&self) -> usize {
        self.calls.len() + self.selected.as_ref().map_or(0, Vec::len)
    }
}

impl Shape for AggregateRows {
    fn batch(&self, rows: &Rows, entries: &[Entry], tables: &[Table]) -> Result<Batch> {
        let mut batch = Batch::with_capacity(entries.len(), self.width());
        for window in entries.chunk_by(|left, right| left.time == right.time) {
            let (start, mut has_value) = (batch.values.len(), false);
            let mut chosen = window.first().invariant("a window has a row")?;
            let mut time = chosen.time;
            for call in &self.calls {
                let Some(call) = call else {
                    batch.values.push(Value::Null);
                    continue;
                };
                let state;
                (state, chosen) = call.merged(rows, window)?;
                if let (Some(_), Value::Integer(point_time)) = (&self.selected, &state.detail) {
                    time = *point_time;
                }
                let value = call.function.finish(state).cast(call.data_type);
                has_value |= !value.is_null();
                batch.values.push(value);
            }
            if has_value {
                batch.times.push(time);
                rows.read(chosen, self.selected.as_deref().unwrap_or(&[]), tables, &mut batch.values)?;
            } else {
                batch.values.truncate(start);
            }
        }
        Ok(batch)
    }
}

impl Column {
    /// The state of one window's rows, and the row that a selector has chosen.
    fn merged<'e>(&self, rows: &Rows, window: &'e [Entry]) -> Result<(State, &'e Entry)> {
        let state_of = |entry: &Entry| -> Result<State> {
            let detail = self.detail.map_or(Ok(Value::Null), |index| rows.value(entry, index))?;
            Ok(State { value: rows.value(entry, self.value)?, detail })
        };
        let (mut chosen, others) = window.split_first().invariant("a window has a row")?;
        let mut state = state_of(chosen)?;
        for entry in others {
            if self.function.merge(&mut state, state_of(entry)?) {
                chosen = entry;
            }
        }
        Ok((state, chosen))
    }
}
