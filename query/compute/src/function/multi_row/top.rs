//! TOP, BOTTOM and SAMPLE: a bounded heap of the best rows of each group.
//!
//! SAMPLE ranks rows by a random number, so merging two samples gives a uniform sample again.

use std::collections::BinaryHeap;
use std::hash::{BuildHasher as _, RandomState};
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, UInt64Array};
use arrow::row::{RowConverter, Rows, SortField};
use arrow_schema::{DataType as Arrow, SortOptions};
use datafusion::common::{Result as DfResult, internal_err};
use serde::{Deserialize, Serialize};

use super::{list_type, lists};
use crate::error::Invariant as _;
use crate::float_order;
use crate::function::statistics::reduction::Reduction;
use crate::function::statistics::row_codec::{decode, encode, value_fields, value_types};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) enum Ranking {
    Largest,
    Smallest,
    Random,
}

/// Takes the arguments of a selector. Of rows with equal keys the earliest wins. A group whose keys are all NULL
/// returns its earliest row.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(in crate::function) struct TopRows {
    pub(super) ranking: Ranking,
    pub(super) rows: u16,
    /// The number of arguments before the values: key, time and perhaps the composite key.
    pub(super) heads: usize,
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub(in crate::function) struct BestRows {
    /// The worst row is on top.
    heap: BinaryHeap<Candidate>,
    bytes: usize,
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct Candidate {
    /// Smaller is better.
    rank: Vec<u8>,
    values: Vec<u8>,
    has_key: bool,
}

impl Candidate {
    fn bytes(&self) -> usize {
        self.rank.len() + self.values.len()
    }
}

impl BestRows {
    /// The result rows from worst to best, which is the order that TDengine gives for two rows.
    fn result(&self) -> Vec<&Candidate> {
        let mut rows: Vec<&Candidate> = self.heap.iter().filter(|row| row.has_key).collect();
        if rows.is_empty() {
            rows.extend(self.heap.iter().min());
        }
        rows.sort_unstable_by(|a, b| b.cmp(a));
        rows
    }
}

impl TopRows {
    fn ranks(&self, key: &ArrayRef, time: &[ArrayRef]) -> DfResult<Rows> {
        let key: ArrayRef = if self.ranking == Ranking::Random {
            let entropy = RandomState::new();
            let numbers = (0..key.len()).map(|row| entropy.hash_one(row)).collect();
            Arc::new(UInt64Array::new(numbers, key.logical_nulls()))
        } else {
            float_order::keys(key)
        };
        let options = SortOptions { descending: self.ranking == Ranking::Largest, nulls_first: false };
        let mut fields = vec![SortField::new_with_options(key.data_type().clone(), options)];
        fields.extend(time.iter().map(|column| SortField::new(column.data_type().clone())));
        let columns: Vec<ArrayRef> = [key].into_iter().chain(time.iter().cloned()).collect();
        Ok(RowConverter::new(fields)?.convert_columns(&columns)?)
    }

    fn admits(&self, state: &BestRows, rank: &[u8]) -> bool {
        state.heap.len() < usize::from(self.rows)
            || state.heap.peek().is_some_and(|worst| rank < worst.rank.as_slice())
    }

    fn insert(&self, state: &mut BestRows, candidate: Candidate) {
        if state.heap.len() >= usize::from(self.rows) {
            state.bytes -= state.heap.pop().map_or(0, |worst| worst.bytes());
        }
        state.bytes += candidate.bytes();
        state.heap.push(candidate);
    }
}

impl Reduction for TopRows {
    const NAME: &'static str = "top_rows";
    type State = BestRows;

    fn result_type(&self, arguments: &[Arrow]) -> DfResult<Arrow> {
        Ok(list_type(value_fields(value_types(arguments, self.heads)?)))
    }

    fn update(&self, arguments: &[ArrayRef], groups: &[usize], states: &mut [BestRows]) -> DfResult<()> {
        let Some(([key, time @ ..], values)) = arguments.split_at_checked(self.heads) else {
            return internal_err!("a key and a time expected");
        };
        let (ranks, nulls) = (self.ranks(key, time)?, key.logical_nulls());
        // Most batches have no row that is good enough, and then their values are not encoded.
        let mut encoded: Option<Rows> = None;
        for (row, group) in groups.iter().enumerate() {
            let rank = ranks.row(row).data();
            let state = states.get_mut(*group).invariant("a group has a state")?;
            if !self.admits(state, rank) {
                continue;
            }
            let rows = match &mut encoded {
                Some(rows) => rows,
                empty => empty.insert(encode(values)?),
            };
            let has_key = nulls.as_ref().is_none_or(|nulls| nulls.is_valid(row));
            self.insert(
                state,
                Candidate { rank: rank.to_vec(), values: rows.row(row).data().to_vec(), has_key },
            );
        }
        Ok(())
    }

    fn merge(&self, state: &mut BestRows, other: BestRows) -> DfResult<()> {
        for candidate in other.heap {
            if self.admits(state, &candidate.rank) {
                self.insert(state, candidate);
            }
        }
        Ok(())
    }

    fn finish(&self, states: &[BestRows], arguments: &[Arrow]) -> DfResult<ArrayRef> {
        let types = value_types(arguments, self.heads)?;
        let results: Vec<Vec<&Candidate>> = states.iter().map(BestRows::result).collect();
        let columns = decode(types, results.iter().flatten().map(|row| Some(row.values.as_slice())))?;
        lists(value_fields(types), columns, &results.iter().map(Vec::len).collect::<Vec<_>>())
    }

    fn heap_bytes(state: &BestRows) -> usize {
        state.bytes + state.heap.capacity() * size_of::<Candidate>()
    }
}
