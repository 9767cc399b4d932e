//! Decides whether this node's metadata is current, and whether the node can serve.

use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::future::BoxFuture;
use model::{Code, DnodeId, Error, Result, Version};
use routing::MNODE_GROUP;
use tokio::time::{Instant, sleep};

use super::links::LEASE;
use super::peers::Peers;

const INTERVAL: Duration = Duration::from_millis(100);
/// A node that lacks a peer's metadata for this long gives up its leaderships, because it refuses that peer's calls.
const LAG_MAX: Duration = Duration::from_secs(3);

/// Renews the lease of an mnode leader, and notices when this node stays behind. Never returns.
pub(super) fn watch_freshness(peers: &Peers) -> BoxFuture<'_, ()> {
    Box::pin(async move {
        let mut lag = Lag::default();
        loop {
            // In this order, `known` includes what the answers have reported.
            let confirmed_at = leadership_confirmed_at(peers);
            let known = *peers.links.freshness.borrow();
            let (own, newest) = (peers.metadata().version(), known.newest);
            let has_sessions = peers.mqtt_sessions.borrow().version() >= known.newest_mqtt_sessions;
            let lease_end = confirmed_at.filter(|_| own >= newest && has_sessions).map(|at| at + LEASE);
            *peers.links.leader_lease_end.lock() = lease_end;
            peers.links.refresh(Version::ZERO, lease_end);
            let is_behind = lag.update(own, newest, Instant::now()) >= LAG_MAX;
            if peers.is_behind.swap(is_behind, Ordering::Relaxed) != is_behind {
                match is_behind {
                    true => {
                        tracing::warn!(%own, %newest, "the metadata is out of date, handing over the vgroups")
                    }
                    false => tracing::info!(version = %own, "the metadata has caught up"),
                }
                peers.network.set_may_lead(!is_behind);
            }
            sleep(INTERVAL).await;
        }
    })
}

/// When a majority of the mnodes last confirmed this node's term, if it leads them. A mere answer is not enough: a leader
/// that was deposed during a pause gets those too.
fn leadership_confirmed_at(peers: &Peers) -> Option<Instant> {
    let mnode = peers.mnode.get().ok()?;
    let status = mnode.status().borrow().clone();
    // A new leader may not have applied its predecessor's last changes yet, and its cache follows a moment later.
    peers.links.note_leadership(status.serving_term?);
    let applied = mnode.watch_mqtt_sessions().borrow().version();
    peers.links.note_mqtt_sessions(applied);
    let term = status.term;
    let confirmed_at = |dnode: DnodeId| match dnode == peers.id() {
        true => Some(Instant::now()),
        false => peers.network.term_confirmed_at(dnode, MNODE_GROUP, term),
    };
    let mut times = Vec::from_iter(status.voters.into_iter().map(confirmed_at));
    times.sort_unstable();
    *times.get(times.len().saturating_sub(1) / 2)?
}

/// Fails unless the node can serve. Without an mnode leader it still can, if it is on the larger side of a partition.
pub(super) fn check_ready(peers: &Peers) -> Result<()> {
    if peers.is_behind.load(Ordering::Relaxed) {
        return Err(Error::text(Code::NotLeader, "the node's metadata is out of date")
            .hint("check its disk, and its links to the other nodes"));
    }
    let metadata = peers.metadata();
    let total = metadata.dnodes().count();
    let reachable = metadata.dnodes().filter(|dnode| peers.network.is_reachable(dnode.id)).count();
    if reachable * 2 > total || peers.links.freshness.borrow().is_confirmed() {
        return Ok(());
    }
    let text = format!("the node reaches no mnode leader and only {reachable} of {total} dnodes");
    let error = Error::text(Code::Unreachable, text).hint(Code::DnodeOffline.help());
    Err(peers.links.explain(error, &peers.links.peers()))
}

/// The oldest version that this node has heard of and still lacks, and when it heard of it.
#[derive(Debug, Default)]
struct Lag(Option<(Version, Instant)>);

impl Lag {
    /// How long that version has been missing. A node that keeps up with a stream of changes has almost no lag.
    fn update(&mut self, own: Version, newest: Version, now: Instant) -> Duration {
        self.0 = self.0.filter(|(wanted, _)| own < *wanted).or((own < newest).then_some((newest, now)));
        self.0.map_or(Duration::ZERO, |(_, since)| now - since)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_version_that_stays_missing_counts_as_lag() {
        let (mut lag, start) = (Lag::default(), Instant::now());
        let mut update = |own, newest, second| {
            lag.update(Version(own), Version(newest), start + Duration::from_secs(second)).as_secs()
        };
        assert_eq!([update(1, 2, 0), update(2, 3, 1), update(3, 4, 2)], [0, 0, 0]);
        assert_eq!([update(3, 5, 3), update(3, 9, 6)], [1, 4]);
        assert_eq!([update(9, 9, 7), update(9, 8, 20)], [0, 0]);
    }
}
