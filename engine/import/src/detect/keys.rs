//! Samples the rows by their time and tags, to find those that would overwrite each other.

use model::{Error, Result};
use sql::collisions::{KeySample, combine, combine_bytes};

use super::key_hashes::KeyHashes;
use super::names::{self, TimeName};
use crate::parse::is_one_of;
use crate::read::Input;
use crate::read::block::{Block, RawCell};
use crate::read::parallel::for_each_block;

/// In a longer file, a column that keeps all rows apart is more likely their number.
const SEARCHED_ROWS_MAX: u64 = 5_000;
/// Each takes a pass over the file.
const SEARCHED_COLUMNS_MAX: usize = 4;
/// Longer files are not added up to find a row of totals, which takes a pass. A year of quarter hours fits.
pub(super) const SUMMED_ROWS_MAX: u64 = 50_000;

pub struct Keys {
    /// The time column and the tags.
    pub columns: Vec<usize>,
    pub sample: KeySample,
    hashes: KeyHashes,
    width: usize,
    rows: u64,
    /// Nothing needs the sample of a file with more rows.
    rows_max: u64,
}

impl Keys {
    /// For the pass that finds the time column. If it is the one that is guessed here, no further pass is needed.
    pub fn guess(input: &Input, tags: &[usize]) -> Self {
        let by_name = || (0..input.names.len()).rev().max_by_key(|column| TimeName::of(input.name(*column)));
        let time = input.time_parts.first().copied().or_else(|| input.csv()?.time_column).or_else(by_name);
        let rows_max = if input.refuses_overwrites { u64::MAX } else { SUMMED_ROWS_MAX };
        Self { rows_max, ..Self::new(input, time.into_iter().chain(tags.iter().copied()).collect()) }
    }

    /// Reads the whole input.
    pub fn of(input: &Input, columns: &[usize]) -> Result<Self> {
        let new = || Self::new(input, columns.to_vec());
        let mut all = new();
        all.merge(for_each_block(input, |_| new(), |keys, block| keys.add(block), |added| added)?);
        Ok(all)
    }

    /// Takes the rows of all threads of a pass.
    pub fn merge(&mut self, threads: Vec<Self>) {
        let mut hashes = Vec::new();
        for thread in threads {
            self.sample.merge(thread.sample);
            hashes.push(thread.hashes);
        }
        self.hashes = KeyHashes::finish(hashes);
    }

    /// Whether it is certain that no two rows spell their key alike. Unlike the sample, this covers all rows.
    pub fn are_distinct(&self) -> bool {
        matches!(self.hashes, KeyHashes::Distinct)
    }

    /// For advice: if rows share their `key`, the one of `columns` that is named as an identifier or a device, and keeps them apart.
    pub fn identifier(input: &Input, rows: u64, key: &[usize], columns: &[usize]) -> Option<usize> {
        let is_unique = |key: &[usize]| Self::of(input, key).is_ok_and(|keys| keys.sample.is_unique());
        if rows > SEARCHED_ROWS_MAX || is_unique(key) {
            return None;
        }
        let named = columns.iter().copied().filter(|column| names::is_identifier(input.name(*column)));
        let named = named.chain(columns.iter().copied().filter(|column| is_device(input.name(*column))));
        named.take(SEARCHED_COLUMNS_MAX).find(|column| is_unique(&[key, &[*column]].concat()))
    }

    fn new(input: &Input, columns: Vec<usize>) -> Self {
        let width = input.names.len();
        let hashes = match input.refuses_overwrites {
            true => {
                KeyHashes::new(input.source.limits().memory_bytes_max() / input.parallelism.threads.max(1))
            }
            false => KeyHashes::MayRepeat,
        };
        Self { columns, sample: KeySample::new(width), hashes, width, rows: 0, rows_max: u64::MAX }
    }

    pub fn add(&mut self, block: &Block) -> Result<()> {
        self.rows += block.rows() as u64;
        if self.rows > self.rows_max {
            return Ok(());
        }
        let keys = hashes(block, &self.columns)?;
        self.hashes.add(&keys);
        for (row, key) in keys.into_iter().enumerate() {
            if self.sample.wants(key) {
                let mut cells = vec![0_u64; self.width];
                for (column, hash) in cells.iter_mut().enumerate() {
                    block.for_each_cell(column, row..row + 1, |_, cell| *hash = combine_cell(0, cell))?;
                }
                self.sample.add(key, cells.into_boxed_slice());
            }
        }
        Ok(())
    }
}

/// Whether whole numbers under this name are devices.
pub fn is_device(name: &str) -> bool {
    is_one_of(name, &["name", "device", "sensor", "channel"])
}

