//! Merges the states of very many groups one partition at a time, in memory.
//!
//! A table of millions of groups misses the CPU's cache on every lookup, and takes several times the memory of its
//! states. If a group has only a few states, holding them all is cheaper. Each batch is ordered by the hash of its keys,
//! and at the end each range of hashes gets a small table of its own.

use std::collections::VecDeque;

use arrow::array::{ArrayRef, RecordBatch, UInt64Array};
use arrow::compute::take_arrays;
use arrow_schema::{DataType, Schema};
use datafusion::common::Result as DfResult;
use datafusion::common::hash_utils::{RandomState, create_hashes};
use hashbrown::HashSet;

use super::aggregation::Aggregation;
use super::buckets::{BUCKETS, bucket_of};
use crate::error::Invariant as _;
use crate::memory::Spillable;
use crate::operator::spill::task::{Step, Task};

/// Up to this many groups, one table is faster.
const GROUPS_MIN: usize = 1 << 17;
/// With more states for each group, one table takes less memory.
const STATES_PER_GROUP_MAX: usize = 3;
/// The states that are merged in one step.
const STEP_ROWS: usize = 8_192;
/// Differs from the seeds of a repartitioning and of the buckets on disk.
const SEED: u64 = 0x2545_F491_4F6C_DD1D;

/// A final stage that takes unordered states.
pub(super) struct Partitions {
    aggregation: Aggregation,
    phase: Phase,
    held: VecDeque<Held>,
    held_bytes: usize,
    memory: Spillable,
    /// The distinct hashes of the first partition, and the number of its states.
    sample: HashSet<u64>,
    sampled_rows: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// The aggregation takes the input until it has many groups.
    FewGroups,
    Holding,
    /// The input has ended. `next` is an index into the held batches.
    Merging {
        partition: usize,
        next: usize,
    },
    /// Holding has not paid, or memory has run out. The aggregation takes the held states, and then the rest of the input.
    Abandoned,
}

/// Keys and states, ordered by partition. Those of one group keep their order.
struct Held {
    columns: Vec<ArrayRef>,
    /// The first row of each partition, and the end of the last.
    starts: [usize; BUCKETS + 1],
}

impl Held {
    fn bytes(&self) -> usize {
        size_of::<Self>() + self.columns.iter().map(|column| column.get_array_memory_size()).sum::<usize>()
    }
}

impl Partitions {
    /// Whether the keys and `states` are cheap to copy, and share no buffers.
    pub(super) fn suit(states: &Schema) -> bool {
        let is_flat = |of: &DataType| {
            of.is_primitive() || matches!(of, DataType::Boolean | DataType::Utf8 | DataType::Binary)
        };
        states.fields().iter().all(|field| is_flat(field.data_type()))
    }

    pub(super) fn new(aggregation: Aggregation) -> Self {
        Self {
            memory: aggregation.resources.memory.spillable(),
            aggregation,
            phase: Phase::FewGroups,
            held: VecDeque::new(),
            held_bytes: 0,
            sample: HashSet::new(),
            sampled_rows: 0,
        }
    }

    fn hold(&mut self, columns: &[ArrayRef]) -> DfResult<()> {
        let mut hashes = vec![0; columns.first().invariant("held states have keys")?.len()];
        let keys = columns.iter().take(self.aggregation.definition.key_count());
        create_hashes(keys, &RandomState::with_seed(SEED), &mut hashes)?;
        let mut starts = [0; BUCKETS + 1];
        for hash in &hashes {
            starts[bucket_of(*hash) + 1] += 1;
        }
        for partition in 0..BUCKETS {
            starts[partition + 1] += starts[partition];
        }
        let (mut next, mut rows) = (starts, vec![0; hashes.len()]);
        for (row, hash) in hashes.iter().enumerate() {
            let at = &mut next[bucket_of(*hash)];
            rows[*at] = row;
            *at += 1;
        }
        self.sample.extend(rows[..starts[1]].iter().map(|row| hashes[*row]));
        self.sampled_rows += starts[1];
        let rows = UInt64Array::from_iter_values(rows.into_iter().map(|row| row as u64));
        let held = Held { columns: take_arrays(columns, &rows, None)?, starts };
        self.held_bytes += held.bytes();
        self.held.push_back(held);
        // The margin is for the sample, and later for the table of a partition.
        let fits = self.memory.resize(self.held_bytes + self.held_bytes / 4);
        let pays = self.sampled_rows <= STATES_PER_GROUP_MAX * self.sample.len();
        self.phase = if fits && pays { Phase::Holding } else { self.stop_holding(Phase::Abandoned) };
        Ok(())
    }

    fn stop_holding(&mut self, next: Phase) -> Phase {
        self.sample = HashSet::new();
        self.memory.resize(self.held_bytes);
        next
    }

    /// Gives held states to the aggregation, which needs input.
    fn feed(&mut self) -> DfResult<Step> {
        let phase = self.phase;
        match phase {
            Phase::Abandoned if let Some(held) = self.held.pop_front() => {
                self.held_bytes -= held.bytes();
                self.memory.resize(self.held_bytes);
                self.aggregation.add_states(&held.columns)?;
                self.aggregation.make_room()?;
            }
            Phase::Merging { next, .. } if next == self.held.len() => self.aggregation.push(None)?,
            Phase::Merging { partition, mut next } => {
                let mut merged = 0;
                while let Some(Held { columns, starts }) = self.held.get(next).filter(|_| merged < STEP_ROWS)
                {
                    let (start, rows) = (starts[partition], starts[partition + 1] - starts[partition]);
                    if rows > 0 {
                        let part: Vec<ArrayRef> =
                            columns.iter().map(|column| column.slice(start, rows)).collect();
                        self.aggregation.add_states(&part)?;
                    }
                    (next, merged) = (next + 1, merged + rows);
                }
                self.phase = Phase::Merging { partition, next };
                self.aggregation.make_room()?;
            }
            _ => return Ok(Step::NeedsInput),
        }
        Ok(Step::Worked)
    }
}

impl Task for Partitions {
    fn step(&mut self) -> DfResult<Step> {
        match (self.aggregation.step()?, self.phase) {
            (Step::NeedsInput, _) => self.feed(),
            (Step::Done, Phase::Merging { partition, .. }) if partition + 1 < BUCKETS => {
                self.phase = Phase::Merging { partition: partition + 1, next: 0 };
                self.aggregation.restart();
                self.feed()
            }
            (step, _) => Ok(step),
        }
    }

    fn push(&mut self, batch: Option<RecordBatch>) -> DfResult<()> {
        match (self.phase, batch) {
            (Phase::Holding, Some(batch)) => {
                let columns = self.aggregation.definition.keys_and_states(&batch)?;
                self.hold(&columns)?;
            }
            (Phase::Holding, None) => {
                self.phase = self.stop_holding(Phase::Merging { partition: 0, next: 0 })
            }
            (phase, batch) => {
                self.aggregation.push(batch)?;
                // A group that is already on disk must meet its later states there.
                if phase == Phase::FewGroups
                    && self.aggregation.buckets.is_none()
                    && self.aggregation.table.group_count() >= GROUPS_MIN
                    && let Some(states) = self.aggregation.take_table()?.into_states()?
                {
                    self.aggregation.memory.resize(0);
                    self.hold(states.columns())?;
                }
            }
        }
        Ok(())
    }
}
