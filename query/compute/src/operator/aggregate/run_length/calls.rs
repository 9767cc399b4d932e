//! Updates the accumulators of an aggregation, with as few states or rows as each call allows.

use std::cell::OnceCell;
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use arrow::array::{ArrayRef, AsArray as _, BooleanArray, Decimal128Array, UInt32Array};
use arrow::buffer::BooleanBuffer;
use arrow::compute::{cast, take};
use arrow::datatypes::Int64Type;
use arrow_schema::{DataType, SortOptions};
use datafusion::common::Result as DfResult;
use datafusion::common::cast::{as_boolean_array, as_float64_array};
use datafusion::logical_expr::EmitTo;
use datafusion::physical_expr::aggregate::AggregateFunctionExpr;
use datafusion::physical_expr::expressions::{CastExpr, Literal};
use datafusion::physical_expr_common::physical_expr::is_volatile;
use datafusion::physical_plan::PhysicalExpr;
use datafusion::physical_plan::aggregates::AggregateExec;

use super::accumulator::{Accumulator, Output};
use super::best_rows::{BestRows, Pick};
use super::distinct_rows::DistinctRows;
use super::fold::Fold;
use super::group_table::Assignment;
use super::leaders::{Leaders, Leading};
use super::local_groups::LocalGroups;
use super::operands::{OperandsBuilder, Rows, Sampled};
use super::pairs::{self, PairFunction};
use super::quantiles::Quantile;
use super::runs::bit_width;
use super::selection::{Selection, mask_of};
use crate::function::comoments::Comoments;
use crate::function::multi_row::best_rows;

/// Batches with fewer rows go to the accumulators as they are.
const ROWS_MIN: usize = 16;
/// So do batches whose local groups have fewer rows on average.
const GROUP_ROWS_MIN: usize = 3;
/// Recent selections that later calls can share.
const SELECTIONS_MAX: usize = 4;

pub(super) struct Calls {
    calls: Vec<Call>,
    has_keys: bool,
}

struct Call {
    function: Arc<AggregateFunctionExpr>,
    accumulator: Accumulator,
    /// All arguments, for the accumulator.
    args: Sampled,
    /// The operand of FILTER.
    filter: Option<usize>,
    reduction: Reduction,
    lists_values: bool,
}

/// How a call shrinks a batch before it reaches the accumulator.
enum Reduction {
    None,
    /// To a state for each local group.
    Fold {
        fold: Fold,
        /// The operand to fold. `None` for `COUNT(*)`.
        values: Option<usize>,
        /// The decimal type that the accumulator takes, if the operand is a 64-bit integer instead.
        widened: Option<DataType>,
    },
    /// To the moments of two operands in each local group.
    Pairs {
        function: PairFunction,
        x_and_y: [usize; 2],
    },
    /// To the best row of each local group.
    Best(BestRows),
    /// To the rows that TOP or BOTTOM can still choose.
    Leading {
        key: usize,
        order: SortOptions,
        leaders: Leaders,
    },
    /// To rows that differ in keys, arguments or FILTER.
    Distinct(Box<DistinctRows>),
}

impl Calls {
    pub(super) fn new(aggregate: &AggregateExec, operands: &mut OperandsBuilder) -> DfResult<Self> {
        let has_keys = !aggregate.group_expr().is_true_no_grouping();
        let calls = aggregate.aggr_expr().iter().zip(aggregate.filter_expr());
        let calls = calls.map(|(call, filter)| Call::new(call, filter.as_ref(), has_keys, operands));
        Ok(Self { calls: calls.collect::<DfResult<_>>()?, has_keys })
    }

    /// The bytes of the states that are lists of all values.
    pub(super) fn listed_bytes(&self) -> usize {
        self.calls.iter().filter(|call| call.lists_values).map(|call| call.accumulator.size()).sum()
    }

    /// Whether no call allocates an accumulator for each group.
    pub(super) fn are_cheap_per_group(&self) -> bool {
        self.calls.iter().all(|call| call.function.groups_accumulator_supported())
    }

