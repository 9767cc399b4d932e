//! Encodes a column chunk of text or binary values.
//!
//! Values go into a dictionary, because filters and grouping then work on its few entries. The first pages are held
//! back, and are written without it if most of their values are distinct. A full dictionary is given up.

use std::ops::Range;

use arrow_array::cast::AsArray;
use arrow_array::types::Int32Type;
use arrow_array::{Array, BinaryArray};
use arrow_buffer::ArrowNativeType as _;
use datafusion::common::HashMap;
use model::invariant::{self, Invariant as _};
use parquet::basic::Encoding;
use parquet::errors::{ParquetError, Result};
use parquet::file::statistics::{Statistics, ValueStatistics};
use parquet::schema::types::ColumnDescPtr;

use super::bit_packing::{put_deltas, put_length};
use super::chunk::{Chunk, ClosedChunk, DICTIONARY_BYTES_MAX, PAGE_ROWS, PageRows, PageSummary};
use super::compression::{Body, Compressor};
use super::error::internal;
use super::recent_keys::{RecentKeys, ShortValue};
use super::selector::{Encoded, Selector};
use crate::format::schema::FIELD_TBNAME;

/// A page without a dictionary ends early once its values are longer than this.
const PAGE_BYTES_MAX: usize = 1 << 20;
/// Minimum and maximum are shortened to about this length.
const BOUND_BYTES: usize = 64;

const HAS_ENTRY: &str = "a key has an entry";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mode {
    Sampling,
    Dictionary,
    Direct,
}

pub(super) struct TextEncoder {
    chunk: Chunk,
    mode: Mode,
    /// Values after which the sample is complete.
    sample_values: usize,
    /// Pages that are not encoded yet.
    pending: Vec<PageRows>,
    /// The values of the pending pages and the open page, as positions in `entries`.
    keys: Vec<u32>,
    /// The dictionary, or in [`Mode::Direct`] the values of the open page.
    entries: Entries,
    lookup: HashMap<Box<[u8]>, u32>,
    /// The finished dictionary page and its number of entries.
    dictionary: Option<(Body, usize)>,
    selector: Selector,
    /// False for `tbname`. Scans find tables by the table index, and its bounds would be a large part of a small file.
    keeps_bounds: bool,
    bounds: Option<(Vec<u8>, Vec<u8>)>,
}

impl TextEncoder {
    pub(super) fn new(column: ColumnDescPtr, sample_values: usize) -> Self {
        let info = column.self_type().get_basic_info();
        let is_tbname = info.has_id() && info.id() == FIELD_TBNAME;
        Self {
            chunk: Chunk::new(column),
            mode: Mode::Sampling,
            sample_values,
            pending: Vec::new(),
            keys: Vec::new(),
            entries: Entries::default(),
            lookup: HashMap::default(),
            dictionary: None,
            selector: Selector::default(),
            keeps_bounds: !is_tbname,
            bounds: None,
        }
    }

    pub(super) fn held_bytes(&self) -> usize {
        let dictionary = self.dictionary.as_ref().map_or(0, |(body, _)| body.bytes.len());
        let entries = 2 * self.entries.plain.len() + 48 * self.entries.ranges.len();
        self.chunk.held_bytes() + 4 * self.keys.capacity() + entries + dictionary
    }

    /// Appends rows, which must not pass the end of the open page. A dictionary array must not have NULLs.
    pub(super) fn write(&mut self, array: &dyn Array, compressor: &mut Compressor) -> Result<()> {
        if let Some(array) = array.as_dictionary_opt::<Int32Type>() {
            let values = binary(array.values())?;
            for run in array.keys().values().chunk_by(|before, key| before == key) {
                let key = usize::try_from(run.first().copied().unwrap_or_default())?;
                self.write_run(values.value(key), run.len(), compressor)?;
            }
            return Ok(());
        }
        let (array, mut done) = (binary(array)?, 0);
        let (data, offsets, mut recent) = (array.value_data(), array.value_offsets(), RecentKeys::new());
        let all = array.nulls().is_none().then_some((0, array.len()));
        for (from, to) in array.nulls().into_iter().flat_map(|nulls| nulls.valid_slices()).chain(all) {
            let offsets = offsets.get(from..=to).invariant("each row has offsets").map_err(internal)?;
            for (row, [start, end]) in (from..to).zip(offsets.array_windows::<2>()) {
                let short = match self.mode {
                    Mode::Direct => None,
                    _ => ShortValue::at(data, start.as_usize()..end.as_usize()),
                };
                if let Some(key) = short.and_then(|short| recent.get(short)) {
                    self.keys.push(key);
                    continue;
                }
                let key = self.key(array.value(row));
                self.keys.push(key);
                if let Some(short) = short {
                    recent.insert(short, key);
                }
                // After a page that ends here the mode is `Direct`, which does not use `recent`.
                if self.is_full() {
                    let nulls = array.nulls().map(|nulls| nulls.slice(done, row + 1 - done));
                    self.chunk.add_rows(row + 1 - done, nulls.as_ref());
                    self.end_page(false, compressor)?;
                    done = row + 1;
                }
            }
        }
        let nulls = array.nulls().map(|nulls| nulls.slice(done, array.len() - done));
        if done < array.len() && self.chunk.add_rows(array.len() - done, nulls.as_ref()) {
            self.end_page(false, compressor)?;
        }
        Ok(())
    }

