//! Plans FILL for INTERVAL, and reads the parts of the clause that INTERP shares.

use std::sync::Arc;

use arrow_schema::Field;
use compute::calendar::grid::Grid;
use compute::error::from_datafusion;
use compute::expr::Typed;
use compute::function::cast;
use compute::operator::fill::{FillMode, FillOperator, FilledColumn, Points};
use compute::operator::node::OperatorNode;
use compute::source::TimeRange;
use datafusion::common::{Column, ScalarValue};
use datafusion::logical_expr::{Expr as DfExpr, LogicalPlan, SortExpr};
use model::{Code, Error, Precision, Result};
use sql::ast::{Expr, Fill, Select, Window, WindowDuration};

use crate::binder::clauses::{BoundItem, SortKey};
use crate::binder::items::Item;
use crate::binder::scope::Scope;
use crate::binder::visit::walk;
use crate::binder::{Binder, Clause};
use crate::plan::build;
use crate::plan::context::Context;

/// What FILL works on.
pub(crate) struct Input<'a> {
    pub(crate) select: &'a Select,
    pub(crate) plan: LogicalPlan,
    /// Columns of the partition keys.
    pub(crate) keys: Vec<DfExpr>,
    /// Column of the window's start.
    pub(crate) start: DfExpr,
    pub(crate) grid: &'a Grid,
    pub(crate) range: TimeRange,
}

/// Fills missing windows. Items that hold an aggregate are computed before and replaced by their filled column; the
/// others follow from keys and window and are left to be computed behind.
pub(super) fn plan_fill(
    cx: &Context<'_>,
    scope: &Scope,
    fill: &Fill,
    input: Input<'_>,
    items: &mut [BoundItem],
    order: &mut [SortKey],
) -> Result<LogicalPlan> {
    let Input { select, plan, keys, start, grid, range } = input;
    if range.first == i64::MIN || range.last_inclusive == i64::MAX {
        return Err(Error::of(Code::FillRange));
    }
    let number = cx.unique();
    let own: Vec<&DfExpr> = keys.iter().chain([&start]).collect();
    let mut projection: Vec<DfExpr> = own.iter().map(|e| (*e).clone()).collect();
    let needs_fill = |expr: &DfExpr| {
        !expr.column_refs().into_iter().all(|c| own.iter().any(|e| matches!(e, DfExpr::Column(o) if o == c)))
    };
    let column = |index: usize| Column::new_unqualified(format!("f{number}_{index}"));
    let (mut sources, mut filled) = (Vec::new(), Vec::new());
    for item in items.iter_mut().filter(|item| needs_fill(&item.value.expr)) {
        sources.push(std::mem::replace(&mut item.value.expr, DfExpr::Column(column(sources.len()))));
        filled.push(item.value.clone());
    }
    // A sort key that is not selected is filled too. FILL(VALUE) has no value for it and leaves it NULL.
    for key in order.iter_mut().filter(|key| needs_fill(&key.value)) {
        let index = sources.iter().position(|source| *source == key.value).unwrap_or_else(|| {
            sources.push(key.value.clone());
            sources.len() - 1
        });
        key.value = DfExpr::Column(column(index));
    }
    projection
        .extend(sources.into_iter().enumerate().map(|(index, source)| source.alias(column(index).name)));
    let sort: Vec<SortExpr> =
        projection.iter().take(own.len()).map(|e| SortExpr::new(e.clone(), true, true)).collect();
    let plan = build::project(plan, projection)?;
    let schema = Arc::clone(plan.schema().inner());

    if !select.fill_defaults.is_empty() {
        return Err(
            values_mismatch().hint("with INTERVAL, write default values in SURROUND(duration, value, ..)")
        );
    }
    let precision = scope.timeline(None).map_or(scope.precision(), |time| time.ty.precision);
    let method = Method::of(fill, select, precision)?;
    let mut defaults = method.defaults(cx, scope, &filled)?.into_iter();
    let ignores_null = !matches!(fill, Fill::None | Fill::Null { .. } | Fill::Linear);
    let mut columns = Vec::new();
    for field in schema.fields().iter().skip(own.len()) {
        columns.push(filled_column(field, defaults.next(), ignores_null)?);
    }
    let shift_ticks = select.window.as_ref().map_or(0, Window::row_shift_ticks);
    let operator = FillOperator {
        schema,
        keys: keys.len(),
        sort_keys: keys.len(),
        columns,
        points: Points::windows(grid, range.shifted(-shift_ticks))?,
        mode: method.mode,
        distance_max: method.distance_max.unwrap_or(u64::MAX),
        omits_unfilled: false,
        force: matches!(fill, Fill::Null { force: true } | Fill::Value { force: true, .. }),
        pseudo_columns: Vec::new(),
    };
    OperatorNode::plan(plan, sort, Arc::new(operator)).map_err(from_datafusion)
}

