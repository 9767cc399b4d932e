//! Values in the text format of COPY. PostgreSQL parses them as the type of their column, whatever that is.

use std::fmt::{Display, Write as _};

use model::{DataType, Precision, Value};
use tokio_postgres::types::Type;

/// The column types that need another spelling of some values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Target {
    /// Takes a timestamp as ticks, and a boolean as 0 or 1.
    Number,
    Bytea,
    Other,
}

impl Target {
    pub(super) fn of(column: &Type) -> Self {
        match *column {
            Type::INT2 | Type::INT4 | Type::INT8 | Type::NUMERIC | Type::FLOAT4 | Type::FLOAT8 => {
                Self::Number
            }
            Type::BYTEA => Self::Bytea,
            _ => Self::Other,
        }
    }
}

/// The type of a new column, which holds every value of `data_type` exactly.
pub(super) fn column_type(data_type: DataType, precision: Precision) -> &'static str {
    match data_type {
        DataType::Bool => "boolean",
        DataType::TinyInt | DataType::UTinyInt | DataType::SmallInt => "smallint",
        DataType::USmallInt | DataType::Int => "integer",
        DataType::UInt | DataType::BigInt => "bigint",
        DataType::UBigInt | DataType::Decimal { .. } => "numeric",
        DataType::Float => "real",
        DataType::Double => "double precision",
        DataType::Timestamp if precision == Precision::Ns => "bigint",
        DataType::Timestamp => "timestamptz",
        DataType::Varbinary(_) | DataType::Geometry(_) | DataType::Blob => "bytea",
        DataType::Json => "jsonb",
        _ => "text",
    }
}

/// Appends one field. The error continues a sentence about the value.
pub(super) fn push_value(
    out: &mut String,
    value: &Value,
    precision: Precision,
    target: Target,
) -> Result<(), &'static str> {
    match (value, target) {
        (Value::Null, _) => out.push_str(r"\N"),
        (Value::Bool(value), Target::Number) => push(out, u8::from(*value)),
        (Value::Bool(value), _) => push(out, value),
        (Value::Int(value), _) | (Value::Timestamp(value), Target::Number) => push(out, value),
        (Value::Timestamp(ticks), _) => push_timestamp(out, *ticks, precision),
        (Value::UInt(value), _) => push(out, value),
        (Value::Float(value), _) => push_float(out, *value),
        (Value::Double(value), _) => push_float(out, *value),
        (Value::Text(text), Target::Bytea) => push_hex(out, text.as_bytes()),
        (Value::Bytes(bytes), Target::Bytea) => push_hex(out, bytes),
        (Value::Text(text), _) => push_text(out, text)?,
        (Value::Bytes(bytes), _) => push_text(out, str::from_utf8(bytes).map_err(|_| "is not UTF-8")?)?,
    }
    Ok(())
}

fn push(out: &mut String, value: impl Display) {
    // Writing to a string cannot fail.
    let _ = write!(out, "{value}");
}

fn push_float(out: &mut String, value: impl Display + Into<f64> + Copy) {
    match value.into() {
        f64::INFINITY => out.push_str("Infinity"),
        f64::NEG_INFINITY => out.push_str("-Infinity"),
        _ => push(out, value),
    }
}

fn push_hex(out: &mut String, bytes: &[u8]) {
    out.push_str(r"\\x");
    out.push_str(&hex::encode(bytes));
}

fn push_text(out: &mut String, text: &str) -> Result<(), &'static str> {
    for character in text.chars() {
        match character {
            '\0' => return Err("contains a NUL character"),
            '\\' => out.push_str(r"\\"),
            '\t' => out.push_str(r"\t"),
            '\n' => out.push_str(r"\n"),
            '\r' => out.push_str(r"\r"),
            _ => out.push(character),
        }
    }
    Ok(())
}

