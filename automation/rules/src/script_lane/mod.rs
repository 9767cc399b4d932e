//! What the messages of one partition share to run scripts: the batches, and the line that keeps their order.

mod line;

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use model::Result;
use model::rules::Message;

pub(crate) use self::line::Place;
use self::line::{Count, Line};
use crate::script::{Batcher, Script, ScriptResult};

/// A message that has passed more nodes is probably in a loop. Others no longer wait for it, and it can time out while it
/// waits for a script.
pub(crate) const ORDERED_NODES_MAX: u32 = 64;

/// Batches the script calls of messages, and keeps later messages from overtaking them meanwhile.
#[derive(Default)]
pub struct ScriptLane {
    batcher: Arc<Batcher>,
    line: Line,
    waiting: AtomicU32,
}

impl ScriptLane {
    /// Whether a message is waiting for a script. A script has its own time limit, so this is no reason for a timeout.
    #[must_use]
    pub fn is_waiting(&self) -> bool {
        self.waiting.load(Ordering::Relaxed) > 0
    }

    /// Whether a message is waiting for a script that has been slowed down. Its pack can then take hours.
    #[must_use]
    pub fn is_resting(&self) -> bool {
        self.batcher.is_resting()
    }

    pub(crate) fn place(lane: Option<&Self>) -> Place<'_> {
        Place::new(lane.map(|lane| &lane.line))
    }

    /// Runs `script` for a message that has passed `executions` nodes.
    pub(crate) async fn call<T: ScriptResult>(
        &self,
        script: &Script,
        message: &Message,
        executions: u32,
    ) -> Result<T> {
        let _waiting = (executions <= ORDERED_NODES_MAX).then(|| Count::new(&self.waiting));
        self.batcher.call(script, message).await
    }
}
