//! The UDFs that read the result of a subquery.
//!
//! They are declared volatile. That keeps them from being folded at planning time, pushed into a scan, or sent to
//! another node, where the result is unknown. They therefore need no encoding.

use std::cmp::Ordering;
use std::sync::{Arc, LazyLock};

use arrow::array::{Array, ArrayRef, BooleanArray, make_comparator};
use arrow::compute::{SortOptions, cast};
use arrow_schema::DataType as Arrow;
use datafusion::common::{Result as DfResult, ScalarValue, internal_err};
use datafusion::logical_expr::{
    ColumnarValue, Expr, Operator, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};

use crate::float_order;

static SIGNATURE: LazyLock<Signature> = LazyLock::new(|| Signature::user_defined(Volatility::Volatile));

/// The result of a scalar subquery.
pub fn value(subquery: Expr) -> Expr {
    ScalarUDF::new_from_impl(SubqueryUdf { name: "subquery".to_owned(), quantifier: None })
        .call(vec![subquery])
}

/// Compares `operand` with the sorted list that `subquery` returns. The result is never NULL.
pub fn compare(operand: Expr, quantifier: Quantifier, subquery: Expr) -> Expr {
    let name = format!("{}[{}]", if quantifier.is_all { "all" } else { "any" }, quantifier.op);
    ScalarUDF::new_from_impl(SubqueryUdf { name, quantifier: Some(quantifier) }).call(vec![operand, subquery])
}

/// `values` as keys of `data_type`.
pub(super) fn comparable(values: &ArrayRef, data_type: &Arrow) -> DfResult<ArrayRef> {
    Ok(float_order::keys(&cast(values, data_type)?))
}

/// `op ANY` or `op ALL`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Quantifier {
    /// The comparison.
    pub op: Operator,
    /// ALL rather than ANY.
    pub is_all: bool,
}

impl Quantifier {
    /// True for IN and NOT IN. The other comparisons are decided by the smallest and the largest value.
    pub fn needs_every_value(self) -> bool {
        self.op == if self.is_all { Operator::NotEq } else { Operator::Eq }
    }

    fn holds(self, order: Ordering) -> bool {
        match self.op {
            Operator::Eq => order.is_eq(),
            Operator::Lt => order.is_lt(),
            Operator::LtEq => order.is_le(),
            Operator::Gt => order.is_gt(),
            Operator::GtEq => order.is_ge(),
            _ => order.is_ne(),
        }
    }

    /// A comparison with NULL is false. `values` are sorted with NULL first.
    fn evaluate(self, operands: &ArrayRef, values: &ArrayRef) -> DfResult<BooleanArray> {
        let (first, end) = (values.null_count(), values.len());
        if first == end || (self.is_all && first > 0) {
            return Ok(vec![self.is_all && end == 0; operands.len()].into());
        }
        let operands = comparable(operands, values.data_type())?;
        let compare = make_comparator(&operands, values, SortOptions::default())?;
        let test = |row: usize| {
            if self.needs_every_value() {
                return contains(first, end, |index| compare(row, index)) != self.is_all;
            }
            let [smallest, largest] = [first, end - 1].map(|index| self.holds(compare(row, index)));
            if self.is_all { smallest && largest } else { smallest || largest }
        };
        Ok((0..operands.len()).map(|row| operands.is_valid(row) && test(row)).collect::<Vec<_>>().into())
    }
}

/// Binary search in `low..high`.
fn contains(mut low: usize, mut high: usize, compare_with: impl Fn(usize) -> Ordering) -> bool {
    while low < high {
        let middle = low.midpoint(high);
        match compare_with(middle) {
            Ordering::Less => high = middle,
            Ordering::Equal => return true,
            Ordering::Greater => low = middle + 1,
        }
    }
    false
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct SubqueryUdf {
    name: String,
    /// `None` returns the only argument.
    quantifier: Option<Quantifier>,
}

impl ScalarUDFImpl for SubqueryUdf {
    fn name(&self) -> &str {
        &self.name
    }

    fn signature(&self) -> &Signature {
        &SIGNATURE
    }

    fn coerce_types(&self, arguments: &[Arrow]) -> DfResult<Vec<Arrow>> {
        Ok(arguments.to_vec())
    }

    fn return_type(&self, arguments: &[Arrow]) -> DfResult<Arrow> {
        Ok(match arguments {
            [only] => only.clone(),
            _ => Arrow::Boolean,
        })
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> DfResult<ColumnarValue> {
        match (self.quantifier, call.args.as_slice()) {
            (None, [value]) => Ok(value.clone()),
            (Some(quantifier), [operands, ColumnarValue::Scalar(ScalarValue::List(list))]) => {
                let result = quantifier.evaluate(&operands.to_array(call.number_rows)?, list.values())?;
                Ok(ColumnarValue::Array(Arc::new(result)))
            }
            _ => internal_err!("wrong arguments: function={}", self.name),
        }
    }
}