    pub(super) fn update(&mut self, rows: &Rows<'_>, assignment: &Assignment<'_>) -> DfResult<()> {
        let local = assignment.local.as_ref();
        let local = local.filter(|local| rows.len() >= ROWS_MIN.max(GROUP_ROWS_MIN * local.len()));
        let (mut selections, mut picks, row_groups) = (VecDeque::new(), VecDeque::new(), OnceCell::new());
        // Statistics of the same pairs share their moments.
        let mut moments = BTreeMap::<_, Option<Vec<Comoments>>>::new();
        for call in &mut self.calls {
            if let Reduction::Leading { key, order, leaders } = &mut call.reduction {
                let Leading { rows: sample, groups, .. } =
                    leaders.add(rows.operand(*key), *order, assignment)?;
                // The first row of a new group is always admitted.
                if !sample.is_empty() {
                    let args = call.args.values(rows, Some(&sample))?;
                    call.accumulator.update(&args, None, || groups, assignment.total)?;
                }
                continue;
            }
            let filter = call.filter.map(|filter| as_boolean_array(rows.operand(filter))).transpose()?;
            if let (Some(local), &Reduction::Pairs { function, x_and_y }) = (local, &call.reduction) {
                let folded = match moments.entry((x_and_y, call.filter)) {
                    Entry::Occupied(known) => known.into_mut(),
                    Entry::Vacant(new) => {
                        let [x, y] = x_and_y.map(|operand| as_float64_array(rows.operand(operand)));
                        new.insert(pairs::fold(x?, y?, filter, local))
                    }
                };
                if let Some(states) = folded.as_deref() {
                    call.accumulator.merge(&function.columns(states), assignment.groups, assignment.total)?;
                    continue;
                }
            }
            if let Some(local) = local
                && call.update_reduced(rows, filter, assignment, local, &mut selections, &mut picks)?
            {
                continue;
            }
            let mut args = call.args.values(rows, None)?;
            if let Reduction::Fold { widened: Some(wide), .. } = &call.reduction {
                args = args.iter().map(|arg| widen(arg, wide)).collect::<DfResult<_>>()?;
            }
            let groups = || row_groups.get_or_init(|| assignment.of_rows());
            call.accumulator.update(&args, filter, groups, assignment.total)?;
        }
        Ok(())
    }

    pub(super) fn emit(&mut self, emit_to: EmitTo, output: Output) -> DfResult<Vec<ArrayRef>> {
        let mut columns = Vec::new();
        for call in &mut self.calls {
            columns.extend(call.accumulator.emit(emit_to, output)?);
            if let Reduction::Leading { leaders, .. } = &mut call.reduction {
                leaders.clear();
            }
        }
        Ok(columns)
    }

    /// Frees the memory that accumulators keep after they have emitted all groups.
    pub(super) fn reset(&mut self) -> DfResult<()> {
        for call in &mut self.calls {
            call.accumulator = Accumulator::new(&call.function, self.has_keys)?;
            if let Reduction::Distinct(distinct) = &mut call.reduction {
                **distinct = DistinctRows::default();
            }
        }
        Ok(())
    }

    pub(super) fn size(&self) -> usize {
        let cache = |call: &Call| match &call.reduction {
            Reduction::Distinct(distinct) => distinct.size(),
            Reduction::Leading { leaders, .. } => leaders.size(),
            _ => 0,
        };
        self.calls.iter().map(|call| call.accumulator.size() + cache(call)).sum()
    }
}

impl Call {
    fn new(
        function: &Arc<AggregateFunctionExpr>,
        filter: Option<&Arc<dyn PhysicalExpr>>,
        has_keys: bool,
        operands: &mut OperandsBuilder,
    ) -> DfResult<Self> {
        let mut exprs = function.expressions();
        exprs.extend(function.order_bys().iter().map(|order| Arc::clone(&order.expr)));
        let (reduction, args) = match (Fold::of(function), exprs.as_slice()) {
            (Some(fold), [arg]) => Reduction::of_fold(fold, arg, operands)?,
            (_, [first, second]) if let Some(pairs) = PairFunction::of(function) => {
                let x_and_y = pairs.x_and_y(operands.add(first)?, operands.add(second)?);
                (Reduction::Pairs { function: pairs, x_and_y }, operands.eager(&exprs)?)
            }
            _ if ignores_duplicates(function) => {
                (Reduction::Distinct(Box::default()), operands.keys(&exprs)?)
            }
            _ => match filter.is_none().then(|| BestRows::of(function, operands)).transpose()?.flatten() {
                Some(best) => (Reduction::Best(best), operands.deferred(&exprs)?),
                None => match (best_rows(function.fun()), exprs.first()) {
                    (Some((is_largest_best, rows_max)), Some(key))
                        if filter.is_none()
                            && !is_volatile(key)
                            && bit_width(&operands.data_type(key)?).is_some() =>
                    {
                        let order = SortOptions { descending: is_largest_best, nulls_first: false };
                        let (key, leaders) = (operands.add(key)?, Leaders::new(rows_max));
                        (Reduction::Leading { key, order, leaders }, operands.deferred(&exprs)?)
                    }
                    _ => (Reduction::None, operands.eager(&exprs)?),
                },
            },
        };
        Ok(Self {
            function: Arc::clone(function),
            accumulator: Accumulator::new(function, has_keys)?,
            args,
            filter: filter.map(|filter| operands.add(filter)).transpose()?,
            reduction,
            lists_values: Quantile::of(function).is_some(),
        })
    }

