//! Runs integrations, which forward topics to other systems, sources, which read from brokers, and the queues of rule
//! chains. All are at least once.
//!
//! An [`Executor`] reaches the server only through a [`Host`], so the same code runs inside the server and in a process
//! of its own. It stores nothing: the catalog, the placement and the offsets are the server's.
//!
//! Each module imports only those after it:
//!
//! 1. `supervisor`, `dry_run`: the first reports to the server, follows its orders and answers checks. The second runs
//!    rule chains without a server.
//! 2. `queue`, `compiler`, `nodes`: pass the messages of queues through rule chains, whose nodes may call other systems.
//! 3. `lifecycle`, `events`: start, restart and stop one integration or source, and record what happens to it.
//! 4. `source`: reads a broker, and acknowledges what the server has stored.
//! 5. `config`, `sink`: an integration's configuration, and the clients of other systems.
//! 6. `template`, `envelope`, `sink_context`, `delivery`: what is sent, and the settings that all sinks share.
//! 7. `managed`: reads topics in a consumer group and commits what has been delivered. It knows no sink.
//! 8. `pack`: decides what to send, retry and give up.
//! 9. `item`, `work`: the rows and messages that are delivered.
//! 10. `backoff`, `settings`, `statistics`, `address`, `slow_call`, `stop`, `workers`: settings and helpers.

mod address;
mod backoff;
mod compiler;
mod config;
mod delivery;
pub mod dry_run;
mod envelope;
mod events;
mod item;
mod lifecycle;
mod managed;
mod nodes;
mod pack;
mod queue;
mod settings;
mod sink;
mod sink_context;
mod slow_call;
mod source;
mod statistics;
mod stop;
mod supervisor;
mod template;
mod work;
mod workers;

use std::fmt::Debug;

use async_trait::async_trait;
use model::Result;
use model::dead_letter::{RetryCall, RetryPage};
use model::executor::{Event, Orders, Report};
use model::integration::IntegrationId;
use model::rules::{CallId, Reply, Request};
use model::source_pack::{Outcome, Pack, SessionCall, WalEpoch};

pub use compiler::compiler;
pub use rules::serve_if_script_process;
pub use settings::{
    AckStrategy, EventSettings, IntegrationSettings, MessageSettings, RuleSettings, Settings, SmtpSecurity,
    SmtpSettings, StatsSettings,
};
pub use sink::tls::certificate_validity;
pub use supervisor::Executor;

/// The server, as an executor sees it. The executor may cancel any call by dropping its future.
#[async_trait]
pub trait Host: Debug + Send + Sync {
    /// Sends the executor's state, and returns what it is to do. May wait for up to [`Report::wait_ms`].
    async fn sync(&self, report: Report) -> Result<Orders>;

    /// Stores events and dead letters.
    async fn record(&self, events: Vec<Event>) -> Result<()>;

    /// Reads the dead letters that are marked for a retry, or stores what has become of them.
    async fn retry_dead_letters(&self, call: RetryCall) -> Result<RetryPage>;

    /// Makes the calls of rule nodes, and returns one result for each. Those about one originator take effect in order.
    /// `ids` has one for each request, or is empty if the requests are never resent.
    async fn call(&self, requests: Vec<Request>, ids: Vec<CallId>) -> Result<Vec<Result<Reply>>>;

    /// Stores the messages of a source by its current mapping, and returns one outcome for each. After an error, all of
    /// them count as failed. It waits for up to two minutes if rows without timestamps run ahead of the clock.
    async fn ingest(&self, pack: Pack) -> Result<Vec<Outcome>>;

    /// Makes the stored rows and the dead letters of a source survive a power loss. If the result differs from that of the
    /// previous call, those that were stored since then may already be lost.
    async fn make_durable(&self, source: IntegrationId) -> Result<WalEpoch>;

    /// Returns whether an MQTT source has subscribed in a session before, and stores that it has if the call says so.
    async fn source_session(&self, _call: SessionCall) -> Result<bool> {
        Ok(false)
    }

    /// Creates a consumer that may join the group of an integration or a queue.
    ///
    /// # Errors
    /// The configuration is not valid.
    fn consumer(&self, config: client::ConsumerSettings) -> Result<client::Consumer>;
}

#[cfg(test)]
mod tests {
    #[test]
    fn no_module_imports_a_higher_layer() {
        assert_eq!(layers::violations(env!("CARGO_MANIFEST_DIR")).unwrap(), [""; 0]);
    }
}
