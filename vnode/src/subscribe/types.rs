//! The requests and results of subscriptions.

use std::borrow::Cow;
use std::sync::Arc;

use arrow_array::{Array, ArrayRef};
use bytes::Bytes;
use model::{ConsumerId, DataType, Epoch, Error, Result, TopicId, Version};
use proto::frame;
use proto::size::rows_bytes;
use serde::{Deserialize, Serialize};

use crate::record::SnapshotCursor;

/// Identifies a reader, and gives its start position and options.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SubscribeRequest {
    /// Topic.
    pub topic: TopicId,
    /// Group.
    pub group: String,
    /// Consumer.
    pub consumer: ConsumerId,
    /// Its fencing token. Reads fail as soon as the consumer no longer owns the vgroup.
    pub epoch: Epoch,
    /// The start position. Defaults to the committed offset, and then to `reset`.
    pub position: Option<Version>,
    /// With `position`: where to resume the snapshot of that version.
    pub snapshot: Option<SnapshotCursor>,
    /// The policy for a group without an offset.
    pub reset: OffsetReset,
    /// Limits and options.
    pub options: ReadOptions,
}

impl SubscribeRequest {
    /// Reads the WAL from `position` outside any group. Such a reader needs no ownership and leaves no state.
    #[must_use]
    pub const fn groupless(topic: TopicId, position: Version, options: ReadOptions) -> Self {
        Self {
            topic,
            group: String::new(),
            consumer: ConsumerId(0),
            epoch: Epoch(0),
            position: Some(position),
            snapshot: None,
            reset: OffsetReset::None,
            options,
        }
    }

    /// Whether this is a [`Self::groupless`] request. No consumer group has an empty name.
    #[must_use]
    pub const fn is_groupless(&self) -> bool {
        self.group.is_empty() && self.position.is_some() && self.snapshot.is_none()
    }
}

/// Where a group without a committed offset starts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum OffsetReset {
    /// The first retained version.
    Earliest,
    /// The end of the WAL. That position is stored as the group's start.
    #[default]
    Latest,
    /// An error.
    None,
}

/// The size and form of batches.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReadOptions {
    /// `min.poll.rows`: a batch ends with the record that reaches it, or 16 MiB.
    pub min_poll_rows: u64,
    /// `msg.enable.batchmeta`: consecutive events come in one batch.
    pub batch_meta: bool,
    /// `msg.consume.excluded`: leave out replicated writes.
    pub exclude_replicated: bool,
    /// Leave out the writes that have this mark, unless it is 0.
    pub excluded_mark: u32,
    /// `enable.replay`: one write a batch, for the caller to pace by [`Batch::written_ns`].
    pub replay: bool,
    /// `experimental.snapshot.enable`: a new group with `earliest` first reads what is stored.
    pub snapshot: bool,
}

impl Default for ReadOptions {
    fn default() -> Self {
        Self {
            min_poll_rows: 4_096,
            batch_meta: false,
            exclude_replicated: false,
            excluded_mark: 0,
            replay: false,
            snapshot: false,
        }
    }
}

/// The result of one read.
#[derive(Clone, Debug)]
pub enum Read {
    /// Something to deliver.
    Batch(Box<Batch>),
    /// All applied records are read, and there is nothing to deliver. [`super::Subscription::ready`] waits for more.
    CaughtUp(Range),
    /// The topic's table is not on this vnode, or was dropped. The position does not advance.
    /// [`super::Subscription::ready`] waits for a change.
    NoTable(Range),
    /// The deadline passed before anything was found; the position has advanced.
    Timeout(Range),
}

/// A reader's position and the range of the WAL, taken at the same time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Range {
    /// Next version to read.
    pub position: Version,
    /// First version that can be read.
    pub first: Version,
    /// Version after the last one applied.
    pub end: Version,
    /// Whether the reader is in a snapshot. `position` is then where the WAL follows.
    pub in_snapshot: bool,
}

/// The contents of one message to a consumer. It ends at a record boundary.
#[derive(Clone, Debug)]
pub struct Batch {
    /// Rows, events, or both.
    pub kind: BatchKind,
    /// Position before it.
    pub begin: Version,
    /// The position after it, which a commit stores.
    pub next: Version,
    /// Rows.
    pub blocks: Vec<Block>,
    /// Events as JSON text; empty for [`BatchKind::Data`].
    pub json: String,
    /// The half-open range of versions that retention deleted before this batch, if any. For a group that starts at
    /// `earliest`, it begins at the first version that the WAL ever had.
    pub skipped: Option<(Version, Version)>,
    /// Whether `skipped` names records that the group had read and that the log lost afterwards.
    pub truncated: bool,
    /// The receive time of its last write, in nanoseconds since the epoch. 0 if it has no write.
    pub written_ns: i64,
    /// The records that it came from, in order.
    pub records: Vec<RecordRun>,
    /// The position and the range of the WAL when this batch was read.
    pub range: Range,
    /// For a batch of a snapshot, the position after it. `next` is then the snapshot's version.
    pub snapshot: Option<SnapshotCursor>,
}

