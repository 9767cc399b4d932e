//! The requests that change a vnode. The vnode resolves table names itself, because only it knows which tables exist at
//! the time of the change.

use std::collections::BTreeMap;

use model::{
    ColumnId, ColumnStorage, Compression, ConsumerId, DataType, DefinedStable, Encoding, Epoch, Level,
    NeededColumn, Origin, StableInfo, TableSchema, TableUid, TopicId, Value, Version,
};
use proto::write::WriteBlock;
use query::source::TimeRange;
use serde::{Deserialize, Serialize};
use stored_types::pb::{calls, vnode as pb};
use stored_types::{HasMessage, Protobuf, message};

use crate::record::{Fence, SchemaChange, TopicDefinition};

/// When a change is answered. With other replicas, both wait until a majority has fsynced it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Ack {
    /// Once it is as durable as `WAL_LEVEL` requires.
    #[default]
    Durable,
    /// Once it is applied. It is fsynced within a second, or when a [`SyncRequest`] asks for it.
    Applied,
}

/// Asks for the fsync of changes that were answered with [`Ack::Applied`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SyncRequest {
    /// None of them has a lower version.
    pub since: Version,
    /// How many clients wait. The next fsync briefly waits for their next changes.
    pub writers: u32,
}

message!(SyncRequest = calls::SyncRequest { since, writers });

impl HasMessage for SyncRequest {
    type Message = calls::SyncRequest;
}

/// Rows of one request. All of them are written, or none.
#[derive(Clone, Debug, Default)]
pub struct WriteRequest {
    /// The blocks as received, not yet validated.
    pub blocks: Vec<WriteBlock>,
    /// Whether it was replicated from another cluster. Consumers can exclude such writes.
    pub replicated: bool,
    /// The mark of the queue whose rule chain wrote it, or 0.
    pub mark: u32,
    /// The time at which timestamps are checked against KEEP, in nanoseconds since the epoch. All parts of a statement
    /// share it, so that all vnodes agree on a row at the limit. `None` uses the vnode's clock. The record's receive
    /// time always comes from the vnode's clock.
    pub as_of_ns: Option<i64>,
    /// How missing child tables are created.
    pub new_children: NewChildren,
    /// Set if a stream or the holder of a claim writes.
    pub fence: Option<Fence>,
    /// The ascending indexes of the blocks whose timestamps the server has generated. The leader moves each behind the
    /// last generated timestamp of its table.
    pub generated: Vec<usize>,
    /// With [`Ack::Applied`], the write is ordered only behind those that have been answered.
    pub ack: Ack,
}

impl WriteRequest {
    /// Whether the server has generated the timestamps of the block at `index`.
    #[must_use]
    pub fn is_generated(&self, index: usize) -> bool {
        self.generated.binary_search(&index).is_ok()
    }

    /// The rows in all blocks, if the request is valid.
    pub(crate) fn rows(&self) -> u64 {
        self.blocks.iter().filter_map(|block| block.runs.last()).map(|run| u64::from(run.end)).sum()
    }
}

/// Asks for generated timestamps of one table, for rows that will be written later.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TimesRequest {
    /// The table's name. It does not have to exist.
    pub table: String,
    /// The time by the sender's clock, in nanoseconds since the epoch.
    pub as_of_ns: i64,
    /// The timestamps that the sender proposes.
    pub ticks: Vec<i64>,
}

/// Options for the child tables that a write creates.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct NewChildren {
    /// The TTL; 0 means no expiry.
    pub ttl_days: u32,
    /// For each super table, the tags that the given values belong to. Tags added since are NULL. Without an entry, the
    /// values must match the current tags.
    pub tag_ids: BTreeMap<TableUid, Vec<ColumnId>>,
}

/// The result of a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WriteOutcome {
    /// The version of its record.
    pub version: Version,
    /// Distinct keys written.
    pub affected_rows: u64,
}

/// One table of CREATE TABLE.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct CreateTable {
    /// The name, which is case-sensitive.
    pub name: String,
    /// IF NOT EXISTS
    pub if_not_exists: bool,
    /// Child or normal.
    pub kind: CreateTableKind,
    /// The TTL; 0 means no expiry.
    pub ttl_days: u32,
    /// COMMENT
    pub comment: Option<String>,
}

