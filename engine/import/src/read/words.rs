//! Numbers the cells of a text column of Parquet, so that text which repeats is copied and examined once in each block.

use std::ops::Range;

use arrow::array::{Array as _, StringViewArray};
use hashbrown::HashMap;
use model::{Error, Result};

use super::record::{CELLS_MAX, Kind, LINE_BYTES_MAX};
use super::span::Span;
use super::text_views;

/// Short enough that a row of such words cannot be too long.
const WORD_BYTES_MAX: usize = LINE_BYTES_MAX / CELLS_MAX;
/// With fewer rows for each word, numbering them costs more than it saves.
const ROWS_PER_WORD_MIN: usize = 4;
/// The bits of a slot in [`Numbering::first_codes`].
const SLOT_BITS: u32 = 12;

/// One column of a block.
pub struct Words {
    pub array: StringViewArray,
    /// The number of each row's word; 0 for NULL. Equal text may have several numbers.
    pub codes: Vec<u16>,
    /// Where each word is in the text of the block.
    pub(super) spans: Vec<Span>,
}

impl Words {
    /// Appends each word to `text`. `None` if they are too many, too long or invalid.
    pub(super) fn of(array: &StringViewArray, text: &mut String) -> Option<Self> {
        let (codes, views) = number(array)?;
        let (base, mut bytes, mut spans) = (text.len(), Vec::<u8>::new(), vec![Span::default()]);
        for view in views {
            let start = bytes.len();
            text_views::append(array, view, &mut bytes)?;
            spans.push(Span::new(base + start, base + bytes.len(), Kind::String));
        }
        text.push_str(std::str::from_utf8(&bytes).ok()?);
        let are_valid = spans.iter().all(|span| text.is_char_boundary(span.range().start));
        are_valid.then(|| Self { array: array.clone(), codes, spans })
    }

    /// The number of words, with NULL.
    pub fn count(&self) -> usize {
        self.spans.len()
    }

    /// The codes of `rows`.
    #[inline]
    pub fn codes_of(&self, rows: Range<usize>) -> Result<&[u16]> {
        self.codes.get(rows).ok_or_else(|| Error::internal("a row without a code"))
    }

    pub(super) fn bytes_max(&self) -> usize {
        self.spans.iter().map(|span| span.range().len()).max().unwrap_or(0)
    }

    #[inline]
    pub(super) fn span(&self, row: usize) -> Option<Span> {
        self.spans.get(usize::from(*self.codes.get(row)?)).copied()
    }
}

/// The code of each row, and the views of the codes from 1. A view holds a short text, or else its place in a dictionary.
fn number(array: &StringViewArray) -> Option<(Vec<u16>, Vec<u128>)> {
    let mut numbering = Numbering::new(array.len() / ROWS_PER_WORD_MIN);
    let (mut codes, views) = (vec![0_u16; array.len()], array.views());
    match array.nulls().filter(|nulls| nulls.null_count() > 0) {
        Some(nulls) => {
            for row in nulls.valid_indices() {
                *codes.get_mut(row)? = numbering.code(*views.get(row)?)?;
            }
        }
        None => {
            for (code, &view) in codes.iter_mut().zip(views.iter()) {
                *code = numbering.code(view)?;
            }
        }
    }
    Some((codes, numbering.views))
}

/// Numbers views from 1, in the order in which they first occur.
struct Numbering {
    views: Vec<u128>,
    words_max: usize,
    /// The code of the first view with each [`slot`], or 0. This is much cheaper than a lookup in `others`.
    first_codes: [u16; 1 << SLOT_BITS],
    /// The views whose slot was taken.
    others: HashMap<u128, u16>,
}

impl Numbering {
    fn new(words_max: usize) -> Self {
        Self { views: Vec::new(), words_max, first_codes: [0; 1 << SLOT_BITS], others: HashMap::new() }
    }

    /// `None` if the words are too many, or this one is too long.
    #[inline(always)]
    fn code(&mut self, view: u128) -> Option<u16> {
        let code = *self.first_codes.get(slot(view))?;
        let is_first = self.views.get(usize::from(code).wrapping_sub(1)) == Some(&view);
        if is_first { Some(code) } else { self.other_code(view) }
    }

    #[inline(never)]
    fn other_code(&mut self, view: u128) -> Option<u16> {
        if let Some(code) = self.others.get(&view) {
            return Some(*code);
        }
        if self.views.len() == self.words_max || text_views::len(view) > WORD_BYTES_MAX {
            return None;
        }
        self.views.push(view);
        let (code, first) = (u16::try_from(self.views.len()).ok()?, self.first_codes.get_mut(slot(view))?);
        if *first == 0 {
            *first = code;
        } else {
            self.others.insert(view, code);
        }
        Some(code)
    }
}

#[inline(always)]
#[expect(clippy::cast_possible_truncation, reason = "the view is split into halves")]
fn slot(view: u128) -> usize {
    const ODD: u64 = 0x9e37_79b9_7f4a_7c15;
    let hash = ((view as u64).wrapping_mul(ODD) ^ (view >> 64) as u64).wrapping_mul(ODD);
    (hash >> (u64::BITS - SLOT_BITS)) as usize
}

#[cfg(test)]
mod tests {
    use rand::prelude::*;

    use super::*;

    #[test]
    fn words_are_numbered_in_order_even_if_they_share_a_slot() {
        for (seed, words, null_percent) in [(0, 3_u32, 0_u32), (1, 5_000, 0), (2, 5_000, 30), (3, 3, 100)] {
            let mut random = StdRng::seed_from_u64(seed);
            let texts: Vec<Option<String>> = Vec::from_iter((0..20_000).map(|_| {
                let word: u32 = random.random_range(0..words);
                (!random.random_ratio(null_percent, 100)).then(|| format!("w{word}"))
            }));
            let mut known = HashMap::<&str, u16>::new();
            let mut expected = vec![0_u16; texts.len()];
            for (code, text) in expected.iter_mut().zip(&texts) {
                if let Some(text) = text {
                    let next = u16::try_from(known.len() + 1).unwrap();
                    *code = *known.entry(text.as_str()).or_insert(next);
                }
            }
            let array: StringViewArray = texts.iter().map(|text| text.as_deref()).collect();
            let (codes, views) = number(&array).unwrap();
            assert_eq!((codes, views.len()), (expected, known.len()), "seed={seed}");
        }
    }
}
