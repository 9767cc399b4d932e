//! Boolean pages.

use arrow_buffer::{BooleanBufferBuilder, NullBuffer};

use super::bit_pack::word_at;
use super::header::Encoding;
use super::hybrid;
use super::page::Page;

/// Appends a bit for each row of `page`.
pub(crate) fn decode(page: &Page, values: &mut BooleanBufferBuilder) -> Option<()> {
    let count = page.count();
    let runs;
    let bits = match page.encoding {
        _ if count == 0 => &[],
        Encoding::Plain => page.values.get(..count.div_ceil(8))?,
        Encoding::Rle => {
            runs = hybrid::bits(hybrid::length_prefixed(&mut page.values.as_ref())?, count)?;
            runs.values()
        }
        _ => return None,
    };
    match &page.nulls {
        None => values.append_packed_range(0..count, bits),
        Some(nulls) => spread(bits, nulls, values),
    }
    Some(())
}

/// Appends `bits` with an unset bit inserted for each NULL.
fn spread(bits: &[u8], nulls: &NullBuffer, values: &mut BooleanBufferBuilder) {
    let mut next = 0;
    for (valid, start) in nulls.inner().bit_chunks().iter_padded().zip((0..nulls.len()).step_by(64)) {
        let mut word = word_at(bits, next);
        let mut gaps = if valid == 0 { 0 } else { !valid };
        while gaps != 0 {
            let below = (gaps - 1) & !gaps;
            word = (word & below) | ((word & !below) << 1);
            gaps &= gaps - 1;
        }
        values.append_word(word & valid, (nulls.len() - start).min(64));
        next += valid.count_ones() as usize;
    }
}
