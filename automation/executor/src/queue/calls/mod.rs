//! The calls that running messages make to the server. They are sent in batches, one batch at a time, and are repeated for
//! as long as the server is unavailable. A repeated call keeps its id, so that a change of rule state applies once.

#[cfg(test)]
mod tests;

use std::collections::VecDeque;
use std::mem::discriminant;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use async_trait::async_trait;
use futures::FutureExt as _;
use futures::channel::oneshot;
use model::rules::{AlarmAction, Call, CallId, HeldCall, Originator, Queued, Reply, Request, Uuid};
use model::{Code, Error, ErrorKind, Result};
use parking_lot::Mutex;
use rules::{ScriptLane, Services};
use tokio::time::sleep;

use super::shared::Shared;
use crate::backoff::backoff;
use crate::managed::on_workers;
use crate::slow_call::await_reporting;

const BATCH_REQUESTS_MAX: usize = 1_024;
/// A batch takes no further request once it has this size.
const BATCH_BYTES_MAX: usize = 2 << 20;
/// A batch without an answer counts as an outage after this time.
const SLOW_CALL: Duration = Duration::from_mins(1);
const RETRY_PAUSE_FIRST: Duration = Duration::from_millis(10);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(1);

/// The [`Services`] of one partition. The limits on running messages bound its queue.
#[derive(Clone)]
pub(super) struct Calls(Arc<Lane>);

struct Lane {
    shared: Arc<Shared>,
    sender: u64,
    state: Mutex<State>,
    scripts: ScriptLane,
}

#[derive(Default)]
struct State {
    waiting: VecDeque<Waiting>,
    last_sequence: u64,
    /// Whether a task is sending batches. It ends when no caller waits any more.
    is_sending: bool,
    /// Why requests are being repeated, or are slow.
    outage: Option<Error>,
}

struct Waiting {
    id: CallId,
    request: Request,
    reply: oneshot::Sender<Result<Reply>>,
}

impl Calls {
    pub(super) fn new(shared: Arc<Shared>) -> Self {
        Self(Arc::new(Lane {
            shared,
            sender: rand::random_range(0..=u64::MAX),
            state: Mutex::default(),
            scripts: ScriptLane::default(),
        }))
    }

    /// Whether a message is waiting for the server or a script. A device's answer to an RPC does not count.
    pub(super) fn is_waiting(&self) -> bool {
        self.0.scripts.is_waiting() || self.0.state.lock().is_sending
    }

    /// Whether a message is waiting for a script that has been slowed down.
    pub(super) fn is_script_resting(&self) -> bool {
        self.0.scripts.is_resting()
    }

    pub(super) fn outage(&self) -> Option<Error> {
        self.0.state.lock().outage.clone()
    }
}

#[async_trait]
impl Services for Calls {
    async fn call(&self, request: Request) -> Result<Reply> {
        let shared = &self.0.shared;
        // It waits for a device, so it must not hold up a batch. It is not repeated, because the device may have acted.
        if matches!(request.call, Call::RpcRequest { .. }) {
            let host = Arc::clone(&shared.context.host);
            let called =
                Box::pin(on_workers(
                    &shared.server,
                    async move { host.call(vec![request], Vec::new()).await },
                ));
            return called.await??.pop().unwrap_or_else(|| Err(no_reply()));
        }
        let (reply, replied) = oneshot::channel();
        let was_sending = {
            let mut state = self.0.state.lock();
            state.last_sequence += 1;
            let id = CallId { sender: self.0.sender, sequence: state.last_sequence };
            state.waiting.push_back(Waiting { id, request, reply });
            std::mem::replace(&mut state.is_sending, true)
        };
        if !was_sending {
            shared.server.spawn(Arc::clone(&self.0).send_all());
        }
        match replied.await {
            Ok(result) => result,
            // The process is ending. A failure would let the queue skip the message.
            Err(oneshot::Canceled) => std::future::pending().await,
        }
    }

    #[expect(clippy::disallowed_methods, reason = "this is the clock that the nodes are given")]
    fn now_ns(&self) -> i64 {
        let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        i64::try_from(since_epoch.as_nanos()).unwrap_or(i64::MAX)
    }

    fn new_id(&self) -> Uuid {
        let mut random = [0; 10];
        rand::fill(&mut random);
        Uuid::at(self.now_ns(), random)
    }

    fn service_id(&self) -> &str {
        &self.0.shared.context.settings.service_id
    }

    fn script_lane(&self) -> Option<&ScriptLane> {
        Some(&self.0.scripts)
    }

    fn is_only_executor(&self) -> bool {
        self.0.shared.is_only_executor.load(Ordering::Relaxed)
    }

    fn assignment_epoch(&self) -> u64 {
        self.0.shared.assignment_epoch.load(Ordering::Relaxed)
    }
}

