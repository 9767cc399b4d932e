//! Bounded quotations of the input for errors and notes.

use model::{Code, Error, Zone};

const EXCERPT_CHARS_MAX: usize = 64;
const LIST_ITEMS_MAX: usize = 12;

/// The start of `text`, with control characters escaped so that it is safe on a terminal.
#[must_use]
pub fn excerpt(text: &str) -> String {
    let mut chars = text.chars();
    let shown = printable(chars.by_ref().take(EXCERPT_CHARS_MAX));
    if chars.next().is_some() { format!("{shown}... ({} bytes)", text.len()) } else { shown }
}

/// Escapes control characters.
pub(super) fn printable(chars: impl Iterator<Item = char>) -> String {
    chars.map(|c| if c.is_control() { c.escape_default().to_string() } else { c.to_string() }).collect()
}

/// Excerpts of the first few items, and the number of the others.
pub(super) fn list(items: impl IntoIterator<Item = impl AsRef<str>>, separator: &str) -> String {
    let mut items = items.into_iter();
    let shown: Vec<_> = items.by_ref().take(LIST_ITEMS_MAX).map(|item| excerpt(item.as_ref())).collect();
    match items.count() {
        0 => shown.join(separator),
        more => format!("{} and {more} more", shown.join(separator)),
    }
}

/// `text` as one argument of a command.
pub(super) fn shell_word(text: &str) -> String {
    if text.chars().all(|c| c.is_alphanumeric() || "_,.-".contains(c)) {
        return text.to_owned();
    }
    format!("'{}'", text.replace('\'', r"'\''"))
}

/// The flag for a clock that ignores the change of `zone` at `unix_s`, and stays on winter time.
pub(super) fn fixed_zone_flag(zone: Zone, unix_s: i64) -> String {
    let [before, after] = [-86_400, 86_400].map(|step| zone.offset_at(unix_s.saturating_add(step)));
    let minutes = before.min(after) / 60;
    format!("--tz {}{:02}:{:02}", if minutes < 0 { '-' } else { '+' }, minutes.abs() / 60, minutes.abs() % 60)
}

/// An error about a whole line.
pub(super) fn bad_line(file: &str, line: u64, what: &str) -> Error {
    Error::text(Code::CsvCell, format!("file={file} line={line} {what}"))
}

/// An error about one cell.
pub(super) fn bad_cell(file: &str, line: u64, column: &str, what: &str) -> Error {
    Error::with(Code::CsvCell, format!("file={file} line={line} column={} {what}", excerpt(column)))
}

/// A cell that is kept to be quoted in a message.
#[derive(Clone, Debug, Default)]
pub(super) struct Example {
    pub line: u64,
    /// An excerpt.
    pub text: String,
}

impl Example {
    pub fn new(line: u64, text: &str) -> Self {
        Self { line, text: excerpt(text) }
    }

    /// Keeps the example from the earlier line in `kept`.
    pub fn keep_first(kept: &mut Option<Self>, other: Option<Self>) {
        *kept = kept.take().into_iter().chain(other).min_by_key(|example| example.line);
    }
}

/// A column whose values have more than one reading.
#[derive(Debug)]
pub(super) struct Ambiguity {
    pub example: Example,
    pub what: String,
    /// The flags that select each reading.
    pub hint: String,
}

impl Ambiguity {
    pub fn into_error(self, file: &str, column: &str) -> Error {
        let Self { example, what, hint } = self;
        bad_line(file, example.line, &format!("column={} value={} {what}", excerpt(column), example.text))
            .hint(hint)
    }
}
