//! DECIMAL values and their exact conversion from and to text.

use std::fmt;

use crate::{Code, DECIMAL_DIGITS_MAX, DataType, Error};

/// The number `unscaled / 10^scale`. Equality compares both fields, so 1.0 differs from 1.00.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Decimal {
    /// The digits without the point.
    pub unscaled: i128,
    /// Digits after the point.
    pub scale: u8,
}

impl Decimal {
    /// Whether the value has at most `precision` digits.
    #[must_use]
    pub fn fits(self, precision: u8) -> bool {
        10_u128.checked_pow(precision.into()).is_none_or(|limit| self.unscaled.unsigned_abs() < limit)
    }

    /// The error for a `value` that is too large for its column.
    #[must_use]
    pub fn overflow(column: &str, data_type: DataType, value: impl fmt::Display) -> Error {
        Error::with(Code::DecimalOverflow, format_args!("column={column} type={data_type} value={value}"))
    }
}

impl fmt::Display for Decimal {
    /// Plain notation with exactly `scale` digits after the point.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scale = usize::from(self.scale);
        let mut digits = format!("{:01$}", self.unscaled.unsigned_abs(), scale + 1);
        if scale > 0 {
            digits.insert(digits.len() - scale, '.');
        }
        f.pad_integral(self.unscaled >= 0, "", &digits)
    }
}

/// A number of any length in plain or scientific notation, such as `-12.5e3`.
#[derive(Clone, Copy, Debug)]
pub struct DecimalText<'a> {
    is_negative: bool,
    whole: &'a str,
    fraction: &'a str,
    exponent: i64,
}

impl<'a> DecimalText<'a> {
    /// Returns `None` unless all of `text` is a number.
    #[must_use]
    pub fn parse(text: &'a str) -> Option<Self> {
        let (is_negative, unsigned) = split_sign(text);
        let (mantissa, exponent) = unsigned.split_once(['e', 'E']).unwrap_or((unsigned, "0"));
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
        let (is_small, exponent) = split_sign(exponent);
        let all_digits =
            [whole, fraction, exponent].iter().all(|part| part.bytes().all(|b| b.is_ascii_digit()));
        if !all_digits || exponent.is_empty() || (whole.is_empty() && fraction.is_empty()) {
            return None;
        }
        let exponent = i64::from(exponent.parse().unwrap_or(u32::MAX));
        Some(Self { is_negative, whole, fraction, exponent: if is_small { -exponent } else { exponent } })
    }

    /// Whether it has a minus sign.
    #[must_use]
    pub const fn is_negative(self) -> bool {
        self.is_negative
    }

    /// The number with the scale that it was written in. `None` if that takes more than 38 digits.
    #[must_use]
    pub fn exact(self) -> Option<Decimal> {
        let scale = i64::try_from(self.fraction.len()).ok()? - self.exponent;
        self.truncate(u8::try_from(scale.max(0)).ok().filter(|scale| *scale <= DECIMAL_DIGITS_MAX)?)
    }

    /// Rounds half away from zero. `None` if the result has more than `precision` digits.
    #[must_use]
    pub fn round(self, precision: u8, scale: u8) -> Option<Decimal> {
        let mut value = self.truncate(scale)?;
        let first_dropped = self.kept_digits(scale).and_then(|kept| self.digits().nth(kept));
        if first_dropped.is_some_and(|digit| digit >= 5) {
            value.unscaled += if self.is_negative { -1 } else { 1 };
        }
        value.fits(precision).then_some(value)
    }

    /// Rounds toward zero. `None` if the result has more than 38 digits.
    #[must_use]
    pub fn truncate(self, scale: u8) -> Option<Decimal> {
        let kept = self.kept_digits(scale).unwrap_or(0);
        let append = |value: i128, digit: u8| value.checked_mul(10)?.checked_add(digit.into());
        let mut unscaled = self.digits().take(kept).try_fold(0, append)?;
        if unscaled != 0 {
            let zeros = kept.saturating_sub(self.whole.len() + self.fraction.len());
            unscaled = unscaled.checked_mul(10_i128.checked_pow(zeros.try_into().ok()?)?)?;
        }
        let value = Decimal { unscaled: if self.is_negative { -unscaled } else { unscaled }, scale };
        value.fits(DECIMAL_DIGITS_MAX).then_some(value)
    }

