//! Results that depend on rows outside their window.
//!
//! Counter functions read the readings before a window, which their query finds by itself. With INTERVAL, TWA and ELAPSED
//! interpolate from the points on both sides, which must be in the query's time range.

use std::ops::Range;

use compute::function::counter::{CounterFunction, Rule};
use compute::source::TimeRange;
use model::{DataType, Value};
use sql::ast::{Expr, Query, Select, Window};

use super::StreamPlan;
use super::outputs::Outputs;
use super::syntax::{all_of, any_of, pseudo, query, table_in, within};
use crate::binder::visit::{aggregate_calls, counter_events};

/// The series that those functions read. Each table has its own.
#[derive(Clone, Debug)]
pub(super) struct Series {
    /// The interpolated ones come first.
    points: Vec<Points>,
    interpolated: usize,
    is_super_table: bool,
}

/// The points of one series.
#[derive(Clone, Debug, PartialEq)]
struct Points {
    /// Whether a row is one of them.
    condition: Expr,
    /// Set if their values decide how far a change reaches.
    value: Option<Expr>,
}

impl Series {
    pub(super) fn new(select: &Select, outputs: &Outputs, is_super_table: bool) -> Self {
        let (mut interpolated, mut counters) = (Vec::new(), Vec::new());
        let exprs = || outputs.list.iter().map(|output| &output.expr).chain(&select.having);
        for call in aggregate_calls(exprs()).into_iter().chain(counter_events(exprs())) {
            let Expr::Function { name, args, .. } = call else { continue };
            let rule = CounterFunction::named(&name).map(|function| function.rule(args.len() > 1));
            let Some(value) = args.into_iter().next() else { continue };
            let (list, points) = if let Some(rule) = rule {
                (&mut counters, readings(value, rule))
            } else if is_interpolated(&name, select) {
                let condition = Expr::IsNull { expr: Box::new(value), negated: true };
                (&mut interpolated, Points { condition, value: None })
            } else {
                continue;
            };
            if !list.contains(&points) {
                list.push(points);
            }
        }
        Self { interpolated: interpolated.len(), points: [interpolated, counters].concat(), is_super_table }
    }
}

/// Whether the function `name` extends to the edges of the windows of `select`.
pub(super) fn is_interpolated(name: &str, select: &Select) -> bool {
    matches!(name, "twa" | "elapsed") && matches!(select.window, Some(Window::Interval { .. }))
}

/// The rows in which `value` is finite.
fn readings(value: Expr, rule: Rule) -> Points {
    let [low, high] = [f64::MIN, f64::MAX].map(|bound| Box::new(Expr::Literal(Value::Double(bound))));
    let double = Expr::Cast { expr: Box::new(value), data_type: DataType::Double };
    let condition = Expr::Between { expr: Box::new(double.clone()), negated: false, low, high };
    Points { condition, value: (rule == Rule::Consumption).then_some(double) }
}

impl StreamPlan {
    /// Whether the result of a window depends on a row before the window.
    #[must_use]
    pub fn reads_previous_row(&self) -> bool {
        !self.series.points.is_empty()
    }

    /// Whether the result of a window also depends on a row after the window.
    #[must_use]
    pub const fn interpolates(&self) -> bool {
        self.series.interpolated > 0
    }

    /// Whether the query has a counter function.
    #[must_use]
    pub fn has_counters(&self) -> bool {
        self.series.points.len() > self.series.interpolated
    }

    /// The numbers of all series. A change of their points also changes the windows of the next point. With the rule
    /// of CONSUMPTION, it reaches up to the 65th different value other than 0.
    #[must_use]
    pub fn series(&self) -> Range<usize> {
        0..self.series.points.len()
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

    /// The name of a row's table, which is empty without child tables.
    pub(super) fn table_name(&self) -> Expr {
        if self.has_child_tables() { pseudo("tbname") } else { Expr::Literal(Value::Text(String::new())) }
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
    /// are the table's name, the timestamp, and whether the row is a point of each of `series`. A series with the rule
    /// of CONSUMPTION has its value instead, as a DOUBLE that is finite in its points. Without child tables, the name is empty
    /// and `tables` is ignored.
    ///
    /// A counter also has readings that a condition on the time excludes. Their steps are in no result.
    #[must_use]
    pub fn points_query(&self, tables: Option<&[String]>, range: TimeRange, series: &[usize]) -> Query {
        let points = Vec::from_iter(series.iter().filter_map(|index| self.series.points.get(*index)));
        let tables = tables.filter(|_| self.has_child_tables()).map(table_in);
        let conditions =
            self.select.filter.clone().into_iter().chain(tables).chain(within(&self.time, range));
        let is_point = any_of(points.iter().map(|of| of.condition.clone()).collect());
        let filter = all_of(conditions.chain(is_point));
        let select = Select { from: self.select.from.clone(), filter, ..Select::default() };
        let columns = points.iter().map(|of| of.value.as_ref().unwrap_or(&of.condition).clone());
        query(select, [self.table_name(), self.time.clone()].into_iter().chain(columns))
    }
}
