//! Reads a bounded part of the WAL, and waits for more.

use std::time::Duration;

use model::invariant::Invariant as _;
use model::{Code, Error, Result, TableUid, Version};
use wal::WalError;

use super::decode::Decoder;
use super::{Change, ChangeBatch, ChangeRecord, ChangesRequest};
use crate::record::Interest;
use crate::replica::Replica;
use crate::state::{Feed, Subject};

/// A read ends after the record that reaches one of these limits.
const RECORDS_MAX: usize = 16_384;
const BYTES_MAX: usize = 16 << 20;
const CHANGES_MAX: usize = 32_768;

/// The longest wait. It lets an idle reader move past internal records before retention deletes them.
const WAIT_MAX: Duration = Duration::from_secs(5);

/// Positions a reader at `from`: returns a batch without records.
pub(crate) fn seek(replica: &Replica, from: Version) -> ChangeBatch {
    let (applied, end, origin, sealed) = {
        let state = replica.state.read();
        (state.applied(), state.shown_end(), state.split.origin, state.sealed_at().is_some())
    };
    let log = replica.group.log();
    let (first, log_end) = (log.first_version(), applied.next());
    let from = from.max(origin.unwrap_or_default());
    let is_expired = from < first && log.count_records(from..first.min(end).max(from)) > 0;
    // Readers cross padding in one step, so a position inside it is from before the log lost its tail.
    let truncated = log.padding_at(from).filter(|padding| from != padding.start && from != first);
    let lost = is_expired || truncated.is_some() || from > log_end;
    let mut next = truncated.map_or(from, |padding| padding.end).max(first).min(log_end);
    if next >= end {
        // Padding that is only partly written is not entered.
        next = log.padding_at(log_end).map_or(log_end, |padding| padding.start);
    }
    ChangeBatch { records: Vec::new(), next, end, lost, sealed, read_until_ns: i64::MIN }
}

/// Moves the request's position up to the start of the WAL, unless retention has deleted one of its changes.
pub(crate) fn skip_deleted(replica: &Replica, request: &ChangesRequest) -> Version {
    let (ChangesRequest { relation, child, from, .. }, first) =
        (*request, replica.group.log().first_version());
    let state = replica.state.read();
    let own = from.max(state.split.origin.unwrap_or_default());
    let passed = state.skip_passed(&Interest::Changes { relation, child }, own);
    if passed >= state.intact_from(Subject::Feed(Feed { relation, child }), first) {
        from.max(first)
    } else {
        from
    }
}

/// Moves `batch` to its end if no record from its position on has changed the relation.
pub(crate) fn skip_unchanged(replica: &Replica, relation: TableUid, batch: &mut ChangeBatch) {
    let state = replica.state.read();
    if !batch.is_caught_up() && state.relation_ends.of(relation) <= batch.next {
        (batch.next, batch.read_until_ns) = (batch.end, state.received_ns());
    }
}

/// Adds the records from `batch.next` on. Blocks.
pub(crate) fn fill(
    replica: &Replica,
    request: &ChangesRequest,
    mut batch: ChangeBatch,
) -> Result<ChangeBatch> {
    let log = replica.group.log();
    let mut reader = log.reader(batch.next);
    let mut decoder = Decoder::new(request, replica);
    let (mut bytes, mut change_count) = (0, 0);
    for _ in 0..RECORDS_MAX {
        if batch.is_caught_up() || bytes >= BYTES_MAX || change_count >= CHANGES_MAX {
            break;
        }
        reader.seek(batch.next);
        let record = match reader.next() {
            Ok(Some(record)) => record,
            // The next read reports the loss.
            Ok(None) | Err(WalError::Purged { .. }) => break,
            Err(error) => return Err(unreadable(replica, error)),
        };
        if !record.kind.is_for_consumers() {
            batch.next = log.padding_at(record.version).map_or(record.version.next(), |padding| padding.end);
            continue;
        }
        let changes = decoder.changes(record.kind, &record.body)?;
        (batch.next, batch.read_until_ns) = (record.version.next(), record.time_ns);
        bytes += record.body.len();
        if !changes.is_empty() {
            let changed = ChangeRecord { version: record.version, received_ns: record.time_ns, changes };
            change_count += changed.weight();
            batch.records.push(changed);
        }
    }
    batch.lost |= decoder.has_missed_table();
    Ok(batch)
}

