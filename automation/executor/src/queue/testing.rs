//! Settings, messages and a server for unit tests.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use model::dead_letter::{RetryCall, RetryPage};
use model::executor::{Event, Orders, Report};
use model::integration::IntegrationId;
use model::rules::{
    Alarm, AlarmAction, AlarmCall, Call, CallId, EntityType, Message, Metadata, Originator,
    ProcessingStrategy, QueueSettings, Reply, Request, SubmitStrategy, Uuid,
};
use model::source_pack::{Outcome, Pack, WalEpoch};
use model::{Code, Error, Result};
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::Notify;
use tokio::time::sleep;

use super::shared::Shared;
use crate::events::Events;
use crate::lifecycle::Context;
use crate::{Host, Settings};

/// A timeout of 2 s, and 3 retries after 1 s each.
pub(super) fn settings(submit: SubmitStrategy, processing: ProcessingStrategy) -> QueueSettings {
    QueueSettings {
        label: String::new(),
        poll_interval_ms: 25,
        partitions: 1,
        is_consumer_per_partition: true,
        pack_timeout_ms: 2_000,
        submit,
        batch_size: 10,
        processing,
        retries: 3,
        failure_percentage: 0.0,
        pause_sec: 1,
        pause_max_sec: 1,
        enqueues_fanout: false,
        excludes_own: true,
        is_disabled: false,
    }
}

pub(super) fn message(database: &str, table: &str, data: &str) -> Message {
    let originator = Originator {
        entity: EntityType::Device,
        database: database.into(),
        name: table.into(),
        stable: String::new(),
    };
    Message {
        id: Uuid::default(),
        ts_ns: 0,
        kind: model::rules::POST_TELEMETRY.into(),
        originator: Arc::new(originator),
        data: data.into(),
        metadata: Metadata::default(),
        is_stored: false,
    }
}

type Answer = Box<dyn FnMut(&[String]) -> Result<Vec<Result<Reply>>> + Send>;

/// Answers each batch after 10 ms, or after 15 minutes if it is only `slow`. A request is known by the data that it saves.
pub(super) struct Server {
    pub(super) answer: Mutex<Answer>,
    pub(super) batches: Mutex<Vec<Vec<String>>>,
    pub(super) ids: Mutex<Vec<Vec<CallId>>>,
    pub(super) events: Mutex<Vec<Event>>,
    /// Every alarm, oldest first. Calls about alarms are answered at once.
    pub(super) alarms: Mutex<Vec<Alarm>>,
}

impl Server {
    pub(super) fn start() -> (Arc<Self>, Arc<Shared>) {
        let answer: Answer = Box::new(|batch| Ok(vec![Ok(Reply::Done); batch.len()]));
        let server = Arc::new(Self {
            answer: Mutex::new(answer),
            batches: Mutex::default(),
            ids: Mutex::default(),
            events: Mutex::default(),
            alarms: Mutex::default(),
        });
        let (host, settings) = (Arc::clone(&server) as Arc<dyn Host>, Settings::default());
        let (events, write_events) = Events::new(Arc::clone(&host), &settings).unwrap();
        tokio::spawn(write_events);
        let context =
            Context { host, settings, events, phase_changed: Notify::new(), mqtt_sessions: Mutex::default() };
        (server, Arc::new(Shared::new(Arc::new(context), Handle::current())))
    }

    fn alarm(&self, call: &AlarmCall) -> Result<Reply> {
        let mut alarms = self.alarms.lock();
        let found = alarms.iter().rfind(|alarm| match call.action {
            AlarmAction::Get(id) => alarm.id == id,
            _ => alarm.originator == call.originator,
        });
        let state = call.apply(found.cloned(), 1, || Uuid((alarms.len() as u128).to_be_bytes()))?;
        if let Some(state) = &state {
            match alarms.iter_mut().find(|alarm| alarm.id == state.alarm.id) {
                Some(alarm) => alarm.clone_from(&state.alarm),
                None => alarms.push(state.alarm.clone()),
            }
        }
        Ok(Reply::Alarm(state.map(Box::new)))
    }
}

impl std::fmt::Debug for Server {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Server")
    }
}

#[async_trait]
impl Host for Server {
    async fn sync(&self, _: Report) -> Result<Orders> {
        Err(Error::of(Code::Unreachable))
    }

    async fn record(&self, events: Vec<Event>) -> Result<()> {
        self.events.lock().extend(events);
        Ok(())
    }

    async fn retry_dead_letters(&self, _: RetryCall) -> Result<RetryPage> {
        Ok(RetryPage::default())
    }

    async fn call(&self, requests: Vec<Request>, ids: Vec<CallId>) -> Result<Vec<Result<Reply>>> {
        self.ids.lock().push(ids);
        let (mut batch, mut alarms) = (Vec::new(), Vec::new());
        for request in requests {
            match request.call {
                Call::Alarm(call) => alarms.push(self.alarm(&call)),
                Call::SaveTelemetry { data, .. } => batch.push(data.to_string()),
                _ => std::future::pending().await,
            }
        }
        if !alarms.is_empty() {
            return Ok(alarms);
        }
        self.batches.lock().push(batch.clone());
        sleep(Duration::from_millis(if batch == ["slow"] { 900_000 } else { 10 })).await;
        self.answer.lock()(&batch)
    }

    async fn ingest(&self, _: Pack) -> Result<Vec<Outcome>> {
        Err(Error::of(Code::Unreachable))
    }

    async fn make_durable(&self, _: IntegrationId) -> Result<WalEpoch> {
        Err(Error::of(Code::Unreachable))
    }

    fn consumer(&self, _: client::ConsumerSettings) -> Result<client::Consumer> {
        Err(Error::of(Code::Unreachable))
    }
}
