//! Converts result columns to our data types.

use arrow_schema::DataType as Arrow;
use compute::function::conversion::{Target, of_udf};
use datafusion::logical_expr::{Expr, LogicalPlan, cast};
use model::{DataType, Result, VARCHAR_BYTES_MAX};
use sql::binding::SqlType;

use super::lineage::origin;
use super::names::shown_name;
use super::source::Source;
use super::types::{TimeTypes, sql_type_of};
use crate::plan::OutputColumn;

const LONGEST_TEXT: DataType = DataType::Varchar(VARCHAR_BYTES_MAX);

/// The types that Arrow's type alone identifies.
const FIXED_TYPES: [DataType; 11] = [
    DataType::Bool,
    DataType::TinyInt,
    DataType::SmallInt,
    DataType::Int,
    DataType::BigInt,
    DataType::UTinyInt,
    DataType::USmallInt,
    DataType::UInt,
    DataType::UBigInt,
    DataType::Float,
    DataType::Double,
];

/// A column of the result.
pub(super) struct ResultColumn {
    pub(super) output: OutputColumn,
    /// Whether it is a primary timestamp.
    pub(super) is_timeline: bool,
    /// Whether it has the unchanged values of a table's column.
    is_copy: bool,
    /// Its type in the plan.
    planned: Arrow,
}

/// The result columns of `plan`.
pub(super) fn columns(plan: &LogicalPlan, sources: &[Source], times: TimeTypes) -> Result<Vec<ResultColumn>> {
    if plan.schema().fields().is_empty() {
        return Err(model::Error::not_supported("an empty select list").hint("select at least one column"));
    }
    let columns = plan.schema().fields().iter().enumerate().map(|(index, field)| {
        let origin = origin(plan, index, sources);
        let declared = origin.and_then(|column| column.declared);
        ResultColumn {
            output: OutputColumn {
                name: shown_name(field.name()).to_owned(),
                data_type: declared.unwrap_or_else(|| data_type_of(field.data_type(), times)),
                precision: times.precision,
                logical_type: sql_type_of(field.data_type()).filter(|found| {
                    matches!(found, SqlType::Date | SqlType::Timestamp | SqlType::Time | SqlType::Interval)
                }),
            },
            is_timeline: origin.is_some_and(|column| column.is_timeline),
            is_copy: origin.is_some(),
            planned: field.data_type().clone(),
        }
    });
    Ok(columns.collect())
}

fn data_type_of(planned: &Arrow, times: TimeTypes) -> DataType {
    match planned {
        Arrow::Dictionary(_, values) => data_type_of(values, times),
        Arrow::Timestamp(..) | Arrow::Date32 | Arrow::Date64 => DataType::Timestamp,
        Arrow::Decimal32(digits, scale)
        | Arrow::Decimal64(digits, scale)
        | Arrow::Decimal128(digits, scale)
        | Arrow::Decimal256(digits, scale) => {
            DataType::decimal((*digits).min(model::DECIMAL_DIGITS_MAX), *scale).unwrap_or(DataType::Double)
        }
        Arrow::Float16 => DataType::Float,
        Arrow::Binary | Arrow::LargeBinary | Arrow::BinaryView | Arrow::FixedSizeBinary(_) => DataType::Blob,
        Arrow::Null => DataType::Varchar(1),
        other => {
            FIXED_TYPES.into_iter().find(|ours| ours.arrow(times.precision) == *other).unwrap_or(LONGEST_TEXT)
        }
    }
}

impl ResultColumn {
    /// Converts `value`, the column's expression, to the Arrow type of its data type.
    pub(super) fn convert(&self, value: Expr, times: TimeTypes) -> Expr {
        let to = self.output.data_type.arrow(times.precision);
        let call = |target, value| times.conversion(target).call(vec![value]);
        match (self.output.data_type, &self.planned) {
            (DataType::Timestamp, Arrow::Timestamp(_, Some(_))) => match value {
                Expr::ScalarFunction(mut load)
                    if of_udf(&load.func) == Some(times.conversion(Target::Loaded(times.precision))) =>
                {
                    load.args.pop().unwrap_or_default()
                }
                value => call(Target::Stored(times.precision), value),
            },
            (DataType::Timestamp, _) => {
                call(Target::Stored(times.precision), call(Target::Instant(times.precision), value))
            }
            (LONGEST_TEXT, _) if !self.is_copy => call(Target::Varchar, value),
            // Constant folding can change the scale of a decimal.
            (_, planned) if *planned == to && (self.is_copy || !to.is_decimal()) => value,
            _ => cast(value, to),
        }
    }
}
