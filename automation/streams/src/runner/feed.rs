//! Reads the changes of a stream's source from all its vgroups.

use std::collections::BTreeSet;

use change_tasks::Cursor;
use engine::Engine;
use futures::future::{BoxFuture, try_join_all};
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use model::stream::Stream;
use model::{Error, Feature, Result, TableUid, Version, VgroupId};
use routing::CatalogCache;
use vnode::changes::ChangesRequest;

use super::merge::Merge;

/// After this many waits of a few seconds, the stream moves its checkpoint past the records of other tables.
const IDLE_WAITS_MAX: usize = 12;

pub(super) struct Feed<'a> {
    engine: &'a Engine,
    cache: CatalogCache,
    database: &'a str,
    /// Its `from` is replaced for each read.
    request: ChangesRequest,
    pub merge: Merge,
    /// Waits outlive [`Self::ready`], because cancelling a call to another node resets its HTTP/2 stream.
    waits: FuturesUnordered<BoxFuture<'a, (VgroupId, Result<()>)>>,
    awaited: BTreeSet<VgroupId>,
}

impl<'a> Feed<'a> {
    pub(super) fn new(engine: &'a Engine, stream: &'a Stream, gap_ticks: i64) -> Self {
        let (relation, child) = (stream.source_relation(), stream.source_child());
        Self {
            engine,
            cache: engine.cache().clone(),
            database: &stream.source_database,
            request: ChangesRequest { relation, child, from: Version::ZERO, gap_ticks },
            merge: Merge::new(&stream.progress.offsets),
            waits: FuturesUnordered::new(),
            awaited: BTreeSet::new(),
        }
    }

    /// Reads once from each vgroup that has room in its buffer.
    pub(super) async fn read(&mut self) -> Result<()> {
        self.cache.take_change();
        self.follow_layout()?;
        let (engine, request) = (self.engine, self.request);
        let reads = self.merge.begin_round().into_iter().map(|(vgroup, from)| async move {
            let batch = engine.vnode(vgroup)?.read_changes(ChangesRequest { from, ..request }).await?;
            Ok::<_, Error>((vgroup, batch))
        });
        for (vgroup, batch) in try_join_all(Vec::from_iter(reads)).await? {
            self.merge.add(vgroup, batch);
        }
        self.follow_layout()
    }

    fn follow_layout(&mut self) -> Result<()> {
        let catalog = self.cache.catalog();
        self.merge.follow_layout(&catalog.database(self.database)?.info);
        Ok(())
    }

    /// Waits until [`Self::read`] may find something new. Cancel safe.
    pub(super) async fn ready(&mut self) -> Result<()> {
        if !self.merge.is_caught_up() || self.merge.has_records() {
            return Ok(());
        }
        let engine = self.engine;
        for (vgroup, &Cursor { next, is_sealed, .. }) in self.merge.cursors.iter() {
            if !is_sealed && self.awaited.insert(vgroup) {
                let wait = await_changes(engine, vgroup, self.request.relation, next);
                self.waits.push(wait.map(move |result| (vgroup, result)).boxed());
            }
        }
        tokio::select! {
            biased;
            Some(first) = self.waits.next() => self.finish_waits(first),
            changed = self.cache.changed() => changed,
        }
    }

    /// Also takes the other waits that have ended, since one read serves them all.
    fn finish_waits(&mut self, first: (VgroupId, Result<()>)) -> Result<()> {
        let mut ended = Some(first);
        while let Some((vgroup, result)) = ended {
            self.awaited.remove(&vgroup);
            // The parent of a split is deleted once the stream has left it.
            if self.merge.cursors.get(vgroup).is_some() {
                result?;
            }
            ended = self.waits.next().now_or_never().flatten();
        }
        Ok(())
    }
}

async fn await_changes(engine: &Engine, vgroup: VgroupId, relation: TableUid, from: Version) -> Result<()> {
    if !engine.metadata().level().has(Feature::RelationWaits) {
        return engine.vnode(vgroup)?.await_changes(from).await;
    }
    for _ in 0..IDLE_WAITS_MAX {
        if engine.vnode(vgroup)?.await_relation(relation, from).await? {
            break;
        }
    }
    Ok(())
}
