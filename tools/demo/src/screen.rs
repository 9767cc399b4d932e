//! What the demo prints: a heading a step, a few lines under it.

use std::io::{self, Write as _};
use std::time::Instant;

/// Durations in an unoptimized build would mislead.
pub(super) const SHOWS_DURATIONS: bool = tool_common::UNOPTIMIZED.is_none();

/// The terminal. A closed one is no reason to stop counting.
pub(super) struct Screen {
    started: Instant,
    step: u32,
}

impl Screen {
    #[expect(clippy::disallowed_methods, reason = "shown to the user, decides nothing")]
    pub(super) fn new() -> Self {
        Self { started: Instant::now(), step: 0 }
    }

    /// Begins a step.
    pub(super) fn step(&mut self, what: &str) {
        self.step += 1;
        let time = if SHOWS_DURATIONS { format!("  [{:.1} s]", self.seconds()) } else { String::new() };
        self.print(format_args!("\n{}. {what}{time}", self.step));
    }

    /// A line of the current step.
    pub(super) fn say(&self, line: impl std::fmt::Display) {
        self.print(format_args!("   {line}"));
    }

    /// A line as it is.
    pub(super) fn print(&self, line: impl std::fmt::Display) {
        let mut stdout = io::stdout().lock();
        let _ = writeln!(stdout, "{line}").and_then(|()| stdout.flush());
    }

    /// A line of the current step, followed by the time that has passed since `started`, a value of [`Self::seconds`].
    pub(super) fn say_timed(&self, line: impl std::fmt::Display, started: f64) {
        if SHOWS_DURATIONS {
            self.say(format_args!("{line} after {:.2} s", self.seconds() - started));
        } else {
            self.say(line);
        }
    }

    /// Seconds since the demo began.
    pub(super) fn seconds(&self) -> f64 {
        self.started.elapsed().as_secs_f64()
    }
}
