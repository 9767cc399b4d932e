//! What the commands of `tidemark` share. It is not for the logic of any one command, and knows no server code.
//!
//! Each layer imports only those below it:
//!
//! 1. `print`, `text_file`, `child`: one statement's result, small files, and child processes.
//! 2. `output`, `connect`, `text_reader`: output formats, connection flags, and text decoding.
//! 3. `report`, `signals`, `flags`, `clock`: stderr, Ctrl-C, flag values, and the time.

pub mod child;
mod clock;
pub mod connect;
mod flags;
pub mod output;
pub mod print;
mod report;
mod signals;
pub mod text_file;
pub mod text_reader;

use std::process::ExitCode;

use futures::future::LocalBoxFuture;

pub use clock::unix_time_ns;
pub use flags::{SqlName, parse_dialect, parse_duration, parse_zone};
pub use report::{io_error, is_broken_pipe, note, output_failed, print_error};
pub use signals::{Signals, stdout_abandoned};

/// The warning for a build whose speed says nothing about the product, or `None` in an optimized build.
pub const UNOPTIMIZED: Option<&str> = if cfg!(debug_assertions) {
    Some(
        "this build is not optimized: for real work and benchmarks, use target/release/tidemark from `cargo build --release`",
    )
} else {
    None
};

/// A command that is ready to run on a Tokio runtime. It is boxed so that its code is compiled only in its own crate.
pub type CommandFuture = LocalBoxFuture<'static, model::Result<ExitCode>>;

#[cfg(test)]
mod tests {
    #[test]
    fn no_module_imports_a_higher_layer() {
        assert_eq!(layers::violations(env!("CARGO_MANIFEST_DIR")).unwrap(), [""; 0]);
    }
}
