//! Builds, copies and reads single nodes of a syntax tree.

use sqlparser::ast::{
    BinaryOperator, CastKind, DataType, Expr, Function, FunctionArg, FunctionArgExpr, FunctionArgumentList,
    FunctionArguments, Ident, ObjectName, Value,
};

use super::names::folded_parts;

/// The longest argument that is copied for its type. Copies of nested calls would multiply.
const COPIED_BYTES_MAX: usize = 200;

/// A copy of `expr`, unless it is long.
pub(super) fn copy(expr: &Expr) -> Option<Expr> {
    (expr.to_string().len() <= COPIED_BYTES_MAX).then(|| expr.clone())
}

/// Moves `expr` out of the tree.
pub(super) fn take(expr: &mut Expr) -> Expr {
    std::mem::replace(expr, Expr::value(Value::Null))
}

pub(super) fn operator(left: Expr, name: &str, right: Expr) -> Expr {
    binary(left, BinaryOperator::Custom(name.to_owned()), right)
}

pub(super) fn number(value: u64) -> Expr {
    Expr::value(Value::Number(value.to_string(), false))
}

pub(super) fn text(value: &str) -> Expr {
    Expr::value(Value::SingleQuotedString(value.to_owned()))
}

pub(super) fn cast(expr: Expr, data_type: DataType) -> Expr {
    Expr::Cast { kind: CastKind::Cast, expr: Box::new(expr), data_type, array: false, format: None }
}

pub(super) fn binary(left: Expr, op: BinaryOperator, right: Expr) -> Expr {
    Expr::BinaryOp { left: Box::new(left), op, right: Box::new(right) }
}

pub(super) fn call(name: &str, args: Vec<Expr>) -> Expr {
    let args = args.into_iter().map(|arg| FunctionArg::Unnamed(FunctionArgExpr::Expr(arg))).collect();
    Expr::Function(Function {
        name: ObjectName::from(vec![Ident::new(name)]),
        uses_odbc_syntax: false,
        parameters: FunctionArguments::None,
        args: FunctionArguments::List(FunctionArgumentList {
            duplicate_treatment: None,
            args,
            clauses: Vec::new(),
        }),
        filter: None,
        null_treatment: None,
        over: None,
        within_group: Vec::new(),
    })
}

/// The name and the arguments of a call without clauses.
pub(super) fn plain_call(function: &Function) -> Option<(String, Vec<&Expr>)> {
    let args: Vec<&Expr> = match &function.args {
        FunctionArguments::None => Vec::new(),
        FunctionArguments::List(list) => list.args.iter().map(plain_argument).collect::<Option<_>>()?,
        FunctionArguments::Subquery(_) => return None,
    };
    if function.over.is_some() || function.filter.is_some() {
        return None;
    }
    Some((folded_parts(&function.name).pop()?, args))
}

fn plain_argument(arg: &FunctionArg) -> Option<&Expr> {
    match arg {
        FunctionArg::Unnamed(FunctionArgExpr::Expr(expr)) => Some(expr),
        _ => None,
    }
}
