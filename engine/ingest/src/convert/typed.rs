//! Converts a typed value for a column of another type.

use std::mem::discriminant;

use model::{DataType, Value};

use super::number::Number;
use super::{Misfit, at_least};
use crate::value::{Data, Scalar};

/// The type that `column` needs for `value`, and the value in that type.
pub(crate) fn convert<'a>(value: &Scalar<'a>, column: DataType) -> Result<(DataType, Scalar<'a>), Misfit> {
    let converted = match (&value.data, column) {
        (Data::Null, _) => return Ok((column, Scalar { data_type: column, data: Data::Null })),
        _ if discriminant(&value.data_type) == discriminant(&column) => value.clone(),
        (Data::Bits(..) | Data::Text(_), DataType::Varchar(_)) => Scalar::varchar(value.spelling()),
        (Data::Bits(..) | Data::Text(_), DataType::NChar(_)) => Scalar::nchar(value.spelling()),
        (Data::Bits(..), _) if column.is_numeric() && !column.is_decimal() => {
            let number = convert_number(value, column)?;
            return Ok((number.data_type, number));
        }
        _ => return Err(Misfit::Kind(value.data_type.name())),
    };
    Ok((at_least(column, converted.data_type.length().into()), converted))
}

/// As [`convert`], but text is also read as a number or a BOOL, because most protocols have only text tags.
pub(crate) fn convert_tag<'a>(
    value: &Scalar<'a>,
    column: DataType,
) -> Result<(DataType, Scalar<'a>), Misfit> {
    let Data::Text(text) = &value.data else { return convert(value, column) };
    let other_kind = || Misfit::Kind(value.data_type.name());
    let read = if column == DataType::Bool {
        match text.to_ascii_lowercase().as_str() {
            "t" | "true" | "1" => Scalar::bits(column, 1),
            "f" | "false" | "0" => Scalar::bits(column, 0),
            _ => return Err(other_kind()),
        }
    } else if column.is_numeric() && !column.is_decimal() {
        fit_number(Number::parse(text).map_err(|_| other_kind())?, column, other_kind())?
    } else {
        return convert(value, column);
    };
    Ok((read.data_type, read))
}

fn convert_number(value: &Scalar<'_>, column: DataType) -> Result<Scalar<'static>, Misfit> {
    let other_kind = Misfit::Kind(value.data_type.name());
    let number = match value.to_value() {
        Value::Int(integer) => Number::Integer(integer.into()),
        Value::UInt(integer) => Number::Integer(integer.into()),
        Value::Double(float) => Number::Float(float),
        Value::Float(float) => Number::Float(as_written(float)),
        _ => return Err(other_kind),
    };
    fit_number(number, column, other_kind)
}

fn fit_number(number: Number, column: DataType, other_kind: Misfit) -> Result<Scalar<'static>, Misfit> {
    let (data_type, converted) = number.fit(column)?;
    let bits = match (converted, number) {
        // The writer asked for a DOUBLE's digits, and may not have chosen this column.
        (Value::Float(float), Number::Float(sent))
            if sent.is_finite() && f64::from(float) != sent && as_written(float) != sent =>
        {
            return Err(other_kind);
        }
        (Value::Float(float), _) => float.to_bits().into(),
        (Value::Double(float), _) => float.to_bits(),
        (Value::Int(integer), _) => integer.cast_unsigned(),
        (Value::UInt(integer), _) => integer,
        _ => return Err(other_kind),
    };
    Ok(Scalar::bits(data_type, bits))
}

/// The DOUBLE that has the digits of a FLOAT: 0.1 rather than 0.10000000149.
fn as_written(float: f32) -> f64 {
    if float.fract() == 0.0 { float.into() } else { float.to_string().parse().unwrap_or(float.into()) }
}
