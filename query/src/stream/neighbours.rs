//! Results that depend on rows outside their window.
//!
//! INCREASE and RATE read the reading before a window, which their query finds by itself. With INTERVAL, TWA and ELAPSED
//! interpolate from the points on both sides, which must be in the query's time range.

use std::ops::Range;

use compute::function::counter::is_counter;
use compute::source::TimeRange;
use model::{DataType, Value};
use sql::ast::{Expr, Query, Select, Window};

use super::StreamPlan;
use super::outputs::Outputs;
use super::syntax::{all_of, any_of, pseudo, query, table_in, within};
use crate::binder::visit::aggregate_calls;

/// The series that those functions read. Each table has its own.
#[derive(Clone, Debug)]
pub(super) struct Series {
    /// For each series, the condition that a row is one of its points. The interpolated ones come first.
    conditions: Vec<Expr>,
    interpolated: usize,
    is_super_table: bool,
}

impl Series {
    pub(super) fn new(select: &Select, outputs: &Outputs, is_super_table: bool) -> Self {
        let (mut interpolated, mut counters) = (Vec::new(), Vec::new());
        for call in aggregate_calls(outputs.list.iter().map(|output| &output.expr).chain(&select.having)) {
            let Expr::Function { name, args, .. } = call else { continue };
            let Some(value) = args.into_iter().next() else { continue };
            let (conditions, condition) = if is_counter(&name) {
                (&mut counters, is_finite(value))
            } else if is_interpolated(&name, select) {
                (&mut interpolated, Expr::IsNull { expr: Box::new(value), negated: true })
            } else {
                continue;
            };
            if !conditions.contains(&condition) {
                conditions.push(condition);
            }
        }
        Self {
            interpolated: interpolated.len(),
            conditions: [interpolated, counters].concat(),
            is_super_table,
        }
    }
}

/// Whether the function `name` extends to the edges of the windows of `select`.
pub(super) fn is_interpolated(name: &str, select: &Select) -> bool {
    matches!(name, "twa" | "elapsed") && matches!(select.window, Some(Window::Interval { .. }))
}

fn is_finite(value: Expr) -> Expr {
    let [low, high] = [f64::MIN, f64::MAX].map(|bound| Box::new(Expr::Literal(Value::Double(bound))));
    let expr = Box::new(Expr::Cast { expr: Box::new(value), data_type: DataType::Double });
    Expr::Between { expr, negated: false, low, high }
}

impl StreamPlan {
    /// Whether the result of a window depends on a row before the window.
    #[must_use]
    pub fn reads_previous_row(&self) -> bool {
        !self.series.conditions.is_empty()
    }

    /// Whether the result of a window also depends on a row after the window.
    #[must_use]
    pub const fn interpolates(&self) -> bool {
        self.series.interpolated > 0
    }

    /// Whether the query has INCREASE or RATE.
    #[must_use]
    pub fn has_counters(&self) -> bool {
        self.series.conditions.len() > self.series.interpolated
    }

    /// The numbers of all series. A change of their points also changes the windows of the next point.
    #[must_use]
    pub fn series(&self) -> Range<usize> {
        0..self.series.conditions.len()
    }

    /// The series of TWA and ELAPSED. A change of their points changes the windows of the previous point too.
    #[must_use]
    pub const fn interpolated_series(&self) -> Range<usize> {
        0..self.series.interpolated
    }

    /// Whether the source is a super table.
    #[must_use]
    pub const fn has_child_tables(&self) -> bool {
        self.series.is_super_table
    }

    /// The names of the source's child tables.
    #[must_use]
    pub fn tables_query(&self) -> Query {
        query(
            Select { tags_only: true, from: self.select.from.clone(), ..Select::default() },
            [pseudo("tbname")],
        )
    }

    /// The source rows in `range` that pass WHERE and are a point of one of `series`, in no particular order. The columns
    /// are the table's name, the timestamp, and whether the row is a point of each of `series`. Without child tables, the
    /// name is empty and `tables` is ignored.
    ///
    /// A counter also has readings that a condition on the time excludes. Their steps are in no result.
    #[must_use]
    pub fn points_query(&self, tables: Option<&[String]>, range: TimeRange, series: &[usize]) -> Query {
        let points = series.iter().filter_map(|index| self.series.conditions.get(*index));
        let points: Vec<Expr> = points.cloned().collect();
        let (name, tables) = if self.has_child_tables() {
            (pseudo("tbname"), tables.map(table_in))
        } else {
            (Expr::Literal(Value::Text(String::new())), None)
        };
        let conditions =
            self.select.filter.clone().into_iter().chain(tables).chain(within(&self.time, range));
        let filter = all_of(conditions.chain(any_of(points.clone())));
        let select = Select { from: self.select.from.clone(), filter, ..Select::default() };
        query(select, [name, self.time.clone()].into_iter().chain(points))
    }
}
