//! Conversion between our errors and those of DataFusion.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::LazyLock;

use arrow_schema::ArrowError;
use datafusion::common::DataFusionError;
use model::{Code, Error, invariant};
use regex::Regex;

const CHECK_VALUES: &str = "check the values and the arguments in the query";

/// Patterns in DataFusion's messages, and what replaces them.
const REPLACEMENTS: &[(&str, &str)] = &[
    (r"(?s)(\n|\. You might need|\.? This issue was likely).*", ""),
    (r"(Error during planning|Execution error|Internal error|Arrow error|Cast error|sql parser error): ", ""),
    // DataFusion names STDDEV_POP for the sample's deviation too.
    (r"STDDEV_POP\(DISTINCT\) aggregations are not available", "a standard deviation with DISTINCT here"),
    (r"\u{2063}#\d+", ""),
    (r#"\b(?:U?Int\d+|Float\d+|Boolean|Utf8)\(("[^"]*"|[-\w.]+)\)"#, "$1"),
    (r"Dictionary\(Int32, Utf8\)|\b(Large)?Utf8(View)?\b", "text"),
    (r#"Timestamp\(\w+, "[^"]*"\)"#, "timestamptz"),
    (r"Timestamp\(\w+\)", "timestamp"),
    (r"(Interval|Duration)\(\w+\)", "interval"),
    (r"Time(32|64)\(\w+\)", "time"),
    (r"\bDate(32|64)\b", "date"),
    (r"\bDecimal(128|256)", "decimal"),
    (r"\bFloat32\b", "real"),
    (r"\bFloat64\b", "double precision"),
    (r"\bUInt(\d+)\b", "Int$1 unsigned"),
    (r"\bInt8\b", "tinyint"),
    (r"\bInt16\b", "smallint"),
    (r"\bInt32\b", "integer"),
    (r"\bInt64\b", "bigint"),
    (r"\bBoolean\b", "boolean"),
];

/// Converts a DataFusion error. One of our errors that passed through DataFusion comes back unchanged.
#[must_use]
pub fn from_datafusion(error: DataFusionError) -> Error {
    if let Some(ours) = wrapped_in_io(error.find_root()) {
        return ours.clone();
    }
    match error.find_root() {
        DataFusionError::External(inner) => match inner.downcast_ref::<Error>() {
            Some(ours) => ours.clone(),
            None => Error::internal(&error),
        },
        DataFusionError::ArrowError(inner, _) => data_error(inner).unwrap_or_else(|| Error::internal(&error)),
        DataFusionError::Execution(text) => {
            Error::with(Code::ParameterValue, plain_text(text)).hint(CHECK_VALUES)
        }
        DataFusionError::NotImplemented(text) => Error::not_supported(plain_text(text)),
        DataFusionError::ResourcesExhausted(text) => {
            Error::with(Code::OutOfMemory, format_args!("running queries exceed query_memory_bytes: {text}"))
        }
        _ => Error::internal(&error),
    }
}

/// Our error, if it has passed through [`std::io::Write`], as that of a spill file does.
fn wrapped_in_io(error: &DataFusionError) -> Option<&Error> {
    let io = match error {
        DataFusionError::IoError(io) => io,
        DataFusionError::ArrowError(inner, _) => match &**inner {
            ArrowError::IoError(_, io) => io,
            _ => return None,
        },
        _ => return None,
    };
    io.get_ref()?.downcast_ref()
}

/// The error for a value that an Arrow kernel refuses.
fn data_error(error: &ArrowError) -> Option<Error> {
    Some(match error {
        ArrowError::DivideByZero => Error::of(Code::DivisionByZero),
        ArrowError::ArithmeticOverflow(text) => Error::with(Code::ValueOutOfRange, plain_text(text)),
        ArrowError::CastError(text) | ArrowError::ParseError(text) => {
            Error::with(Code::WrongValueType, plain_text(text))
                .hint("use a type that holds the value, or TRY_CAST to get NULL instead")
        }
        // Arrow has no kind of its own for a decimal that exceeds its precision.
        ArrowError::InvalidArgumentError(text) if text.contains("to store in a Decimal") => {
            Error::with(Code::DecimalOverflow, plain_text(text))
        }
        ArrowError::InvalidArgumentError(text) if text.contains("non UTF-8") => {
            Error::with(Code::WrongValueType, "bytes that are not UTF-8 cannot be used as text")
                .hint("compare them as bytes, or use TRY_CAST(value AS text) to get NULL instead")
        }
        ArrowError::ComputeError(text) => {
            Error::with(Code::ParameterValue, plain_text(text)).hint(CHECK_VALUES)
        }
        ArrowError::NotYetImplemented(text) => Error::not_supported(plain_text(text)),
        ArrowError::OffsetOverflowError(_) => Error::with(
            Code::OutOfMemory,
            "a step of the query holds more than 2 GiB of one text or binary column",
        )
        .hint("read fewer rows, or a part of each value"),
        _ => return None,
    })
}

/// The first line of a message of DataFusion or Arrow, with SQL's names for types.
pub fn plain_text(message: &str) -> String {
    static PATTERNS: LazyLock<Vec<(Regex, &str)>> = LazyLock::new(|| {
        REPLACEMENTS.iter().filter_map(|(pattern, with)| Some((Regex::new(pattern).ok()?, *with))).collect()
    });
    PATTERNS
        .iter()
        .fold(message.to_owned(), |text, (pattern, with)| pattern.replace_all(&text, *with).into_owned())
}

/// Wraps an error so that it passes through DataFusion.
pub fn to_datafusion(error: Error) -> DataFusionError {
    DataFusionError::External(Box::new(error))
}

/// [`invariant::broken`] for code that returns DataFusion's errors. The user gets [`Code::Internal`].
#[cold]
#[inline(never)]
#[track_caller]
pub(crate) fn broken(expected: &str) -> DataFusionError {
    to_datafusion(invariant::broken(expected))
}

/// Reports a panic in `run` as a broken invariant. Functions index directly in their loops, and only the task of a query
/// turns a panic into an error by itself.
#[track_caller]
pub fn catch_panic<T>(run: impl FnOnce() -> Result<T, DataFusionError>) -> Result<T, DataFusionError> {
    catch_unwind(AssertUnwindSafe(run)).ok().invariant("an expression does not panic")?
}

/// [`invariant::ensure`] for code that returns DataFusion's errors.
#[inline]
#[track_caller]
pub(crate) fn ensure(holds: bool, expected: &str) -> Result<(), DataFusionError> {
    if holds { Ok(()) } else { Err(broken(expected)) }
}

/// [`invariant::Invariant`] for such code. Plans and states from other nodes are input, and get ordinary errors.
pub(crate) trait Invariant<T> {
    fn invariant(self, expected: &str) -> Result<T, DataFusionError>;
}

impl<T> Invariant<T> for Option<T> {
    #[inline]
    #[track_caller]
    fn invariant(self, expected: &str) -> Result<T, DataFusionError> {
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

    #[test]
    #[cfg_attr(debug_assertions, should_panic(expected = "broken invariant: a group has a state"))]
    fn failed_lookup_panics_in_debug_and_is_an_internal_error_in_release() {
        let error = from_datafusion(None::<u8>.invariant("a group has a state").unwrap_err());
        assert_eq!(error.code(), Code::Internal);
        assert!(error.message().contains(&format!("a group has a state at={}:", file!())), "{error}");
    }

    #[test]
    #[cfg_attr(debug_assertions, should_panic(expected = "broken invariant: an expression does not panic"))]
    fn caught_panic_is_a_broken_invariant() {
        let error = from_datafusion(catch_panic::<()>(|| panic!("out of bounds")).unwrap_err());
        assert_eq!(error.code(), Code::Internal);
    }
}
