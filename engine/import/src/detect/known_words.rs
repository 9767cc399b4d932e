//! Remembers text that only starts like a number, a date or a NULL word, such as `info` or `00:1a:2b`.
//!
//! Ruling those out takes several parsers, and the names of devices and states recur on many lines.

use hashbrown::HashSet;

const WORD_BYTES_MAX: usize = 64;
const TAG_WORDS_MAX: usize = 16_384;
/// Far fewer, because a file can have thousands of such columns.
const VALUE_WORDS_MAX: usize = 32;

/// Cells of one column that are nothing but text.
#[derive(Debug)]
pub struct KnownWords {
    words: HashSet<Box<[u8]>>,
    words_max: usize,
}

impl KnownWords {
    pub fn new(is_tag: bool) -> Self {
        Self { words: HashSet::new(), words_max: if is_tag { TAG_WORDS_MAX } else { VALUE_WORDS_MAX } }
    }

    #[inline]
    pub fn contains(&self, cell: &[u8]) -> bool {
        !self.words.is_empty() && self.words.contains(cell)
    }

    /// Adds `cell` if there is room and `is_word` holds.
    pub fn offer(&mut self, cell: &[u8], is_word: impl FnOnce() -> bool) {
        if self.words.len() < self.words_max && cell.len() <= WORD_BYTES_MAX && is_word() {
            self.words.insert(cell.into());
        }
    }
}
