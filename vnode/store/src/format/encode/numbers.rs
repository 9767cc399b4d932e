//! Encodes a column chunk of a fixed-width type.
//!
//! The first pages are held back as a sample, which decides whether the chunk has a dictionary. The chunk gives the
//! dictionary up when it is full or another encoding has become clearly cheaper.

use arrow_buffer::NullBuffer;
use datafusion::common::HashMap;
use model::invariant::{self, Invariant as _};
use parquet::basic::Encoding;
use parquet::errors::Result;
use parquet::schema::types::ColumnDescPtr;

use super::bit_packing::put_deltas;
use super::chunk::{Chunk, ClosedChunk, DICTIONARY_BYTES_MAX, PAGE_ROWS, PageRows, PageSummary};
use super::compression::{Body, Compressor};
use super::error::internal;
use super::physical::Physical;
use super::selector::{Encoded, Selector, TRIAL_PAGES};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mode {
    Sampling,
    Dictionary,
    Direct,
}

pub(super) struct NumberEncoder {
    chunk: Chunk,
    physical: Physical,
    mode: Mode,
    /// Values after which the sample is complete.
    sample_values: usize,
    /// Pages that are not encoded yet.
    pending: Vec<PageRows>,
    /// The values of the pending pages and the open page, without NULLs.
    values: Vec<i64>,
    dictionary: Dictionary,
    dictionary_pages: usize,
    keys: Selector,
    direct: Selector,
    bounds: Option<(i64, i64)>,
}

impl NumberEncoder {
    pub(super) fn new(column: ColumnDescPtr, physical: Physical, sample_values: usize) -> Self {
        Self {
            chunk: Chunk::new(column),
            physical,
            mode: if physical == Physical::Boolean { Mode::Direct } else { Mode::Sampling },
            sample_values,
            pending: Vec::new(),
            values: Vec::new(),
            dictionary: Dictionary::default(),
            dictionary_pages: 0,
            keys: Selector::default(),
            direct: Selector::default(),
            bounds: None,
        }
    }

    pub(super) fn held_bytes(&self) -> usize {
        self.chunk.held_bytes() + 8 * self.values.capacity() + 32 * self.dictionary.entries.len()
    }

    /// Appends rows, which must not pass the end of the open page.
    pub(super) fn write(
        &mut self,
        values: &[i64],
        nulls: Option<&NullBuffer>,
        compressor: &mut Compressor,
    ) -> Result<()> {
        match nulls {
            None => self.values.extend_from_slice(values),
            Some(nulls) => {
                for (start, end) in nulls.valid_slices() {
                    let valid = values.get(start..end).invariant("each row has a value");
                    self.values.extend_from_slice(valid.map_err(internal)?);
                }
            }
        }
        if self.chunk.add_rows(values.len(), nulls) {
            self.pending.extend(self.chunk.end_page(compressor)?);
            if self.mode != Mode::Sampling || self.values.len() >= self.sample_values {
                self.encode_pending(false, compressor)?;
            }
        }
        Ok(())
    }

    /// `is_exceptions` stores a chunk without values as one page.
    pub(super) fn close(mut self, is_exceptions: bool, compressor: &mut Compressor) -> Result<ClosedChunk> {
        self.pending.extend(self.chunk.end_page(compressor)?);
        self.encode_pending(true, compressor)?;
        if is_exceptions {
            self.chunk.merge_null_pages();
        }
        let entries = &self.dictionary.entries;
        let dictionary = match self.dictionary_pages {
            0 => None,
            _ => Some((compressor.values(self.physical.plain(entries))?, entries.len())),
        };
        let statistics = self.physical.statistics(self.bounds, self.chunk.null_count());
        self.chunk.close(dictionary, statistics)
    }

    fn encode_pending(&mut self, is_last: bool, compressor: &mut Compressor) -> Result<()> {
        let mut values = std::mem::take(&mut self.values);
        let is_sample = self.mode == Mode::Sampling;
        if is_sample {
            let wins = !values.is_empty() && self.dictionary_wins(&values, is_last, compressor)?;
            self.mode = if wins { Mode::Dictionary } else { Mode::Direct };
        }
        let mut rest = values.as_slice();
        for page in std::mem::take(&mut self.pending) {
            let values =
                rest.split_off(..page.values).invariant("a page has its values").map_err(internal)?;
            let encoded = match self.mode {
                Mode::Dictionary => self.encode_keys(values, is_sample, compressor)?,
                _ => self.encode_direct(values, compressor)?,
            };
            let summary = self.summarize(values);
            self.chunk.push(page, &encoded, summary);
        }
        invariant::ensure(rest.is_empty(), "each value is in a page").map_err(internal)?;
        values.clear();
        values.shrink_to(PAGE_ROWS);
        self.values = values;
        Ok(())
    }

