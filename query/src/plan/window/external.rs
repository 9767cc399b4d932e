//! Plans EXTERNAL_WINDOW. The windows and the data rows are combined into one input, in which the windows sort first.

use std::sync::Arc;

use compute::error::from_datafusion;
use compute::expr::{Ty, Typed};
use compute::function::cast::rescaled;
use compute::function::window::shifted;
use compute::operator::node::OperatorNode;
use compute::operator::window::{AssignWindows, Rule};
use datafusion::common::{Column, ScalarValue};
use datafusion::logical_expr::{Expr as DfExpr, LogicalPlan, Union, lit};
use model::{Code, Error, Result};
use sql::ast::{Expr, Query, SelectItem, SetExpr, Window};

use super::rows::SortedRows;
use super::{named, output_exprs, pseudo_columns};
use crate::binder::groups::{Groups, Key, WindowColumns};
use crate::binder::visit::walk;
use crate::plan::build;
use crate::plan::context::Context;
use crate::plan::input::SelectInput;
use crate::plan::output::{Output, Planned};
use crate::plan::step_times::shifts_rows;

/// The query of an EXTERNAL_WINDOW clause.
pub(super) struct ExternalWindows {
    plan: LogicalPlan,
    start: Typed,
    end: Typed,
    /// The distance from `start` to the first tick of a window.
    start_shift_ticks: i64,
    /// The same from `end` to the last tick, or with `excludes_end` to the tick after that.
    end_shift_ticks: i64,
    excludes_end: bool,
    /// Each `alias.column` that the SELECT uses.
    references: Vec<(Expr, Typed)>,
}

impl ExternalWindows {
    pub(super) fn bind(input: &mut SelectInput<'_>, clause: &Window, time: &Typed) -> Result<Self> {
        let (Window::External { query, alias }, Some(Planned { plan, columns, .. })) =
            (clause, input.external.take())
        else {
            return Err(Error::internal("the query of EXTERNAL_WINDOW is not planned"));
        };
        // TDengine matches the groups of such a query with the partitions of the data.
        if matches!(&query.body, SetExpr::Select(select) if select.partition_by.len() + select.group_by.len() > 0)
        {
            return Err(Error::not_supported("PARTITION BY or GROUP BY in the query of EXTERNAL_WINDOW"));
        }
        if input.scope.tables_called(Some(alias)).next().is_some() {
            return Err(Error::with(Code::DuplicateAlias, alias));
        }
        let bound = |index: usize| match columns.get(index).filter(|column| column.ty.is_timestamp()) {
            Some(column) => rescaled(Typed::column(column.column.clone(), column.ty), time.ty.precision),
            None => Err(Error::text(Code::WindowSubquery, "EXTERNAL_WINDOW needs two TIMESTAMP columns")
                .hint("select the start and the end of each window first")),
        };
        let (start, end) = (bound(0)?, bound(1)?);
        let mut references: Vec<(Expr, Result<Typed>)> = Vec::new();
        for expr in output_exprs(input) {
            walk(expr, &mut |expr| {
                if let Expr::Column { qualifier: Some(qualifier), name, at, .. } = expr
                    && qualifier == alias
                    && references.iter().all(|(known, _)| known != expr)
                {
                    references.push((expr.clone(), find(&columns, name).map_err(|error| error.or_at(at.0))));
                }
                true
            });
        }
        let references = references.into_iter().map(|(source, value)| Ok((source, value?)));
        // Windows that are closed right are not shifted again.
        let [of_start, of_end] =
            [(0, "_wstart"), (1, "_wend")].map(|(at, name)| closes_right(query, at, name));
        Ok(Self {
            plan,
            start,
            end,
            start_shift_ticks: if of_start == Some(true) { 1 } else { input.shift_ticks },
            end_shift_ticks: if of_end == Some(true) { 0 } else { input.shift_ticks },
            excludes_end: of_end == Some(false),
            references: references.collect::<Result<_>>()?,
        })
    }

