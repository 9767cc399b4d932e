//! The child processes that run scripts. docs/decisions/0032-script-time-limit.md has the reasons.
//!
//! `pool` and `handle` are the parent's side, `child` and `watchdog` the child's, and `wire` is what passes between them.

mod child;
mod command_line;
mod handle;
pub(super) mod pool;
#[cfg(test)]
mod tests;
pub(super) mod watchdog;
mod wire;

use self::command_line::{TEST, arguments};

/// Runs scripts and never returns, if this process was started for that.
///
/// Scripts run in children of the current executable, so a program that compiles or runs chains must call this first in
/// `main`. A test binary passes the full name of a test that makes this same call first.
pub fn serve_if_script_process(test: Option<&'static str>) {
    TEST.get_or_init(|| test);
    if std::env::args_os().skip(1).eq(arguments()) {
        // It ends when the parent closes the socket, and has nobody to report another error to.
        let _ = child::serve();
        watchdog::exit();
    }
}
