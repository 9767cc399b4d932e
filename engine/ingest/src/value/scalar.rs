//! The values of formats that give each one a type: line protocol, OpenTSDB and Prometheus.

use std::borrow::Cow;

use model::{DOUBLE_INTEGER_MAX, DataType, Value};

use super::marker::is_missing_marker;

/// A typed value. The length of a variable-length type is that of the value.
#[derive(Clone, Debug)]
pub struct Scalar<'a> {
    pub(crate) data_type: DataType,
    pub(crate) data: Data<'a>,
}

#[derive(Clone, Debug)]
pub(crate) enum Data<'a> {
    Null,
    /// The bits of a fixed-width value, extended to 64, and the token that it was read from, if any.
    Bits(u64, &'a [u8]),
    Text(Cow<'a, str>),
    Bytes(Box<[u8]>),
}

impl<'a> Scalar<'a> {
    /// A NULL that gets a DOUBLE column if it has none.
    pub const NULL_DOUBLE: Self = Self { data_type: DataType::Double, data: Data::Null };

    /// A DOUBLE.
    #[must_use]
    pub const fn double(value: f64) -> Self {
        Self::bits(DataType::Double, value.to_bits())
    }

    /// A BIGINT.
    #[must_use]
    pub const fn bigint(value: i64) -> Self {
        Self::bits(DataType::BigInt, value.cast_unsigned())
    }

    /// A BIGINT UNSIGNED.
    #[must_use]
    pub const fn ubigint(value: u64) -> Self {
        Self::bits(DataType::UBigInt, value)
    }

    /// A BOOL.
    #[must_use]
    pub fn boolean(value: bool) -> Self {
        Self::bits(DataType::Bool, value.into())
    }

    /// An NCHAR.
    #[must_use]
    pub fn nchar(text: Cow<'a, str>) -> Self {
        Self { data_type: DataType::NChar(length(text.chars().count())), data: Data::Text(text) }
    }

    /// A VARCHAR.
    #[must_use]
    pub fn varchar(text: Cow<'a, str>) -> Self {
        Self { data_type: DataType::Varchar(length(text.len())), data: Data::Text(text) }
    }

    pub(crate) fn binary(data_type: fn(u16) -> DataType, bytes: Vec<u8>) -> Self {
        Self { data_type: data_type(length(bytes.len())), data: Data::Bytes(bytes.into()) }
    }

    pub(crate) const fn bits(data_type: DataType, bits: u64) -> Self {
        Self { data_type, data: Data::Bits(bits, &[]) }
    }

    /// Makes it a fixed-width value that was read from `token`.
    #[inline]
    pub(crate) fn set_bits(&mut self, data_type: DataType, bits: u64, token: &'a [u8]) {
        self.data_type = data_type;
        match &mut self.data {
            // Needs no drop, and so no copy through the stack.
            Data::Bits(old_bits, spelling) => (*old_bits, *spelling) = (bits, token),
            data => *data = Data::Bits(bits, token),
        }
    }

    /// Adds the token of a number or bool, with its type suffix.
    #[inline]
    pub(crate) fn spelled(mut self, token: &'a [u8]) -> Self {
        if let Data::Bits(_, spelling) = &mut self.data {
            *spelling = token;
        }
        self
    }

    /// The value as table names use it.
    pub(crate) fn text(&self) -> Cow<'_, str> {
        match &self.data {
            Data::Text(text) => Cow::Borrowed(text),
            // `Value` rounds floats for display, which would merge series.
            _ => Cow::Owned(match self.to_value() {
                Value::Float(value) => value.to_string(),
                Value::Double(value) => value.to_string(),
                value => value.to_string(),
            }),
        }
    }

    /// The value as it was written, without quotes or a type suffix.
    pub(crate) fn spelling(&self) -> Cow<'a, str> {
        let token = match &self.data {
            Data::Text(text) => return text.clone(),
            Data::Bits(_, token) => str::from_utf8(token).unwrap_or_default(),
            Data::Null | Data::Bytes(_) => "",
        };
        let is_suffix = |c: char| self.data_type != DataType::Bool && "iufIUF".contains(c);
        match token.split(is_suffix).next().unwrap_or_default() {
            "" => Cow::Owned(self.text().into_owned()),
            spelling => Cow::Borrowed(spelling),
        }
    }

    pub(crate) fn to_value(&self) -> Value {
        use DataType::{BigInt, Bool, Double, Float, Int, SmallInt, TinyInt};
        match (&self.data, self.data_type) {
            (Data::Null, _) => Value::Null,
            (Data::Text(text), _) => Value::Text(text.to_string()),
            (Data::Bytes(bytes), _) => Value::Bytes(bytes.to_vec()),
            (&Data::Bits(bits, _), Bool) => Value::Bool(bits != 0),
            (&Data::Bits(bits, _), Float) => {
                Value::Float(f32::from_bits(bits.try_into().unwrap_or_default()))
            }
            (&Data::Bits(bits, _), Double) => Value::Double(f64::from_bits(bits)),
            (&Data::Bits(bits, _), TinyInt | SmallInt | Int | BigInt) => Value::Int(bits.cast_signed()),
            (&Data::Bits(bits, _), _) => Value::UInt(bits),
        }
    }

    /// Whether it is text that stands in for a reading.
    pub(crate) fn is_missing_marker(&self) -> bool {
        matches!(&self.data, Data::Text(text) if is_missing_marker(text))
    }

    /// Whether it is an integer beyond 2^53.
    #[inline]
    pub(crate) const fn is_large_integer(&self) -> bool {
        let max = DOUBLE_INTEGER_MAX.unsigned_abs();
        match (&self.data, self.data_type) {
            (Data::Bits(bits, _), DataType::BigInt) => bits.cast_signed().unsigned_abs() > max,
            (Data::Bits(bits, _), DataType::UBigInt) => *bits > max,
            _ => false,
        }
    }

    /// The bytes that it counts towards the limit of a row.
    #[inline]
    pub(crate) fn held_bytes(&self) -> usize {
        match &self.data {
            Data::Null => 0,
            Data::Bits(..) => self.data_type.length().into(),
            Data::Text(text) => text.len(),
            Data::Bytes(bytes) => bytes.len(),
        }
    }
}

/// Saturates at a length that no column accepts.
fn length(length: usize) -> u16 {
    u16::try_from(length).unwrap_or(u16::MAX)
}
