//! The synchronous read loop, from a position to the last applied record.

use std::collections::VecDeque;
use std::sync::Arc;

use model::{Clock, Code, Error, Result, Version};
use parking_lot::RwLock;
use wal::{Kind, Reader, WalError, WalReader};

use super::batch_builder::{Added, BatchBuilder};
use super::compiled::{Compiled, Source, TopicCache};
use super::evaluate::{BlockSchemas, Evaluator, TopicOutput};
use super::read_tracker::{ReadTracker, span};
use super::result_cache::{ReaderGuard, ResultKey};
use super::wal_error::of_wal;
use super::{Range, Read, ReadOptions, SubscribeRequest};
use crate::state::{GroupKey, VnodeState};

/// The WAL and state that a reader uses.
#[derive(Clone, Debug)]
pub(crate) struct Log {
    pub(crate) wal: WalReader,
    pub(crate) state: Arc<RwLock<VnodeState>>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) tracker: Arc<ReadTracker>,
}

/// A record's version and the topic's output for it.
#[derive(Debug)]
struct EvaluatedRecord {
    version: Version,
    output: TopicOutput,
}

/// The synchronous part of one reader.
#[derive(Debug)]
pub(crate) struct Core {
    log: Log,
    key: GroupKey,
    request: SubscribeRequest,
    reader: Reader,
    position: Version,
    /// In replay mode, the remaining writes of the current record, one batch each.
    replay_queue: VecDeque<super::Batch>,
    skipped: Option<(Version, Version)>,
    block_schemas: BlockSchemas,
    /// The last applied version at the time of the last read.
    seen: Version,
    /// Registers this reader with the result cache.
    _guard: ReaderGuard,
}

/// The topic and the end of the WAL at the start of a read.
struct ReadView {
    topic: Arc<Compiled>,
    applied: Version,
    end: Version,
    has_table: bool,
}

impl Core {
    /// Starts at `position`. The first batch reports the gap `skipped`, and has no rows if there is nothing else to
    /// read.
    pub(crate) fn new(
        log: Log,
        request: SubscribeRequest,
        position: Version,
        skipped: Option<(Version, Version)>,
    ) -> Self {
        let reader = log.wal.reader(position);
        let guard = ReaderGuard::begin(&log.tracker.results, request.topic);
        let key = (request.topic, request.group.clone());
        Self {
            log,
            key,
            request,
            reader,
            position,
            replay_queue: VecDeque::new(),
            skipped,
            block_schemas: BlockSchemas::new(),
            seen: Version(0),
            _guard: guard,
        }
    }

    pub(crate) const fn position(&self) -> Version {
        self.position
    }

    pub(crate) const fn seen(&self) -> Version {
        self.seen
    }

    pub(super) fn seek(&mut self, position: Version) {
        self.position = position;
        self.replay_queue.clear();
        self.skipped = None;
    }

    /// See [`super::Subscription::read`].
    pub(crate) fn read(&mut self, topics: &TopicCache, deadline_ns: i64) -> Result<Read> {
        let view = self.view(topics)?;
        self.seen = view.applied;
        if let Some(batch) = self.replay_queue.pop_front() {
            self.position = batch.range.position;
            self.log.tracker.delivered(&self.key, batch.next);
            return Ok(Read::Batch(Box::new(batch)));
        }
        if let Some(notice) = self.truncation(view.end) {
            return Ok(Read::Batch(Box::new(notice)));
        }
        let begin = self.position;
        if !view.has_table {
            // The topic has no output here, so records that retention deletes meanwhile are not a gap.
            return Ok(Read::NoTable(self.range(view.end)));
        }
        self.skip_deleted();
        let from = self.position;
        let read = self.read_from(&view, begin, deadline_ns);
        let read = self.log.state.read().tables.check().and(read);
        if read.is_err() {
            // Nothing was delivered, so a retry must read the same records.
            self.position = from;
            self.replay_queue.clear();
        }
        if matches!(read, Ok(Read::CaughtUp(_))) {
            // The buffer would be most of an idle consumer's memory.
            self.reader.release_buffer();
        }
        read
    }

