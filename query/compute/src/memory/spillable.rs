//! Memory of operators that can release it, by spilling to disk or by emitting early.

use std::sync::Arc;

use super::Budget;

/// A partial aggregation may take the working memory divided by this. Its groups wait in queues once it has emitted them.
const PARTIAL_PART: usize = 16;

/// Bytes that an operator holds and can release. They never make another holder fail. Dropped, it returns them.
#[derive(Debug)]
pub(crate) struct Spillable {
    /// `None` if memory is unlimited.
    budget: Option<Arc<Budget>>,
    bytes: usize,
}

impl Spillable {
    pub(super) const fn new(budget: Option<Arc<Budget>>) -> Self {
        Self { budget, bytes: 0 }
    }

    /// Records that the operator holds `bytes`. Returns false if it must release them.
    pub(crate) fn resize(&mut self, bytes: usize) -> bool {
        let before = std::mem::replace(&mut self.bytes, bytes);
        self.budget.as_ref().is_none_or(|budget| budget.resize_spillable(before, bytes))
    }

    /// As [`Self::resize`], with the lower limit of a partial aggregation.
    pub(crate) fn fits_partial(&mut self, bytes: usize) -> bool {
        self.resize(bytes)
            && self.budget.as_ref().is_none_or(|budget| bytes <= budget.working_bytes() / PARTIAL_PART)
    }
}

impl Drop for Spillable {
    fn drop(&mut self) {
        if self.bytes > 0 {
            self.resize(0);
        }
    }
}
