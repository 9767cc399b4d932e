//! What the writers of the logs on one node share.

use std::sync::Arc;
use std::sync::atomic::AtomicI64;

use engine::Engine;
use tokio::sync::Mutex;

/// The logs of one node. Its methods act as root, so callers check privileges first.
#[derive(Debug)]
pub struct SystemLogs {
    pub(crate) engine: Arc<Engine>,
    pub(crate) last_event_step: AtomicI64,
    pub(crate) creating_event_tables: Mutex<()>,
}

impl SystemLogs {
    /// Creates no database until it is needed.
    #[must_use]
    pub fn new(engine: Arc<Engine>) -> Self {
        Self { engine, last_event_step: AtomicI64::new(0), creating_event_tables: Mutex::default() }
    }
}
