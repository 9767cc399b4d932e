//! Conversions between protocol messages and the types of the mnode and vnodes.

use mnode::{Catalog, ConsumerAssignment, ConsumerParameters, ConsumerState, OffsetReset, PlaceReport};
use model::{Code, Epoch, Error, Result, TopicId, Version, VgroupId};
use proto::convert::precision_to_wire;
use proto::status::to_detail;
use proto::v1;
use vnode::record::SnapshotCursor;
use vnode::subscribe::{Batch, BatchKind, ReadOptions, Since};
use vnode::{GroupOffsets, SnapshotCommit};

/// Whether an error is about a node or leader that the cluster is replacing, or a split in progress.
pub(super) const fn is_outage(error: &Error) -> bool {
    matches!(
        error.code(),
        Code::NotLeader | Code::OutcomeUnknown | Code::DnodeOffline | Code::VgroupSplit | Code::Unreachable
    )
}

/// Reports an outage as [`Code::Unreachable`], which every released client retries. They take a code that they do not
/// know for an internal error. All subscription calls are idempotent, so an unknown outcome may be retried too.
pub(super) fn for_client(error: Error) -> Error {
    if is_outage(&error) && error.code() != Code::Unreachable {
        Error::text(Code::Unreachable, error.message()).hint(error.help().to_owned())
    } else {
        error
    }
}

pub(super) fn parameters(request: &v1::SubscribeRequest) -> ConsumerParameters {
    let Some(given) = &request.parameters else { return ConsumerParameters::default() };
    ConsumerParameters {
        session_timeout_ms: given.session_timeout_ms,
        max_poll_interval_ms: given.max_poll_interval_ms,
        auto_commit: given.enable_auto_commit,
        auto_commit_interval_ms: given.auto_commit_interval_ms,
        offset_reset: match given.auto_offset_reset() {
            v1::ResetPolicy::Latest => OffsetReset::Latest,
            v1::ResetPolicy::Earliest => OffsetReset::Earliest,
            v1::ResetPolicy::None => OffsetReset::None,
        },
        with_table_name: given.with_table_name,
        replay: given.replay,
    }
}

pub(super) fn read_options(open: &v1::ConsumeOpen) -> ReadOptions {
    ReadOptions {
        min_poll_rows: u64::from(open.min_poll_rows.max(1)),
        batch_meta: open.batch_meta,
        exclude_replicated: open.exclude_replicated,
        excluded_mark: open.excluded_mark,
        replay: open.replay,
        snapshot: open.snapshot,
    }
}

/// Empty bytes are no cursor.
pub(super) fn cursor(bytes: &[u8]) -> Result<Option<SnapshotCursor>> {
    (!bytes.is_empty()).then(|| SnapshotCursor::from_bytes(bytes)).transpose()
}

pub(super) fn snapshot_commit(offset: &v1::CommitOffset) -> Result<Option<SnapshotCommit>> {
    if offset.begin_snapshot {
        return Ok(Some(SnapshotCommit::Begin));
    }
    Ok(cursor(&offset.snapshot)?.map(SnapshotCommit::At))
}

pub(super) fn offsets(offsets: GroupOffsets, since: Option<Since>, intact_from: Version) -> v1::Offsets {
    let GroupOffsets { committed, start, log_first, log_end, snapshot } = offsets;
    v1::Offsets {
        committed: committed.map(|version| version.0),
        log_first: log_first.0,
        log_end: log_end.0,
        in_snapshot: snapshot.is_some(),
        // Retention may have run between the two lookups.
        since: since.map(|since| since.version.max(log_first).0),
        since_is_trimmed: since.is_some_and(|since| since.is_trimmed || since.version < log_first),
        snapshot_version: snapshot.map_or(0, |snapshot| snapshot.version.0),
        snapshot_is_unread: snapshot.is_some_and(|snapshot| snapshot.is_unread),
        stables_digest: snapshot.map_or(0, |snapshot| snapshot.stables_digest),
        intact_from: (intact_from < log_first).then_some(intact_from.0),
        start: start.map(|start| start.0),
    }
}

