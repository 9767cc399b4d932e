//! The rejected points of a chunk or request.

use model::{Code, Error};

use super::point::PointError;

/// Counts rejected points. A chunk keeps all their errors, and a request the first ones.
#[derive(Debug, Default)]
pub struct Rejections {
    count: u64,
    errors: Vec<PointError>,
}

impl Rejections {
    /// The number of rejected points.
    #[must_use]
    pub const fn count(&self) -> u64 {
        self.count
    }

    /// The errors that are kept.
    #[must_use]
    pub fn errors(&self) -> &[PointError] {
        &self.errors
    }

    pub(super) fn push(&mut self, error: PointError) {
        self.count += 1;
        self.errors.push(error);
    }

    /// Adds those of another chunk, and keeps the first `errors_max` errors.
    pub fn merge(&mut self, other: Self, errors_max: usize) {
        self.count += other.count;
        self.errors.extend(other.errors);
        self.errors.sort_by_key(PointError::offset);
        self.errors.truncate(errors_max);
    }

    /// Takes over the errors of an `earlier` pass over the same points for new fields with two types. Those have a code of
    /// their own, which a pass cannot give once the column exists.
    pub fn keep_type_conflicts(&mut self, earlier: Self) {
        for conflict in
            earlier.errors.into_iter().filter(|error| error.value().reason.code() == Code::LineType)
        {
            if let Ok(index) = self.errors.binary_search_by_key(&conflict.offset(), PointError::offset) {
                self.errors[index] = conflict;
            }
        }
    }

    /// The errors and their byte offsets.
    pub fn into_errors(self) -> impl Iterator<Item = (Error, usize)> {
        self.errors.into_iter().map(|error| {
            let offset = error.offset();
            (error.into_reason(), offset)
        })
    }
}
