//! Chooses the encoding of pages: all candidates are tried on one page, and the following pages use the winner.

use parquet::basic::Encoding;
use parquet::errors::{ParquetError, Result};

use super::bit_packing::put_keys;
use super::compression::{Body, Compressor};

/// Pages from one trial to the next.
pub(super) const TRIAL_PAGES: usize = 32;
/// Pages from one trial to the next if values have become more expensive meanwhile.
const TRIAL_PAGES_MIN: usize = 4;

/// The encoded values of a page.
pub(super) struct Encoded {
    pub(super) encoding: Encoding,
    pub(super) body: Body,
}

/// The outcome of the last trial.
#[derive(Debug, Default)]
pub(super) struct Selector {
    winner: usize,
    is_compressed: bool,
    /// Cost of 1,024 values in the trial.
    rate: usize,
    pages: usize,
    pages_to_trial: usize,
}

impl Selector {
    /// Encodes a page of `values` values. `encode` gets a candidate, and whether to try compression. Earlier
    /// candidates win ties, so those that decode faster come first.
    pub(super) fn encode<C: Copy>(
        &mut self,
        candidates: &[C],
        values: usize,
        encode: &mut dyn FnMut(C, bool) -> Result<Encoded>,
    ) -> Result<Encoded> {
        let rate = |page: &Encoded| page.body.cost() * 1_024 / values.max(1);
        self.pages += 1;
        if let Some(winner) = candidates.get(self.winner).filter(|_| self.pages < self.pages_to_trial) {
            let page = encode(*winner, self.is_compressed)?;
            if rate(&page) > self.rate + self.rate / 4 + 32 {
                self.pages_to_trial = TRIAL_PAGES_MIN;
            }
            return Ok(page);
        }
        let mut best: Option<(usize, Encoded)> = None;
        for (at, candidate) in candidates.iter().enumerate() {
            let page = encode(*candidate, true)?;
            if best.as_ref().is_none_or(|(_, best)| page.body.cost() < best.body.cost()) {
                best = Some((at, page));
            }
        }
        let (winner, page) = best.ok_or_else(|| ParquetError::General("no encoding to try".to_owned()))?;
        // A few values say little about the next page.
        let pages_to_trial = if values < 256 { TRIAL_PAGES_MIN } else { TRIAL_PAGES };
        let is_compressed = page.body.is_compressed;
        *self = Self { winner, is_compressed, rate: rate(&page), pages: 0, pages_to_trial };
        Ok(page)
    }

    /// Encodes a page of dictionary keys.
    pub(super) fn encode_keys(&mut self, keys: &[u32], compressor: &mut Compressor) -> Result<Encoded> {
        self.encode(&[false, true], keys.len(), &mut |is_aligned, compress| {
            let mut raw = Vec::with_capacity(2 * keys.len() + 32);
            put_keys(keys, is_aligned, &mut raw);
            let body = if compress { compressor.numbers(raw)? } else { Body::raw(raw) };
            Ok(Encoded { encoding: Encoding::RLE_DICTIONARY, body })
        })
    }
}
