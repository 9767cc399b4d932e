//! Matches text against a LIKE pattern.

use std::ops::Range;

use arrow::array::{Array as _, BooleanBufferBuilder, StringArray};
use arrow::buffer::BooleanBuffer;

use super::bits::pack_pairs;

/// How a pattern is read.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LikeOptions {
    /// ASCII letters match in either case.
    pub(crate) ignores_case: bool,
    /// `_` matches a byte instead of a character.
    pub(crate) counts_bytes: bool,
}

/// A pattern in which `%` is any run and `_` any one character. A backslash escapes these two and itself.
#[derive(Clone, Debug)]
pub(crate) struct Like {
    /// The text before, between and after the `%`.
    parts: Vec<Part>,
    /// Whether `_` occurs, and may match several bytes.
    has_wide_wildcard: bool,
}

/// A byte of text matches if it equals `value` in the bits of `mask`. The mask of `_` is 0.
#[derive(Clone, Copy, Debug)]
struct Masked<T> {
    value: T,
    mask: T,
}

impl Masked<u8> {
    #[inline]
    fn matches(self, byte: u8) -> bool {
        byte & self.mask == self.value
    }
}

impl Masked<u64> {
    /// Whether the eight bytes from `at` on match. Those beyond `data` count as 0.
    #[inline(always)]
    fn is_at(self, data: &[u8], at: usize) -> bool {
        let bytes = match data.get(at..at + 8).and_then(<[u8]>::first_chunk) {
            Some(bytes) => u64::from_le_bytes(*bytes),
            None => padded(data.get(at..).unwrap_or_default()),
        };
        bytes & self.mask == self.value
    }
}

#[derive(Clone, Debug)]
struct Part {
    bytes: Vec<Masked<u8>>,
    /// The same, eight at a time.
    words: Vec<Masked<u64>>,
}

impl Like {
    pub(crate) fn new(pattern: &str, options: LikeOptions) -> Self {
        let (mut parts, mut part) = (Vec::new(), Vec::new());
        let mut bytes = pattern.bytes().peekable();
        while let Some(byte) = bytes.next() {
            let escaped = bytes.next_if(|next| byte == b'\\' && matches!(next, b'%' | b'_' | b'\\'));
            let mask = match byte {
                b'%' => {
                    if parts.is_empty() || !part.is_empty() {
                        parts.push(Part::new(std::mem::take(&mut part)));
                    }
                    continue;
                }
                b'_' => 0,
                _ if options.ignores_case && byte.is_ascii_alphabetic() => !0x20,
                _ => u8::MAX,
            };
            part.push(Masked { value: escaped.unwrap_or(byte) & mask, mask });
        }
        parts.push(Part::new(part));
        let has_wildcard = parts.iter().flat_map(|part| &part.bytes).any(|byte| byte.mask == 0);
        Self { parts, has_wide_wildcard: has_wildcard && !options.counts_bytes }
    }

    pub(crate) fn is_match(&self, text: &str) -> bool {
        if self.has_wide_wildcard && !text.is_ascii() {
            return self.matches_characters(text).is_some();
        }
        self.matches_bytes(text.as_bytes(), 0..text.len())
    }

    /// One bit for each row, which is arbitrary for NULL.
    pub(crate) fn match_all(&self, texts: &StringArray) -> BooleanBuffer {
        if self.has_wide_wildcard && !texts.is_ascii() {
            return BooleanBuffer::collect_bool(texts.len(), |row| self.is_match(texts.value(row)));
        }
        let (data, offsets) = (texts.value_data(), texts.value_offsets());
        // A short prefix needs no dispatch on the parts for each row.
        if let [prefix, last] = self.parts.as_slice()
            && let (&[word], 0) = (prefix.words.as_slice(), last.len())
        {
            let len = prefix.len();
            return pack_pairs(offsets, &offsets[1..], move |start, end| {
                let (start, end) = (start.cast_unsigned() as usize, end.cast_unsigned() as usize);
                (start + len <= end) & word.is_at(data, start)
            });
        }
        let start = |row: usize| offsets[row].cast_unsigned() as usize;
        let inner = self.parts.get(1..self.parts.len() - 1).unwrap_or_default();
        let longest = inner.iter().max_by_key(|part| part.len());
        let all = start(0)..start(texts.len());
        let Some((part, candidates)) =
            longest.and_then(|part| Some((part, part.candidates(&data[all.clone()])?)))
        else {
            let is_match = |row: usize| self.matches_bytes(data, start(row)..start(row + 1));
            return BooleanBuffer::collect_bool(texts.len(), is_match);
        };
        // One search covers all rows, and only the rows that contain the part are examined.
        let is_only_part = self.parts.iter().map(Part::len).sum::<usize>() == part.len();
        let mut found = BooleanBufferBuilder::new(texts.len());
        found.append_n(texts.len(), false);
        let (mut row, mut examined) = (0, 0);
        for at in candidates.set_indices().map(|at| all.start + at) {
            if at < examined || !part.is_at(data, at) {
                continue;
            }
            while start(row + 1) <= at {
                row += 1;
            }
            examined = start(row + 1);
            let is_inside = at + part.len() <= examined;
            found.set_bit(row, is_inside && (is_only_part || self.matches_bytes(data, start(row)..examined)));
        }
        found.finish()
    }

