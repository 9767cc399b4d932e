//! The functions that compute the keys of floats in a plan.

use std::sync::{Arc, LazyLock};

use arrow::array::ArrayRef;
use arrow_schema::{DataType, Field, FieldRef};
use datafusion::common::{DFSchema, Result as DfResult, ScalarValue, internal_err};
use datafusion::logical_expr::{
    ColumnarValue, Expr, ExprSchemable as _, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl,
    Signature, Volatility,
};
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};

use super::{NAN, NAN_32, keys, with_one_nan};

static SIGNATURE: LazyLock<Signature> = LazyLock::new(|| Signature::any(1, Volatility::Immutable));

/// A function that gives equal floats equal bits. Its result has the type of its argument.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Unify {
    /// See [`keys`].
    Key,
    /// See [`with_one_nan`].
    Nan,
}

impl Unify {
    /// Applies the function to `expr`, which is a float.
    pub fn of(self, expr: Expr) -> Expr {
        match expr {
            Expr::Literal(value, metadata) => Expr::Literal(self.scalar(value), metadata),
            _ if self.changes(&expr) => ScalarUDF::new_from_impl(self).call(vec![expr]),
            _ => expr,
        }
    }

    /// Applies the function to `expr` if that [`is_float`].
    pub fn apply(self, expr: &mut Expr, schema: &DFSchema) {
        if is_float(expr, schema) {
            *expr = self.of(std::mem::take(expr));
        }
    }

    /// False if the function is known to leave the values of `expr` as they are.
    pub(super) fn changes(self, expr: &Expr) -> bool {
        match expr {
            // Scalars compare by their bits.
            Expr::Literal(value, _) => self.scalar(value.clone()) != *value,
            Expr::Alias(alias) => self.changes(&alias.expr),
            Expr::ScalarFunction(call) => !call
                .func
                .inner()
                .downcast_ref::<Self>()
                .is_some_and(|inner| [self, Self::Key].contains(inner)),
            _ => true,
        }
    }

    fn scalar(self, value: ScalarValue) -> ScalarValue {
        match value {
            ScalarValue::Float32(Some(value)) if value.is_nan() => NAN_32.into(),
            ScalarValue::Float64(Some(value)) if value.is_nan() => NAN.into(),
            ScalarValue::Float32(Some(value)) if self == Self::Key => (value + 0.0).into(),
            ScalarValue::Float64(Some(value)) if self == Self::Key => (value + 0.0).into(),
            other => other,
        }
    }

    fn array(self, values: &ArrayRef) -> ArrayRef {
        match self {
            Self::Key => keys(values),
            Self::Nan => with_one_nan(values),
        }
    }
}

/// Whether `expr` is a float that can be NaN or -0.0, which a converted integer or decimal cannot.
pub fn is_float(expr: &Expr, schema: &DFSchema) -> bool {
    let is_exact =
        |source: &Expr| source.get_type(schema).is_ok_and(|from| from.is_integer() || from.is_decimal());
    expr.get_type(schema).is_ok_and(|data_type| data_type.is_floating())
        && !matches!(expr, Expr::Cast(cast) if is_exact(&cast.expr))
}

/// Whether the values of `expr`, a float, are keys by its form.
pub fn is_key(expr: &Expr) -> bool {
    !Unify::Key.changes(expr)
}

/// The argument of a planned call of [`Unify::Key`].
pub fn key_operand(expr: &dyn PhysicalExpr) -> Option<&Arc<dyn PhysicalExpr>> {
    let call = expr.downcast_ref::<ScalarFunctionExpr>()?;
    call.args().first().filter(|_| call.fun().inner().downcast_ref::<Unify>() == Some(&Unify::Key))
}

impl ScalarUDFImpl for Unify {
    fn name(&self) -> &str {
        match self {
            Self::Key => "float_key",
            Self::Nan => "one_nan",
        }
    }

    fn signature(&self) -> &Signature {
        &SIGNATURE
    }

    fn return_type(&self, arguments: &[DataType]) -> DfResult<DataType> {
        let [data_type] = arguments else { return internal_err!("one float expected") };
        Ok(data_type.clone())
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs<'_>) -> DfResult<FieldRef> {
        let [field] = args.arg_fields else { return internal_err!("one float expected") };
        Ok(Arc::new(Field::new(self.name(), field.data_type().clone(), field.is_nullable())))
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> DfResult<ColumnarValue> {
        match call.args.as_slice() {
            [ColumnarValue::Array(values)] => Ok(ColumnarValue::Array(self.array(values))),
            [ColumnarValue::Scalar(value)] => Ok(ColumnarValue::Scalar(self.scalar(value.clone()))),
            _ => internal_err!("one float expected"),
        }
    }
}
