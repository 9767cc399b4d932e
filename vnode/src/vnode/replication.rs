//! The methods of a [`Vnode`] that concern its Raft group: leadership, membership and snapshots.

use std::path::Path;
use std::sync::Arc;

use futures::future::BoxFuture;
use model::{DnodeId, Error, Result};
use tokio::sync::watch;

use super::Vnode;
use crate::blocking::uncancellable;
use crate::checkpoint::ExportedCheckpoint;

impl Vnode {
    /// This replica's role, term, leader and members.
    #[must_use]
    pub fn status(&self) -> watch::Receiver<raft::Status> {
        self.replica.group.status()
    }

    /// The term in which this replica leads and accepts requests.
    ///
    /// # Errors
    /// [`Code::NotLeader`](model::Code::NotLeader).
    pub fn serving_term(&self) -> Result<u64> {
        self.replica.proposer.serving_term()
    }

    /// Waits until lookups and scans of this replica reflect every change that was acknowledged before the call.
    ///
    /// # Errors
    /// [`Code::NotLeader`](model::Code::NotLeader).
    #[inline(never)]
    pub fn read_barrier(&self) -> BoxFuture<'_, Result<()>> {
        Box::pin(self.replica.proposer.read_barrier())
    }

    /// Changes the replicas of the vgroup.
    ///
    /// # Errors
    /// See [`raft::Group::set_members`].
    #[inline(never)]
    pub fn set_members<'a>(
        &'a self,
        voters: &'a [DnodeId],
        learners: &'a [DnodeId],
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let stays = learners.is_empty() && self.status().borrow().voters == voters;
            self.replica.served.set_growing(self.replica.group.is_alone() && !stays).await?;
            self.replica.group.set_members(voters, learners).await?;
            self.replica.maintain_served_rows().await;
            Ok(())
        })
    }

    /// Hands leadership to `to`, or to the best reachable voter.
    ///
    /// # Errors
    /// See [`raft::Group::transfer_leader`].
    #[inline(never)]
    pub fn transfer_leader(&self, to: Option<DnodeId>) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move { self.replica.group.transfer_leader(to).await })
    }

    /// See [`raft::Group::has_quorum_with_space`].
    #[must_use]
    pub fn has_quorum_with_space(&self, has_space: bool) -> bool {
        self.replica.group.has_quorum_with_space(has_space)
    }

    /// Replaces the contents of `into` by a snapshot: a directory that another replica can open. Set `lost_state` if
    /// that replica was wiped or damaged, so that the snapshot has everything that it may have acknowledged.
    ///
    /// # Errors
    /// [`Code::NotLeader`](model::Code::NotLeader); I/O errors; this replica's [`damage`](Self::damage), which must not
    /// spread.
    #[inline(never)]
    pub fn export<'a>(&'a self, into: &'a Path, lost_state: bool) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            // A new leader may be unable to commit, and so to serve, until a follower has this snapshot.
            if self.status().borrow().role != raft::Role::Leader {
                self.serving_term()?;
            }
            if let Some(damage) = self.damage() {
                return Err(damage);
            }
            if lost_state {
                self.replica.group.export_barrier().await?;
            }
            let (checkpoints, replica) = (Arc::clone(&self.checkpoints), Arc::clone(&self.replica));
            let into = into.to_owned();
            uncancellable(async move {
                checkpoints.export(&replica, &into).await?;
                match replica.power_loss {
                    Some(loss) => loss.store(&replica.disk, &into).await,
                    None => Ok(()),
                }
            })
            .await
        })
    }

    /// Like [`export`](Self::export), with everything that was acknowledged before the call. It closes the WAL's open
    /// segment first, so that the snapshot consists almost wholly of hard links.
    ///
    /// # Errors
    /// As [`export`](Self::export).
    #[inline(never)]
    pub fn export_for_backup<'a>(&'a self, into: &'a Path) -> BoxFuture<'a, Result<ExportedCheckpoint>> {
        Box::pin(async move {
            self.read_barrier().await?;
            self.export_applied_for_backup(into).await
        })
    }

    /// Like [`export_for_backup`](Self::export_for_backup), with what this replica has applied. It need not lead.
    ///
    /// # Errors
    /// I/O errors, and damage that keeps some data from being read.
    #[inline(never)]
    pub fn export_applied_for_backup<'a>(
        &'a self,
        into: &'a Path,
    ) -> BoxFuture<'a, Result<ExportedCheckpoint>> {
        Box::pin(async move {
            if let Some(damage) = self.unreadable() {
                return Err(damage);
            }
            let (checkpoints, replica) = (Arc::clone(&self.checkpoints), Arc::clone(&self.replica));
            let into = into.to_owned();
            uncancellable(async move { checkpoints.export_for_backup(&replica, &into).await }).await
        })
    }

    /// Corruption found so far in the WAL, a data file or an applied record. Only a snapshot from another replica or a
    /// backup repairs it. A damaged checkpoint is not reported, because it is rewritten from memory.
    #[must_use]
    pub fn damage(&self) -> Option<Error> {
        self.unreadable().or_else(|| self.segment_damage(|_| true))
    }

    /// The damage that keeps some data from being read.
    fn unreadable(&self) -> Option<Error> {
        let stored = {
            let state = self.replica.state.read();
            state.fault().cloned().or_else(|| state.store.damage())
        };
        let of_raft = || self.replica.group.failure().filter(|error| error.code() == model::Code::Damaged);
        stored.or_else(|| self.log_damage()).or_else(of_raft)
    }
}
