//! What the writers of the logs on one node share.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicI64;

use engine::Engine;
use model::integration::IntegrationId;
use row_writer::RowWriter;
use tokio::sync::Mutex;

/// The logs of one node. Its methods act as root, so callers check privileges first.
#[derive(Debug)]
pub struct SystemLogs {
    pub(crate) engine: Arc<Engine>,
    pub(crate) writer: Arc<RowWriter>,
    pub(crate) last_event_step: AtomicI64,
    pub(crate) creating_event_tables: Mutex<()>,
    /// What this node has added to each owner's dead letters since it checked their size.
    pub(crate) unchecked_letter_bytes: parking_lot::Mutex<BTreeMap<IntegrationId, u64>>,
}

impl SystemLogs {
    /// Creates no database until it is needed.
    #[must_use]
    pub fn new(engine: Arc<Engine>, writer: Arc<RowWriter>) -> Self {
        Self {
            engine,
            writer,
            last_event_step: AtomicI64::new(0),
            creating_event_tables: Mutex::default(),
            unchecked_letter_bytes: parking_lot::Mutex::default(),
        }
    }
}
