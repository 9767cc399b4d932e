//! What the integrations and queues of an executor share.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use model::executor::EventKind;
use model::integration::IntegrationId;
use model::{Code, Error, Result};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::timeout;

use crate::events::{Events, event_bytes};
use crate::{Host, Settings};

const RECORD_TIMEOUT: Duration = Duration::from_secs(30);
/// A call ends with the dead letter that reaches this.
const RECORD_BYTES_MAX: usize = 8 << 20;

/// What the integrations and queues of an executor share.
#[derive(Debug)]
pub(crate) struct Context {
    pub(crate) host: Arc<dyn Host>,
    pub(crate) settings: Settings,
    pub(crate) events: Events,
    /// Notified when an integration's phase changes.
    pub(crate) phase_changed: Notify,
    /// The sessions in which its MQTT sources have subscribed.
    pub(crate) mqtt_sessions: Mutex<BTreeSet<String>>,
}

impl Context {
    /// Returns once the events are stored. No rate limit applies.
    pub(crate) async fn record(&self, id: IntegrationId, events: Vec<EventKind>) -> Result<()> {
        let mut events = events.into_iter();
        while events.len() > 0 {
            let (mut call, mut bytes) = (Vec::new(), 0);
            while bytes < RECORD_BYTES_MAX
                && let Some(kind) = events.next()
            {
                bytes += event_bytes(&kind);
                call.push(self.events.event(id, kind));
            }
            let recorded = timeout(RECORD_TIMEOUT, self.host.record(call)).await;
            recorded.unwrap_or_else(|_| Err(Error::with(Code::Unreachable, "timed out")))?;
        }
        Ok(())
    }
}
