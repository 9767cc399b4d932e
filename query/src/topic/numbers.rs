//! Text as a number in an alert's condition. Where a query reads `21 C` as 21 or fails, an alert reads NULL.

use std::sync::Arc;

use arrow::array::{AsArray as _, StringArray};
use arrow_schema::DataType as Arrow;
use compute::function::kernel::base_name;
use compute::tree::Tree as _;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, Result as DfResult, ScalarValue, internal_err};
use datafusion::logical_expr::{
    BinaryExpr, Case, Cast, ColumnarValue, Expr, ExprSchemable as _, Operator, TryCast, Volatility, cast,
    create_udf, lit, try_cast,
};

/// The kernels of the dialect that read a number from their first argument.
const KERNELS: [&str; 4] = ["text_to_double", "text_to_tenths", "to_decimal", "cast"];
/// How the name of standard SQL's conversion to a DECIMAL begins.
const TO_DECIMAL: &str = "convert_to[Decimal";
/// A double holds every integer up to this one.
const EXACT_MAX: f64 = 9_007_199_254_740_992.0;

/// A condition whose conversions give NULL for text that is no number.
pub(super) struct Strict {
    pub condition: Expr,
    /// True where one of them has met such text. `None` if there are none.
    pub has_bad_text: Option<Expr>,
}

pub(super) fn strict(condition: Expr, schema: &DFSchema) -> DfResult<Strict> {
    // Each conversion, with where it fails.
    let mut conversions: Vec<(Expr, Expr)> = Vec::new();
    let condition =
        condition.rewrite_up(&mut |part| Ok(Transformed::yes(with_fractions(part, schema))))?.data;
    let condition = condition.rewrite_up(&mut |part| {
        if let Some(case) = as_case(&part) {
            return Ok(Transformed::yes(without_fallthrough(case, &conversions)?.unwrap_or(part)));
        }
        let Some(text) = converted_text(&part, schema).cloned() else { return Ok(Transformed::no(part)) };
        let (number, to) = (if_number(text.clone()), part.get_type(schema)?);
        let part = match part {
            Expr::ScalarFunction(mut call) => {
                if let Some(first) = call.args.first_mut() {
                    *first = number;
                }
                Expr::ScalarFunction(call)
            }
            _ => try_cast(number, to),
        };
        conversions.push((part.clone(), text.is_not_null().and(part.clone().is_null())));
        Ok(Transformed::yes(part))
    })?;
    let has_bad_text = conversions.into_iter().map(|(_, is_bad)| is_bad).reduce(Expr::or);
    Ok(Strict { condition: condition.data, has_bad_text })
}

/// `expr` if it is a CASE, or the test that standard SQL has simplified one to.
fn as_case(expr: &Expr) -> Option<Case> {
    match expr {
        Expr::Case(case) => Some(case.clone()),
        Expr::BinaryExpr(BinaryExpr {
            left,
            op: op @ (Operator::IsDistinctFrom | Operator::IsNotDistinctFrom),
            right,
        }) if matches!(**right, Expr::Literal(ScalarValue::Boolean(Some(true)), _)) => {
            let is_same = *op == Operator::IsNotDistinctFrom;
            Some(Case::new(None, vec![(left.clone(), Box::new(lit(is_same)))], Some(Box::new(lit(!is_same)))))
        }
        _ => None,
    }
}

/// Makes `case` NULL where a test is not true because of text that is no number. It would go on to a later branch. `None` if
/// no test converts text.
fn without_fallthrough(case: Case, conversions: &[(Expr, Expr)]) -> DfResult<Option<Expr>> {
    let mut branches = Vec::new();
    for (when, then) in case.when_then_expr.iter().cloned() {
        let test = match &case.expr {
            Some(value) => Expr::clone(value).eq(*when),
            None => *when,
        };
        let mut failures = Vec::new();
        for (conversion, is_bad) in conversions {
            // COALESCE asks for the next value.
            if !matches!(test, Expr::IsNotNull(_)) && test.any_node(&mut |part| Ok(part == conversion))? {
                failures.push(is_bad.clone());
            }
        }
        // It has the type of the other results.
        let null = Expr::Case(Case::new(None, vec![(Box::new(lit(false)), then.clone())], None));
        branches.push((Box::new(test), then));
        branches
            .extend(failures.into_iter().reduce(Expr::or).map(|is_bad| (Box::new(is_bad), Box::new(null))));
    }
    let is_changed = branches.len() > case.when_then_expr.len();
    Ok(is_changed.then(|| Expr::Case(Case::new(None, branches, case.else_expr))))
}

