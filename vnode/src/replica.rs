//! The handles of a running vnode that its background tasks, scans and subscriptions share.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::future::BoxFuture;
use model::{
    Clock, Code, DatabaseInfo, Error, Result, ServiceReader, TableSchema, TableUid, TopicId, Version,
    VgroupId,
};
use parking_lot::{Mutex, RwLock};
use raft::Group;
use store::{SchemaSource, VnodeMemory};
use tokio::sync::watch;
use wal::{Disk, Kind};

use crate::blocking::blocking;
use crate::held_space::HeldSpace;
use crate::options::{OptionsSource, ReaderSource, WalHold};
use crate::power_loss::PowerLoss;
use crate::propose::Proposer;
use crate::record::{Interest, OffsetRecord};
use crate::served_rows::{ServedRows, TrackingMode};
use crate::state::{Feed, VnodeState};

/// This node's replica of a vgroup: the Raft group, its state machine and the proposer.
pub(crate) struct Replica {
    pub(crate) vgroup: VgroupId,
    pub(crate) group: Arc<Group<VnodeState>>,
    pub(crate) state: Arc<RwLock<VnodeState>>,
    pub(crate) proposer: Arc<Proposer>,
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) memory: Arc<VnodeMemory>,
    pub(crate) space: Arc<HeldSpace>,
    /// `None` without a cluster.
    pub(crate) authority: Option<Arc<dyn OptionsSource>>,
    pub(crate) services: Services,
    pub(crate) served: Arc<ServedRows>,
    /// The last one.
    pub(crate) power_loss: Option<PowerLoss>,
    /// What scrubs, streams and the compression have found in the WAL.
    pub(crate) damaged_segments: wal::DamagedSegments,
    /// Set when the vnode starts to close. Ends waiting readers and background tasks.
    pub(crate) closing: watch::Sender<bool>,
}

/// The streams, alerts, integrations and queues that read this vgroup.
pub(crate) struct Services {
    pub(crate) source: Option<Arc<dyn ReaderSource>>,
    /// The feed of each alert, so that its definition is parsed once. Locked before the state.
    pub(crate) alert_feeds: Mutex<BTreeMap<TopicId, Feed>>,
}

impl Replica {
    /// The database, with its current options.
    pub(crate) fn database(&self) -> Arc<DatabaseInfo> {
        self.proposer.database()
    }

    /// The streams, alerts, integrations and queues that read this vgroup. The state must not be locked.
    pub(crate) fn service_readers(&self) -> Vec<ServiceReader> {
        self.services.source.as_ref().map_or_else(Vec::new, |source| source.readers(self.vgroup))
    }

    /// Whether it has a topic or a service.
    pub(crate) fn may_have_readers(&self) -> bool {
        let has_topic = self.state.read().topics.iter().next().is_some();
        has_topic || !self.service_readers().is_empty()
    }

    /// Like [`VnodeState::skip_hidden`]. An integration or a queue has not lost the messages before its start either.
    pub(crate) fn skip_hidden(
        &self,
        topic: TopicId,
        group: &str,
        position: Version,
        first: Version,
    ) -> Version {
        let unread = self.state.read().skip_hidden(topic, group, position, first);
        if unread >= first {
            return unread;
        }
        let start = self.service_readers().into_iter().find_map(|reader| match reader {
            ServiceReader::Group { topic: id, group: name, start } if id == topic && name == group => {
                Some(start)
            }
            _ => None,
        });
        let Some(start) = start.filter(|start| *start >= position) else { return unread };
        let state = self.state.read();
        let start = start.max(state.split.origin.unwrap_or_default());
        let passed = state.skip_passed(&Interest::Group { topic, group: group.to_owned() }, start);
        if state.skip_hidden(topic, group, passed, first) >= first { first } else { unread }
    }

