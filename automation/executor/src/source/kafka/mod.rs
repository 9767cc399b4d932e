//! Reads Kafka topics as a member of a consumer group, with librdkafka.
//!
//! librdkafka's calls block, so a member has two threads. `reader` polls and fills packs. `watcher` commits, measures the
//! lag and notices outages.

mod blocking;
mod client;
mod cluster;
mod headers;
mod member;
mod reader;
#[cfg(test)]
mod tests;
mod watcher;

use std::sync::Arc;

use model::Result;
use model::source_pack::WalEpoch;
use tokio::sync::oneshot;
use tokio::time::sleep;

pub(super) use self::client::KafkaSource;
use self::member::{Ended, make_durable};
use self::reader::{RETRY_PAUSE, no_thread};
use super::reading::{Reading, panicked};

impl KafkaSource {
    pub(super) async fn run(self: Arc<Self>, reading: Arc<Reading>) -> Result<()> {
        loop {
            let epoch = tokio::select! {
                epoch = first_epoch(&reading) => epoch,
                () = reading.stop.requested() => return Ok(()),
            };
            let ((sender, ended), source, shared) =
                (oneshot::channel(), Arc::clone(&self), Arc::clone(&reading));
            // Nobody joins the thread, because leaving a group that cannot be reached takes longer than a stop may.
            std::thread::Builder::new()
                .name("kafka-source".to_owned())
                .spawn(move || drop(sender.send(reader::run(source, shared, epoch))))
                .map_err(no_thread)?;
            if ended.await.map_err(|_| panicked())?? == Ended::Stopped {
                return Ok(());
            }
            tracing::info!(source = %reading.id, "a vnode has restarted, reading again from the committed offsets");
        }
    }
}

/// Every commit compares the server's epoch with this one.
async fn first_epoch(reading: &Arc<Reading>) -> WalEpoch {
    let problem = reading.health.problem();
    loop {
        match make_durable(Arc::clone(reading)).await {
            Ok(epoch) => return epoch,
            Err(error) => problem.report(&error),
        }
        sleep(RETRY_PAUSE).await;
    }
}
