//! Typed expressions. They carry the SQL type because Arrow cannot tell VARCHAR from NCHAR.

use std::sync::Arc;

use arrow::array::{ArrayRef, RecordBatch};
use arrow_schema::DataType as Arrow;
use datafusion::common::{Column, DFSchema, Result as DfResult, ScalarValue};
use datafusion::execution::context::ExecutionProps;
use datafusion::logical_expr::physical_planning_context::PhysicalPlanningContext;
use datafusion::logical_expr::{BinaryExpr, Expr, Operator, lit};
use datafusion::physical_expr::{PhysicalExpr, create_physical_expr};
use model::{DataType, Decimal, Error, Precision, Result};
use serde::{Deserialize, Serialize};

use crate::error::{catch_panic, from_datafusion};
use crate::float_order::{Unify, is_float, unify_operands};

/// Type of an expression.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ty {
    /// `None`: the literal NULL, of no type yet.
    pub data: Option<DataType>,
    /// Of TIMESTAMP values.
    pub precision: Precision,
    /// A JSON value taken out of a tag with `->`, as opposed to a whole document.
    pub json_member: bool,
}

impl Ty {
    /// The type `data`, whose timestamps have `precision`.
    pub const fn of(data: DataType, precision: Precision) -> Self {
        Self { data: Some(data), precision, json_member: false }
    }

    /// Any type but TIMESTAMP, which needs a precision.
    pub const fn plain(data: DataType) -> Self {
        Self::of(data, Precision::Ms)
    }

    /// The type of the literal NULL.
    pub const NULL: Self = Self { data: None, precision: Precision::Ms, json_member: false };

    pub(crate) const JSON_MEMBER: Self = Self { json_member: true, ..Self::plain(DataType::Json) };

    /// What a result column of this type is declared as: NULL without a type is shown as VARCHAR.
    pub fn declared(self) -> DataType {
        self.data.unwrap_or(DataType::Varchar(1))
    }

    /// The Arrow type of its values.
    pub fn arrow(self) -> Arrow {
        self.declared().arrow(self.precision)
    }

    /// Whether it is the type of the literal NULL.
    pub fn is_null(self) -> bool {
        self.data.is_none()
    }

    /// See [`DataType::is_string`].
    pub fn is_string(self) -> bool {
        self.data.is_some_and(DataType::is_string)
    }

    /// See [`DataType::is_binary`].
    pub fn is_binary(self) -> bool {
        self.data.is_some_and(DataType::is_binary)
    }

    /// Whether it is BLOB.
    pub fn is_blob(self) -> bool {
        self.data == Some(DataType::Blob)
    }

    pub(crate) fn is_json(self) -> bool {
        self.data == Some(DataType::Json)
    }

    /// See [`DataType::is_numeric`].
    pub fn is_numeric(self) -> bool {
        self.data.is_some_and(DataType::is_numeric)
    }

    /// Whether it is a signed or unsigned integer.
    pub fn is_integer(self) -> bool {
        self.data.is_some_and(DataType::is_integer)
    }

    /// Whether it is DECIMAL.
    pub fn is_decimal(self) -> bool {
        self.data.is_some_and(DataType::is_decimal)
    }

    /// Whether it is FLOAT or DOUBLE.
    pub fn is_float(self) -> bool {
        matches!(self.data, Some(DataType::Float | DataType::Double))
    }

    /// Whether it is BOOL.
    pub fn is_bool(self) -> bool {
        self.data == Some(DataType::Bool)
    }

    /// Whether it is TIMESTAMP.
    pub fn is_timestamp(self) -> bool {
        self.data == Some(DataType::Timestamp)
    }

    /// Whether it is an unsigned integer.
    pub fn is_unsigned(self) -> bool {
        matches!(
            self.data,
            Some(DataType::UTinyInt | DataType::USmallInt | DataType::UInt | DataType::UBigInt)
        )
    }
}

