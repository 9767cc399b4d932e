//! Streams: their definitions, epochs and checkpoints. The mnode stores a stream's statement and does not parse it.

mod guards;
mod replace;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;

use model::stream::{Backfill, Stream, StreamId, StreamProgress};
use model::{ClusterLevel, Code, DatabaseInfo, Error, Result, TableUid, Version, VgroupId};
use serde::{Deserialize, Serialize};

use super::{Event, MnodeState};
use crate::spec::Access;

pub use replace::StreamReplacement;

/// Streams in a cluster.
const STREAMS_MAX: usize = 256;
/// More than the number of streams that can be created while a backup is taken.
const RESTORE_ID_GAP: u64 = 1 << 20;
/// The level that has changed the results of [`COUNTER_FUNCTIONS`].
const COUNTER_RULES_LEVEL: u32 = 13;
const COUNTER_FUNCTIONS: [&str; 4] = ["consumption", "counter_event", "increase", "rate"];

/// A statement that changes a stream.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StreamChange {
    /// CREATE STREAM. The target must exist.
    Create {
        /// The mnode sets its `id`, `owner` and `created_ns`.
        stream: Box<Stream>,
        /// IF NOT EXISTS
        if_not_exists: bool,
    },
    /// DROP STREAM. Does nothing if the stream is gone.
    Drop {
        /// The stream.
        id: StreamId,
    },
    /// PAUSE STREAM
    Pause {
        /// The stream.
        id: StreamId,
    },
    /// RESUME STREAM. Does nothing unless the stream is paused.
    Resume {
        /// The stream.
        id: StreamId,
        /// Replaces the offsets unless it is empty.
        skip_to: BTreeMap<VgroupId, Version>,
    },
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Streams {
    pub(super) last_id: u64,
    pub(super) by_name: BTreeMap<String, Arc<Stream>>,
}

impl Streams {
    pub(super) fn iter(&self) -> impl Iterator<Item = &Arc<Stream>> {
        self.by_name.values()
    }

    pub(super) fn get(&self, id: StreamId) -> Option<&Arc<Stream>> {
        self.iter().find(|stream| stream.id == id)
    }

    fn edit(&mut self, id: StreamId, change: impl FnOnce(&mut Stream)) {
        if let Some(stream) = self.by_name.values_mut().find(|stream| stream.id == id) {
            change(Arc::make_mut(stream));
        }
    }

    pub(super) fn check_room(&self) -> Result<()> {
        if self.by_name.len() >= STREAMS_MAX {
            return Err(Error::with(Code::TooManyStreams, format_args!("at most {STREAMS_MAX} are allowed")));
        }
        Ok(())
    }

    fn writer_of(&self, table: TableUid) -> Option<&Arc<Stream>> {
        self.iter().find(|stream| stream.target_uid == table)
    }

    /// Checks that a stream from the super or normal table `source` may write to `target`, which is called `name`.
    fn check_target(&self, source: TableUid, target: TableUid, name: &str) -> Result<()> {
        // A table has one writer and there is no cycle yet, so the tables that feed `source` form a finite chain.
        let mut upstream =
            std::iter::successors(Some(source), |table| Some(self.writer_of(*table)?.source_relation()));
        if upstream.any(|table| table == target) {
            return Err(Error::with(Code::StreamCycle, format_args!("{name} feeds the stream's source")));
        }
        if self.writer_of(target).is_some() {
            let text = format!("Cannot write the same stable as other stream: {name}");
            return Err(Error::text(Code::StreamTargetInvalid, text)
                .hint("choose another target, or drop the stream that writes to this one"));
        }
        Ok(())
    }
}

impl MnodeState {
    /// All streams with their latest checkpoints, in name order.
    pub fn streams(&self) -> impl Iterator<Item = &Arc<Stream>> {
        self.streams.iter()
    }

    /// Prepares the streams of a restored backup: each recomputes its target from storage. They also get new ids,
    /// because the vnodes may have been copied with fences that this state does not know.
    pub fn recompute_streams(&mut self) {
        let streams = &mut self.streams;
        streams.last_id += RESTORE_ID_GAP;
        for stream in streams.by_name.values_mut().map(Arc::make_mut) {
            streams.last_id += 1;
            stream.id = StreamId(streams.last_id);
            stream.progress.backfill = Some(Backfill::default());
        }
    }

    /// Makes the streams with counters recompute the windows that are not final, because level 13 has other rules for
    /// steps. Call it before the level becomes `new_level`.
    pub(super) fn recount_streams(&mut self, new_level: ClusterLevel) {
        if self.level().number() >= COUNTER_RULES_LEVEL || new_level.number() < COUNTER_RULES_LEVEL {
            return;
        }
        let has_counter =
            |stream: &Stream| COUNTER_FUNCTIONS.iter().any(|name| model::calls_function(&stream.sql, name));
        for stream in self.streams.by_name.values_mut().filter(|stream| has_counter(stream)) {
            let Stream { progress, epoch, .. } = Arc::make_mut(stream);
            // The oldest time of the results and of an unfinished pass. `None` is older than any.
            let passes = progress.backfill.iter().map(|pass| pass.since);
            if let Some(since) = passes.chain(progress.min_time.map(Some)).min() {
                progress.backfill = Some(Backfill { since, ..Backfill::default() });
                *epoch += 1;
            }
        }
    }

