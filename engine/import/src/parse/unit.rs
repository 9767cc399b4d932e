//! Numbers that are written with their unit, such as `9.5 °C` or `-$1.20`.

use super::is_null_word;
use super::number::is_number;

const UNIT_CHARS_MAX: usize = 8;
const CURRENCIES: [char; 4] = ['$', '€', '£', '¥'];
const SIGNS: [char; 9] = ['°', 'º', '℃', '℉', '%', '‰', 'µ', '²', '³'];
const PREFIXES: [&str; 7] = ["", "k", "M", "G", "h", "c", "m"];
const SYMBOLS: &[&str] = &[
    "W", "Wh", "VA", "var", "varh", "V", "A", "Ah", "Hz", "Pa", "bar", "m", "m3", "g", "l", "L", "J", "K",
    "C", "F", "B", "lx", "dB", "dBm", "ppm", "ppb", "rpm", "mph", "in", "inHg",
];
/// These may change the number, as in `104.4K` and `33.5°S`. `15min` is usually a label.
const DOUBTFUL: [&str; 5] = ["K", "B", "°S", "°W", "min"];

/// The short text beside a number.
pub struct Unit<'a> {
    pub text: &'a str,
    /// Otherwise the cell may be a name, as `3 Phase` is.
    pub is_certain: bool,
}

impl<'a> Unit<'a> {
    pub fn of(cell: &'a str) -> Option<Self> {
        let unsigned = cell.trim_start_matches('-');
        if let Some(number) = unsigned.strip_prefix(CURRENCIES) {
            let text = unsigned.strip_suffix(number)?;
            return is_number(number.trim_start()).then_some(Self { text, is_certain: true });
        }
        let is_sign = |c: char| SIGNS.contains(&c) || CURRENCIES.contains(&c);
        let (number, text) = cell.split_at_checked(cell.find(|c: char| c.is_alphabetic() || is_sign(c))?)?;
        if !is_number(number.trim_end())
            || is_number(cell)
            || text.chars().count() > UNIT_CHARS_MAX
            || text.contains(char::is_whitespace)
        {
            return None;
        }
        let (is_spaced, has_fraction) = (number.ends_with(char::is_whitespace), number.contains(['.', ',']));
        let is_symbol = PREFIXES
            .iter()
            .filter_map(|prefix| text.strip_prefix(prefix))
            .any(|rest| SYMBOLS.contains(&rest));
        let is_certain = text.contains(is_sign)
            || (is_spaced && (is_symbol || text.contains('/')))
            || (is_symbol && (has_fraction || text.len() > 1));
        (is_certain || is_spaced || is_symbol)
            .then_some(Self { text, is_certain: is_certain && !DOUBTFUL.contains(&text) })
    }
}

/// The parts of `cell` that spell its number, if it has `unit`.
pub fn remove<'a>(cell: &'a str, unit: &str) -> Option<[&'a str; 2]> {
    if let Some(number) = cell.strip_suffix(unit).map(str::trim_end) {
        return (number.ends_with(|c: char| c.is_ascii_digit()) || is_null_word(number))
            .then_some([number, ""]);
    }
    let (sign, rest) = cell.strip_prefix('-').map_or(("", cell), |rest| ("-", rest));
    Some([sign, rest.strip_prefix(unit)?.trim_start()])
}
