//! Brings a group's files and state machine to the point where a core can start. Everything here blocks.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use model::{Clock, Code, Error, Result};
use parking_lot::RwLock;
use wal::{Disk, Kind, LastRecord, NewRecord, OpenReport, SuspectRecords, Version, Wal, WalError};

use crate::checkpoint::{Checkpoint, LogPosition};
use crate::entry::{Content, Entry};
use crate::error::{of_io, of_wal};
use crate::format;
use crate::options::GroupOptions;
use crate::proposal::StateMachine;
use crate::shared::{Progress, Shared};
use crate::state_files::{self, VOTE_FILE, WAL_DIR};
use crate::types::{LogId, MembershipExt, NOBODY, StoredMembership, Vote, log_id, membership_of, next_of};

/// How many records are replayed under one lock of the state machine.
const REPLAY_MAX: usize = 1024;

/// Opens the files and replays the log.
pub(crate) fn open(
    options: &GroupOptions,
    disk: Arc<dyn Disk>,
    clock: Arc<dyn Clock>,
    state: &RwLock<dyn StateMachine>,
    checkpoint: Option<Checkpoint>,
) -> Result<(Shared, OpenReport)> {
    disk.create_dir_all(&options.dir).map_err(|e| of_io("cannot create the raft directory", e))?;
    let progress = checkpoint.map(restore).transpose()?.unwrap_or_default();
    let opened =
        Wal::open(Arc::clone(&disk), &options.dir.join(WAL_DIR), options.wal.clone(), clock.now_ns());
    let (wal, report) = opened.map_err(of_wal)?;
    let is_new = wal.last().is_none() && progress.applied.is_none();
    let shared = Shared::new(options, disk, clock, wal, progress);
    if is_new {
        bootstrap(&shared, options)?;
    }
    // Retention deletes below the floor only, but a log may have been copied without the file.
    *shared.floor.lock() = state_files::read_floor(&*shared.disk, &shared.dir)?.max(shared.before_first());
    replay(&shared, state)?;
    *shared.vote.lock() = load_vote(&shared)?;
    if options.replication.network.is_none() && !shared.is_lone_voter() {
        let path = options.dir.display();
        return Err(Error::with(Code::ClusterMismatch, format_args!("replica has other voters path={path}"))
            .hint("start this node with its cluster secret"));
    }
    check_end(&shared, report.torn.as_ref().and_then(|torn| torn.suspects))?;
    Ok((shared, report))
}

/// Records a [lost tail](crate::durable_end) if the log may have been longer. `suspects` are the records that this opening
/// has discarded.
fn check_end(shared: &Shared, suspects: Option<SuspectRecords>) -> Result<()> {
    let stored = shared.durable_end.load()?;
    if shared.members().membership().has_only_voter(shared.node) {
        return Ok(());
    }
    // No record has a higher term than the vote, which is stored first.
    let unbounded = log_id(Version(u64::MAX), shared.vote.lock().map_or(0, |vote| vote.leader_id.term));
    let id_of = |record: LastRecord| log_id(record.version, record.term);
    // Without the file, as before format 11, only the discarded bytes show an earlier lost tail.
    let earlier = if stored.is_none() { shared.wal.discarded_records().map_err(of_wal)? } else { Vec::new() };
    let suspected =
        earlier.into_iter().chain(suspects).map(|found| found.last.map_or(unbounded, id_of)).max();
    let last = shared.wal.last().map(id_of);
    if let Some(upto) = stored.max(suspected).filter(|upto| Some(*upto) > last) {
        let (group, next) = (shared.group, shared.wal.next_version());
        tracing::warn!(group, %next, "log may have lost acknowledged records; this replica votes only for one that has them, until a leader or all other replicas have answered");
        shared.durable_end.set_lost_tail(upto);
        shared.update_durable_end();
        // What was read may be only in the page cache.
        shared.durable_end.flush();
    }
    Ok(())
}

fn restore(checkpoint: Checkpoint) -> Result<Progress> {
    let membership = format::decode_stored_membership(&checkpoint.membership)?;
    let progress =
        |LogPosition { version, term }| Progress { applied: Some(log_id(version, term)), membership };
    Ok(checkpoint.applied.map(progress).unwrap_or_default())
}

