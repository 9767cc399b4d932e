//! Runs integrations, which forward topics to other systems, sources, which read from brokers, and the queues of rule
//! chains. All are at least once.
//!
//! An [`Executor`] reaches the server only through a [`Host`], so the same code runs inside the server and in a process
//! of its own. It stores nothing: the catalog, the placement and the offsets are the server's.
//!
//! The layers, from the top:
//! - `supervisor` reports to the server, follows its orders and answers checks.
//! - `lifecycle` starts, restarts and stops one integration or source.
//! - `source` reads a broker, and acknowledges what the server has stored. It shares the connections of `sink`.
//! - `queue` passes the messages of queues through rule chains, and `nodes` has the nodes that call other systems.
//! - `managed` reads topics in a consumer group and commits what has been delivered. It knows no sink.
//! - `pack` decides what to send, retry and give up. It is synchronous.

mod backoff;
mod compiler;
mod config;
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
mod source;
mod supervisor;
mod template;
mod workers;

use std::fmt::Debug;

use async_trait::async_trait;
use model::Result;
use model::dead_letter::{RetryCall, RetryPage};
use model::executor::{Event, Orders, Report};
use model::integration::IntegrationId;
use model::rules::{Reply, Request};
use model::source_pack::{Outcome, Pack, WalEpoch};

pub use compiler::compiler;
pub use settings::{
    AckStrategy, EventSettings, IntegrationSettings, MessageSettings, RuleSettings, Settings, SmtpSecurity,
    SmtpSettings, StatsSettings,
};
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
    async fn call(&self, requests: Vec<Request>) -> Result<Vec<Result<Reply>>>;

    /// Stores the messages of a source by its current mapping, and returns one outcome for each. After an error, all of
    /// them count as failed. It waits for up to two minutes if rows without timestamps run ahead of the clock.
    async fn ingest(&self, pack: Pack) -> Result<Vec<Outcome>>;

    /// Makes the stored rows and the dead letters of a source survive a power loss. If the result differs from that of the
    /// previous call, those that were stored since then may already be lost.
    async fn make_durable(&self, source: IntegrationId) -> Result<WalEpoch>;

    /// Creates a consumer that may join the group of an integration or a queue.
    ///
    /// # Errors
    /// The configuration is not valid.
    fn consumer(&self, config: client::ConsumerConfig) -> Result<client::Consumer>;
}
