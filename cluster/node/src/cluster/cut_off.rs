//! Keeps a node that is cut off from acknowledging changes to a vgroup that was dropped.
//!
//! A node takes changes for [`WRITE_LEASE`] after it has heard from the mnode's leader, or from half of the dnodes, and
//! has the metadata that they had. A statement that drops vgroups tells every node that it reaches. If it misses their
//! replicas, it waits for that time. Those then have heard of the drop, or have lost their lease. If they are
//! half of the dnodes that they know of, their lease never ends, so DROP DATABASE is refused.
//!
//! Dead dnodes look the same, so the operator can overrule this with DROP DNODE. Nothing can then end the leases of a half
//! that is still running.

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
                quorum_heard_at(Vec::from_iter(peers.links.all().values().map(|link| link.answered_at())));
            let freshness = *peers.links.freshness.borrow();
            let confirmed_at = freshness.confirmed_until.and_then(|until| until.checked_sub(LEASE));
            // A contact stays pending until this node has the metadata version that it reported. Under constant changes,
            // the latest contact would always be ahead, and the lease would never be renewed.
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

/// The fewest of `dnodes` that take writes without the mnode's leader. One of two does, so that the other can restart.
const fn lease_quorum(dnodes: usize) -> usize {
    dnodes.div_ceil(2)
}

/// When this node last heard from a [`lease_quorum`] that includes itself. `answers` has the time of each peer's last
/// answer.
fn quorum_heard_at(mut answers: Vec<Option<Instant>>) -> Option<Instant> {
    answers.push(Some(Instant::now()));
    answers.sort_unstable();
    *answers.get(answers.len() - lease_quorum(answers.len()))?
}

/// The dnodes that have not confirmed this node's metadata.
#[derive(Debug)]
pub(super) struct Missed {
    all: Vec<DnodeId>,
    /// Those that answer nothing. The others know that they are behind, and do not renew their leases.
    silent: Vec<DnodeId>,
    /// How many dnodes have joined since the last answer of a silent one.
    joined_since: usize,
}

/// `silences` and `ages` count from a link's last answer and from its creation. A node creates its links together when it starts.
fn joined_since(silences: impl Iterator<Item = Duration>, ages: impl Iterator<Item = Duration>) -> usize {
    silences.min().map_or(0, |silence| ages.filter(|age| *age + INTERVAL < silence).count())
}

impl Missed {
    pub async fn by_publishing(peers: &Peers) -> Self {
        let start = Some(Instant::now());
        let all = peers.publish_metadata().await;
        let has_answered = |id: DnodeId| peers.links.link(id).is_ok_and(|link| link.answered_at() > start);
        let silent = Vec::from_iter(all.iter().copied().filter(|id| !has_answered(*id)));
        let links = peers.links.all();
        let silences = silent.iter().filter_map(|id| links.get(id)).map(|link| link.silence());
        let joined_since = joined_since(silences, links.values().map(|link| link.age()));
        Self { all, silent, joined_since }
    }

    pub const fn is_empty(&self) -> bool {
        self.all.is_empty()
    }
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
    pub fn by(change: &MetadataChange, user: &str, metadata: &Metadata) -> Option<Self> {
        let name = match change {
            MetadataChange::DropDatabase { name, .. } => name,
            MetadataChange::Cluster(
                ClusterChange::DropDnode { allow_data_loss: true, .. } | ClusterChange::DropVgroup(_),
            ) => {
                return Some(Self::Dnode);
            }
            _ => return None,
        };
        if metadata.privileges(user).database(name).is_err() {
            return Some(Self::Unknown);
        }
        let mut voters = Vec::new();
        for (_, placement) in metadata.placements().filter(|(_, placement)| placement.database.name == *name)
        {
            voters.push(placement.replicas.clone());
            voters.extend(placement.target.clone());
        }
        Some(Self::Vgroups(voters))
    }

    /// Call it before the statement runs.
    ///
    /// # Errors
    /// [`Code::DnodeOffline`] if unreachable dnodes could take writes for the database without end.
    pub async fn admit(&self, peers: &Peers, dnodes: usize) -> Result<()> {
        if !matches!(self, Self::Vgroups(_)) {
            return Ok(());
        }
        self.require_leases_end(&Missed::by_publishing(peers).await, dnodes, "the database was not dropped")
    }

