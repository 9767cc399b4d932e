//! Verifies the replicas that stay, before a move or a split deletes another one.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use model::{Code, DnodeId, Error, Result, VgroupId};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tokio::time::{Instant, timeout};
use vnode::Vnode;

/// How long one request waits for the scrub.
const WAIT_MAX: Duration = Duration::from_secs(2);
/// A run that no request has used for this long is forgotten. A pending change asks more often, and a later change needs
/// its own scrub.
const UNUSED_MAX: Duration = Duration::from_secs(30);

/// What is known of one replica.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Verdict {
    Running,
    Whole,
    Damaged(String),
}

/// What a verification does if the cold store cannot confirm the objects.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum StoreOutage {
    /// It fails, and the change waits.
    Wait,
    /// It goes by the local files and the losses that are known. This is for changes that give up only offline replicas:
    /// meanwhile the vgroup lacks a replica or, during a split, takes no writes.
    Proceed,
}

impl StoreOutage {
    /// For the move from `replicas` to `target`.
    pub fn of_move(replicas: &[DnodeId], target: &[DnodeId], is_online: impl Fn(DnodeId) -> bool) -> Self {
        let deletes_online = replicas.iter().any(|dnode| !target.contains(dnode) && is_online(*dnode));
        if deletes_online { Self::Wait } else { Self::Proceed }
    }

    fn tolerates(self, error: &Error) -> bool {
        self == Self::Proceed
            && matches!(error.code(), Code::ColdStoreUnavailable | Code::TieringNotConfigured)
    }
}

/// The scrubs that changes of replicas have started on this node.
#[derive(Debug, Default)]
pub(super) struct Verifications(Mutex<BTreeMap<VgroupId, Run>>);

#[derive(Debug)]
struct Run {
    /// The replicas after the change.
    target: Vec<DnodeId>,
    outage: StoreOutage,
    /// The replica that is scrubbed. A rebuilt replica is a new `Vnode`, and needs a new run.
    vnode: Weak<Vnode>,
    used: Instant,
    outcome: watch::Receiver<Option<Result<()>>>,
}

impl Verifications {
    /// Whether `vnode` has been scrubbed for the change to `target`. The first call starts that.
    pub async fn has_scrubbed(
        &self,
        vnode: &Arc<Vnode>,
        target: &[DnodeId],
        outage: StoreOutage,
    ) -> Result<bool> {
        let mut outcome = self.start(vnode, target, outage);
        let ended = async { outcome.wait_for(Option::is_some).await.ok().and_then(|ended| ended.clone()) };
        let Ok(ended) = timeout(WAIT_MAX, ended).await else { return Ok(false) };
        let scrubbed = ended.unwrap_or_else(|| Err(Error::internal("the scrub ended without a result")));
        scrubbed.map(|()| true).inspect_err(|_| self.forget(vnode.vgroup()))
    }

    pub fn forget(&self, vgroup: VgroupId) {
        self.0.lock().remove(&vgroup);
    }

    fn start(
        &self,
        vnode: &Arc<Vnode>,
        target: &[DnodeId],
        outage: StoreOutage,
    ) -> watch::Receiver<Option<Result<()>>> {
        let (mut runs, weak) = (self.0.lock(), Arc::downgrade(vnode));
        runs.retain(|_, run| run.used.elapsed() < UNUSED_MAX);
        let known = runs.get_mut(&vnode.vgroup());
        if let Some(run) =
            known.filter(|run| run.target == target && run.outage == outage && run.vnode.ptr_eq(&weak))
        {
            run.used = Instant::now();
            return run.outcome.clone();
        }
        let (sender, outcome) = watch::channel(None);
        let run = Run {
            target: target.to_vec(),
            outage,
            vnode: weak,
            used: Instant::now(),
            outcome: outcome.clone(),
        };
        runs.insert(vnode.vgroup(), run);
        let vnode = Arc::clone(vnode);
        // The scrub outlasts the request, and ends with the vnode or when its run is forgotten.
        tokio::spawn(async move {
            let scrubbing = async {
                vnode.scrub_now().await?;
                match vnode.check_objects(false).await {
                    Err(error) if outage.tolerates(&error) => Ok(()),
                    checked => checked,
                }
            };
            tokio::select! {
                biased;
                () = sender.closed() => {}
                scrubbed = scrubbing => drop(sender.send_replace(Some(scrubbed))),
            }
        });
        outcome
    }
}

/// Fails with the reason to wait, unless every one of these replicas is whole.
pub(super) fn require_whole(verdicts: &[(DnodeId, Verdict)]) -> Result<()> {
    let damage = verdicts.iter().find_map(|(dnode, verdict)| match verdict {
        Verdict::Damaged(damage) => {
            Some(format!("waiting for the repair of the replica on dnode {dnode}: {damage}"))
        }
        Verdict::Running | Verdict::Whole => None,
    });
    let running = verdicts.iter().find(|(_, verdict)| *verdict == Verdict::Running);
    let reason =
        damage.or_else(|| running.map(|(dnode, _)| format!("verifying the replica on dnode {dnode}")));
    reason.map_or(Ok(()), |reason| Err(Error::text(Code::Conflict, reason)))
}

