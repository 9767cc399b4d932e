//! Collects the output of records into a batch, until it is full.

use arrow_array::RecordBatch;
use model::{Error, Result, Version};
use parking_lot::RwLock;
use proto::frame;

use super::compiled::{Compiled, Source};
use super::evaluate::{TopicOutput, WriteOutput};
use super::{Batch, BatchKind, Block, Range, ReadOptions, RecordRun, Tables, Values, meta};
use crate::record::{NewTable, TopicMeta};
use crate::state::VnodeState;

/// A batch is full at this size, however many rows were requested. This bounds the message size and the server's memory
/// for each consumer. Records are never split, so a batch can exceed it by one record.
const BYTES_MAX: usize = 16 << 20;

/// Builds one [`Batch`].
#[derive(Debug, Default)]
pub(super) struct BatchBuilder {
    blocks: Vec<Block>,
    batches: Vec<RecordBatch>,
    creates: Vec<NewTable>,
    events: Vec<String>,
    records: Vec<RecordRun>,
    rows: u64,
    bytes: usize,
    written_ns: i64,
}

/// The result of [`BatchBuilder::add`].
#[derive(Debug)]
pub(super) enum Added {
    /// The record was added, and there may be room for more.
    More,
    /// The record was added, and the batch is full.
    Full,
    /// The record was not added. It must start the next batch.
    Deferred,
}

impl BatchBuilder {
    pub(super) fn is_empty(&self) -> bool {
        self.events.is_empty() && self.creates.is_empty() && self.rows == 0
    }

    /// Adds a record's output, if it can share a batch with the earlier ones.
    pub(super) fn add(&mut self, options: ReadOptions, version: Version, output: TopicOutput) -> Added {
        let rows = match &output {
            TopicOutput::Nothing => return Added::More,
            // Skipped rows end a run of events, but are not part of the batch.
            TopicOutput::RowsSkipped if !self.events.is_empty() => return Added::Full,
            TopicOutput::RowsSkipped => return Added::More,
            TopicOutput::Events(_) => 0,
            TopicOutput::Writes(writes) => writes.iter().map(WriteOutput::rows).sum(),
        };
        let added = match output {
            TopicOutput::Nothing | TopicOutput::RowsSkipped => Added::More,
            TopicOutput::Events(events) => self.add_events(options, events),
            TopicOutput::Writes(writes) => self.add_writes(options, writes),
        };
        if !matches!(added, Added::Deferred) {
            self.records.push(RecordRun { version, rows });
        }
        added
    }

    fn add_events(&mut self, options: ReadOptions, events: Vec<String>) -> Added {
        let has_rows = self.rows > 0 || !self.creates.is_empty();
        if has_rows || (!self.events.is_empty() && !options.batch_meta) {
            return Added::Deferred;
        }
        self.events.extend(events);
        let is_full = !options.batch_meta || self.events.len() as u64 >= options.min_poll_rows;
        if is_full { Added::Full } else { Added::More }
    }

    fn add_writes(&mut self, options: ReadOptions, writes: Vec<WriteOutput>) -> Added {
        if !self.events.is_empty() {
            return Added::Deferred;
        }
        for write in writes {
            self.rows += write.rows() as u64;
            self.written_ns = self.written_ns.max(write.received_ns);
            self.bytes += write.bytes();
            self.blocks.extend(write.blocks);
            self.batches.extend(write.batches);
            self.creates.extend(write.creates);
        }
        let count = self.rows.max(self.creates.len() as u64);
        if count >= options.min_poll_rows || self.bytes >= BYTES_MAX || options.replay {
            Added::Full
        } else {
            Added::More
        }
    }

