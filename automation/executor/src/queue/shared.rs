//! What the queues of an executor share.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64};

use tokio::runtime::Handle;

use super::chains::Active;
use crate::lifecycle::Context;

/// What the queues of an executor share.
pub(super) struct Shared {
    pub(super) context: Arc<Context>,
    /// Makes the calls to the server.
    pub(super) server: Handle,
    /// Runs the nodes.
    pub(super) workers: Handle,
    pub(super) active: Arc<Active>,
    pub(super) is_only_executor: AtomicBool,
    /// Counts the partitions that this executor has begun to read.
    pub(super) assignment_epoch: AtomicU64,
}

impl Shared {
    pub(super) fn new(context: Arc<Context>, workers: Handle) -> Self {
        Self {
            context,
            server: Handle::current(),
            workers,
            active: Arc::default(),
            is_only_executor: AtomicBool::new(false),
            assignment_epoch: AtomicU64::new(0),
        }
    }
}
