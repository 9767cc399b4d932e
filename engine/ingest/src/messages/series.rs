//! Decoded values before they have a column.

use std::borrow::Cow;

use crate::Datum;

/// What one message holds for one child table.
pub struct Series<'a> {
    /// The table's name.
    pub table: Cow<'a, str>,
    /// Its tags.
    pub tags: Vec<Field<'a>>,
    /// Its rows.
    pub points: Vec<Point<'a>>,
}

/// One row.
#[derive(Default)]
pub struct Point<'a> {
    /// A field may hold the timestamp instead.
    pub time: Option<Datum<'a>>,
    /// Its time if neither holds one. With `None`, the server assigns one.
    pub default_ns: Option<i64>,
    /// Whether a field `ts` that cannot be the timestamp is stored as a value, as ThingsBoard does. If not, it is rejected.
    pub may_store_ts: bool,
    /// Its values.
    pub fields: Vec<Field<'a>>,
}

/// A key and its value.
pub type Field<'a> = (Cow<'a, str>, Datum<'a>);
