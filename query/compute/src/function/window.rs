//! The bounds of INTERVAL windows as functions of a timestamp.

use std::sync::Arc;

use arrow::array::{Array, AsArray, Int64Array, ListArray};
use arrow::buffer::OffsetBuffer;
use arrow::datatypes::Int64Type;
use arrow_schema::{DataType as Arrow, Field};
use datafusion::logical_expr::Expr;
use model::Result;

use super::cast::ticks;
use super::kernel::{Args, Kernel, Output};
use super::registry::Registry;
use crate::calendar::grid::Grid;
use crate::expr::{Ty, Typed};

/// After a shorter run, the windows of the next rows are computed one by one.
const SHORT_RUN_ROWS: usize = 16;
const ROWS_AFTER_SHORT_RUN: usize = 256;

const START: Kernel<Grid> = Kernel::new("window_start", tumbling_starts).monotonic();
const STARTS: Kernel<Grid> =
    Kernel::new("window_starts", all_starts).returning(|_| Arrow::new_list(Arrow::Int64, true));
const END: Kernel<Grid> = Kernel::new("window_end", |grid, args| {
    args.cast_to_result(&args.integers(0)?.unary::<_, Int64Type>(|start| grid.end(start)))
});
/// The parameter is the number of ticks to add.
const SHIFT: Kernel<i64> = Kernel::new("window_shift", shifted_times).monotonic();

pub(super) fn register(registry: &mut Registry) {
    registry.kernel(SHIFT);
    registry.kernel(START);
    registry.kernel(STARTS);
    registry.kernel(END);
}

/// `time` plus `ticks`, within the range of timestamps. It keeps the order of rows.
pub fn shifted(time: Typed, ticks: i64) -> Typed {
    if ticks == 0 { time } else { SHIFT.call(ticks, time.ty, vec![time.expr]) }
}

/// The start of the window that contains `time`, for windows that do not overlap.
pub fn start(grid: &Grid, time: Typed) -> Typed {
    START.call(grid.clone(), time.ty, vec![time.expr])
}

/// The starts of all windows that contain `time`, as a list of ticks.
pub fn sliding_starts(grid: &Grid, time: Typed) -> Result<Expr> {
    Ok(STARTS.call(grid.clone(), Ty::NULL, vec![ticks(time)?.expr]).expr)
}

/// The exclusive end of the window that begins at `start`.
pub fn end(grid: &Grid, start: Typed) -> Result<Typed> {
    Ok(END.call(grid.clone(), start.ty, vec![ticks(start)?.expr]))
}

fn shifted_times(ticks: &i64, args: &Args<'_>) -> Output {
    let times = arrow::compute::cast(args.array(0)?, &Arrow::Int64)?;
    let times = times.as_primitive::<Int64Type>();
    args.cast_to_result(&times.unary::<_, Int64Type>(|time| time.saturating_add(*ticks)))
}

fn tumbling_starts(grid: &Grid, args: &Args<'_>) -> Output {
    // The cast is inside the kernel because DataFusion does not know that it preserves order.
    let array = arrow::compute::cast(args.array(0)?, &Arrow::Int64)?;
    let array = array.as_primitive::<Int64Type>();
    let (mut starts, mut rest) = (Vec::with_capacity(array.len()), &array.values()[..]);
    let periodic = grid.periodic();
    // Rows are mostly in time order, so a window is computed once for each run of its rows.
    while let Some((first, later)) = rest.split_first() {
        let (start, end) = grid.holding(*first);
        let rows = 1 + rows_within(later, start, end);
        starts.resize(starts.len() + rows, start);
        rest = &rest[rows..];
        if let Some(periodic) = periodic.as_ref().filter(|_| rows < SHORT_RUN_ROWS) {
            let (ticks, later) = rest.split_at(rest.len().min(ROWS_AFTER_SHORT_RUN));
            if !periodic.append_near(ticks, &mut starts) {
                let start = |tick: &i64| periodic.start(*tick).unwrap_or_else(|| grid.holding(*tick).0);
                starts.extend(ticks.iter().map(start));
            }
            rest = later;
        }
    }
    args.cast_to_result(&Int64Array::new(starts.into(), array.nulls().cloned()))
}

/// The number of leading ticks in `start..end`.
fn rows_within(ticks: &[i64], start: i64, end: i64) -> usize {
    const CHUNK: usize = 16;
    let mut rows = 0;
    if let Some(last) = end.checked_sub(start).filter(|length| *length > 0).map(|_| end - 1) {
        // One of the two distances is negative exactly if a tick is outside. Unlike a comparison, this vectorizes.
        let signs = |all: i64, tick: &i64| all | tick.wrapping_sub(start) | last.wrapping_sub(*tick);
        let is_within = |chunk: &&[i64; CHUNK]| chunk[CHUNK - 1] < end && chunk.iter().fold(0, signs) >= 0;
        rows = CHUNK * ticks.as_chunks().0.iter().take_while(is_within).count();
    }
    rows + ticks[rows..].iter().take_while(|tick| (start..end).contains(tick)).count()
}

fn all_starts(grid: &Grid, args: &Args<'_>) -> Output {
    let array = args.integers(0)?;
    let mut starts = Vec::with_capacity(array.len());
    let mut lengths = Vec::with_capacity(array.len());
    for tick in array {
        let before = starts.len();
        if let Some(tick) = tick {
            grid.starts(tick, &mut starts);
        }
        lengths.push(starts.len() - before);
    }
    let item = Arc::new(Field::new_list_field(Arrow::Int64, true));
    let values = Arc::new(Int64Array::from(starts));
    Ok(Arc::new(ListArray::try_new(item, OffsetBuffer::from_lengths(lengths), values, None)?))
}