    /// Matches a range of `data` in which `_` is one byte.
    #[inline(always)]
    fn matches_bytes(&self, data: &[u8], Range { start, end }: Range<usize>) -> bool {
        let (first, inner, last) = match self.parts.as_slice() {
            [first, inner @ .., last] => (first, inner, last),
            parts => return parts.iter().all(|only| (only.len() == end - start) & only.is_at(data, start)),
        };
        let (from, until) = (start + first.len(), end.saturating_sub(last.len()));
        let has_ends =
            (first.len() + last.len() <= end - start) & first.is_at(data, start) & last.is_at(data, until);
        if inner.is_empty() {
            return has_ends;
        }
        let after = |from: usize, part: &Part| {
            (from..=until.checked_sub(part.len())?).find(|at| part.is_at(data, *at)).map(|at| at + part.len())
        };
        has_ends && inner.iter().try_fold(from, after).is_some()
    }

    /// Matches text in which `_` may be several bytes.
    fn matches_characters(&self, text: &str) -> Option<()> {
        let (first, others) = (&self.parts[0], &self.parts[1..]);
        let from = first.end_in(text, 0)?;
        let Some((last, inner)) = others.split_last() else { return (from == text.len()).then_some(()) };
        let starts = |from: usize| (from..=text.len()).filter(|at| text.is_char_boundary(*at));
        let from =
            inner.iter().try_fold(from, |from, part| starts(from).find_map(|at| part.end_in(text, at)))?;
        starts(from).rev().any(|at| last.end_in(text, at) == Some(text.len())).then_some(())
    }
}

impl Part {
    fn new(bytes: Vec<Masked<u8>>) -> Self {
        let add = |word: Masked<u64>, byte: &Masked<u8>| Masked {
            value: word.value << 8 | u64::from(byte.value),
            mask: word.mask << 8 | u64::from(byte.mask),
        };
        let words = bytes.chunks(8).map(|chunk| chunk.iter().rev().fold(Masked { value: 0, mask: 0 }, add));
        Self { words: words.collect(), bytes }
    }

    fn len(&self) -> usize {
        self.bytes.len()
    }

    /// Whether the bytes from `at` on match. The caller checks that they end within its text.
    #[inline(always)]
    fn is_at(&self, data: &[u8], at: usize) -> bool {
        match self.words.as_slice() {
            [] => true,
            [word] => word.is_at(data, at),
            words => words.iter().enumerate().all(|(index, word)| word.is_at(data, at + 8 * index)),
        }
    }

    /// The places in `data` at which the first and the last literal byte match. `None` if there is no literal.
    fn candidates(&self, data: &[u8]) -> Option<BooleanBuffer> {
        let is_literal = |byte: &Masked<u8>| byte.mask != 0;
        let (first, last) =
            (self.bytes.iter().position(is_literal)?, self.bytes.iter().rposition(is_literal)?);
        let (left, right) = (data.get(first..)?, data.get(last..)?);
        let (first, last) = (self.bytes[first], self.bytes[last]);
        Some(pack_pairs(left, right, move |left, right| first.matches(left) & last.matches(right)))
    }

    /// The end of a match that starts at `at`, if `_` is a character.
    fn end_in(&self, text: &str, at: usize) -> Option<usize> {
        self.bytes.iter().try_fold(at, |at, byte| match byte.mask {
            0 => Some(at + text.get(at..)?.chars().next()?.len_utf8()),
            _ => byte.matches(*text.as_bytes().get(at)?).then_some(at + 1),
        })
    }
}

#[cold]
fn padded(bytes: &[u8]) -> u64 {
    bytes.iter().rev().fold(0, |word, byte| word << 8 | u64::from(*byte))
}
