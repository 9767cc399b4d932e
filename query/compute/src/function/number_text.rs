//! Numbers in text, read and written as by C's `strtod`, `strtoll` and `%.15g`. Text without a number has no value.

/// The number that `text` begins with.
pub(crate) fn prefix_double(text: &str) -> Option<f64> {
    number_prefix(text)?.parse().ok()
}

/// The text of the number that `text` begins with.
pub(crate) fn number_prefix(text: &str) -> Option<&str> {
    let text = text.trim_start();
    let bytes = text.as_bytes();
    let digits = |mut at: usize| {
        while bytes.get(at).is_some_and(u8::is_ascii_digit) {
            at += 1;
        }
        at
    };
    let sign = usize::from(matches!(bytes.first(), Some(b'+' | b'-')));
    let whole = digits(sign);
    let mut end = whole;
    let mut any = whole > sign;
    if bytes.get(end) == Some(&b'.') {
        let fraction = digits(end + 1);
        any |= fraction > end + 1;
        end = fraction;
    }
    if !any {
        return None;
    }
    if matches!(bytes.get(end), Some(b'e' | b'E')) {
        let sign = usize::from(matches!(bytes.get(end + 1), Some(b'+' | b'-')));
        let exponent = digits(end + 1 + sign);
        if exponent > end + 1 + sign {
            end = exponent;
        }
    }
    text.get(..end)
}

/// The digits before the point or exponent of the number that `text` begins with. `None` also if they exceed 128 bits.
pub(crate) fn prefix_integer(text: &str) -> Option<i128> {
    match number_prefix(text)?.split(['.', 'e', 'E']).next()? {
        "" | "+" | "-" => Some(0),
        whole => whole.parse().ok(),
    }
}

/// C's `%.{digits}g`.
pub(crate) fn general(value: f64, digits: usize) -> String {
    if value.is_nan() {
        return if value.is_sign_negative() { "-nan" } else { "nan" }.to_owned();
    }
    if value.is_infinite() {
        return if value < 0.0 { "-inf" } else { "inf" }.to_owned();
    }
    if value == 0.0 {
        return if value.is_sign_negative() { "-0" } else { "0" }.to_owned();
    }
    let digits = digits.max(1);
    let scientific = format!("{value:.*e}", digits - 1);
    let Some((mantissa, exponent)) = scientific.split_once('e') else { return scientific };
    let exponent: i32 = exponent.parse().unwrap_or(0);
    let trim = |text: &str| -> String {
        if text.contains('.') {
            text.trim_end_matches('0').trim_end_matches('.').to_owned()
        } else {
            text.to_owned()
        }
    };
    let limit = i32::try_from(digits).unwrap_or(i32::MAX);
    if exponent < -4 || exponent >= limit {
        let sign = if exponent < 0 { '-' } else { '+' };
        format!("{}e{sign}{:02}", trim(mantissa), exponent.abs())
    } else {
        let decimals = usize::try_from(limit - 1 - exponent).unwrap_or(0);
        trim(&format!("{value:.decimals$}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_prefixes() {
        for (text, double, integer) in [
            ("12ab", Some(12.0), Some(12)),
            ("12.9", Some(12.9), Some(12)),
            (" -1.5e2x", Some(-150.0), Some(-1)),
            ("1e", Some(1.0), Some(1)),
            ("-.5", Some(-0.5), Some(0)),
            ("+1.", Some(1.0), Some(1)),
            ("ab", None, None),
            ("-", None, None),
            ("", None, None),
        ] {
            assert_eq!((prefix_double(text), prefix_integer(text)), (double, integer), "{text:?}");
        }
    }

    #[test]
    fn prints_like_c() {
        for (value, text) in [
            (1.0, "1"),
            (1.0 / 3.0, "0.333333333333333"),
            (1e20, "1e+20"),
            (-2.5, "-2.5"),
            (1e-5, "1e-05"),
            (123_456_789.0, "123456789"),
        ] {
            assert_eq!(general(value, 15), text);
        }
    }
}
