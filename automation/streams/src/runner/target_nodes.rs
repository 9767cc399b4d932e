//! Notices that a target may have lost results before its fsync.
//!
//! A vgroup with one replica acknowledges a write before it is durable. If its node loses power and restarts, the next
//! fsync succeeds without that write. Several replicas acknowledge only what a majority has synced, and the stream's own
//! node cannot restart without the stream.

use std::collections::{BTreeMap, BTreeSet};

use engine::Engine;
use futures::future::try_join_all;
use model::stream::Stream;
use model::{Code, DnodeId, Error, Result};

/// The start time of each other node that has the only replica of a target's vgroup.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct TargetNodes(BTreeMap<DnodeId, i64>);

impl TargetNodes {
    /// Call it before the stream reads or writes its target.
    pub(super) async fn ask(engine: &Engine, stream: &Stream) -> Result<Self> {
        let (dnodes, cluster) = (unreplicated_elsewhere(engine, stream)?, engine.cluster());
        let ask = |dnode| async move { Ok::<_, Error>((dnode, cluster.started_ns_of(dnode).await?)) };
        let starts = Vec::from_iter(dnodes.into_iter().map(ask));
        Ok(Self(try_join_all(starts).await?.into_iter().collect()))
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

fn unreplicated_elsewhere(engine: &Engine, stream: &Stream) -> Result<BTreeSet<DnodeId>> {
    let metadata = engine.metadata();
    let layout = &metadata.catalog().database(&stream.target_database)?.info;
    let placements = layout.vgroups.iter().filter_map(|vgroup| metadata.placement(*vgroup));
    // The option and the replicas differ while ALTER DATABASE adds or removes some.
    let single = placements.filter(|placement| layout.options.replica == 1 || placement.replicas.len() == 1);
    let dnodes = single.filter_map(|placement| placement.replicas.first().copied());
    Ok(dnodes.filter(|dnode| *dnode != engine.cluster().id()).collect())
}
