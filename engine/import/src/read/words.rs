//! Numbers the cells of a text column of Parquet, so that text which repeats is copied and examined once in each block.

use std::ops::Range;

use arrow::array::{Array as _, StringViewArray};
use hashbrown::HashMap;
use model::{Error, Result};

use super::block::Span;
use super::record::{CELLS_MAX, Kind, LINE_BYTES_MAX};
use super::text_views;

/// Short enough that a row of such words cannot be too long.
const WORD_BYTES_MAX: usize = LINE_BYTES_MAX / CELLS_MAX;
/// With fewer rows for each word, numbering them costs more than it saves.
const ROWS_PER_WORD_MIN: usize = 4;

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
    pub(super) fn span(&self, row: usize) -> Result<Span> {
        let span = self.codes.get(row).and_then(|code| self.spans.get(usize::from(*code)));
        span.copied().ok_or_else(|| Error::internal("a row without a word"))
    }
}

/// The code of each row, and the views of the codes from 1. A view holds a short text, or else its place in a dictionary.
fn number(array: &StringViewArray) -> Option<(Vec<u16>, Vec<u128>)> {
    let (words_max, nulls) = (array.len() / ROWS_PER_WORD_MIN, array.nulls());
    let (mut codes, mut views) = (vec![0_u16; array.len()], Vec::<u128>::new());
    let mut known = HashMap::<u128, u16>::with_capacity(words_max);
    for (row, (code, &view)) in codes.iter_mut().zip(array.views().iter()).enumerate() {
        if nulls.is_some_and(|nulls| nulls.is_null(row)) {
            continue;
        }
        if let Some(earlier) = known.get(&view) {
            *code = *earlier;
            continue;
        }
        if views.len() == words_max || text_views::len(view) > WORD_BYTES_MAX {
            return None;
        }
        views.push(view);
        *code = u16::try_from(views.len()).ok()?;
        known.insert(view, *code);
    }
    Some((codes, views))
}
