//! The registry of executors that the leader keeps for one term.

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::registry::Registry;

/// The registry of one term, with its clock.
#[derive(Debug)]
pub(super) struct TermRegistry {
    pub(super) term: u64,
    pub(super) started: Instant,
    pub(super) registry: Mutex<Registry>,
    pub(super) changed: watch::Sender<()>,
}

impl TermRegistry {
    /// Runs `step` with the registry and the current time.
    pub(super) fn with<T>(&self, step: impl FnOnce(&mut Registry, u64) -> T) -> T {
        let mut registry = self.registry.lock();
        step(&mut registry, u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX))
    }
}
