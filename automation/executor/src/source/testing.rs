//! A server that a test scripts, for the sources' tests.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use model::dead_letter::{RetryCall, RetryPage};
use model::executor::{Event, EventKind, Orders, Report};
use model::integration::{IntegrationId, SecretJson, SinkType};
use model::rules::{CallId, Reply, Request};
use model::source_pack::{Outcome, Pack, WalEpoch};
use model::{Code, Error, Result};
use parking_lot::Mutex;
use serde_json::Value;
use tokio::runtime::Handle;
use tokio::sync::watch;

use super::Source;
use super::config::Identity;
use super::health::{Health, Running};
use super::owner::{Counts, Owner};
use super::reading::Reading;
use crate::stop::Stop;
use crate::{Host, Settings};

pub(super) const ID: IntegrationId = IntegrationId([7; 16]);

/// It refuses the payload `bad`, and fails `late` while the disk is full. It stores `slow` at once, and answers after 15
/// minutes.
#[derive(Debug, Default)]
pub(super) struct Server(pub(super) Mutex<State>);

#[derive(Debug, Default)]
pub(super) struct State {
    pub(super) is_disk_full: bool,
    pub(super) refuses_letters: bool,
    pub(super) refuses_next_session: bool,
    pub(super) sessions: usize,
    pub(super) stored: Vec<String>,
    pub(super) letters: usize,
    pub(super) problem: Option<Error>,
}

pub(super) fn open(kind: SinkType, configuration: &Value, retired_filters: &[String]) -> Result<Source> {
    let identity = Identity { id: ID, name: "s", origin_ns: 255, created_ms: 0, retired_filters };
    Source::open(kind, &SecretJson(configuration.to_string()), identity, &Settings::default())
}

pub(super) fn reading(server: &Arc<Server>, pack_messages_max: usize) -> (Arc<Reading>, Running) {
    let owner: Arc<dyn Owner> = server.clone();
    let (health, running) = Health::new(Arc::clone(&owner));
    let (server, stop) = (Handle::current(), Stop(watch::channel(None).1));
    (Arc::new(Reading { id: ID, revision: 1, pack_messages_max, owner, health, server, stop }), running)
}

#[async_trait]
impl Owner for Server {
    fn host(&self) -> &dyn Host {
        self
    }

    async fn record(&self, letters: Vec<EventKind>) -> Result<()> {
        let mut state = self.0.lock();
        if state.refuses_letters {
            return Err(Error::of(Code::NoDiskSpace));
        }
        state.letters += letters.len();
        Ok(())
    }

    fn set_state(&self, _: bool, problem: Option<Error>) {
        self.0.lock().problem = problem;
    }

    fn set_lag(&self, _: u64) {}

    fn count(&self, _: Counts) {}

    fn failed(&self, _: &Error) {}

    fn lost(&self, _: &Error) {}

    fn note_session(&self, _: &str, _: bool) -> bool {
        false
    }

    async fn recall_session(&self, _: &str) -> Result<()> {
        Ok(())
    }

    async fn store_session(&self, _: &str) -> Result<()> {
        let mut state = self.0.lock();
        if std::mem::take(&mut state.refuses_next_session) {
            return Err(Error::of(Code::Unreachable));
        }
        state.sessions += 1;
        Ok(())
    }
}

#[async_trait]
impl Host for Server {
    async fn sync(&self, _: Report) -> Result<Orders> {
        Err(Error::of(Code::Unreachable))
    }

    async fn record(&self, _: Vec<Event>) -> Result<()> {
        Err(Error::of(Code::Unreachable))
    }

    async fn retry_dead_letters(&self, _: RetryCall) -> Result<RetryPage> {
        Err(Error::of(Code::Unreachable))
    }

    async fn call(&self, _: Vec<Request>, _: Vec<CallId>) -> Result<Vec<Result<Reply>>> {
        Err(Error::of(Code::Unreachable))
    }

    async fn ingest(&self, pack: Pack) -> Result<Vec<Outcome>> {
        let outcome = |payload: &[u8]| {
            let mut state = self.0.lock();
            match payload {
                b"bad" => Outcome::Refused(Error::of(Code::MqttPayload)),
                b"late" if state.is_disk_full => Outcome::Failed(Error::of(Code::NoDiskSpace)),
                payload => {
                    state.stored.push(String::from_utf8_lossy(payload).into_owned());
                    Outcome::Stored
                }
            }
        };
        let outcomes = Vec::from_iter(pack.messages.iter().map(|message| outcome(message.payload)));
        let is_slow = pack.messages.iter().any(|message| message.payload == b"slow");
        if is_slow {
            tokio::time::sleep(Duration::from_mins(15)).await;
        }
        Ok(outcomes)
    }

    async fn make_durable(&self, _: IntegrationId) -> Result<WalEpoch> {
        Ok(WalEpoch(1))
    }

    fn consumer(&self, _: client::ConsumerSettings) -> Result<client::Consumer> {
        Err(Error::of(Code::Unreachable))
    }
}
