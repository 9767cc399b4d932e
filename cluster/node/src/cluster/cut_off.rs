//! Keeps a node that is cut off from acknowledging changes to a vgroup that was dropped.
//!
//! A node takes changes for [`WRITE_LEASE`] after it has heard from the mnode's leader, or from half of the dnodes, and
//! has the metadata that they had. A statement that drops vgroups tells every node that it reaches. If it misses their
//! replicas, it waits for that time. Those then have heard of the drop, or have lost their lease.

use std::time::Duration;

use futures::future::BoxFuture;
use mnode::{ClusterChange, Metadata};
use model::{Code, DnodeId, Error, Result};
use routing::MetadataChange;
use tokio::time::{Instant, sleep};

use super::links::LEASE;
use super::peers::Peers;
use crate::local::write_lease::WriteLease;

/// As long as a leader serves without a majority.
const WRITE_LEASE: Duration = Duration::from_secs(3);
const INTERVAL: Duration = Duration::from_millis(100);

/// Never returns.
pub(super) fn renew_write_lease<'a>(peers: &'a Peers, lease: &'a WriteLease) -> BoxFuture<'a, ()> {
    Box::pin(async move {
        let (mut pending, mut was_held) = (None, true);
        let started = Instant::now();
        loop {
            // In this order, `newest` includes what the answers have reported.
            let answered_at =
                group_heard_at(Vec::from_iter(peers.links.all().values().map(|link| link.answered_at())));
            let freshness = *peers.links.freshness.borrow();
            let confirmed_at = freshness.confirmed_until.and_then(|until| until.checked_sub(LEASE));
            // A contact is kept until its version arrives, because a stream of changes always has a newer one.
            let (version, heard_at) =
                pending.take().unwrap_or((freshness.newest, answered_at.max(confirmed_at)));
            if peers.metadata().version() < version {
                pending = Some((version, heard_at));
            } else if let Some(heard_at) = heard_at {
                lease.extend(heard_at + WRITE_LEASE);
            }
            let is_held = lease.is_held() || started.elapsed() < WRITE_LEASE;
            match (std::mem::replace(&mut was_held, is_held), is_held) {
                (true, false) => tracing::warn!("this node is cut off from the metadata, refusing writes"),
                (false, true) => tracing::info!("this node takes writes again"),
                _ => {}
            }
            sleep(INTERVAL).await;
        }
    })
}

/// The fewest of `dnodes` that take writes without the mnode's leader. One that has lost all its peers never does.
const fn group_min(dnodes: usize) -> usize {
    if dnodes == 2 { 2 } else { dnodes.div_ceil(2) }
}

/// When this node last was in such a group, by the time at which each peer answered.
fn group_heard_at(mut answers: Vec<Option<Instant>>) -> Option<Instant> {
    answers.push(Some(Instant::now()));
    answers.sort_unstable();
    *answers.get(answers.len() - group_min(answers.len()))?
}

/// What a statement drops.
#[derive(Debug)]
pub(super) enum Dropped {
    /// The voters of each vgroup. One that is being moved has two sets.
    Vgroups(Vec<Vec<DnodeId>>),
    /// A database that is gone already. An earlier attempt may have dropped it a moment ago.
    Unknown,
    /// A dnode with its only replicas. It is no longer among the nodes that are told.
    Dnode,
}

impl Dropped {
    /// Call it before the statement runs.
    pub fn by(change: &MetadataChange, metadata: &Metadata) -> Option<Self> {
        let name = match change {
            MetadataChange::DropDatabase { name, .. } => name,
            MetadataChange::Cluster(ClusterChange::DropDnode { allow_data_loss: true, .. }) => {
                return Some(Self::Dnode);
            }
            _ => return None,
        };
        let mut voters = Vec::new();
        for (_, placement) in metadata.placements().filter(|(_, placement)| placement.database.name == *name)
        {
            voters.push(placement.replicas.clone());
            voters.extend(placement.target.clone());
        }
        Some(if voters.is_empty() { Self::Unknown } else { Self::Vgroups(voters) })
    }

    /// Waits until the `missed` ones of the cluster's `dnodes` take no more changes for it.
    ///
    /// # Errors
    /// [`Code::DnodeOffline`] if they are enough to renew each other's leases.
    pub async fn await_leases(self, missed: &[DnodeId], dnodes: usize) -> Result<()> {
        let could_commit =
            |voters: &[DnodeId]| 2 * voters.iter().filter(|id| missed.contains(id)).count() >= voters.len();
        match self {
            Self::Unknown if missed.is_empty() => {}
            Self::Vgroups(vgroups) if !vgroups.iter().any(|voters| could_commit(voters)) => {}
            Self::Vgroups(_) if missed.len() >= group_min(dnodes) => {
                let names = Vec::from_iter(missed.iter().map(ToString::to_string)).join(",");
                let detail = format!(
                    "the database is dropped, but half of the cluster does not know it: dnodes={names}"
                );
                return Err(Error::with(Code::DnodeOffline, detail).hint(
                    "if those dnodes are running, they take writes for it until you reconnect or stop them",
                ));
            }
            _ => sleep(WRITE_LEASE).await,
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ids(ids: &[u32]) -> Vec<DnodeId> {
        ids.iter().copied().map(DnodeId).collect()
    }

    #[tokio::test(start_paused = true)]
    async fn a_lease_needs_half_of_the_dnodes_and_one_peer() {
        let heard = Instant::now();
        sleep(INTERVAL).await;
        assert_eq!(group_heard_at(Vec::new()), Some(Instant::now()));
        for (dnodes, needed) in [(2, 1), (3, 1), (4, 1), (5, 2), (6, 2), (7, 3)] {
            let with =
                |peers: usize| group_heard_at((1..dnodes).map(|n| (n <= peers).then_some(heard)).collect());
            assert_eq!((with(needed - 1), with(needed)), (None, Some(heard)), "{dnodes} dnodes");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_drop_waits_only_for_nodes_that_could_still_commit() {
        let on = |voters: &[u32]| Dropped::Vgroups(vec![ids(voters)]);
        for (dropped, missed, dnodes, expected) in [
            (on(&[1, 2, 3]), ids(&[3]), 3, Ok(false)),
            (on(&[1]), ids(&[3]), 3, Ok(false)),
            (on(&[3]), ids(&[3]), 3, Ok(true)),
            (on(&[2]), ids(&[2]), 2, Ok(true)),
            (on(&[1, 4, 5]), ids(&[4, 5]), 5, Ok(true)),
            (on(&[4]), ids(&[3, 4]), 4, Err(Code::DnodeOffline)),
            (Dropped::Unknown, ids(&[]), 3, Ok(false)),
            (Dropped::Unknown, ids(&[3]), 3, Ok(true)),
            (Dropped::Dnode, ids(&[]), 2, Ok(true)),
        ] {
            let (case, start) = (format!("{dropped:?} {missed:?}"), Instant::now());
            let outcome = dropped.await_leases(&missed, dnodes).await.map_err(|error| error.code());
            assert_eq!(outcome.map(|()| start.elapsed() >= WRITE_LEASE), expected, "{case}");
        }
    }
}