    /// Records the damaged segment, if `error` or one of its causes names one.
    pub(crate) fn note_log_error(&self, error: &(dyn std::error::Error + 'static)) {
        for cause in std::iter::successors(Some(error), |&cause| cause.source()) {
            if let Some(wal::WalError::Damaged(damage)) = cause.downcast_ref::<wal::WalError>() {
                self.damaged_segments.record(damage);
            }
        }
    }

    /// Must return before a client learns of any row number up to `next_row`. See [`ServedRows::cover`].
    pub(crate) async fn serve_rows(&self, next_row: u64) -> Result<()> {
        self.served.cover(next_row, self.clock.now_ns()).await
    }

    /// See [`ServedRows::maintain`].
    pub(crate) async fn maintain_served_rows(&self) {
        let mode = if !self.group.is_alone() {
            TrackingMode::Replicated
        } else if self.group.failure().is_none() {
            // A group without a failure has applied its padding.
            TrackingMode::Alone { next_row: self.state.read().rows.next() }
        } else {
            TrackingMode::AwaitingJump
        };
        self.served.maintain(mode, self.clock.now_ns()).await;
    }

    /// What the applied records hold, apart from what is unread.
    pub(crate) fn applied_hold(&self) -> WalHold {
        // No hold times out while the clock is in doubt.
        let now_ns = self.clock.expiry_now_ns().unwrap_or(i64::MIN);
        let state = self.state.read();
        WalHold { last: state.applied(), from: state.retain_from(now_ns), unread: None }
    }

    /// Includes the keep versions and commits that are not applied yet. A leader may have committed one just before it failed.
    pub(crate) async fn wal_hold(&self) -> Result<WalHold> {
        let (mut hold, log) = (self.applied_hold(), self.group.log());
        let end = log.next_version();
        if hold.last.next() >= end {
            return Ok(hold);
        }
        blocking(move || {
            let mut reader = log.reader(hold.last.next());
            while reader.position() < end
                && let Some(record) = reader.next().map_err(Error::internal)?
            {
                hold.last = record.version;
                let (held, from) = match record.kind {
                    Kind::Offset => match OffsetRecord::decode(&record.body)? {
                        OffsetRecord::Keep { from } => (&mut hold.from, from),
                        OffsetRecord::Commit { offset, .. } | OffsetRecord::CommitRow { offset, .. } => {
                            (&mut hold.unread, offset)
                        }
                        _ => continue,
                    },
                    // A reloaded topic may show what it hid.
                    Kind::Topic => (&mut hold.unread, Version::ZERO),
                    _ => continue,
                };
                *held = Some(held.map_or(from, |held| held.min(from)));
            }
            Ok(hold)
        })
        .await
    }

    /// Waits for `work`, but drops it and fails with [`Code::ShuttingDown`] once the vnode is closing.
    pub(crate) async fn until_closing<T>(&self, work: BoxFuture<'_, Result<T>>) -> Result<T> {
        let mut closing = self.closing.subscribe();
        tokio::select! {
            biased;
            _ = closing.wait_for(|closing| *closing) => Err(Error::of(Code::ShuttingDown)),
            done = work => done,
        }
    }

    pub(crate) fn schemas(&self) -> Schemas {
        Schemas::of(&self.state)
    }
}

/// Reads current schemas and table names from the state.
pub(crate) struct Schemas(Arc<RwLock<VnodeState>>);

impl Schemas {
    pub(crate) fn of(state: &Arc<RwLock<VnodeState>>) -> Self {
        Self(Arc::clone(state))
    }
}

impl SchemaSource for Schemas {
    fn schema(&self, owner: TableUid) -> Option<Arc<TableSchema>> {
        self.0.read().current_schema(owner).cloned()
    }

    fn table_name(&self, owner: TableUid, table: TableUid) -> Option<Arc<str>> {
        let state = self.0.read();
        state.tables.owner(table).filter(|found| *found == owner)?;
        state.tables.name(table).map(Into::into)
    }
}
