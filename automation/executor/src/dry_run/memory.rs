//! Answers the calls of nodes during a dry run.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};

use async_trait::async_trait;
use model::rules::{
    Alarm, AlarmCall, Call, Device, HistoryQuery, NodeId, Originator, Queued, Reply, Request,
};
use model::rules::{HeldCall, Scope, Uuid};
use model::{Code, Error, Result};
use parking_lot::Mutex;
use rules::{Failure, NodeInfo, Output, Services};
use serde_json::{Map, Value};
use tokio::sync::Notify;

use super::Storage;
use super::held::{Due, HeldMessages};
use super::report::{NodeCounts, Report};

const ENQUEUED_MAX: usize = 100_000;
/// Further alarms are only counted.
const ALARMS_LISTED_MAX: usize = 1_000;

pub(super) struct Memory<'a> {
    storage: &'a dyn Storage,
    now_ns: AtomicI64,
    ids: AtomicU64,
    state: Mutex<State>,
    release: Notify,
}

#[derive(Default)]
struct State {
    /// The originator whose clock is running.
    source: Uuid,
    enqueued: VecDeque<Queued>,
    held: HeldMessages,
    /// The tables that have been read, with the changes of the run.
    devices: BTreeMap<(String, String), Option<Device>>,
    /// The last alarm of each originator and type.
    alarms: BTreeMap<(Uuid, String), Alarm>,
    counts: BTreeMap<NodeId, NodeCounts>,
    report: Report,
}

impl<'a> Memory<'a> {
    pub(super) fn new(storage: &'a dyn Storage) -> Self {
        Self { storage, now_ns: 0.into(), ids: 0.into(), state: Mutex::default(), release: Notify::new() }
    }

    pub(super) fn set_clock(&self, source: Uuid, now_ns: i64) {
        self.state.lock().source = source;
        self.now_ns.store(now_ns, Ordering::Relaxed);
    }

    pub(super) fn dequeue(&self) -> Option<Queued> {
        self.state.lock().enqueued.pop_front()
    }

    pub(super) fn source_with_held(&self) -> Option<Uuid> {
        self.state.lock().held.any_source()
    }

    pub(super) fn first_due(&self, source: Uuid) -> Option<Due> {
        self.state.lock().held.first_due(source)
    }

    /// Waits until a held message of the current source has been released.
    pub(super) async fn released(&self, id: i64) {
        let is_held = || {
            let state = self.state.lock();
            state.held.contains(state.source, id)
        };
        while is_held() {
            self.release.notified().await;
        }
    }

    pub(super) fn count_message(&self) {
        self.state.lock().report.messages += 1;
    }

    pub(super) fn count_failure(&self, failure: Failure) {
        let report = &mut self.state.lock().report;
        report.failed += 1;
        report.first_failure.get_or_insert(failure);
    }

    pub(super) fn into_report<'n>(self, nodes: impl Iterator<Item = &'n NodeInfo>) -> Report {
        let State { mut counts, report, .. } = self.state.into_inner();
        let nodes = nodes.map(|node| (node.clone(), counts.remove(&node.id).unwrap_or_default()));
        Report { nodes: nodes.collect(), ..report }
    }

    fn now_ms(&self) -> i64 {
        self.now_ns().div_euclid(1_000_000)
    }

    /// Reads the table at its first use.
    async fn with_device<T>(
        &self,
        database: &str,
        name: &str,
        act: impl FnOnce(&mut Option<Device>) -> T,
    ) -> Result<T> {
        let key = (database.to_owned(), name.to_owned());
        let is_known = self.state.lock().devices.contains_key(&key);
        let read = if is_known { None } else { self.storage.device(database, name).await? };
        Ok(act(self.state.lock().devices.entry(key).or_insert(read)))
    }

    /// Sets attributes, or removes them for a null. Returns the members that have changed something.
    async fn set_attributes(
        &self,
        originator: &Arc<Originator>,
        scope: Scope,
        mut members: Map<String, Value>,
    ) -> Result<Map<String, Value>> {
        let set = |device: &mut Option<Device>| {
            let new = || Device {
                originator: Arc::clone(originator),
                created_ms: 0,
                label: None,
                attributes: Vec::new(),
            };
            let attributes = &mut device.get_or_insert_with(new).attributes;
            members.retain(|key, value| {
                let old =
                    attributes.extract_if(.., |old| old.0 == scope && old.1 == *key).last().map(|old| old.2);
                let new = (!value.is_null()).then(|| value.to_string());
                attributes.extend(new.clone().map(|new| (scope, key.clone(), new)));
                new != old
            });
            members
        };
        self.with_device(&originator.database, &originator.name, set).await
    }

    /// Rows that are later than the clock had not been written yet.
    async fn history(&self, originator: &Originator, query: HistoryQuery) -> Result<Reply> {
        self.storage.history(originator, &query, self.now_ns()).await.map(Reply::Points)
    }

    fn alarm(&self, call: &AlarmCall) -> Result<Reply> {
        let State { alarms, report, .. } = &mut *self.state.lock();
        let key = (call.originator.id(), call.kind.clone());
        let found = alarms.get(&key).cloned();
        let found_id = found.as_ref().map(|alarm| alarm.id);
        let after = call.apply(found, self.now_ms(), || self.new_id())?;
        if let Some(alarm) = after.as_ref().map(|after| &after.alarm) {
            if found_id != Some(alarm.id) {
                report.alarms_raised += 1;
                report.alarms.extend((report.alarms.len() < ALARMS_LISTED_MAX).then(|| alarm.clone()));
            } else if let Some(listed) = report.alarms.iter_mut().rfind(|listed| listed.id == alarm.id) {
                listed.clone_from(alarm);
            }
            alarms.insert(key, alarm.clone());
        }
        Ok(Reply::Alarm(after.map(Box::new)))
    }

    fn enqueue(&self, queued: Queued) -> Result<Reply> {
        let mut state = self.state.lock();
        if state.enqueued.len() >= ENQUEUED_MAX {
            return Err(Error::with(
                Code::RuleLimit,
                format_args!("one message has queued {ENQUEUED_MAX} others"),
            ));
        }
        if let Some((node, relation)) = &queued.route.after {
            state.counts.entry(*node).or_default().add(relation, 1);
        }
        state.enqueued.push_back(queued);
        Ok(Reply::Done)
    }
}

