//! The service that executes the statements on streams.

use std::sync::Arc;

use engine::Engine;

/// Executes the statements on streams. [`crate::StreamSupervisor`] runs the streams.
#[derive(Debug)]
pub struct Streams {
    pub(crate) engine: Arc<Engine>,
}

impl Streams {
    /// Starts no task.
    #[must_use]
    pub const fn new(engine: Arc<Engine>) -> Self {
        Self { engine }
    }
}
