//! CASE and the functions that choose between values.

use std::sync::Arc;

use arrow::array::BooleanArray;
use arrow::buffer::BooleanBuffer;
use datafusion::logical_expr::{Case, Expr, Operator, lit};
use model::{DataType, Result, Zone};

use super::call::Call;
use super::compare::{compare, to_condition};
use super::kernel::Kernel;
use super::registry::Registry;
use super::vector::select;
use super::{cast, coerce};
use crate::expr::{Ty, Typed};

/// A kernel rather than a CASE, which would contain each value twice and double with every level of nesting.
const COALESCE: Kernel = Kernel::new("coalesce", |(), args| select::coalesce(args.operands, args.rows));

const ANY_NOT_NULL: Kernel = Kernel::new("any_not_null", |(), args| {
    let none = BooleanBuffer::new_unset(args.rows);
    let any = args.operands.iter().fold(none, |any, operand| &any | &operand.valid(args.rows));
    Ok(Arc::new(BooleanArray::from(any)))
});

const OPAQUE: Kernel = Kernel::new("opaque", |(), args| args.array(0).cloned());

pub(super) fn register(registry: &mut Registry) {
    registry.rewrite("if", 3..=3, |call| if_else(call, to_condition(call.arg(0)?.clone())?));
    registry.rewrite("nvl2", 3..=3, |call| if_else(call, is_not_null(call.arg(0)?)));
    registry.rewrite("nullif", 2..=2, null_if);
    registry.rewrite("ifnull", 2..=2, coalesce);
    registry.rewrite("nvl", 2..=2, coalesce);
    registry.rewrite("coalesce", 1..=usize::MAX, coalesce);
    registry.kernel(COALESCE);
    registry.kernel(ANY_NOT_NULL);
    registry.kernel(OPAQUE);
}

/// A searched CASE whose results are converted to their common type.
pub fn case(branches: Vec<(Expr, Typed)>, otherwise: Option<Typed>, zone: Zone) -> Result<Typed> {
    let ty = coerce::common(branches.iter().map(|(_, value)| value).chain(&otherwise));
    let convert = |value| coerce::to_common(value, ty, zone).map(|value| Box::new(value.expr));
    let branches = branches.into_iter().map(|(condition, value)| Ok((Box::new(condition), convert(value)?)));
    let case = Case::new(None, branches.collect::<Result<_>>()?, otherwise.map(convert).transpose()?);
    Ok(Typed::new(Expr::Case(case), ty))
}

fn if_else(call: &Call<'_>, condition: Expr) -> Result<Typed> {
    case(vec![(condition, call.arg(1)?.clone())], Some(call.arg(2)?.clone()), call.zone())
}

fn null_if(call: &Call<'_>) -> Result<Typed> {
    let (value, zone) = (call.arg(0)?, call.zone());
    let null = Typed { ty: value.ty, ..cast::cast(Typed::null(), value.ty, zone)? };
    let equal = compare(call.cx.copy(value)?, Operator::Eq, call.arg(1)?.clone(), zone)?;
    case(vec![(equal, null)], Some(value.clone()), zone)
}

fn coalesce(call: &Call<'_>) -> Result<Typed> {
    let (ty, args) = coerce::all_to_common(&call.args, call.zone())?;
    Ok(COALESCE.call((), ty, args))
}

fn is_not_null(value: &Typed) -> Expr {
    match value.constant() {
        Some(constant) => lit(!constant.is_null()),
        None => value.expr.clone().is_not_null(),
    }
}

/// Whether any of `values` is not NULL. Unlike a chain of ORs, this stays flat.
pub fn any_not_null(values: Vec<Expr>) -> Expr {
    ANY_NOT_NULL.call((), Ty::plain(DataType::Bool), values).expr
}

/// Wraps a condition so that the optimizer does not split it.
pub fn opaque(condition: Expr) -> Expr {
    OPAQUE.call((), Ty::plain(DataType::Bool), vec![condition]).expr
}

/// The condition that `expr` wraps, if it is a result of [`opaque`].
pub fn opaque_operand(expr: &Expr) -> Option<&Expr> {
    match expr {
        Expr::ScalarFunction(call) if call.name() == OPAQUE.name => call.args.first(),
        _ => None,
    }
}