impl Batch {
    /// A batch that only reports the gap `skipped`.
    pub(super) fn of_gap(begin: Version, skipped: (Version, Version), range: Range) -> Self {
        Self { skipped: Some(skipped), ..Self::empty(begin, range) }
    }

    /// A batch without rows or events.
    pub(super) const fn empty(begin: Version, range: Range) -> Self {
        Self {
            kind: BatchKind::Data,
            begin,
            next: range.position,
            blocks: Vec::new(),
            json: String::new(),
            skipped: None,
            truncated: false,
            written_ns: 0,
            records: Vec::new(),
            range,
            snapshot: None,
        }
    }
}

/// A record's share of a [`Batch`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordRun {
    /// The record.
    pub version: Version,
    /// The number of rows from this record, over all blocks of the batch. 0 if the record produced only events.
    pub rows: usize,
}

/// Kind of a [`Batch`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BatchKind {
    /// Rows.
    Data,
    /// One event, or several.
    TableMeta,
    /// Rows, and the child tables that their writes created.
    Metadata,
}

/// Rows of one schema.
#[derive(Clone, Debug)]
pub struct Block {
    /// The table of each run of rows, for database and super table topics. A consumer sees each run as a block. Empty
    /// for query topics.
    pub tables: Tables,
    /// Column names and types. Blocks with the same columns share it, so callers can compare pointers.
    pub schema: Arc<BlockSchema>,
    /// The rows.
    pub values: Values,
}

/// The table name and row count of each run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tables {
    /// The concatenated names, which avoids an allocation for each table.
    pub names: String,
    /// Bytes of each name.
    pub name_bytes: Vec<u32>,
    /// Rows of each table.
    pub rows: Vec<u32>,
}

impl Tables {
    pub(super) fn push(&mut self, name: &str, rows: u32) {
        self.names.push_str(name);
        self.name_bytes.push(u32::try_from(name.len()).unwrap_or(u32::MAX));
        self.rows.push(rows);
    }

    /// Whether there are no tables.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    /// Name and number of rows of each.
    pub fn iter(&self) -> impl Iterator<Item = (&str, u32)> {
        let mut rest = self.names.as_str();
        self.name_bytes.iter().zip(&self.rows).map(move |(bytes, rows)| {
            let (name, behind) = rest.split_at_checked(*bytes as usize).unwrap_or_default();
            rest = behind;
            (name, *rows)
        })
    }
}

/// Values of a [`Block`], in the order of its schema.
#[derive(Clone, Debug)]
pub enum Values {
    /// Computed or filtered columns.
    Columns(Vec<ArrayRef>),
    /// A frame (`proto::frame`), passed on without decoding. It is the WAL's own if all its rows are delivered unchanged.
    Frame {
        /// The encoded frame.
        bytes: Bytes,
        /// Its rows.
        rows: usize,
    },
}

/// Names and types of a block's columns.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct BlockSchema {
    /// In order.
    pub columns: Vec<(String, DataType)>,
    /// The super table of the rows. `None` for a normal table and in a query topic.
    pub stable: Option<String>,
}

impl Block {
    /// Number of rows.
    #[must_use]
    pub fn rows(&self) -> usize {
        match &self.values {
            Values::Columns(columns) => columns.first().map_or(0, |column| column.len()),
            Values::Frame { rows, .. } => *rows,
        }
    }

    /// Bytes of its rows.
    #[must_use]
    pub fn bytes(&self) -> usize {
        match &self.values {
            Values::Columns(columns) => {
                columns.iter().map(|column| rows_bytes(column, 0..column.len())).sum()
            }
            Values::Frame { bytes, .. } => bytes.len(),
        }
    }

    /// Its values as arrays.
    ///
    /// # Errors
    /// If the bytes are not a valid frame, which the WAL's checksums rule out.
    pub fn columns(&self) -> Result<Cow<'_, [ArrayRef]>> {
        match &self.values {
            Values::Columns(columns) => Ok(Cow::Borrowed(columns.as_slice())),
            Values::Frame { bytes, .. } => {
                Ok(Cow::Owned(frame::decode(bytes, 0).map_err(Error::internal)?.columns))
            }
        }
    }

    /// Its values as a frame.
    ///
    /// # Errors
    /// When a column has a type that frames do not carry.
    pub fn frame(&self) -> Result<Bytes> {
        match &self.values {
            Values::Frame { bytes, .. } => Ok(bytes.clone()),
            Values::Columns(columns) => {
                let mut out = Vec::with_capacity(columns.iter().map(frame::bytes_of).sum::<usize>() + 64);
                frame::encode(columns, &mut out).map_err(Error::internal)?;
                Ok(Bytes::from(out))
            }
        }
    }
}

impl Batch {
    /// Number of rows over all blocks.
    #[must_use]
    pub fn rows(&self) -> usize {
        self.blocks.iter().map(Block::rows).sum()
    }
}
