//! Converts an IPC schema, accepting only the types that a column can store.

use arrow::datatypes::{DataType, Field, TimeUnit};
use arrow::ipc;
use model::{Code, Error, Result};
use query::binding::PARAMETERS_MAX;

use crate::call::malformed;
use crate::schema::TAG_KEY;

pub(super) struct Column {
    name: String,
    is_tag: bool,
    pub values: DataType,
    /// The dictionary's id and key type.
    pub dictionary: Option<(i64, DataType)>,
}

impl Column {
    pub fn field(&self) -> Field {
        let data_type = match self.dictionary {
            Some(_) => DataType::Dictionary(Box::new(DataType::Int32), Box::new(self.values.clone())),
            None => self.values.clone(),
        };
        let metadata = self.is_tag.then(|| (TAG_KEY.to_owned(), "true".to_owned()));
        Field::new(&self.name, data_type, true).with_metadata(metadata.into_iter().collect())
    }

    /// The type of its array in a record batch message.
    pub fn wire_type(&self) -> &DataType {
        self.dictionary.as_ref().map_or(&self.values, |(_, keys)| keys)
    }
}

pub(super) fn columns(schema: ipc::Schema<'_>) -> Result<Vec<Column>> {
    if !schema.endianness().equals_to_target_endianness() {
        return Err(malformed("the byte order differs from the server's"));
    }
    if schema.fields().is_some_and(|fields| fields.len() > PARAMETERS_MAX) {
        return Err(Error::with(Code::TooManyColumns, format!("columns_max={PARAMETERS_MAX}")));
    }
    schema.fields().into_iter().flatten().map(column).collect()
}

fn column(field: ipc::Field<'_>) -> Result<Column> {
    let name = field.name().unwrap_or_default();
    // Fields can share one name in a message, but not after decoding.
    if name.len() > model::limits::NAME_BYTES_MAX {
        return Err(Error::with(Code::InvalidIdentifier, name).hint("shorten the column's name"));
    }
    let unsupported = || {
        Error::with(Code::WrongValueType, format!("column {name} has the Arrow type {:?}", field.type_type()))
            .hint("cast it to a boolean, number, decimal128, timestamp, string or binary type")
    };
    let dictionary = field.dictionary().map(|encoding| {
        let keys = encoding.indexType().map_or(Some(DataType::Int32), integer);
        keys.map(|keys| (encoding.id(), keys)).ok_or_else(unsupported)
    });
    let mut metadata = field.custom_metadata().into_iter().flatten();
    Ok(Column {
        name: name.to_owned(),
        is_tag: metadata.any(|entry| (entry.key(), entry.value()) == (Some(TAG_KEY), Some("true"))),
        values: data_type(field).ok_or_else(unsupported)?,
        dictionary: dictionary.transpose()?,
    })
}

fn data_type(field: ipc::Field<'_>) -> Option<DataType> {
    Some(match field.type_type() {
        ipc::Type::Null => DataType::Null,
        ipc::Type::Bool => DataType::Boolean,
        ipc::Type::Int => integer(field.type_as_int()?)?,
        ipc::Type::FloatingPoint => match field.type_as_floating_point()?.precision() {
            ipc::Precision::HALF => DataType::Float16,
            ipc::Precision::SINGLE => DataType::Float32,
            ipc::Precision::DOUBLE => DataType::Float64,
            _ => return None,
        },
        ipc::Type::Decimal => decimal(field.type_as_decimal()?)?,
        ipc::Type::Date => match field.type_as_date()?.unit() {
            ipc::DateUnit::DAY => DataType::Date32,
            ipc::DateUnit::MILLISECOND => DataType::Date64,
            _ => return None,
        },
        // The zone only affects how an instant is displayed.
        ipc::Type::Timestamp => DataType::Timestamp(time_unit(field.type_as_timestamp()?.unit())?, None),
        ipc::Type::Utf8 => DataType::Utf8,
        ipc::Type::LargeUtf8 => DataType::LargeUtf8,
        ipc::Type::Utf8View => DataType::Utf8View,
        ipc::Type::Binary => DataType::Binary,
        ipc::Type::LargeBinary => DataType::LargeBinary,
        ipc::Type::BinaryView => DataType::BinaryView,
        ipc::Type::FixedSizeBinary => match field.type_as_fixed_size_binary()?.byteWidth() {
            width @ 1..=0xFFFF => DataType::FixedSizeBinary(width),
            _ => return None,
        },
        _ => return None,
    })
}

fn integer(int: ipc::Int<'_>) -> Option<DataType> {
    let (signed, unsigned) = match int.bitWidth() {
        8 => (DataType::Int8, DataType::UInt8),
        16 => (DataType::Int16, DataType::UInt16),
        32 => (DataType::Int32, DataType::UInt32),
        64 => (DataType::Int64, DataType::UInt64),
        _ => return None,
    };
    Some(if int.is_signed() { signed } else { unsigned })
}

fn decimal(decimal: ipc::Decimal<'_>) -> Option<DataType> {
    let scale = decimal.scale().try_into().ok().filter(|scale| (-38..=38).contains(scale))?;
    match (decimal.bitWidth(), decimal.precision().try_into().ok()?) {
        (32, precision @ 1..=9) => Some(DataType::Decimal32(precision, scale)),
        (64, precision @ 1..=18) => Some(DataType::Decimal64(precision, scale)),
        (128, precision @ 1..=38) => Some(DataType::Decimal128(precision, scale)),
        _ => None,
    }
}

fn time_unit(unit: ipc::TimeUnit) -> Option<TimeUnit> {
    match unit {
        ipc::TimeUnit::SECOND => Some(TimeUnit::Second),
        ipc::TimeUnit::MILLISECOND => Some(TimeUnit::Millisecond),
        ipc::TimeUnit::MICROSECOND => Some(TimeUnit::Microsecond),
        ipc::TimeUnit::NANOSECOND => Some(TimeUnit::Nanosecond),
        _ => None,
    }
}
