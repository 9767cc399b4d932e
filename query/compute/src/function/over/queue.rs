//! The aggregate of a queue, in constant amortized time for each item.

/// A queue of two stacks. Nothing is subtracted, so a large value or a NaN has no effect once it has left.
///
/// `merge` must be associative, with the default of `T` as its identity.
#[derive(Debug, Default)]
pub(crate) struct AggregateQueue<T> {
    newer: Vec<T>,
    newer_total: T,
    /// Running totals of the older items, from the newest to the oldest.
    older: Vec<T>,
}

impl<T: Copy + Default> AggregateQueue<T> {
    pub(crate) fn len(&self) -> usize {
        self.newer.len() + self.older.len()
    }

    pub(crate) fn push(&mut self, item: T, merge: impl Fn(T, T) -> T) {
        self.newer.push(item);
        self.add(item, merge);
    }

    /// Adds `item` to the total without storing it. Only for a queue that is never popped.
    pub(crate) fn add(&mut self, item: T, merge: impl Fn(T, T) -> T) {
        self.newer_total = merge(self.newer_total, item);
    }

    /// Removes the oldest item.
    pub(crate) fn pop(&mut self, merge: impl Fn(T, T) -> T) {
        if self.older.is_empty() {
            let mut total = T::default();
            self.older.extend(self.newer.drain(..).rev().map(|item| {
                total = merge(item, total);
                total
            }));
            self.newer_total = T::default();
        }
        self.older.pop();
    }

    pub(crate) fn total(&self, merge: impl Fn(T, T) -> T) -> T {
        merge(self.older.last().copied().unwrap_or_default(), self.newer_total)
    }
}