    /// Reports records that this group had read and the log has lost, and moves past the padding in their place. Readers
    /// cross padding in one step, so a position inside it is from before the loss, unless the log begins there.
    fn truncation(&mut self, end: Version) -> Option<super::Batch> {
        let begin = self.position;
        let padding = self.log.wal.padding_at(begin)?;
        if begin == padding.start || begin == self.log.wal.first_version() || padding.end > end {
            return None;
        }
        self.position = padding.end;
        if self.log.tracker.gap(&self.key, padding.start, begin, span) {
            let (vgroup, group) = (self.log.tracker.vgroup(), &self.key.1);
            tracing::warn!(%vgroup, %group, from = %padding.start, to = %begin, "log was truncated below a group's position");
        }
        self.log.tracker.delivered(&self.key, self.position);
        Some(super::Batch {
            truncated: true,
            ..super::Batch::of_gap(begin, (padding.start, begin), self.range(end))
        })
    }

    fn read_from(&mut self, view: &ReadView, begin: Version, deadline_ns: i64) -> Result<Read> {
        let from = self.position;
        let mut builder = BatchBuilder::default();
        let is_timed_out = self.fill(view, &mut builder, deadline_ns)?;
        // The owner may have changed during the read. A former owner must not receive the rows.
        self.check_owner()?;
        let range = self.range(view.end);
        if builder.is_empty() {
            self.log.tracker.record_hidden(&self.key, from, self.position);
            // Replay reports the gap with the next write, because it paces batches by their write time.
            if let Some(skipped) = self.skipped.take_if(|_| !self.request.options.replay) {
                // Report it now. By the next batch a commit may have passed the gap, and it would never be reported.
                self.log.tracker.delivered(&self.key, range.position);
                return Ok(Read::Batch(Box::new(super::Batch::of_gap(begin, skipped, range))));
            }
            return Ok(if is_timed_out { Read::Timeout(range) } else { Read::CaughtUp(range) });
        }
        let options = self.request.options;
        let mut batch = builder.finish(&view.topic, options, &self.log.state, begin, range)?;
        batch.skipped = self.skipped.take();
        self.log.tracker.delivered(&self.key, batch.next);
        Ok(Read::Batch(Box::new(batch)))
    }

