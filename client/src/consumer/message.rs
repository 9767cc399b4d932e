//! The messages that `poll` returns.

use std::fmt;
use std::ops::Range;
use std::sync::{Arc, OnceLock};

use arrow_array::RecordBatch;
use model::{Code, Error, Precision, Result};

use super::key::{Key, TopicInfo};
use super::position::{Position, SnapshotSpan};
use crate::decode::{Column, Layout};
use crate::row::{Row, rows_of};

/// [`Code::SnapshotMode`] as TDengine's negative 32-bit code.
const SNAPSHOT_OFFSET: i64 = i32::MIN as i64 + Code::SnapshotMode.number() as i64;

/// What a message holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum MessageKind {
    /// Rows.
    Data,
    /// Metadata events, as JSON.
    TableMeta,
    /// Rows, plus the creation events of the tables that the write auto-created.
    Metadata,
}

impl MessageKind {
    /// Returns TDengine's number for this message kind.
    #[must_use]
    pub const fn number(self) -> i32 {
        match self {
            Self::Data => 1,
            Self::TableMeta => 2,
            Self::Metadata => 3,
        }
    }
}

/// A range of versions, `from..to`, that is missing from the WAL.
///
/// Usually retention deleted them before the group read them. A new group that starts at `earliest` also gets this if
/// older records were deleted. After a [truncation](Message::is_truncation), it holds versions that the group had
/// already read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Skipped {
    /// The first missing version.
    pub from: i64,
    /// The end of the range, exclusive.
    pub to: i64,
}

/// Rows or metadata events from one vgroup of a topic, in write order.
#[derive(Clone)]
pub struct Message {
    pub(crate) topic: Arc<TopicInfo>,
    pub(crate) key: Key,
    pub(crate) epoch: u64,
    pub(crate) begin: u64,
    pub(crate) next: u64,
    pub(crate) kind: MessageKind,
    pub(crate) blocks: Vec<Block>,
    pub(crate) json: Option<String>,
    pub(crate) skipped: Option<Skipped>,
    pub(crate) truncated: bool,
    pub(crate) lag: u64,
    pub(crate) written_ns: i64,
    pub(crate) records: Vec<RecordRun>,
    pub(crate) snapshot: Option<SnapshotSpan>,
}

/// The rows that one WAL record contributes to a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RecordRun {
    pub(crate) version: u64,
    /// Its rows, counted across all blocks.
    pub(crate) rows: usize,
}

impl Message {
    /// Topic it was read from.
    #[must_use]
    pub fn topic(&self) -> &str {
        &self.topic.name
    }

    /// Database of the topic.
    #[must_use]
    pub fn database(&self) -> &str {
        &self.topic.database
    }

    /// Returns the database's timestamp precision.
    #[must_use]
    pub fn precision(&self) -> Precision {
        self.topic.precision
    }

    /// Returns the source vgroup. Offsets of different vgroups are not comparable.
    #[must_use]
    pub fn vgroup(&self) -> u32 {
        self.key.vgroup
    }

    /// Returns the assignment epoch that fences this message's commit. If it differs from the previous message's,
    /// another member may have owned the vgroup in between.
    #[must_use]
    pub fn epoch(&self) -> u64 {
        self.epoch
    }

    /// Returns the position before this message. Seek to it to receive the message again.
    #[must_use]
    pub fn begin(&self) -> i64 {
        offset(self.begin)
    }

    /// Returns the position after this message, which is the offset that a commit stores.
    #[must_use]
    pub fn next(&self) -> i64 {
        offset(self.next)
    }

    /// Returns the offset as TDengine defines it: [`Self::next`] for [`MessageKind::TableMeta`], otherwise
    /// [`Self::begin`]. A message from a [snapshot](Self::is_snapshot) has none, and returns the error code `0x80004006`
    /// as a negative number.
    #[must_use]
    pub fn offset(&self) -> i64 {
        match self.kind {
            _ if self.is_snapshot() => SNAPSHOT_OFFSET,
            MessageKind::TableMeta => self.next(),
            MessageKind::Data | MessageKind::Metadata => self.begin(),
        }
    }

    /// Whether the message comes from stored data in snapshot mode, and not from the WAL.
    ///
    /// [`Self::begin`] and [`Self::next`] are then both the version at which the WAL follows the snapshot, and
    /// [`Self::written_ns`] is 0. Commit the message itself: an offset cannot name a position within a snapshot.
    #[must_use]
    pub fn is_snapshot(&self) -> bool {
        self.snapshot.is_some()
    }

