//! The child processes that run scripts. docs/decisions/0032-script-time-limit.md has the reasons.
//!
//! `pool` and `handle` are the parent's side, `child` and `watchdog` the child's, and `wire` is what passes between them.

mod child;
mod handle;
pub(super) mod pool;
#[cfg(test)]
mod tests;
pub(super) mod watchdog;
mod wire;

use std::sync::OnceLock;

use model::rules::Message;

use super::Script;
use super::result::{Returned, Shape};
use super::sandbox::Failure;

const ARGUMENT: &str = "--script-process";
/// The test that is the script process of this crate's other tests.
const OWN_TEST: &str = "script::process::tests::a_script_runs_in_a_child_process";

/// Set by [`serve_if_script_process`].
static TEST: OnceLock<Option<&str>> = OnceLock::new();

/// One call of a script.
pub(super) struct Call {
    pub(super) script: Script,
    /// Without one, the script is only compiled.
    pub(super) input: Option<(Shape, Message)>,
}

pub(super) type Answer = Result<Returned, Failure>;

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

/// Whether a child of this executable would run scripts.
fn is_served() -> bool {
    cfg!(test) || TEST.get().is_some()
}

fn arguments() -> Vec<&'static str> {
    match TEST.get().copied().flatten().or(cfg!(test).then_some(OWN_TEST)) {
        Some(test) => vec!["--exact", test, "--", ARGUMENT],
        None => vec![ARGUMENT],
    }
}
