//! What the supervisor gives to a running alert.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;

use change_tasks::Signal;
use model::{Error, Result, VgroupId};
use tokio::sync::Semaphore;

use super::definition::Definition;
use super::offsets::PendingOffsets;
use super::uptime::Uptime;
use super::waits::Waits;
use crate::service::{AlertStatus, RuleState};

/// How many alerts load their state at a time, and how many reads hold rows.
const READERS_MAX: usize = 16;

/// One definition of an alert, on the node that runs it. The alert has ended when every copy is dropped.
#[derive(Clone)]
pub(super) struct Task {
    pub rules: Arc<RuleState>,
    pub definition: Arc<Definition>,
    /// That of the alarms, which this node leads.
    pub vgroup: VgroupId,
    pub uptime: Arc<Uptime>,
    pub shared: Arc<Shared>,
    /// It stops the alert when the node stops, and before the alert starts with a reloaded definition.
    pub signal: Signal,
}

/// What all alerts of a node share.
pub(super) struct Shared {
    /// Limits the alerts that load their state or list their tables.
    pub loaders: Semaphore,
    /// Limits the reads of rows.
    pub readers: Semaphore,
    pub waits: Waits,
    pub offsets: PendingOffsets,
    /// How many tables have running alerts.
    pub tables: AtomicUsize,
}

impl Default for Shared {
    fn default() -> Self {
        Self {
            loaders: Semaphore::new(READERS_MAX),
            readers: Semaphore::new(READERS_MAX),
            waits: Waits::default(),
            offsets: PendingOffsets::default(),
            tables: AtomicUsize::new(0),
        }
    }
}

impl Task {
    pub fn report(&self, status: AlertStatus) {
        self.rules.alert_statuses.lock().insert(self.definition.alert.id, status);
    }

    /// Fails if another node may have run the alert since this one led in `term`.
    pub async fn confirm(&self, term: u64) -> Result<()> {
        match self.rules.leaders.confirm(self.vgroup).await? == term {
            true => Ok(()),
            false => Err(Error::not_leader(self.vgroup.0, None)),
        }
    }
}
