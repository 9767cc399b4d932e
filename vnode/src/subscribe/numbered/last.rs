//! Finds a topic's last message in a range of the WAL.

use std::ops::Range;

use model::{Error, Result, Version};
use wal::Kind;

use super::RowRequest;
use super::collect::Collector;
use super::search::{Span, version_after};
use crate::record::{DataHeader, TopicDefinition};
use crate::subscribe::UnreadSearch;
use crate::subscribe::counters::ReadCounters;
use crate::subscribe::evaluate::{BlockSchemas, Evaluator};
use crate::subscribe::wal_error::of_wal;

/// The result of a search.
#[derive(Default)]
pub(crate) struct LastMessage {
    /// The row number and the version after it, if there is one.
    pub(crate) after: Option<(u64, Version)>,
    /// How much the search has read.
    pub(crate) bytes: usize,
}

impl UnreadSearch {
    /// Reads all of `range`, which is applied. The result is void if retention has reached the range meanwhile. Blocks.
    pub(crate) fn last_message(&self, topic: &TopicDefinition, range: Range<Version>) -> Result<LastMessage> {
        let (state, wal) = (&self.replica.state, self.replica.group.log());
        let topic = self.topics.get(topic, |owner| state.read().current_schema(owner).cloned())?;
        let mut found = LastMessage::default();
        if !topic.has_table(&state.read()) {
            return Ok(found);
        }
        let (mut reader, mut block_schemas) = (wal.reader(range.start), BlockSchemas::new());
        let (mut at, mut from, counters) = (range.start, 0, ReadCounters::default());
        while at < range.end {
            let evaluator = Evaluator {
                topic: &topic,
                state,
                exclude_replicated: false,
                excluded_mark: 0,
                by_write: false,
                block_schemas: &mut block_schemas,
                counters: &counters,
            };
            let request = RowRequest { from, rows_max: usize::MAX, bytes_max: usize::MAX };
            let (mut collector, mut spans) = (Collector::new(evaluator, request), Vec::new());
            while at < range.end && !collector.is_full() {
                reader.seek(at);
                let missing =
                    || Error::internal(format_args!("the WAL lacks an applied record: version={at}"));
                let record = reader.next().map_err(of_wal)?.ok_or_else(missing)?;
                found.bytes += record.body.len();
                if record.kind == Kind::Data {
                    let header = DataHeader::decode(&record.body)?;
                    let span = Span::of(&record, &header);
                    if span.next > from.max(span.first) {
                        spans.push(span);
                        from = collector.add(span, &header, &record.body, from)?;
                    }
                    if from < span.next && collector.is_full() {
                        break;
                    }
                }
                at = version_after(&wal, &record);
            }
            let blocks = collector.finish()?;
            if let Some(&row) = blocks.last().and_then(|block| block.numbers.last()) {
                let span = spans.iter().find(|span| span.next > row);
                found.after =
                    Some((row.saturating_add(1), span.map_or(range.end, |span| span.version.next())));
            }
        }
        Ok(found)
    }
}
