//! The words that devices send in place of a reading.

/// The missing-value markers besides those of [`model::is_missing_marker`]. That list cannot grow without a new format, because
/// every replica converts stored text by it. Words that are also ordinary values, such as `none` and `NA`, are left out.
pub const MISSING_WORDS: &[&str] = &[
    "n/a",
    "n.a.",
    "#n/a",
    "<na>",
    "-nan",
    "null",
    "(null)",
    "undefined",
    "-",
    "--",
    "---",
    "\u{2013}",
    "\u{2014}",
    "?",
    "\\n",
];

/// Whether `text` is a missing-value marker, in any case.
#[inline]
pub(super) fn is_missing_marker(text: &str) -> bool {
    let is_number = text.as_bytes().last().is_some_and(u8::is_ascii_digit);
    !is_number
        && (model::is_missing_marker(text)
            || MISSING_WORDS.iter().any(|word| text.eq_ignore_ascii_case(word)))
}