/// The operand of `expr`, if that converts text to a number.
fn converted_text<'e>(expr: &'e Expr, schema: &DFSchema) -> Option<&'e Expr> {
    let operand: &Expr = match expr {
        Expr::Cast(Cast { expr, .. }) | Expr::TryCast(TryCast { expr, .. }) => expr,
        Expr::ScalarFunction(call)
            if KERNELS.contains(&base_name(call.name())) || call.name().starts_with(TO_DECIMAL) =>
        {
            call.args.first()?
        }
        _ => return None,
    };
    let is_text = matches!(operand.get_type(schema).ok()?, Arrow::Utf8 | Arrow::Utf8View | Arrow::LargeUtf8);
    (is_text && expr.get_type(schema).ok()?.is_numeric()).then_some(operand)
}

/// Standard SQL converts text to the type of the number that it meets, which is DECIMAL(2,1) for `4.5`. So `t > 30` would give
/// no verdict on `31.5`, and `t > 4.5` none on `10`. This compares them as doubles.
fn with_fractions(mut expr: Expr, schema: &DFSchema) -> Expr {
    use Operator::{Eq, Gt, GtEq, IsDistinctFrom, IsNotDistinctFrom, Lt, LtEq, NotEq};
    let operands: Vec<&mut Expr> = match &mut expr {
        Expr::BinaryExpr(BinaryExpr {
            left,
            op: Eq | NotEq | Lt | LtEq | Gt | GtEq | IsDistinctFrom | IsNotDistinctFrom,
            right,
        }) => vec![&mut **left, &mut **right],
        Expr::Between(between) => vec![&mut *between.expr, &mut *between.low, &mut *between.high],
        Expr::InList(list) => [&mut *list.expr].into_iter().chain(&mut list.list).collect(),
        Expr::Case(Case { expr: Some(value), when_then_expr, .. }) => {
            [&mut **value].into_iter().chain(when_then_expr.iter_mut().map(|(when, _)| &mut **when)).collect()
        }
        // COALESCE is planned as a CASE with this test.
        Expr::IsNotNull(operand) => vec![&mut **operand],
        _ => Vec::new(),
    };
    widen_all(operands, schema);
    expr
}

/// Makes all of `operands` doubles if one reads text as an integer or a DECIMAL. Returns whether it did.
fn widen_all(mut operands: Vec<&mut Expr>, schema: &DFSchema) -> bool {
    if operands.iter().any(|operand| is_too_long_for_double(operand)) {
        return false;
    }
    let mut has_text = false;
    for operand in &mut operands {
        has_text |= widen(operand, schema);
    }
    if has_text {
        for operand in operands {
            *operand = cast(std::mem::take(operand), Arrow::Float64);
        }
    }
    has_text
}

/// The same for one operand, which may choose among others.
fn widen(expr: &mut Expr, schema: &DFSchema) -> bool {
    let is_narrow = match &*expr {
        Expr::Cast(_) => expr.get_type(schema).is_ok_and(|to| to.is_integer()),
        Expr::ScalarFunction(call) => call.name().starts_with(TO_DECIMAL),
        _ => false,
    };
    if let Some(text) = converted_text(expr, schema).filter(|_| is_narrow).cloned() {
        *expr = cast(text, Arrow::Float64);
        return true;
    }
    let choices: Vec<&mut Expr> = match expr {
        Expr::Case(case) => {
            let results = case.when_then_expr.iter_mut().map(|(_, result)| &mut **result);
            results.chain(case.else_expr.as_deref_mut()).collect()
        }
        Expr::ScalarFunction(call) => match call.func.name() {
            "coalesce" | "nullif" | "nvl" | "greatest" | "least" => call.args.iter_mut().collect(),
            _ => Vec::new(),
        },
        _ => Vec::new(),
    };
    widen_all(choices, schema)
}

/// Whether `expr` is a literal, such as a serial number, that a double cannot tell from its neighbours.
fn is_too_long_for_double(expr: &Expr) -> bool {
    let Expr::Literal(value, _) = expr else { return false };
    matches!(value.cast_to(&Arrow::Float64), Ok(ScalarValue::Float64(Some(value))) if value.abs() >= EXACT_MAX)
}

/// `text` without surrounding spaces if it is a finite number, and else NULL.
fn if_number(text: Expr) -> Expr {
    let function =
        create_udf("if_number", vec![Arrow::Utf8], Arrow::Utf8, Volatility::Immutable, Arc::new(numbers));
    function.call(vec![cast(text, Arrow::Utf8)])
}

fn numbers(args: &[ColumnarValue]) -> DfResult<ColumnarValue> {
    let arrays = ColumnarValue::values_to_arrays(args)?;
    let Some(texts) = arrays.first().and_then(|array| array.as_string_opt::<i32>()) else {
        return internal_err!("if_number needs text");
    };
    let is_number = |text: &&str| text.parse::<f64>().is_ok_and(f64::is_finite);
    let numbers: StringArray = texts.iter().map(|text| text.map(str::trim).filter(is_number)).collect();
    Ok(ColumnarValue::Array(Arc::new(numbers)))
}