/// A bound expression and its type.
#[derive(Clone, Debug)]
pub struct Typed {
    /// Computes the value.
    pub expr: Expr,
    /// The type in the dialect.
    pub ty: Ty,
    /// The expression is the unmodified primary timestamp of its relation.
    pub timeline: bool,
    /// It is a text constant written as `'\x..'`.
    pub hex: bool,
    /// The exact text of a numeric constant whose value in `expr` may be rounded or clipped.
    pub digits: Option<Arc<str>>,
}

impl Typed {
    /// An expression of type `ty`.
    pub fn new(expr: Expr, ty: Ty) -> Self {
        Self { expr, ty, timeline: false, hex: false, digits: None }
    }

    /// The literal NULL.
    pub fn null() -> Self {
        Self::new(lit(ScalarValue::Utf8(None)), Ty::NULL)
    }

    /// A constant.
    pub fn literal(value: ScalarValue, ty: Ty) -> Self {
        Self::new(lit(value), ty)
    }

    /// An expression of type BOOL.
    pub fn bool(expr: Expr) -> Self {
        Self::new(expr, Ty::plain(DataType::Bool))
    }

    /// An expression of type DOUBLE.
    pub fn double(expr: Expr) -> Self {
        Self::new(expr, Ty::plain(DataType::Double))
    }

    /// An expression of type BIGINT.
    pub fn bigint(expr: Expr) -> Self {
        Self::new(expr, Ty::plain(DataType::BigInt))
    }

    /// Ticks as a TIMESTAMP literal.
    pub fn timestamp(ticks: Option<i64>, precision: Precision) -> Self {
        Self::literal(timestamp_scalar(ticks, precision), Ty::of(DataType::Timestamp, precision))
    }

    /// A reference to a column.
    pub fn column(column: Column, ty: Ty) -> Self {
        Self::new(Expr::Column(column), ty)
    }

    /// The expression as a key that is sorted or compared by its bits. See [`crate::float_order`].
    pub fn as_key(&self) -> Expr {
        if self.ty.is_float() { Unify::Key.of(self.expr.clone()) } else { self.expr.clone() }
    }

    /// The value where the expression is a literal.
    pub fn constant(&self) -> Option<&ScalarValue> {
        match &self.expr {
            Expr::Literal(value, _) => Some(value),
            _ => None,
        }
    }

    /// An integer constant.
    pub fn integer(&self) -> Option<i64> {
        match self.constant()? {
            ScalarValue::Int64(v) => *v,
            ScalarValue::Int32(v) => v.map(i64::from),
            ScalarValue::UInt64(v) => v.and_then(|v| i64::try_from(v).ok()),
            _ => None,
        }
    }

    /// A numeric constant as text with all of its digits.
    pub fn number_text(&self) -> Option<String> {
        let constant = self.constant().filter(|value| self.ty.is_numeric() && !value.is_null())?;
        Some(match (&self.digits, constant) {
            (Some(digits), _) => digits.to_string(),
            (None, &ScalarValue::Decimal128(Some(unscaled), _, scale)) => {
                Decimal { unscaled, scale: scale.cast_unsigned() }.to_string()
            }
            (None, other) => other.to_string(),
        })
    }

    /// A text constant.
    pub(crate) fn text(&self) -> Option<&str> {
        match self.constant()? {
            ScalarValue::Utf8(v) => v.as_deref(),
            _ => None,
        }
    }

    /// Evaluates an expression without columns to a literal, so that later stages can see its value.
    pub fn folded(self) -> Result<Self> {
        if self.constant().is_some() || self.expr.is_volatile() || self.expr.any_column_refs() {
            return Ok(self);
        }
        let schema = DFSchema::empty();
        let physical = physical_expr(&self.expr, &schema).map_err(from_datafusion)?;
        let row = RecordBatch::try_new_with_options(
            Arc::new(arrow_schema::Schema::empty()),
            vec![],
            &arrow::record_batch::RecordBatchOptions::new().with_row_count(Some(1)),
        )
        .map_err(Error::internal)?;
        let array = evaluate(physical.as_ref(), &row).map_err(from_datafusion)?;
        let scalar = ScalarValue::try_from_array(&array, 0).map_err(from_datafusion)?;
        Ok(Self { expr: lit(scalar), ..self })
    }

