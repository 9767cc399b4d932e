//! Keeps the segments that are past WAL_RETENTION_PERIOD for as long as they are unread, up to WAL_UNREAD_PERIOD.
//!
//! A segment counts as *held* once everything that its deletion needs has been confirmed, and only a reader has kept it.
//! It can then be released at once, without the clock, the mnode or the other replicas, and also after a restart.

use std::time::Duration;

use model::{Result, Version, WalOptions};
use wal::{Retention, SegmentAge};

use super::Checkpoints;
use super::held_mark::Held;
use super::retention::{confirmed_hold, note_deleted, update_keep_version};
use crate::held_space::Shortage;
use crate::replica::Replica;

const AT_ONCE: Retention = Retention { period_s: 0, size_kb: 0 };
/// A write that needs room waits this long for an export, or for another deletion.
const RELEASE_WAIT_MAX: Duration = Duration::from_secs(5);

/// Whether unread segments are kept for longer than others.
pub(crate) const fn holds_unread(wal: &WalOptions) -> bool {
    wal.retention_period_s >= 0 && (wal.unread_period_s < 0 || wal.unread_period_s > wal.retention_period_s)
}

impl Checkpoints {
    /// The retention of unread segments that is in force now, without the size limit.
    pub(crate) fn unread_retention(&self, replica: &Replica, wal: &WalOptions) -> Retention {
        let period_s = if holds_unread(wal) { wal.unread_period_s } else { wal.retention_period_s };
        self.in_force(replica, wal, Retention { period_s, size_kb: 0 })
    }

    /// When the periods of a restored vnode started again, unless they are over.
    pub(crate) fn grace_start_ns(&self, now_ns: i64) -> Option<i64> {
        self.grace.start_ns(now_ns)
    }

    /// The version after the segments that retention would delete by age if nothing were unread. Zero if there are none.
    pub(crate) fn expired_below(&self, replica: &Replica) -> Version {
        if !replica.group.has_closed_segment() || self.is_behind_floor(replica) {
            return Version::ZERO;
        }
        replica.group.expired_below(self.wal_retention(replica))
    }

    /// The version after the held segments. A new retention period has to be confirmed again.
    pub(crate) fn held_below(&self, replica: &Replica) -> Version {
        let held = *self.held.confirmed.lock();
        let is_current = |held: &Held| held.period_s == replica.database().options.wal.retention_period_s;
        held.filter(is_current).map_or(Version::ZERO, |held| held.below.min(replica.group.retained_below()))
    }

    /// The held segments, oldest first.
    pub(crate) fn held_segments(&self, replica: &Replica) -> Vec<SegmentAge> {
        let below = self.held_below(replica);
        if below <= replica.group.log().first_version() {
            return Vec::new();
        }
        replica.group.segment_ages().into_iter().take_while(|segment| segment.next <= below).collect()
    }

    /// Deletes those of the segments below `expired` that are read or past both periods, and holds the others. Does nothing
    /// unless the periods are still the confirmed ones.
    pub(crate) async fn expire_unless_unread(
        &self,
        replica: &Replica,
        confirmed: &WalOptions,
        expired: Version,
        unread_from: &(dyn Fn() -> Option<Version> + Sync),
    ) -> Result<()> {
        let _retention = self.retention.lock().await;
        update_keep_version(replica);
        let Some(hold) = confirmed_hold(replica).await else { return Ok(()) };
        // After `hold`, so that no commit is missed that was applied in between.
        let unread = hold.unread.into_iter().chain(unread_from()).min();
        // A power loss must not undo a commit or a pass that the deletion rests on. A log that cannot be synced still
        // needs the room.
        if let Err(error) = replica.group.sync().await {
            tracing::debug!(vgroup = %replica.vgroup, %error, "cannot sync the WAL before deleting segments");
        }
        let (wal, retention) = (replica.database().options.wal, self.wal_retention(replica));
        let period_s = confirmed.retention_period_s;
        if (retention.period_s, wal.unread_period_s) != (period_s, confirmed.unread_period_s) {
            return Ok(());
        }
        let expired = expired.min(self.expired_below(replica));
        let below = hold.from.map_or(expired, |keep| keep.min(expired));
        // Earlier confirmations stay valid, even if the clock is now in doubt.
        let reached = expired.max(self.held_below(replica));
        let held = Held { below: hold.from.map_or(reached, |keep| keep.min(reached)), period_s };
        let is_new = self.held.confirmed.lock().replace(held) != Some(held);
        let read = unread.map_or(below, |unread| unread.min(below));
        note_deleted(replica, replica.group.retain_below(Some(read), AT_ONCE).await?);
        let longer = self.unread_retention(replica, confirmed);
        note_deleted(replica, replica.group.retain_below(Some(below), longer).await?);
        if is_new && held.below > replica.group.log().first_version() {
            self.held.store(replica, held).await;
        }
        Ok(())
    }

    /// Deletes the oldest held segments, until at least `bytes` or all are gone. Returns the size of those.
    pub(crate) async fn release_held(
        &self,
        replica: &Replica,
        bytes: u64,
        shortage: Shortage,
    ) -> Result<u64> {
        let Ok(_retention) = tokio::time::timeout(RELEASE_WAIT_MAX, self.retention.lock()).await else {
            return Ok(0);
        };
        if *replica.closing.borrow() || self.is_behind_floor(replica) {
            return Ok(0);
        }
        // The readers would lose their backlog, and the disk would stay full until the backup or the copy ends.
        if shortage == Shortage::Disk && self.exported_below(replica).await? >= self.held_below(replica) {
            return Ok(0);
        }
        update_keep_version(replica);
        // After a restart, the record with the keep version may not be applied yet.
        let keep = replica.wal_hold().await?.from;
        let (mut below, mut left) = (Version::ZERO, bytes);
        for segment in self.held_segments(replica) {
            if left == 0 || keep.is_some_and(|keep| keep < segment.next) {
                break;
            }
            (below, left) = (segment.next, left.saturating_sub(segment.bytes));
        }
        let deleted = replica.group.retain_below(Some(below), AT_ONCE).await?;
        note_deleted(replica, deleted);
        Ok(deleted.bytes)
    }

    /// Waits for a release that another vnode has asked for. The vnode must be closing.
    pub(crate) async fn stop_releasing(&self) {
        drop(self.retention.lock().await);
    }
}
