//! Runs integrations, which forward topics to other systems with at-least-once delivery.
//!
//! An [`Executor`] reaches the server only through a [`Host`], so the same code runs inside the server and in a process
//! of its own. It stores nothing: the catalog, the placement and the offsets are the server's.
//!
//! The layers, from the top:
//! - `supervisor` reports to the server, follows its orders and answers checks.
//! - `lifecycle` starts, restarts and stops one integration.
//! - `managed` reads topics in a consumer group and commits what has been delivered. It knows no sink.
//! - `pack` decides what to send, retry and give up. It is synchronous.

mod config;
mod envelope;
mod events;
mod item;
mod lifecycle;
mod managed;
mod pack;
mod settings;
mod sink;
mod supervisor;
mod template;

use std::fmt::Debug;

use async_trait::async_trait;
use model::Result;
use model::executor::{Event, Orders, Report};

pub use settings::{
    AckStrategy, EventSettings, IntegrationSettings, MessageSettings, Settings, StatsSettings,
};
pub use supervisor::Executor;

/// The server, as an executor sees it. The executor may cancel any call by dropping its future.
#[async_trait]
pub trait Host: Debug + Send + Sync {
    /// Sends the executor's state, and returns what it is to do. May wait for up to [`Report::wait_ms`].
    async fn sync(&self, report: Report) -> Result<Orders>;

    /// Stores events and dead letters.
    async fn record(&self, events: Vec<Event>) -> Result<()>;

    /// Creates a consumer that may join the group of an integration.
    ///
    /// # Errors
    /// The configuration is not valid.
    fn consumer(&self, config: client::ConsumerConfig) -> Result<client::Consumer>;
}
