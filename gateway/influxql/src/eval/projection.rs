//! Computes the selected expressions of a row.

use model::Result;
use model::invariant::Invariant as _;

use super::fill::fill_number;
use crate::plan::Plan;
use crate::scalar::Value;
use crate::syntax::ast::Fill;

/// The values of the calls and keys in the current row of one series.
///
/// `fill(previous)` and `fill(number)` replace whatever a row lacks, also a key, and also without `GROUP BY time`.
pub(crate) struct Projection<'a> {
    plan: &'a Plan,
    calls: Vec<Value>,
    keys: Vec<Value>,
}

impl<'a> Projection<'a> {
    pub fn new(plan: &'a Plan) -> Self {
        let calls = plan.calls.iter().map(|call| match call.data_type() {
            None => Value::Null,
            known => fill_number(plan.fill, known),
        });
        Self { plan, calls: calls.collect(), keys: vec![Value::Null; plan.keys.len()] }
    }

    /// Appends the columns of a raw query's row.
    pub fn raw(&mut self, keys: &[Value], out: &mut Vec<Value>) -> Result<()> {
        if matches!(self.plan.fill, Fill::Null | Fill::None | Fill::Linear) {
            return self.evaluate(keys, out);
        }
        self.set_keys(keys);
        self.row(out)
    }

    pub(super) fn set_call(&mut self, index: usize, value: Value) -> Result<()> {
        let (slot, call) =
            self.calls.get_mut(index).zip(self.plan.calls.get(index)).invariant("the plan has the call")?;
        if !value.is_null() {
            *slot = value;
        } else if self.plan.fill != Fill::Previous {
            *slot = fill_number(self.plan.fill, call.data_type());
        }
        Ok(())
    }

    /// `values` is empty in a filled window.
    pub(super) fn set_keys(&mut self, values: &[Value]) {
        for (index, (slot, key)) in self.keys.iter_mut().zip(&self.plan.keys).enumerate() {
            if let Some(value) = values.get(index).filter(|value| !value.is_null()) {
                *slot = value.clone();
            } else if self.plan.fill != Fill::Previous {
                *slot = fill_number(self.plan.fill, key.kind.data_type());
            }
        }
    }

    /// Appends the columns of the current row.
    pub(super) fn row(&self, out: &mut Vec<Value>) -> Result<()> {
        self.evaluate(&self.keys, out)
    }

    fn evaluate(&self, keys: &[Value], out: &mut Vec<Value>) -> Result<()> {
        for column in &self.plan.columns {
            out.push(column.expr.value(&self.calls, keys)?);
        }
        Ok(())
    }
}
