//! A flush writes memtables to files, saves a checkpoint that lists them, and then applies the WAL's size limit.

use std::sync::Arc;

use model::{Code, Error, Result};
use raft::MakeRoom as _;
use store::{CompactionOutcome, DataFile, FlushJob, FlushOutcome, Manifest, Moved};

use super::{Checkpoints, Header, Snapshot, holds_unread};
use crate::blocking::{blocking, blocking_and_release};
use crate::replica::{Replica, Schemas};
use crate::state::Dirty;

/// The state captured at one version.
struct Captured {
    header: Header,
    snapshot: Snapshot,
    dirty: Dirty,
}

impl Checkpoints {
    pub(crate) async fn flush(&self, replica: &Replica) -> Result<()> {
        let mut stored = self.store_or_replace(replica).await;
        while stored.as_ref().is_err_and(|error| error.code() == Code::NoDiskSpace)
            && replica.space.make_room().await
        {
            stored = self.store_or_replace(replica).await;
        }
        // Apply retention even if the disk was too full to flush, because it frees space.
        stored.and(self.tick(replica).await)
    }

    async fn store_or_replace(&self, replica: &Replica) -> Result<()> {
        match self.store(replica).await {
            // The second attempt replaces the damaged file.
            Err(error) if error.code() == Code::Damaged && self.base().is_none() => self.store(replica).await,
            stored => stored,
        }
    }

    pub(super) async fn store(&self, replica: &Replica) -> Result<()> {
        replica.proposer.recover_log().await;
        let mut jobs = self.lock().await?;
        // A segment that is closed after a long flush has newer records, so its expiry would need another such flush.
        let is_long = replica.state.read().store.has_many_owners();
        let is_rolled = is_long && replica.group.roll().await.is_ok();
        let has_base = self.base().is_some();
        let captured = capture(replica, &mut jobs, has_base)?;
        let applied = captured.header.applied();
        if has_base && applied == self.last() {
            replica.state.write().still_dirty(captured.dirty);
        } else {
            let Captured { header, snapshot, dirty } = captured;
            let started = tokio::time::Instant::now();
            if let Err(e) = self.write(replica, &mut jobs, header, snapshot).await {
                metrics::counter!("tidemark_flush_failures_total").increment(1);
                replica.state.write().still_dirty(dirty);
                return Err(e);
            }
            *self.last.lock() = applied;
            metrics::histogram!("tidemark_flush_duration_seconds").record(started.elapsed());
        }
        if is_rolled { Ok(()) } else { replica.group.roll().await }
    }

    async fn write(
        &self,
        replica: &Replica,
        jobs: &mut Vec<FlushJob>,
        mut header: Header,
        mut snapshot: Snapshot,
    ) -> Result<()> {
        let schemas = replica.schemas();
        let (unwritten, outcomes) = blocking_and_release({
            // A copy: if a panic lost the jobs, the next checkpoint would cover rows that are in no file.
            let mut jobs = jobs.clone();
            move || Ok(run(&mut jobs, &schemas)).map(|outcomes| (jobs, outcomes))
        })
        .await?;
        // The files lack the rows of a table that could not be read.
        replica.state.read().tables.check()?;
        *jobs = unwritten;
        let Written { outcomes, error } = outcomes;
        header.manifest = {
            let mut state = replica.state.write();
            for outcome in outcomes {
                state.store.install(outcome);
            }
            // The manifest may lack files that have expired without a record since the capture.
            snapshot.expired = state.stored_expired();
            state.store.manifest()
        };
        if let Some(error) = error {
            return Err(error);
        }
        // The durable WAL must never end before the durable checkpoint.
        replica.group.sync().await?;
        keep_discarded(replica).await;
        let header = self.save(header, snapshot).await?;
        delete_unlisted(replica, &header.manifest).await?;
        replica.group.compacted(&header.raft).await
    }

