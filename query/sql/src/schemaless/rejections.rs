//! The rejected points of a request.

use model::Error;

use super::point::PointError;

const ERRORS_MAX: usize = 10;

/// Counts rejected points and keeps the errors of the first ten.
#[derive(Debug, Default)]
pub struct Rejections {
    count: u64,
    first: Vec<PointError>,
}

impl Rejections {
    /// The number of rejected points.
    #[must_use]
    pub const fn count(&self) -> u64 {
        self.count
    }

    pub(super) fn push(&mut self, error: PointError) {
        self.count += 1;
        self.keep(error);
    }

    /// Adds those of another chunk.
    pub fn merge(&mut self, other: Self) {
        self.count += other.count;
        other.first.into_iter().for_each(|error| self.keep(error));
    }

    fn keep(&mut self, error: PointError) {
        let index = self.first.partition_point(|kept| kept.offset <= error.offset);
        self.first.insert(index, error);
        self.first.truncate(ERRORS_MAX);
    }

    /// The first errors and their byte offsets, in request order.
    pub fn into_errors(self) -> impl Iterator<Item = (Error, usize)> {
        self.first.into_iter().map(|rejected| (*rejected.error, rejected.offset))
    }
}
