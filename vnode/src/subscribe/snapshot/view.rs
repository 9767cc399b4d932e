//! The tables of a vnode as one snapshot of one topic shows them.

use std::sync::Arc;

use model::{Result, TableUid, Version};
use parking_lot::RwLock;

use crate::replica::Replica;
use crate::state::{SnapshotState, VnodeState};
use crate::subscribe::compiled::{Compiled, Source, TopicCache};
use crate::subscribe::evaluate::{BlockSchemas, Evaluator};
use crate::subscribe::rows::RunTable;
use crate::subscribe::{Range, ReadTracker, SubscribeRequest};

/// A snapshot's message is full with this many bytes. A reader holds up to three messages.
pub(super) const MESSAGE_BYTES_MAX: usize = 2 << 20;

/// What a reader needs to begin or resume a snapshot.
#[derive(Clone)]
pub(in crate::subscribe) struct Shared {
    pub(in crate::subscribe) replica: Arc<Replica>,
    pub(in crate::subscribe) topics: Arc<TopicCache>,
    pub(in crate::subscribe) tracker: Arc<ReadTracker>,
}

pub(super) struct View {
    pub(super) shared: Shared,
    pub(super) request: SubscribeRequest,
    pub(super) topic: Arc<Compiled>,
    pub(super) version: Version,
}

impl View {
    pub(super) fn state(&self) -> &RwLock<VnodeState> {
        &self.shared.replica.state
    }

    /// The group's state of this snapshot, unless it has been finished or replaced.
    pub(super) fn snapshot<'a>(&self, state: &'a VnodeState) -> Option<&'a SnapshotState> {
        let stored = state.groups.get(self.request.topic, &self.request.group)?.snapshot.as_ref();
        stored.filter(|stored| stored.version == self.version)
    }

    /// Whether what was read through this view so far is valid. Once false, it stays false.
    pub(super) fn is_current(&self) -> bool {
        // Retention also prunes the history of tables and tags.
        let is_retained = self.shared.replica.group.log().first_version() <= self.version;
        let state = self.state().read();
        let definition_version = state.topics.get(self.request.topic).map(|topic| topic.definition_version);
        is_retained
            && self.snapshot(&state).is_some()
            && definition_version == Some(self.topic.definition_version)
    }

    pub(super) fn range(&self) -> Range {
        let first = self.shared.replica.group.log().first_version();
        Range { position: self.version, first, end: self.state().read().applied().next(), in_snapshot: true }
    }

    /// Rows or events that fill a message.
    pub(super) fn message_items(&self) -> usize {
        usize::try_from(self.request.options.min_poll_rows).unwrap_or(usize::MAX).max(1)
    }

    /// Whether the topic shows each of the tables.
    pub(super) fn shows(&self, tables: &[Option<RunTable>]) -> Result<Vec<bool>> {
        let Source::Stable { stable, .. } = self.topic.source else {
            return Ok(tables.iter().map(Option::is_some).collect());
        };
        let evaluator = Evaluator {
            topic: &self.topic,
            state: self.state(),
            exclude_replicated: false,
            excluded_mark: 0,
            by_write: false,
            block_schemas: &mut BlockSchemas::new(),
            counters: &self.shared.tracker.results.counters,
        };
        evaluator.passes(stable, tables)
    }
}

/// The smallest uid after `uid`.
pub(super) const fn after(uid: TableUid) -> TableUid {
    TableUid(uid.0.saturating_add(1))
}
