//! The state machine as openraft asks for it.

use std::sync::Arc;
use std::{io, iter};

use futures::{FutureExt as _, Stream, StreamExt};
use model::{Error, Result};
use openraft::RaftSnapshotBuilder;
use openraft::storage::{EntryResponder, RaftStateMachine};
use parking_lot::RwLock;
use tokio::sync::oneshot;
use wal::Kind;

use crate::entry::{Content, Entry};
use crate::log_reader::take_committed;
use crate::proposal::StateMachine;
use crate::shared::{Progress, Shared};
use crate::state_files;
use crate::type_config::TypeConfig;
use crate::types::{LogId, Snapshot, SnapshotMeta, StoredMembership};

/// How many records are applied before readers of the state get a turn.
pub(crate) const APPLY_MAX: usize = 256;

/// Applies committed records. One per core; its end is told through `_alive`.
pub(crate) struct Machine {
    shared: Arc<Shared>,
    state: Arc<RwLock<dyn StateMachine>>,
    /// Whether the applied position is all the state there is, as in openraft's storage suite.
    position_only: bool,
    /// See [`GroupOptions::sync_before_apply`](crate::GroupOptions::sync_before_apply).
    sync_before_apply: bool,
    snapshot: Option<SnapshotMeta>,
    _alive: oneshot::Sender<()>,
}

impl Machine {
    /// The machine, and what resolves once it is dropped and nothing is applied through it any more.
    pub(crate) fn new(
        shared: Arc<Shared>,
        state: Arc<RwLock<dyn StateMachine>>,
        sync_before_apply: bool,
    ) -> (Self, oneshot::Receiver<()>) {
        let (alive, ended) = oneshot::channel();
        (
            Self { shared, state, position_only: false, sync_before_apply, snapshot: None, _alive: alive },
            ended,
        )
    }

    /// As [`Machine::new`] for a state machine without state.
    #[cfg(test)]
    pub(crate) fn position_only(shared: Arc<Shared>, state: Arc<RwLock<dyn StateMachine>>) -> Self {
        Self { position_only: true, ..Self::new(shared, state, false).0 }
    }

    /// Applies `entries`, and in place of an unread one the records that it stands for.
    async fn read_and_apply(&self, entries: &[Entry]) -> Result<()> {
        for part in entries.split_inclusive(|entry| matches!(entry.content, Content::Unread(_))) {
            let [before @ .., last @ Entry { content: Content::Unread(from), .. }] = part else {
                return self.apply_batch(part).await;
            };
            self.apply_batch(before).await?;
            let mut unread = *from..last.version().next();
            while !unread.is_empty() {
                for batch in take_committed(&self.shared, &mut unread).await?.chunks(APPLY_MAX) {
                    self.apply_batch(batch).await?;
                }
            }
        }
        Ok(())
    }

    async fn apply_batch(&self, entries: &[Entry]) -> Result<()> {
        if let Some(last) = entries.last().filter(|_| self.sync_before_apply) {
            self.make_durable(last.log_id).await?;
        }
        self.wait_for_memory(entries).await;
        apply(&self.shared, &self.state, entries)
    }

    /// Makes sure that a restart replays the log up to `last`.
    async fn make_durable(&self, last: LogId) -> Result<()> {
        if last.index >= self.shared.wal.durable_next().get() {
            self.shared.sync().await?;
        }
        if self.shared.is_lone_voter() {
            return Ok(());
        }
        self.shared.blocking(move |shared| state_files::write_commit(&*shared.disk, &shared.dir, &last)).await
    }

    /// Slows down a follower that receives records faster than its state can flush them.
    async fn wait_for_memory(&self, entries: &[Entry]) {
        const POLL: std::time::Duration = std::time::Duration::from_millis(20);
        const POLLS_MAX: usize = 100;
        if entries.iter().all(|entry| entry.is_of_raft() || matches!(entry.content, Content::Proposed(_))) {
            return;
        }
        for _ in 0..POLLS_MAX {
            if !self.state.read().is_full() {
                return;
            }
            tokio::time::sleep(POLL).await;
        }
    }
}

