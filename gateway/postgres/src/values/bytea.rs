//! The text forms of `bytea`.

use bytes::BytesMut;

/// Appends `\x` and two hexadecimal digits for each byte.
pub(super) fn write_text(value: &[u8], out: &mut BytesMut) {
    const DIGITS: &[u8; 16] = b"0123456789abcdef";
    out.reserve(2 + 2 * value.len());
    out.extend_from_slice(br"\x");
    for byte in value {
        out.extend_from_slice(&[DIGITS[usize::from(byte >> 4)], DIGITS[usize::from(byte & 15)]]);
    }
}

/// Reads `\x` and pairs of hexadecimal digits, or else bytes with the escapes `\\` and `\ooo`.
pub(crate) fn read_text(text: &[u8]) -> Option<Vec<u8>> {
    let mut bytes = Vec::with_capacity(text.len() / 2);
    let (mut rest, is_hex) = text.strip_prefix(br"\x").map_or((text, false), |digits| (digits, true));
    loop {
        let (byte, after) = match (is_hex, if is_hex { rest.trim_ascii_start() } else { rest }) {
            (_, []) => return Some(bytes),
            (true, digits) => {
                digits.split_at_checked(2).and_then(|(pair, after)| Some((number(pair, 16)?, after)))?
            }
            (false, [b'\\', b'\\', after @ ..]) => (b'\\', after),
            (false, [b'\\', digits @ ..]) => (number(digits.get(..3)?, 8)?, digits.get(3..)?),
            (false, [byte, after @ ..]) => (*byte, after),
        };
        bytes.push(byte);
        rest = after;
    }
}

fn number(digits: &[u8], radix: u32) -> Option<u8> {
    let value =
        digits.iter().try_fold(0, |value, digit| Some(value * radix + char::from(*digit).to_digit(radix)?));
    value?.try_into().ok()
}
