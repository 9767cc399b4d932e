//! The UDF that selects and runs a [`Definition`].

use std::hash::{Hash, Hasher};
use std::sync::{Arc, LazyLock};

use arrow_schema::{DataType as Arrow, Field, FieldRef};
use datafusion::common::{Result as DfResult, ScalarValue};
use datafusion::logical_expr::{
    ColumnarValue, Expr, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};
use model::{Code, Error, Precision, Zone};

use super::arguments::Arguments;
use super::definition::{Definition, Returns};
use super::{
    arithmetic, counter, date_part, format, gap_fill, interval, interval_pattern, math, regex, text, time,
    time_bucket, time_pattern, width_bucket,
};
use crate::calendar::Calendar;
use crate::error::to_datafusion;
use crate::function::vector::Operand;
use crate::session::Session;

/// The functions that a query can call by name.
const CALLABLE: [&[Definition]; 13] = [
    math::FUNCTIONS,
    text::FUNCTIONS,
    regex::FUNCTIONS,
    time::FUNCTIONS,
    date_part::FUNCTIONS,
    time_pattern::FUNCTIONS,
    interval_pattern::FUNCTIONS,
    time_bucket::FUNCTIONS,
    gap_fill::FUNCTIONS,
    interval::FUNCTIONS,
    format::FUNCTIONS,
    width_bucket::FUNCTIONS,
    counter::FUNCTIONS,
];

static SIGNATURE: LazyLock<Signature> = LazyLock::new(|| Signature::user_defined(Volatility::Immutable));

pub(super) fn callable() -> impl Iterator<Item = &'static Definition> {
    CALLABLE.into_iter().flatten()
}

/// Includes the implementations of operators.
pub(super) fn definitions() -> impl Iterator<Item = &'static Definition> {
    let internal = [
        arithmetic::OPERATORS,
        interval::OPERATORS,
        interval_pattern::INTERNAL,
        math::INTERNAL,
        time::INTERNAL,
        time_bucket::INTERNAL,
    ];
    internal.into_iter().flatten().chain(callable())
}

/// The session's zone, and the precision of timestamps that are not derived from an argument.
pub(super) fn calendar(session: &Session) -> Calendar {
    let precision = if session.precision == Precision::Ns { Precision::Ns } else { Precision::Us };
    Calendar { precision, zone: session.zone }
}

/// A call of a function that reads no times.
pub(super) fn call(name: &'static str, arguments: Vec<Expr>) -> Expr {
    StandardUdf::build(name, Calendar { precision: Precision::Us, zone: Zone::UTC }).call(arguments)
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct StandardUdf {
    name: &'static str,
    pub(super) calendar: Calendar,
}

impl Hash for StandardUdf {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.name.hash(state);
    }
}

impl StandardUdf {
    pub(super) fn build(name: &'static str, calendar: Calendar) -> ScalarUDF {
        ScalarUDF::new_from_impl(Self { name, calendar })
    }

    fn overloads(&self) -> impl Iterator<Item = &'static Definition> {
        let name = self.name;
        definitions().filter(move |definition| definition.name == name)
    }

    /// The first overload that accepts `arguments`, and the types that it converts them to.
    fn select(&self, arguments: &[Arrow]) -> DfResult<(&'static Definition, Vec<Arrow>)> {
        let found = self.overloads().find_map(|form| Some((form, form.coerce(arguments, self.calendar)?)));
        found.ok_or_else(|| {
            let has_count = self.overloads().any(|form| form.takes(arguments.len()));
            let code = if has_count { Code::ParameterType } else { Code::ParameterCount };
            let usages: Vec<String> = self.overloads().map(Definition::usage).collect();
            to_datafusion(Error::with(code, self.name).hint(format!("use {}", usages.join(" or "))))
        })
    }
}

impl ScalarUDFImpl for StandardUdf {
    fn name(&self) -> &str {
        self.name
    }

    fn signature(&self) -> &Signature {
        &SIGNATURE
    }

    // DataFusion would reduce an error from here to text, so `return_type` reports the mismatch.
    fn coerce_types(&self, arguments: &[Arrow]) -> DfResult<Vec<Arrow>> {
        Ok(self.select(arguments).map_or_else(|_| arguments.to_vec(), |(_, types)| types))
    }

    fn return_type(&self, arguments: &[Arrow]) -> DfResult<Arrow> {
        let (definition, types) = self.select(arguments)?;
        Ok(definition.returns.data_type(&types, self.calendar))
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs<'_>) -> DfResult<FieldRef> {
        let arguments: Vec<Arrow> = args.arg_fields.iter().map(|field| field.data_type().clone()).collect();
        let (definition, types) = self.select(&arguments)?;
        let is_nullable = !matches!(definition.returns, Returns::Operands)
            || args.arg_fields.iter().any(|field| field.is_nullable());
        Ok(Arc::new(Field::new(self.name, definition.returns.data_type(&types, self.calendar), is_nullable)))
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> DfResult<ColumnarValue> {
        let types: Vec<Arrow> = args.args.iter().map(ColumnarValue::data_type).collect();
        let (definition, _) = self.select(&types)?;
        let is_scalar = |value: &ColumnarValue| matches!(value, ColumnarValue::Scalar(_));
        let is_constant = args.args.iter().all(is_scalar);
        let arguments = Arguments {
            name: self.name,
            values: args.args.into_iter().map(Operand::new).collect::<DfResult<_>>()?,
            rows: if is_constant { 1 } else { args.number_rows },
            calendar: self.calendar,
            result: args.return_field.data_type(),
        };
        let result = (definition.eval)(&arguments).map_err(to_datafusion)?;
        Ok(if is_constant {
            ColumnarValue::Scalar(ScalarValue::try_from_array(&result, 0)?)
        } else {
            ColumnarValue::Array(result)
        })
    }
}