#[async_trait]
impl Services for Memory<'_> {
    async fn call(&self, request: Request) -> Result<Reply> {
        match request.call {
            Call::SaveTelemetry { .. } | Call::RpcReply { .. } | Call::Debug(_) => Ok(Reply::Done),
            Call::RpcRequest { is_one_way: true, .. } => Ok(Reply::Done),
            Call::RpcRequest { .. } => Ok(Reply::Json("{}".to_owned())),
            Call::SaveAttributes { originator, scope, data, is_only_changes } => {
                let members = serde_json::from_str(&data);
                let members =
                    members.map_err(|_| Error::with(Code::NodeFailed, "attributes must be a JSON object"))?;
                let changed = self.set_attributes(&originator, scope, members).await?;
                Ok(Reply::Json(if is_only_changes {
                    Value::Object(changed).to_string()
                } else {
                    data.to_string()
                }))
            }
            Call::DeleteAttributes { originator, scope, keys } => {
                let nulls = keys.into_iter().map(|key| (key, Value::Null)).collect();
                let deleted = self.set_attributes(&originator, scope, nulls).await?;
                Ok(Reply::Json(Value::from_iter(deleted.keys().cloned()).to_string()))
            }
            Call::Device { database, name } => {
                self.with_device(&database, &name, |device| Reply::Device(device.clone().map(Box::new))).await
            }
            Call::Latest { originator, keys } => {
                let (start_ns, end_ns) = (i64::MIN, i64::MAX);
                let query =
                    HistoryQuery { keys, start_ns, end_ns, is_descending: true, limit: 1, aggregation: None };
                self.history(&originator, query).await
            }
            Call::History { originator, query } => self.history(&originator, query).await,
            Call::Enqueue { queued, .. } => self.enqueue(*queued),
            Call::Alarm(call) => self.alarm(&call),
            Call::Held { node, call } => {
                let State { held, source, report, .. } = &mut *self.state.lock();
                if let HeldCall::Release { ids, error: Some(_) } = &call {
                    report.failed += ids.len() as u64;
                }
                self.release.notify_one();
                held.call(*source, node, call)
            }
        }
    }

    fn now_ns(&self) -> i64 {
        self.now_ns.load(Ordering::Relaxed)
    }

    fn new_id(&self) -> Uuid {
        let [a, b, c, d, e, f, g, h] = self.ids.fetch_add(1, Ordering::Relaxed).to_be_bytes();
        Uuid::at(self.now_ns(), [0, 0, a, b, c, d, e, f, g, h])
    }

    fn service_id(&self) -> &str {
        "test"
    }

    fn is_dry_run(&self) -> bool {
        true
    }

    fn observe(&self, node: &NodeInfo, result: &Result<Output>) {
        self.state.lock().counts.entry(node.id).or_default().count(result);
    }

    fn observe_return(&self, caller: NodeId, relation: &str) {
        self.state.lock().counts.entry(caller).or_default().add(relation, 1);
    }
}
