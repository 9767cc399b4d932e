//! Reads the rows of some WAL records through the topics of alerts, and joins their columns.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray as _, BooleanArray, StringArray};
use arrow::compute::{concat, filter};
use engine::Engine;
use model::{Clock as _, ColumnId, Error, Result, TopicId, Version};
use query::source::ScanColumn;
use routing::VnodeClient;
use vnode::changes::ChangeRecord;
use vnode::subscribe::{Batch, Read, ReadOptions, SubscribeRequest};

use super::cover::Need;
use super::rows::{Record, Rows};

/// How long one read of a topic may hold a thread.
const READ_NS: i64 = 10_000_000;

/// Why a read has failed.
pub(super) struct Fault {
    /// Set if only this topic cannot be read, so that the other alerts can go on without it.
    pub topic: Option<TopicId>,
    pub error: Box<Error>,
}

impl From<Error> for Fault {
    fn from(error: Error) -> Self {
        Self { topic: None, error: Box::new(error) }
    }
}

/// Reads the rows of one batch of changes.
pub(super) struct RowReader<'a> {
    pub engine: &'a Engine,
    pub vnode: &'a dyn VnodeClient,
    pub records: &'a [ChangeRecord],
    /// Set if retention has removed rows meanwhile.
    pub has_loss: bool,
}

/// What one topic has delivered. Each member has one item for each row.
struct TopicRows {
    versions: Vec<Version>,
    tables: StringArray,
    /// The timestamp is first.
    columns: Vec<(ScanColumn, ArrayRef)>,
}

impl RowReader<'_> {
    /// The rows of the records in `versions`, with the columns and tags of all `sources`. `None` if there are none.
    pub async fn read(
        &mut self,
        sources: &[Need],
        versions: RangeInclusive<Version>,
    ) -> Result<Option<Rows>, Fault> {
        let mut parts = Vec::new();
        for source in sources {
            match self.read_topic(source, &versions).await {
                Ok(Some(part)) => parts.push(part),
                Ok(None) => return Ok(None),
                Err(error) => {
                    self.vnode.log_end().await?;
                    return Err(Fault { topic: Some(source.definition.topic.id), error: Box::new(error) });
                }
            }
        }
        let Some(rows) = join(parts)? else { return Ok(None) };
        let record = |run: &[Version]| {
            let record =
                self.records.get(self.records.partition_point(|it| Some(&it.version) < run.first()))?;
            Some(Record { version: *run.first()?, received_ns: record.received_ns, rows: run.len() })
        };
        let records = Vec::from_iter(rows.versions.chunk_by(|a, b| a == b).filter_map(record));
        let time = Arc::clone(&rows.columns.first().ok_or_else(malformed)?.1);
        let tables: ArrayRef = Arc::new(rows.tables);
        Ok(Some(Rows::new(&records, &tables, &time, rows.columns)?))
    }

    async fn read_topic(
        &mut self,
        source: &Need,
        versions: &RangeInclusive<Version>,
    ) -> Result<Option<TopicRows>> {
        let (mut position, last, mut batches) = (*versions.start(), *versions.end(), Vec::new());
        let request =
            SubscribeRequest::groupless(source.definition.topic.id, position, ReadOptions::default());
        let mut reader = self.vnode.subscribe(request).await?;
        while position <= last {
            position = match reader.read(self.engine.clock().now_ns().saturating_add(READ_NS)).await? {
                Read::Batch(batch) => {
                    self.has_loss |= batch.skipped.is_some();
                    batches.extend(TopicRows::of(source, &batch, last)?);
                    batch.next
                }
                Read::Timeout(range) => range.position,
                Read::CaughtUp(_) | Read::NoTable(_) => break,
            };
            tokio::task::yield_now().await;
        }
        TopicRows::concat(batches)
    }
}

impl TopicRows {
    /// The rows of `batch` up to the record `last`. `None` if it has none.
    fn of(source: &Need, batch: &Batch, last: Version) -> Result<Option<Self>> {
        let records = batch.records.iter().take_while(|record| record.version <= last);
        let versions = Vec::from_iter(records.flat_map(|it| std::iter::repeat_n(it.version, it.rows)));
        let Some(block) = batch.blocks.first().filter(|_| !versions.is_empty()) else { return Ok(None) };
        let (arrays, count) = (block.columns()?, versions.len());
        let [tables, _verdicts, others @ ..] = &*arrays else { return Err(malformed()) };
        if arrays.iter().any(|array| array.len() < count) {
            return Err(malformed());
        }
        let (known, mut columns) = (&source.definition.source.columns, Vec::new());
        for ((name, _), array) in block.schema.columns.iter().skip(2).zip(others) {
            let column = known.iter().find(|column| column.name == *name).ok_or_else(malformed)?;
            let scan = if column.is_tag { ScanColumn::Tag(column.id) } else { ScanColumn::Column(column.id) };
            columns.push((scan, array.slice(0, count)));
        }
        let tables = tables.as_string_opt::<i32>().ok_or_else(malformed)?.slice(0, count);
        let rows = Self { versions, tables, columns };
        // During a reload, the vnode may have another definition than this node.
        if known.iter().any(|it| source.columns.contains(&it.id) && !rows.has(it.id)) {
            return Err(malformed());
        }
        Ok(Some(rows))
    }