    /// The position that a commit of this message stores.
    pub(crate) fn position_after(&self) -> Position {
        let cursor = self.snapshot.as_ref().map(|span| span.cursor.clone());
        Position { offset: self.next(), cursor: cursor.unwrap_or_default() }
    }

    /// Returns whether the message holds rows, metadata events or both.
    #[must_use]
    pub fn kind(&self) -> MessageKind {
        self.kind
    }

    /// Returns the rows in blocks. In a query topic, every block has the topic's columns. In a super table or database
    /// topic, each block belongs to one table and has only the columns that the write supplied.
    #[must_use]
    pub fn blocks(&self) -> &[Block] {
        &self.blocks
    }

    /// Returns the metadata events as JSON, if there are any.
    #[must_use]
    pub fn json(&self) -> Option<&str> {
        self.json.as_deref()
    }

    /// Number of rows.
    #[must_use]
    pub fn rows_len(&self) -> usize {
        self.blocks.iter().map(Block::rows_len).sum()
    }

    /// Iterates over the WAL version of each row, in the order of [`Self::rows`]. Rows of one write to a vgroup share a
    /// version. Seek to it to receive them again.
    pub fn row_versions(&self) -> impl Iterator<Item = i64> {
        self.records.iter().flat_map(|record| std::iter::repeat_n(offset(record.version), record.rows))
    }

    /// Returns the version of the message's last WAL record. For a single metadata event, this is the event's version.
    #[must_use]
    pub fn last_version(&self) -> i64 {
        self.records.last().map_or_else(|| self.begin(), |record| offset(record.version))
    }

    /// Iterates over the rows of all blocks.
    pub fn rows(&self) -> impl Iterator<Item = Row<'_>> {
        self.blocks.iter().flat_map(Block::rows)
    }

    /// Returns the versions just before this message that retention deleted before they were read. A gap is reported
    /// immediately, so the message may have no rows. Also set for a [truncation](Self::is_truncation).
    #[must_use]
    pub fn skipped(&self) -> Option<Skipped> {
        self.skipped
    }

    /// Whether this message reports a log truncation: the group had read the versions in [`skipped`](Self::skipped), and
    /// the server lost them afterwards, to a power loss or a repair. Their rows are no longer in the database, and their
    /// versions are not assigned again. The message has no rows.
    #[must_use]
    pub fn is_truncation(&self) -> bool {
        self.truncated
    }

    /// Returns the consumer lag: the number of WAL versions after this message when it was sent. It is at least 1 in
    /// a snapshot. The jump of the versions at a restore does not count.
    #[must_use]
    pub fn lag(&self) -> u64 {
        self.lag.max(self.is_snapshot().into())
    }

    /// When the server received the last write in it, in nanoseconds since the epoch.
    #[must_use]
    pub fn written_ns(&self) -> i64 {
        self.written_ns
    }
}

impl fmt::Debug for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Message")
            .field("topic", &self.topic())
            .field("vgroup", &self.vgroup())
            .field("begin", &self.begin)
            .field("next", &self.next)
            .field("kind", &self.kind)
            .field("rows", &self.rows_len())
            .finish_non_exhaustive()
    }
}

/// Versions stay far below 2^63.
pub(crate) fn offset(version: u64) -> i64 {
    i64::try_from(version).unwrap_or(i64::MAX)
}

/// Rows with the same schema. In super table and database topics, they also belong to the same table.
#[derive(Clone)]
pub struct Block {
    shared: Arc<SharedBatch>,
    name: Range<usize>,
    rows: Range<usize>,
    /// This block's slice of the shared batch, created on first use.
    batch: OnceLock<RecordBatch>,
}

impl Block {
    /// Returns the table name, or `None` in a query topic. Select `tbname` in the topic's query to get it there.
    #[must_use]
    pub fn table(&self) -> Option<&str> {
        self.shared.names.get(self.name.clone()).filter(|name| !name.is_empty())
    }

    /// Returns the name of the table's super table, or `None` for a normal table and in a query topic.
    #[must_use]
    pub fn stable(&self) -> Option<&str> {
        self.shared.layout.stable.as_deref()
    }

    /// Returns the column names and types.
    #[must_use]
    pub fn columns(&self) -> &[Column] {
        &self.shared.layout.columns
    }

    /// Returns the rows as an Arrow record batch.
    #[must_use]
    pub fn batch(&self) -> &RecordBatch {
        let all = &self.shared.batch;
        if self.rows == (0..all.num_rows()) {
            return all;
        }
        self.batch.get_or_init(|| all.slice(self.rows.start, self.rows.len()))
    }