/// What kind of table to create.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum CreateTableKind {
    /// USING a super table.
    Child {
        /// The super table.
        stable: TableUid,
        /// All tags in schema order. Omitted tags are NULL.
        tags: Vec<Value>,
    },
    /// A normal table. The parser has validated the definition.
    Normal(TableSchema),
}

/// One table of DROP TABLE.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DropTable {
    /// Name.
    pub name: String,
    /// IF EXISTS
    pub if_exists: bool,
}

/// ALTER TABLE of a child or normal table.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum TableChange {
    /// ADD COLUMN, normal tables only.
    AddColumn {
        /// Name.
        name: String,
        /// Type.
        data_type: DataType,
        /// ENCODE, if given.
        encoding: Option<Encoding>,
        /// COMPRESS, if given.
        compression: Option<Compression>,
        /// LEVEL, if given.
        level: Option<Level>,
    },
    /// DROP COLUMN, normal tables only.
    DropColumn {
        /// The column.
        name: String,
    },
    /// MODIFY COLUMN, normal tables only.
    ModifyColumn {
        /// The column.
        name: String,
        /// New type.
        data_type: DataType,
    },
    /// MODIFY COLUMN .. ENCODE, COMPRESS, LEVEL, normal tables only.
    ModifyStorage {
        /// The column.
        name: String,
        /// The options to change.
        storage: ColumnStorage,
    },
    /// RENAME COLUMN, normal tables only.
    RenameColumn {
        /// The current name.
        name: String,
        /// The new name.
        new_name: String,
    },
    /// SET TAG, children only: one or several.
    SetTags(Vec<(String, Value)>),
    /// COMMENT or TTL. `None` keeps the current value.
    Options {
        /// COMMENT
        comment: Option<String>,
        /// TTL
        ttl_days: Option<u32>,
    },
    /// Adds and modifies the columns that rows need, normal tables only. If one is invalid, none is changed.
    Extend(Vec<NeededColumn>),
}

/// A change of child and normal tables.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum TableDdl {
    /// CREATE TABLE of child and normal tables of this vnode. If one is invalid, the first error is returned and none
    /// is created.
    Create(Vec<CreateTable>),
    /// DROP TABLE. If a table without `if_exists` is missing, fails with
    /// [`Code::TableNotExist`](model::Code::TableNotExist) and drops none.
    Drop(Vec<DropTable>),
    /// ALTER TABLE of a child or normal table. Fails if the table is missing or does not support the change.
    Alter {
        /// The table.
        name: String,
        /// The change.
        change: TableChange,
    },
    /// SET TAG of children of this vnode. If one change is invalid, none is made.
    SetTags {
        /// Each child once.
        children: Vec<ChildTags>,
        /// Set if the statement named the super table. Children that no longer exist are then skipped.
        using: Option<crate::record::TagsUsing>,
    },
    /// Makes or releases a claim on a table name, which need not exist. Writes no record. Once the claim has ended, the
    /// holder's requests fail with [`ClaimLost`](model::ErrorReason::ClaimLost) and change nothing.
    Claim {
        /// The table.
        name: String,
        /// A random number.
        holder: u64,
        /// What happens to the changes of other clients.
        mode: ClaimMode,
    },
    /// [`Self::Create`] by the holder of claims on these names.
    CreateClaimed(Vec<CreateTable>, u64),
    /// [`Self::Drop`] by the holder of claims on these names.
    DropClaimed(Vec<DropTable>, u64),
    /// Sets those of the tags that are NULL, unless SET TAG may have made them so. Children and tags that no longer exist are
    /// skipped.
    FillTags(Vec<ChildTags>),
    /// Drops a table and creates a normal table with its name, in one proposal. It ends the holder's claim.
    Replace(Protobuf<ReplaceTable>),
    /// Sets the tags that are NULL or empty. A child is skipped as a whole if it no longer exists, has another value in one
    /// of the tags, or has no room for them. So of two changes that differ in a value, only the first is made.
    SetAbsentTags(Protobuf<AbsentTags>),
}

/// The changes of [`TableDdl::SetAbsentTags`].
#[derive(Clone, Debug, PartialEq)]
pub struct AbsentTags {
    /// Each child once.
    pub children: Vec<AbsentTagsOfChild>,
}

/// The values that some tags of a child are to have.
#[derive(Clone, Debug, PartialEq)]
pub struct AbsentTagsOfChild {
    /// The child.
    pub name: String,
    /// Its uid when it was chosen.
    pub uid: TableUid,
    /// The names of the tags.
    pub tags: Vec<String>,
    /// One for each of `tags`.
    pub values: Vec<Value>,
}