    /// Whether the floor was set by a checkpoint that has since been lost. The log below the floor is then the only
    /// durable copy of the state, and nothing may be deleted until there is a new checkpoint.
    pub(super) fn is_behind_floor(&self, replica: &Replica) -> bool {
        let floor = replica.group.positions().floor;
        floor > self.base().map_or_else(|| self.last(), |base| base.applied())
    }

    /// Removes the data files that a current checkpoint does not name. Runs once, after the log is replayed.
    pub(crate) async fn remove_orphans(&self, replica: &Replica) {
        if self.last().is_none() || self.is_behind_floor(replica) {
            return;
        }
        let state = Arc::clone(&replica.state);
        if let Err(error) = blocking(move || state.read().store.remove_orphans()).await {
            tracing::warn!(vgroup = %replica.vgroup, %error, "cannot remove orphaned data files, will retry at the next startup");
        }
    }

    /// Rolls the WAL, applies its size limit and deletes obsolete data files. Deletes nothing by age.
    pub(crate) async fn tick(&self, replica: &Replica) -> Result<()> {
        let kept = self.tick_wal(replica).await;
        kept.and(self.remove_obsolete(replica).await)
    }

    /// Like [`tick`](Self::tick), but leaves the data files.
    pub(crate) async fn tick_wal(&self, replica: &Replica) -> Result<()> {
        let kept = self.tick_log(replica).await;
        if holds_unread(&replica.database().options.wal) {
            self.grace.store_start(&replica.disk).await;
        }
        self.grace.remove_if_ended(&replica.disk).await;
        kept
    }

    /// Whether a checkpoint is due: the file has to be replaced, or expired rows or log segments wait for a checkpoint.
    pub(crate) fn is_due(&self, replica: &Replica) -> bool {
        let needs_migration = self.last().is_some() && self.base().is_none();
        let last = self.last().unwrap_or_default();
        let has_expired_rows = replica.state.read().store.has_expiry_after(last);
        needs_migration
            || has_expired_rows
            || self.is_behind_floor(replica)
            || (replica.group.has_closed_segment()
                && replica.group.awaits_checkpoint(self.wal_retention(replica)))
    }

    /// Deletes the data files that expiry, compaction or a drop has removed from the store.
    pub(crate) async fn remove_obsolete(&self, replica: &Replica) -> Result<()> {
        let _jobs = self.lock().await?;
        self.swap_manifest(replica).await
    }

    /// Replaces the inputs of a compaction by its output. Returns false if an input was removed in the meantime.
    ///
    /// The manifest is saved if that frees at least `freed_bytes_min`. Otherwise the inputs stay on disk and in the durable
    /// manifest until [`remove_obsolete`](Self::remove_obsolete), and a crash only undoes the compaction.
    pub(crate) async fn install_compaction(
        &self,
        replica: &Replica,
        outcome: CompactionOutcome,
        freed_bytes_min: u64,
    ) -> Result<bool> {
        let _jobs = self.lock().await?;
        // The output lacks the rows of a table that could not be read.
        replica.state.read().tables.check()?;
        let installed = replica.state.write().store.install_compaction(outcome);
        let obsolete_bytes = replica.state.read().store.obsolete_bytes();
        if installed && obsolete_bytes >= freed_bytes_min {
            self.swap_manifest(replica).await?;
        }
        Ok(installed)
    }

    /// Replaces `old` by the same file in the other tier, and saves the manifest. Returns false if `old` was removed in the
    /// meantime.
    pub(crate) async fn install_move(
        &self,
        replica: &Replica,
        old: Arc<DataFile>,
        moved: Moved,
    ) -> Result<bool> {
        let _jobs = self.lock().await?;
        let installed = replica.state.write().store.install_move(&old, moved);
        // Otherwise this task would be the last reader of the old file, and would block on deleting it.
        drop(old);
        self.swap_manifest(replica).await.map(|()| installed)
    }

