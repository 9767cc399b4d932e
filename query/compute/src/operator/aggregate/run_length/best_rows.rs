//! Finds the row of each local group that FIRST, LAST, LAST_ROW, MIN or MAX would select.

use std::sync::Arc;

use arrow::array::{Array as _, ArrayRef, Int64Array};
use arrow::buffer::NullBuffer;
use arrow_schema::DataType;
use datafusion::common::Result as DfResult;
use datafusion::common::cast::as_int64_array;
use datafusion::physical_expr::aggregate::AggregateFunctionExpr;
use datafusion::physical_expr_common::physical_expr::is_volatile;

use super::local_groups::{Layout, LocalGroups};
use super::operands::{OperandsBuilder, Rows};
use super::runs::row_number;
use crate::function::selector::RowPicker;
use crate::operator::aggregate::lineage::non_null_operand;

pub(super) struct BestRows {
    picker: RowPicker,
    /// The operands of the key, the time and perhaps the composite key.
    heads: Vec<usize>,
    /// For FIRST and LAST, the operand whose NULLs make the key NULL.
    present: Option<usize>,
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

    pub(super) fn rows(&self, rows: &Rows<'_>, local: &LocalGroups) -> DfResult<Vec<u32>> {
        let mut heads: Vec<ArrayRef> =
            self.heads.iter().map(|head| Arc::clone(rows.operand(*head))).collect();
        if let Some(nulls) = self.present.and_then(|present| rows.operand(present).logical_nulls()) {
            let times = as_int64_array(&heads[0])?;
            heads[0] = Arc::new(Int64Array::new(
                times.values().clone(),
                NullBuffer::union(times.nulls(), Some(&nulls)),
            ));
        }
        let best = match &local.layout {
            Layout::Runs(ends) => self.picker.of_runs(&heads, ends)?,
            Layout::Scattered(groups) => self.picker.of_groups(&heads, groups, local.len())?,
        };
        Ok(best.into_iter().map(row_number).collect())
    }
}
