//! Prints floats as PostgreSQL does.

use std::fmt::Write as _;

use bytes::BytesMut;

/// What differs between `float4` and `float8`.
struct Width {
    /// Numbers with more digits before the point get an exponent.
    digits: i32,
    /// Enough digits to identify any value.
    digits_max: usize,
}

const FLOAT4: Width = Width { digits: 6, digits_max: 9 };
const FLOAT8: Width = Width { digits: 15, digits_max: 17 };

#[inline]
pub(super) fn write_float4(value: f32, extra_digits: i8, out: &mut BytesMut) {
    let size = value.abs();
    if extra_digits > 0 && (size == 0.0 || (1e-4..1e6).contains(&size)) {
        return write_plain(ryu::Buffer::new().format_finite(value), out);
    }
    let neighbours = [size.next_down(), size.next_up()].map(f64::from);
    write_any(value.into(), ryu::Buffer::new().format(size), neighbours, &FLOAT4, extra_digits, out);
}

#[inline]
pub(super) fn write_float8(value: f64, extra_digits: i8, out: &mut BytesMut) {
    let size = value.abs();
    if extra_digits > 0 && (size == 0.0 || (1e-4..1e15).contains(&size)) {
        return write_plain(ryu::Buffer::new().format_finite(value), out);
    }
    write_any(
        value,
        ryu::Buffer::new().format(size),
        [size.next_down(), size.next_up()],
        &FLOAT8,
        extra_digits,
        out,
    );
}

#[inline]
fn write_plain(text: &str, out: &mut BytesMut) {
    out.extend_from_slice(text.strip_suffix(".0").unwrap_or(text).as_bytes());
}

/// `shortest` and `neighbours` belong to the absolute value.
fn write_any(
    value: f64,
    shortest: &str,
    neighbours: [f64; 2],
    width: &Width,
    extra_digits: i8,
    out: &mut BytesMut,
) {
    if value.is_nan() {
        return out.extend_from_slice(b"NaN");
    }
    if value.is_sign_negative() {
        out.extend_from_slice(b"-");
    }
    let size = value.abs();
    if size.is_infinite() {
        return out.extend_from_slice(b"Infinity");
    }
    if extra_digits <= 0 {
        let digits = (width.digits + i32::from(extra_digits)).max(1);
        let fraction = usize::try_from(digits - 1).unwrap_or(0);
        return Scientific::new(&format!("{size:.fraction$e}")).write(digits, out);
    }
    // PostgreSQL adds digits if the shortest ones lie exactly between two floats.
    let mut number = Scientific::new(shortest);
    for fraction in number.digits.len()..width.digits_max {
        if !neighbours.iter().any(|other| number.is_midway(size, *other)) {
            break;
        }
        number = Scientific::new(&format!("{size:.fraction$e}"));
    }
    number.write(width.digits, out);
}

/// A number with one digit before the point.
struct Scientific {
    /// Without the point and without trailing zeros.
    digits: String,
    exponent: i32,
}

impl Scientific {
    /// Reads a number without a sign, with or without an exponent.
    fn new(text: &str) -> Self {
        let (mantissa, exponent) = text.split_once('e').unwrap_or((text, "0"));
        let digits = mantissa.replace('.', "");
        let Some(first) = digits.find(|digit| digit != '0') else {
            return Self { digits: "0".to_owned(), exponent: 0 };
        };
        let point = mantissa.find('.').unwrap_or(mantissa.len());
        let shift = i32::try_from(point.cast_signed() - first.cast_signed() - 1).unwrap_or(0);
        Self {
            digits: digits.trim_matches('0').to_owned(),
            exponent: exponent.parse::<i32>().unwrap_or(0) + shift,
        }
    }

    /// Only whole numbers below 2^128 are short enough to be midway.
    #[expect(clippy::cast_possible_truncation, reason = "large floats are whole, and the casts saturate")]
    fn is_midway(&self, one: f64, other: f64) -> bool {
        let whole = || {
            let zeros =
                u32::try_from(self.exponent + 1).ok()?.checked_sub(self.digits.len().try_into().ok()?)?;
            self.digits.parse::<u128>().ok()?.checked_mul(10_u128.checked_pow(zeros)?)
        };
        (one - other).abs() >= 2.0 && whole() == Some((one as u128).midpoint(other as u128))
    }

    /// Uses an exponent below 0.0001, and for more than `whole_digits_max` digits before the point.
    fn write(&self, whole_digits_max: i32, out: &mut BytesMut) {
        let Self { digits, exponent } = self;
        let count = usize::try_from(exponent.unsigned_abs()).unwrap_or(0);
        let is_plain = (-4..whole_digits_max).contains(exponent);
        let whole_digits = if is_plain { count + 1 } else { 1 };
        let (whole, fraction) = digits.split_at_checked(whole_digits).unwrap_or((digits.as_str(), ""));
        let point = if fraction.is_empty() { "" } else { "." };
        // Writing to memory cannot fail.
        let _ = match is_plain {
            false => write!(out, "{whole}{point}{fraction}e{exponent:+03}"),
            true if *exponent < 0 => write!(out, "0.{digits:0>0$}", digits.len() + count - 1),
            true => write!(out, "{whole:0<whole_digits$}{point}{fraction}"),
        };
    }
}
