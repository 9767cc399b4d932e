//! Reads one topic in one vgroup and pushes its messages to a consume stream.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::backup::RESTORED_VERSION_MIN;
use model::{Clock as _, Code, ConsumerId, DatabaseInfo, Epoch, Error, Result, TopicId, Version, VgroupId};
use proto::convert::precision_to_wire;
use proto::status::to_detail;
use proto::v1;
use proto::v1::consume_response::Event;
use routing::TopicReader;
use tokio::sync::{RwLock, Semaphore};
use vnode::subscribe::{Batch, OffsetReset, Range, Read, ReadOptions, SubscribeRequest, Tables};

use super::membership::error_context;
use super::message_memory::MessageMemory;
use super::replay::{Replay, ReplayReader};
use super::schemas::{Announced, SchemaNumbers};
use super::skipped_parents::{self, StoredPosition};
use super::split_order::SplitOrder;
use super::{outbox, wire};
use crate::client_memory::ClientAccount;
use crate::engine::Engine;
use crate::session::Session;
use crate::stream_registry::ReaderStarts;

/// The state that the readers of one stream share.
pub(super) struct StreamContext {
    pub engine: Arc<Engine>,
    pub session: Session,
    /// `None` for the server's own consumers.
    pub account: Option<ClientAccount>,
    pub consumer: ConsumerId,
    pub group: String,
    pub fetch_max_wait_ns: i64,
    pub options: ReadOptions,
    pub replay: Option<Arc<Replay>>,
    /// One permit for each message that the client is ready to receive.
    pub credit: Semaphore,
    pub schemas: Arc<SchemaNumbers>,
    pub split_order: SplitOrder,
    /// Shared while the child of a split is opened, and exclusive while a parent's reader begins the children's snapshots.
    /// Otherwise both could begin one, and the later would replace the one that is being read.
    pub opening: RwLock<()>,
    pub starts: Arc<ReaderStarts>,
    pub outbox: outbox::Sender,
}

impl StreamContext {
    /// Lets the server store the group's start in a vgroup as its offset. A replay stores nothing, an offset would cancel a
    /// snapshot, and a managed group has its start in the metadata.
    pub(super) fn add_start(&self, key: (TopicId, VgroupId), epoch: Epoch, is_earliest: bool) {
        let stores_nothing = self.options.replay || (self.options.snapshot && is_earliest);
        if !stores_nothing && !self.engine.cache.metadata().is_managed_group(&self.group) {
            self.starts.add(key, epoch, is_earliest);
        }
    }
}

/// Pushes messages until the task is aborted or an error occurs, which is sent to the client as a fault.
pub(super) async fn run(stream: Arc<StreamContext>, start: v1::ConsumeStart, replay: Option<ReplayReader>) {
    let (topic, vgroup) = (TopicId(start.topic), VgroupId(start.vgroup));
    // Looked up first, because a dropped topic has no name.
    let StreamContext { engine, session, consumer, group, .. } = &*stream;
    let context = error_context(engine, &session.user, *consumer, topic, group, vgroup).await;
    let mut reader = Reader {
        stream: &stream,
        start: start.clone(),
        precision: 0,
        announced: Announced::new(Arc::clone(&stream.schemas)),
        memory: stream.account.clone().map(MessageMemory::new),
        replay,
        reported: None,
        retired_end: None,
        table_vgroup: None,
        intact: None,
    };
    let Err(error) = reader.push().await else { return };
    // The other vgroups of a replay go on, and the client's retry finds this one marked as failed.
    drop(reader.replay.take());
    // The vnode only knows that a consumer is fenced. If it was removed or lost a privilege, the mnode knows why.
    let error = match reader.authorize().await {
        Ok(()) if error.code() == Code::ConsumerMismatch => {
            engine.mnode.report_fenced(*consumer, topic, vgroup, Epoch(start.epoch)).await;
            error
        }
        Ok(()) => error,
        Err(cause) => cause,
    };
    let error = wire::for_client(error).about(context);
    let v1::ConsumeStart { topic, vgroup, generation, .. } = start;
    let fault = v1::ConsumeFault { topic, vgroup, generation, error: Some(to_detail(&error)) };
    // Fails only if the client has left.
    let _ = stream.outbox.send(Event::Fault(fault)).await;
}

