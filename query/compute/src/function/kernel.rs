//! Scalar UDFs that consist of a named kernel and serializable parameters.
//!
//! A kernel is a function pointer, so it cannot capture anything. All that a call depends on is in its parameters, which
//! therefore determine its name, equality, hash and encoding.

use std::cell::OnceCell;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use arrow::array::{
    Array, ArrayRef, ArrowPrimitiveType, AsArray, BinaryArray, Float64Array, Int64Array, PrimitiveArray,
    StringArray,
};
use arrow::buffer::NullBuffer;
use arrow::datatypes::Int64Type;
use arrow_schema::DataType as Arrow;
use datafusion::common::{
    DataFusionError, Result as DfResult, ScalarValue, internal_datafusion_err, internal_err,
};
use datafusion::logical_expr::sort_properties::{ExprProperties, SortProperties};
use datafusion::logical_expr::{
    ColumnarValue, Expr, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::vector::Operand;
use crate::expr::{Ty, Typed};

/// Constants of a call that are fixed at planning time, such as a time zone. Deserialization must reject values that
/// the kernel cannot handle.
pub(super) trait Params: Serialize + DeserializeOwned + Send + Sync + 'static {}

impl<P: Serialize + DeserializeOwned + Send + Sync + 'static> Params for P {}

/// One value per input row.
pub(super) type Output = DfResult<ArrayRef>;

pub(super) type Eval<P> = fn(&P, &Args<'_>) -> Output;

/// The implementation of a scalar UDF with parameters `P`.
pub(super) struct Kernel<P = ()> {
    pub(super) name: &'static str,
    eval: Eval<P>,
    result: fn(Ty) -> Arrow,
    volatility: Volatility,
    monotonic: bool,
}

impl<P: Params> Kernel<P> {
    pub(super) const fn new(name: &'static str, eval: Eval<P>) -> Self {
        Self { name, eval, result: Ty::arrow, volatility: Volatility::Immutable, monotonic: false }
    }

    /// Declares that equal arguments can give different results.
    pub(super) const fn volatile(self) -> Self {
        Self { volatility: Volatility::Volatile, ..self }
    }

    /// Declares that the result never decreases as the only argument grows, which preserves sort order.
    pub(super) const fn monotonic(self) -> Self {
        Self { monotonic: true, ..self }
    }

    /// Declares a result type that has no SQL equivalent.
    pub(super) const fn returning(self, result: fn(Ty) -> Arrow) -> Self {
        Self { result, ..self }
    }

    /// A call with the result type `ty`. The arguments must already have the types that the kernel reads.
    pub(super) fn call(&self, params: P, ty: Ty, args: Vec<Expr>) -> Typed {
        Typed::new(self.udf(params, ty).call(args), ty)
    }

    /// The inverse of [`encode`].
    pub(super) fn decode(&self, bytes: &[u8]) -> serde_json::Result<ScalarUDF> {
        serde_json::from_slice(bytes).map(|(ty, params)| self.udf(params, ty))
    }

    fn udf(&self, params: P, ty: Ty) -> ScalarUDF {
        let (json, eval) = (to_json(&params), self.eval);
        ScalarUDF::new_from_impl(KernelUdf {
            name: if size_of::<P>() == 0 { self.name.to_owned() } else { format!("{}[{json}]", self.name) },
            params_json: json,
            ty,
            result: (self.result)(ty),
            signature: Signature::user_defined(self.volatility),
            monotonic: self.monotonic,
            eval: Box::new(move |args| eval(&params, args)),
        })
    }
}

#[expect(clippy::expect_used, reason = "parameters are plain data without maps, which always serializes")]
pub(super) fn to_json(value: &impl Serialize) -> String {
    serde_json::to_string(value).expect("parameters serialize")
}

/// The registered name within the name of a UDF, which is followed by its parameters in brackets.
pub fn base_name(name: &str) -> &str {
    name.split_once('[').map_or(name, |(base, _)| base)
}

/// The result type and parameters of `udf` as a JSON pair. `None` if it is not based on a kernel.
pub(super) fn encode(udf: &ScalarUDF) -> Option<String> {
    let udf = udf.inner().downcast_ref::<KernelUdf>()?;
    Some(format!("[{},{}]", to_json(&udf.ty), udf.params_json))
}

/// One batch of arguments. The accessors return an error for a missing or mistyped argument.
pub(super) struct Args<'a> {
    pub(super) name: &'a str,
    pub(super) operands: &'a [Operand],
    /// The operands with a value for each row, for the kernels that ask for them.
    expanded: &'a [OnceCell<ArrayRef>],
    pub(super) rows: usize,
    pub(super) result: &'a Arrow,
}

impl<'a> Args<'a> {
    pub(super) fn operand(&self, index: usize) -> DfResult<&'a Operand> {
        self.operands.get(index).ok_or_else(|| self.invalid(index))
    }

    /// The values of an argument, including the slots of NULLs. A constant has one value.
    pub(super) fn values<T: ArrowPrimitiveType>(&self, index: usize) -> DfResult<&'a [T::Native]> {
        let array = self.operand(index)?.array.as_primitive_opt::<T>();
        Ok(array.ok_or_else(|| self.invalid(index))?.values())
    }

    /// The validity of a result that is NULL if any argument is.
    pub(super) fn nulls(&self) -> Option<NullBuffer> {
        Operand::any_null(self.operands, self.rows)
    }

    /// The value of an argument that is a BIGINT constant other than NULL.
    pub(super) fn constant_integer(&self, index: usize) -> Option<i64> {
        let operand = self.operands.get(index).filter(|operand| operand.is_constant)?;
        operand.array.as_primitive_opt::<Int64Type>()?.iter().next()?
    }

    /// The value of an argument that is a text constant other than NULL.
    pub(super) fn constant_text(&self, index: usize) -> Option<&'a str> {
        let operand = self.operands.get(index).filter(|operand| operand.is_constant)?;
        operand.array.as_string_opt::<i32>()?.iter().next()?
    }

    /// An argument with a value for each row. This and the following accessors copy a constant that often.
    pub(super) fn array(&self, index: usize) -> DfResult<&'a ArrayRef> {
        let cell = self.expanded.get(index).ok_or_else(|| self.invalid(index))?;
        if let Some(array) = cell.get() {
            return Ok(array);
        }
        let array = self.operand(index)?.expanded(self.rows)?;
        Ok(cell.get_or_init(|| array))
    }

    pub(super) fn primitive<T: ArrowPrimitiveType>(&self, index: usize) -> DfResult<&'a PrimitiveArray<T>> {
        self.array(index)?.as_primitive_opt().ok_or_else(|| self.invalid(index))
    }

    pub(super) fn integers(&self, index: usize) -> DfResult<&'a Int64Array> {
        self.primitive(index)
    }

    pub(super) fn doubles(&self, index: usize) -> DfResult<&'a Float64Array> {
        self.primitive(index)
    }

    pub(super) fn strings(&self, index: usize) -> DfResult<&'a StringArray> {
        self.array(index)?.as_string_opt().ok_or_else(|| self.invalid(index))
    }

    pub(super) fn binaries(&self, index: usize) -> DfResult<&'a BinaryArray> {
        self.array(index)?.as_binary_opt().ok_or_else(|| self.invalid(index))
    }

    /// Maps the first argument, a string, to an array of type `A`. NULL stays NULL.
    pub(super) fn map_strings<A, T>(&self, mut f: impl FnMut(&'a str) -> Option<T>) -> Output
    where
        A: Array + FromIterator<Option<T>> + 'static,
    {
        Ok(Arc::new(self.strings(0)?.iter().map(|text| f(text?)).collect::<A>()))
    }

    pub(super) fn cast_to_result(&self, array: &dyn Array) -> Output {
        Ok(arrow::compute::cast(array, self.result)?)
    }

    pub(super) fn invalid(&self, index: usize) -> DataFusionError {
        internal_datafusion_err!("missing or mistyped argument: function={} index={index}", self.name)
    }
}

type BoundEval = dyn Fn(&Args<'_>) -> Output + Send + Sync;

struct KernelUdf {
    /// Includes the parameters, because DataFusion identifies some expressions by their display names.
    name: String,
    params_json: String,
    ty: Ty,
    result: Arrow,
    signature: Signature,
    monotonic: bool,
    eval: Box<BoundEval>,
}

impl fmt::Debug for KernelUdf {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("KernelUdf")
            .field("name", &self.name)
            .field("result", &self.result)
            .finish_non_exhaustive()
    }
}

impl PartialEq for KernelUdf {
    fn eq(&self, other: &Self) -> bool {
        self.name == other.name && self.result == other.result
    }
}

impl Eq for KernelUdf {}

impl Hash for KernelUdf {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.name.hash(state);
    }
}

