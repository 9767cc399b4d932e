//! Reads the postcard encoding of a [`model::Value`] without copying it.

use serde::Deserialize;

/// Has the variants of [`model::Value`], in the same order.
#[derive(Deserialize)]
#[expect(dead_code, reason = "numbers are read only to find where they end")]
pub(crate) enum ValueRef<'a> {
    Null,
    Bool(bool),
    Int(i64),
    UInt(u64),
    Float(f32),
    Double(f64),
    Timestamp(i64),
    /// Not checked to be UTF-8.
    Text(&'a [u8]),
    Bytes(&'a [u8]),
}
