//! Comparisons of numbers and timestamps, with the results of DataFusion's operators.

use arrow::array::BooleanArray;
use arrow::buffer::BooleanBuffer;
use arrow::datatypes::ArrowNativeType;
use arrow_schema::DataType as Arrow;
use datafusion::logical_expr::Operator;

use super::bits::{any, pack, pack_pairs};
use super::{Operand, values_of};

/// `left op right`. Declines other operators and types, and NaN, which DataFusion orders by its bits.
pub(crate) fn compare(left: &Operand, op: Operator, right: &Operand) -> Option<BooleanArray> {
    if left.data_type() != right.data_type() || (left.is_constant && right.is_constant) {
        return None;
    }
    if left.is_constant {
        return compare(right, op.swap()?, left);
    }
    let values = match left.data_type() {
        Arrow::Int8 => compare_as::<i8>(left, op, right),
        Arrow::Int16 => compare_as::<i16>(left, op, right),
        Arrow::Int32 | Arrow::Date32 => compare_as::<i32>(left, op, right),
        Arrow::Int64 | Arrow::Timestamp(..) => compare_as::<i64>(left, op, right),
        Arrow::Float32 if !has_nan(left, f32::is_nan)? && !has_nan(right, f32::is_nan)? => {
            compare_as::<f32>(left, op, right)
        }
        Arrow::Float64 if !has_nan(left, f64::is_nan)? && !has_nan(right, f64::is_nan)? => {
            compare_as::<f64>(left, op, right)
        }
        _ => None,
    }?;
    Some(BooleanArray::new(values, Operand::any_null([left, right], left.array.len())))
}

/// `left op right` in the [order of floats](crate::float_order). Declines other operators and types, and a constant NaN.
pub(crate) fn compare_floats(left: &Operand, op: Operator, right: &Operand) -> Option<BooleanArray> {
    if left.data_type() != right.data_type() || (left.is_constant && right.is_constant) {
        return None;
    }
    if left.is_constant {
        return compare_floats(right, op.swap()?, left);
    }
    let values = match left.data_type() {
        Arrow::Float32 => floats_as(left, op, right, f32::is_nan),
        Arrow::Float64 => floats_as(left, op, right, f64::is_nan),
        _ => None,
    }?;
    Some(BooleanArray::new(values, Operand::any_null([left, right], left.array.len())))
}

/// A NaN fails each of the tests against a number, and so passes their negations, as the greatest value does.
fn floats_as<T: ArrowNativeType>(
    left: &Operand,
    op: Operator,
    right: &Operand,
    is_nan: impl Fn(T) -> bool + Copy,
) -> Option<BooleanBuffer> {
    use Operator::{Eq, Gt, GtEq, Lt, LtEq, NotEq};
    let (left, right) = (values_of::<T>(&left.array)?, values_of::<T>(&right.array)?);
    let at_most = |left: &[T], right: &[T]| pack_pairs(left, right, move |a, b| (a <= b) | is_nan(b));
    let (bits, is_negated) = match (op, &*right) {
        (_, &[right]) if is_nan(right) => return None,
        (Eq | NotEq, &[right]) => (pack(&left, move |left| left == right), op == NotEq),
        (Lt | GtEq, &[right]) => (pack(&left, move |left| left < right), op == GtEq),
        (LtEq | Gt, &[right]) => (pack(&left, move |left| left <= right), op == Gt),
        (Eq | NotEq, _) => {
            (pack_pairs(&left, &right, move |a, b| (a == b) | (is_nan(a) & is_nan(b))), op == NotEq)
        }
        (LtEq | Gt, _) => (at_most(&left, &right), op == Gt),
        (GtEq | Lt, _) => (at_most(&right, &left), op == Lt),
        _ => return None,
    };
    Some(if is_negated { !&bits } else { bits })
}

fn has_nan<T: ArrowNativeType>(operand: &Operand, is_nan: impl Fn(T) -> bool) -> Option<bool> {
    Some(any(&values_of(&operand.array)?, is_nan))
}

/// Three loops and a negation give all six operators, because there is no NaN.
fn compare_as<T: ArrowNativeType>(left: &Operand, op: Operator, right: &Operand) -> Option<BooleanBuffer> {
    use Operator::{Eq, Gt, GtEq, Lt, LtEq, NotEq};
    let (left, right) = (values_of::<T>(&left.array)?, values_of::<T>(&right.array)?);
    let less = |left: &[T], right: &[T]| pack_pairs(left, right, |left, right| left < right);
    let bits = match (op, &*right) {
        (Eq | NotEq, &[right]) => pack(&left, move |left| left == right),
        (Lt | GtEq, &[right]) => pack(&left, move |left| left < right),
        (Gt | LtEq, &[right]) => pack(&left, move |left| left > right),
        (Eq | NotEq, _) => pack_pairs(&left, &right, |left, right| left == right),
        (Lt | GtEq, _) => less(&left, &right),
        (Gt | LtEq, _) => less(&right, &left),
        _ => return None,
    };
    Some(if matches!(op, NotEq | GtEq | LtEq) { !&bits } else { bits })
}
