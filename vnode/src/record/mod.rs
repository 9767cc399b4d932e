//! Bodies of the log's records, each kind with its own file, encoding and round-trip test.
//!
//! A Data record has a layout of its own (`data`), because its buffers are handed on without a copy; everything else
//! is small and postcard behind a format byte. Bytes come from the log, which has verified them; they are checked all
//! the same, since a fault must show as an error and never as a panic.
//!
//! `docs/internals/data-record.md` draws the Data body, `docs/decisions/0002-data-record-contents.md` says why it is so.

mod bytes;
mod change;
mod column_change;
pub mod data;
pub mod delete;
mod error;
mod fence;
#[cfg(test)]
mod frozen_tests;
mod jump;
pub mod meta;
pub mod offset;
pub mod owner;
pub mod schema;
mod small;
pub mod snapshot;
mod tag_update;
pub mod topic;
mod write_id;

pub use change::ChangeAttempt;
pub(crate) use change::{ChangeHeader, OrderHeader};
pub use column_change::{ColumnChange, SchemaStep};
pub use data::{BlockHeader, DataHeader, DataRecord, Share, SharedBlock, WriteRecord};
pub use delete::{DeleteRecord, DeleteScope, DeletedTable};
pub use error::RecordError;
pub use fence::{Fence, FenceOwner};
pub(crate) use jump::JumpRecord;
pub use meta::{DroppedTable, MetaRecord, NewTable, NewTableKind, SchemaChange, TagChange};
pub use offset::{Interest, OffsetRecord, PassedGroup, PassedRange, ReservedTime};
pub use owner::{OwnerLost, OwnerRecord};
pub use snapshot::{RowPosition, SnapshotCursor, SnapshotRecord, SnapshotStep};
pub use tag_update::{TagReplacement, TagsUsing, UpdatedChild};
pub use topic::{TopicDefinition, TopicKind, TopicMeta, TopicRecord};
pub use write_id::WriteId;

/// The header flag of a Meta or Delete record that was replicated from another cluster. A Data record holds several writes,
/// so its body has such a flag for each.
pub const REPLICATED: u8 = 1;
