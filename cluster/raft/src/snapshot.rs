//! The Raft part of replica directories that are exported, adopted or forked. Everything here blocks.

use std::path::Path;
use std::sync::Arc;

use model::{DnodeId, Error, Result};
use wal::{Disk, LastRecord, Wal};

use crate::checkpoint::{Checkpoint, LogPosition};
use crate::durable_end::DURABLE_END_FILE;
use crate::error::{of_io, of_wal};
use crate::format;
use crate::shared::Shared;
use crate::state_files::{self, WAL_DIR};
use crate::types::{NOBODY, StoredMembership, Vote, log_id, membership_of, next_of};

/// See [`Group::export_log`](crate::Group::export_log).
pub(crate) fn export(shared: &Shared, into: &Path) -> Result<()> {
    let disk = &*shared.disk;
    let applied = shared.progress.lock().applied;
    // A lone voter applies before its fsync, and must not lose what another replica has.
    shared.wal.sync().map_err(of_wal)?;
    let floor = shared.before_first();
    shared.wal.export(next_of(applied), &into.join(WAL_DIR)).map_err(of_wal)?;
    if let Some(floor) = floor {
        state_files::write_floor(disk, into, &floor)?;
    }
    if let Some(applied) = applied {
        state_files::write_commit(disk, into, &applied)?;
    }
    // The receiver may have voted in this term before it lost its state, so it votes for nobody in it.
    let term = shared.vote.lock().map_or(0, |vote| vote.leader_id.term);
    state_files::write_vote(disk, into, &Vote::new(term, NOBODY))
}

/// Decides whether the downloaded replica in `staged` may replace the closed, intact one in `old`. Returns false if its
/// log is not ahead: the old replica may have acknowledged records that it lacks. Otherwise the higher of the two votes
/// is stored in `staged`, and so is the old durable end. Blocks.
///
/// # Errors
/// I/O errors, and [`model::Code::Damaged`] for either directory.
pub fn adopt_snapshot(disk: &Arc<dyn Disk>, staged: &Path, old: &Path) -> Result<bool> {
    let last = |dir| Ok::<_, Error>(open_log(disk, dir, 0)?.last().map(|last| (last.term, last.version)));
    if last(staged)? <= last(old)? {
        return Ok(false);
    }
    let staged_term = state_files::read_vote(&**disk, staged)?.map(|vote| vote.leader_id.term);
    if let Some(vote) =
        state_files::read_vote(&**disk, old)?.filter(|vote| Some(vote.leader_id.term) >= staged_term)
    {
        state_files::write_vote(&**disk, staged, &vote)?;
    }
    // The old replica may have lost records that the new log lacks too.
    let copied = wal::read_file(&**disk, &old.join(DURABLE_END_FILE)).and_then(|end| {
        end.map_or(Ok(()), |end| wal::write_file_atomic(&**disk, &staged.join(DURABLE_END_FILE), &end))
    });
    copied.map_err(|e| of_io("cannot copy the raft durable-end file", e))?;
    Ok(true)
}

/// Starts a new group in `dir` whose empty log continues after `at`, and returns the checkpoint to open it with. Replicas
/// that fork with the same `at` and `voters` form one group. Blocks.
///
/// # Errors
/// I/O errors.
pub fn fork(
    disk: &Arc<dyn Disk>,
    dir: &Path,
    at: LogPosition,
    voters: &[DnodeId],
    now_ns: i64,
) -> Result<Checkpoint> {
    if voters.is_empty() {
        return Err(Error::internal("raft group forked without voters"));
    }
    // Not `now_ns`: later record times are raised to this one, and must be equal on every replica.
    let before = LastRecord { version: at.version, term: at.term, time_ns: 0 };
    open_log(disk, dir, now_ns)?.reset(at.version.next(), Some(before), now_ns).map_err(of_wal)?;
    let id = log_id(at.version, at.term);
    state_files::write_floor(&**disk, dir, &id)?;
    state_files::write_vote(&**disk, dir, &Vote::new(at.term, NOBODY))?;
    let members = StoredMembership::new(Some(id), membership_of(voters.iter().map(|voter| voter.0.into())));
    Ok(Checkpoint { applied: Some(at), membership: format::encode_stored_membership(&members)? })
}

fn open_log(disk: &Arc<dyn Disk>, dir: &Path, now_ns: i64) -> Result<Wal> {
    let opened = Wal::open(Arc::clone(disk), &dir.join(WAL_DIR), wal::Options::default(), now_ns);
    Ok(opened.map_err(of_wal)?.0)
}