/// Applies `entries` under one lock, then tells how far that is, then answers.
pub(crate) fn apply(shared: &Shared, state: &RwLock<dyn StateMachine>, entries: &[Entry]) -> Result<()> {
    // Such an entry has been through the log, which leaves its record with it. To pass over it would lose it.
    if let Some(entry) = entries.iter().find(|entry| entry.record.is_none() && !entry.is_of_raft()) {
        return Err(Error::internal(format_args!("committed entry without a record entry={entry}")));
    }
    let Some(last) = entries.last() else { return Ok(()) };
    let mut state = state.write();
    for entry in entries {
        // None is with entries that no log holds, which only openraft's storage suite applies.
        if let Some(record) = &entry.record {
            state.apply(record);
        }
        note(&mut shared.progress.lock(), entry);
    }
    drop(state);
    // tokio runs the task that was woken last at once, while the others may wait for a thread to wake up. That should
    // be a reader if there are new rows, and otherwise the proposer.
    if last.record.as_ref().is_some_and(|record| record.kind == Kind::Data) {
        shared.applied.set_with(last.version(), || answer(shared, entries));
    } else {
        shared.applied.set(last.version());
        answer(shared, entries);
    }
    Ok(())
}

fn answer(shared: &Shared, entries: &[Entry]) {
    for entry in entries {
        if let Content::Proposed(proposed) = &entry.content {
            let Some(answer) = proposed.applied() else { continue };
            let writers = proposed.proposal.writers.filter(|_| shared.syncer.syncs_before_ack());
            shared.answer(entry.version(), writers, answer);
        } else if entry.is_of_raft() {
            shared.changed.notify_one();
        }
    }
}

/// Moves `progress` past an applied entry.
pub(crate) fn note(progress: &mut Progress, entry: &Entry) {
    progress.applied = Some(entry.log_id);
    if let Content::Membership(membership) = &entry.content {
        progress.membership = StoredMembership::new(Some(entry.log_id), membership.clone());
    }
}

impl RaftStateMachine<TypeConfig> for Machine {
    type SnapshotData = ();
    type SnapshotBuilder = SnapshotBuilder;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        let progress = self.shared.progress.lock();
        Ok((progress.applied, progress.membership.clone()))
    }

    async fn apply<E>(&mut self, entries: E) -> io::Result<()>
    where
        E: Stream<Item = io::Result<EntryResponder<TypeConfig>>> + Unpin + Send,
    {
        let mut committed = entries.fuse();
        while let Some(first) = committed.next().await {
            // `ready_chunks` would allocate a full batch for a single entry.
            let ready = iter::from_fn(|| committed.next().now_or_never().flatten());
            let (entries, responders): (Vec<_>, Vec<_>) =
                iter::once(first).chain(ready).take(APPLY_MAX).collect::<io::Result<_>>()?;
            self.read_and_apply(&entries).await.map_err(|e| self.shared.ends_core(e))?;
            responders.into_iter().flatten().for_each(|responder| responder.send(()));
        }
        Ok(())
    }

    /// To openraft, the snapshot is the part of the log that is gone: a follower that has its last record can continue
    /// from the log. openraft reads the membership only when it installs a snapshot, which it never does.
    async fn get_snapshot_builder(&mut self) -> SnapshotBuilder {
        let Progress { applied, membership } = self.shared.progress.lock().clone();
        let meta = if self.position_only {
            SnapshotMeta { last_log_id: applied, last_membership: membership }
        } else {
            let gone = self.shared.before_first().max(*self.shared.purged.lock());
            SnapshotMeta { last_log_id: gone, ..SnapshotMeta::default() }
        };
        self.snapshot = Some(meta.clone());
        SnapshotBuilder(meta)
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, (): ()) -> io::Result<()> {
        if !self.position_only {
            return Err(io::Error::other("a snapshot is installed by reopening the replica"));
        }
        *self.shared.progress.lock() =
            Progress { applied: meta.last_log_id, membership: meta.last_membership.clone() };
        self.snapshot = Some(meta.clone());
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        Ok(self.snapshot.clone().map(|meta| Snapshot { meta, snapshot: () }))
    }
}

/// Names a position; there is nothing to build.
pub(crate) struct SnapshotBuilder(SnapshotMeta);

impl RaftSnapshotBuilder<TypeConfig> for SnapshotBuilder {
    type SnapshotData = ();

    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        Ok(Snapshot { meta: self.0.clone(), snapshot: () })
    }
}
