//! Validations and connection checks.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use model::executor::{Check, SourceCheck};
use model::integration::IntegrationId;
use model::{Code, Error, Result};
use tokio::runtime::Handle;
use tokio::task::{Id, JoinSet};
use tokio::time::{Instant, timeout_at};

use crate::config::{Config, Input};
use crate::lifecycle::Context;
use crate::sink_context::OpenContext;
use crate::source::{Identity, Source};

/// Further checks are left to the server, which sends them again.
const RUNNING_MAX: usize = 64;
const SKIP_ALL_NOTE: &str = "ackStrategy is SKIP_ALL by default, so a message that fails once becomes a dead letter; \
    to retry until the sink takes it, set 'ackStrategy' = 'RETRY_ALL', 'retries' = 0";

type Answer = Result<Vec<String>>;

#[derive(Debug, Default)]
pub(super) struct Checks {
    tasks: JoinSet<Answer>,
    /// The request that each task works on.
    running: BTreeMap<u64, Id>,
    /// Kept until a report with them has succeeded.
    answers: BTreeMap<u64, Answer>,
}

impl Checks {
    /// Returns whether the check was started.
    pub(super) fn start(
        &mut self,
        request: u64,
        check: Check,
        context: &Arc<Context>,
        workers: &Handle,
    ) -> bool {
        let is_known = self.running.contains_key(&request) || self.answers.contains_key(&request);
        if is_known || check.timeout_ms == 0 || self.running.len() >= RUNNING_MAX {
            return false;
        }
        tracing::debug!(request, connect = check.connect, "checking an integration");
        // Ends early enough for the answer to arrive before the caller gives up.
        let deadline = Instant::now() + Duration::from_millis(check.timeout_ms.into()) * 9 / 10;
        let task = self.tasks.spawn_on(run(check, Arc::clone(context), deadline), workers);
        self.running.insert(request, task.id());
        true
    }

    /// Waits until a check has finished. Cancel safe.
    pub(super) async fn finished(&mut self) {
        let (task, answer) = match self.tasks.join_next_with_id().await {
            Some(Ok(finished)) => finished,
            Some(Err(error)) => (error.id(), Err(Error::internal("the check panicked"))),
            None => std::future::pending().await,
        };
        if let Some((&request, _)) = self.running.iter().find(|(_, id)| **id == task) {
            self.running.remove(&request);
            self.answers.insert(request, answer);
        }
    }

    pub(super) fn running(&self) -> Vec<u64> {
        self.running.keys().copied().collect()
    }

    pub(super) fn answers(&self) -> Vec<(u64, Answer)> {
        self.answers.iter().map(|(request, answer)| (*request, answer.clone())).collect()
    }

    /// The server has received the answers to `requests`.
    pub(super) fn acknowledge(&mut self, requests: &[u64]) {
        self.answers.retain(|request, _| !requests.contains(request));
    }
}

async fn run(check: Check, context: Arc<Context>, deadline: Instant) -> Answer {
    if let Some(source) = check.source {
        return check_source(&check, source, &context, deadline).await;
    }
    let (input, settings) = (
        Input { filters: &check.filters, mqtt_listeners: &check.mqtt_listeners, reads_alerts: false },
        &context.settings,
    );
    let config = Config::parse(check.sink, &check.configuration, input, settings)?;
    // Opening uses no network, and finds unusable certificates and keys.
    let sink = config.sink.open(&OpenContext {
        id: IntegrationId([0; 16]),
        name: "check",
        service_id: &settings.service_id,
        settings,
        metadata: &config.metadata,
    })?;
    let mut warnings = config.warnings;
    if check.notes_default_strategy && config.delivery.retry.is_none() {
        warnings.push(SKIP_ALL_NOTE.to_owned());
    }
    if check.connect {
        let late = |_| Error::with(Code::ConnectionCheck, "the sink did not answer in time");
        warnings.extend(timeout_at(deadline, sink.check()).await.map_err(late)??);
    }
    Ok(warnings)
}

async fn check_source(check: &Check, which: SourceCheck, context: &Context, deadline: Instant) -> Answer {
    let SourceCheck { id, origin_ns, clears_session } = which;
    let identity = Identity { id, name: "check", origin_ns, created_ms: 0, retired_filters: &[] };
    let source = Source::open(check.sink, &check.configuration, identity, &context.settings)?;
    let late = |_| Error::with(Code::ConnectionCheck, "the broker did not answer in time");
    if clears_session {
        timeout_at(deadline, source.clear_sessions()).await.map_err(late)??;
        return Ok(Vec::new());
    }
    if check.connect {
        timeout_at(deadline, source.check()).await.map_err(late)??;
    }
    Ok(source.warnings)
}
