//! Requests to all vgroups of a stream's source or target.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use engine::Engine;
use futures::future::try_join_all;
use model::stream::Stream;
use model::{Code, Error, Feature, Result, Version, VgroupId};
use vnode::Fence;

use crate::source_keep::SourceKeep;

pub(crate) const fn fence_of(stream: &Stream) -> Fence {
    Fence::of_stream(stream.id.0, stream.epoch)
}

/// After this, no write or delete of an epoch below `stream.epoch` reaches the target.
pub(crate) async fn fence_stream(engine: &Engine, stream: &Stream) -> Result<()> {
    let unless_fenced = |error: Error| if error.code() == Code::StreamFenced { Ok(()) } else { Err(error) };
    match fence_vgroups(engine, stream, &stream.target_database, unless_fenced).await {
        Err(_) if engine.cache().catalog().database(&stream.target_database).is_err() => Ok(()),
        fenced => fenced,
    }
}

/// Like [`fence_stream`], but fails if the target has a higher epoch. It also makes the results durable.
pub(crate) async fn fence_target(engine: &Engine, stream: &Stream) -> Result<()> {
    fence_database(engine, stream, &stream.target_database).await
}

/// The same for another database that the stream writes.
pub(crate) async fn fence_database(engine: &Engine, stream: &Stream, database: &str) -> Result<()> {
    fence_vgroups(engine, stream, database, Err).await
}

async fn fence_vgroups(
    engine: &Engine,
    stream: &Stream,
    database: &str,
    on_error: fn(Error) -> Result<()>,
) -> Result<()> {
    let fence = fence_of(stream);
    let mut layout = Arc::clone(&engine.cache().catalog().database(database)?.info);
    loop {
        let vgroups = layout.vgroups.iter().copied();
        let fenced =
            vgroups.map(|vgroup| async move { engine.vnode(vgroup)?.fence(fence).await.or_else(on_error) });
        match try_join_all(Vec::from_iter(fenced)).await {
            Ok(_) => return Ok(()),
            Err(error) => layout = engine.await_new_layout(&layout, error).await?,
        }
    }
}

/// The versions from the stream's checkpoint to the shown ends of its source. At least 1 while its target may be
/// out of date for another reason, or it counts skipped rows.
pub(crate) async fn stream_lag(engine: &Engine, stream: &Stream) -> Result<u64> {
    let offsets = &stream.progress.offsets;
    let source = Arc::clone(engine.cache().catalog().database(&stream.source_database)?);
    let layout = &source.info;
    // The stream has yet to reach a live vgroup without an offset, and has finished a retired one.
    let start =
        |vgroup| offsets.get(&vgroup).copied().or((!layout.is_retired(vgroup)).then_some(Version::ZERO));
    let starts = layout.log_vgroups().into_iter().filter_map(|vgroup| Some((vgroup, start(vgroup)?)));
    let lags = starts.map(|(vgroup, from)| async move { vgroup_lag(engine, stream, vgroup, from).await });
    let lags = Vec::from_iter(lags);
    let lag = try_join_all(lags).await?.into_iter().fold(0, u64::saturating_add);
    let has_layout = BTreeSet::from_iter(&layout.vgroups).into_iter().eq(offsets.keys());
    let target = Arc::clone(engine.cache().catalog().database(&stream.target_database)?);
    let current = SourceKeep::of(stream, &source).digest_with(SourceKeep::of_target(stream, &target));
    let has_new_keep = stream.progress.finals.keep_digest.is_some_and(|digest| digest != current);
    let is_busy = has_new_keep || stream.progress.backfill.is_some() || !stream.progress.untreated.is_empty();
    Ok(lag.max(u64::from(is_busy || !has_layout)))
}

/// The same in one vgroup, from the version `from` on.
pub(crate) async fn vgroup_lag(
    engine: &Engine,
    stream: &Stream,
    vgroup: VgroupId,
    from: Version,
) -> Result<u64> {
    let vnode = engine.vnode(vgroup)?;
    if engine.metadata().level().has(Feature::RelationWaits) {
        vnode.relation_lag(stream.source_relation(), from).await
    } else {
        vnode.change_lag(from).await
    }
}

/// The offsets from which a stream reads only what is written to `database` after this call.
pub(crate) async fn source_log_ends(engine: &Engine, database: &str) -> Result<BTreeMap<VgroupId, Version>> {
    let vgroups = engine.cache().catalog().database(database)?.info.vgroups.clone();
    change_tasks::log_ends(engine, vgroups).await
}