    fn write_run(&mut self, value: &[u8], rows: usize, compressor: &mut Compressor) -> Result<()> {
        let key = self.key(value);
        self.keys.resize(self.keys.len() + rows, key);
        if self.chunk.add_rows(rows, None) || self.is_full() {
            self.end_page(false, compressor)?;
        }
        Ok(())
    }

    pub(super) fn close(mut self, compressor: &mut Compressor) -> Result<ClosedChunk> {
        self.end_page(true, compressor)?;
        let (min, max) = self.bounds.map(|(min, max)| (min.into(), max.into())).unzip();
        let statistics = ValueStatistics::new(min, max, None, Some(self.chunk.null_count()), false);
        // They may have been shortened.
        let statistics = statistics.with_min_is_exact(false).with_max_is_exact(false);
        self.chunk.close(self.dictionary, Statistics::ByteArray(statistics))
    }

    #[inline]
    fn key(&mut self, value: &[u8]) -> u32 {
        if self.mode == Mode::Direct {
            return self.entries.push(value);
        }
        if let Some(key) = self.lookup.get(value) {
            return *key;
        }
        let key = self.entries.push(value);
        self.lookup.insert(value.into(), key);
        key
    }

    fn is_full(&self) -> bool {
        self.entries.plain.len()
            > if self.mode == Mode::Direct { PAGE_BYTES_MAX } else { DICTIONARY_BYTES_MAX }
    }

    fn end_page(&mut self, is_last: bool, compressor: &mut Compressor) -> Result<()> {
        self.pending.extend(self.chunk.end_page(compressor)?);
        let is_final = is_last || self.is_full();
        if self.mode == Mode::Sampling {
            if !is_final && self.keys.len() < self.sample_values {
                return Ok(());
            }
            let plain_bytes: Option<usize> =
                self.keys.iter().map(|key| Some(4 + self.entries.get(*key)?.len())).sum();
            let plain_bytes = plain_bytes.invariant(HAS_ENTRY).map_err(internal)?;
            let repeats = 3 * self.entries.plain.len() < 2 * plain_bytes;
            self.mode = if repeats { Mode::Dictionary } else { Mode::Direct };
        }
        let mut keys = std::mem::take(&mut self.keys);
        let mut rest = keys.as_slice();
        for page in std::mem::take(&mut self.pending) {
            let keys = rest.split_off(..page.values).invariant("a page has its values").map_err(internal)?;
            let encoded = match self.mode {
                Mode::Dictionary => self.selector.encode_keys(keys, compressor)?,
                _ => self.encode_direct(keys, compressor)?,
            };
            let summary = self.summarize(keys).invariant(HAS_ENTRY).map_err(internal)?;
            self.chunk.push(page, &encoded, summary);
        }
        invariant::ensure(rest.is_empty(), "each value is in a page").map_err(internal)?;
        keys.clear();
        keys.shrink_to(PAGE_ROWS);
        self.keys = keys;
        if self.mode == Mode::Dictionary && is_final {
            let plain = std::mem::take(&mut self.entries.plain);
            self.dictionary = Some((compressor.values(plain)?, self.entries.ranges.len()));
            (self.mode, self.selector) = (Mode::Direct, Selector::default());
        }
        if self.mode == Mode::Direct {
            self.entries.plain.clear();
            self.entries.ranges.clear();
            self.lookup = HashMap::default();
        }
        Ok(())
    }

    fn encode_direct(&mut self, keys: &[u32], compressor: &mut Compressor) -> Result<Encoded> {
        if keys.is_empty() {
            return Ok(Encoded { encoding: Encoding::PLAIN, body: Body::default() });
        }
        let mut values: Vec<&[u8]> = Vec::with_capacity(keys.len());
        for key in keys {
            values.push(self.entries.get(*key).invariant(HAS_ENTRY).map_err(internal)?);
        }
        let candidates = [Encoding::DELTA_LENGTH_BYTE_ARRAY, Encoding::DELTA_BYTE_ARRAY];
        self.selector.encode(&candidates, values.len(), &mut |encoding, _| {
            let raw = delta_bytes(&values, encoding == Encoding::DELTA_BYTE_ARRAY);
            Ok(Encoded { encoding, body: compressor.values(raw)? })
        })
    }

