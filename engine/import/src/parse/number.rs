//! Numbers with a decimal point or comma and optional thousands separators.

use std::borrow::Cow;

use super::is_one_of;

/// The character before the fraction of a number.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum DecimalMark {
    /// `1,234.5`
    #[default]
    Point,
    /// `1.234,5`
    Comma,
}

/// The shape of a number in plain notation, such as `-12.5e3`.
#[derive(Clone, Copy, Debug)]
pub struct Plain {
    pub whole_digits: usize,
    /// `None` without a decimal point.
    pub fraction_digits: Option<usize>,
    pub has_exponent: bool,
}

impl Plain {
    pub fn of(text: &str) -> Option<Self> {
        let mut rest = unsigned(text.as_bytes());
        let whole_digits = skip_digits(&mut rest);
        let mut fraction_digits = None;
        if let [b'.', fraction @ ..] = rest {
            rest = fraction;
            fraction_digits = Some(skip_digits(&mut rest));
        }
        let has_exponent = match rest {
            [] => false,
            [b'e' | b'E', exponent @ ..] => {
                rest = unsigned(exponent);
                (skip_digits(&mut rest) > 0 && rest.is_empty()).then_some(true)?
            }
            _ => return None,
        };
        let has_digits = whole_digits + fraction_digits.unwrap_or(0) > 0;
        has_digits.then_some(Self { whole_digits, fraction_digits, has_exponent })
    }

    pub fn is_whole(self) -> bool {
        self.fraction_digits.is_none() && !self.has_exponent
    }
}

fn unsigned(bytes: &[u8]) -> &[u8] {
    if let [b'+' | b'-', rest @ ..] = bytes { rest } else { bytes }
}

fn skip_digits(bytes: &mut &[u8]) -> usize {
    let before = bytes.len();
    while let [b'0'..=b'9', rest @ ..] = *bytes {
        *bytes = rest;
    }
    before - bytes.len()
}

/// Rewrites `text` in plain notation, if it is a number with this decimal mark.
pub fn normalize(text: &str, mark: DecimalMark) -> Option<Cow<'_, str>> {
    if Plain::of(text).is_some_and(|plain| mark == DecimalMark::Point || plain.fraction_digits.is_none()) {
        return Some(Cow::Borrowed(text));
    }
    let (decimal, thousands) = if mark == DecimalMark::Point { ('.', ',') } else { (',', '.') };
    let (sign, digits) = match text.strip_prefix(['-', '\u{2212}']) {
        Some(digits) => ("-", digits),
        None => ("", text.strip_prefix('+').unwrap_or(text)),
    };
    if !matches!(digits.as_bytes(), [b'0'..=b'9' | b',' | b'.', ..]) {
        return None;
    }
    let (whole, point, fraction) = digits.split_once(decimal).map_or((digits, "", ""), |(w, f)| (w, ".", f));
    let separators = [thousands, ' ', '\'', '\u{2019}', '\u{a0}', '\u{2009}', '\u{202f}'];
    let plain = match whole.chars().find(|c| separators.contains(c)) {
        Some(separator) if is_grouped(whole, separator) => {
            [sign, &whole.replace(separator, ""), point, fraction].concat()
        }
        Some(_) => return None,
        None => [sign, whole, point, fraction].concat(),
    };
    Plain::of(&plain).map(|_| Cow::Owned(plain))
}

fn is_grouped(whole: &str, separator: char) -> bool {
    let mut groups = whole.split(separator);
    whole.chars().all(|c| c == separator || c.is_ascii_digit())
        && groups.next().is_some_and(|first| (1..=3).contains(&first.len()) && !first.starts_with('0'))
        && groups.all(|group| group.len() == 3)
}

/// Whether `text` is a number with either decimal mark.
pub fn is_number(text: &str) -> bool {
    normalize(text, DecimalMark::Point).is_some() || normalize(text, DecimalMark::Comma).is_some()
}

/// A number in plain notation times `10^power`, if that is exactly a whole number.
pub fn scaled(plain: &str, power: i32) -> Option<i128> {
    let shift = |digits: i128, power: i32| digits.checked_mul(10_i128.checked_pow(power.try_into().ok()?)?);
    if let Ok(whole) = plain.parse::<i64>() {
        return shift(whole.into(), power);
    }
    let (mantissa, exponent) = plain.split_once(['e', 'E']).unwrap_or((plain, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let fraction = fraction.trim_end_matches('0');
    let power = power.checked_add(exponent.parse().ok()?)?.checked_sub(fraction.len().try_into().ok()?)?;
    shift([whole, fraction].concat().parse().ok()?, power)
}

/// Whether `text` spells an infinite value.
pub fn is_infinity(text: &str) -> bool {
    is_one_of(text.strip_prefix(['+', '-']).unwrap_or(text), &["inf", "infinity", "\u{221e}"])
}

/// Whether `text` has leading zeros, which a numeric type would drop.
pub fn has_leading_zeros(text: &str) -> bool {
    matches!(text.as_bytes(), [b'0', b'0'..=b'9', ..])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_mark_has_its_own_reading() {
        for (text, point, comma) in [
            ("12", Some("12"), Some("12")),
            ("1,200", Some("1200"), Some("1.200")),
            ("1.200", Some("1.200"), Some("1200")),
            ("0,200", None, Some("0.200")),
            ("1.300,5", None, Some("1300.5")),
            ("\u{2212}1'300.5", Some("-1300.5"), None),
            ("1\u{a0}300,5E3", None, Some("1300.5E3")),
        ] {
            assert_eq!(normalize(text, DecimalMark::Point).as_deref(), point, "{text}");
            assert_eq!(normalize(text, DecimalMark::Comma).as_deref(), comma, "{text}");
        }
        for text in ["", ",", ".", "-", "1,2,3", "1.2.3", "0x1F", "1e", "--1", "nan", "1 2"] {
            assert!(!is_number(text), "{text}");
        }
    }

    #[test]
    fn scaling_is_exact() {
        assert_eq!(scaled("9007199254740993.0", 0), Some(9_007_199_254_740_993));
        assert_eq!(scaled("-1.25e2", 0), Some(-125));
        assert_eq!(scaled("1767340800.25", 3), Some(1_767_340_800_250));
        assert_eq!([scaled("2.5", 0), scaled("1e999", 0), scaled("1e-2147483648", 0)], [None; 3]);
    }
}
