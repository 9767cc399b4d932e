//! Reports a broken invariant: a state that no input, disk or network can cause, only a bug of ours.
//!
//! A debug build panics, so that every test detects it. A release build fails the request with [`Code::Internal`]. Damaged
//! files and bad input have error codes of their own, and must not come here.
//!
//! [`Code::Internal`]: crate::Code::Internal

use std::panic::Location;

use crate::error::{Error, Result};

/// The error for a broken invariant, with the caller's file and line. `expected` says what should have been true.
///
/// # Panics
/// In a debug build.
#[cold]
#[inline(never)]
#[track_caller]
#[must_use]
pub fn broken(expected: &str) -> Error {
    let error = describe(expected, Location::caller());
    debug_assert!(false, "{error}");
    error
}

fn describe(expected: &str, at: &Location<'_>) -> Error {
    Error::internal(format_args!("broken invariant: {expected} at={}:{}", at.file(), at.line()))
}

/// Checks that `holds` is true.
///
/// # Errors
/// See [`broken`].
#[inline]
#[track_caller]
pub fn ensure(holds: bool, expected: &str) -> Result<()> {
    if holds { Ok(()) } else { Err(broken(expected)) }
}

/// For a lookup that cannot fail.
pub trait Invariant<T> {
    /// The value, as in `rows.get(range).invariant("a run lies within its batch")?`.
    ///
    /// # Errors
    /// See [`broken`].
    fn invariant(self, expected: &str) -> Result<T>;
}

impl<T> Invariant<T> for Option<T> {
    #[inline]
    #[track_caller]
    fn invariant(self, expected: &str) -> Result<T> {
        // A closure would hide the caller's location.
        match self {
            Some(value) => Ok(value),
            None => Err(broken(expected)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Code;

    #[test]
    #[cfg_attr(debug_assertions, should_panic(expected = "broken invariant: a page has its table"))]
    fn failed_lookup_panics_in_debug_and_is_an_error_in_release() {
        assert_eq!(None::<u8>.invariant("a page has its table").unwrap_err().code(), Code::Internal);
    }

    #[test]
    fn release_error_is_internal_and_names_the_place() {
        let error = describe("a page has its table", Location::caller());
        assert_eq!(error.code(), Code::Internal);
        assert!(error.message().contains(&format!("a page has its table at={}:", file!())), "{error}");
    }
}
