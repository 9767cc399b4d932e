//! The state of a running source.

use std::sync::Arc;

use model::Error;
use model::executor::Share;
use model::integration::IntegrationId;
use tokio::runtime::Handle;
use tokio::time::Instant;

use super::health::Health;
use super::owner::Owner;
use crate::stop::Stop;

/// What the tasks and threads of a running source share.
pub(super) struct Reading {
    pub(super) id: IntegrationId,
    pub(super) revision: u64,
    pub(super) pack_messages_max: usize,
    pub(super) owner: Arc<dyn Owner>,
    pub(super) health: Arc<Health>,
    /// Runs the calls to the server.
    pub(super) server: Handle,
    pub(super) stop: Stop,
}

/// What the server's last orders allow this executor.
#[derive(Clone, Debug)]
pub(crate) struct Lease {
    /// From then on, another executor may run its sources.
    pub(crate) end: Instant,
    /// Its place among the executors of each spread source.
    pub(crate) shares: Vec<(IntegrationId, Share)>,
}

/// The panic's own text is left out, because it may hold a secret or a message.
pub(crate) fn panicked() -> Error {
    Error::internal("the source panicked")
}
