//! Puts the named arguments of a call into the order of the function's parameters.

use model::{Code, Error, Result};
use sqlparser::ast::{Expr, FunctionArg, FunctionArgExpr};

use super::names::folded;

/// Takes the arguments, and returns the one for each of `names`.
pub(super) fn by_position(
    function: &str,
    args: &mut Vec<FunctionArg>,
    names: &[&str],
) -> Result<Vec<Option<Expr>>> {
    let (mut values, mut has_names) = (vec![None; names.len()], false);
    for (index, arg) in args.drain(..).enumerate() {
        let (index, value) = match arg {
            FunctionArg::Unnamed(FunctionArgExpr::Expr(value)) if !has_names => (Some(index), value),
            FunctionArg::Named { name, arg: FunctionArgExpr::Expr(value), .. } => {
                has_names = true;
                (names.iter().position(|known| *known == folded(&name)), value)
            }
            _ => return Err(misused(function, names)),
        };
        match index.and_then(|index| values.get_mut(index)) {
            Some(slot @ None) => *slot = Some(value),
            _ => return Err(misused(function, names)),
        }
    }
    Ok(values)
}

fn misused(function: &str, names: &[&str]) -> Error {
    let hint =
        format!("give each argument once, and those with names last; the names are {}", names.join(", "));
    Error::with(Code::ParameterValue, function).hint(hint)
}
