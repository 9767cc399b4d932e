//! Text and binary pages without a dictionary.
//!
//! With shared prefixes, a small page can decode to hundreds of megabytes. So a page is indexed once, and only the
//! requested rows are copied from it.

use std::ops::Range;
use std::sync::Arc;

use arrow_array::{ArrayRef, BinaryArray, StringArray};
use arrow_buffer::{NullBuffer, OffsetBuffer};
use arrow_schema::DataType;
use bytes::Bytes;

use super::header::Encoding;
use super::page::Page;
use super::{delta, hybrid};

/// PLAIN puts a 32-bit length before each value.
const LENGTH_BYTES: usize = 4;
/// A page of prefixed values up to this size is expanded at once, with copies of a fixed size that need no call.
const SHORT_BYTES: usize = 48;
/// The bytes from `SHORT_BYTES - n` on are a mask of the first `n` bytes of a value.
static PREFIX_MASKS: [[u8; SHORT_BYTES]; 2] = [[0xff; SHORT_BYTES], [0; SHORT_BYTES]];

/// An indexed page.
#[derive(Debug)]
pub(crate) struct TextPage {
    nulls: Option<NullBuffer>,
    bytes: Bytes,
    /// Where each stored value begins in `bytes`, and where the last one ends.
    offsets: Vec<i32>,
    layout: Layout,
}

#[derive(Debug)]
enum Layout {
    /// The values follow each other.
    Contiguous,
    /// Each value follows its length.
    Plain,
    /// Only suffixes are stored. `last` is the value before the one numbered `next`.
    Prefixed { prefixes: Vec<i32>, next: usize, last: Vec<u8> },
}

impl TextPage {
    /// Indexes a page whose values must not exceed `bytes_max` in all.
    pub(crate) fn new(page: Page, bytes_max: usize) -> Option<Self> {
        let count = page.count();
        let (mut bytes, mut offsets) = (page.values.as_ref(), vec![0]);
        let layout = match page.encoding {
            _ if count == 0 => Layout::Contiguous,
            Encoding::Plain => {
                let mut rest = bytes;
                offsets.reserve(count.min(bytes.len() / LENGTH_BYTES));
                for _ in 0..count {
                    hybrid::length_prefixed(&mut rest)?;
                    offsets.push(i32::try_from(bytes.len() - rest.len()).ok()?);
                }
                Layout::Plain
            }
            Encoding::DeltaLengths => {
                bytes = delta::decode(bytes, count, &mut offsets)?;
                accumulate(&mut offsets, bytes.len())?;
                Layout::Contiguous
            }
            Encoding::DeltaPrefixes => {
                let mut prefixes = Vec::new();
                bytes = delta::decode(delta::decode(bytes, count, &mut prefixes)?, count, &mut offsets)?;
                let (total, longest) = check_prefixes(&prefixes, offsets.get(1..)?, bytes_max)?;
                if longest <= SHORT_BYTES {
                    let bytes = expand_short(&prefixes, offsets.get_mut(1..)?, bytes, total)?.into();
                    return Some(Self { bytes, nulls: page.nulls, offsets, layout: Layout::Contiguous });
                }
                accumulate(&mut offsets, bytes.len())?;
                Layout::Prefixed { prefixes, next: 0, last: Vec::new() }
            }
            _ => return None,
        };
        Some(Self { bytes: page.values.slice_ref(bytes), nulls: page.nulls, offsets, layout })
    }

    /// Copies rows of the page to an array of `data_type`, which is `Utf8` or `Binary`.
    pub(crate) fn array(&mut self, rows: Range<usize>, data_type: &DataType) -> Option<ArrayRef> {
        let rank = |row: usize| match &self.nulls {
            Some(nulls) => (row <= nulls.len()).then(|| nulls.inner().slice(0, row).count_set_bits()),
            None => Some(row),
        };
        let values = rank(rows.start)?..rank(rows.end)?;
        let nulls = self.nulls.as_ref().map(|nulls| nulls.slice(rows.start, rows.len()));
        let (mut offsets, data) = self.copy(values)?;
        if let Some(nulls) = &nulls {
            let mut at = 0;
            let ends = nulls.iter().map(|is_valid| {
                at += usize::from(is_valid);
                offsets.get(at).copied().unwrap_or_default()
            });
            offsets = std::iter::once(0).chain(ends).collect();
        }
        let (offsets, data) = (OffsetBuffer::new(offsets.into()), data.into());
        Some(match data_type {
            DataType::Utf8 => Arc::new(StringArray::try_new(offsets, data, nulls).ok()?),
            _ => Arc::new(BinaryArray::try_new(offsets, data, nulls).ok()?),
        })
    }

