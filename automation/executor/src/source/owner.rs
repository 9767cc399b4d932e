//! What a source needs from the executor that runs it.

use async_trait::async_trait;
use model::executor::EventKind;
use model::{Error, Result};

use crate::Host;

/// What a source stores through and reports to.
#[async_trait]
pub(crate) trait Owner: Send + Sync {
    fn host(&self) -> &dyn Host;
    /// Returns once the dead letters are stored.
    async fn record(&self, letters: Vec<EventKind>) -> Result<()>;
    /// A source has started once the broker has accepted its subscription. It stays so during an outage.
    fn set_state(&self, has_started: bool, problem: Option<Error>);
    fn set_lag(&self, records: u64);
    fn count(&self, counts: Counts);
    /// Records an ERROR event if the rate limits allow it.
    fn failed(&self, error: &Error);
    /// Records an ERROR event about messages that the broker no longer has.
    fn lost(&self, error: &Error);
    /// Notes whether the broker is known to hold the MQTT session `name`, and returns the previous note. The server is told of
    /// a held one.
    fn note_session(&self, name: &str, is_held: bool) -> bool;
    /// Notes the session as held if the server has been told so, perhaps by another executor.
    async fn recall_session(&self, name: &str) -> Result<()>;
    /// Returns once the server has stored that the broker holds the session.
    async fn store_session(&self, name: &str) -> Result<()>;
}

/// The messages of one attempt at a pack, by outcome.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Counts {
    pub(crate) stored: u64,
    pub(crate) dead_letters: u64,
    pub(crate) to_retry: u64,
}
