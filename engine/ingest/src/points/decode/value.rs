//! Field values, with TDengine's type prefixes and suffixes.

use model::{Code, DOUBLE_INTEGER_MAX, DataType, Error};

use super::names::unescape;
use super::reader::{Reader, closing_quote, ends_value, malformed};
use crate::points::point::{PointError, PointResult};
use crate::value::Scalar;
use sql::literal::{Misfit, Raw, parse_binary, range_of};

const SUFFIXES: [(&str, DataType); 13] = [
    ("", DataType::Double),
    ("i", DataType::BigInt),
    ("u", DataType::UBigInt),
    ("f64", DataType::Double),
    ("f32", DataType::Float),
    ("i64", DataType::BigInt),
    ("i32", DataType::Int),
    ("i16", DataType::SmallInt),
    ("i8", DataType::TinyInt),
    ("u64", DataType::UBigInt),
    ("u32", DataType::UInt),
    ("u16", DataType::USmallInt),
    ("u8", DataType::UTinyInt),
];

impl<'a> Reader<'a> {
    pub fn value(&mut self) -> PointResult<Scalar<'a>> {
        let mut value = Scalar::NULL_DOUBLE;
        self.value_into(&mut value)?;
        Ok(value)
    }

    /// Replaces `value`. Moving a returned one takes longer than reading a short number.
    #[inline(always)]
    pub fn value_into(&mut self, value: &mut Scalar<'a>) -> PointResult<()> {
        let rest = self.rest();
        if let Some((data_type, bits, length)) = common_number(rest) {
            self.at += length;
            value.set_bits(data_type, bits, &rest[..length]);
        } else {
            *value = self.other_value()?;
        }
        Ok(())
    }

    #[inline(never)]
    fn other_value(&mut self) -> PointResult<Scalar<'a>> {
        let rest = self.rest();
        match rest {
            [b'"', ..] => self.string(None),
            [prefix @ (b'L' | b'l' | b'B' | b'b' | b'G' | b'g'), b'"', ..] => {
                self.string(Some(prefix.to_ascii_uppercase()))
            }
            _ => {
                let start = self.at;
                Ok(self.unquoted()?.spelled(&rest[..self.at - start]))
            }
        }
    }

    fn unquoted(&mut self) -> PointResult<Scalar<'a>> {
        let start = self.at;
        self.at += self.rest().iter().take_while(|byte| !ends_value(Some(byte))).count();
        let text = match self.since(start)? {
            "t" | "T" | "true" | "True" | "TRUE" => return Ok(Scalar::bits(DataType::Bool, 1)),
            "f" | "F" | "false" | "False" | "FALSE" => return Ok(Scalar::bits(DataType::Bool, 0)),
            text => text,
        };
        let invalid = || malformed(format_args!("{text:?} is not a valid field value"), start);
        let (digits, suffix) =
            text.split_at(text.rfind(['i', 'I', 'u', 'U', 'f', 'F']).unwrap_or(text.len()));
        let data_type = suffix_type(suffix).ok_or_else(invalid)?;
        let value = if data_type.is_integer() {
            integer(data_type, digits.parse().map_err(|_| invalid())?)
        } else {
            float(data_type, digits.parse().ok().filter(|value: &f64| value.is_finite()).ok_or_else(invalid)?)
        };
        value.ok_or_else(|| {
            let error = Error::text(Code::InsertSyntax, format!("{text} is out of range for {data_type}"));
            PointError::new(
                error.hint(format!(
                    "{}; use the suffix of a type that holds it, or none for a DOUBLE",
                    range_of(data_type)
                )),
                start,
            )
        })
    }

    fn string(&mut self, prefix: Option<u8>) -> PointResult<Scalar<'a>> {
        let (start, open) = (self.at, self.at + usize::from(prefix.is_some()));
        self.at = closing_quote(self.text, open).unwrap_or(self.text.len());
        let text = self.since(open + 1);
        if !self.take(b'"') || !ends_value(self.rest().first()) {
            return Err(self.unclosed_string(open));
        }
        let text = unescape(text?, b"\"\\");
        let value = match prefix {
            None => Ok(Scalar::varchar(text)),
            Some(b'L') => Ok(Scalar::nchar(text)),
            Some(b'B') => varbinary(&text),
            Some(_) => binary(DataType::Geometry, Raw::Quoted(&text)),
        };
        value.map_err(|misfit| match misfit {
            Misfit::Hex => PointError::new(Error::of(Code::InvalidVarbinary), start),
            Misfit::Geometry => malformed("the geometry is not valid well-known text", start),
            _ => malformed(misfit.reason(), start),
        })
    }

    /// A quote on a later line probably opens another point's string, so the error stays on the first line.
    fn unclosed_string(&mut self, open: usize) -> PointError {
        if let Some(line_end) = memchr::memchr2(b'\n', b'\r', &self.text[open..self.at]) {
            self.at = open + line_end;
        }
        if self.at_line_end() {
            malformed("closing quote is missing", open)
        } else {
            malformed(
                "unexpected text after the closing quote: write \\\" for a quote within a string",
                self.at,
            )
        }
    }
}

