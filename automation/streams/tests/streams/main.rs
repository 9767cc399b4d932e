//! Streams on the engine of a single node, without a socket.
#![cfg(test)]

mod closing;
mod closing_model;
mod final_windows;
#[path = "../../../services/src/tests/fixture.rs"]
mod fixture;
mod future_rows;
mod ignored_rows;
mod materialized_views;
mod neighbours;
mod power_loss;
#[path = "../../../services/src/tests/random.rs"]
mod random;
mod result_notes;
mod stream_model;
mod time;

use std::time::Duration;

use fixture::{Fixture, PASSWORD, log_in};
use node::local::data_dir::DataDir;
// `fixture` imports these from the root of the crate that includes it.
use services::{MqttStoreSettings, PendingOutcomes, ServiceSettings, Services};
use tempfile::TempDir;

impl Fixture {
    async fn await_rows(&self, sql: &str, expected: &[&str]) {
        let matched = async {
            while self.sql(sql).await != expected {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        };
        tokio::time::timeout(Duration::from_mins(1), matched).await.expect(sql);
    }

    /// Closes the node, and returns its directory once that can be opened again.
    async fn close(self) -> TempDir {
        let Self { engine, services, root, _node: node, _dir: dir } = self;
        engine.begin_shutdown();
        node.close().await.unwrap();
        drop((engine, services, root, node));
        // Cancelled tasks hold the directory until they are dropped.
        let released = async {
            while DataDir::open(dir.path()).is_err() {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        };
        tokio::time::timeout(Duration::from_mins(1), released).await.expect("the directory is released");
        dir
    }
}