    /// The offsets and bytes of the values with these numbers.
    fn copy(&mut self, values: Range<usize>) -> Option<(Vec<i32>, Vec<u8>)> {
        let stored = self.offsets.get(values.start..=values.end)?;
        let (first, end) = (*stored.first()?, *stored.last()?);
        let bytes = |start: i32, end: i32| self.bytes.get(size(start)..size(end));
        let (mut offsets, mut data) = (Vec::with_capacity(stored.len()), Vec::new());
        match &mut self.layout {
            Layout::Contiguous => {
                offsets.extend(stored.iter().map(|offset| offset - first));
                data = bytes(first, end)?.to_vec();
            }
            Layout::Plain => {
                offsets.push(0);
                data.reserve_exact(size(end - first).checked_sub(LENGTH_BYTES * values.len())?);
                for [start, end] in stored.array_windows() {
                    data.extend_from_slice(bytes(*start, *end)?.get(LENGTH_BYTES..)?);
                    offsets.push(i32::try_from(data.len()).ok()?);
                }
            }
            Layout::Prefixed { prefixes, next, last } => {
                offsets.push(0);
                let shared: usize = prefixes.get(values.clone())?.iter().map(|prefix| size(*prefix)).sum();
                data.reserve_exact(shared + size(end - first));
                let from = if *next <= values.start { *next } else { 0 };
                let suffixes = self.offsets.get(from..=values.end)?.array_windows();
                for ((at, [start, end]), prefix) in (from..).zip(suffixes).zip(prefixes.get(from..)?) {
                    last.truncate(size(*prefix));
                    last.extend_from_slice(bytes(*start, *end)?);
                    if at >= values.start {
                        data.extend_from_slice(last);
                        offsets.push(i32::try_from(data.len()).ok()?);
                    }
                }
                *next = values.end;
            }
        }
        Some((offsets, data))
    }
}

/// An offset or a length that is known not to be negative.
fn size(value: i32) -> usize {
    value.cast_unsigned() as usize
}

/// Turns lengths into ascending end offsets, which must lie within `bytes`.
fn accumulate(lengths: &mut [i32], bytes: usize) -> Option<()> {
    let mut end = 0_i32;
    for length in lengths {
        end = end.checked_add(*length).filter(|_| *length >= 0)?;
        *length = end;
    }
    (size(end) <= bytes).then_some(())
}

/// Checks that each prefix lies within the previous value, and that the values fit in `bytes_max`. Returns their
/// total length and the greatest one.
fn check_prefixes(prefixes: &[i32], suffixes: &[i32], bytes_max: usize) -> Option<(usize, usize)> {
    let (mut length, mut longest, mut total) = (0, 0, 0_usize);
    for (prefix, suffix) in prefixes.iter().zip(suffixes) {
        length = prefix.checked_add(*suffix).filter(|_| (0..=length).contains(prefix) && *suffix >= 0)?;
        longest = length.max(longest);
        total = total.saturating_add(size(length));
    }
    (total <= bytes_max).then_some((total, size(longest)))
}

/// Joins checked prefixes and suffixes to values of `total` bytes, and turns the `lengths` of the suffixes into the
/// end offsets of the values.
fn expand_short(prefixes: &[i32], lengths: &mut [i32], suffixes: &[u8], total: usize) -> Option<Vec<u8>> {
    let padded = [&[0; SHORT_BYTES], suffixes, &[0; SHORT_BYTES]].concat();
    let (mut data, mut read, mut end) = (vec![0; total + SHORT_BYTES], 0, 0);
    // The value stays in registers. Reading it back from `data` would wait for the writes.
    let mut value = [0_u8; SHORT_BYTES];
    for (prefix, length) in prefixes.iter().zip(lengths) {
        let unshared = SHORT_BYTES.checked_sub(size(*prefix))?;
        let mask: &[u8; SHORT_BYTES] = PREFIX_MASKS.as_flattened().get(unshared..)?.first_chunk()?;
        let suffix: &[u8; SHORT_BYTES] = padded.get(read + unshared..)?.first_chunk()?;
        for ((byte, mask), suffix) in value.iter_mut().zip(mask).zip(suffix) {
            *byte = (*byte & mask) | (suffix & !mask);
        }
        *data.get_mut(end..)?.first_chunk_mut()? = value;
        read += size(*length);
        end += size(*prefix) + size(*length);
        *length = i32::try_from(end).ok()?;
    }
    data.truncate(total);
    (read <= suffixes.len()).then_some(data)
}
