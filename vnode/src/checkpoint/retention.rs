//! Deletes the WAL segments that a checkpoint covers.
//!
//! The size limit protects the disk and needs no clock. WAL_RETENTION_PERIOD applies only after the caller has confirmed
//! it, and while the clock is trusted. A follower that is behind applies neither. One that cannot know or cannot catch
//! up learns the keep version from the other replicas.

use model::{Result, Version, WalOptions};
use wal::{RetainOutcome, Retention};

use super::Checkpoints;
use crate::options::{OptionsSource, WalHold};
use crate::replica::Replica;

const KEEP_ALL: Retention = Retention { period_s: -1, size_kb: 0 };

impl Checkpoints {
    /// Rolls the open segment if it is due, and applies the size limit unless that has to wait for tails.
    pub(super) async fn tick_log(&self, replica: &Replica) -> Result<()> {
        // Retention cannot delete the open segment, so an idle log without another one needs none of its checks.
        if !replica.group.has_closed_segment()
            && !self.grace.is_pending()
            && !replica.group.needs_upkeep(KEEP_ALL)
        {
            return Ok(());
        }
        let by_size = self.by_size(replica);
        // After the options are read, so that the keep version is at least as new as they are.
        update_keep_version(replica);
        if !replica.group.needs_upkeep(by_size) || self.is_behind_floor(replica) {
            return Ok(());
        }
        let _retention = self.retention.lock().await;
        // Retention must run even if rolling fails: on a full disk, it frees the space for the new segment.
        let rolled = replica.group.roll_if_due().await;
        if !replica.group.has_failed_to_write() && replica.may_have_readers() {
            return rolled;
        }
        rolled.and(retain(replica, by_size, None).await)
    }

    /// The version after the segments that exceed the size limit and wait for tails. Zero if there are none.
    pub(crate) fn oversized_below(&self, replica: &Replica) -> Version {
        if !replica.group.has_closed_segment() || replica.database().options.wal.retention_size_kib <= 0 {
            return Version::ZERO;
        }
        let below = replica.group.deletable_below(self.by_size(replica));
        if below == Version::ZERO || self.is_behind_floor(replica) || !replica.may_have_readers() {
            return Version::ZERO;
        }
        below
    }

    /// Applies the size limit to the segments before `below`.
    pub(crate) async fn limit_log(&self, replica: &Replica, below: Version) -> Result<()> {
        let _retention = self.retention.lock().await;
        if self.is_behind_floor(replica) {
            return Ok(());
        }
        let by_size = self.by_size(replica);
        update_keep_version(replica);
        retain(replica, by_size, Some(below)).await
    }

    fn by_size(&self, replica: &Replica) -> Retention {
        Retention { period_s: -1, ..self.wal_retention(replica) }
    }

    /// Whether [`expire_log`](Self::expire_log) has a segment to delete.
    pub(crate) fn has_expired_log(&self, replica: &Replica) -> bool {
        let by_age = || Retention { size_kb: 0, ..self.wal_retention(replica) };
        replica.group.has_closed_segment()
            && replica.group.has_expired(by_age())
            && !self.is_behind_floor(replica)
    }

    /// Deletes the segments before `below` that are past the retention period, read or not, if the periods are still the
    /// confirmed ones.
    pub(crate) async fn expire_log(
        &self,
        replica: &Replica,
        confirmed: &WalOptions,
        below: Version,
    ) -> Result<()> {
        let _retention = self.retention.lock().await;
        let unread_period_s = replica.database().options.wal.unread_period_s;
        if self.is_behind_floor(replica) || unread_period_s != confirmed.unread_period_s {
            return Ok(());
        }
        let retention = if_confirmed(self.wal_retention(replica), confirmed.retention_period_s);
        update_keep_version(replica);
        retain(replica, retention, Some(below)).await
    }

    /// The version after the segments that [`trim_log`](Self::trim_log) may delete.
    pub(crate) fn trimmable_below(&self, replica: &Replica) -> Version {
        replica.group.trimmable_below(self.configured_retention(replica))
    }