    /// Builds the batch.
    pub(super) fn finish(
        self,
        topic: &Compiled,
        options: ReadOptions,
        state: &RwLock<VnodeState>,
        begin: Version,
        range: Range,
    ) -> Result<Batch> {
        let mut blocks = self.blocks;
        if let Source::Query(query) = &topic.source
            && !self.batches.is_empty()
        {
            let schema = std::sync::Arc::clone(&query.schema);
            blocks.push(Block { tables: Tables::default(), schema, values: join(&self.batches)? });
        }
        let created = meta::create_tables(&state.read(), &self.creates);
        let (kind, json) = match (self.rows > 0, created) {
            (true, None) => (BatchKind::Data, String::new()),
            // An ONLY META topic reports the tables that writes created in the batch format, even if there is only one
            // event.
            (_, Some(created)) if topic.meta == TopicMeta::Only => {
                (BatchKind::TableMeta, meta::batch(&[created]))
            }
            (_, Some(created)) => (BatchKind::Metadata, created),
            (false, None) => {
                let is_single = self.events.len() == 1 && !options.batch_meta;
                let single = self.events.first().filter(|_| is_single);
                (BatchKind::TableMeta, single.cloned().unwrap_or_else(|| meta::batch(&self.events)))
            }
        };
        let (next, written_ns) = (range.position, self.written_ns);
        let records = self.records;
        Ok(Batch {
            kind,
            begin,
            next,
            blocks,
            json,
            skipped: None,
            truncated: false,
            written_ns,
            records,
            range,
            snapshot: None,
        })
    }
}

/// The rows of a query topic as one block. Several batches go straight into the frame that will be sent.
fn join(batches: &[RecordBatch]) -> Result<Values> {
    if let [only] = batches {
        return Ok(Values::Columns(only.columns().to_vec()));
    }
    let parts: Vec<_> = batches.iter().map(RecordBatch::columns).collect();
    let room: usize = parts.iter().copied().flatten().map(frame::bytes_of).sum();
    let mut bytes = Vec::with_capacity(room + 64);
    frame::encode_parts(&parts, &mut bytes)
        .map_err(|e| Error::internal("cannot concatenate the rows of a topic").caused_by(e))?;
    Ok(Values::Frame { bytes: bytes.into(), rows: batches.iter().map(RecordBatch::num_rows).sum() })
}

#[cfg(test)]
mod tests {
    use std::assert_matches;
    use std::sync::Arc;

    use arrow_array::{ArrayRef, StringArray};

    use super::*;

    fn write(bytes: usize) -> TopicOutput {
        let text: ArrayRef = Arc::new(StringArray::from(vec!["x".repeat(bytes)]));
        let batches = vec![RecordBatch::try_from_iter([("s", text)]).unwrap()];
        TopicOutput::Writes(vec![WriteOutput { batches, ..WriteOutput::default() }])
    }

    #[test]
    fn skipped_rows_end_a_batch_of_events() {
        let options = ReadOptions { batch_meta: true, min_poll_rows: u64::MAX, ..ReadOptions::default() };
        let event = || TopicOutput::Events(vec!["{}".into()]);
        let mut builder = BatchBuilder::default();
        assert_matches!(
            builder.add(options, Version(1), TopicOutput::RowsSkipped),
            Added::More,
            "nothing to end"
        );
        assert_matches!(builder.add(options, Version(2), event()), Added::More);
        assert_matches!(builder.add(options, Version(3), event()), Added::More);
        assert_matches!(
            builder.add(options, Version(4), write(8)),
            Added::Deferred,
            "rows start a new batch"
        );
        assert_matches!(builder.add(options, Version(4), TopicOutput::RowsSkipped), Added::Full);
        assert_eq!(builder.records.iter().map(|run| run.version.0).collect::<Vec<_>>(), [2, 3]);
    }

    #[test]
    fn a_batch_is_full_at_the_byte_limit() {
        let options = ReadOptions { min_poll_rows: u64::MAX, ..ReadOptions::default() };
        let mut builder = BatchBuilder::default();
        assert_matches!(builder.add(options, Version(1), write(BYTES_MAX / 2)), Added::More);
        assert_matches!(builder.add(options, Version(2), write(BYTES_MAX / 2)), Added::Full);
    }
}
