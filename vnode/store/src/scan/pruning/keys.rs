//! Converts values to the keys that statistics are compared with, and keys to ranks in a sort order.

use std::borrow::Cow;
use std::cmp::Reverse;

use arrow_schema::SortOptions;
use datafusion::common::ScalarValue;

use crate::format::page_statistics::{Key, Page};

/// `None` for NULL and for types that no column has.
pub(super) fn key_of(value: &ScalarValue) -> Option<Key<'_>> {
    use ScalarValue as V;
    Some(match value {
        V::Boolean(value) => Key::Integer((*value)?.into()),
        V::Int8(value) => Key::Integer((*value)?.into()),
        V::Int16(value) => Key::Integer((*value)?.into()),
        V::Int32(value) => Key::Integer((*value)?.into()),
        V::UInt8(value) => Key::Integer((*value)?.into()),
        V::UInt16(value) => Key::Integer((*value)?.into()),
        V::UInt32(value) => Key::Integer((*value)?.into()),
        V::UInt64(value) => Key::Integer((*value)?.into()),
        V::Int64(value)
        | V::TimestampMillisecond(value, _)
        | V::TimestampMicrosecond(value, _)
        | V::TimestampNanosecond(value, _) => Key::Integer((*value)?.into()),
        V::Decimal128(value, ..) => Key::Integer((*value)?),
        V::Float32(value) => Key::float((*value)?.into()),
        V::Float64(value) => Key::float((*value)?),
        V::Utf8(text) | V::Utf8View(text) | V::LargeUtf8(text) => {
            Key::Bytes(Cow::Borrowed(text.as_ref()?.as_bytes()))
        }
        V::Binary(bytes) => Key::Bytes(Cow::Borrowed(bytes.as_ref()?)),
        V::Dictionary(_, value) => key_of(value)?,
        _ => return None,
    })
}

/// A sort key's place in one sort order. A greater rank comes earlier.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Rank {
    NullLast,
    Ascending(Reverse<Key<'static>>),
    Descending(Key<'static>),
    NullFirst,
}

impl Rank {
    /// `None` is NULL.
    pub(super) fn of(key: Option<Key<'_>>, order: SortOptions) -> Self {
        match key {
            None if order.nulls_first => Self::NullFirst,
            None => Self::NullLast,
            Some(key) if order.descending => Self::Descending(key.into_owned()),
            Some(key) => Self::Ascending(Reverse(key.into_owned())),
        }
    }

    /// `None` if the value's type has no [`Key`].
    pub(super) fn of_value(value: &ScalarValue, order: SortOptions) -> Option<Self> {
        let key = key_of(value);
        (key.is_some() || value.is_null()).then(|| Self::of(key, order))
    }

    /// No row of the page has a greater rank.
    pub(super) fn best_of(page: Page<'_>, order: SortOptions) -> Self {
        let bounds = page.bounds.filter(|_| !order.nulls_first || page.nulls_max == 0);
        Self::of(bounds.map(|(min, max)| if order.descending { max } else { min }), order)
    }
}
