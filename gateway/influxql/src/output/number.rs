//! Numbers as Go prints them.

use std::io::Write as _;

/// Below this, a whole float has the digits of its integer.
const EXACT_MAX: f64 = (1_u64 << f64::MANTISSA_DIGITS) as f64;

pub(super) fn write_integer(value: impl itoa::Integer, out: &mut Vec<u8>) {
    out.extend_from_slice(itoa::Buffer::new().format(value).as_bytes());
}

/// Writes a finite float as JSON does in Go: with an exponent only if it is tiny or huge.
pub(super) fn write_float(value: f64, out: &mut Vec<u8>) {
    if value == 0.0 || (1e-6..1e21).contains(&value.abs()) {
        return write_decimal(value, out);
    }
    let mut buffer = ryu::Buffer::new();
    let text = buffer.format_finite(value);
    match text.split_once('e') {
        Some((digits, exponent)) if !exponent.starts_with('-') => {
            out.extend([digits, "e+", exponent].iter().flat_map(|part| part.bytes()));
        }
        _ => out.extend_from_slice(text.as_bytes()),
    }
}

/// Writes the shortest digits that identify a finite float, without an exponent or a trailing `.0`.
#[expect(clippy::cast_possible_truncation, reason = "the integer is used only if it equals the float")]
pub(super) fn write_decimal(value: f64, out: &mut Vec<u8>) {
    let size = value.abs();
    let whole = size as i64;
    if size < EXACT_MAX && whole as f64 == size {
        if value.is_sign_negative() {
            out.push(b'-');
        }
        write_integer(whole, out);
    } else if (1e-4..EXACT_MAX).contains(&size) {
        // Faster than `Display`, and without an exponent in this range.
        out.extend_from_slice(ryu::Buffer::new().format_finite(value).as_bytes());
    } else {
        // Writing to a vector cannot fail.
        let _ = write!(out, "{value}");
    }
}

/// Go's name of an infinite float.
pub(super) fn infinity(value: f64) -> &'static str {
    if value > 0.0 { "+Inf" } else { "-Inf" }
}