/// Adds [`Change::PowerLoss`] if the read that began at `from` has crossed the padding of one.
pub(crate) fn mark_power_loss(replica: &Replica, from: Version, mut batch: ChangeBatch) -> ChangeBatch {
    if let Some(loss) = replica.power_loss
        && (from..batch.next).contains(&loss.version)
    {
        let at = batch.records.partition_point(|record| record.version < loss.version);
        let changes = vec![Change::PowerLoss];
        batch
            .records
            .insert(at, ChangeRecord { version: loss.version, received_ns: loss.opened_ns, changes });
    }
    batch
}

/// Searches from `request.from` up to `end` for the first record with a change, and checks at least one. Returns where
/// it stopped. A record that cannot be read counts as a change. Blocks.
pub(crate) fn find(replica: &Replica, request: &ChangesRequest, end: Version, deadline_ns: i64) -> Version {
    let log = replica.group.log();
    let (mut reader, mut decoder) = (log.reader(request.from), Decoder::new(request, replica));
    let mut at = request.from;
    while at < end {
        reader.seek(at);
        let Ok(Some(record)) = reader.next() else { break };
        let is_empty = decoder.changes(record.kind, &record.body).is_ok_and(|changes| changes.is_empty());
        if !is_empty || decoder.has_missed_table() {
            break;
        }
        at = log.padding_at(record.version).map_or(record.version.next(), |padding| padding.end);
        if replica.clock.now_ns() >= deadline_ns {
            break;
        }
    }
    at
}

/// The version after the last record with a change, from `request.from` up to `end`. Adds the size of the records to
/// `bytes`. Blocks.
pub(crate) fn last(
    replica: &Replica,
    request: &ChangesRequest,
    end: Version,
    bytes: &mut usize,
) -> Result<Option<Version>> {
    let log = replica.group.log();
    let (mut reader, mut decoder) = (log.reader(request.from), Decoder::new(request, replica));
    let (mut at, mut last) = (request.from, None);
    while at < end {
        reader.seek(at);
        let record = reader.next().map_err(Error::internal)?.invariant("the WAL has each applied record")?;
        *bytes += record.body.len();
        at = log.padding_at(record.version).map_or(record.version.next(), |padding| padding.end);
        if !decoder.changes(record.kind, &record.body)?.is_empty() || decoder.has_missed_table() {
            last = Some(at);
        }
    }
    Ok(last)
}

/// Returns once there is a record to read at or after `from`, the vnode is sealed, closes or stops leading, or
/// [`WAIT_MAX`] has passed.
pub(crate) async fn wait(replica: &Replica, from: Version) {
    let applied = replica.group.applied();
    let written = async {
        loop {
            let seen = applied.get();
            let is_ready = {
                let state = replica.state.read();
                state.shown_end() > from || state.sealed_at().is_some()
            };
            if is_ready {
                return;
            }
            applied.passed(seen).await;
        }
    };
    wait_for(replica, written).await;
}

/// As [`wait`], for a record that may have changed the relation. Returns false after [`WAIT_MAX`].
pub(crate) async fn wait_for_relation(replica: &Replica, relation: TableUid, from: Version) -> bool {
    let changed = {
        let state = replica.state.read();
        if state.relation_ends.of(relation).min(state.shown_end()) > from || state.sealed_at().is_some() {
            return true;
        }
        state.relation_ends.changed(relation)
    };
    wait_for(replica, changed).await
}

async fn wait_for(replica: &Replica, written: impl Future<Output = ()>) -> bool {
    let (mut status, mut closing) = (replica.group.status(), replica.closing.subscribe());
    let deposed = async { while replica.group.serving_term().is_ok() && status.changed().await.is_ok() {} };
    let closed = async { closing.wait_for(|is_closing| *is_closing).await.is_ok() };
    tokio::select! {
        biased;
        () = written => true,
        () = deposed => true,
        _ = closed => true,
        () = tokio::time::sleep(WAIT_MAX) => false,
    }
}

fn unreadable(replica: &Replica, error: WalError) -> Error {
    replica.note_log_error(&error);
    let detail = format!("vgroup={}: {error}", replica.vgroup);
    if !error.is_damage() {
        return Error::with(Code::Io, detail).caused_by(error);
    }
    Error::with(Code::Damaged, detail)
        .hint("skip the unread records with PAUSE STREAM and RESUME STREAM IGNORE UNTREATED")
        .caused_by(error)
}
