//! Keeps the WAL that groups, streams and alerts have not read, for up to WAL_UNREAD_PERIOD.
//!
//! A reader holds everything from its position on, apart from the segments whose tails it has passed. `services` lists the
//! readers that the metadata defines, `passes` logs what tails cannot tell, and `report` tells who holds what.
//! `docs/internals/expiry.md` describes the whole.

mod passes;
mod report;
mod services;

use std::collections::BTreeSet;
use std::sync::Arc;

use futures::future::BoxFuture;
use model::{Result, TopicId, Version, WalHolder, WalOptions};
use parking_lot::Mutex;

use crate::blocking::uncancellable;
use crate::checkpoint::{Checkpoints, holds_unread};
use crate::held_space::{HeldSegments, Shortage};
use crate::replica::Replica;
use crate::state::GroupKey;
use crate::subscribe::UnreadSearch;

pub(crate) use services::{Service, services};

/// While segments are released one by one, the warning repeats at this interval.
const WARNING_INTERVAL: std::time::Duration = std::time::Duration::from_mins(1);

/// The holds of one vnode.
pub(crate) struct Holds {
    replica: Arc<Replica>,
    checkpoints: Arc<Checkpoints>,
    search: UnreadSearch,
    oldest_group: Mutex<Option<OldestGroup>>,
    release_log: model::LogLimit<i64>,
}

/// The lowest position of any group, and what it was computed from.
struct OldestGroup {
    changes: u64,
    first: Version,
    managed: BTreeSet<GroupKey>,
    unread_from: Option<Version>,
}

impl Holds {
    pub(crate) fn new(checkpoints: Arc<Checkpoints>, search: UnreadSearch) -> Arc<Self> {
        let holds = Arc::new(Self {
            replica: Arc::clone(&search.replica),
            checkpoints,
            search,
            oldest_group: Mutex::default(),
            release_log: model::LogLimit::new(1, WARNING_INTERVAL),
        });
        holds.replica.space.register(Arc::<Self>::downgrade(&holds));
        holds
    }

    /// The first version that may have something for a reader, by the applied records. Does not block.
    pub(crate) fn unread_from(&self) -> Option<Version> {
        let services = services(&self.replica);
        let groups = self.groups_unread_from(managed_groups(&services));
        services.iter().map(|service| service.unread_from).chain(groups).min()
    }

    fn groups_unread_from(&self, managed: BTreeSet<GroupKey>) -> Option<Version> {
        let first = self.replica.group.log().first_version();
        let state = self.replica.state.read();
        let (changes, mut oldest) = (state.groups.changes(), self.oldest_group.lock());
        if let Some(known) = &*oldest
            && (known.changes, known.first, &known.managed) == (changes, first, &managed)
        {
            return known.unread_from;
        }
        let is_managed =
            |topic: TopicId, group: &str| managed.iter().any(|key| key.0 == topic && key.1 == group);
        let holds = state.group_holds().filter(|(topic, group, _)| !is_managed(*topic, group));
        let lowest = holds.map(|(topic, _, hold)| state.group_unread_from(topic, &hold, first)).min();
        let unread_from = lowest.filter(|lowest| *lowest < Version(u64::MAX));
        *oldest = Some(OldestGroup { changes, first, managed, unread_from });
        unread_from
    }

    /// Whether a timer should start an expiry for the WAL. Looks at no group unless one has changed.
    pub(crate) fn is_due(&self) -> bool {
        if !holds_unread(&self.wal()) {
            return self.checkpoints.has_expired_log(&self.replica);
        }
        self.has_work_below(self.checkpoints.expired_below(&self.replica))
            || (self.has_held_segments() && self.replica.space.is_check_due())
    }

    /// Whether a segment below `expired` is to be deleted, or is not held yet.
    pub(crate) fn has_work_below(&self, expired: Version) -> bool {
        let (replica, wal) = (&*self.replica, self.wal());
        if expired <= replica.group.log().first_version() {
            return false;
        }
        let is_oldest_read = || {
            let oldest_next = replica.group.segment_ages().first().map(|oldest| oldest.next);
            self.unread_from().is_none_or(|unread| oldest_next.is_some_and(|next| next <= unread))
        };
        !holds_unread(&wal)
            || expired > self.checkpoints.held_below(replica)
            || replica.group.has_expired(self.checkpoints.unread_retention(replica, &wal))
            || is_oldest_read()
    }

    /// Deletes or holds the segments below `expired`, by options that hold unread ones.
    pub(crate) async fn expire(&self, confirmed: &WalOptions, expired: Version) -> Result<()> {
        let unread_from = || self.unread_from();
        self.checkpoints.expire_unless_unread(&self.replica, confirmed, expired, &unread_from).await
    }

    /// Applies the server's bound, if this vnode counts towards it.
    pub(crate) async fn enforce_bound(&self) {
        if self.has_held_segments() {
            self.replica.space.enforce().await;
        }
    }

    fn has_held_segments(&self) -> bool {
        self.checkpoints.held_below(&self.replica) > self.replica.group.log().first_version()
    }

    fn wal(&self) -> WalOptions {
        self.replica.database().options.wal
    }

    async fn release_oldest(&self, bytes: u64, shortage: Shortage) -> Result<u64> {
        let unread = self.unread_from();
        let released = self.checkpoints.release_held(&self.replica, bytes, shortage).await?;
        let first = self.replica.group.log().first_version();
        if released > 0 && unread.is_some_and(|unread| unread < first) {
            metrics::counter!("tidemark_wal_unread_released_bytes_total").increment(released);
            self.warn_of_release(first, shortage);
        }
        Ok(released)
    }

    fn warn_of_release(&self, first: Version, shortage: Shortage) {
        if !self.release_log.allows(self.replica.clock.now_ns()) {
            return;
        }
        let reason = match shortage {
            Shortage::Bound => "they exceed wal_unread_bytes",
            Shortage::Disk => "the disk is nearly full",
        };
        tracing::warn!(vgroup = %self.replica.vgroup, %first, reason, "unread WAL segments deleted before WAL_UNREAD_PERIOD");
    }
}

/// The groups that resume at their position among `services`, and not at their committed offset.
fn managed_groups(services: &[Service]) -> BTreeSet<GroupKey> {
    BTreeSet::from_iter(services.iter().filter_map(|service| match &service.holder {
        WalHolder::Group { topic, group } => Some((*topic, group.clone())),
        WalHolder::Stream(_) | WalHolder::Alert(_) => None,
    }))
}

impl HeldSegments for Holds {
    fn held_bytes(&self) -> u64 {
        self.checkpoints.held_segments(&self.replica).iter().map(|segment| segment.bytes).sum()
    }

    fn bytes_per_day(&self) -> u64 {
        self.held_per_day(&self.replica.group.segment_ages())
    }

    fn release(self: Arc<Self>, bytes: u64, shortage: Shortage) -> BoxFuture<'static, u64> {
        Box::pin(async move {
            let vgroup = self.replica.vgroup;
            let released = uncancellable(async move { self.release_oldest(bytes, shortage).await }).await;
            released.unwrap_or_else(|error| {
                tracing::warn!(%vgroup, %error, "cannot delete held WAL segments");
                0
            })
        })
    }
}