    /// Whether `scale` digits after the point hold the number without rounding.
    #[must_use]
    pub fn is_exact_at(self, scale: u8) -> bool {
        self.digits().skip(self.kept_digits(scale).unwrap_or(0)).all(|digit| digit == 0)
    }

    fn digits(self) -> impl Iterator<Item = u8> + 'a {
        self.whole.bytes().chain(self.fraction.bytes()).map(|byte| byte - b'0')
    }

    /// How many leading digits `scale` keeps. `None` if implied zeros lie between the cut and the first digit.
    fn kept_digits(self, scale: u8) -> Option<usize> {
        let kept = i64::try_from(self.whole.len()).ok()? + self.exponent + i64::from(scale);
        (kept >= 0).then(|| usize::try_from(kept).unwrap_or(usize::MAX))
    }
}

fn split_sign(text: &str) -> (bool, &str) {
    (text.starts_with('-'), text.strip_prefix(['-', '+']).unwrap_or(text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_rounded_half_away_from_zero() {
        for (text, expected) in [
            ("1.005", Some("1.01")),
            ("-1.005", Some("-1.01")),
            ("1.00499999999999999999999999999999999999999999", Some("1.00")),
            ("-0.004", Some("0.00")),
            ("+.5", Some("0.50")),
            ("0000000000000000000000000000000000000000007.", Some("7.00")),
            ("5e-3", Some("0.01")),
            ("5e-4", Some("0.00")),
            ("1.5E+2", Some("150.00")),
            ("0e99999999999999999999", Some("0.00")),
            ("9e-99999999999999999999", Some("0.00")),
            ("999.994", Some("999.99")),
            ("999.995", None),
            ("-1000", None),
            ("1e99999999999999999999", None),
        ] {
            let rounded = DecimalText::parse(text).unwrap().round(5, 2);
            assert_eq!(rounded.map(|value| value.to_string()).as_deref(), expected, "{text}");
        }
    }

    #[test]
    fn malformed_text_is_rejected() {
        for text in ["", "-", ".", "e1", "1e", "1e+", "--1", "1.2.3", " 1", "1,5", "NaN", "inf", "１"] {
            assert!(DecimalText::parse(text).is_none(), "{text}");
        }
    }

    #[test]
    fn fuzz_text_agrees_with_doubles_and_round_trips() {
        let cases = std::env::var("FUZZ_CASES").map_or(20_000, |cases| cases.parse().unwrap());
        let mut state = 1_u64;
        let mut below = |limit: usize| {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            usize::try_from(state >> 33).unwrap() % limit
        };
        for _ in 0..cases {
            let mut text =
                ["-12.5e3", "0.005", "99999999999999999999999999999999999999"][below(3)].to_owned();
            for _ in 0..below(4) {
                let at = below(text.len());
                text.replace_range(at..at + below(2), ["0", "5", "9", ".", "e", "-", "+", "x", ""][below(9)]);
            }
            let number = DecimalText::parse(&text);
            assert_eq!(number.is_some(), text.parse::<f64>().is_ok(), "{text}");
            let (Some(number), Ok(double)) = (number, text.parse::<f64>()) else { continue };
            let scale = u8::try_from(below(39)).unwrap();
            let unit = 0.1_f64.powi(scale.into());
            let Some(value) = number.round(38, scale) else {
                assert!(double.abs() / unit > 0.99e38, "{text}");
                continue;
            };
            let printed = value.to_string();
            let error = (printed.parse::<f64>().unwrap() - double).abs();
            assert!(error <= unit * 0.501 + double.abs() * 1e-15, "{text}");
            assert_eq!(DecimalText::parse(&printed).unwrap().exact(), Some(value), "{text}");
        }
    }
}