    fn summarize(&mut self, values: &[i64]) -> PageSummary {
        let bounds = self.physical.bounds(values);
        let all: Vec<i64> = bounds.into_iter().chain(self.bounds).flat_map(<[i64; 2]>::from).collect();
        self.bounds = self.physical.bounds(&all);
        let plain = |value| self.physical.plain(&[value]);
        PageSummary { bounds: bounds.map(|(min, max)| (plain(min), plain(max))), text_bytes: None }
    }

    /// Compares the encodings on the first and the last page of the sample.
    fn dictionary_wins(
        &mut self,
        sample: &[i64],
        is_last: bool,
        compressor: &mut Compressor,
    ) -> Result<bool> {
        let first = sample.chunks(PAGE_ROWS).next().unwrap_or_default();
        let direct = self.encode_direct(first, compressor)?.body.cost();
        let (mut dictionary, mut sizes) = (Dictionary::default(), Vec::new());
        for page in sample.chunks(PAGE_ROWS) {
            dictionary.intern(page);
            let entries = dictionary.entries.len();
            sizes.push(entries);
            let has_wider_keys = entries > 256 && entries.ilog2() as usize * first.len() > 8 * direct;
            if has_wider_keys || (sizes.len() == 2 && entries * 50 > 2 * PAGE_ROWS * 49) {
                return Ok(false);
            }
        }
        let last = sample.rchunks(PAGE_ROWS).next().unwrap_or_default();
        let direct = self.encode_direct(last, compressor)?.body.cost();
        let keys = Selector::default().encode_keys(&dictionary.intern(last), compressor)?.body.cost();
        let entries = dictionary.entries.len();
        let dictionary_bytes = compressor.values(self.physical.plain(&dictionary.entries))?.cost();
        // If more rows follow, the first entries serve them too, so only the recent growth counts.
        let growth = match sizes.iter().rev().nth(2).filter(|_| !is_last) {
            Some(earlier) => dictionary_bytes * (entries - earlier) / entries.max(1) / 4,
            None => dictionary_bytes * last.len() / sample.len().max(1),
        };
        Ok(keys + growth < direct)
    }

    fn encode_keys(
        &mut self,
        values: &[i64],
        is_sample: bool,
        compressor: &mut Compressor,
    ) -> Result<Encoded> {
        let known = self.dictionary.entries.len();
        let encoded = self.keys.encode_keys(&self.dictionary.intern(values), compressor)?;
        let added = self.dictionary.entries.len() - known;
        let is_due = added > PAGE_ROWS / 2 || (self.dictionary_pages + 1).is_multiple_of(TRIAL_PAGES);
        if is_due && !is_sample && !values.is_empty() {
            self.direct = Selector::default();
            let direct = self.encode_direct(values, compressor)?;
            if direct.body.cost() * 9 / 8 + 64 < encoded.body.cost() + added * self.physical.bytes() / 2 {
                self.dictionary.entries.truncate(known);
                self.mode = Mode::Direct;
                return Ok(direct);
            }
        }
        self.dictionary_pages += 1;
        if self.dictionary.entries.len() * self.physical.bytes() > DICTIONARY_BYTES_MAX {
            self.mode = Mode::Direct;
        }
        Ok(encoded)
    }

    fn encode_direct(&mut self, values: &[i64], compressor: &mut Compressor) -> Result<Encoded> {
        if values.is_empty() {
            return Ok(Encoded { encoding: Encoding::PLAIN, body: Body::default() });
        }
        let physical = self.physical;
        self.direct.encode(physical.encodings(), values.len(), &mut |encoding, compress| {
            let (raw, cuts) = match encoding {
                Encoding::BYTE_STREAM_SPLIT => physical.byte_streams(values),
                Encoding::DELTA_BINARY_PACKED => {
                    let mut raw = Vec::with_capacity(2 * values.len());
                    put_deltas(values, physical.bytes(), &mut raw);
                    (raw, Vec::new())
                }
                _ => (physical.plain(values), Vec::new()),
            };
            let body = match (compress, encoding) {
                (false, _) => Body::raw(raw),
                (true, Encoding::PLAIN) => compressor.values(raw)?,
                (true, _) => compressor.streams(raw, &cuts)?,
            };
            Ok(Encoded { encoding, body })
        })
    }
}

#[derive(Default)]
struct Dictionary {
    entries: Vec<i64>,
    keys: HashMap<i64, u32>,
}

impl Dictionary {
    /// The keys of `values`. Adds the missing ones.
    fn intern(&mut self, values: &[i64]) -> Vec<u32> {
        let key = |value: &i64| match self.keys.get(value) {
            Some(key) => *key,
            None => {
                let key = u32::try_from(self.entries.len()).unwrap_or(u32::MAX);
                self.entries.push(*value);
                self.keys.insert(*value, key);
                key
            }
        };
        values.iter().map(key).collect()
    }
}
