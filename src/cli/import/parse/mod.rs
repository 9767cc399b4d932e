//! Parsers for single cells. They know nothing of files or tables.

pub(super) mod calendar;
pub(super) mod epoch;
pub(super) mod local_time;
mod month;
pub(super) mod number;
pub(super) mod time_format;

pub(super) const NS_PER_SECOND: i128 = 1_000_000_000;
pub(super) const SECONDS_PER_DAY: i64 = 86_400;

/// Whether `text` is one of `words`, ignoring ASCII case.
pub(super) fn is_one_of(text: &str, words: &[&str]) -> bool {
    words.iter().any(|word| word.len() == text.len() && word.eq_ignore_ascii_case(text))
}

/// Whether `text` is a usual spelling of a missing value.
pub(super) fn is_null_word(text: &str) -> bool {
    const WORDS: &[&str] = &[
        "na", "n/a", "n.a.", "#n/a", "<na>", "nan", "-nan", "nat", "null", "(null)", "none", "nil",
        "missing", "-", "--", "---", "\u{2013}", "\u{2014}", "?", "\\n", "unknown",
    ];
    const SPREADSHEET_ERRORS: &[&str] =
        &["#nv", "#n/d", "#n/b", "#div/0!", "#value!", "#wert!", "#valeur!", "#num!", "#zahl!", "#ref!"];
    (text.len() <= "missing".len() && is_one_of(text, WORDS))
        || is_one_of(text, &["undefined", "unavailable"])
        || (text.starts_with('#') && is_one_of(text, SPREADSHEET_ERRORS))
}
