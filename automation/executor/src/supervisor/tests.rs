use async_trait::async_trait;
use model::dead_letter::{RetryCall, RetryPage};
use model::executor::{Check, Event, EventKind, Phase};
use model::integration::{Integration, IntegrationId, SecretJson};
use model::rules::{CallId, Reply, Request};
use model::source_pack::{Outcome, Pack, WalEpoch};
use tokio::sync::watch;

use super::*;
use crate::sink::testing::closed_address;

const ID: IntegrationId = IntegrationId([1; 16]);

#[derive(Debug, Default)]
struct ServerState {
    integration: Option<Integration>,
    check: Option<Check>,
    answer: Option<Result<Vec<String>>>,
    is_down: bool,
    report: Option<Report>,
    lifecycle: Vec<String>,
}

/// Has at most one integration and one check. It creates no consumers, so an integration fails right after its start.
#[derive(Debug, Default)]
struct Server(watch::Sender<ServerState>);

#[async_trait]
impl Host for Server {
    async fn sync(&self, report: Report) -> Result<Orders> {
        self.0.send_modify(|state| {
            if let Some((_, answer)) = report.checked.first() {
                (state.check, state.answer) = (None, Some(answer.clone()));
            }
            state.report = Some(report.clone());
        });
        sleep(millis(report.wait_ms)).await;
        let state = self.0.borrow();
        if state.is_down {
            return Err(Error::of(Code::Unreachable));
        }
        let is_new =
            |new: &&Integration| !report.running.iter().any(|status| status.revision == new.revision);
        Ok(Orders {
            assigned: state.integration.iter().map(|integration| integration.id).collect(),
            definitions: state.integration.iter().filter(is_new).cloned().collect(),
            checks: state
                .check
                .iter()
                .filter(|_| report.checking.is_empty())
                .map(|c| (7, c.clone()))
                .collect(),
            ..Orders::default()
        })
    }

    async fn retry_dead_letters(&self, _: RetryCall) -> Result<RetryPage> {
        Ok(RetryPage::default())
    }

    async fn call(&self, _: Vec<Request>, _: Vec<CallId>) -> Result<Vec<Result<Reply>>> {
        Err(Error::of(Code::Unreachable))
    }

    async fn record(&self, events: Vec<Event>) -> Result<()> {
        let names = events.into_iter().filter_map(|event| match event.kind {
            EventKind::Lifecycle { event, .. } => Some(event),
            _ => None,
        });
        self.0.send_modify(|state| state.lifecycle.extend(names));
        Ok(())
    }

    async fn ingest(&self, _: Pack) -> Result<Vec<Outcome>> {
        Err(Error::of(Code::Unreachable))
    }

    async fn make_durable(&self, _: IntegrationId) -> Result<WalEpoch> {
        Err(Error::of(Code::Unreachable))
    }

    fn consumer(&self, _: client::ConsumerSettings) -> Result<client::Consumer> {
        Err(Error::of(Code::GroupLimit))
    }
}

impl Server {
    fn start(change: impl FnOnce(&mut Settings)) -> (Arc<Self>, Executor) {
        let mut settings =
            Settings { service_id: "s1".to_owned(), heartbeat_interval_ms: 10, ..Settings::default() };
        change(&mut settings);
        let server = Arc::new(Self::default());
        (Arc::clone(&server), Executor::start(server, settings).unwrap())
    }

    async fn until(&self, condition: impl FnMut(&ServerState) -> bool) {
        let mut states = self.0.subscribe();
        let reached = timeout(Duration::from_mins(1), states.wait_for(condition)).await.is_ok();
        assert!(reached, "{:?}", self.0.borrow());
    }

    /// Waits for a report with these revisions and phases.
    async fn until_running(&self, expected: &[(u64, Phase)]) {
        let matches =
            |report: &Report| report.running.iter().map(|s| (s.revision, s.phase)).eq(expected.to_vec());
        self.until(|state| state.report.as_ref().is_some_and(matches)).await;
    }

    fn assign(&self, revision: u64, configuration: SecretJson) {
        let integration = Integration {
            id: ID,
            name: "hook".to_owned(),
            sink: SinkType::Http,
            owner: "root".to_owned(),
            created_ms: 0,
            disabled_ms: None,
            revision,
            topics: vec!["t".to_owned()],
            filters: Vec::new(),
            is_spread: false,
            start: Vec::new(),
            is_backlog_dropped: false,
            configuration,
            additional_info: String::new(),
            inbound: None,
        };
        self.0.send_modify(|state| state.integration = Some(integration));
    }
}

/// Names a loopback port that refuses connections.
fn valid() -> SecretJson {
    let address = closed_address();
    SecretJson(format!(r#"{{"clientConfiguration": {{"restEndpointUrl": "http://{address}/"}}}}"#))
}

fn invalid() -> SecretJson {
    SecretJson("{}".to_owned())
}

#[tokio::test]
async fn checks_are_answered() {
    let (server, executor) = Server::start(|_| {});
    for (configuration, connect, code) in [
        (valid(), false, None),
        (invalid(), false, Some(Code::IntegrationConfig)),
        (valid(), true, Some(Code::ConnectionCheck)),
    ] {
        let (filters, mqtt_listeners) = (Vec::new(), Vec::new());
        let check = Check {
            source: None,
            notes_default_strategy: false,
            sink: SinkType::Http,
            configuration,
            filters,
            mqtt_listeners,
            connect,
            timeout_ms: 20_000,
        };
        server.0.send_modify(|state| (state.check, state.answer) = (Some(check), None));
        server
            .until(|state| state.answer.is_some() && state.report.as_ref().unwrap().checked.is_empty())
            .await;
        assert_eq!(server.0.borrow().answer.clone().unwrap().err().map(|error| error.code()), code);
    }
    executor.stop().await;
}

#[tokio::test]
async fn revisions_replace_each_other_and_an_unassigned_integration_stops() {
    let (server, executor) = Server::start(|_| {});
    for (revision, configuration, code) in
        [(1, invalid(), Code::IntegrationConfig), (2, valid(), Code::GroupLimit)]
    {
        server.assign(revision, configuration);
        server.until_running(&[(revision, Phase::Failed)]).await;
        let status = server.0.borrow().report.as_ref().unwrap().running[0].clone();
        assert_eq!(status.error.unwrap().code(), code);
    }
    server.0.send_modify(|state| state.integration = None);
    server.until_running(&[]).await;
    executor.stop().await;
    assert_eq!(server.0.borrow().lifecycle, ["FAILED", "STARTED", "FAILED"]);
}

#[tokio::test]
async fn a_failed_integration_is_started_again() {
    let (server, executor) = Server::start(|settings| settings.integrations.reinit_frequency_ms = 10);
    server.assign(1, invalid());
    server.until(|state| state.lifecycle.len() >= 4).await;
    assert_eq!(server.0.borrow().lifecycle[..4], ["FAILED", "REINIT", "FAILED", "REINIT"]);
    executor.stop().await;
}

#[tokio::test]
async fn a_lost_session_stops_the_integrations_until_the_server_is_back() {
    let (server, executor) = Server::start(|settings| settings.session_timeout_ms = 300);
    server.assign(1, invalid());
    server.until_running(&[(1, Phase::Failed)]).await;
    server.0.send_modify(|state| state.is_down = true);
    server.until_running(&[]).await;
    server.0.send_modify(|state| state.is_down = false);
    server.until_running(&[(1, Phase::Failed)]).await;
    executor.stop().await;
    let report = server.0.borrow().report.clone().unwrap();
    assert!(report.is_leaving && report.running.is_empty());
}
