//! Finds the row of each local group that FIRST, LAST, LAST_ROW, MIN or MAX would select.

use std::collections::VecDeque;
use std::sync::Arc;

use arrow::array::{Array as _, ArrayRef, Int64Array, UInt32Array};
use arrow::buffer::NullBuffer;
use arrow::compute::take_arrays;
use arrow_schema::DataType;
use datafusion::common::Result as DfResult;
use datafusion::common::cast::as_int64_array;
use datafusion::physical_expr::aggregate::AggregateFunctionExpr;
use datafusion::physical_expr_common::physical_expr::is_volatile;

use super::local_groups::{Layout, LocalGroups};
use super::operands::{OperandsBuilder, Rows, Sampled};
use super::runs::row_number;
use crate::function::selector::RowPicker;
use crate::operator::aggregate::lineage::non_null_operand;

/// Recent picks that later calls can share.
const PICKS_MAX: usize = 4;

pub(super) struct BestRows {
    picker: RowPicker,
    /// The operands of the key, the time and perhaps the composite key.
    heads: Vec<usize>,
    /// For FIRST and LAST, the operand whose NULLs make the key NULL.
    present: Option<usize>,
}

/// The best row of each local group. Calls that rank rows in the same way share one.
pub(super) struct Pick {
    picker: RowPicker,
    /// The operands that ranked the rows, and where the first of them counted as NULL.
    operands: Vec<usize>,
    nulls: Option<NullBuffer>,
    rows: UInt32Array,
    /// The key, the time and perhaps the composite key in `rows`.
    heads: Vec<ArrayRef>,
}

impl BestRows {
    /// `None` if `call` is not a selector, or its row cannot be found ahead of the accumulator.
    pub(super) fn of(call: &AggregateFunctionExpr, operands: &mut OperandsBuilder) -> DfResult<Option<Self>> {
        let Some(count) = RowPicker::heads(call.fun()) else { return Ok(None) };
        let mut exprs = call.expressions();
        exprs.truncate(count);
        let types = exprs.iter().map(|expr| operands.data_type(expr)).collect::<DfResult<Vec<_>>>()?;
        let is_volatile = exprs.iter().any(is_volatile);
        let [key, time, ..] = exprs.as_mut_slice() else { return Ok(None) };
        let Some(picker) = RowPicker::new(call.fun(), &types).filter(|_| !is_volatile) else {
            return Ok(None);
        };
        let present = non_null_operand(key, time).filter(|_| types[0] == DataType::Int64);
        let present = present.map(|value| operands.add_encoded(value)).transpose()?;
        if present.is_some() {
            *key = Arc::clone(time);
        }
        let heads = exprs.iter().map(|expr| operands.add(expr)).collect::<DfResult<_>>()?;
        Ok(Some(Self { picker, heads, present }))
    }

    /// The arguments `args` of the call in the best row of each group. `recent` has the picks of earlier calls for
    /// the same rows and groups.
    pub(super) fn args(
        &self,
        args: &Sampled,
        rows: &Rows<'_>,
        local: &LocalGroups,
        recent: &mut VecDeque<Pick>,
    ) -> DfResult<Vec<ArrayRef>> {
        let nulls = self.present.and_then(|present| rows.operand(present).logical_nulls());
        let nulls = nulls.filter(|nulls| nulls.null_count() > 0);
        let is_same =
            |pick: &Pick| pick.picker == self.picker && pick.operands == self.heads && pick.nulls == nulls;
        let known = recent.iter().position(is_same);
        if known.is_none() {
            recent.truncate(PICKS_MAX - 1);
            recent.push_front(self.pick(rows, local, nulls)?);
        }
        let pick = &recent[known.unwrap_or(0)];
        let mut all = pick.heads.clone();
        all.extend(args.values_after(all.len(), rows, Some(&pick.rows))?);
        Ok(all)
    }

    fn pick(&self, rows: &Rows<'_>, local: &LocalGroups, nulls: Option<NullBuffer>) -> DfResult<Pick> {
        let mut heads: Vec<ArrayRef> =
            self.heads.iter().map(|head| Arc::clone(rows.operand(*head))).collect();
        if nulls.is_some() {
            let times = as_int64_array(&heads[0])?;
            heads[0] = Arc::new(Int64Array::new(
                times.values().clone(),
                NullBuffer::union(times.nulls(), nulls.as_ref()),
            ));
        }
        let best = match &local.layout {
            Layout::Runs(ends) => self.picker.of_runs(&heads, ends)?,
            Layout::Scattered(groups) => self.picker.of_groups(&heads, groups, local.len())?,
        };
        let rows = UInt32Array::from(best.into_iter().map(row_number).collect::<Vec<_>>());
        let heads = take_arrays(&heads, &rows, None)?;
        Ok(Pick { picker: self.picker, operands: self.heads.clone(), nulls, rows, heads })
    }
}
