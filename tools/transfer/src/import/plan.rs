//! The files of `--plan` and `--print-plan`.

use import::{Observer, Options, Reporter};
use model::{Code, Error, Result};
use tool_common::print::print_line;
use tool_common::text_file;

use super::report::Progress;

/// Completes `options` with the plan at `path`.
pub(super) fn apply(path: &str, options: Options) -> Result<Options> {
    let text = text_file::read(path, Code::InvalidParameters, "give --plan a file that --print-plan wrote")?;
    let name = text_file::name(path);
    // A shell leaves an empty file if `--print-plan` fails.
    if text.trim().is_empty() {
        return Err(Error::with(Code::InvalidParameters, format!("plan={name} is empty"))
            .hint("run --print-plan again, with the flags that its error asks for"));
    }
    options.with_plan(name, &text)
}

/// Reports as usual, and prints the plan on stdout.
pub(super) struct PlanPrinter<'a>(pub &'a Progress);

impl Observer for PlanPrinter<'_> {
    fn progress(&self, rows: u64) {
        self.0.progress(rows);
    }

    fn skipped(&self, error: &Error) {
        self.0.skipped(error);
    }
}

impl Reporter for PlanPrinter<'_> {
    fn note(&self, text: &str) {
        self.0.note(text);
    }

    fn plan(&self, text: &dyn Fn() -> Result<String>) -> Result<()> {
        print_line(text()?.trim_end())
    }

    fn loading(&self, rows: u64) {
        self.0.loading(rows);
    }
}