/// Whether one of these replicas is whole. Fails with the reason to wait if all are damaged.
pub(super) fn has_whole(verdicts: &[(DnodeId, Verdict)]) -> Result<bool> {
    let has = |wanted: Verdict| verdicts.iter().any(|(_, verdict)| *verdict == wanted);
    if has(Verdict::Whole) {
        return Ok(true);
    }
    if has(Verdict::Running) { Ok(false) } else { require_whole(verdicts).map(|()| true) }
}

/// The replicas that `leader` must find whole before it moves a vgroup from `replicas` to `target`.
///
/// Only a leader that stays can finish a move, so at least one remaining replica is always verified. A new replica comes
/// from a snapshot that was verified when it was sent.
pub(super) fn to_verify(
    leader: DnodeId,
    replicas: &[DnodeId],
    target: &[DnodeId],
    is_online: impl Fn(DnodeId) -> bool,
) -> Vec<DnodeId> {
    let (staying, leaving): (Vec<DnodeId>, Vec<DnodeId>) =
        replicas.iter().copied().partition(|dnode| target.contains(dnode));
    if leaving.is_empty() {
        return Vec::new();
    }
    // A damaged replica is rebuilt only while all others are online, so it cannot wait for one that is being dropped as dead.
    let awaits_followers = leaving.iter().all(|dnode| is_online(*dnode));
    let followers =
        staying.into_iter().filter(|dnode| *dnode != leader && awaits_followers && is_online(*dnode));
    target.contains(&leader).then_some(leader).into_iter().chain(followers).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_move_that_deletes_a_replica_verifies_those_that_stay() {
        let check = |leader, replicas: &[u32], target: &[u32], offline| {
            let ids = |ids: &[u32]| Vec::from_iter(ids.iter().copied().map(DnodeId));
            let found = to_verify(DnodeId(leader), &ids(replicas), &ids(target), |dnode| dnode.0 != offline);
            Vec::from_iter(found.into_iter().map(|dnode| dnode.0))
        };
        assert_eq!(check(1, &[1, 2, 3], &[1], 0), [1]);
        assert_eq!(check(2, &[1, 2, 3], &[1], 0), [1]);
        assert_eq!(check(1, &[1, 2, 3], &[1, 2, 4], 0), [1, 2]);
        assert_eq!(check(1, &[1, 2, 3], &[1, 2, 4], 2), [1]);
        assert_eq!(check(1, &[1, 2, 3], &[1, 2, 4], 3), [1]);
        assert_eq!(check(2, &[1], &[2], 0), [2]);
        assert!(check(1, &[1], &[1, 2, 3], 0).is_empty());
    }

    #[test]
    fn only_a_move_that_deletes_an_online_replica_waits_for_the_cold_store() {
        let replicas = [1, 2, 3].map(DnodeId);
        let outage = |target: &[DnodeId]| StoreOutage::of_move(&replicas, target, |dnode| dnode.0 != 3);
        let unavailable = Error::of(Code::ColdStoreUnavailable);
        assert!(outage(&[1, 2, 4].map(DnodeId)).tolerates(&unavailable));
        assert!(!outage(&[1, 2, 4].map(DnodeId)).tolerates(&Error::of(Code::Io)));
        assert!(!outage(&[1, 3, 4].map(DnodeId)).tolerates(&unavailable));
        assert!(!outage(&[DnodeId(1)]).tolerates(&unavailable));
    }

    #[test]
    fn a_split_needs_one_whole_replica_and_waits_for_no_other() {
        let check = |verdict: Verdict, other: Verdict| {
            has_whole(&[(DnodeId(1), verdict), (DnodeId(2), other)]).map_err(|error| error.code())
        };
        let damaged = || Verdict::Damaged("a bit".into());
        assert_eq!(check(Verdict::Running, Verdict::Whole), Ok(true));
        assert_eq!(check(damaged(), Verdict::Whole), Ok(true));
        assert_eq!(check(damaged(), Verdict::Running), Ok(false));
        assert_eq!(check(damaged(), damaged()), Err(Code::Conflict));
    }

    #[test]
    fn damage_is_named_before_a_running_scrub() {
        let reason = |verdicts: [Verdict; 2]| {
            let verdicts = Vec::from_iter([1, 2].map(DnodeId).into_iter().zip(verdicts));
            require_whole(&verdicts).map_err(|error| error.message().to_owned())
        };
        assert_eq!(reason([Verdict::Whole, Verdict::Whole]), Ok(()));
        assert_eq!(
            reason([Verdict::Whole, Verdict::Running]).unwrap_err(),
            "verifying the replica on dnode 2"
        );
        let damaged = reason([Verdict::Running, Verdict::Damaged("a bit".into())]);
        assert_eq!(damaged.unwrap_err(), "waiting for the repair of the replica on dnode 2: a bit");
    }
}
