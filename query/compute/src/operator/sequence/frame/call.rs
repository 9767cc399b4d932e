//! Recognizes the window functions and frames that [`FrameAggregates`](super::FrameAggregates) computes.

use std::fmt;

use arrow_schema::{DataType, Field};
use datafusion::common::{DFSchema, ScalarValue};
use datafusion::logical_expr::expr::WindowFunction;
use datafusion::logical_expr::{Expr, ExprSchemable as _, WindowFrame, WindowFrameBound, WindowFrameUnits};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Function {
    Count,
    Sum,
    Avg,
    Min,
    Max,
}

/// The last row of a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum End {
    Following(usize),
    /// The last row with the same ORDER BY keys as the current one.
    LastPeer,
    Partition,
}

/// An aggregate over a frame that includes the current row.
#[derive(Clone, Debug)]
pub struct FrameCall {
    pub(super) function: Function,
    /// `None` for `COUNT(*)`.
    pub(super) input: Option<usize>,
    /// The type that it computes in: `Float64`, `Int64` or `Decimal128`.
    pub(super) operand: DataType,
    /// `None` if the frame starts with the partition.
    pub(super) preceding: Option<usize>,
    pub(super) end: End,
    pub(super) output: Field,
}

impl FrameCall {
    /// `None` for any other function, type or frame. The argument must be a column of `schema`.
    pub fn of(call: &WindowFunction, schema: &DFSchema, name: &str) -> Option<Self> {
        let function = match call.fun.name() {
            _ if call.params.distinct || call.params.filter.is_some() => return None,
            "count" => Function::Count,
            "sum" | "sliding_sum" => Function::Sum,
            "avg" | "sliding_avg" => Function::Avg,
            "min" => Function::Min,
            "max" => Function::Max,
            _ => return None,
        };
        let [argument] = call.params.args.as_slice() else { return None };
        let input = match argument.as_literal() {
            Some(constant) if function == Function::Count && !constant.is_null() => None,
            _ => Some(schema.maybe_index_of_column(argument.try_as_col()?)?),
        };
        let operand = operand_type(function, argument.get_type(schema).ok()?)?;
        let (preceding, end) = bounds(&call.params.window_frame)?;
        let output = Field::new(name, Expr::from(call.clone()).get_type(schema).ok()?, true);
        Some(Self { function, input, operand, preceding, end, output })
    }
}

impl fmt::Display for FrameCall {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { function, input, preceding, end, output, .. } = self;
        write!(f, "{function:?}(input={input:?}, preceding={preceding:?}, end={end:?}) as {}", output.name())
    }
}

fn operand_type(function: Function, argument: DataType) -> Option<DataType> {
    use DataType::{Decimal128, Float32, Float64, Int8, Int16, Int32, Int64, UInt8, UInt16, UInt32};
    use Function::{Count, Max, Min, Sum};
    match (function, &argument) {
        (Count, _) | (Min | Max, Int8 | Int16 | Int32 | UInt8 | UInt16 | UInt32) => Some(Int64),
        (_, Float64) | (Min | Max, Float32) => Some(Float64),
        (Sum | Min | Max, Int64 | Decimal128(..)) => Some(argument),
        _ => None,
    }
}

fn bounds(frame: &WindowFrame) -> Option<(Option<usize>, End)> {
    use WindowFrameBound::{CurrentRow, Following, Preceding};
    let is_rows = frame.units == WindowFrameUnits::Rows;
    let rows = |offset: &ScalarValue| match offset {
        ScalarValue::UInt64(Some(rows)) if is_rows => usize::try_from(*rows).ok(),
        _ => None,
    };
    let preceding = match &frame.start_bound {
        Preceding(offset) if offset.is_null() => None,
        Preceding(offset) => Some(rows(offset)?),
        CurrentRow if is_rows => Some(0),
        CurrentRow | Following(_) => return None,
    };
    let end = match &frame.end_bound {
        Following(offset) if offset.is_null() => End::Partition,
        Following(offset) => End::Following(rows(offset)?),
        CurrentRow if is_rows => End::Following(0),
        CurrentRow => End::LastPeer,
        Preceding(_) => return None,
    };
    Some((preceding, end))
}
