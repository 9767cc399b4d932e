//! The state as the log's state machine: applies records, tells the shell what came of each.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::{Error, Result, SharedLevel, Version};
use tokio::sync::watch;
use tracing::{debug, error};

use super::history::History;
use super::notify::Notices;
use crate::state::{Command, Event, Metadata, MnodeState, MqttSessions};

/// Outcomes kept for proposers that have not fetched them; those that never will have been cancelled.
const OUTCOMES_MAX: usize = 4_096;

/// What a proposer wants to know of its command.
#[derive(Debug, Default)]
pub(super) struct Outcome {
    pub(super) refused: Option<Error>,
    pub(super) unchanged: bool,
    pub(super) intent: Option<u64>,
    /// Whether this is the outcome of an earlier attempt.
    pub(super) is_repeated: bool,
    /// The term in which this node learned the outcome. 0 if nothing had to be logged.
    pub(super) term: u64,
}

impl Outcome {
    pub(super) const fn is_logged(&self) -> bool {
        self.term > 0
    }

    pub(super) fn of(events: &[Event]) -> Self {
        let mut outcome = Self::default();
        for event in events {
            match event {
                Event::Refused(error) => outcome.refused = Some(error.clone()),
                Event::Unchanged => outcome.unchanged = true,
                Event::Intent(id) => outcome.intent = Some(*id),
                Event::Repeated { is_unchanged, intent } => {
                    (outcome.is_repeated, outcome.unchanged, outcome.intent) = (true, *is_unchanged, *intent);
                }
                _ => {}
            }
        }
        outcome
    }
}

/// State, outcomes, and the way to whoever waits.
#[derive(Debug)]
pub(super) struct Machine {
    pub(super) state: MnodeState,
    /// Updated before any waiter is woken, so a statement is in the caches by the time it returns.
    pub(super) metadata: watch::Sender<Arc<Metadata>>,
    pub(super) mqtt_sessions: watch::Sender<Arc<MqttSessions>>,
    /// A record that does not decode: nothing after it may be trusted.
    pub(super) failed: Option<Error>,
    pub(super) history: History,
    /// The size of the records that were applied since the last checkpoint began.
    pub(super) bytes_since_checkpoint: usize,
    outcomes: BTreeMap<u64, Outcome>,
    notices: Arc<Notices>,
    level: SharedLevel,
}

impl Machine {
    pub(super) fn new(state: MnodeState, notices: Arc<Notices>, level: SharedLevel) -> Self {
        level.raise(state.level());
        let metadata = watch::Sender::new(Arc::new(Metadata::of(&state)));
        let mqtt_sessions = watch::Sender::new(Arc::clone(state.mqtt_sessions()));
        Self {
            state,
            metadata,
            mqtt_sessions,
            failed: None,
            history: History::default(),
            bytes_since_checkpoint: 0,
            outcomes: BTreeMap::new(),
            notices,
            level,
        }
    }

    /// What became of the proposal that got this version.
    pub(super) fn take_outcome(&mut self, version: Version) -> Result<Outcome> {
        self.outcomes
            .remove(&version.get())
            .ok_or_else(|| Error::internal(format_args!("command result has expired: version={version}")))
    }
}

impl raft::StateMachine for Machine {
    fn apply(&mut self, record: &raft::Committed) {
        if record.kind != wal::Kind::Command || self.failed.is_some() {
            return;
        }
        let command = match Command::decode(&record.body) {
            Ok(command) => command,
            Err(e) => {
                error!(version = %record.version, "cannot decode a metadata record");
                self.failed = Some(e);
                return;
            }
        };
        self.bytes_since_checkpoint = self.bytes_since_checkpoint.saturating_add(record.body.len());
        self.history.note(&self.state, &command, record.time_ns);
        let events = self.state.apply(record.version, &command, record.time_ns);
        self.level.raise(self.state.level());
        debug!(version = %record.version, events = events.len(), "applied");
        self.outcomes.insert(record.version.get(), Outcome::of(&events));
        while self.outcomes.len() > OUTCOMES_MAX {
            self.outcomes.pop_first();
        }
        // First, so that whoever sees that a user was dropped also sees the end of its sessions.
        if self.state.mqtt_sessions().version() == record.version {
            self.mqtt_sessions.send_replace(Arc::clone(self.state.mqtt_sessions()));
        }
        if self.state.metadata_version() == record.version {
            self.metadata.send_replace(Arc::new(Metadata::of(&self.state)));
        }
        // From here and not from the proposer, which may have been cancelled.
        self.notices.publish(events);
    }
}