    fn concat(mut batches: Vec<Self>) -> Result<Option<Self>> {
        let [first, _, ..] = batches.as_slice() else { return Ok(batches.pop()) };
        let mut columns = Vec::new();
        for (scan, _) in &first.columns {
            let arrays: Option<Vec<&dyn Array>> = batches.iter().map(|batch| batch.column(*scan)).collect();
            columns.push((*scan, concat(&arrays.ok_or_else(malformed)?).map_err(Error::internal)?));
        }
        let versions = batches.iter().flat_map(|batch| batch.versions.iter().copied()).collect();
        let tables = batches.iter().flat_map(|batch| batch.tables.iter()).collect::<Vec<_>>().into();
        Ok(Some(Self { versions, tables, columns }))
    }

    fn column(&self, wanted: ScanColumn) -> Option<&dyn Array> {
        self.columns.iter().find(|(scan, _)| *scan == wanted).map(|(_, array)| &**array)
    }

    fn has(&self, id: ColumnId) -> bool {
        self.column(ScanColumn::Column(id)).is_some() || self.column(ScanColumn::Tag(id)).is_some()
    }

    /// The record and the table of each row.
    fn keys(&self) -> impl Iterator<Item = (Version, Option<&str>)> {
        self.versions.iter().copied().zip(self.tables.iter())
    }

    fn filtered(&self, mask: &BooleanArray) -> Result<Self> {
        let kept = |array: &dyn Array| filter(array, mask).map_err(Error::internal);
        let mut columns = Vec::new();
        for (scan, array) in &self.columns {
            columns.push((*scan, kept(&**array)?));
        }
        let versions =
            mask.values().set_indices().filter_map(|row| self.versions.get(row).copied()).collect();
        let tables = kept(&self.tables)?.as_string_opt::<i32>().ok_or_else(malformed)?.clone();
        Ok(Self { versions, tables, columns })
    }
}

/// Puts the columns of several topics side by side.
fn join(mut parts: Vec<TopicRows>) -> Result<Option<TopicRows>> {
    if parts.windows(2).any(|pair| matches!(pair, [a, b] if a.versions != b.versions || a.tables != b.tables))
    {
        parts = common_rows(&parts)?;
    }
    Ok(parts.into_iter().reduce(|mut joined, part| {
        for (scan, array) in part.columns {
            if joined.column(scan).is_none() {
                joined.columns.push((scan, array));
            }
        }
        joined
    }))
}

/// The topics differ if a table is dropped, or a record is deleted, between their reads.
fn common_rows(parts: &[TopicRows]) -> Result<Vec<TopicRows>> {
    let mut counts = BTreeMap::<_, usize>::new();
    for key in parts.iter().flat_map(|part| BTreeSet::from_iter(part.keys())) {
        *counts.entry(key).or_default() += 1;
    }
    let mut common = Vec::new();
    for part in parts {
        let mask = Vec::from_iter(part.keys().map(|key| counts.get(&key) == Some(&parts.len())));
        common.push(part.filtered(&BooleanArray::from(mask))?);
    }
    Ok(common)
}

fn malformed() -> Error {
    Error::internal("the topic of an alert has other columns")
}

#[cfg(test)]
mod tests {
    use arrow::array::Int64Array;

    use super::*;

    #[test]
    fn rows_that_one_topic_lacks_are_left_out_of_the_join() {
        let scan = |id| ScanColumn::Column(ColumnId(id));
        let part = |id, rows: &[(u64, &str, i64)]| {
            let values: ArrayRef = Arc::new(Int64Array::from_iter_values(rows.iter().map(|row| row.2)));
            TopicRows {
                versions: rows.iter().map(|row| Version(row.0)).collect(),
                tables: StringArray::from_iter_values(rows.iter().map(|row| row.1)),
                columns: vec![(scan(id), values)],
            }
        };
        let earlier = part(2, &[(5, "a", 1), (5, "dropped", 2), (6, "a", 3)]);
        let joined = join(vec![earlier, part(3, &[(5, "a", 10), (6, "a", 30)])]).unwrap().unwrap();
        let values = |id| joined.column(scan(id)).unwrap().as_any().downcast_ref::<Int64Array>().unwrap();
        assert_eq!(joined.versions, [Version(5), Version(6)]);
        assert_eq!([values(2), values(3)], [&Int64Array::from(vec![1, 3]), &Int64Array::from(vec![10, 30])]);
    }
}