    /// Reads records until the batch is full, the end is reached, or the deadline passes. Returns true in the last
    /// case.
    fn fill(&mut self, view: &ReadView, builder: &mut BatchBuilder, deadline_ns: i64) -> Result<bool> {
        while self.position < view.end {
            let EvaluatedRecord { version, output } = match self.next(&view.topic) {
                Ok(Some(record)) if record.version < view.end => record,
                // Retention has moved the position past the end, where columns may have other types than the topic reads.
                Ok(Some(_) | None) => break,
                // Deliver the records before the error first. The next read returns the error.
                Err(_) if !builder.is_empty() => break,
                Err(e) => return Err(e),
            };
            if self.request.options.replay {
                self.add_for_replay(view, builder, version, output)?;
                if !builder.is_empty() {
                    break;
                }
                continue;
            }
            match builder.add(self.request.options, version, output) {
                Added::More => self.position = version.next(),
                Added::Full => {
                    self.position = version.next();
                    break;
                }
                // The record is read again for the next batch.
                Added::Deferred => break,
            }
            if self.log.clock.now_ns() >= deadline_ns {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// In replay mode each write is its own batch. The position moves past a record with its last write.
    fn add_for_replay(
        &mut self,
        view: &ReadView,
        builder: &mut BatchBuilder,
        version: Version,
        output: TopicOutput,
    ) -> Result<()> {
        let TopicOutput::Writes(writes) = output else {
            self.position = version.next();
            return Ok(());
        };
        let options = self.request.options;
        let begin = self.position;
        let last = writes.len().saturating_sub(1);
        for (at, write) in writes.into_iter().enumerate() {
            let write = TopicOutput::Writes(vec![write]);
            if at == 0 {
                builder.add(options, version, write);
                continue;
            }
            let mut one = BatchBuilder::default();
            one.add(options, version, write);
            let mut range = self.range(view.end);
            range.position = if at == last { version.next() } else { version };
            self.replay_queue.push_back(one.finish(&view.topic, options, &self.log.state, begin, range)?);
        }
        self.position = if last == 0 { version.next() } else { version };
        Ok(())
    }

    /// Reads and evaluates the record at the position.
    fn next(&mut self, topic: &Compiled) -> Result<Option<EvaluatedRecord>> {
        loop {
            self.reader.seek(self.position);
            let record = match self.reader.next() {
                Ok(Some(record)) => record,
                Ok(None) => return Ok(None),
                Err(WalError::Purged { .. }) => {
                    // Retention deleted the segment during this read.
                    self.skip_deleted();
                    continue;
                }
                Err(e) => return Err(self.read_error(e)),
            };
            let version = record.version;
            if !record.kind.is_for_consumers() {
                let last_padded = self.log.wal.padding_at(version).and_then(|padding| padding.end.prev());
                return Ok(Some(EvaluatedRecord {
                    version: last_padded.unwrap_or(version),
                    output: TopicOutput::Nothing,
                }));
            }
            let ReadOptions { exclude_replicated, excluded_mark, replay: by_write, .. } =
                self.request.options;
            let results = &self.log.tracker.results;
            let mut evaluator = Evaluator {
                topic,
                state: &self.log.state,
                exclude_replicated,
                excluded_mark,
                by_write,
                block_schemas: &mut self.block_schemas,
                counters: &results.counters,
            };
            let is_evaluated = record.kind == Kind::Data && matches!(topic.source, Source::Query(_));
            let output = if is_evaluated {
                let Compiled { definition_version, retyped_for, .. } = *topic;
                let key = ResultKey {
                    version,
                    definition_version,
                    retyped_for,
                    exclude_replicated,
                    excluded_mark,
                    by_write,
                };
                let first = self.log.wal.first_version();
                let bytes = record.body.len();
                results
                    .get_or_evaluate(self.request.topic, key, bytes, first, || evaluator.evaluate(&record))?
            } else {
                evaluator.evaluate(&record)?
            };
            return Ok(Some(EvaluatedRecord { version, output }));
        }
    }

    /// Moves past the records that retention has deleted, and notes the gap for this read's batch. Records that were
    /// already found to be hidden are not part of the gap.
    fn skip_deleted(&mut self) {
        let first = self.log.wal.first_version();
        if self.position >= first {
            return;
        }
        let unread = self.log.state.read().skip_hidden(self.key.0, &self.key.1, self.position, first);
        let from = self.log.tracker.unread_from(&self.key, unread);
        self.position = first;
        let count = |range| self.log.wal.count_records(range);
        if count(from..first) == 0 {
            return;
        }
        let from = self.skipped.map_or(from, |(from, _)| from);
        self.skipped = Some((from, first));
        if self.log.tracker.gap(&self.key, from, first, count) {
            let topic = self.log.state.read().topics.get(self.request.topic).map(|topic| topic.name.clone());
            let (vgroup, group) = (self.log.tracker.vgroup(), &self.key.1);
            let topic = topic.unwrap_or_else(|| self.request.topic.to_string());
            tracing::warn!(%vgroup, %topic, %group, %from, next = %first, "retention deleted records that a consumer group had not read");
        }
    }

    fn read_error(&self, e: WalError) -> Error {
        if let WalError::Io { file, .. } = &e {
            *self.log.tracker.suspect.lock() =
                file.file_name().map(|name| name.to_string_lossy().into_owned());
        }
        let is_damage = e.is_damage();
        if is_damage || matches!(e, WalError::Io { .. }) {
            *self.log.tracker.stopped_at.lock() = Some(self.position);
        }
        let mut error = of_wal(e);
        if is_damage {
            error = error.hint(format!(
                "a replicated vgroup repairs itself; otherwise skip the damaged record with \
                 `tidemark subscribe --seek {}:{}` or the consumer's seek; or stop the \
                 server, then restore the file from a backup or run `tidemark wal repair`",
                self.log.tracker.vgroup(),
                self.position.next(),
            ));
            self.log.tracker.damaged(self.position, self.log.wal.first_version(), &error);
        }
        error
    }

    fn range(&self, end: Version) -> Range {
        let first = self.log.wal.first_version();
        Range { position: self.position, first, end, in_snapshot: false }
    }

    fn view(&self, topics: &TopicCache) -> Result<ReadView> {
        let (definition, applied) = {
            let state = self.log.state.read();
            check_owner(&state, &self.request)?;
            let definition = state.topics.get(self.request.topic).cloned();
            (definition, state.applied())
        };
        // Padding that is only partly written, on a full disk for example, is not entered.
        let end = self.log.wal.padding_at(applied.next()).map_or(applied.next(), |padding| padding.start);
        let Some(definition) = definition else {
            topics.forget(self.request.topic);
            return Err(no_topic(&self.request));
        };
        let topic = topics.get(&definition, |owner| self.log.state.read().current_schema(owner).cloned())?;
        let state = self.log.state.read();
        let has_table = topic.has_table(&state);
        state.tables.check()?;
        Ok(ReadView { topic, applied, end, has_table })
    }

    fn check_owner(&self) -> Result<()> {
        check_owner(&self.log.state.read(), &self.request)
    }
}

pub(super) fn no_topic(request: &SubscribeRequest) -> Error {
    Error::with(Code::TopicNotExist, format_args!("id={}", request.topic))
}

/// Whether the consumer owns the vgroup for its (topic, group), or reads without a group.
pub(super) fn check_owner(state: &VnodeState, request: &SubscribeRequest) -> Result<()> {
    if !state.has_topic(request.topic) {
        return Err(no_topic(request));
    }
    let group_state = state.groups.get(request.topic, &request.group);
    if request.is_groupless()
        || group_state.is_some_and(|group_state| group_state.is_owned_by(request.consumer, request.epoch))
    {
        Ok(())
    } else {
        Err(Error::of(Code::ConsumerMismatch))
    }
}

#[cfg(test)]
mod tests {
    use super::super::OffsetReset;
    use super::*;
    use crate::record::{TopicKind, TopicMeta};
    use crate::tests::{clock, open, request, rows, with_meter, with_topic};

    /// A reader waits for unapplied records and skips none. The test combines the WAL of one vnode with the state of
    /// another that has applied fewer of the same writes.
    #[tokio::test]
    async fn a_reader_waits_for_unapplied_records() {
        let (ahead_dir, behind_dir) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let ahead = open(ahead_dir.path(), &clock()).await;
        let behind = open(behind_dir.path(), &clock()).await;
        for vnode in [&ahead, &behind] {
            with_meter(vnode).await;
            with_topic(vnode, TopicKind::Database, TopicMeta::Without).await;
        }
        let write = |n| rows(&[("a", n, 1)], Some(1));
        for n in 0..3 {
            ahead.write(write(n)).await.unwrap();
        }
        behind.write(write(0)).await.unwrap();
        let log = Log {
            wal: ahead.replica.group.log(),
            state: Arc::clone(&behind.replica.state),
            clock: Arc::clone(&ahead.replica.clock),
            tracker: Arc::clone(&ahead.tracker),
        };
        let mut core = Core::new(log, request(OffsetReset::Earliest), Version(0), None);
        let mut read = || {
            let mut found = 0;
            while let Read::Batch(batch) = core.read(&ahead.topics, i64::MAX).unwrap() {
                found += batch.rows();
            }
            (found, core.position())
        };
        for n in 1..=3 {
            let applied = behind.positions().end();
            assert_eq!(read(), (1, applied));
            assert_eq!(read(), (0, applied), "unapplied records are not read");
            if n < 3 {
                assert!(applied < ahead.positions().end());
                behind.write(write(n)).await.unwrap();
            }
        }
        drop(core);
        for vnode in [ahead, behind] {
            vnode.close().await.unwrap();
        }
    }
}