/// The hash of each row's cells in `columns`.
fn hashes(block: &Block, columns: &[usize]) -> Result<Vec<u64>> {
    let words = Vec::from_iter(columns.iter().map(|column| {
        let words = block.words(*column)?;
        let cells: Option<Vec<_>> = block.cells_of(words).into_iter().map(ShortCell::of).collect();
        cells.map(|cells| (words, cells))
    }));
    // Column by column, the CPU works on the hashes of several rows at once.
    let mut keys = vec![0_u64; block.rows()];
    for rows in block.tiles() {
        let tile = keys.get_mut(rows.clone()).ok_or_else(|| Error::internal("a row without a key"))?;
        for (column, words) in columns.iter().zip(&words) {
            if let Some((words, cells)) = words {
                for (key, code) in tile.iter_mut().zip(words.codes_of(rows.clone())?) {
                    let cell = cells
                        .get(usize::from(*code))
                        .ok_or_else(|| Error::internal("a code without a word"))?;
                    *key = cell.combine(*key);
                }
            } else {
                block.for_each_cell(*column, rows.clone(), |row, cell| {
                    if let Some(key) = tile.get_mut(row - rows.start) {
                        *key = combine_cell(*key, cell);
                    }
                })?;
            }
        }
    }
    Ok(keys)
}

/// [`combine_bytes`] without its loop over the last bytes.
#[inline(always)]
fn combine_cell(hash: u64, cell: RawCell<'_>) -> u64 {
    match ShortCell::of(cell) {
        Some(short) => short.combine(hash),
        None => combine_bytes(hash, cell.bytes()),
    }
}

/// The numbers into which [`combine_bytes`] splits a cell.
#[derive(Clone, Copy)]
struct ShortCell<'a> {
    whole: &'a [[u8; 8]],
    last: u64,
}

impl<'a> ShortCell<'a> {
    /// `None` if the cell fills its window.
    #[inline(always)]
    fn of(cell: RawCell<'a>) -> Option<Self> {
        let (last, whole) = cell.window()?.as_chunks::<8>().0.get(..=cell.len() / 8)?.split_last()?;
        let bits = 8 * (cell.len() % 8);
        Some(Self { whole, last: 1 << bits | u64::from_be_bytes(*last) >> 1 >> (63 - bits) })
    }

    #[inline(always)]
    fn combine(self, hash: u64) -> u64 {
        combine(
            self.whole.iter().fold(hash, |hash, word| combine(hash, u64::from_le_bytes(*word))),
            self.last,
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::read::source::Source;
    use crate::{Options, TableName};

    #[test]
    fn only_a_long_file_that_may_overwrite_rows_is_not_sampled() {
        let source =
            Source::from_pipe("f", std::io::Cursor::new("ts,v\n2026-01-01,1\n2026-01-01,2\n")).unwrap();
        let args = Options::parse(TableName { database: "d".into(), table: "t".into() }, &[]).unwrap();
        let (mut input, mut block) =
            (crate::detect::open(source, &args, &mut Vec::new()).unwrap(), Block::default());
        assert!(input.reader().unwrap().next(&mut block).unwrap());
        for (refuses_overwrites, rows, is_sampled) in [
            (true, SUMMED_ROWS_MAX, true),
            (false, SUMMED_ROWS_MAX - 2, true),
            (false, SUMMED_ROWS_MAX - 1, false),
        ] {
            input.refuses_overwrites = refuses_overwrites;
            let mut keys = Keys { rows, ..Keys::guess(&input, &[]) };
            keys.add(&block).unwrap();
            assert_eq!(keys.sample.is_unique(), !is_sampled, "rows={rows}");
        }
    }

    #[test]
    fn a_cell_of_any_length_has_the_hash_of_its_bytes() {
        let cell = |len: usize| String::from_iter(('a'..='z').cycle().take(len));
        let rows = String::from_iter((0..50).map(|len| format!("2026-01-01,{}\n", cell(len))));
        let source = Source::from_pipe("f", std::io::Cursor::new(format!("ts,v\n{rows}"))).unwrap();
        let args = Options::parse(TableName { database: "d".into(), table: "t".into() }, &[]).unwrap();
        let (input, mut block) =
            (crate::detect::open(source, &args, &mut Vec::new()).unwrap(), Block::default());
        assert!(input.reader().unwrap().next(&mut block).unwrap());
        for (len, raw) in block.column(1, 0..50) {
            assert_eq!(combine_cell(7, raw), combine_bytes(7, cell(len).as_bytes()), "len={len}");
        }
    }
}
