//! Keeps spreadsheets from running CSV text as a formula. The output adds an apostrophe and the import removes it.

/// Whether `text` gets an apostrophe. Text that already looks escaped gets one too, so that the import can undo it.
#[must_use]
pub fn needs_escape(text: &str) -> bool {
    text.trim_start_matches('\'').trim_start_matches(' ').starts_with(['=', '+', '-', '@', '\t', '\r'])
}

/// The original of a text that may be escaped.
#[must_use]
pub fn unescape(text: &str) -> &str {
    text.strip_prefix('\'').filter(|rest| needs_escape(rest)).unwrap_or(text)
}

/// Equivalent JSON for a line among CSV rows: no string in it can end a cell, open a quote or start a formula.
#[must_use]
pub fn escape_json(json: &str) -> String {
    let (mut out, mut in_string, mut chars) = (String::new(), false, json.chars());
    while let Some(c) = chars.next() {
        let starts_formula = out.ends_with('"') && matches!(c, '=' | '+' | '-' | '@');
        if c == '\\' {
            match chars.next() {
                Some('"') => out.push_str("\\u0022"),
                escaped => out.extend([c].into_iter().chain(escaped)),
            }
        } else if in_string && (starts_formula || matches!(c, ',' | ';')) {
            out += &format!("\\u{:04x}", u32::from(c));
        } else {
            in_string ^= c == '"';
            out.push(c);
        }
    }
    out
}
