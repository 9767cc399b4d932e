//! The arguments that make this executable run as a script process.

use std::sync::OnceLock;

const ARGUMENT: &str = "--script-process";
/// The test that is the script process of this crate's other tests.
const OWN_TEST: &str = "script::process::tests::a_script_runs_in_a_child_process";

/// Set by [`super::serve_if_script_process`].
pub(super) static TEST: OnceLock<Option<&str>> = OnceLock::new();

/// Whether a child of this executable would run scripts.
pub(super) fn is_served() -> bool {
    cfg!(test) || TEST.get().is_some()
}

pub(super) fn arguments() -> Vec<&'static str> {
    match TEST.get().copied().flatten().or(cfg!(test).then_some(OWN_TEST)) {
        Some(test) => vec!["--exact", test, "--", ARGUMENT],
        None => vec![ARGUMENT],
    }
}
