//! The parts of a decoded point. They borrow from the request wherever it has no escapes.

use std::borrow::Cow;

use model::{DataType, Error, Value};

/// The cell of a NULL in a DOUBLE column: a signaling NaN, which no arithmetic produces.
pub(super) const NULL_DOUBLE: u64 = 0x7ff0_0000_0000_0002;

/// A field or tag.
#[derive(Clone, Debug)]
pub struct Field<'a> {
    /// The name, unescaped.
    pub name: Cow<'a, str>,
    /// The value.
    pub value: Scalar<'a>,
    /// The byte offset in the request that errors refer to.
    pub offset: usize,
}

impl<'a> Field<'a> {
    /// The column of protocols that have one value for each point.
    pub const VALUE: &'static str = "_value";

    /// The only field of such a point.
    #[must_use]
    pub const fn single(value: Scalar<'a>, offset: usize) -> Self {
        Self { name: Cow::Borrowed(Self::VALUE), value, offset }
    }
}

/// A typed value. The length of a variable-length type is that of the value.
#[derive(Clone, Debug)]
pub struct Scalar<'a> {
    pub(super) data_type: DataType,
    pub(super) data: Data<'a>,
}

#[derive(Clone, Debug)]
pub(super) enum Data<'a> {
    /// The bits of a fixed-width value, extended to 64.
    Bits(u64),
    Text(Cow<'a, str>),
    Bytes(Box<[u8]>),
}

impl<'a> Scalar<'a> {
    /// A NULL of type DOUBLE.
    pub const NULL_DOUBLE: Self = Self::bits(DataType::Double, NULL_DOUBLE);

    /// A DOUBLE.
    #[must_use]
    pub const fn double(value: f64) -> Self {
        Self::bits(DataType::Double, value.to_bits())
    }

    /// An NCHAR.
    #[must_use]
    pub fn nchar(text: Cow<'a, str>) -> Self {
        Self { data_type: DataType::NChar(length(text.chars().count())), data: Data::Text(text) }
    }

    pub(super) fn varchar(text: Cow<'a, str>) -> Self {
        Self { data_type: DataType::Varchar(length(text.len())), data: Data::Text(text) }
    }

    pub(super) fn binary(data_type: fn(u16) -> DataType, bytes: Vec<u8>) -> Self {
        Self { data_type: data_type(length(bytes.len())), data: Data::Bytes(bytes.into()) }
    }

    pub(super) const fn bits(data_type: DataType, bits: u64) -> Self {
        Self { data_type, data: Data::Bits(bits) }
    }

    /// The value as table names use it.
    pub(super) fn text(&self) -> Cow<'_, str> {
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

    pub(super) fn to_value(&self) -> Value {
        use DataType::{BigInt, Bool, Double, Float, Int, SmallInt, TinyInt};
        match (&self.data, self.data_type) {
            (Data::Text(text), _) => Value::Text(text.to_string()),
            (Data::Bytes(bytes), _) => Value::Bytes(bytes.to_vec()),
            (&Data::Bits(bits), Bool) => Value::Bool(bits != 0),
            (&Data::Bits(bits), Float) => Value::Float(f32::from_bits(bits.try_into().unwrap_or_default())),
            (&Data::Bits(bits), Double) => Value::Double(f64::from_bits(bits)),
            (&Data::Bits(bits), TinyInt | SmallInt | Int | BigInt) => Value::Int(bits.cast_signed()),
            (&Data::Bits(bits), _) => Value::UInt(bits),
        }
    }
}

/// Saturates at a length that no column accepts.
fn length(length: usize) -> u16 {
    u16::try_from(length).unwrap_or(u16::MAX)
}

/// Why a point is rejected. Line and column are computed only for the few errors that are reported.
#[derive(Clone, Debug)]
pub struct PointError {
    pub(super) error: Box<Error>,
    pub(super) offset: usize,
}

impl PointError {
    /// An error at a byte offset of the request.
    #[cold]
    #[must_use]
    pub fn new(error: Error, offset: usize) -> Self {
        Self { error: Box::new(error), offset }
    }
}

/// The result of a step that can reject one point.
pub type PointResult<T> = Result<T, PointError>;
