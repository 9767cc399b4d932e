//! A string literal that is used as bytes is read as in INSERT, so `'\xBEEF'` is two bytes.

use arrow_schema::DataType as Arrow;
use datafusion::common::{DFSchema, DataFusionError, Result as DfResult, ScalarValue};
use datafusion::logical_expr::{Expr, ExprSchemable as _, lit};
use model::{Code, DataType, Error};
use sql::literal::{Raw, parse_binary};

use super::comparisons::literal_text;
use super::operands::common_type_groups;

/// Decodes the operands of `expr` that are cast to bytes or combined with bytes.
pub(super) fn decode_literals(expr: &mut Expr, schema: &DFSchema) -> DfResult<()> {
    if let Expr::Cast(to) = expr
        && is_bytes(to.field.data_type())
    {
        return decode(&mut to.expr);
    }
    if let Expr::TryCast(to) = expr
        && is_bytes(to.field.data_type())
        && decode(&mut to.expr).is_err()
    {
        *to.expr = lit(ScalarValue::Binary(None));
    }
    let is_concatenation = matches!(expr, Expr::ScalarFunction(call) if call.name() == "textcat");
    let groups: Vec<Vec<&mut Expr>> = match (is_concatenation, expr) {
        (true, Expr::ScalarFunction(call)) => vec![call.args.iter_mut().collect()],
        (_, other) => common_type_groups(other),
    };
    for operands in groups {
        if operands.iter().any(|operand| hex_literal(operand).is_some())
            && operands.iter().any(|operand| operand.get_type(schema).is_ok_and(|ty| is_bytes(&ty)))
        {
            operands.into_iter().try_for_each(decode)?;
        }
    }
    Ok(())
}

fn is_bytes(data_type: &Arrow) -> bool {
    matches!(data_type, Arrow::Binary | Arrow::LargeBinary | Arrow::BinaryView)
}

/// The text after the backslash of a literal that starts with `\x`.
fn hex_literal(expr: &Expr) -> Option<&str> {
    match expr {
        Expr::Alias(alias) => hex_literal(&alias.expr),
        _ => literal_text(expr)?.strip_prefix('\\').filter(|text| text.starts_with('x')),
    }
}

fn decode(operand: &mut Expr) -> DfResult<()> {
    let Some(text) = hex_literal(operand) else { return Ok(()) };
    let bytes = parse_binary(DataType::Blob, Raw::Hex(text)).map_err(|_| {
        let error = Error::of(Code::InvalidVarbinary)
            .hint(r"write \x and an even number of hexadecimal digits, for at most 4 MiB");
        DataFusionError::External(Box::new(error))
    })?;
    *operand = lit(ScalarValue::Binary(Some(bytes)));
    Ok(())
}
