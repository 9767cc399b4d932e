//! Keeps spreadsheets from running CSV text as a formula. The output adds an apostrophe and the import removes it.

/// Whether `text` gets an apostrophe. Text that already looks escaped gets one too, so that the import can undo it.
#[must_use]
pub fn needs_escape(text: &str) -> bool {
    const STARTS: [char; 6] = ['=', '+', '-', '@', '\t', '\r'];
    // Spreadsheets skip these before they look for a formula.
    let is_blank = |c: char| (c.is_whitespace() || c.is_control() || c == '\u{feff}') && !STARTS.contains(&c);
    text.trim_start_matches('\'').trim_start_matches(is_blank).starts_with(STARTS)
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blanks_do_not_hide_a_formula() {
        for text in ["=1", " =1", "\n=1", " \n \n@a", "\u{a0}+1", "\u{feff}-1", "\0=1", "\n\ta", "'\n=1"] {
            assert!(needs_escape(text), "{text:?}");
            assert_eq!(unescape(&format!("'{text}")), text);
        }
        for text in ["", "\n", "\na=1", "'a"] {
            assert!(!needs_escape(text) && unescape(text) == text, "{text:?}");
        }
    }
}
