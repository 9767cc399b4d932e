//! Sizes that tests lower, so that small data sets reach every path.

use std::sync::atomic::{AtomicBool, Ordering};

static ARE_LOW: AtomicBool = AtomicBool::new(cfg!(test));

/// Gives the unit tests of another crate the sizes that this crate's tests have. Call it before any store is opened.
pub fn lower_thresholds() {
    ARE_LOW.store(true, Ordering::Relaxed);
}

pub(crate) struct Threshold<T> {
    pub normal: T,
    pub in_tests: T,
}

impl<T> Threshold<T> {
    pub fn get(self) -> T {
        if ARE_LOW.load(Ordering::Relaxed) { self.in_tests } else { self.normal }
    }
}
