//! Parsers for single cells. They know nothing of files or tables.

pub(super) mod calendar;
pub(super) mod clock_range;
pub(super) mod digits;
pub(super) mod epoch;
#[cfg(test)]
mod iso_tests;
pub(super) mod local_time;
mod month;
pub(super) mod number;
pub(super) mod time_format;
pub(super) mod unit;

use ingest::MISSING_WORDS;

pub(super) const NS_PER_SECOND: i128 = 1_000_000_000;
pub(super) const SECONDS_PER_DAY: i64 = 86_400;

/// With [`MISSING_WORDS`]. An import sees the whole column, so it can also take words that may be ordinary values.
const NULL_WORDS: &[&str] = &["na", "nan", "nat", "none", "nil", "missing", "unknown", "unavailable"];

/// Whether `text` is one of `words`, ignoring ASCII case.
pub(super) fn is_one_of(text: &str, words: &[&str]) -> bool {
    words.iter().any(|word| word.len() == text.len() && word.eq_ignore_ascii_case(text))
}

/// Whether `text` is a usual spelling of a missing value.
pub(super) fn is_null_word(text: &str) -> bool {
    const SPREADSHEET_ERRORS: &[&str] =
        &["#nv", "#n/d", "#n/b", "#div/0!", "#value!", "#wert!", "#valeur!", "#num!", "#zahl!", "#ref!"];
    (text.len() <= "unavailable".len() && (is_one_of(text, NULL_WORDS) || is_one_of(text, MISSING_WORDS)))
        || (text.starts_with('#') && is_one_of(text, SPREADSHEET_ERRORS))
}

/// The value of `true` or `false` in any case, also as spreadsheets write them in other languages.
#[inline(always)]
pub(super) fn boolean_word(text: &[u8]) -> Option<bool> {
    // Most text is dismissed here, without a call.
    let start = text.first_chunk::<2>()?.map(|byte| byte | 0x20);
    matches!(&start, b"tr" | b"wa" | b"vr" | b"ve" | b"fa" | b"on").then(|| find_boolean_word(text))?
}

#[inline(never)]
fn find_boolean_word(text: &[u8]) -> Option<bool> {
    let is_in = |words: &[&[u8]]| words.iter().any(|word| word.eq_ignore_ascii_case(text));
    match text.first()?.to_ascii_lowercase() {
        b't' | b'v' | b'w' => {
            is_in(&[b"true", b"wahr", b"vrai", b"verdadero", b"verdadeiro", b"vero", b"waar"]).then_some(true)
        }
        b'f' | b'o' => is_in(&[b"false", b"falsch", b"faux", b"falso", b"onwaar"]).then_some(false),
        _ => None,
    }
}

/// Whether the start of a cell rules out a number, a time and a NULL word. `false` decides nothing.
#[inline]
pub(super) fn is_surely_text(cell: &[u8]) -> bool {
    /// The words with a meaning that start with a letter, by [`prefix_slot`].
    static RESERVED: [bool; PREFIX_SLOTS] = {
        const OTHERS: &[&str] = &[
            "inf", "mon", "tue", "wed", "thu", "fri", "sat", "sun", "jan", "feb", "mar", "apr", "may", "jun",
            "jul", "aug", "sep", "oct", "nov", "dec",
        ];
        let (mut reserved, mut lists) =
            ([false; PREFIX_SLOTS], [NULL_WORDS, MISSING_WORDS, OTHERS].as_slice());
        while let [list, other_lists @ ..] = lists {
            let mut words = *list;
            while let [word, rest @ ..] = words {
                reserved[prefix_slot(word.as_bytes())] = true;
                words = rest;
            }
            lists = other_lists;
        }
        reserved
    };
    match cell {
        [first, ..] if first.is_ascii_alphabetic() => {
            cell.last().is_some_and(u8::is_ascii_graphic) & !RESERVED[prefix_slot(cell)]
        }
        // Unicode's spaces, dashes and minus sign start with other bytes.
        [0xc3..=0xe0 | 0xe4.., ..] => true,
        _ => false,
    }
}

const PREFIX_SLOTS: usize = 1 << 15;

/// Five bits of each of the first three bytes, which tell letters apart and ignore their case.
#[inline]
const fn prefix_slot(text: &[u8]) -> usize {
    let [a, b, c] = match *text {
        [a, b, c, ..] => [a, b, c],
        [a, b] => [a, b, 0],
        [a] => [a, 0, 0],
        [] => [0; 3],
    };
    (a as usize % 32) << 10 | (b as usize % 32) << 5 | (c as usize % 32)
}
