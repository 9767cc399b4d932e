//! The parts of a decoded point. They borrow from the request wherever it has no escapes.

use std::borrow::Cow;

use model::Error;

use crate::names::POINT_VALUE;
use crate::rejected::RejectedValue;
use crate::value::Scalar;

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
    /// The only field of a protocol that has one value for each point.
    #[must_use]
    pub const fn single(value: Scalar<'a>, offset: usize) -> Self {
        Self { name: Cow::Borrowed(POINT_VALUE), value, offset }
    }

    /// Rejects the point because of this field or tag.
    #[cold]
    pub(super) fn reject(&self, error: Error) -> PointError {
        PointError::of_value(RejectedValue::of_scalar(&self.name, &self.value, error), self.offset)
    }
}

/// Why a point is rejected, or one of its values is not stored as it was sent. Line and column are computed only for the few
/// errors that are reported.
#[derive(Clone, Debug)]
pub struct PointError(Box<Details>);

#[derive(Clone, Debug)]
struct Details {
    value: RejectedValue,
    table: String,
    offset: usize,
}

impl PointError {
    /// An error at a byte offset of the request.
    #[cold]
    #[must_use]
    pub fn new(error: Error, offset: usize) -> Self {
        Self::of_value(RejectedValue::new("", &[], error), offset)
    }

    pub(super) fn of_value(value: RejectedValue, offset: usize) -> Self {
        Self(Box::new(Details { value, table: String::new(), offset }))
    }

    pub(super) fn in_table(mut self, table: &str) -> Self {
        table.clone_into(&mut self.0.table);
        self
    }

    /// The value and the reason. Key and value are empty if the cause is no single field or tag.
    #[must_use]
    pub fn value(&self) -> &RejectedValue {
        &self.0.value
    }

    /// The super table. It is empty if the point was not read that far.
    #[must_use]
    pub fn table(&self) -> &str {
        &self.0.table
    }

    /// The byte offset in the request.
    #[must_use]
    pub fn offset(&self) -> usize {
        self.0.offset
    }

    pub(super) fn into_reason(self) -> Error {
        self.0.value.reason
    }

    /// An estimate of the memory that it holds.
    pub(super) fn bytes(&self) -> usize {
        let Details { value: RejectedValue { key, value, reason }, table, .. } = &*self.0;
        size_of::<Details>()
            + key.len()
            + value.len()
            + reason.message().len()
            + reason.help().len()
            + table.len()
    }
}

/// The result of a step that can reject one point.
pub type PointResult<T> = Result<T, PointError>;