message!(AbsentTags = calls::AbsentTags { children });
message!(AbsentTagsOfChild = calls::AbsentTagsOfChild { name, uid, tags, values });

impl HasMessage for AbsentTags {
    type Message = calls::AbsentTags;
}

impl From<Vec<AbsentTagsOfChild>> for TableDdl {
    fn from(children: Vec<AbsentTagsOfChild>) -> Self {
        Self::SetAbsentTags(Protobuf(AbsentTags { children }))
    }
}

/// A normal table that takes the place of a claimed one.
#[derive(Clone, Debug, PartialEq)]
pub struct ReplaceTable {
    /// The name of both.
    pub name: String,
    /// The holder of the claim.
    pub holder: u64,
    /// The new columns.
    pub schema: TableSchema,
    /// The TTL; 0 means no expiry.
    pub ttl_days: u32,
    /// COMMENT
    pub comment: Option<String>,
}

message!(ReplaceTable = pb::ReplaceTable { name, holder, schema, ttl_days, comment });

impl HasMessage for ReplaceTable {
    type Message = pb::ReplaceTable;
}

impl From<ReplaceTable> for TableDdl {
    fn from(table: ReplaceTable) -> Self {
        Self::Replace(Protobuf(table))
    }
}

/// What a claim does with other clients' changes of its table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ClaimMode {
    /// They succeed, and end the claim.
    Watch,
    /// They are refused with an error that allows a retry. If the holder is idle for long, as [`Self::Watch`].
    Hold,
    /// Ends the holder's claim, if it still has one.
    Release,
    /// As [`Self::Watch`], but writes without a claim do not end it. Holders thus take turns only with each other.
    Turn,
}

/// New values for some tags of a child.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ChildTags {
    /// The child.
    pub name: String,
    /// Its uid when the values were computed. A table that has replaced it is not changed.
    pub uid: TableUid,
    /// The tags by name.
    pub values: Vec<(String, Value)>,
}

impl TableDdl {
    /// Makes a CREATE or DROP depend on the claim that `fence` stands for, if any.
    #[must_use]
    pub fn under(self, fence: Option<Fence>) -> Self {
        match (self, fence.and_then(Fence::holder)) {
            (Self::Create(tables), Some(holder)) => Self::CreateClaimed(tables, holder),
            (Self::Drop(tables), Some(holder)) => Self::DropClaimed(tables, holder),
            (other, _) => other,
        }
    }

    /// Whether it sets the ids or types of columns. Writers cache those, so a power loss must not take them back.
    pub(crate) fn defines_columns(&self) -> bool {
        match self {
            Self::Create(tables) | Self::CreateClaimed(tables, _) => {
                tables.iter().any(|table| matches!(table.kind, CreateTableKind::Normal(_)))
            }
            Self::Replace(_) => true,
            Self::Alter { change, .. } => {
                matches!(
                    change,
                    TableChange::AddColumn { .. } | TableChange::ModifyColumn { .. } | TableChange::Extend(_)
                )
            }
            Self::Drop(_)
            | Self::DropClaimed(..)
            | Self::SetTags { .. }
            | Self::FillTags(_)
            | Self::SetAbsentTags(_)
            | Self::Claim { .. } => false,
        }
    }
}

/// DELETE.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeleteRequest {
    /// The tables to delete from.
    pub target: DeleteTarget,
    /// The inclusive time range. It may be wider than the stored rows.
    pub range: TimeRange,
    /// Whether a client or replication sent it.
    pub origin: Origin,
    /// Set if a stream deletes.
    pub fence: Option<Fence>,
    /// Another node learns this from the kind of call.
    #[serde(skip)]
    pub ack: Ack,
}

/// The tables of a DELETE.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DeleteTarget {
    /// A child or normal table.
    Table(String),
    /// A super table with all its children.
    Stable(TableUid),
    /// The children of a super table that matched a condition on tags.
    Children {
        /// The super table.
        stable: TableUid,
        /// The children. Those that have been dropped since are ignored.
        tables: Vec<TableUid>,
    },
}

/// The result of a DELETE.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeleteOutcome {
    /// The version of its record.
    pub version: Version,
    /// The number of deleted rows.
    pub affected_rows: u64,
}

