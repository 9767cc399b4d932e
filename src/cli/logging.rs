//! Logging for the commands other than `serve`.

use std::io::{self, IsTerminal as _};

use tool_common::note;
use tracing_subscriber::EnvFilter;

/// Logs to stderr with the filter in `TIDEMARK_LOG`, or else with `default`.
pub(super) fn log_to_stderr(default: &str) {
    let setting = std::env::var("TIDEMARK_LOG").unwrap_or_else(|_| default.to_owned());
    let filter = crate::log_filter::parse(&setting).unwrap_or_else(|error| {
        note(&format!("note: TIDEMARK_LOG is ignored: {}; {}", error.message(), error.help()));
        EnvFilter::new(default)
    });
    // Fails only if a subscriber is already installed.
    let _ = tracing_subscriber::fmt()
        .with_env_filter(crate::log_filter::without_noise(filter))
        .with_writer(io::stderr)
        // The report of a failed write would go to stderr too, and panic.
        .log_internal_errors(false)
        .with_ansi(io::stderr().is_terminal())
        .without_time()
        .try_init();
}