    /// Adds the current tails to the checkpoint, so that they outlive a crash right after their segments are deleted.
    pub(crate) async fn save_tails(&self, replica: &Replica) -> Result<()> {
        let _jobs = self.lock().await?;
        // Without a base, the next flush replaces the checkpoint.
        let Some(base) = self.base() else { return Ok(()) };
        let snapshot = Snapshot { tails: Some(replica.state.read().stored_tails()), ..Snapshot::default() };
        self.save(Header::clone(&base), snapshot).await.map(drop)
    }

    /// Saves the checkpoint with an updated manifest if some of its files are obsolete. The caller holds the lock.
    pub(super) async fn swap_manifest(&self, replica: &Replica) -> Result<()> {
        if !replica.state.read().store.has_obsolete() {
            return Ok(());
        }
        // Without a base the files stay until the next flush has replaced the checkpoint.
        let Some(base) = self.base() else { return Ok(()) };
        let Some(applied) = base.applied() else { return Ok(()) };
        // The record that made the files obsolete, such as DROP TABLE, may not be durable yet.
        replica.group.sync().await?;
        let mut header = Header::clone(&base);
        let mut snapshot = Snapshot::default();
        {
            let state = replica.state.read();
            debug_assert!(applied <= state.applied(), "checkpoint={applied} applied={}", state.applied());
            header.manifest = state.store.manifest_at(applied, header.manifest);
            // Files can expire without a record.
            snapshot.expired = state.stored_expired();
            // Whether the rows are released must be saved together with the manifest.
            if state.sealed_at().is_some_and(|sealed_at| sealed_at <= applied) {
                snapshot.split = state.split.clone();
            }
        }
        keep_discarded(replica).await;
        let header = self.save(header, snapshot).await?;
        delete_unlisted(replica, &header.manifest).await
    }
}

/// Deletes the obsolete files that the durable `manifest` does not list. There can be thousands, so writes do not wait.
async fn delete_unlisted(replica: &Replica, manifest: &Manifest) -> Result<()> {
    let released = replica.state.write().store.manifest_saved(manifest);
    let Some(files) = released else { return Ok(()) };
    blocking(move || {
        drop(files);
        Ok(())
    })
    .await
}

/// Call it before a manifest is saved. A failure must not stop flushes, because the rows were given up anyway.
async fn keep_discarded(replica: &Replica) {
    let Some(files) = replica.state.read().store.discarded_files() else { return };
    if let Err(error) = blocking(move || files.keep()).await {
        tracing::warn!(vgroup = %replica.vgroup, %error, "cannot keep a data file that was given up");
    }
}

/// Captures the applied state. Apply waits meanwhile; proposals in flight do not matter.
fn capture(replica: &Replica, jobs: &mut Vec<FlushJob>, has_base: bool) -> Result<Captured> {
    replica.group.checkpoint_with_mut(|state, raft| {
        if let Some(fault) = state.fault() {
            return Err(fault.clone());
        }
        jobs.extend(state.store.freeze());
        state.stores_expired = true;
        let dirty = state.take_dirty();
        let snapshot = if has_base { Snapshot::of(state, &dirty) } else { Snapshot::complete(state) };
        state.tables.check()?;
        let header = Header {
            vgroup: replica.vgroup,
            raft,
            manifest: Default::default(),
            received_ns: state.received_ns(),
            next_table: state.next_table(),
        };
        Ok(Captured { header, snapshot, dirty })
    })?
}

struct Written {
    outcomes: Vec<FlushOutcome>,
    error: Option<Error>,
}

/// Runs the jobs in order. A failed job and those after it stay in `jobs`.
fn run(jobs: &mut Vec<FlushJob>, schemas: &Schemas) -> Written {
    let mut outcomes = Vec::new();
    while let Some(job) = jobs.first() {
        match job.run(schemas) {
            Ok(outcome) => outcomes.push(outcome),
            Err(error) => return Written { outcomes, error: Some(error) },
        }
        jobs.remove(0);
    }
    Written { outcomes, error: None }
}
