//! Stores published messages as rows.
//!
//! The task of the publishing connection takes its messages in order (`batch`). It picks their tables (`routes`), decodes
//! them (`decode`, `mapping`), and hands their rows to the [`RowWriter`]. With `ingest = "queue"`, what a device sends goes
//! to the log of the queue Main (`ingest_queue`).

mod attributes;
mod batch;
mod decode;
mod ingest_queue;
mod mapping;
mod publisher;
mod readings;
mod retained;
mod routes;
mod system;
mod topic_limit;

use std::sync::Arc;
use std::time::Duration;

use engine::Engine;
use futures::future::BoxFuture;
use ingest::messages::Rejections;
use model::mqtt::Message;
use model::{Code, Error, Result};
use parking_lot::Mutex;
use routing::relay::MqttRelay;
use row_writer::{Receipt, RowWriter, is_bad_content};
use system_logs::SystemLogs;

use self::batch::Batch;
pub(crate) use self::mapping::time_rules;
pub use self::publisher::Publisher;
use self::retained::RetainedTopics;
use self::routes::Routes;
use self::topic_limit::TopicLimit;
use crate::settings::MqttStoreSettings;

/// The pauses before a message is checked again, after a column has changed its type under its rows.
const RETYPE_PAUSES_MS: [u64; 5] = [0, 20, 100, 500, 2_000];

/// One result for each submitted message, once all are durable or have failed. The content of a message is never the
/// cause of an error.
pub type Outcomes = BoxFuture<'static, Vec<Result<()>>>;

/// Stores the messages of all MQTT connections of a node. It runs no task while nothing is queued.
#[derive(Clone)]
pub struct MqttStore(Arc<Store>);

struct Store {
    engine: Arc<Engine>,
    logs: Arc<SystemLogs>,
    writer: Arc<RowWriter>,
    relay: Arc<MqttRelay>,
    settings: MqttStoreSettings,
    routes: Mutex<Option<Arc<Routes>>>,
    retained: RetainedTopics,
    topic_limit: TopicLimit,
}

impl MqttStore {
    pub(crate) fn new(
        engine: Arc<Engine>,
        logs: Arc<SystemLogs>,
        writer: Arc<RowWriter>,
        relay: Arc<MqttRelay>,
        settings: MqttStoreSettings,
    ) -> Self {
        let (routes, retained, topic_limit) = Default::default();
        Self(Arc::new(Store { engine, logs, writer, relay, settings, routes, retained, topic_limit }))
    }

    /// Queues authorized messages in order, and keeps or clears retained messages. Waits while a queue is full or a
    /// schema is extended.
    #[inline(never)]
    #[expect(
        clippy::async_yields_async,
        reason = "the caller queues further messages before it awaits these"
    )]
    pub fn submit(
        &self,
        publisher: &Arc<Publisher>,
        messages: Vec<Arc<Message>>,
    ) -> BoxFuture<'static, Outcomes> {
        let (store, publisher) = (Arc::clone(&self.0), Arc::clone(publisher));
        Box::pin(async move {
            let (receipt, stored) = Receipt::new(messages.len());
            // An old catalog may lack the mapping that a message is meant for.
            match store.engine.cache().admit().await.map(drop) {
                Ok(()) => Batch::new(&store, &publisher, &messages, receipt).queue().await,
                Err(error) => (0..messages.len()).for_each(|index| receipt.fail(index, error.clone())),
            }
            let outcomes: Outcomes = Box::pin(async move {
                let mut results = stored.await;
                for (result, message) in results.iter_mut().zip(&messages) {
                    if let Err(error) = result {
                        *result = Box::pin(store.settle(&publisher, message, error.clone())).await;
                    }
                }
                results
            });
            outcomes
        })
    }
}

impl Store {
    /// The result of a message whose write has failed. DDL can make rows invalid after they were checked.
    async fn settle(&self, publisher: &Publisher, message: &Arc<Message>, mut error: Error) -> Result<()> {
        for pause_ms in RETYPE_PAUSES_MS {
            if error.code() != Code::TypeChanged {
                break;
            }
            tokio::time::sleep(Duration::from_millis(pause_ms)).await;
            let (receipt, stored) = Receipt::new(1);
            Batch::new(self, publisher, std::slice::from_ref(message), receipt).queue_rows_again().await?;
            let Err(again) = stored.all().await else { return Ok(()) };
            error = again;
        }
        if !is_bad_content(&error) {
            return Err(error);
        }
        let (routes, mut rejected) = (self.routes(), Rejections::default());
        rejected.payload(&message.payload, error);
        let target = routes.target(publisher.device.is_some(), &message.topic);
        self.writer.record(&publisher.source(target, message), &rejected);
        Ok(())
    }

    /// The routes for the current metadata.
    fn routes(&self) -> Arc<Routes> {
        let metadata = self.engine.metadata();
        let mut cached = self.routes.lock();
        match cached.as_ref().filter(|routes| routes.is_for(&metadata)) {
            Some(routes) => Arc::clone(routes),
            None => Arc::clone(cached.insert(Arc::new(Routes::new(metadata, self.engine.time_zone())))),
        }
    }
}
