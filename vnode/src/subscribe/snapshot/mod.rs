//! Snapshot mode: a group reads what is stored at some version, and then the WAL from that version.
//!
//! `start` decides whether a reader begins or resumes a snapshot. `producer` builds the messages on blocking threads, from
//! the table definitions in `events` and the stored `rows`, which both see the vnode through a `view`. `hold` releases the
//! WAL once the group has caught up. `docs/internals/positions.md` describes the positions.

mod events;
mod hold;
mod producer;
mod rows;
mod start;
mod view;

use std::sync::Arc;
use std::time::Duration;

use model::{Result, Version};
use store::StoreSnapshot;
use tokio::sync::mpsc;

use self::producer::Produced;
use self::start::Start;
use self::view::View;
use super::core::{check_owner, no_topic};
use super::{Batch, Read, SubscribeRequest};
use crate::propose::control;
use crate::record::{SnapshotCursor, SnapshotRecord, SnapshotStep};
use crate::replica::Replica;

pub(super) use hold::Hold;
pub(super) use view::Shared;

/// How long a read waits for a message before other vgroups get their turn.
const READ_WAIT_MAX: Duration = Duration::from_millis(200);

/// One consumer's reader of a snapshot.
pub(super) struct SnapshotReader {
    view: Arc<View>,
    /// The position after the last message that was returned.
    cursor: SnapshotCursor,
    /// Versions that retention deleted during an earlier snapshot, until they are reported.
    gap: Option<(Version, Version)>,
    messages: mpsc::Receiver<Result<Produced>>,
}

/// The result of [`SnapshotReader::read`].
pub(super) enum Next {
    Read(Read),
    /// The producer has stopped. Open the reader again with this request.
    Reopen(SubscribeRequest),
    /// The WAL follows.
    Finished,
}

impl SnapshotReader {
    /// Begins or resumes a snapshot. Returns `None` if the request is served from the WAL alone.
    pub(super) async fn open(shared: &Shared, request: &SubscribeRequest) -> Result<Option<Self>> {
        let Shared { replica, tracker, .. } = shared;
        let retained = replica.group.log().first_version();
        let start = start::decide(&replica.state.read(), retained, request)?;
        let (version, cursor, store, lost_from) = match start {
            Start::Wal => return Ok(None),
            Start::Forget => {
                let record = record_of(request, SnapshotStep::Forget);
                replica.proposer.durable(|state, _, _| control::snapshot(state, record)).await?;
                return Ok(None);
            }
            Start::Resume { version, cursor, lost_from } => {
                (version, cursor, replica.state.read().store.snapshot(), lost_from)
            }
            Start::Begin { lost_from } => {
                let Some((version, store)) = begin(replica, request).await? else { return Ok(None) };
                (version, SnapshotCursor::Start, store, lost_from)
            }
        };
        let definition = replica.state.read().topics.get(request.topic).cloned();
        let schema_of = |owner| replica.state.read().current_schema(owner).cloned();
        let topic = shared.topics.get(&*definition.ok_or_else(|| no_topic(request))?, schema_of)?;
        let view = Arc::new(View { shared: shared.clone(), request: request.clone(), topic, version });
        let gap = lost_from.map(|from| (from, retained));
        let count = |range| replica.group.log().count_records(range);
        if let Some((from, to)) = gap
            && tracker.gap(&(request.topic, request.group.clone()), from, to, count)
        {
            let (vgroup, group) = (replica.vgroup, &request.group);
            tracing::warn!(%vgroup, %group, %from, next = %to, "retention overtook a snapshot, which starts again");
        }
        let messages = producer::spawn(Arc::clone(&view), store, &cursor);
        Ok(Some(Self { view, cursor, gap, messages }))
    }

    /// The version at which the WAL follows.
    pub(super) fn version(&self) -> Version {
        self.view.version
    }

    pub(super) async fn read(&mut self) -> Result<Next> {
        let view = &self.view;
        if let Some(gap) = self.gap.take() {
            let notice = Batch::of_gap(view.version, gap, view.range());
            let notice = Batch { snapshot: Some(self.cursor.clone()), ..notice };
            return Ok(Next::Read(Read::Batch(Box::new(notice))));
        }
        let received = tokio::time::timeout(READ_WAIT_MAX, self.messages.recv()).await;
        check_owner(&view.state().read(), &view.request)?;
        let Ok(received) = received else { return Ok(Next::Read(Read::Timeout(view.range()))) };
        match received.transpose()? {
            Some(Produced::Message(mut batch)) => {
                self.cursor = batch.snapshot.clone().unwrap_or(SnapshotCursor::End);
                batch.range = view.range();
                Ok(Next::Read(Read::Batch(batch)))
            }
            Some(Produced::End) => self.finish().await.map(|()| Next::Finished),
            None => {
                let (position, snapshot) = (Some(view.version), Some(self.cursor.clone()));
                Ok(Next::Reopen(SubscribeRequest { position, snapshot, ..view.request.clone() }))
            }
        }
    }

    /// Commits the end if nothing follows the committed cursor, because the consumer then has no message to commit.
    async fn finish(&self) -> Result<()> {
        let view = &self.view;
        if view.snapshot(&view.state().read()).is_none_or(|stored| stored.cursor != self.cursor) {
            return Ok(());
        }
        let is_uncommitted =
            view.state().read().groups.is_uncommitted(view.request.topic, &view.request.group);
        let end = if is_uncommitted {
            SnapshotStep::EndEmpty { version: view.version }
        } else {
            SnapshotStep::Commit { version: view.version, cursor: SnapshotCursor::End }
        };
        let record = record_of(&view.request, end);
        view.shared.replica.proposer.pipelined(|state, _, _| control::snapshot(state, record)).await.map(drop)
    }
}

/// Logs the start of a snapshot, and returns its version and rows. `None` if the children of a split serve it.
async fn begin(replica: &Replica, request: &SubscribeRequest) -> Result<Option<(Version, StoreSnapshot)>> {
    let (record, mut store) = (record_of(request, SnapshotStep::Begin), None);
    // Nothing is in flight meanwhile, so these are exactly the rows before the record.
    let logged = replica.proposer.durable(|state, _, _| {
        store = Some(state.store.snapshot());
        control::snapshot(state, record)
    });
    let version = logged.await?;
    let state = replica.state.read();
    check_owner(&state, request)?;
    let has_begun = state
        .groups
        .get(request.topic, &request.group)
        .is_some_and(|group_state| group_state.snapshot.is_some());
    Ok(version.zip(store).filter(|_| has_begun))
}

fn record_of(request: &SubscribeRequest, step: SnapshotStep) -> SnapshotRecord {
    let SubscribeRequest { topic, consumer, epoch, .. } = *request;
    SnapshotRecord { topic, group: request.group.clone(), consumer, epoch, sequence: None, step }
}