    /// Assigns the rows of `data`, which begins with the columns of `rows`. Returns the window number and the bounds.
    pub(super) fn plan(
        self,
        cx: &Context<'_>,
        input: &mut SelectInput<'_>,
        groups: &mut Groups,
        data: LogicalPlan,
        rows: SortedRows,
    ) -> Result<(Typed, WindowColumns)> {
        let id = cx.unique();
        let values = self.references.iter().map(|(_, value)| value);
        let shifted_end =
            (self.end_shift_ticks != 0).then(|| shifted(self.end.clone(), self.end_shift_ticks));
        let values: Vec<&Typed> =
            [&self.start, &self.end].into_iter().chain(values).chain(&shifted_end).collect();
        let attribute = |index: usize, ty: Ty| Typed::new(named(format!("window_column{id}_{index}")), ty);
        let attributes: Vec<Typed> =
            values.iter().enumerate().map(|(i, value)| attribute(i, value.ty)).collect();

        // The columns are those of the data, the attributes, and a flag. Each has a value for data and one for windows.
        let mut layout = Vec::new();
        for (index, (column, field)) in
            data.schema().columns().into_iter().zip(data.schema().fields()).enumerate()
        {
            let for_window = if index == rows.time {
                shifted(self.start.clone(), self.start_shift_ticks).expr
            } else {
                null(field.data_type())?
            };
            layout.push((DfExpr::Column(column), for_window));
        }
        let width = layout.len();
        for value in &values {
            layout.push((null(&value.ty.arrow())?, value.expr.clone()));
        }
        layout.push((lit(true), lit(false)));
        let flag = layout.len() - 1;
        let names = attributes.iter().filter_map(|attribute| attribute.expr.try_as_col().cloned());
        let names = data.schema().columns().into_iter().chain(names);
        let names: Vec<Column> = names.chain([Column::new_unqualified(format!("is_data{id}"))]).collect();

        let has_bounds = self.start.expr.clone().is_not_null().and(self.end.expr.clone().is_not_null());
        let plan = combine(data, build::filter(self.plan, has_bounds)?, layout, &names, id)?;
        let end = if shifted_end.is_some() { flag - 1 } else { width + 1 };
        let keys: Vec<usize> = [flag].into_iter().chain(rows.keys).collect();
        let order = keys.iter().copied().chain([rows.time]).chain(rows.tie).chain([end]);
        let sort =
            order.filter_map(|index| names.get(index)).map(|c| DfExpr::Column(c.clone()).sort(true, true));
        let sort = sort.collect();
        let rule =
            Rule::External { end, excludes_end: self.excludes_end, attributes: (width..flag).collect() };
        let operator = AssignWindows { keys, time: rows.time, rule, id };
        let number = groups.add_key(Typed::bigint(named(operator.number_name())));
        input.plan = OperatorNode::plan(plan, sort, Arc::new(operator)).map_err(from_datafusion)?;

        // An attribute keeps its name as a key, so that it binds both inside and outside aggregate calls.
        groups.keys.extend(attributes.iter().map(|value| Key { row: value.clone(), column: value.clone() }));
        let sources = self.references.into_iter().map(|(source, _)| source);
        input.scope.computed.extend(sources.zip(attributes.into_iter().skip(2)));
        Ok((number, pseudo_columns(attribute(0, self.start.ty), attribute(1, self.end.ty))?))
    }
}

/// The closed side of the INTERVAL of `query`, if its column `index` is that window's `bound`. The other side belongs to a
/// neighbour.
fn closes_right(query: &Query, index: usize, bound: &str) -> Option<bool> {
    let SetExpr::Select(select) = &query.body else { return None };
    let Some(SelectItem::Expr { expr, .. }) = select.items.get(index) else { return None };
    let is_bound = matches!(expr, Expr::Column { name, quoted: false, .. } if name == bound);
    let window =
        select.window.as_ref().filter(|window| is_bound && matches!(window, Window::Interval { .. }))?;
    Some(window.closes_right() || shifts_rows(select, &query.order_by))
}

fn find(columns: &[Output], name: &str) -> Result<Typed> {
    let mut found = columns.iter().filter(|column| column.name == name && !column.nameless);
    match (found.next(), found.next()) {
        (Some(column), None) => Ok(Typed::column(column.column.clone(), column.ty)),
        (Some(_), Some(_)) => Err(Error::with(Code::AmbiguousColumn, name)),
        (None, _) => Err(Error::with(Code::InvalidColumn, name)),
    }
}

fn null(data_type: &arrow_schema::DataType) -> Result<DfExpr> {
    ScalarValue::try_from(data_type).map(lit).map_err(from_datafusion)
}

/// The union of both inputs, with one column for each pair of `layout`, called as in `names`.
fn combine(
    data: LogicalPlan,
    windows: LogicalPlan,
    layout: Vec<(DfExpr, DfExpr)>,
    names: &[Column],
    id: usize,
) -> Result<LogicalPlan> {
    // A union drops qualifiers, so it gets plain names and the real ones are restored above it.
    let plain = |index: usize| format!("combined{id}_{index}");
    let aliased = layout.into_iter().enumerate().map(|(i, (a, b))| (a.alias(plain(i)), b.alias(plain(i))));
    let (for_data, for_windows) = aliased.unzip();
    let inputs =
        vec![Arc::new(build::project(data, for_data)?), Arc::new(build::project(windows, for_windows)?)];
    let union = LogicalPlan::Union(Union::try_new_with_loose_types(inputs).map_err(from_datafusion)?);
    let restored = names
        .iter()
        .enumerate()
        .map(|(index, column)| named(plain(index)).alias_qualified(column.relation.clone(), &column.name));
    build::project(union, restored.collect())
}
