//! What a group's owner does to the log beside proposing: sync, close segments, delete old ones, alter options, and tell
//! that a checkpoint is stored.

use model::{Result, WalOptions};
use wal::{RetainOutcome, Retention, SegmentAge, Version};

use crate::checkpoint::Checkpoint;
use crate::group::Group;
use crate::options::{Fsync, rolling_of};
use crate::proposal::StateMachine;

impl<S: StateMachine> Group<S> {
    /// A checkpoint has been stored: the floor rises to it. Consumers and lagging followers can read the records below
    /// the floor until [`retain`](Self::retain) deletes their segments.
    ///
    /// # Errors
    /// I/O errors. The floor stays then; call again.
    pub async fn compacted(&self, checkpoint: &Checkpoint) -> Result<()> {
        let Some(applied) = checkpoint.applied else { return Ok(()) };
        self.erased.store_floor(applied).await
    }

    /// Makes everything that is in the log now durable.
    ///
    /// # Errors
    /// [`model::Code::Io`]: the log is read-only then, and mends itself with the next proposal.
    pub async fn sync(&self) -> Result<Version> {
        let next = self.erased.sync().await?;
        Ok(next.prev().unwrap_or_default())
    }

    /// Closes the log's segment, so that retention can delete it some day.
    ///
    /// # Errors
    /// I/O errors.
    pub async fn roll(&self) -> Result<()> {
        self.erased.roll().await
    }

    /// Closes the log's segment if it is older than the roll period, and lets an idle log [rest](wal::Wal::rest). For a
    /// timer.
    ///
    /// # Errors
    /// I/O errors.
    pub async fn roll_if_due(&self) -> Result<()> {
        self.erased.roll_if_due().await
    }

    /// Whether the clock is far behind the last record. [`roll_if_due`](Self::roll_if_due) then notes that in the log.
    #[must_use]
    pub fn is_ahead_of_clock(&self) -> bool {
        self.shared
            .wal
            .last()
            .is_some_and(|last| model::is_far_ahead(last.time_ns, self.shared.clock.now_ns()))
    }

    /// Whether [`roll_if_due`](Self::roll_if_due) or [`retain`](Self::retain) have anything to do. For a timer: it does not
    /// wait for the disk.
    #[must_use]
    pub fn needs_upkeep(&self, retention: Retention) -> bool {
        let (now_ns, retention) = self.shared.trusted(retention);
        self.shared.wal.needs_upkeep(now_ns, self.retained_below(), retention)
    }

    /// Whether the log has more than its open segment, which no retention deletes. Reads no clock.
    #[must_use]
    pub fn has_closed_segment(&self) -> bool {
        self.shared.wal.size().segments > 1
    }

    /// Whether [`retain`](Self::retain) has a segment to delete. For a timer: it does not wait for the disk.
    #[must_use]
    pub fn has_expired(&self, retention: Retention) -> bool {
        let (now_ns, retention) = self.shared.trusted(retention);
        self.shared.wal.has_expired(now_ns, self.retained_below(), retention)
    }

    /// The version after the segments that [`retain`](Self::retain) would delete for their age. Zero if there are none. It
    /// does not wait for the disk.
    #[must_use]
    pub fn expired_below(&self, retention: Retention) -> Version {
        let (now_ns, retention) = self.shared.trusted(retention);
        self.shared.wal.expired_below(now_ns, self.retained_below(), retention.period_s)
    }

    /// The version after the segments that [`retain`](Self::retain) would delete. Zero if there are none.
    #[must_use]
    pub fn deletable_below(&self, retention: Retention) -> Version {
        let (now_ns, retention) = self.shared.trusted(retention);
        self.shared.wal.deletable_below(now_ns, self.retained_below(), retention)
    }

    /// The same for [`trim`](Self::trim).
    #[must_use]
    pub fn trimmable_below(&self, retention: Retention) -> Version {
        let (now_ns, retention) = self.shared.trusted(retention);
        self.shared.wal.deletable_below(now_ns, self.shared.floor_next(), retention)
    }

    /// The closed segments, oldest first. It does not wait for the disk.
    #[must_use]
    pub fn segment_ages(&self) -> Vec<SegmentAge> {
        self.shared.wal.segment_ages(self.shared.clock.now_ns())
    }