    /// Returns the batch that this block shares with its neighbors, and its own rows in it. Unlike [`Self::batch`], this
    /// does not allocate.
    #[must_use]
    pub fn shared_batch(&self) -> (&RecordBatch, Range<usize>) {
        (&self.shared.batch, self.rows.clone())
    }

    /// Number of rows.
    #[must_use]
    pub fn rows_len(&self) -> usize {
        self.rows.len()
    }

    /// Iterates over the rows.
    pub fn rows(&self) -> impl Iterator<Item = Row<'_>> {
        rows_of(&self.shared.layout.columns, &self.shared.batch, self.rows.clone())
    }
}

impl fmt::Debug for Block {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Block")
            .field("table", &self.table())
            .field("batch", self.batch())
            .finish_non_exhaustive()
    }
}

/// The rows of several tables in one batch, as received. Their blocks share it.
#[derive(Debug)]
pub(crate) struct SharedBatch {
    layout: Layout,
    batch: RecordBatch,
    /// The table names, concatenated.
    names: String,
}

impl SharedBatch {
    /// Splits a batch into one block for each table. `runs` has each table's name length and row count. Without runs,
    /// the batch is one block.
    ///
    /// # Errors
    /// If `runs` does not cover exactly the names and the rows.
    pub(crate) fn split_by_table(
        layout: Layout,
        batch: RecordBatch,
        names: String,
        runs: &[(usize, usize)],
        out: &mut Vec<Block>,
    ) -> Result<()> {
        let end = (names.len(), batch.num_rows());
        let shared = Arc::new(Self { layout, batch, names });
        let block = |name, rows| Block { shared: Arc::clone(&shared), name, rows, batch: OnceLock::new() };
        if runs.is_empty() && end.0 == 0 {
            out.push(block(0..0, 0..end.1));
            return Ok(());
        }
        out.reserve(runs.len());
        let (mut at, mut is_text) = ((0, 0), true);
        for (name, rows) in runs {
            let next = (at.0 + name, at.1 + rows);
            is_text &= shared.names.is_char_boundary(next.0);
            out.push(block(at.0..next.0, at.1..next.1));
            at = next;
        }
        if !is_text || at != end {
            let text = format!(
                "block with rows={} does not match its table list: tables={} rows={}",
                end.1,
                runs.len(),
                at.1
            );
            return Err(Error::with(Code::InvalidMessage, text));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use arrow_array::{Array as _, ArrayRef, Int32Array};
    use model::DataType;

    use super::*;

    fn split_by_table(names: &str, runs: &[(usize, usize)]) -> Result<Vec<Block>> {
        let column = Column { name: "v".into(), data_type: DataType::Int, precision: Precision::Ms };
        let layout = Layout::new(vec![column]);
        let values: ArrayRef = Arc::new(Int32Array::from(vec![1, 2, 3]));
        let batch = RecordBatch::try_new(Arc::clone(&layout.schema), vec![values]).unwrap();
        let mut blocks = Vec::new();
        SharedBatch::split_by_table(layout, batch, names.to_owned(), runs, &mut blocks).map(|()| blocks)
    }

    #[test]
    fn each_table_is_a_block() {
        let blocks = split_by_table("aößb", &[(1, 2), (5, 1)]).unwrap();
        let seen = |block: &Block| {
            let rows: Vec<i32> = block.rows().map(|row| row.get(0).unwrap()).collect();
            let columns = Block::clone(block).batch().column(0).to_data();
            let same: Vec<i32> = Int32Array::from(columns).values().to_vec();
            assert_eq!((rows.len(), &rows), (block.rows_len(), &same));
            (block.table().map(str::to_owned), rows)
        };
        let seen: Vec<_> = blocks.iter().map(seen).collect();
        assert_eq!(seen, [(Some("a".into()), vec![1, 2]), (Some("ößb".into()), vec![3])]);
        let of_a_query = split_by_table("", &[]).unwrap();
        assert_eq!((of_a_query.len(), of_a_query[0].table(), of_a_query[0].rows_len()), (1, None, 3));
    }

    #[test]
    fn mismatched_rows_and_names_are_rejected() {
        let wrong: [(&str, &[(usize, usize)]); 6] = [
            ("a", &[]),
            ("a", &[(1, 2)]),
            ("a", &[(1, 4)]),
            ("ab", &[(1, 3)]),
            ("a", &[(2, 3)]),
            ("ö", &[(1, 1), (1, 2)]),
        ];
        for (names, runs) in wrong {
            assert_eq!(
                split_by_table(names, runs).unwrap_err().code(),
                Code::InvalidMessage,
                "{names} {runs:?}"
            );
        }
    }
}
