//! The build side of a lookup join: its output columns, and an index of its keys.

use std::hash::BuildHasher as _;
use std::sync::Arc;

use arrow::array::{ArrayRef, AsArray as _, StringArray};
use arrow::compute::{cast, concat_batches};
use arrow::datatypes::Int32Type;
use arrow::row::{RowConverter, Rows, SortField};
use arrow_schema::DataType;
use datafusion::common::{NullEquality, Result as DfResult};
use datafusion::execution::TaskContext;
use datafusion::physical_plan::joins::HashJoinExec;
use futures::TryStreamExt as _;
use hashbrown::hash_table::Entry;
use hashbrown::{DefaultHashBuilder, HashTable};
use proto::size::batch_bytes;

use super::columns::{is_text, output_columns};
use crate::error::to_datafusion;
use crate::function::Evaluator;
use crate::memory::{QueryMemory, Reservation};
use crate::operator::aggregate::run_length::runs::row_number;

/// Stands for a missing match.
pub(super) const NO_ROW: u32 = u32::MAX;
/// The most bytes that the index takes for each row, without its key.
const INDEX_ROW_BYTES: usize = 20;

pub(super) struct Table {
    /// The columns that the join returns, in their order there. Each has its [`encoded_type`].
    pub(super) columns: Vec<ArrayRef>,
    converter: RowConverter,
    keys: Rows,
    hasher: DefaultHashBuilder,
    /// The first row of each key that can match.
    firsts: HashTable<u32>,
    /// For each row, the next one with the same key.
    next: Vec<u32>,
    memory: Reservation,
}

impl Table {
    /// Reads the build side of `join`.
    pub(super) async fn load(join: Arc<HashJoinExec>, context: Arc<TaskContext>) -> DfResult<Self> {
        let schema = join.left().schema();
        let mut kept = output_columns(&join);
        kept.retain(|index| *index < schema.fields().len());
        let evaluator = key_evaluator(&join);
        let mut table = Self::new(&join, &context)?;
        let nulls_match = join.null_equality() == NullEquality::NullEqualsNull;
        let (mut batches, mut can_match, mut bytes) = (Vec::new(), Vec::new(), 0);
        let mut input = join.left().execute(0, context)?;
        while let Some(batch) = input.try_next().await? {
            if batch.num_rows() == 0 {
                continue;
            }
            let keys = evaluator.evaluate(&batch)?;
            table.converter.append(&mut table.keys, &keys)?;
            for row in 0..batch.num_rows() {
                can_match.push(nulls_match || keys.iter().all(|key| key.is_valid(row)));
            }
            let batch = batch.project(&kept)?;
            // The batches are copied into one.
            bytes += 2 * batch_bytes(&batch);
            table.reserve(bytes)?;
            batches.push(batch);
        }
        let all = concat_batches(&Arc::new(schema.project(&kept)?), &batches)?;
        drop(batches);
        table.columns = all.columns().iter().map(encoded).collect::<DfResult<_>>()?;
        table.reserve(table.columns.iter().map(|column| column.get_array_memory_size()).sum())?;
        table.index(&can_match);
        Ok(table)
    }

    fn new(join: &HashJoinExec, context: &TaskContext) -> DfResult<Self> {
        let schema = join.left().schema();
        let fields = join.on().iter().map(|(key, _)| key.data_type(&schema).map(SortField::new));
        let converter = RowConverter::new(fields.collect::<DfResult<_>>()?)?;
        Ok(Self {
            columns: Vec::new(),
            keys: converter.empty_rows(0, 0),
            converter,
            hasher: DefaultHashBuilder::default(),
            firsts: HashTable::new(),
            next: Vec::new(),
            memory: QueryMemory::of(context).reservation("rows of a join"),
        })
    }

    fn reserve(&self, column_bytes: usize) -> DfResult<()> {
        let index_bytes = self.keys.size() + self.keys.num_rows() * INDEX_ROW_BYTES;
        self.memory.resize(column_bytes + index_bytes).map_err(to_datafusion)
    }

    /// `can_match` has a flag for each row.
    fn index(&mut self, can_match: &[bool]) {
        let (keys, hasher) = (&self.keys, &self.hasher);
        self.next = vec![NO_ROW; can_match.len()];
        // Backwards, so that the rows of a key are chained in their order.
        for (row, _) in can_match.iter().enumerate().rev().filter(|(_, can_match)| **can_match) {
            let key = keys.row(row);
            let is_equal = |first: &u32| keys.row(*first as usize) == key;
            let rehash = |first: &u32| hasher.hash_one(keys.row(*first as usize));
            match self.firsts.entry(hasher.hash_one(key), is_equal, rehash) {
                Entry::Occupied(mut first) => {
                    self.next[row] = std::mem::replace(first.get_mut(), row_number(row))
                }
                Entry::Vacant(first) => {
                    first.insert(row_number(row));
                }
            }
        }
    }

    /// Whether no key has a match.
    pub(super) fn is_empty(&self) -> bool {
        self.firsts.is_empty()
    }

    /// The first match of each row of `keys`, or [`NO_ROW`].
    pub(super) fn first_matches(&self, keys: &[ArrayRef]) -> DfResult<Vec<u32>> {
        let keys = self.converter.convert_columns(keys)?;
        let mut matches = Vec::with_capacity(keys.num_rows());
        for key in &keys {
            let first =
                self.firsts.find(self.hasher.hash_one(key), |first| self.keys.row(*first as usize) == key);
            matches.push(first.copied().unwrap_or(NO_ROW));
        }
        Ok(matches)
    }

    /// The match that follows `row`, or [`NO_ROW`].
    pub(super) fn next_match(&self, row: u32) -> u32 {
        self.next.get(row as usize).copied().unwrap_or(NO_ROW)
    }
}

fn key_evaluator(join: &HashJoinExec) -> Evaluator {
    Evaluator::new(join.on().iter().map(|(key, _)| Arc::clone(key)))
}

/// The type in which a table keeps a column of the `planned` type.
pub(super) fn encoded_type(planned: &DataType) -> DataType {
    if is_text(planned) {
        DataType::Dictionary(DataType::Int32.into(), planned.clone().into())
    } else {
        planned.clone()
    }
}

fn encoded(column: &ArrayRef) -> DfResult<ArrayRef> {
    if !is_text(column.data_type()) {
        return Ok(Arc::clone(column));
    }
    let encoded = cast(column, &encoded_type(column.data_type()))?;
    // As in a scan, a NULL row has the key 0, so there must be an entry.
    if let Some(empty) = encoded.as_dictionary_opt::<Int32Type>().filter(|all| all.values().is_empty()) {
        return Ok(Arc::new(empty.with_values(cast(&StringArray::from(vec![""]), column.data_type())?)));
    }
    Ok(encoded)
}