    /// Whether there are segments that are past `retention` and below the keep version, and that only the floor holds
    /// back: they could go after another checkpoint. For a timer: it does not wait for the disk.
    #[must_use]
    pub fn awaits_checkpoint(&self, retention: Retention) -> bool {
        let applied_next = self.shared.progress.lock().next();
        let reachable = self.held_from().map_or(applied_next, |held| held.min(applied_next));
        let (now_ns, retention) = self.shared.trusted(retention);
        self.shared.wal.holds_back(now_ns, self.retained_below(), reachable, retention)
    }

    /// Whether this replica has applied what its leader has committed, as far as the heartbeats tell. If not, it may lack
    /// a record that holds back retention.
    #[must_use]
    pub fn is_caught_up(&self) -> bool {
        if self.serving_term().is_ok() || self.shared.is_lone_voter() {
            return true;
        }
        let applied = self.shared.progress.lock().applied;
        applied.is_some_and(|applied| {
            self.shared.liveness.lock().is_caught_up(applied.leader_id.term, Version(applied.index).next())
        })
    }

    /// Whether the log has failed to take a record within the last seconds, as on a full disk.
    #[must_use]
    pub fn has_failed_to_write(&self) -> bool {
        !self.shared.liveness.lock().can_write()
    }

    /// On the leader: false if a voter's disk is full, and those that answer and have space are no quorum. `has_space` is
    /// about this replica.
    #[must_use]
    pub fn has_quorum_with_space(&self, has_space: bool) -> bool {
        self.erased.replica.has_quorum_with_space(has_space)
    }

    /// Up to where segments may go: the floor, the keep version or what a follower still needs, whichever is lowest.
    #[must_use]
    pub fn retained_below(&self) -> Version {
        let floor_next = self.shared.floor_next();
        self.held_from().map_or(floor_next, |held| held.min(floor_next))
    }

    fn held_from(&self) -> Option<Version> {
        let keep = *self.keep.lock();
        keep.into_iter().chain(self.shared.needed_by_followers()).min()
    }

    /// Deletes segments that are past `retention` and lie wholly below the floor and the keep version. While the clock is
    /// not trusted, none is deleted for its age.
    ///
    /// # Errors
    /// I/O errors.
    pub async fn retain(&self, retention: Retention) -> Result<RetainOutcome> {
        self.retain_below(None, retention).await
    }

    /// Like [`retain`](Self::retain), but also keeps the records from `held` on.
    ///
    /// # Errors
    /// I/O errors.
    pub async fn retain_below(&self, held: Option<Version>, retention: Retention) -> Result<RetainOutcome> {
        let below = self.retained_below();
        self.erased.delete_below(held.map_or(below, |held| held.min(below)), retention).await
    }

    /// Deletes segments as [`retain`](Self::retain) does, those with records at or above the keep version too: TRIM
    /// DATABASE ... WAL.
    ///
    /// # Errors
    /// I/O errors.
    pub async fn trim(&self, retention: Retention) -> Result<RetainOutcome> {
        self.trim_below(None, retention).await
    }

    /// Like [`trim`](Self::trim), but keeps the records from `held` on.
    ///
    /// # Errors
    /// I/O errors.
    pub async fn trim_below(&self, held: Option<Version>, retention: Retention) -> Result<RetainOutcome> {
        let floor_next = self.shared.floor_next();
        self.erased.delete_below(held.map_or(floor_next, |held| held.min(floor_next)), retention).await
    }

    /// Sets from which version on segments survive [`retain`](Self::retain); none, as after opening, holds nothing back.
    /// The group does not store it: its owner's state machine does.
    pub fn set_keep_version(&self, keep: Option<Version>) {
        *self.keep.lock() = keep;
    }

    /// Takes over altered options of the log, WAL_LEVEL, WAL_FSYNC_PERIOD, WAL_SEGMENT_SIZE and WAL_ROLL_PERIOD, from the
    /// next proposal on; those in flight may still be answered as before. Retention comes with each
    /// [`retain`](Self::retain).
    pub fn alter(&self, options: &WalOptions) {
        self.shared.set_rolling(rolling_of(options));
        self.set_fsync(Fsync::from(options));
    }

    /// Changes what an answer rests on. Proposals in flight may still be answered as before.
    pub fn set_fsync(&self, fsync: Fsync) {
        self.shared.syncer.set_when(fsync);
    }
}