/// Reads `12i` or `1.5` in one pass, and returns its type, bits and length.
#[inline(always)]
fn common_number(text: &[u8]) -> Option<(DataType, u64, usize)> {
    let (integer, length) = leading_integer(text)?;
    let (data_type, bits, length) = if text.get(length) == Some(&b'i') {
        (DataType::BigInt, integer.cast_unsigned(), length + 1)
    } else {
        let (value, length) = lexical_core::parse_partial::<f64>(text).ok()?;
        (DataType::Double, value.is_finite().then_some(value.to_bits())?, length)
    };
    ends_value(text.get(length)).then_some((data_type, bits, length))
}

/// The value and length of an optional minus and up to 19 digits, which cannot overflow a `u64`.
#[inline(always)]
pub(super) fn leading_integer(text: &[u8]) -> Option<(i64, usize)> {
    let sign = usize::from(text.first() == Some(&b'-'));
    let digits = text[sign..].iter().take(19).take_while(|byte| byte.is_ascii_digit());
    let (value, count) =
        digits.fold((0_u64, 0), |(value, count), digit| (value * 10 + u64::from(digit - b'0'), count + 1));
    let value = i64::try_from(value).ok().filter(|_| count > 0)?;
    Some((if sign == 0 { value } else { -value }, sign + count))
}

pub(super) fn suffix_type(suffix: &str) -> Option<DataType> {
    SUFFIXES.iter().find(|(known, _)| known.eq_ignore_ascii_case(suffix)).map(|(_, data_type)| *data_type)
}

/// A value of an integer type, if it is in range.
pub(super) fn integer(data_type: DataType, value: i128) -> Option<Scalar<'static>> {
    let span = 1_i128 << (8 * data_type.length());
    let is_signed =
        matches!(data_type, DataType::TinyInt | DataType::SmallInt | DataType::Int | DataType::BigInt);
    let range = if is_signed { -span / 2..span / 2 } else { 0..span };
    #[expect(clippy::cast_possible_truncation, reason = "the value fits in 64 bits")]
    range.contains(&value).then(|| Scalar::bits(data_type, value as u64))
}

/// OpenTSDB's numbers have no type, and are DOUBLE. This is the exception: an integer of 64 bits beyond 2^53.
pub(super) fn large_integer(token: &str) -> Option<Scalar<'_>> {
    let value = token
        .parse::<i128>()
        .ok()
        .filter(|value| value.unsigned_abs() > u128::from(DOUBLE_INTEGER_MAX.unsigned_abs()))?;
    let scalar = integer(DataType::BigInt, value).or_else(|| integer(DataType::UBigInt, value))?;
    Some(scalar.spelled(token.as_bytes()))
}

/// A FLOAT or DOUBLE, if it is in range.
#[inline]
pub(super) fn float(data_type: DataType, value: f64) -> Option<Scalar<'static>> {
    if data_type == DataType::Double {
        return value.is_finite().then(|| Scalar::double(value));
    }
    #[expect(
        clippy::cast_possible_truncation,
        reason = "rounding is intended, and overflow is checked below"
    )]
    let value = value as f32;
    value.is_finite().then(|| Scalar::bits(data_type, value.to_bits().into()))
}

/// Hexadecimal digits after `\x`, or else the bytes of the text.
pub(super) fn varbinary(text: &str) -> Result<Scalar<'static>, Misfit> {
    let hex = text.strip_prefix('\\').filter(|rest| rest.starts_with('x'));
    binary(DataType::Varbinary, hex.map_or(Raw::Quoted(text), Raw::Hex))
}

fn binary(data_type: fn(u16) -> DataType, raw: Raw<'_>) -> Result<Scalar<'static>, Misfit> {
    parse_binary(data_type(u16::MAX), raw).map(|bytes| Scalar::binary(data_type, bytes))
}
