//! Progress on stderr: a bar on a terminal, and otherwise a line for each tenth.

use std::io::{self, IsTerminal as _};

use indicatif::{HumanBytes, ProgressBar, ProgressFinish, ProgressStyle};
use tool_common::note;

/// Smaller steps pass too quickly to be worth a line.
const STEP_BYTES_MIN: u64 = 64 << 20;

/// Shows the progress of a backup or a restore.
pub struct Progress {
    activity: &'static str,
    bar: ProgressBar,
}

impl Progress {
    /// `activity` names the work, such as "copying".
    pub fn new(activity: &'static str) -> Self {
        let bar = if io::stderr().is_terminal() { ProgressBar::no_length() } else { ProgressBar::hidden() };
        let style = ProgressStyle::with_template("{bar:40} {bytes}/{total_bytes} {bytes_per_sec} {eta}");
        let style = style.unwrap_or_else(|_| ProgressStyle::default_bar());
        Self { activity, bar: bar.with_style(style).with_finish(ProgressFinish::AndClear) }
    }
}

impl backup::Progress for Progress {
    fn start(&self, total_bytes: u64) {
        note(&format!("{} {}", self.activity, HumanBytes(total_bytes)));
        self.bar.set_length(total_bytes);
    }

    fn advance(&self, bytes: u64) {
        let before = self.bar.position();
        self.bar.inc(bytes);
        let (done, total) = (self.bar.position(), self.bar.length().unwrap_or(0));
        let step = (total / 10).max(STEP_BYTES_MIN);
        if self.bar.is_hidden() && (done / step > before / step || done == total) {
            let percent = done.saturating_mul(100) / total.max(1);
            note(&format!("{}: {} of {} ({percent}%)", self.activity, HumanBytes(done), HumanBytes(total)));
        }
    }
}
