//! Checks the rest of a record that a group has read in part.

use model::{Result, TopicId, Version};
use wal::Kind;

use super::RowRequest;
use super::collect::Collector;
use super::search::Span;
use crate::record::DataHeader;
use crate::subscribe::UnreadSearch;
use crate::subscribe::evaluate::{BlockSchemas, Evaluator};
use crate::subscribe::wal_error::of_wal;

impl UnreadSearch {
    /// Whether the record at `version` has rows before `row`, and the topic shows none from there on. Blocks.
    pub(crate) fn hides_rest(&self, topic: TopicId, version: Version, row: u64) -> Result<bool> {
        let state = &self.replica.state;
        let Some(definition) = state.read().topics.get(topic).cloned() else { return Ok(false) };
        let record = self.replica.group.log().get(version).map_err(of_wal)?;
        let Some(record) = record.filter(|record| record.kind == Kind::Data) else { return Ok(false) };
        let header = DataHeader::decode(&record.body)?;
        let span = Span::of(&record, &header);
        if row <= span.first || row >= span.next {
            return Ok(false);
        }
        let topic = self.topics.get(&definition, |owner| state.read().current_schema(owner).cloned())?;
        let mut block_schemas = BlockSchemas::new();
        let evaluator = Evaluator {
            topic: &topic,
            state,
            exclude_replicated: false,
            excluded_mark: 0,
            by_write: false,
            block_schemas: &mut block_schemas,
            counters: &self.tracker.results.counters,
        };
        let mut collector = Collector::new(evaluator, RowRequest { from: row, rows_max: 1, bytes_max: 1 });
        collector.add(span, &header, &record.body, row)?;
        let shown = collector.finish()?;
        Ok(shown.is_empty())
    }
}
