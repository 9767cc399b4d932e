//! Compares the windows of a view with those of a stored stream.

use compute::calendar::grid::Grid;
use model::stream::Stream;
use model::{Code, Error, Precision, Result};
use sql::ast::{Select, Window};
use sql::parser::parse_create_stream;

use super::ViewStream;
use crate::stream::refusals::check_clauses;

const DAY_NS: i64 = 86_400_000_000_000;
/// How far before and after today the bounds are compared. It covers the clock changes and the lengths of months.
const COMPARED_DAYS: i64 = 2 * 366;

impl ViewStream {
    /// Refuses windows that cut through those of `writer`, the stream that writes the view's source. A result of
    /// `writer` would count wholly in the window in which it begins.
    ///
    /// # Errors
    /// `InvalidStreamQuery` unless each bound of the view is a bound of `writer`.
    pub fn check_source_windows(&self, writer: &Stream, now_ns: i64) -> Result<()> {
        let (create, precision) = (parse_create_stream(&writer.sql)?, self.plan.precision);
        // Windows that slide overlap, so no bound could avoid them.
        let source =
            grid_of(writer, check_clauses(&create.query)?.0, precision)?.filter(|grid| !grid.slides());
        let (Some(own), Some(source)) = (&self.plan.grid, source) else { return Ok(()) };
        let days = (-COMPARED_DAYS..=COMPARED_DAYS).map(|day| now_ns.saturating_add(day * DAY_NS));
        let mut bounds = days.flat_map(|time_ns| {
            let (start, end) = own.holding(time_ns / precision.ns_per_tick());
            [start, end, own.next(start)]
        });
        // The first and the last tick stand for bounds beyond them.
        if bounds.all(|bound| matches!(bound, i64::MIN | i64::MAX) || source.holding(bound).0 == bound) {
            return Ok(());
        }
        let detail = format!("the view's windows cut through those of {}", writer.target_table);
        Err(Error::with(Code::InvalidStreamQuery, detail).hint(
            "each window must consist of whole windows of the source: use a multiple of their length in the same time \
             zone, or read a table with shorter windows",
        ))
    }
}

/// The grid of `stream`, whose query is `select`. `None` unless it has an INTERVAL.
pub(super) fn grid_of(stream: &Stream, select: &Select, precision: Precision) -> Result<Option<Grid>> {
    let interval = select.window.as_ref().filter(|window| matches!(window, Window::Interval { .. }));
    interval.map(|window| Grid::new(window, precision, stream.time_zone()?, i64::MIN)).transpose()
}