impl ScalarUDFImpl for KernelUdf {
    fn name(&self) -> &str {
        &self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _arguments: &[Arrow]) -> DfResult<Arrow> {
        Ok(self.result.clone())
    }

    fn output_ordering(&self, inputs: &[ExprProperties]) -> DfResult<SortProperties> {
        match inputs {
            [input] if self.monotonic => Ok(input.sort_properties),
            _ => Ok(SortProperties::Unordered),
        }
    }

    // The planner has cast every argument already.
    fn coerce_types(&self, arguments: &[Arrow]) -> DfResult<Vec<Arrow>> {
        Ok(arguments.to_vec())
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> DfResult<ColumnarValue> {
        let constant = !args.args.is_empty()
            && args.args.iter().all(|a| matches!(a, ColumnarValue::Scalar(_)))
            && self.signature.volatility == Volatility::Immutable;
        let rows = if constant { 1 } else { args.number_rows };
        let operands = &args.args.into_iter().map(Operand::new).collect::<DfResult<Vec<_>>>()?;
        let expanded = &vec![OnceCell::new(); operands.len()];
        let result = (self.eval)(&Args { name: &self.name, operands, expanded, rows, result: &self.result })?;
        if result.len() != rows || *result.data_type() != self.result {
            return internal_err!("result has the wrong type or length: function={}", self.name);
        }
        Ok(if constant {
            ColumnarValue::Scalar(ScalarValue::try_from_array(&result, 0)?)
        } else {
            ColumnarValue::Array(result)
        })
    }
}
