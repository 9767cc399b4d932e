//! The methods of a [`Vnode`] that split it: seal, fork both children, release the rows, and drain the WAL.

use std::path::Path;
use std::sync::Arc;

use futures::future::BoxFuture;
use model::{DatabaseInfo, DnodeId, Error, Result, TopicId, Version, VgroupId};

use super::Vnode;
use crate::blocking::uncancellable;
use crate::checkpoint::Child;
use crate::holds::{Service, services};
use crate::state::Subject;
use crate::{propose, subscribe};

impl Vnode {
    /// Ends all changes of rows and tables, which fail with [`Code::VgroupSplit`](model::Code::VgroupSplit) from now on.
    /// Topics, owners and offsets can still change. Returns the version of the Seal record. Idempotent.
    ///
    /// # Errors
    /// [`Code::NotLeader`](model::Code::NotLeader); WAL errors.
    #[inline(never)]
    pub fn seal(&self) -> BoxFuture<'_, Result<Version>> {
        Box::pin(async move {
            self.replica.proposer.durable(|state, context, _| propose::control::seal(state, context)).await?;
            self.sealed_at().ok_or_else(|| Error::internal("the seal was acknowledged but not applied"))
        })
    }

    /// The version of the Seal record, once this replica has applied it.
    #[must_use]
    pub fn sealed_at(&self) -> Option<Version> {
        self.replica.state.read().sealed_at()
    }

    /// Replaces the contents of `into` by a replica of `child`, with the tables that `database_after` places there.
    /// Its WAL continues after the seal. Every replica of the parent builds the same child.
    ///
    /// # Errors
    /// [`Code::Conflict`](model::Code::Conflict) until this replica has applied the seal;
    /// [`Code::VgroupSplit`](model::Code::VgroupSplit) after [`release_rows`](Self::release_rows); I/O errors.
    #[inline(never)]
    pub fn fork<'a>(
        &'a self,
        database_after: Arc<DatabaseInfo>,
        child: VgroupId,
        voters: &'a [DnodeId],
        into: &'a Path,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let child =
                Child { database: database_after, vgroup: child, voters: voters.to_vec(), dir: into.into() };
            let (checkpoints, replica) = (Arc::clone(&self.checkpoints), Arc::clone(&self.replica));
            uncancellable(async move { checkpoints.fork(&replica, child).await }).await
        })
    }

    /// Deletes this replica's data files after both children exist. Scans fail from then on. If a group is in the
    /// middle of a snapshot, the files are deleted once it has finished. Idempotent.
    ///
    /// # Errors
    /// [`Code::Conflict`](model::Code::Conflict) until this replica has applied the seal; I/O errors.
    #[inline(never)]
    pub fn release_rows(&self) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            let maintenance = Arc::clone(&self.maintenance);
            uncancellable(async move { maintenance.release_rows().await }).await
        })
    }

    /// The version after the last Data, Meta or Delete record.
    #[must_use]
    pub fn shown_end(&self) -> Version {
        self.replica.state.read().shown_end()
    }

    /// Whether the vnode is sealed, retention has deleted every record that a consumer could receive, and no group has
    /// yet to learn that it missed some. For `WAL_UNREAD_PERIOD`, it also waits for a stream or an alert that has missed
    /// nothing, because that would take the end of the vgroup for a loss.
    #[must_use]
    pub fn is_drained(&self) -> bool {
        if self.sealed_at().is_none() || self.replica.group.positions().first < self.shown_end() {
            return false;
        }
        let (waits_for_feeds, shown_end) = (self.is_within_unread_period(), self.shown_end());
        let has_period = self.database().options.wal.unread_period_s != 0;
        let is_waiting = |service: &Service| match service.subject {
            Subject::Feed(_) => waits_for_feeds && service.is_intact,
            // An integration or a queue that has not run since it got its start is not among the groups below.
            Subject::Topic(_) => has_period && !service.is_intact && service.from < shown_end,
        };
        if services(&self.replica).iter().any(is_waiting) {
            return false;
        }
        let groups: Vec<(TopicId, String)> = {
            let state = self.replica.state.read();
            let groups_of = |topic| state.groups.of_topic(topic).map(move |(name, _)| (topic, name.clone()));
            state.topics.iter().flat_map(|topic| groups_of(topic.id)).collect()
        };
        !groups.iter().any(|(topic, group)| self.has_backlog(*topic, group))
    }

    /// Counts from the last record, because the time of the seal is not stored.
    fn is_within_unread_period(&self) -> bool {
        let wal = self.database().options.wal;
        let last_ns = self.replica.state.read().received_ns();
        let is_running =
            |(period_s, now_ns): (i64, i64)| now_ns.saturating_sub(last_ns) / 1_000_000_000 < period_s;
        wal.unread_period_s != 0
            && wal.unread_retention_s().zip(self.replica.clock.expiry_now_ns()).is_none_or(is_running)
    }

    /// Whether a group may still receive a message from this vnode, starting at its committed offset, or else its start
    /// position, or else the first retained record. Always true before the seal. Reads at most 8 MiB of WAL, and is
    /// true if that does not settle it; the next call continues there.
    #[must_use]
    pub fn has_backlog(&self, topic: TopicId, group: &str) -> bool {
        self.refresh_tracker();
        subscribe::has_backlog(&self.replica, &self.topics, &self.tracker, &(topic, group.to_owned()))
    }

    /// Whether the topic may show a retained record. True if a short search does not settle it; the next call continues there.
    #[must_use]
    pub fn shows_records(&self, topic: TopicId) -> bool {
        self.refresh_tracker();
        self.unread_search().shows_any(topic, self.shown_end())
    }
}
