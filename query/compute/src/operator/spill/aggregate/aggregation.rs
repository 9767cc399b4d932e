//! Aggregates one input in a table, and spills the groups to buckets when memory runs out.

use arrow::array::ArrayRef;
use arrow::record_batch::RecordBatch;
use datafusion::common::Result as DfResult;
use datafusion::physical_plan::aggregates::{AggregateInputMode, AggregateMode};

use super::buckets::{Bucket, Buckets};
use super::distinct::DistinctCounts;
use super::table::{Definition, Table};
use crate::error::{Invariant as _, to_datafusion};
use crate::memory::{Reservation, Spillable};
use crate::operator::spill::parts::Parts;
use crate::operator::spill::task::{Resources, Step, Task};

pub(super) struct Aggregation {
    pub(super) definition: Definition,
    pub(super) resources: Resources,
    pub(super) table: Table,
    pub(super) memory: Spillable,
    /// Counts the table instead of `memory` while its groups cannot be divided.
    indivisible: Option<Reservation>,
    source: Source,
    /// What has left the table. The table takes nothing more until this is through.
    outgoing: Option<Outgoing>,
    /// How often the groups of `source` have been divided.
    depth: u64,
    /// Where they are spilled, once they are.
    pub(super) buckets: Option<Buckets>,
    waiting: Vec<Bucket>,
}

enum Source {
    Input,
    /// A bucket and the index of its next batch.
    Bucket(Bucket, usize),
    /// A bucket of one group, before it is read into the table.
    Counting(Box<DistinctCounts>),
    Ended,
}

enum Outgoing {
    Output(Parts),
    Spill(Parts),
}

impl Task for Aggregation {
    fn step(&mut self) -> DfResult<Step> {
        if let Some(step) = self.send()? {
            return Ok(step);
        }
        match std::mem::replace(&mut self.source, Source::Ended) {
            Source::Input => {
                self.source = Source::Input;
                return Ok(Step::NeedsInput);
            }
            Source::Bucket(bucket, index) => self.read(bucket, index)?,
            Source::Counting(mut counts) => {
                self.source = if counts.step(&self.resources, &mut self.table)? {
                    Source::Counting(counts)
                } else {
                    Source::Bucket(counts.into_bucket(), 0)
                };
            }
            Source::Ended => {
                self.waiting.extend(self.buckets.take().into_iter().flat_map(Buckets::into_filled));
                let Some(bucket) = self.waiting.pop() else { return Ok(Step::Done) };
                self.depth = bucket.depth;
                self.indivisible =
                    (!bucket.can_divide()).then(|| self.resources.memory.reservation("one group"));
                self.source = if bucket.is_one_group() {
                    Source::Counting(Box::new(DistinctCounts::new(bucket, &self.definition)))
                } else {
                    Source::Bucket(bucket, 0)
                };
            }
        }
        Ok(Step::Worked)
    }

    fn push(&mut self, batch: Option<RecordBatch>) -> DfResult<()> {
        let Some(batch) = batch else {
            self.source = Source::Ended;
            return self.finish();
        };
        self.add(&batch)?;
        self.make_room()
    }
}

impl Aggregation {
    pub(super) fn new(definition: Definition, resources: Resources) -> DfResult<Self> {
        Ok(Self {
            table: Table::new(&definition)?,
            definition,
            memory: resources.memory.spillable(),
            resources,
            indivisible: None,
            source: Source::Input,
            outgoing: None,
            depth: 0,
            buckets: None,
            waiting: Vec::new(),
        })
    }

    /// Prepares for another input, once it is done.
    pub(super) fn restart(&mut self) {
        (self.source, self.depth) = (Source::Input, 0);
    }

    pub(super) fn add(&mut self, batch: &RecordBatch) -> DfResult<()> {
        match self.definition.mode.input_mode() {
            AggregateInputMode::Raw => self.table.add_rows(&self.definition, batch),
            AggregateInputMode::Partial => {
                let columns = self.definition.keys_and_states(batch)?;
                self.add_states(&columns)
            }
        }
    }

    /// Takes keys, followed by states.
    pub(super) fn add_states(&mut self, columns: &[ArrayRef]) -> DfResult<()> {
        let (keys, states) = columns.split_at(self.definition.key_count().min(columns.len()));
        self.table.add_states(keys, states)
    }

    /// Empties the table if it has outgrown its memory.
    pub(super) fn make_room(&mut self) -> DfResult<()> {
        if self.reserve()? {
            return Ok(());
        }
        if self.definition.mode == AggregateMode::Partial { self.emit() } else { self.spill() }
    }

    /// Returns or spills the next part of what has left the table. `None` if nothing remains.
    fn send(&mut self) -> DfResult<Option<Step>> {
        match (&mut self.outgoing, &mut self.buckets) {
            (None, _) => return Ok(None),
            (Some(Outgoing::Output(parts)), _) => {
                if let Some(batch) = parts.next() {
                    return Ok(Some(Step::Output(batch?)));
                }
            }
            (Some(Outgoing::Spill(parts)), buckets) => {
                if let Some(states) = parts.next_slice() {
                    let buckets = buckets.as_mut().invariant("spilled states have buckets")?;
                    buckets.add(&states, self.definition.key_count(), &self.resources)?;
                    return Ok(Some(Step::Worked));
                }
            }
        }
        (self.outgoing, self.indivisible) = (None, None);
        self.memory.resize(0);
        Ok(None)
    }

    fn read(&mut self, bucket: Bucket, index: usize) -> DfResult<()> {
        self.add_states(bucket.states.get(index)?.invariant("a bucket has the batch to read")?.columns())?;
        let fits = self.reserve()?;
        if index + 1 >= bucket.states.len() {
            return self.finish();
        }
        self.source = Source::Bucket(bucket, index + 1);
        if fits { Ok(()) } else { self.spill() }
    }

    /// Accounts for the table. Returns false if it must be emptied.
    fn reserve(&mut self) -> DfResult<bool> {
        // The margin is for the copies that growing and emitting make.
        let bytes = self.table.bytes();
        if let Some(reservation) = &self.indivisible {
            return reservation.resize(2 * bytes).map(|()| true).map_err(to_datafusion);
        }
        let fits = match self.definition.mode {
            AggregateMode::Partial => self.memory.fits_partial(bytes),
            _ => self.memory.resize(bytes + bytes / 2),
        };
        Ok(fits && !self.table.is_full())
    }

    /// Empties the table at the end of its source.
    fn finish(&mut self) -> DfResult<()> {
        if self.buckets.is_some() { self.spill() } else { self.emit() }
    }

    pub(super) fn take_table(&mut self) -> DfResult<Table> {
        Ok(std::mem::replace(&mut self.table, Table::new(&self.definition)?))
    }

    pub(super) fn emit(&mut self) -> DfResult<()> {
        if let Some(groups) = self.take_table()?.into_output(&self.definition)? {
            if self.indivisible.is_none() {
                self.memory.resize(groups.get_array_memory_size());
            }
            self.outgoing = Some(Outgoing::Output(Parts::with_limit(groups, self.resources.output)));
        }
        Ok(())
    }

    fn spill(&mut self) -> DfResult<()> {
        if self.buckets.is_none() {
            self.buckets = Some(Buckets::new(&self.resources.create_file()?, self.depth + 1));
        }
        if let Some(states) = self.take_table()?.into_states()? {
            self.memory.resize(states.get_array_memory_size());
            self.outgoing = Some(Outgoing::Spill(Parts::with_limit(states, Buckets::limit(&self.resources))));
        }
        Ok(())
    }
}
