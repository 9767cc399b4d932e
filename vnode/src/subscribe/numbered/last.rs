//! Finds a topic's last message in a range of the WAL.

use std::ops::Range;

use model::{Code, Error, Result, Version};
use wal::Kind;

use super::RowRequest;
use super::collect::Collector;
use super::search::{Span, version_after};
use crate::record::{DataHeader, TopicDefinition, TopicMeta};
use crate::state::LastMessage;
use crate::subscribe::UnreadSearch;
use crate::subscribe::counters::ReadCounters;
use crate::subscribe::evaluate::{BlockSchemas, Evaluator};
use crate::subscribe::unread::shows;
use crate::subscribe::wal_error::of_wal;

impl UnreadSearch {
    /// Reads all of `range`, which is applied. The result is void if retention has reached the range meanwhile. Adds the
    /// size of the records to `bytes`. Blocks.
    pub(crate) fn last_message(
        &self,
        topic: &TopicDefinition,
        range: Range<Version>,
        bytes: &mut usize,
    ) -> Result<LastMessage> {
        let (state, wal) = (&self.replica.state, self.replica.group.log());
        let topic = self.topics.get(topic, |owner| state.read().current_schema(owner).cloned())?;
        let mut found = LastMessage::default();
        // Events have no row numbers, and neither have the rows that were written before format 10.
        let mut has_unnumbered = topic.meta != TopicMeta::Without;
        let has_table = topic.has_table(&state.read());
        let (mut reader, mut block_schemas) = (wal.reader(range.start), BlockSchemas::new());
        let (mut at, mut from, counters) = (range.start, 0, ReadCounters::default());
        while has_table && at < range.end {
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
                let record = reader.next().map_err(of_wal)?.ok_or_else(|| missing(at))?;
                *bytes += record.body.len();
                if record.kind == Kind::Data && topic.meta != TopicMeta::Only {
                    let header = DataHeader::decode(&record.body)?;
                    let span = Span::of(&record, &header);
                    has_unnumbered |= span.next == span.first;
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
                found.next = Some(span.map_or(range.end, |span| span.version.next()));
                found.next_row = Some(row.saturating_add(1));
            }
        }
        at = found.next.unwrap_or(range.start);
        while has_unnumbered && at < range.end {
            reader.seek(at);
            let record = reader.next().map_err(of_wal)?.ok_or_else(|| missing(at))?;
            at = version_after(&wal, &record);
            if record.kind.is_for_consumers() && shows(&self.replica, &topic, &record, &mut block_schemas)? {
                found.next = Some(at);
            }
        }
        // Last, because the table can be dropped, or a lookup can fail, during the search.
        let state = state.read();
        state.tables.check()?;
        if topic.awaits_reload(&state) { Err(Error::of(Code::TableNotExist)) } else { Ok(found) }
    }
}

fn missing(version: Version) -> Error {
    Error::internal(format_args!("the WAL lacks an applied record: version={version}"))
}
