//! Prints the report of an import. All of it goes to stderr.

use import::{Observer, Reporter, Summary};
use indicatif::{ProgressBar, ProgressStyle};
use model::Error;
use tool_common::note;

/// The closing notes and the summary line, which scripts read.
pub(super) fn summary(summary: &Summary, is_dry_run: bool) {
    let Summary { rows, written, skipped, notes, .. } = summary;
    notes.iter().for_each(|text| note(text));
    if is_dry_run {
        note("dry run: nothing was written");
    }
    note(&format!("rows={rows} written={written} skipped={skipped}"));
}

/// A progress bar, drawn only on a terminal and cleared when dropped.
pub(super) struct Progress(ProgressBar);

impl Progress {
    pub fn new() -> Self {
        let style = ProgressStyle::with_template("{bar:40} {human_pos}/{human_len} rows {eta}");
        Self(ProgressBar::no_length().with_style(style.unwrap_or_else(|_| ProgressStyle::default_bar())))
    }

    /// Prints a line above the bar.
    pub fn line(&self, text: &str) {
        self.0.suspend(|| note(text));
    }
}

impl Observer for Progress {
    fn progress(&self, rows: u64) {
        // The length can be an estimate.
        if self.0.length().is_some_and(|length| length < rows) {
            self.0.set_length(rows);
        }
        self.0.set_position(rows);
    }

    fn skipped(&self, error: &Error) {
        // The code's default hint suggests skipping, which was just done.
        self.0.suspend(|| match error.help() {
            help if help == error.code().help() => note(&format!("skipped: {}", error.message())),
            help => note(&format!("skipped: {}; {help}", error.message())),
        });
    }
}

impl Reporter for Progress {
    fn note(&self, text: &str) {
        note(text);
    }

    fn loading(&self, rows: u64) {
        self.0.set_length(rows);
    }
}
