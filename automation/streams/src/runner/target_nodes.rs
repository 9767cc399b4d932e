//! Notices that a target may have lost results before its fsync.
//!
//! A vgroup with one replica acknowledges a write before it is durable. If its node loses power and restarts, the next
//! fsync succeeds without that write. Several replicas acknowledge only what a majority has synced, and the stream's own
//! node cannot restart without the stream.

use std::collections::BTreeMap;

use engine::Engine;
use futures::future::try_join_all;
use model::cold::ColdCollect as _;
use model::stream::Stream;
use model::{Code, DnodeId, Error, Result};

/// The start time of each other node that may have the only voting replica of a target's vgroup, if it has answered.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct TargetNodes(BTreeMap<DnodeId, Option<i64>>);

impl TargetNodes {
    /// Call it before the stream reads or writes its target.
    pub(super) async fn ask(engine: &Engine, stream: &Stream) -> Result<Self> {
        let (dnodes, cluster) = (unreplicated_elsewhere(engine, stream)?, engine.cluster());
        let ask = |(dnode, must_answer): (DnodeId, bool)| async move {
            match cluster.started_ns_of(dnode).await {
                Err(error) if must_answer => Err(error),
                started_ns => Ok((dnode, started_ns.ok())),
            }
        };
        let starts = Vec::from_iter(dnodes.into_iter().map(ask));
        Ok(Self(try_join_all(starts).await?.into_iter().cold_collect()))
    }

    /// Call it after an fsync of the target.
    ///
    /// # Errors
    /// [`Code::OutcomeUnknown`] if the stream must repeat the work since its checkpoint.
    pub(super) async fn check_unchanged(&self, engine: &Engine, stream: &Stream) -> Result<()> {
        if Self::ask(engine, stream).await? == *self {
            return Ok(());
        }
        let error = Error::text(Code::OutcomeUnknown, "a node of the target has restarted or changed");
        Err(error.hint("the stream repeats the work since its checkpoint"))
    }
}

/// The other nodes to ask, and whether each must answer. One that a move adds or removes may be offline.
fn unreplicated_elsewhere(engine: &Engine, stream: &Stream) -> Result<BTreeMap<DnodeId, bool>> {
    let metadata = engine.metadata();
    let layout = &metadata.catalog().database(&stream.target_database)?.info;
    let mut dnodes = BTreeMap::<DnodeId, bool>::new();
    for placement in layout.vgroups.iter().filter_map(|vgroup| metadata.placement(*vgroup)) {
        let target = placement.target.as_deref().unwrap_or_default();
        for dnode in possible_sole_voters(layout.options.replica, &placement.replicas, target) {
            *dnodes.entry(dnode).or_default() |= placement.replicas == [dnode];
        }
    }
    dnodes.remove(&engine.cluster().id());
    Ok(dnodes)
}

/// `replicas` lags behind the option `REPLICA` and behind the votes, while a move takes the vgroup to `target`.
fn possible_sole_voters(option: u8, replicas: &[DnodeId], target: &[DnodeId]) -> Vec<DnodeId> {
    let is_replicated = option > 1 && replicas.len() >= usize::from(option);
    if is_replicated { Vec::new() } else { [replicas, target].concat() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_ends_of_a_move_can_be_the_only_voter() {
        let [a, b, c] = [1, 2, 3].map(DnodeId);
        assert_eq!(possible_sole_voters(1, &[a], &[]), [a]);
        assert_eq!(possible_sole_voters(1, &[a], &[b]), [a, b]);
        assert!(possible_sole_voters(1, &[a, b, c], &[c]).contains(&c));
        assert!(possible_sole_voters(3, &[a], &[a, b, c]).contains(&a));
        assert!(possible_sole_voters(3, &[a, b, c], &[]).is_empty());
    }
}