/// Writes the first record of a new group: its members. It stands where openraft's own initialisation would put it.
fn bootstrap(shared: &Shared, options: &GroupOptions) -> Result<()> {
    let members = match &options.replication.initial_voters[..] {
        [] => membership_of([shared.node]),
        voters => membership_of(voters.iter().map(|voter| voter.0.into())),
    };
    let now_ns = shared.clock.now_ns();
    let mut time_ns = now_ns;
    if members.has_others(shared.node) {
        if state_files::read_vote(&*shared.disk, &shared.dir)?.is_some_and(|vote| vote.leader_id.term > 0) {
            return Err(lost_state(shared, "the log is missing"));
        }
        state_files::write_vote(&*shared.disk, &shared.dir, &Vote::new(0, NOBODY))?;
        // Every replica writes this record itself, and they must be equal.
        time_ns = 0;
    }
    let body = format::encode_membership(&members)?.into();
    let first = NewRecord { term: 0, time_ns, kind: Kind::Membership, flags: 0, body, schemas: Vec::new() };
    shared.wal.append(Version::ZERO, &[first], now_ns).map_err(of_wal)?;
    shared.wal.sync().map_err(of_wal)?;
    Ok(())
}

/// A replica that has forgotten a vote or a record must not take part in the group.
fn lost_state(shared: &Shared, what: &str) -> Error {
    Error::with(Code::Damaged, format_args!("{what} path={}", shared.dir.display()))
        .hint("keep a majority of the replicas running: this one is rebuilt from the leader")
}

fn load_vote(shared: &Shared) -> Result<Option<Vote>> {
    let stored = state_files::read_vote(&*shared.disk, &shared.dir);
    let in_log = shared.wal.last().map(|last| Vote::new(last.term, shared.node));
    let term = |vote: &Option<Vote>| vote.map(|vote| vote.leader_id.term);
    if shared.is_lone_voter() {
        // A term is never used twice, not even where the vote was lost with its file.
        return stored.map(|stored| if term(&in_log) > term(&stored) { in_log } else { stored });
    }
    match stored {
        Ok(vote) if vote.is_some() && term(&vote) >= term(&in_log) => Ok(vote),
        Err(error) if error.code() != Code::Damaged => Err(error),
        _ => Err(lost_state(shared, &format!("the raft {VOTE_FILE} file is damaged or missing"))),
    }
}

/// Applies what is certainly committed, and finds the last membership. Doing it here rather than in openraft lets a lone
/// voter recover on a disk that it cannot write.
pub(crate) fn replay(shared: &Shared, state: &RwLock<dyn StateMachine>) -> Result<()> {
    let (from, end) = (shared.progress.lock().next(), shared.wal.next_version());
    if from < shared.wal.first_version() && shared.wal.first_version() < end {
        let first = shared.wal.first_version();
        return Err(Error::with(
            Code::Damaged,
            format_args!("log begins after the checkpoint next={from} first={first}"),
        )
        .hint(
            "a replicated group repairs itself; otherwise restore the checkpoint and the log from one backup",
        ));
    }
    let stored_next = next_of(state_files::read_commit(&*shared.disk, &shared.dir)?);
    // No other node can have led since a committed membership in which only this one votes.
    replay_while(shared, state, |entry, progress| {
        let is_lone = |members: &crate::types::Membership| members.has_only_voter(shared.node);
        let was_lone = entry.version() == Version::ZERO || is_lone(progress.membership.membership());
        let stays_lone = !matches!(&entry.content, Content::Membership(members) if !is_lone(members));
        entry.version() < stored_next || (was_lone && stays_lone)
    })?;
    let members = last_membership(shared)?;
    if members.membership().has_only_voter(shared.node) {
        // The group has shrunk to this voter, which commits its whole log before it answers any other node.
        replay_while(shared, state, |_, _| true)?;
        if from > end {
            tracing::warn!(group = shared.group, checkpoint_next = %from, log_next = %end, "log ends before the checkpoint");
        }
    } else if from.max(stored_next) > end {
        return Err(lost_state(shared, &format!("the log ends before committed records next={end}")));
    }
    shared.set_replicated(members.membership().has_others(shared.node));
    *shared.members.lock() = Arc::new(members);
    let applied_next = shared.progress.lock().next();
    shared.committed_next.fetch_max(applied_next.get(), Ordering::AcqRel);
    if let Some(applied) = applied_next.prev() {
        shared.applied.set(applied);
    }
    Ok(())
}

