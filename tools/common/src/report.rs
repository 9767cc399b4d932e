//! Errors and notes on stderr.

use std::error::Error as _;
use std::io::{self, Write as _};

use model::{Code, Error};

/// Prints an error as one line on stderr, followed by its causes if `causes` is set.
pub fn print_error(error: &Error, causes: bool) {
    let mut stderr = io::stderr().lock();
    // A failure to write to stderr cannot be reported.
    let _ = writeln!(stderr, "{}", one_line(&error.to_string()));
    let mut source = error.source().filter(|_| causes);
    while let Some(cause) = source {
        let _ = writeln!(stderr, "  caused by: {}", one_line(&cause.to_string()));
        source = cause.source();
    }
}

/// Prints a line on stderr.
pub fn note(text: &str) {
    let _ = writeln!(io::stderr().lock(), "{text}");
}

fn one_line(text: &str) -> String {
    text.lines().map(str::trim_end).collect::<Vec<_>>().join(" ")
}

/// An I/O error with the operation that failed.
pub fn io_error(what: &str, error: io::Error) -> Error {
    Error::text(Code::Io, format!("{what}: {error}")).caused_by(error)
}

/// The error for a failed write to stdout.
pub fn output_failed(error: io::Error) -> Error {
    io_error("cannot write the output", error)
}

/// Whether the reader of stdout has exited, as `head` does. A command treats that as success.
pub fn is_broken_pipe(error: &Error) -> bool {
    let cause = error.source().and_then(|source| source.downcast_ref::<io::Error>());
    cause.is_some_and(|cause| cause.kind() == io::ErrorKind::BrokenPipe)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_broken_pipe_is_no_failure() {
        let pipe = output_failed(io::ErrorKind::BrokenPipe.into());
        assert!(is_broken_pipe(&pipe) && !is_broken_pipe(&output_failed(io::ErrorKind::StorageFull.into())));
    }
}
