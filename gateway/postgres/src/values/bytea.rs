//! The text forms of `bytea`.

use bytes::BytesMut;

/// Appends `\x` and two hexadecimal digits for each byte.
pub(super) fn write_text(value: &[u8], out: &mut BytesMut) {
    out.extend_from_slice(br"\x");
    let start = out.len();
    out.resize(start + 2 * value.len(), 0);
    // It fails only for another length.
    let _ = hex::encode_to_slice(value, &mut out[start..]);
}

/// Reads `\x` and pairs of hexadecimal digits, or else bytes with the escapes `\\` and `\ooo`.
pub(crate) fn read_text(text: &[u8]) -> Option<Vec<u8>> {
    let mut bytes = Vec::with_capacity(text.len() / 2);
    if let Some(digits) = text.strip_prefix(br"\x") {
        // White space may separate the pairs.
        for pairs in digits.split(u8::is_ascii_whitespace) {
            let start = bytes.len();
            bytes.resize(start + pairs.len() / 2, 0);
            hex::decode_to_slice(pairs, bytes.get_mut(start..)?).ok()?;
        }
        return Some(bytes);
    }
    let mut rest = text;
    loop {
        let (byte, after) = match rest {
            [] => return Some(bytes),
            [b'\\', b'\\', after @ ..] => (b'\\', after),
            [b'\\', digits @ ..] => (octal(digits.get(..3)?)?, digits.get(3..)?),
            [byte, after @ ..] => (*byte, after),
        };
        bytes.push(byte);
        rest = after;
    }
}

fn octal(digits: &[u8]) -> Option<u8> {
    let value = digits.iter().try_fold(0, |value, digit| Some(value * 8 + char::from(*digit).to_digit(8)?));
    value?.try_into().ok()
}