/// A super table change from the mnode. Idempotent: a change that is already applied writes no record.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum StableDdl {
    /// CREATE STABLE
    Create(StableInfo),
    /// ALTER STABLE
    Alter {
        /// The super table after the change. Its schema version tells whether the change is already applied. A change
        /// that keeps the schema version, such as COMMENT, is applied if the definition differs.
        stable: StableInfo,
        /// What changed.
        change: SchemaChange,
    },
    /// DROP STABLE with all its children.
    Drop {
        /// The super table.
        uid: TableUid,
    },
    /// Creates and extends many super tables.
    Define(Vec<DefinedStable>),
}

/// A topic change from the mnode. Idempotent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TopicDdl {
    /// CREATE TOPIC
    Create(TopicDefinition),
    /// RELOAD TOPIC: readers switch at this record.
    Reload(TopicDefinition),
    /// DROP TOPIC with its groups and offsets; their readers end.
    Drop(TopicId),
}

impl TopicDdl {
    /// The topic's id, and whether this is a drop.
    pub(crate) const fn topic(&self) -> (TopicId, bool) {
        match self {
            Self::Create(topic) | Self::Reload(topic) => (topic.id, false),
            Self::Drop(id) => (*id, true),
        }
    }
}

/// Sets the consumer that owns this vgroup for a topic and group. Sent by the mnode. Idempotent: an epoch below the
/// current one is ignored without an error.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OwnerChange {
    /// Topic.
    pub topic: TopicId,
    /// Group.
    pub group: String,
    /// Fencing token.
    pub epoch: Epoch,
    /// The new owner. `None` if the group has no members left, which also clears the resolved `latest` position.
    pub owner: Option<ConsumerId>,
}

/// An [`OwnerChange`] that gives a group without a position its start. Without an owner, it keeps that start.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OwnerWithStart {
    /// Topic.
    pub topic: TopicId,
    /// Group.
    pub group: String,
    /// Fencing token.
    pub epoch: Epoch,
    /// The new owner.
    pub owner: Option<ConsumerId>,
    /// Whether the start becomes the committed offset.
    pub commits: bool,
    /// Set if the group has subscribed earlier, in nanoseconds since the Unix epoch. Otherwise it starts at the end.
    pub since_ns: Option<i64>,
}

message!(OwnerWithStart = pb::OwnerWithStart { topic, group, epoch, owner, commits, since_ns });

impl HasMessage for OwnerWithStart {
    type Message = pb::OwnerWithStart;
}

/// A commit of an offset.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CommitRequest {
    /// Topic.
    pub topic: TopicId,
    /// Group.
    pub group: String,
    /// The committing consumer.
    pub consumer: ConsumerId,
    /// Its fencing token.
    pub epoch: Epoch,
    /// The next version to deliver. It may move backwards. The client checks it against the range that it has seen.
    pub offset: Version,
    /// Increases with each commit of the consumer. A commit whose sequence is not above the last one is a late retry,
    /// and is ignored.
    pub sequence: u64,
    /// Also sets the vgroup's keep version to the offset, some time after the commit is answered.
    pub keep: bool,
    /// For a group in snapshot mode.
    pub snapshot: Option<SnapshotCommit>,
    /// Another node learns this from the kind of call.
    #[serde(skip)]
    pub ack: Ack,
}

/// The longest [`RowCommit::metadata`].
pub const ROW_METADATA_BYTES_MAX: usize = 4_096;

/// A commit of a row number.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RowCommit {
    /// Topic.
    pub topic: TopicId,
    /// Group.
    pub group: String,
    /// The committing consumer.
    pub consumer: ConsumerId,
    /// Its fencing token.
    pub epoch: Epoch,
    /// See [`CommitRequest::sequence`].
    pub sequence: u64,
    /// The number of the next row to deliver. That row may have expired, or not be written yet.
    pub row: u64,
    /// Text that the client stores with the offset.
    pub metadata: String,
}

/// What a commit does in snapshot mode.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SnapshotCommit {
    /// Begins a snapshot at the end of the WAL, whatever the offset.
    Begin,
    /// Stores this position in the snapshot whose version is the offset.
    At(crate::record::SnapshotCursor),
}

/// A column's name for error messages.
pub(crate) fn column_name(schema: &TableSchema, id: ColumnId) -> String {
    schema.column_by_id(id).map_or_else(|| format!("#{id}"), |(_, column)| column.name.clone())
}