fn replay_while(
    shared: &Shared,
    state: &RwLock<dyn StateMachine>,
    is_committed: impl Fn(&Entry, &Progress) -> bool,
) -> Result<()> {
    // State machines keep record bodies, in memtables for example.
    let mut reader = shared.wal.reader(shared.progress.lock().next()).unmapped();
    loop {
        let mut state = state.write();
        for _ in 0..REPLAY_MAX {
            let Some(record) = reader.next().map_err(of_wal)? else { return Ok(()) };
            let entry = Entry::of_stored(record)?;
            let mut progress = shared.progress.lock();
            if !is_committed(&entry, &progress) {
                return Ok(());
            }
            if let Some(record) = &entry.record {
                state.apply(record);
            }
            crate::machine::note(&mut progress, &entry);
        }
    }
}

/// The last membership in the log. Reads the records that are not applied.
pub(crate) fn last_membership(shared: &Shared) -> Result<StoredMembership> {
    let progress = shared.progress.lock().clone();
    let mut reader = shared.wal.reader(progress.next());
    let mut last = progress.membership;
    while let Some(record) = reader.next().map_err(of_wal)? {
        if record.kind == Kind::Membership {
            let at = log_id(record.version, record.term);
            last = StoredMembership::new(Some(at), format::decode_membership(&record.body)?);
        }
    }
    Ok(last)
}

/// [Pads](wal::Wal::pad) the log after an unclean stop, in a term of its own: a lost record and the no-op in its place
/// must not have the same log id.
pub(crate) fn pad(shared: &Shared, state: &RwLock<dyn StateMachine>) -> Result<()> {
    let applied = shared.progress.lock().applied;
    if let Some(applied) = applied.filter(|applied| applied.index >= shared.wal.next_version().get()) {
        // The checkpoint holds these records, so consumers must be told that they skip them.
        skip_to(shared, applied, shared.wal.last().map_or(0, |last| last.time_ns))?;
    }
    let term = {
        let mut vote = shared.vote.lock();
        let terms = [vote.map(|vote| vote.leader_id.term), shared.wal.last().map(|last| last.term)];
        let term = terms.into_iter().flatten().max().unwrap_or(0).saturating_add(1);
        *vote = Some(Vote::new(term, shared.node));
        term
    };
    let unpadded = shared.wal.unpadded();
    let note = state.read().padding_note(term.saturating_sub(shared.wal.last().map_or(0, |last| last.term)));
    shared.wal.pad(term, note, shared.clock.now_ns()).map_err(of_wal)?;
    tracing::info!(group = shared.group, from = %unpadded.start, next = %unpadded.end, "skipped reserved versions after an unclean shutdown");
    Ok(())
}

/// The jump that leaves out `version`, if the log has one. A replica that has been replayed has applied it.
pub(crate) fn jump_over(shared: &Shared, version: Version) -> Result<Option<LogId>> {
    let record = match shared.wal.reader(version).unmapped().next() {
        Err(WalError::Purged { .. }) => None,
        read => read.map_err(of_wal)?,
    };
    let jump =
        record.filter(|record| record.version > version).map(|record| log_id(record.version, record.term));
    if jump > shared.progress.lock().applied {
        return Err(lost_state(shared, "the checkpoint is from before a restore"));
    }
    Ok(jump)
}

/// Replaces a log that ends before the checkpoint at `upto` with an empty one that continues after it. Blocks.
pub(crate) fn skip_to(shared: &Shared, upto: LogId, time_ns: i64) -> Result<()> {
    let before = LastRecord { version: Version(upto.index), term: upto.leader_id.term, time_ns };
    shared.wal.reset(before.version.next(), Some(before), shared.clock.now_ns()).map_err(of_wal)?;
    state_files::store_floor(shared, upto)
}
