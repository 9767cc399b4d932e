//! The executor inside a dnode, which calls the engine directly.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use client::{Consumer, ConsumerSettings};
use engine::{IntegrationLimits, Session};
use executor::{Executor, Host, Settings};
use model::Result;
use model::dead_letter::{RetryCall, RetryPage};
use model::executor::{Event, Orders, Report};
use model::integration::IntegrationId;
use model::rules::{CallId, Reply, Request};
use model::source_pack::{Outcome, Pack, SessionCall, WalEpoch};
use services::Services;

/// The dnode id makes the default service id unique in the cluster, and stable for a data directory.
pub(in crate::server) fn start(services: &Arc<Services>, settings: &Settings) -> Result<Executor> {
    let engine = &services.engine;
    let settings = super::with_service_id(settings, &format!("dnode{}", engine.cluster().id().0));
    Executor::start(
        Arc::new(EngineHost { services: Arc::clone(services), session: engine.executor_session() }),
        settings,
    )
}

/// The settings that the engine applies, with or without an embedded executor.
pub(in crate::server) fn limits(settings: &Settings) -> IntegrationLimits {
    let settings = &settings.integrations;
    let ttl_sec = u64::try_from(settings.cleanup_ttl_sec).ok().filter(|&seconds| seconds > 0);
    IntegrationLimits {
        count_max: settings.limit,
        check_timeout: Duration::from_secs(settings.check_timeout_sec),
        cleanup_period: Duration::from_secs(settings.cleanup_period_sec),
        cleanup_ttl: ttl_sec.map(Duration::from_secs),
        dead_letters_ttl: Duration::from_secs(settings.dead_letters_ttl_sec),
        dead_letters_bytes_max: settings.dead_letters_max_bytes,
    }
}

#[derive(Debug)]
struct EngineHost {
    services: Arc<Services>,
    session: Session,
}

#[async_trait]
impl Host for EngineHost {
    async fn sync(&self, report: Report) -> Result<Orders> {
        let process = self.services.integrations.executor_process();
        self.services.integrations.executor_sync(&self.session, Report { process, ..report }).await
    }

    async fn record(&self, events: Vec<Event>) -> Result<()> {
        self.services.integrations.record_events(&self.session, events).await
    }

    async fn retry_dead_letters(&self, call: RetryCall) -> Result<RetryPage> {
        self.services.integrations.executor_retry(&self.session, call).await
    }

    async fn call(&self, requests: Vec<Request>, ids: Vec<CallId>) -> Result<Vec<Result<Reply>>> {
        self.services.rules.rule_calls(&self.session, requests, ids).await
    }

    async fn ingest(&self, pack: Pack) -> Result<Vec<Outcome>> {
        self.services.integrations.ingest(&self.session, pack).await
    }

    async fn make_durable(&self, source: IntegrationId) -> Result<WalEpoch> {
        self.services.integrations.make_durable(&self.session, source).await
    }

    async fn source_session(&self, call: SessionCall) -> Result<bool> {
        self.services.integrations.source_session(&self.session, call).await
    }

    fn consumer(&self, config: ConsumerSettings) -> Result<Consumer> {
        Consumer::in_process(Arc::new(self.services.engine.subscriptions(self.session.clone(), None)), config)
    }
}