    /// Waits until the `missed` ones of the cluster's `dnodes` take no more changes for it.
    ///
    /// # Errors
    /// As [`Self::admit`], if they have become unreachable since then.
    pub async fn await_leases(&self, missed: &Missed, dnodes: usize) -> Result<()> {
        self.require_leases_end(missed, dnodes, "the database is dropped")?;
        let must_wait = match self {
            Self::Vgroups(_) => self.can_commit_on(&missed.all),
            Self::Unknown => !missed.all.is_empty(),
            Self::Dnode => true,
        };
        if must_wait {
            sleep(WRITE_LEASE).await;
        }
        Ok(())
    }

    fn require_leases_end(&self, missed: &Missed, dnodes: usize, outcome: &str) -> Result<()> {
        let Missed { silent, joined_since, .. } = missed;
        if silent.len() < lease_quorum(dnodes.saturating_sub(*joined_since)) || !self.can_commit_on(silent) {
            return Ok(());
        }
        let names = Vec::from_iter(silent.iter().map(ToString::to_string)).join(",");
        let detail = format!("{outcome}; unreachable dnodes may still take writes for it: dnodes={names}");
        Err(Error::with(Code::DnodeOffline, detail).hint(
            "start or reconnect them; or make sure that their processes are stopped for good, and remove them with DROP \
             DNODE",
        ))
    }

    fn can_commit_on(&self, dnodes: &[DnodeId]) -> bool {
        let Self::Vgroups(vgroups) = self else { return false };
        vgroups
            .iter()
            .any(|voters| 2 * voters.iter().filter(|id| dnodes.contains(id)).count() >= voters.len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ids(ids: &[u32]) -> Vec<DnodeId> {
        ids.iter().copied().map(DnodeId).collect()
    }

    #[tokio::test(start_paused = true)]
    async fn a_lease_needs_half_of_the_dnodes() {
        let heard = Instant::now();
        sleep(INTERVAL).await;
        for answers in [Vec::new(), vec![None], vec![Some(heard)]] {
            assert_eq!(quorum_heard_at(answers), Some(Instant::now()), "one or two dnodes need no peer");
        }
        for (dnodes, needed) in [(3, 1), (4, 1), (5, 2), (6, 2), (7, 3)] {
            let with =
                |peers: usize| quorum_heard_at((1..dnodes).map(|n| (n <= peers).then_some(heard)).collect());
            assert_eq!((with(needed - 1), with(needed)), (None, Some(heard)), "{dnodes} dnodes");
        }
    }

    #[test]
    fn a_join_counts_if_no_silent_dnode_can_know_of_it() {
        let count = |silences_s: &[u64]| {
            let ages = [100, 100, 20].map(Duration::from_secs);
            joined_since(silences_s.iter().copied().map(Duration::from_secs), ages.into_iter())
        };
        assert_eq!([count(&[]), count(&[50]), count(&[100]), count(&[50, 10])], [0, 1, 1, 0]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_drop_waits_only_for_nodes_that_could_still_commit() {
        let on = |voters: &[u32]| Dropped::Vgroups(vec![ids(voters)]);
        let silent = |dnodes: &[u32]| Missed { all: ids(dnodes), silent: ids(dnodes), joined_since: 0 };
        for (dropped, missed, dnodes, expected) in [
            (on(&[1, 2, 3]), silent(&[3]), 3, Ok(false)),
            (on(&[1]), silent(&[3]), 3, Ok(false)),
            (on(&[3]), silent(&[3]), 3, Ok(true)),
            (on(&[1]), silent(&[2]), 2, Ok(false)),
            (on(&[2]), silent(&[2]), 2, Err(Code::DnodeOffline)),
            (on(&[2]), Missed { silent: Vec::new(), ..silent(&[2]) }, 2, Ok(true)),
            (on(&[2]), Missed { joined_since: 1, ..silent(&[2]) }, 3, Err(Code::DnodeOffline)),
            (on(&[1, 4, 5]), silent(&[4, 5]), 5, Ok(true)),
            (on(&[4]), silent(&[3, 4]), 4, Err(Code::DnodeOffline)),
            (Dropped::Unknown, silent(&[]), 3, Ok(false)),
            (Dropped::Unknown, silent(&[3]), 3, Ok(true)),
            (Dropped::Dnode, silent(&[]), 2, Ok(true)),
        ] {
            let start = Instant::now();
            let outcome = dropped.await_leases(&missed, dnodes).await.map_err(|error| error.code());
            assert_eq!(outcome.map(|()| start.elapsed() >= WRITE_LEASE), expected, "{dropped:?} {missed:?}");
        }
    }
}