    /// Like [`expire_log`](Self::expire_log), but ignores the keep version and the holds of groups without an owner.
    pub(crate) async fn trim_log(
        &self,
        replica: &Replica,
        confirmed_period_s: i64,
        below: Version,
    ) -> Result<()> {
        if self.is_behind_floor(replica) {
            self.store(replica).await?;
        }
        let _retention = self.retention.lock().await;
        let held = replica.state.read().held_from(i64::MAX).map_or(below, |held| held.min(below));
        let retention = if_confirmed(self.configured_retention(replica), confirmed_period_s);
        let trimmed = replica.group.trim_below(Some(held), retention).await?;
        note_deleted(replica, trimmed);
        Ok(())
    }

    /// The WAL retention that is in force now, by this node's copy of the options.
    pub(crate) fn wal_retention(&self, replica: &Replica) -> Retention {
        if may_lack_keep_version(replica) {
            return KEEP_ALL;
        }
        self.configured_retention(replica)
    }

    fn configured_retention(&self, replica: &Replica) -> Retention {
        let wal = replica.database().options.wal;
        let retention = Retention { period_s: wal.retention_period_s, size_kb: wal.retention_size_kib };
        self.in_force(replica, &wal, retention)
    }

    /// As much of `retention` as the clock and the grace period of a restore allow.
    pub(super) fn in_force(&self, replica: &Replica, wal: &WalOptions, retention: Retention) -> Retention {
        match replica.clock.expiry_now_ns() {
            Some(now_ns) => {
                self.grace.apply(retention, wal.retention_period_s.max(wal.unread_period_s), now_ns)
            }
            None => retention.without_age(),
        }
    }
}

fn if_confirmed(retention: Retention, confirmed_period_s: i64) -> Retention {
    if retention.period_s == confirmed_period_s { retention } else { Retention { period_s: -1, ..retention } }
}

/// A replica that is behind may have missed a keep version. On a full disk, it can catch up only after it has made room.
fn may_lack_keep_version(replica: &Replica) -> bool {
    !replica.group.is_caught_up() && !replica.group.has_failed_to_write()
}

pub(super) fn update_keep_version(replica: &Replica) {
    replica.group.set_keep_version(replica.applied_hold().from);
}

/// Applies `retention`, but keeps what this replica or one with a longer log holds. It asks the other replicas, because
/// heartbeats do not show whether this one is current: they arrive late, a deposed leader believes that it still leads, and
/// a replica on a full disk deletes while it is behind.
async fn retain(replica: &Replica, retention: Retention, below: Option<Version>) -> Result<()> {
    if replica.authority.is_some() && !replica.group.has_expired(retention) {
        return Ok(());
    }
    let Some(hold) = confirmed_hold(replica).await else { return Ok(()) };
    let below = hold.from.into_iter().chain(below).min();
    note_deleted(replica, replica.group.retain_below(below, retention).await?);
    Ok(())
}

/// What this replica and those with a longer log hold, apart from what is unread by the records that this one has applied.
/// `None` if that cannot be confirmed.
pub(super) async fn confirmed_hold(replica: &Replica) -> Option<WalHold> {
    let Some(authority) = &replica.authority else { return Some(replica.applied_hold()) };
    let hold = ask_replicas(replica, &**authority).await;
    hold.inspect_err(|error| {
        tracing::debug!(vgroup = %replica.vgroup, %error, "cannot confirm the keep version, will retry");
    })
    .ok()
}

async fn ask_replicas(replica: &Replica, authority: &dyn OptionsSource) -> Result<WalHold> {
    let voters = replica.group.status().borrow().voters.clone();
    let holds = authority.wal_holds(replica.vgroup, voters).await?;
    let (applied, own) = (replica.applied_hold().last, replica.wal_hold().await?);
    let newer = || holds.iter().filter(|hold| hold.last > applied).chain([&own]);
    let from = newer().filter_map(|hold| hold.from).min();
    let unread = newer().filter_map(|hold| hold.unread).min();
    Ok(WalHold { last: own.last, from, unread })
}

pub(super) fn note_deleted(replica: &Replica, deleted: RetainOutcome) {
    if deleted.segments > 0 {
        let RetainOutcome { segments, bytes, first } = deleted;
        tracing::info!(vgroup = %replica.vgroup, segments, bytes, %first, "WAL segments deleted");
        replica.state.write().prune(first);
    }
}
