//! The formats of `numeric`. The binary one has digits in base 10,000, and the weight of the first.

use std::fmt::Write as _;
use std::iter::repeat_n;

use bytes::BytesMut;
use model::{DECIMAL_DIGITS_MAX, Decimal};

const GROUP_DIGITS: usize = 4;
const POSITIVE: u16 = 0;
const NEGATIVE: u16 = 0x4000;
const NAN: u16 = 0xC000;
const INFINITY: u16 = 0xD000;
const NEGATIVE_INFINITY: u16 = 0xF000;

/// The digits before the point, the zeros that follow it, and the digits after those.
fn split(value: Decimal, buffer: &mut itoa::Buffer) -> (&[u8], usize, &[u8]) {
    let digits = buffer.format(value.unscaled.unsigned_abs()).as_bytes();
    let (whole, fraction) = digits.split_at(digits.len().saturating_sub(value.scale.into()));
    (whole, usize::from(value.scale) - fraction.len(), fraction)
}

pub(super) fn write_text(value: Decimal, out: &mut BytesMut) {
    let mut buffer = itoa::Buffer::new();
    let (whole, zeros, fraction) = split(value, &mut buffer);
    if value.unscaled < 0 {
        out.extend_from_slice(b"-");
    }
    out.extend_from_slice(if whole.is_empty() { b"0" } else { whole });
    if value.scale > 0 {
        out.extend_from_slice(b".");
        out.resize(out.len() + zeros, b'0');
        out.extend_from_slice(fraction);
    }
}

pub(super) fn write_binary(value: Decimal, out: &mut BytesMut) {
    let mut buffer = itoa::Buffer::new();
    let (whole, zeros, fraction) = split(value, &mut buffer);
    let padding = |digits: usize| repeat_n(&b'0', digits.next_multiple_of(GROUP_DIGITS) - digits);
    let digits = padding(whole.len()).chain(whole).chain(repeat_n(&b'0', zeros)).chain(fraction);
    // Arrow's greatest scale is 127.
    let mut groups = [0_u16; 64];
    for (index, digit) in digits.chain(padding(value.scale.into())).enumerate() {
        if let Some(group) = groups.get_mut(index / GROUP_DIGITS) {
            *group = *group * 10 + u16::from(digit - b'0');
        }
    }
    let first = groups.iter().position(|group| *group != 0);
    let end = groups.iter().rposition(|group| *group != 0).map_or(0, |last| last + 1);
    let groups = groups.get(first.unwrap_or(0)..end).unwrap_or_default();
    let short = |count: usize| u16::try_from(count).unwrap_or(u16::MAX);
    let weight =
        first.map_or(0, |first| short(whole.len().div_ceil(GROUP_DIGITS)).wrapping_sub(short(first + 1)));
    let sign = if value.unscaled < 0 { NEGATIVE } else { POSITIVE };
    for word in [short(groups.len()), weight, sign, value.scale.into()].iter().chain(groups) {
        out.extend_from_slice(&word.to_be_bytes());
    }
}

/// Turns the binary format into text with the same digits after the point, or into `NaN` or `[-]Infinity`.
///
/// A number with many zeros gets an exponent, so that the text is not much longer than `bytes`.
pub(crate) fn read_binary(bytes: &[u8]) -> Option<String> {
    let (words, []) = bytes.as_chunks::<2>() else { return None };
    let ([count, weight, sign, scale], groups) = words.split_first_chunk()?;
    let sign = match u16::from_be_bytes(*sign) {
        POSITIVE => "",
        NEGATIVE => "-",
        NAN => return Some("NaN".to_owned()),
        INFINITY => return Some("Infinity".to_owned()),
        NEGATIVE_INFINITY => return Some("-Infinity".to_owned()),
        _ => return None,
    };
    let (count, scale) = (u16::from_be_bytes(*count), u16::from_be_bytes(*scale));
    if usize::from(count) != groups.len() {
        return None;
    }
    let mut digits = String::with_capacity(GROUP_DIGITS * groups.len());
    for group in groups {
        write!(digits, "{:04}", Some(u16::from_be_bytes(*group)).filter(|group| *group < 10_000)?).ok()?;
    }
    let exponent = 4 * (isize::from(i16::from_be_bytes(*weight)) + 1 - isize::try_from(count).ok()?);
    let zeros = exponent + isize::try_from(scale).ok()?;
    let limit = 2 * usize::from(DECIMAL_DIGITS_MAX);
    let scale = usize::from(scale);
    if scale > limit || zeros > limit.cast_signed() {
        return Some(format!("{sign}0{digits}e{exponent}"));
    }
    // From here on, the last digit is that of the scale.
    digits.extend(repeat_n('0', usize::try_from(zeros).unwrap_or(0)));
    digits.truncate(digits.len().saturating_sub(zeros.min(0).unsigned_abs()));
    let digits = format!("{:0>1$}", digits.trim_start_matches('0'), scale + 1);
    let (whole, fraction) = digits.split_at_checked(digits.len() - scale)?;
    Some(format!("{sign}{whole}{}{fraction}", if scale > 0 { "." } else { "" }))
}