/// Writes UTC, and cuts nanoseconds down to the microseconds that PostgreSQL has.
fn push_timestamp(out: &mut String, ticks: i64, precision: Precision) {
    let per_second = match precision {
        Precision::Ms => 1_000,
        Precision::Us => 1_000_000,
        Precision::Ns => 1_000_000_000,
    };
    let (seconds, micros) =
        (ticks.div_euclid(per_second), ticks.rem_euclid(per_second) * 1_000_000 / per_second);
    let (year, month, day) = civil_date(seconds.div_euclid(86_400));
    let time = seconds.rem_euclid(86_400);
    // PostgreSQL has no year 0.
    let (year, era) = if year > 0 { (year, "+00") } else { (1 - year, "+00 BC") };
    push(out, format_args!("{year:04}"));
    for (separator, number) in
        [('-', month), ('-', day), (' ', time / 3600), (':', time / 60 % 60), (':', time % 60)]
    {
        out.push(separator);
        push_two_digits(out, number);
    }
    out.push('.');
    [micros / 10_000, micros / 100 % 100, micros % 100]
        .into_iter()
        .for_each(|pair| push_two_digits(out, pair));
    out.push_str(era);
}

fn push_two_digits(out: &mut String, number: i64) {
    let number = u8::try_from(number).unwrap_or(0);
    out.extend([number / 10, number % 10].map(|digit| char::from(b'0' + digit)));
}

/// The year, month and day of a day since 1970, by Howard Hinnant's `civil_from_days`.
fn civil_date(days: i64) -> (i64, i64, i64) {
    let (era, day_of_era) = ((days + 719_468).div_euclid(146_097), (days + 719_468).rem_euclid(146_097));
    let year_of_era = (day_of_era - day_of_era / 1460 + day_of_era / 36_524 - day_of_era / 146_096) / 365;
    let day_of_year = day_of_era - (365 * year_of_era + year_of_era / 4 - year_of_era / 100);
    let month_from_march = (5 * day_of_year + 2) / 153;
    let month = (month_from_march + 2) % 12 + 1;
    (
        era * 400 + year_of_era + i64::from(month <= 2),
        month,
        day_of_year - (153 * month_from_march + 2) / 5 + 1,
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn field(value: &Value, precision: Precision, target: Target) -> Result<String, &'static str> {
        let mut out = String::new();
        push_value(&mut out, value, precision, target).map(|()| out)
    }

    #[test]
    fn text_cannot_end_its_field_or_row() {
        let text = Value::Text("a\tb\r\n\\.\n\\N".into());
        assert_eq!(field(&text, Precision::Ms, Target::Other).unwrap(), r"a\tb\r\n\\.\n\\N");
    }

    #[test]
    fn only_bytea_takes_nul_and_invalid_utf8() {
        for (value, hex) in [(Value::Text("a\0".into()), r"\\x6100"), (Value::Bytes(vec![0xff]), r"\\xff")] {
            assert!(field(&value, Precision::Ms, Target::Other).is_err());
            assert_eq!(field(&value, Precision::Ms, Target::Bytea).unwrap(), hex);
        }
    }

    #[test]
    fn timestamps_are_utc_in_every_era() {
        for (ticks, precision, expected) in [
            (1_709_210_096_789, Precision::Ms, "2024-02-29 12:34:56.789000+00"),
            (-1, Precision::Ns, "1969-12-31 23:59:59.999999+00"),
            (i64::MAX, Precision::Ns, "2262-04-11 23:47:16.854775+00"),
            (-62_135_596_800_000_001, Precision::Us, "0001-12-31 23:59:59.999999+00 BC"),
            (i64::MIN, Precision::Ms, "292275056-05-16 16:47:04.192000+00 BC"),
        ] {
            assert_eq!(field(&Value::Timestamp(ticks), precision, Target::Other).unwrap(), expected);
            assert_eq!(
                field(&Value::Timestamp(ticks), precision, Target::Number).unwrap(),
                ticks.to_string()
            );
        }
    }
}
