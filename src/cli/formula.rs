//! Keeps spreadsheets from running CSV text as a formula. The output adds an apostrophe and the import removes it.

/// Whether `text` gets an apostrophe. Text that already looks escaped gets one too, so that the import can undo it.
pub(super) fn needs_escape(text: &str) -> bool {
    text.trim_start_matches('\'').trim_start_matches(' ').starts_with(['=', '+', '-', '@', '\t', '\r'])
}

/// The original of a text that may be escaped.
pub(super) fn unescape(text: &str) -> &str {
    text.strip_prefix('\'').filter(|rest| needs_escape(rest)).unwrap_or(text)
}
