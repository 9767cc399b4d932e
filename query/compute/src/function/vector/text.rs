//! Functions of text without an allocation for each row.

use arrow::array::{Array as _, Int64Array, StringArray};
use arrow::buffer::OffsetBuffer;
use arrow_schema::ArrowError;

/// The bytes of all rows. Those of a sliced array are a part of its buffer.
fn bytes_of(texts: &StringArray) -> &[u8] {
    let offset = |row: usize| texts.value_offsets()[row].cast_unsigned() as usize;
    &texts.value_data()[offset(0)..offset(texts.len())]
}

pub(crate) fn character_counts(texts: &StringArray) -> Int64Array {
    let counts = if texts.is_ascii() {
        let offsets = texts.value_offsets();
        offsets.iter().zip(&offsets[1..]).map(|(start, end)| i64::from(end - start)).collect()
    } else {
        (0..texts.len()).map(|row| i64::try_from(texts.value(row).chars().count()).unwrap_or(0)).collect()
    };
    Int64Array::new(counts, texts.nulls().cloned())
}

/// Replaces each byte. `f` must change only ASCII.
pub(crate) fn map_bytes(texts: &StringArray, f: impl Fn(u8) -> u8) -> Result<StringArray, ArrowError> {
    let bytes: Vec<u8> = bytes_of(texts).iter().map(|byte| f(*byte)).collect();
    let offsets = match *texts.value_offsets() {
        [first @ 1..=i32::MAX, ..] => {
            OffsetBuffer::new(texts.offsets().iter().map(|at| at - first).collect())
        }
        _ => texts.offsets().clone(),
    };
    StringArray::try_new(offsets, bytes.into(), texts.nulls().cloned())
}

/// Replaces each text with a part of it.
pub(crate) fn map_parts(texts: &StringArray, f: impl Fn(&str) -> &str) -> Result<StringArray, ArrowError> {
    let mut bytes = Vec::with_capacity(bytes_of(texts).len());
    let offsets = OffsetBuffer::from_lengths((0..texts.len()).map(|row| {
        let part = f(texts.value(row));
        bytes.extend_from_slice(part.as_bytes());
        part.len()
    }));
    // Operators account for the capacity of a buffer.
    bytes.shrink_to_fit();
    StringArray::try_new(offsets, bytes.into(), texts.nulls().cloned())
}

/// Splits `text` after `characters`, or at its end.
#[inline]
pub(crate) fn split(text: &str, characters: usize) -> (&str, &str) {
    match text.split_at_checked(characters) {
        _ if characters >= text.len() => (text, ""),
        Some((head, tail)) if head.is_ascii() => (head, tail),
        _ => text.char_indices().nth(characters).map_or((text, ""), |(at, _)| text.split_at(at)),
    }
}

/// `str::find`, which takes long to set up its search for a short text.
#[inline]
pub(crate) fn find(text: &str, needle: &str) -> Option<usize> {
    let (bytes, wanted) = (text.as_bytes(), needle.as_bytes());
    if bytes.len() > 64 || wanted.is_empty() {
        return text.find(needle);
    }
    bytes.windows(wanted.len()).position(|window| window[0] == wanted[0] && window == wanted)
}

/// Appends `value` with at least `width` digits.
#[inline]
pub(crate) fn push_digits(text: &mut String, mut value: u64, width: usize) {
    let (mut digits, mut count) = ([b'0'; 20], 0);
    while value > 0 {
        digits[count] += (value % 10) as u8;
        (value, count) = (value / 10, count + 1);
    }
    digits.iter().take(count.max(width)).rev().for_each(|digit| text.push(char::from(*digit & 0x7f)));
}
