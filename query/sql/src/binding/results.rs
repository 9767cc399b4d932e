//! Converts the results of a dialect query for a column, as `VALUES` converts their literals.

use std::sync::Arc;

use arrow_array::ArrayRef;
use model::{Code, DataType, Error, Precision, Zone};

use super::assign::assign;
use super::convert::Converted;
use super::scalar::{Scalar, reader};
use crate::literal::{ColumnBuilder, LiteralContext, Misfit, range_of};

/// A column or tag that takes the results of a query.
#[derive(Clone, Copy, Debug)]
pub struct ResultTarget<'a> {
    /// Its name, for errors.
    pub name: &'a str,
    /// Its type.
    pub data_type: DataType,
    /// That of its database.
    pub precision: Precision,
    /// For text that is a local time.
    pub zone: Zone,
}

/// The first result that a column cannot hold.
#[derive(Debug)]
pub struct UnfitResult {
    /// Its index in the array.
    pub row: usize,
    /// The reason.
    pub error: Error,
}

impl ResultTarget<'_> {
    /// `values` in this type. Fractions are rounded, and nothing wraps or is cut. Values that already have the type's
    /// representation, and those for bytes and JSON, are returned unchecked.
    ///
    /// # Errors
    /// If a value does not fit.
    pub fn convert(&self, values: &ArrayRef) -> Result<ArrayRef, UnfitResult> {
        let to = self.data_type;
        if to.is_binary() || to == DataType::Json || *values.data_type() == to.arrow(self.precision) {
            return Ok(Arc::clone(values));
        }
        let read = reader(values.as_ref()).map_err(|error| UnfitResult { row: 0, error })?;
        let (mut builder, literals) =
            (ColumnBuilder::new(to), LiteralContext::new(self.precision, self.zone, 0));
        for row in 0..values.len() {
            let value = read(row);
            convert(value, to, &literals)
                .and_then(|converted| converted.append_to(&mut builder, &literals))
                .map_err(|misfit| UnfitResult { row, error: self.explain(misfit, value) })?;
        }
        Ok(builder.finish(self.precision))
    }

    #[cold]
    fn explain(&self, misfit: Misfit, value: Scalar<'_>) -> Error {
        let (Self { name, data_type, .. }, text) = (self, value.to_string());
        let reason = match misfit {
            Misfit::TooLong(..) | Misfit::DecimalOverflow(_) | Misfit::OutOfRange => {
                return misfit.into_error(&text, name);
            }
            Misfit::Overflow(_) => range_of(*data_type),
            _ => misfit.reason().into_owned(),
        };
        Error::with(Code::WrongValueType, format_args!("'{text:.64}' does not fit {name} {data_type}"))
            .hint(format!("{reason}: change the type in the target, or convert the value with CAST"))
    }
}

/// The dialect differs from standard mode in how it reads text and rounds halves, and its times are numbers.
#[expect(clippy::cast_possible_truncation, reason = "the cast saturates, and a range check follows")]
fn convert<'a>(value: Scalar<'a>, to: DataType, literals: &LiteralContext) -> Result<Converted<'a>, Misfit> {
    let is_whole = to.is_integer() || to == DataType::Timestamp;
    let value = match value {
        Scalar::Text(text) => return Ok(Converted::Text(text.into())),
        Scalar::Time { ticks, .. } if to != DataType::Timestamp => Scalar::Int(ticks.into()),
        Scalar::Float(number) if is_whole && number.is_finite() => Scalar::Int(number.round() as i128),
        Scalar::Double(number) if is_whole && number.is_finite() => Scalar::Int(number.round() as i128),
        other => other,
    };
    assign(value, to, literals)
}

#[cfg(test)]
mod tests {
    use arrow_array::{
        BooleanArray, Float32Array, Float64Array, Int64Array, StringArray, TimestampMillisecondArray,
    };

    use super::*;

    fn converted(values: ArrayRef, data_type: DataType) -> Result<Vec<String>, (usize, Code)> {
        let target = ResultTarget { name: "c", data_type, precision: Precision::Ms, zone: Zone::UTC };
        let values = target.convert(&values).map_err(|unfit| (unfit.row, unfit.error.code()))?;
        assert_eq!(*values.data_type(), data_type.arrow(Precision::Ms));
        let read = reader(values.as_ref()).unwrap();
        Ok((0..values.len()).map(|row| read(row).to_string()).collect())
    }

    fn doubles(values: &[f64]) -> ArrayRef {
        Arc::new(Float64Array::from(values.to_vec()))
    }

    fn texts(values: &[&str]) -> ArrayRef {
        Arc::new(StringArray::from(values.to_vec()))
    }

    #[test]
    fn results_convert_as_their_literals() {
        let cases: [(ArrayRef, DataType, &[&str]); 8] = [
            (doubles(&[2.5, -2.5, 2.4]), DataType::Int, &["3", "-3", "2"]),
            (doubles(&[0.0, 0.5]), DataType::Bool, &["false", "true"]),
            (doubles(&[1.005]), DataType::Decimal { precision: 4, scale: 2 }, &["1.01"]),
            (texts(&["12.5", "0x1F", "null"]), DataType::TinyInt, &["13", "31", "NULL"]),
            (Arc::new(Float32Array::from(vec![123_456.7])), DataType::Varchar(8), &["123456.7"]),
            (Arc::new(BooleanArray::from(vec![Some(true), None])), DataType::Double, &["1", "NULL"]),
            (Arc::new(TimestampMillisecondArray::from(vec![7])), DataType::Int, &["7"]),
            (Arc::new(TimestampMillisecondArray::from(vec![7])), DataType::NChar(1), &["7"]),
        ];
        for (values, to, expected) in cases {
            assert_eq!(converted(values, to).unwrap(), expected, "{to}");
        }
        assert_eq!(
            converted(doubles(&[1e3]), DataType::Timestamp),
            converted(texts(&["1000"]), DataType::Timestamp)
        );
    }

    #[test]
    fn the_first_result_that_does_not_fit_is_named() {
        let integers: ArrayRef = Arc::new(Int64Array::from(vec![1, 3_000_000_000]));
        for (values, to, code) in [
            (Arc::clone(&integers), DataType::Int, Code::WrongValueType),
            (Arc::clone(&integers), DataType::Varchar(9), Code::ValueTooLong),
            (integers, DataType::Decimal { precision: 9, scale: 0 }, Code::DecimalOverflow),
            (doubles(&[1.0, -1.0]), DataType::UBigInt, Code::WrongValueType),
            (doubles(&[1.0, f64::NAN]), DataType::Int, Code::WrongValueType),
            (doubles(&[f64::NAN, 1e300]), DataType::Float, Code::WrongValueType),
            (texts(&["1", "12.5 kg"]), DataType::Double, Code::WrongValueType),
            (texts(&["2026-01-01", "soon"]), DataType::Timestamp, Code::WrongValueType),
        ] {
            assert_eq!(converted(values, to), Err((1, code)), "{to}");
        }
    }
}