impl Lane {
    async fn send_all(self: Arc<Self>) {
        let mut requests_max = BATCH_REQUESTS_MAX;
        let mut backoff = backoff(RETRY_PAUSE_FIRST..=RETRY_PAUSE_MAX);
        while let Some(batch) = self.next_batch(requests_max) {
            let (again, outage) = match self.send(&batch).await {
                Ok(results) => answer(batch, results),
                // The executor's own login is refused, which is no fault of the messages.
                Err(error) if error.may_retry() || error.code().kind() == ErrorKind::Denied => {
                    (batch, Some(error))
                }
                // The batch or its answer may be too large, or one request may spoil it.
                Err(_) if batch.len() > 1 => {
                    requests_max = batch.len() / 2;
                    (batch, None)
                }
                Err(error) => answer(batch, vec![Err(error)]),
            };
            if again.is_empty() {
                requests_max = (requests_max * 2).min(BATCH_REQUESTS_MAX);
            }
            let is_outage = outage.is_some();
            {
                let mut state = self.state.lock();
                state.outage = outage;
                again.into_iter().rev().for_each(|waiting| state.waiting.push_front(waiting));
            }
            if is_outage {
                sleep(backoff.next_pause()).await;
            } else {
                backoff.reset();
            }
        }
    }

    /// Leaves out the requests of cancelled messages.
    fn next_batch(&self, requests_max: usize) -> Option<Vec<Waiting>> {
        let mut state = self.state.lock();
        let (mut batch, mut bytes) = (Vec::with_capacity(state.waiting.len().min(requests_max)), 0);
        while batch.len() < requests_max
            && bytes < BATCH_BYTES_MAX
            && let Some(waiting) = state.waiting.pop_front()
        {
            if !waiting.reply.is_canceled() {
                bytes += payload_bytes(&waiting.request.call);
                batch.push(waiting);
            }
        }
        if batch.is_empty() {
            (state.is_sending, state.outage) = (false, None);
        }
        (!batch.is_empty()).then_some(batch)
    }

    async fn send(&self, batch: &[Waiting]) -> Result<Vec<Result<Reply>>> {
        let requests = batch.iter().map(|waiting| waiting.request.clone()).collect();
        let ids = batch.iter().map(|waiting| waiting.id).collect();
        let call = AssertUnwindSafe(self.shared.context.host.call(requests, ids)).catch_unwind();
        let report = || {
            let error = Error::with(Code::Unreachable, "the calls of rule nodes were not answered in time");
            self.state.lock().outage = Some(error);
        };
        match await_reporting(call, SLOW_CALL, report).await {
            Ok(Ok(results)) if results.len() == batch.len() => Ok(results),
            Ok(Err(error)) => Err(error),
            _ => Err(no_reply()),
        }
    }
}

/// Passes on the final results. Returns the requests to repeat, and why.
fn answer(batch: Vec<Waiting>, results: Vec<Result<Reply>>) -> (Vec<Waiting>, Option<Error>) {
    let (mut again, mut outage) = (Vec::<Waiting>::new(), None);
    for (waiting, result) in batch.into_iter().zip(results) {
        let call = &waiting.request.call;
        match result {
            Err(error) if is_outage(call, &error) => {
                outage.get_or_insert(error);
                again.push(waiting);
            }
            // It has overtaken a change that will be repeated, so it is repeated behind that one.
            Ok(_) if again.iter().any(|earlier| is_ordered(&earlier.request.call, call)) => {
                again.push(waiting)
            }
            result => drop(waiting.reply.send(result)),
        }
    }
    (again, outage)
}

fn is_outage(call: &Call, error: &Error) -> bool {
    match call {
        Call::Debug(_) => false,
        // A query that is too large never succeeds.
        Call::History { .. } if error.code() == Code::OutOfMemory => false,
        _ => error.may_retry(),
    }
}

/// Whether both calls change the same thing.
fn is_ordered(first: &Call, second: &Call) -> bool {
    discriminant(first) == discriminant(second)
        && changed(first).is_some_and(|first| Some(first) == changed(second))
}

fn changed(call: &Call) -> Option<&Originator> {
    match call {
        Call::SaveTelemetry { originator, .. }
        | Call::SaveAttributes { originator, .. }
        | Call::DeleteAttributes { originator, .. } => Some(originator),
        Call::Enqueue { queued, .. } => Some(&queued.message.originator),
        Call::Alarm(alarm) => Some(&alarm.originator),
        _ => None,
    }
}

/// The size of the parts of a request that can be large.
fn payload_bytes(call: &Call) -> usize {
    let of_queued = |queued: &Queued| {
        let metadata = queued.message.metadata.iter().map(|(key, value)| key.len() + value.len());
        queued.message.data.len() + metadata.sum::<usize>()
    };
    match call {
        Call::SaveTelemetry { data, .. } | Call::SaveAttributes { data, .. } => data.len(),
        Call::RpcReply { body, .. } => body.len(),
        Call::Enqueue { queued, .. } | Call::Held { call: HeldCall::Hold { queued, .. }, .. } => {
            of_queued(queued)
        }
        Call::Alarm(alarm) => match &alarm.action {
            AlarmAction::Raise { details, .. } | AlarmAction::Clear { details: Some(details) } => {
                details.len()
            }
            _ => 0,
        },
        Call::Debug(event) => event.message.data.len(),
        _ => 0,
    }
}

fn no_reply() -> Error {
    Error::internal("the server gave no result for the call of a rule node")
}
