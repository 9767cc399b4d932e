//! Gives the calls of TimescaleDB's gap filling, `first` and `last` the arguments that our functions take.

use compute::function::conversion::time::parse_instant;
use compute::function::standard::gap_fill::{GAPFILL, INTERPOLATE, LOCF};
use model::{Code, Error, Result, Zone};
use sqlparser::ast::{
    DataType, Expr, FunctionArg, FunctionArgExpr, FunctionArguments, OrderByKind, Query, SelectItem, SetExpr,
    Value,
};

use super::literals::string;
use super::named_arguments::by_position;
use super::names::folded_parts;
use super::syntax_nodes::{call, number};

/// The longest subquery for a neighbour. It is copied, and copies of nested ones would multiply.
const NEIGHBOUR_BYTES_MAX: usize = 4096;

/// Takes the arguments of such a call and returns the new ones. `None` for another function.
pub(super) fn arguments(function: &str, args: &mut Vec<FunctionArg>) -> Result<Option<Vec<Expr>>> {
    let (names, usage): (&[&str], _) = match function {
        GAPFILL => (
            if has_zone(args) {
                &["bucket_width", "ts", "timezone", "start", "finish"]
            } else {
                &["bucket_width", "ts", "start", "finish"]
            },
            "width, time[, timezone][, start, finish]",
        ),
        LOCF => (&["value", "prev", "treat_null_as_missing"], "value[, prev[, treat_null_as_missing]]"),
        INTERPOLATE => (&["value", "prev", "next"], "value[, prev[, next]]"),
        "first" | "last" => (&["value", "time"], "value, time"),
        _ => return Ok(None),
    };
    let miscounted =
        || Error::with(Code::ParameterCount, function).hint(format!("write {function}({usage})"));
    if args.len() > names.len() {
        return Err(miscounted());
    }
    let mut values = by_position(function, args, names)?.into_iter();
    let first = values.next().flatten().ok_or_else(miscounted)?;
    let mut next = || values.next().flatten();
    Ok(Some(match function {
        GAPFILL => {
            let mut bucket = vec![first, next().ok_or_else(miscounted)?];
            if names.contains(&"timezone") {
                bucket.push(next().ok_or_else(miscounted)?);
            }
            vec![call("time_bucket", bucket), next().unwrap_or_else(null), next().unwrap_or_else(null)]
        }
        LOCF => vec![first, next().unwrap_or_else(null), next().unwrap_or_else(null)],
        INTERPOLATE => [first].into_iter().chain(neighbour(next())?).chain(neighbour(next())?).collect(),
        _ => {
            let key = next().ok_or_else(miscounted)?;
            // With the primary timestamp in both places, block sums and the last cache can answer.
            let is_column = matches!(key, Expr::Identifier(_) | Expr::CompoundIdentifier(_));
            let time = if is_column { key.clone() } else { number(0) };
            vec![key, time, first]
        }
    }))
}

fn null() -> Expr {
    Expr::value(Value::Null)
}

/// Whether a call of `time_bucket_gapfill` has a zone. As the third argument, that is text which is not a time.
fn has_zone(args: &[FunctionArg]) -> bool {
    let is_named = |arg: &FunctionArg| matches!(arg, FunctionArg::Named { name, .. } if name.value.eq_ignore_ascii_case("timezone"));
    let is_text = match args.get(2) {
        Some(FunctionArg::Unnamed(FunctionArgExpr::Expr(third))) => match third {
            Expr::Cast { data_type: DataType::Text | DataType::Varchar(_), .. } => true,
            _ => string(third).is_some_and(|text| parse_instant(text, Zone::UTC).is_err()),
        },
        _ => false,
    };
    is_text || args.len() == 5 || args.iter().any(is_named)
}

/// The time and the value of `(time, value)`, or of a subquery that selects such a pair.
fn neighbour(pair: Option<Expr>) -> Result<[Expr; 2]> {
    let parts = match pair {
        None => Some([null(), null()]),
        Some(Expr::Value(literal)) if literal.value == Value::Null => Some([null(), null()]),
        Some(Expr::Nested(inner)) => return neighbour(Some(*inner)),
        Some(Expr::Subquery(query)) if query.to_string().len() <= NEIGHBOUR_BYTES_MAX => {
            selecting(query.clone(), 0).zip(selecting(query, 1)).map(<[Expr; 2]>::from)
        }
        Some(other) => fields(&other),
    };
    parts.ok_or_else(|| {
        let hint = format!(
            "give prev and next as (time, value), or as (SELECT (time, value) FROM ..) of up to {NEIGHBOUR_BYTES_MAX} bytes"
        );
        Error::with(Code::ParameterType, INTERPOLATE).hint(hint)
    })
}

/// `query` with one field of the pair that it selects.
fn selecting(mut query: Box<Query>, field: usize) -> Option<Expr> {
    let SetExpr::Select(select) = &mut *query.body else { return None };
    let [SelectItem::ExprWithAlias { expr, .. }] = select.projection.as_mut_slice() else { return None };
    let parts = fields(expr)?;
    *expr = parts.get(field)?.clone();
    if let Some(OrderByKind::Expressions(keys)) = query.order_by.as_mut().map(|order| &mut order.kind) {
        // The position of the pair orders by its time.
        for key in keys.iter_mut().filter(|key| key.expr == number(1)) {
            key.expr = parts[0].clone();
        }
    }
    Some(Expr::Subquery(query))
}

/// The fields of `(a, b)` or `ROW(a, b)`.
fn fields(pair: &Expr) -> Option<[Expr; 2]> {
    let plain = |arg: &FunctionArg| match arg {
        FunctionArg::Unnamed(FunctionArgExpr::Expr(value)) => Some(value.clone()),
        _ => None,
    };
    let fields: Vec<Expr> = match pair {
        Expr::Tuple(fields) => fields.clone(),
        Expr::Function(row) if folded_parts(&row.name) == ["row"] => match &row.args {
            FunctionArguments::List(list) => list.args.iter().map(plain).collect::<Option<_>>()?,
            _ => return None,
        },
        _ => return None,
    };
    fields.try_into().ok()
}
