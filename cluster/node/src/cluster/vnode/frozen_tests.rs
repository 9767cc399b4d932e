//! The previous release reads these messages. Those with rows are frozen in the crate `vnode`.

use format_testing::frozen::Types;
use model::{Result, TableInfo, Version, VgroupId};
use routing::{GroupProgress, TopicSource, VnodeStatus};
use store::FileMeta;
use vnode::changes::ChangeBatch;
use vnode::subscribe::{RowPosition, Since};
use vnode::{DeleteOutcome, Digest, GroupOffsets, RowOffset, WriteOutcome};

use super::request::{Call, Open};
use super::{compaction, row_stream, topic_stream};

#[test]
fn calls_of_vnodes_are_frozen() {
    Types::default()
        .postcard::<(VgroupId, Call)>("call")
        .postcard::<DeleteOutcome>("reply to Delete")
        .postcard::<Vec<Option<TableInfo>>>("reply to LookupTables")
        .postcard::<Since>("reply to Since")
        .postcard::<RowPosition>("reply to FindRow")
        .postcard::<Vec<GroupOffsets>>("reply to Offsets")
        .postcard::<Vec<Result<Version>>>("reply to CommitRows")
        .postcard::<Vec<Result<Option<RowOffset>>>>("reply to RowOffsets")
        .postcard::<Vec<GroupProgress>>("reply to Progress")
        .postcard::<Vec<TopicSource>>("reply to TopicSources")
        .postcard::<ChangeBatch>("reply to ReadChanges")
        .postcard::<VnodeStatus>("reply to Status")
        .postcard::<Vec<FileMeta>>("reply to DataFiles")
        .postcard::<Digest>("reply to Digest")
        .postcard::<Vec<model::UnreadHold>>("reply to UnreadHolds")
        .postcard::<vnode::Retention>("reply to Retention")
        .postcard::<vnode::Migrated>("reply to Migrate")
        .postcard::<Option<Vec<vnode::InspectedFile>>>("reply to InspectBucket")
        .postcard::<(VgroupId, Open)>("open")
        .postcard::<Result<WriteOutcome>>("reply to Writes")
        .postcard::<compaction::Report>("reply to Compaction")
        .postcard::<row_stream::Fetch>("fetch of rows")
        .postcard::<topic_stream::Fetch>("fetch of a topic")
        .assert_frozen("vnode-calls");
}