    /// Arrow's own cast, for conversions that lose nothing.
    pub fn arrow_cast(self, to: DataType) -> Result<Self> {
        let ty = Ty::of(to, self.ty.precision);
        if self.ty.arrow() == ty.arrow() {
            return Ok(Self { ty, digits: None, ..self });
        }
        if let Some(value) = self.constant() {
            let value = value.cast_to(&ty.arrow()).map_err(from_datafusion)?;
            return Ok(Self::literal(value, ty));
        }
        Ok(Self::new(datafusion::logical_expr::cast(self.expr, ty.arrow()), ty))
    }
}

/// An expression over columns of `schema`, ready to evaluate.
pub fn physical_expr(expr: &Expr, schema: &DFSchema) -> DfResult<Arc<dyn PhysicalExpr>> {
    let expr = unify_operands(expr.clone(), &|operand| is_float(operand, schema))?;
    create_physical_expr(&expr, schema, &ExecutionProps::new(), &PhysicalPlanningContext::default())
}

/// The value of `expr` for each row of `batch`, for callers outside the task of a query. See [`catch_panic`].
pub fn evaluate(expr: &dyn PhysicalExpr, batch: &RecordBatch) -> DfResult<ArrayRef> {
    catch_panic(|| expr.evaluate(batch)?.into_array(batch.num_rows()))
}

/// Whether a table has no retention policy in the text column `tag`, or the one called `default`.
pub fn in_default_policy(tag: &str, default: &str) -> Expr {
    let tag = || Expr::Column(Column::new_unqualified(tag));
    tag().is_null().or(tag().eq(lit(""))).or(tag().eq(lit(default)))
}

/// Ticks as an Arrow scalar.
pub(crate) fn timestamp_scalar(ticks: Option<i64>, precision: Precision) -> ScalarValue {
    match precision {
        Precision::Ms => ScalarValue::TimestampMillisecond(ticks, None),
        Precision::Us => ScalarValue::TimestampMicrosecond(ticks, None),
        Precision::Ns => ScalarValue::TimestampNanosecond(ticks, None),
    }
}

/// Ticks of a TIMESTAMP scalar.
pub fn scalar_ticks(value: &ScalarValue) -> Option<i64> {
    match value {
        ScalarValue::TimestampMillisecond(v, _)
        | ScalarValue::TimestampMicrosecond(v, _)
        | ScalarValue::TimestampNanosecond(v, _) => *v,
        _ => None,
    }
}

/// Builds `left op right`.
pub fn binary(left: Expr, op: Operator, right: Expr) -> Expr {
    Expr::BinaryExpr(BinaryExpr::new(Box::new(left), op, Box::new(right)))
}

/// Joins `parts` with AND into a balanced tree. `None` if there are no parts.
pub fn all_of(mut parts: Vec<Expr>) -> Option<Expr> {
    while parts.len() > 1 {
        let mut joined = Vec::with_capacity(parts.len().div_ceil(2));
        let mut rest = parts.into_iter();
        while let Some(left) = rest.next() {
            joined.push(match rest.next() {
                Some(right) => left.and(right),
                None => left,
            });
        }
        parts = joined;
    }
    parts.pop()
}

/// The parts of a condition that must all hold.
pub fn conjuncts<'e>(expr: &'e Expr, into: &mut Vec<&'e Expr>) {
    match expr {
        Expr::BinaryExpr(BinaryExpr { left, op: Operator::And, right }) => {
            conjuncts(left, into);
            conjuncts(right, into);
        }
        other => into.push(other),
    }
}