    /// Returns false if the accumulator has to see all rows.
    fn update_reduced<'a>(
        &mut self,
        rows: &Rows<'_>,
        filter: Option<&BooleanArray>,
        assignment: &Assignment<'_>,
        local: &'a LocalGroups,
        selections: &mut VecDeque<Selection<'a>>,
        picks: &mut VecDeque<Pick>,
    ) -> DfResult<bool> {
        match &mut self.reduction {
            Reduction::None | Reduction::Pairs { .. } | Reduction::Leading { .. } => return Ok(false),
            Reduction::Fold { fold, values, .. } => {
                let values = values.map(|values| rows.operand(values).as_ref());
                let selection = shared_selection(selections, local, mask_of(values, filter));
                let Some(states) = fold.states(values, selection) else { return Ok(false) };
                self.accumulator.merge(&states, assignment.groups, assignment.total)?;
            }
            Reduction::Best(best) => {
                let args = best.args(&self.args, rows, local, picks)?;
                self.accumulator.update(&args, None, || assignment.groups, assignment.total)?;
            }
            Reduction::Distinct(distinct) => {
                let mut columns = assignment.sources.clone();
                columns.extend(self.args.sources(rows));
                columns.extend(self.filter.map(|filter| rows.operand(filter)));
                let Some(distinct) = distinct.of(&columns, rows.len(), local.len())? else {
                    return Ok(false);
                };
                let args = self.args.values(rows, Some(&distinct))?;
                let filter =
                    filter.map(|all| take(all, &UInt32Array::from(distinct.clone()), None)).transpose()?;
                let filter = filter.as_ref().map(|filter| as_boolean_array(filter)).transpose()?;
                self.accumulator.update(&args, filter, || assignment.of(&distinct), assignment.total)?;
            }
        }
        Ok(true)
    }
}

impl Reduction {
    fn of_fold(
        fold: Fold,
        arg: &Arc<dyn PhysicalExpr>,
        operands: &mut OperandsBuilder,
    ) -> DfResult<(Self, Sampled)> {
        if fold == Fold::Count {
            let is_constant = arg.downcast_ref::<Literal>().is_some_and(|literal| !literal.value().is_null());
            let values = (!is_constant).then(|| operands.add_encoded(arg)).transpose()?;
            let args = values
                .map_or_else(|| operands.deferred(&[Arc::clone(arg)]), |all| Ok(Sampled::operand(all)))?;
            return Ok((Self::Fold { fold, values, widened: None }, args));
        }
        let widening = arg.downcast_ref::<CastExpr>().filter(|cast| {
            matches!(cast.cast_type(), DataType::Decimal128(20.., 0))
                && matches!(operands.data_type(cast.expr()), Ok(DataType::Int64 | DataType::UInt64))
        });
        let values = operands.add(widening.map_or(arg, CastExpr::expr))?;
        let widened = widening.map(|cast| cast.cast_type().clone());
        Ok((Self::Fold { fold, values: Some(values), widened }, Sampled::operand(values)))
    }
}

/// Casts 64-bit integers to `wide`, a decimal type that holds them all. Arrow would check the range of each.
fn widen(integers: &ArrayRef, wide: &DataType) -> DfResult<ArrayRef> {
    let (Some(signed), DataType::Decimal128(precision, 0)) = (integers.as_primitive_opt::<Int64Type>(), wide)
    else {
        return Ok(cast(integers, wide)?);
    };
    let decimals: Decimal128Array = signed.unary(i128::from);
    Ok(Arc::new(decimals.with_precision_and_scale(*precision, 0)?))
}

fn ignores_duplicates(call: &AggregateFunctionExpr) -> bool {
    let is_idempotent = matches!(call.fun().name(), "min" | "max" | "approx_distinct");
    (call.is_distinct() || is_idempotent) && call.order_bys().is_empty()
}

fn shared_selection<'s, 'a>(
    recent: &'s mut VecDeque<Selection<'a>>,
    local: &'a LocalGroups,
    mask: Option<BooleanBuffer>,
) -> &'s Selection<'a> {
    let index = recent.iter().position(|selection| selection.has_mask(mask.as_ref())).unwrap_or_else(|| {
        recent.truncate(SELECTIONS_MAX - 1);
        recent.push_front(Selection::new(local, mask));
        0
    });
    &recent[index]
}