    /// `None` if a key has no entry.
    fn summarize(&mut self, keys: &[u32]) -> Option<PageSummary> {
        let mut seen = vec![false; self.entries.ranges.len()];
        let (mut text_bytes, mut bounds) = (0, None::<(&[u8], &[u8])>);
        for key in keys {
            text_bytes += self.entries.ranges.get(*key as usize)?.len();
            let seen = seen.get_mut(*key as usize)?;
            if self.keeps_bounds && !*seen {
                *seen = true;
                let value = self.entries.get(*key)?;
                bounds = Some(bounds.map_or((value, value), |(min, max)| (min.min(value), max.max(value))));
            }
        }
        let bounds = bounds.map(|(min, max)| (lower_bound(min).to_vec(), upper_bound(max)));
        if let Some((min, max)) = bounds.clone() {
            self.bounds = Some(match self.bounds.take() {
                Some((least, largest)) => (least.min(min), largest.max(max)),
                None => (min, max),
            });
        }
        Some(PageSummary { bounds, text_bytes: Some(text_bytes) })
    }
}

/// Values in the plain encoding, in which each follows its length.
#[derive(Default)]
struct Entries {
    plain: Vec<u8>,
    ranges: Vec<Range<usize>>,
}

impl Entries {
    fn push(&mut self, value: &[u8]) -> u32 {
        put_length(value.len(), &mut self.plain);
        self.ranges.push(self.plain.len()..self.plain.len() + value.len());
        self.plain.extend_from_slice(value);
        u32::try_from(self.ranges.len() - 1).unwrap_or(u32::MAX)
    }

    fn get(&self, key: u32) -> Option<&[u8]> {
        self.plain.get(self.ranges.get(key as usize)?.clone())
    }
}

fn binary(array: &dyn Array) -> Result<BinaryArray> {
    let text = || array.as_string_opt::<i32>().map(|text| BinaryArray::from(text.clone()));
    let binary = array.as_binary_opt::<i32>().cloned().or_else(text);
    binary.ok_or_else(|| ParquetError::General(format!("cannot encode {} as text", array.data_type())))
}

/// DELTA_BYTE_ARRAY if `shares_prefixes`, otherwise DELTA_LENGTH_BYTE_ARRAY.
fn delta_bytes(values: &[&[u8]], shares_prefixes: bool) -> Vec<u8> {
    let length = |bytes: usize| (bytes as u64).cast_signed();
    let (mut out, mut suffixes) = (Vec::new(), values.to_vec());
    if shares_prefixes {
        let mut prefixes = vec![0; values.len()];
        for ((suffix, prefix), before) in suffixes.iter_mut().zip(&mut prefixes).skip(1).zip(values) {
            let shared = suffix.iter().zip(*before).take_while(|(a, b)| a == b).count();
            (*prefix, *suffix) = (length(shared), suffix.split_at(shared).1);
        }
        put_deltas(&prefixes, 4, &mut out);
    }
    put_deltas(&suffixes.iter().map(|suffix| length(suffix.len())).collect::<Vec<_>>(), 4, &mut out);
    out.reserve(suffixes.iter().map(|suffix| suffix.len()).sum());
    suffixes.iter().for_each(|suffix| out.extend_from_slice(suffix));
    out
}

/// A short prefix of `value` that does not end within a UTF-8 character.
fn lower_bound(value: &[u8]) -> &[u8] {
    let is_boundary = |end: &usize| value.get(*end).is_none_or(|byte| byte & 0xC0 != 0x80);
    value.get(..(0..=BOUND_BYTES).rev().find(is_boundary).unwrap_or(0)).unwrap_or(value)
}

/// A short value that is not less than `value`, and is UTF-8 if that is. It is `value` itself if there is none.
fn upper_bound(value: &[u8]) -> Vec<u8> {
    let Some(prefix) = value.get(..BOUND_BYTES).filter(|_| value.len() > BOUND_BYTES) else {
        return value.to_vec();
    };
    let raised = match std::str::from_utf8(value) {
        Ok(text) => text
            .char_indices()
            .take_while(|(at, _)| *at < BOUND_BYTES)
            .filter_map(|(at, last)| Some((at, char::from_u32(u32::from(last) + 1)?)))
            .last()
            .map(|(at, next)| (at, next.to_string().into_bytes())),
        Err(_) => {
            prefix.iter().enumerate().rev().find_map(|(at, last)| Some((at, vec![last.checked_add(1)?])))
        }
    };
    raised.map_or_else(|| value.to_vec(), |(at, last)| [prefix.split_at(at).0, &last].concat())
}