/// Why a read found no message.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Idle {
    CaughtUp,
    /// The fetch deadline passed while records were filtered out.
    Timeout,
    TableDropped,
}

struct Reader<'a> {
    stream: &'a StreamContext,
    start: v1::ConsumeStart,
    precision: u32,
    announced: Announced,
    memory: Option<MessageMemory>,
    replay: Option<ReplayReader>,
    /// The last idle state that the client knows, so that it is sent only once.
    reported: Option<(Range, Idle)>,
    /// Once the vgroup is retired: a version past its last message.
    retired_end: Option<Version>,
    /// Where the topic's table was last found, if not here. That vgroup is asked first, because each lookup may cross the
    /// network.
    table_vgroup: Option<VgroupId>,
    /// The first version of the WAL, and the lowest offset from which no message was deleted then.
    intact: Option<(Version, Version)>,
}

impl Reader<'_> {
    async fn push(&mut self) -> Result<()> {
        let StreamContext { engine, credit, fetch_max_wait_ns, .. } = self.stream;
        let mut cache = engine.cache.clone();
        cache.take_change();
        self.authorize().await?;
        let (topic, vgroup) = self.key();
        // Without the catalog's entry, neither the precision nor a parent would be known.
        let database = cache.catalog().database_of(vgroup).map(|database| Arc::clone(&database.info));
        let database =
            database.ok_or_else(|| Error::with(Code::InvalidVgroup, format!("vgroup={vgroup}")))?;
        self.precision = precision_to_wire(database.options.precision);
        let ancestors = Vec::from_iter(database.ancestors(vgroup));
        if let Some(replay) = &self.replay {
            replay.set_ancestors(&ancestors);
        }
        self.check_unread_snapshot(&ancestors).await?;
        let options = self.read_options(&database).await?;
        // Opened before waiting for the ancestors, so that `latest` is the current end of the WAL.
        let mut source = {
            let may_begin = self.stream.options.snapshot && !ancestors.is_empty();
            let _opening = if may_begin { Some(self.stream.opening.read().await) } else { None };
            self.open(&self.start, options).await?
        };
        if options.snapshot {
            self.begin_snapshots_of_children().await?;
        } else if database.is_retired(vgroup) {
            self.record_skip().await?;
        }
        self.stream.add_start(
            self.key(),
            Epoch(self.start.epoch),
            self.start.reset() == v1::ResetPolicy::Earliest,
        );
        self.stream.starts.opened(self.key(), Epoch(self.start.epoch), self.start.position.map(Version));
        self.check_retired().await?;
        self.record_without_skip(&ancestors).await;
        let mut has_changed = false;
        loop {
            self.stream.split_order.wait_for_turn((topic, vgroup), Epoch(self.start.epoch), &ancestors).await;
            if let Some(memory) = &mut self.memory {
                memory.wait_for_room().await;
            }
            // Only a replay reads ahead of the client's credit: it needs the next write of every vgroup to order them.
            let permit = match self.replay {
                None => Some(credit.acquire().await.map_err(Error::internal)?),
                Some(_) => None,
            };
            // REVOKE applies to running consumers. The mnode is asked only after a change, not for each message.
            if std::mem::take(&mut has_changed) | cache.take_change() {
                self.authorize().await?;
                self.check_retired().await?;
            }
            let read_ns =
                self.memory.as_ref().map_or(*fetch_max_wait_ns, |memory| memory.read_ns(*fetch_max_wait_ns));
            match source.read(engine.clock.now_ns().saturating_add(read_ns)).await? {
                Read::Batch(batch) => {
                    let lag = self.lag_across_restore(batch.next, batch.range.end).await?;
                    self.wait_until_due(&batch).await;
                    let permit = match permit {
                        Some(permit) => permit,
                        None => credit.acquire().await.map_err(Error::internal)?,
                    };
                    // The stream is about to end, and this batch may have been written after the session did.
                    if self.stream.session.check_open().is_err() {
                        return Ok(());
                    }
                    let range = batch.range;
                    self.send(*batch, lag).await?;
                    if range.position >= range.end {
                        self.release_children(range);
                    }
                    // Spent only now: a reader that is aborted earlier returns its credit.
                    permit.forget();
                }
                Read::Timeout(range) => self.report(range, Idle::Timeout).await?,
                read @ (Read::CaughtUp(range) | Read::NoTable(range)) => {
                    drop(permit);
                    self.release_children(range);
                    if let Some(replay) = &self.replay {
                        replay.reach_end();
                    }
                    let is_dropped = matches!(read, Read::NoTable(_)) && self.is_table_dropped().await;
                    self.report(range, if is_dropped { Idle::TableDropped } else { Idle::CaughtUp }).await?;
                    tokio::select! {
                        () = source.ready() => {}
                        changed = cache.changed() => {
                            changed?;
                            has_changed = true;
                        }
                    }
                }
            }
        }
    }

    const fn key(&self) -> (TopicId, VgroupId) {
        (TopicId(self.start.topic), VgroupId(self.start.vgroup))
    }

    /// Whether the group's stored state decides where this reader starts, and the policy is `earliest`.
    fn is_from_earliest(&self) -> bool {
        self.start.reset() == v1::ResetPolicy::Earliest && self.start.position.is_none()
    }

    /// The stream's options. Snapshot mode is turned off for a parent whose rows no descendant's snapshot would deliver.
    async fn read_options(&self, database: &DatabaseInfo) -> Result<ReadOptions> {
        let (StreamContext { engine, group, options, .. }, key) = (self.stream, self.key());
        let may_skip = options.snapshot && self.is_from_earliest() && database.is_retired(key.1);
        if may_skip && skipped_parents::is_only_in_wal(engine, group, key, database).await? {
            return Ok(ReadOptions { snapshot: false, ..*options });
        }
        Ok(*options)
    }

    /// Records that a consumer in snapshot mode has skipped this parent. This reader reads the parent's WAL anyway, so a
    /// commit in a descendant must undo the skip.
    async fn record_skip(&self) -> Result<()> {
        let (StreamContext { engine, group, starts, .. }, key) = (self.stream, self.key());
        if self.start.reset() == v1::ResetPolicy::Earliest
            && skipped_parents::stored(engine, group, key.0, key.1).await? == StoredPosition::Skip
        {
            starts.skipped.lock().insert(key, Epoch(self.start.epoch));
        }
        Ok(())
    }

    /// In WAL mode, waits until each ancestor is finished or unassigned, and adds this vgroup to `without_skip`. The
    /// ancestors' readers have then recorded any skip, so commits here need not ask the ancestors or the mnode's leader.
    async fn record_without_skip(&self, ancestors: &[VgroupId]) {
        let (StreamContext { options, split_order: order, starts, .. }, key) = (self.stream, self.key());
        if !options.snapshot && !ancestors.is_empty() {
            let epoch = Epoch(self.start.epoch);
            order.wait_for_turn(key, epoch, ancestors).await;
            starts.without_skip.lock().insert((key.0, key.1, epoch));
        }
    }

    /// A snapshot skips a parent and leaves its rows to the live descendants. Each of them, even a paused one, must have begun
    /// its snapshot before the consumer gets anything that it could commit, because that commit makes the skip final.
    async fn begin_snapshots_of_children(&self) -> Result<()> {
        let (StreamContext { engine, group, split_order: order, .. }, (topic, parent)) =
            (self.stream, self.key());
        if !self.is_from_earliest()
            || skipped_parents::stored(engine, group, topic, parent).await? != StoredPosition::Skip
        {
            return Ok(());
        }
        // A vnode is sealed before the catalog has its children, and they are assigned later still.
        let mut cache = engine.cache.clone();
        loop {
            cache.take_change();
            let database = cache.catalog().database_of(parent).map(|database| Arc::clone(&database.info));
            let database =
                database.ok_or_else(|| Error::with(Code::InvalidVgroup, format!("vgroup={parent}")))?;
            let mut children = database.vgroups.clone();
            children.retain(|&child| database.ancestors(child).any(|it| it == parent));
            if !children.is_empty() {
                let assigned = tokio::select! {
                    assigned = order.assignment((topic, parent), Epoch(self.start.epoch), &children) => assigned,
                    changed = cache.changed() => {
                        changed?;
                        continue;
                    }
                };
                if self.begin_snapshots(&children, &assigned).await? {
                    return Ok(());
                }
            }
            cache.changed().await?;
        }
    }

    /// Begins the missing snapshots of `children`. False if one of them is being split too, and so leaves its rows to its
    /// own children.
    async fn begin_snapshots(
        &self,
        children: &[VgroupId],
        assigned: &BTreeMap<(TopicId, VgroupId), Epoch>,
    ) -> Result<bool> {
        let (StreamContext { engine, group, options, opening, .. }, topic) = (self.stream, self.key().0);
        let _opening = opening.write().await;
        for &child in children {
            let &Epoch(epoch) =
                assigned.get(&(topic, child)).ok_or_else(|| Error::internal("a child is not assigned"))?;
            let offsets = engine.router.route(child)?.offsets(group, &[topic]).await?;
            // A gap after the start is left to the child's own reader, which reports it.
            let has_gap = offsets.iter().any(|at| at.start.is_some_and(|start| start < at.log_first));
            if !has_gap && offsets.iter().all(|at| at.committed.is_none() && at.snapshot.is_none()) {
                let start = v1::ConsumeStart { vgroup: child.0, epoch, ..self.start.clone() };
                drop(self.open(&start, *options).await?);
            }
            if skipped_parents::stored(engine, group, topic, child).await? == StoredPosition::Skip {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// A reader of the WAL discards an unread snapshot. Once the group has passed an ancestor, that would lose its rows.
    async fn check_unread_snapshot(&self, ancestors: &[VgroupId]) -> Result<()> {
        let (StreamContext { engine, group, options, split_order, .. }, key) = (self.stream, self.key());
        let is_earliest = self.start.reset() == v1::ResetPolicy::Earliest;
        if ancestors.is_empty() || options.snapshot || !is_earliest || self.start.position.is_some() {
            return Ok(());
        }
        if !engine.has_snapshot(group, key.0, key.1).await? {
            return Ok(());
        }
        // A parent stays assigned for a while after the group has committed its end.
        if split_order.has_all(key, Epoch(self.start.epoch), ancestors).await
            && !engine.has_passed_any(group, key.0, ancestors).await?
        {
            return Ok(());
        }
        let what =
            "the group has left the parent of a split, and gets its rows only in the snapshot of this vgroup";
        Err(Error::with(Code::SnapshotUnfinished, what))
    }

    /// Asks the leader where a retired vgroup ends. The reader's own view could be that of a deposed leader.
    async fn check_retired(&mut self) -> Result<()> {
        let (StreamContext { engine, group, .. }, (topic, vgroup)) = (self.stream, self.key());
        let is_retired =
            engine.cache.catalog().database_of(vgroup).is_some_and(|db| db.info.is_retired(vgroup));
        if is_retired && self.retired_end.is_none() {
            let offsets = engine.router.route(vgroup)?.offsets(group, &[topic]).await?;
            self.retired_end = offsets.first().map(|offsets| offsets.log_end);
        }
        Ok(())
    }

    /// The lag at `next` if a restore lies before `end`. Only the vnode knows how far the versions have jumped.
    async fn lag_across_restore(&self, next: Version, end: Version) -> Result<Option<u64>> {
        if end.0.saturating_sub(next.0) < RESTORED_VERSION_MIN.0 {
            return Ok(None);
        }
        let vnode = self.stream.engine.router.route(VgroupId(self.start.vgroup))?;
        vnode.change_lag(next).await.map(Some)
    }

    /// Called when everything up to the end of `range` has been queued.
    fn release_children(&self, range: Range) {
        // A managed group reads vgroups concurrently, so its children wait until the parent is committed and unassigned.
        let StreamContext { engine, group, .. } = self.stream;
        let is_managed = || engine.cache.metadata().is_managed_group(group);
        if self.retired_end.is_some_and(|end| range.end >= end) && !is_managed() {
            self.stream.split_order.finish(self.key(), self.start.generation);
        }
    }

    async fn authorize(&self) -> Result<()> {
        let StreamContext { engine, session, consumer, .. } = self.stream;
        engine
            .mnode
            .check_consume(&session.user, *consumer, &[TopicId(self.start.topic)])
            .await?
            .into_iter()
            .collect()
    }

    async fn open(&self, start: &v1::ConsumeStart, options: ReadOptions) -> Result<Box<dyn TopicReader>> {
        let request = SubscribeRequest {
            topic: TopicId(start.topic),
            group: self.stream.group.clone(),
            consumer: self.stream.consumer,
            epoch: Epoch(start.epoch),
            position: start.position.map(Version),
            snapshot: wire::cursor(&start.snapshot)?,
            reset: match start.reset() {
                v1::ResetPolicy::Latest => OffsetReset::Latest,
                v1::ResetPolicy::Earliest => OffsetReset::Earliest,
                v1::ResetPolicy::None => OffsetReset::None,
            },
            options,
        };
        // An empty group name must not get a consumer past the vnode's ownership check.
        if request.group.is_empty() {
            return Err(Error::of(Code::ConsumerMismatch));
        }
        self.stream.engine.router.route(VgroupId(start.vgroup))?.subscribe(request).await
    }

    /// A table lives in one vgroup, so it is dropped only if all of them are online and none has it.
    async fn is_table_dropped(&mut self) -> bool {
        let (engine, (topic, own)) = (&self.stream.engine, self.key());
        let Some(database) = engine.cache.catalog().database_of(own).map(Arc::clone) else { return false };
        let mut vgroups = database.info.vgroups.clone();
        vgroups.sort_by_key(|vgroup| Some(*vgroup) != self.table_vgroup);
        for vgroup in vgroups {
            let Ok(vnode) = engine.router.route(vgroup) else { return false };
            if vnode.has_topic_table(topic).await.unwrap_or(true) {
                self.table_vgroup = Some(vgroup);
                return false;
            }
        }
        true
    }

    async fn report(&mut self, range: Range, idle: Idle) -> Result<()> {
        if self.reported.replace((range, idle)) == Some((range, idle)) {
            return Ok(());
        }
        let caught_up = v1::CaughtUp {
            topic: self.start.topic,
            vgroup: self.start.vgroup,
            generation: self.start.generation,
            position: range.position.0,
            log_first: range.first.0,
            log_end: range.end.0,
            reading_on: idle == Idle::Timeout,
            no_table: idle == Idle::TableDropped,
            in_snapshot: range.in_snapshot,
            intact_from: self.intact_from(range.first).await,
        };
        self.stream.outbox.send(Event::CaughtUp(caught_up)).await
    }

    /// In replay mode, reproduces the order and the intervals of the writes to all of the consumer's vgroups.
    async fn wait_until_due(&self, batch: &Batch) {
        if let Some(replay) = self.replay.as_ref().filter(|_| !batch.truncated && batch.snapshot.is_none()) {
            replay.wait_for_turn(&self.stream.engine.clock, batch.written_ns).await;
        }
    }

    async fn send(&mut self, mut batch: Batch, lag: Option<u64>) -> Result<()> {
        // A message that reaches the end of the WAL also tells the client that it has caught up.
        self.reported = (batch.range.position == batch.range.end).then_some((batch.range, Idle::CaughtUp));
        let mut blocks = Vec::with_capacity(batch.blocks.len());
        for block in std::mem::take(&mut batch.blocks) {
            let (schema, announcement) = self.announced.number(&block.schema, self.precision);
            if let Some(announcement) = announcement {
                self.stream.outbox.send(Event::Schema(announcement)).await?;
            }
            let frame = block.frame()?;
            let Tables { names: tables, name_bytes, rows: table_rows } = block.tables;
            blocks.push(v1::RowBlock { tables, name_bytes, table_rows, schema, frame });
        }
        if let Some(memory) = &mut self.memory {
            memory.count(&mut blocks);
        }
        let intact_from = self.intact_from(batch.range.first).await;
        self.stream
            .outbox
            .send(Event::Message(wire::message(&self.start, batch, blocks, lag, intact_from)))
            .await
    }

    /// The lowest offset to which the client may seek, if it is known to be below `first`. Asks once for each deletion.
    async fn intact_from(&mut self, first: Version) -> Option<u64> {
        if self.intact.is_none_or(|(known, _)| known != first) {
            let (topic, vgroup) = self.key();
            self.intact =
                Some((first, self.stream.engine.router.route(vgroup).ok()?.intact_from(topic).await.ok()?));
        }
        self.intact.map(|(_, from)| from.0).filter(|from| *from < first.0)
    }
}