/// What FILL and SURROUND ask for.
pub(super) struct Method<'a> {
    pub(super) mode: FillMode,
    /// The limit on the distance of a neighbour, in ticks.
    pub(super) distance_max: Option<u64>,
    /// The constants for points without a value. `None` stands for NULL in every column.
    pub(super) values: Option<&'a [Expr]>,
}

impl<'a> Method<'a> {
    pub(super) fn of(fill: &'a Fill, select: &'a Select, precision: Precision) -> Result<Self> {
        let (mode, values) = match fill {
            Fill::None | Fill::Null { .. } => (FillMode::Constant, None),
            Fill::Value { values, .. } => (FillMode::Constant, Some(values.as_slice())),
            Fill::Prev => (FillMode::Prev, None),
            Fill::Next => (FillMode::Next, None),
            Fill::Near => (FillMode::Near, None),
            Fill::Linear => (FillMode::Linear, None),
        };
        let method = Self { mode, distance_max: None, values };
        let Some(surround) = &select.surround else { return Ok(method) };
        if !method.copies_neighbour() {
            return Err(surround_needs_neighbour());
        }
        let distance_max = Some(positive_ticks(surround.distance, precision, "SURROUND")?);
        let values = Some(surround.values.as_slice()).filter(|values| !values.is_empty());
        Ok(Self { mode, distance_max, values })
    }

    /// Whether the mode is PREV, NEXT or NEAR.
    pub(super) fn copies_neighbour(&self) -> bool {
        matches!(self.mode, FillMode::Prev | FillMode::Next | FillMode::Near)
    }

    /// The constants, each converted to the type of its column. Empty if there are none.
    pub(super) fn defaults(
        &self,
        cx: &Context<'_>,
        scope: &Scope,
        columns: &[Typed],
    ) -> Result<Vec<ScalarValue>> {
        let Some(values) = self.values else { return Ok(Vec::new()) };
        if values.len() != columns.len() {
            return Err(values_mismatch()
                .hint("give one value for each filled column of the SELECT list, in its order"));
        }
        let mut constants = Vec::with_capacity(values.len());
        for (value, column) in values.iter().zip(columns) {
            let value = Binder::rows(&cx.bind, scope, Clause::Select).value(value)?;
            let value = cast::cast(value, column.ty, cx.bind.session.zone)?.folded()?;
            let constant = value.constant().ok_or_else(|| {
                Error::text(Code::WrongValueType, "Fill value can only accept constant")
                    .hint("write a number, a string or NULL")
            })?;
            constants.push(constant.clone());
        }
        Ok(constants)
    }
}

/// A value column whose default has exactly the type of `field`.
pub(super) fn filled_column(
    field: &Field,
    default: Option<ScalarValue>,
    ignores_null: bool,
) -> Result<FilledColumn> {
    let default = match default {
        Some(value) => value.cast_to(field.data_type()),
        None => ScalarValue::try_from(field.data_type()),
    };
    Ok(FilledColumn { ignores_null, default: default.map_err(from_datafusion)? })
}

/// The length of a duration in `clause`, which takes no calendar units.
pub(super) fn positive_ticks(duration: WindowDuration, precision: Precision, clause: &str) -> Result<u64> {
    let ticks = match duration {
        WindowDuration::Literal(literal) if literal.months().is_some() => {
            return Err(Error::text(
                Code::WrongValueType,
                format!("Unsupported time unit in {clause} clause"),
            )
            .hint("months (n) and years (y) have no fixed length: write days (d)"));
        }
        WindowDuration::Literal(literal) => literal.ticks(precision),
        WindowDuration::Ticks(ticks) => Some(ticks),
        WindowDuration::Auto => None,
    };
    ticks.filter(|ticks| *ticks > 0).map(i64::unsigned_abs).ok_or_else(|| {
        Error::text(Code::WrongValueType, "Invalid range interval")
            .hint(format!("the duration in {clause} must be at least one tick and fit into 64 bits"))
    })
}

pub(super) fn values_mismatch() -> Error {
    Error::text(Code::WrongValueType, "Filled values number mismatch")
}

fn surround_needs_neighbour() -> Error {
    Error::text(Code::WrongValueType, "SURROUND can only be used with FILL(PREV), FILL(NEXT) or FILL(NEAR)")
}

/// Rejects FILL and SURROUND where the window query cannot be filled.
pub(super) fn check_window_fill(select: &Select, items: &[Item]) -> Result<()> {
    if matches!(select.fill, None | Some(Fill::None)) {
        return if select.surround.is_some() { Err(surround_needs_neighbour()) } else { Ok(()) };
    }
    let mut multi_row = None;
    for expr in items.iter().filter_map(Item::expr) {
        walk(expr, &mut |part| {
            if let Expr::Function { name, .. } = part
                && matches!(name.as_str(), "top" | "bottom" | "histogram" | "sample" | "unique" | "tail")
            {
                multi_row.get_or_insert_with(|| name.clone());
            }
            true
        });
    }
    multi_row.map_or(Ok(()), |name| {
        Err(Error::text(Code::FillNotAllowed, format!("{name} function is not supported in fill query")))
    })
}
