//! Samples the rows by their time and tags, to find those that would overwrite each other.

use model::Result;
use sql::collisions::{KeySample, combine_bytes};

use super::names::TimeName;
use crate::read::Input;
use crate::read::block::Block;
use crate::read::parallel::for_each_block;

pub struct Keys {
    /// The time column and the tags.
    pub columns: Vec<usize>,
    pub sample: KeySample,
    width: usize,
}

impl Keys {
    /// For the pass that finds the time column. If it is the one that is guessed here, no further pass is needed.
    pub fn guess(input: &Input, tags: &[usize]) -> Self {
        let by_name = || (0..input.names.len()).rev().max_by_key(|column| TimeName::of(input.name(*column)));
        let time = input.time_parts.first().copied().or_else(|| input.csv()?.time_column).or_else(by_name);
        Self::new(input, time.into_iter().chain(tags.iter().copied()).collect())
    }

    /// Reads the whole input.
    pub fn of(input: &Input, columns: &[usize]) -> Result<Self> {
        let new = || Self::new(input, columns.to_vec());
        let mut all = new();
        for part in for_each_block(input, |_| new(), |keys, block| keys.add(block), Ok)? {
            all.sample.merge(part.sample);
        }
        Ok(all)
    }

    fn new(input: &Input, columns: Vec<usize>) -> Self {
        let width = input.names.len();
        Self { columns, sample: KeySample::new(width), width }
    }

    pub fn add(&mut self, block: &Block) {
        for row in (0..block.rows()).map(|row| block.row(row)) {
            let hash = |before, column: usize| combine_bytes(before, row.raw(column).bytes());
            let key = self.columns.iter().fold(0, |key, column| hash(key, *column));
            if self.sample.wants(key) {
                self.sample.add(key, (0..self.width).map(|column| hash(0, column)).collect());
            }
        }
    }
}