/// Keeps the epoch that the consumer names, so that a report from an earlier ownership is recognized as stale.
pub(super) fn position_report(offset_reset: OffsetReset, progress: &v1::Progress) -> PlaceReport {
    let offset = match progress.position {
        Some(position) => mnode::ReportedOffset::Log(position),
        None => mnode::ReportedOffset::Policy(offset_reset),
    };
    PlaceReport {
        topic: TopicId(progress.topic),
        vgroup: VgroupId(progress.vgroup),
        epoch: Epoch(progress.epoch),
        place: mnode::Place { offset, end: progress.end },
        rows: progress.rows,
    }
}

/// A consumer's assignment, as its watch sends it.
pub(super) fn assignment(
    catalog: &Catalog,
    assignment: &ConsumerAssignment,
    origin_ns: i64,
) -> v1::Assignment {
    let topics = assignment.topics.iter().map(|assigned| {
        let topic = &assigned.topic;
        let kind = match topic.kind {
            mnode::TopicKind::Query { .. } => v1::TopicKind::Query,
            mnode::TopicKind::Stable(_) => v1::TopicKind::Stable,
            mnode::TopicKind::Database => v1::TopicKind::Database,
        };
        let database = catalog.database_by_id(topic.database);
        let precision = database.map_or(0, |database| precision_to_wire(database.info.options.precision));
        let hand_over = assigned.hand_over.as_ref();
        let vgroups = assigned.vgroups.iter().map(|(vgroup, epoch)| v1::AssignedVgroup {
            vgroup: vgroup.0,
            epoch: epoch.0,
            revoked: hand_over.is_some_and(|hand_over| hand_over.revoked.contains(vgroup)),
        });
        let offline = assigned.offline.iter().map(|offline| v1::OfflineVgroup {
            vgroup: offline.vgroup.0,
            error: Some(to_detail(&for_client(offline.error.clone()))),
        });
        v1::AssignedTopic {
            id: topic.id.0,
            name: topic.name.clone(),
            database: topic.database_name.clone(),
            precision,
            kind: kind.into(),
            vgroups: vgroups.collect(),
            hand_over: hand_over.map(|hand_over| hand_over.epoch.0),
            offline: offline.collect(),
        }
    });
    v1::Assignment {
        consumer_epoch: assignment.epoch,
        ready: assignment.state == ConsumerState::Ready,
        topics: topics.collect(),
        has_history: true,
        origin_ns,
    }
}

/// `blocks` are the batch's blocks, already encoded.
pub(super) fn message(
    start: &v1::ConsumeStart,
    batch: Batch,
    blocks: Vec<v1::RowBlock>,
    lag: Option<u64>,
    intact_from: Option<u64>,
) -> v1::Message {
    let kind = match batch.kind {
        BatchKind::Data => v1::MessageKind::Data,
        BatchKind::TableMeta => v1::MessageKind::TableMeta,
        BatchKind::Metadata => v1::MessageKind::Metadata,
    };
    let (skipped_from, skipped_to) = batch.skipped.unwrap_or_default();
    v1::Message {
        topic: start.topic,
        vgroup: start.vgroup,
        generation: start.generation,
        kind: kind.into(),
        begin: batch.begin.0,
        next: batch.next.0,
        blocks,
        json: batch.json,
        log_first: batch.range.first.0,
        log_end: batch.range.end.0,
        lag,
        intact_from,
        skipped_from: skipped_from.0,
        skipped_to: skipped_to.0,
        truncated: batch.truncated,
        snapshot: batch.snapshot.as_ref().map(SnapshotCursor::to_bytes).unwrap_or_default(),
        written_ns: batch.written_ns.max(0).cast_unsigned(),
        record_versions: batch.records.iter().map(|record| record.version.0).collect(),
        record_rows: batch
            .records
            .iter()
            .map(|record| u32::try_from(record.rows).unwrap_or(u32::MAX))
            .collect(),
    }
}