    /// Moves the offsets of restored streams back to `ends`, the ends of the restored logs, where they are beyond them.
    pub(super) fn limit_stream_offsets(
        &mut self,
        ends: &std::collections::BTreeMap<model::VgroupId, model::Version>,
    ) {
        for stream in self.streams.by_name.values_mut().map(Arc::make_mut) {
            for (vgroup, offset) in &mut stream.progress.offsets {
                *offset = ends.get(vgroup).map_or(*offset, |end| (*offset).min(*end));
            }
        }
    }

    pub(super) fn check_stream(&self, by: &str, change: &StreamChange) -> Result<()> {
        match change {
            StreamChange::Create { stream, if_not_exists } => {
                self.check_create_stream(by, stream, *if_not_exists)
            }
            StreamChange::Drop { id } if self.streams.get(*id).is_none() => Ok(()),
            StreamChange::Drop { id } | StreamChange::Pause { id } | StreamChange::Resume { id, .. } => {
                let stream = self.streams.get(*id).ok_or_else(|| Error::of(Code::StreamNotExist))?;
                let may_drop = |database: &str| self.may_drop_reader(by, database, &stream.owner);
                if matches!(change, StreamChange::Drop { .. })
                    && (may_drop(&stream.source_database) || may_drop(&stream.target_database))
                {
                    return Ok(());
                }
                self.privileges(by).require_owner(&stream.owner)
            }
        }
    }

    fn check_create_stream(&self, by: &str, stream: &Stream, if_not_exists: bool) -> Result<()> {
        let source = self.privileges(by).database(&stream.source_database)?;
        self.require_access(by, source, Access { read: true, write: false })?;
        let target = self.privileges(by).database(&stream.target_database)?;
        self.require_access(by, target, Access { read: true, write: true })?;
        if self.streams.by_name.contains_key(&stream.name) {
            return if if_not_exists { Ok(()) } else { Err(Error::with(Code::StreamExists, &stream.name)) };
        }
        self.streams.check_room()?;
        // Either table may have been dropped since the statement was checked.
        let relation = stream.source_relation();
        let is_stable = TableUid::issued(0, relation.counter()) == Some(relation);
        if is_stable && source.stable_by_uid(relation).is_none() {
            return Err(Error::with(Code::TableNotExist, &stream.source_table));
        }
        if target.stable_by_uid(stream.target_uid).is_none() {
            return Err(Error::with(Code::StableNotExist, &stream.target_table));
        }
        self.streams.check_target(relation, stream.target_uid, &stream.target_table)
    }

    pub(super) fn apply_stream(&mut self, by: &str, change: &StreamChange, time_ns: i64) -> Vec<Event> {
        let keep_changed_ns = if self.has_stream_horizons() { time_ns } else { 0 };
        let reads_default_policy = self.has_default_policy_readers();
        let streams = &mut self.streams;
        match change {
            StreamChange::Create { stream, .. } if !streams.by_name.contains_key(&stream.name) => {
                streams.last_id += 1;
                let (id, owner) = (StreamId(streams.last_id), by.to_owned());
                let stream = Stream {
                    id,
                    owner,
                    created_ns: time_ns,
                    keep_changed_ns,
                    reads_default_policy,
                    ..Stream::clone(stream)
                };
                streams.by_name.insert(stream.name.clone(), Arc::new(stream));
            }
            StreamChange::Drop { id } if streams.get(*id).is_some() => {
                streams.by_name.retain(|_, stream| stream.id != *id);
            }
            StreamChange::Pause { id } if streams.get(*id).is_some_and(|stream| !stream.paused) => {
                streams.edit(*id, |stream| {
                    stream.paused = true;
                    stream.epoch += 1;
                });
            }
            StreamChange::Resume { id, skip_to } if streams.get(*id).is_some_and(|stream| stream.paused) => {
                streams.edit(*id, |stream| {
                    stream.paused = false;
                    stream.epoch += 1;
                    if !skip_to.is_empty() {
                        stream.progress.skip_to(skip_to);
                    }
                });
            }
            _ => return vec![Event::Unchanged],
        }
        vec![Event::Catalog]
    }

    /// Voids the expiry holds of the streams whose source gets another KEEP from `altered`.
    pub(super) fn note_keep_change(&mut self, altered: &DatabaseInfo, time_ns: i64) {
        let Ok(database) = self.catalog.database(&altered.name) else { return };
        if !self.has_stream_horizons() {
            return;
        }
        for stream in self.streams.by_name.values_mut().filter(|of| of.source_database == altered.name) {
            let source = stream.source_relation();
            if database.info.options.keep_digest(source) != altered.options.keep_digest(source) {
                Arc::make_mut(stream).keep_changed_ns = time_ns.max(stream.keep_changed_ns.saturating_add(1));
            }
        }
    }

    /// The stream, if it is not paused and `epoch` is its current one.
    pub(crate) fn running_stream(&self, id: StreamId, epoch: u64) -> Result<&Arc<Stream>> {
        let stream = self.streams.get(id).filter(|stream| !stream.paused && stream.epoch == epoch);
        stream.ok_or_else(|| Error::with(Code::StreamFenced, format_args!("stream={id} epoch={epoch}")))
    }

    pub(super) fn apply_claim_stream(&mut self, id: StreamId) -> Vec<Event> {
        self.streams.edit(id, |stream| stream.epoch += 1);
        vec![Event::Catalog]
    }

    /// Has no event: checkpoints are frequent, and a new metadata version would make every node's requests wait for it.
    pub(super) fn apply_checkpoint_stream(&mut self, id: StreamId, progress: &StreamProgress) -> Vec<Event> {
        self.streams.edit(id, |stream| stream.progress.clone_from(progress));
        Vec::new()
    }
}
