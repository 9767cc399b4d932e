//! Sends this node's changes to the owners, in order, with one batch on its way at a time. On a single server, a batch
//! does not wait for the fsync of the previous one.
//!
//! A session keeps its lane for as long as the process runs, so that a split cannot reorder a publisher's messages. After
//! a split, a lane sends each batch to all successors of its vgroup.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::{join_all, try_join_all};
use mnode::MqttSessionId;
use model::{Code, DatabaseInfo, Error, Result, VgroupId};
use parking_lot::Mutex;
use rand::RngExt as _;
use routing::layout::successors;
use routing::{LeaderService, PendingSync, start_sync};
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, oneshot};
use vnode::{Ack, ChangeAttempt, SyncRequest, WriteId};

use super::feeds::{Feeds, Registration};
use super::node::Node;
use super::protocol::{
    Action, Answer, Answers, Batch, Call, Operation, Progress, Publication, decode, encode, malformed,
};
use super::queue::Limits;
use super::table::vgroup_of;

/// A batch takes no further copies once their rows have this size.
pub(super) const BATCH_BYTES: usize = 4 << 20;
/// The rows of the copies that wait or are on their way. Further publishers wait for room.
const ROOM_BYTES: u32 = 16 << 20;
const OPERATIONS_MAX: usize = 4_096;
/// How long acknowledgements wait for a batch that is sent anyway.
const NOTE_DELAY: Duration = Duration::from_millis(250);

/// The lanes to one database `_mqtt`.
pub(super) struct Lanes {
    /// The layout at their creation.
    pub layout: Arc<DatabaseInfo>,
    pub node: Arc<Node>,
    by_vgroup: BTreeMap<VgroupId, Arc<Lane>>,
}

/// The ordered queue of this node's changes for one vgroup. It has a task only while changes are queued.
pub(super) struct Lane {
    node: Arc<Node>,
    feeds: Arc<Feeds>,
    layout: Arc<DatabaseInfo>,
    pub vgroup: VgroupId,
    limits: Limits,
    room: Arc<Semaphore>,
    waiting: Mutex<Waiting>,
    urgent: Notify,
}

struct Waiting {
    /// A connection has only a few at a time.
    requests: VecDeque<Request>,
    copies: VecDeque<Copies>,
    /// The connections whose progress is not stored, each once.
    noted: Vec<Arc<Holder>>,
    is_running: bool,
    last_batch: WriteId,
}

/// A connection, as its lane knows it.
pub(super) struct Holder {
    pub registration: Registration,
    latest: Mutex<Latest>,
}

#[derive(Default)]
struct Latest {
    progress: Option<Progress>,
    is_unsent: bool,
}

struct Request {
    holder: Arc<Holder>,
    /// `None` saves the latest progress, so that an older one cannot follow a newer.
    action: Option<Action>,
    answer: oneshot::Sender<Result<Answer>>,
}

/// Written copies have the fsync that they still need.
pub(super) type CopiesAnswer = Result<Option<PendingSync>>;

struct Copies {
    publications: Vec<Publication>,
    room: OwnedSemaphorePermit,
    answer: oneshot::Sender<CopiesAnswer>,
}

/// The answers to a batch, and the fsync that it still needs.
type Sent = (Answers, Option<PendingSync>);

type Requests = Vec<(Arc<Holder>, oneshot::Sender<Result<Answer>>)>;

/// The callers that wait for the outcome of a batch.
struct Senders {
    /// In the order of the first operations.
    requests: Requests,
    copies: Vec<(OwnedSemaphorePermit, oneshot::Sender<CopiesAnswer>)>,
}

impl Lanes {
    pub fn new(node: &Arc<Node>, feeds: &Arc<Feeds>, layout: Arc<DatabaseInfo>, limits: Limits) -> Self {
        let lane = |vgroup: VgroupId| {
            let (requests, copies, noted) = Default::default();
            let last_batch = WriteId { producer: rand::rng().random(), sequence: 0 };
            Lane {
                node: Arc::clone(node),
                feeds: Arc::clone(feeds),
                layout: Arc::clone(&layout),
                vgroup,
                limits,
                room: Arc::new(Semaphore::new(ROOM_BYTES as usize)),
                waiting: Mutex::new(Waiting { requests, copies, noted, is_running: false, last_batch }),
                urgent: Notify::new(),
            }
        };
        let by_vgroup =
            BTreeMap::from_iter(layout.vgroups.iter().map(|vgroup| (*vgroup, Arc::new(lane(*vgroup)))));
        Self { layout, node: Arc::clone(node), by_vgroup }
    }

    pub fn of(&self, session: MqttSessionId) -> Result<&Arc<Lane>> {
        let lane = self.by_vgroup.get(&vgroup_of(&self.layout, session)?);
        lane.ok_or_else(|| Error::internal("an MQTT session is in a vgroup that its database lacks"))
    }
}

impl Holder {
    pub fn new(registration: Registration) -> Arc<Self> {
        Arc::new(Self { registration, latest: Mutex::default() })
    }

    /// Returns whether the previous progress was unsent too.
    pub fn set_progress(&self, progress: Progress) -> bool {
        let latest = Latest { progress: Some(progress), is_unsent: true };
        std::mem::replace(&mut *self.latest.lock(), latest).is_unsent
    }

    fn operation(&self, action: Option<Action>) -> Option<Operation> {
        let save = || {
            let mut latest = self.latest.lock();
            latest.is_unsent = false;
            latest.progress.clone().map(Action::Save)
        };
        let Registration { session, connection, .. } = self.registration;
        Some(Operation { session, connection, action: action.or_else(save)? })
    }
}

impl Lane {
    /// Queues an action, or with `None` a save of the latest progress. Only an attach is skipped if nobody waits for it.
    pub fn request(
        self: &Arc<Self>,
        holder: &Arc<Holder>,
        action: Option<Action>,
    ) -> oneshot::Receiver<Result<Answer>> {
        let ((answer, answered), holder) = (oneshot::channel(), Arc::clone(holder));
        self.add(|waiting| waiting.requests.push_back(Request { holder, action, answer }));
        self.urgent.notify_waiters();
        answered
    }

    /// Schedules a save of the latest progress, with the next batch or after [`NOTE_DELAY`].
    pub fn note(self: &Arc<Self>, holder: &Arc<Holder>) {
        self.add(|waiting| waiting.noted.push(Arc::clone(holder)));
    }

    /// Queues copies whose rows take `bytes`. Waits for room.
    pub async fn publish(
        self: &Arc<Self>,
        publications: Vec<Publication>,
        bytes: usize,
    ) -> Result<oneshot::Receiver<CopiesAnswer>> {
        let bytes = u32::try_from(bytes).unwrap_or(u32::MAX).min(ROOM_BYTES);
        let room = Arc::clone(&self.room).acquire_many_owned(bytes).await.map_err(Error::internal)?;
        let (answer, answered) = oneshot::channel();
        self.add(|waiting| waiting.copies.push_back(Copies { publications, room, answer }));
        self.urgent.notify_waiters();
        Ok(answered)
    }

    fn add(self: &Arc<Self>, add: impl FnOnce(&mut Waiting)) {
        let mut waiting = self.waiting.lock();
        add(&mut waiting);
        let was_running = std::mem::replace(&mut waiting.is_running, true);
        drop(waiting);
        // A connection can be dropped together with the runtime.
        if !was_running && let Ok(runtime) = tokio::runtime::Handle::try_current() {
            runtime.spawn(Arc::clone(self).run());
        }
    }

    async fn run(self: Arc<Self>) {
        loop {
            let urgent = self.urgent.notified();
            let Some(is_urgent) = self.urgency() else { return };
            if !is_urgent {
                let _ = tokio::time::timeout(NOTE_DELAY, urgent).await;
            }
            let (id, batch, senders) = self.take_batch();
            if batch.operations.is_empty() && batch.publications.is_empty() {
                continue;
            }
            let waiters = u32::try_from(senders.requests.len() + senders.copies.len()).unwrap_or(u32::MAX);
            let sent = Box::pin(self.send(id, &batch, waiters)).await;
            self.finish(senders, sent);
        }
    }

    /// Whether somebody waits for the next batch. `None` ends the task.
    fn urgency(&self) -> Option<bool> {
        let mut waiting = self.waiting.lock();
        let is_urgent = !waiting.requests.is_empty() || !waiting.copies.is_empty();
        waiting.is_running = is_urgent || !waiting.noted.is_empty();
        waiting.is_running.then_some(is_urgent)
    }

    fn take_batch(&self) -> (WriteId, Batch, Senders) {
        let mut batch =
            Batch { queue_max: self.limits.messages, queue_bytes_max: self.limits.bytes, ..Batch::default() };
        let (mut senders, mut bytes) = (Senders { requests: Vec::new(), copies: Vec::new() }, 0);
        let waiting = &mut *self.waiting.lock();
        for Request { holder, action, answer } in
            waiting.requests.drain(..waiting.requests.len().min(OPERATIONS_MAX))
        {
            if let Some(Action::Attach { .. }) = action {
                if answer.is_closed() {
                    continue;
                }
                batch.catalog = self.node.engine.cache().mqtt_sessions().version();
            }
            if let Some(operation) = holder.operation(action) {
                batch.operations.push(operation);
                senders.requests.push((holder, answer));
            }
        }
        let unsent =
            std::mem::take(&mut waiting.noted).into_iter().filter(|holder| holder.latest.lock().is_unsent);
        batch.operations.extend(unsent.filter_map(|holder| holder.operation(None)));
        while bytes < BATCH_BYTES
            && let Some(Copies { publications, room, answer }) = waiting.copies.pop_front()
        {
            bytes += room.num_permits();
            batch.publications.extend(publications);
            senders.copies.push((room, answer));
        }
        waiting.last_batch.sequence += 1;
        (waiting.last_batch, batch, senders)
    }

    /// Follows the lane's sessions through failovers and splits. The children of a split know the ids of their parent.
    async fn send(&self, id: WriteId, batch: &Batch, waiters: u32) -> Result<Sent> {
        let cache = self.node.engine.cache();
        let (mut layout, mut attempts) = (cache.layout(self.layout.id)?, 0);
        loop {
            let vgroups = Vec::from_iter(successors(&self.layout, &layout, self.vgroup));
            let counters = Vec::from_iter(vgroups.iter().map(|_| AtomicU32::new(attempts)));
            let calls = vgroups
                .iter()
                .zip(&counters)
                .map(|(vgroup, attempts)| self.call(*vgroup, id, attempts, batch, waiters));
            let answers = join_all(Vec::from_iter(calls)).await;
            attempts = counters.into_iter().map(AtomicU32::into_inner).max().unwrap_or(attempts);
            let error = match answers.into_iter().collect::<Result<Vec<_>>>() {
                Ok(parts) => {
                    let (answers, syncs): (Vec<_>, Vec<_>) = parts.into_iter().unzip();
                    let syncs = Vec::from_iter(syncs.into_iter().flatten());
                    let sync = (!syncs.is_empty())
                        .then(|| try_join_all(syncs).map(|all| all.map(drop)).boxed().shared());
                    return Ok((owners_answers(&layout, batch, &vgroups, answers)?, sync));
                }
                Err(error) => error,
            };
            layout = cache.await_new_layout(&layout, error).await?;
        }
    }

    async fn call(
        &self,
        vgroup: VgroupId,
        id: WriteId,
        attempts: &AtomicU32,
        batch: &Batch,
        waiters: u32,
    ) -> Result<Sent> {
        let is_deferred = self.node.earliest_ack()? == Ack::Applied && !batch.has_exactly_once_copy();
        let mut unsynced = None;
        if is_deferred && waiters > 0 {
            let vnode = self.node.engine.router().route(vgroup)?;
            unsynced = Some((SyncRequest { since: vnode.log_end().await?, writers: waiters }, vnode));
        }
        let request = || {
            let attempt = ChangeAttempt { id, number: attempts.fetch_add(1, Ordering::Relaxed) };
            encode(&(if is_deferred { Call::ChangeUnsynced(attempt) } else { Call::Change(attempt) }, batch))
        };
        let answers = decode(&self.node.leaders.call(LeaderService::MqttSessions, vgroup, &request).await?)?;
        Ok((answers, unsynced.map(|(request, vnode)| start_sync(vnode, vgroup, request))))
    }

    fn finish(&self, Senders { requests, mut copies }: Senders, sent: Result<Sent>) {
        let outcome = sent.as_ref().map(|(_, sync)| sync.clone()).map_err(Error::clone);
        match sent {
            Ok((answers, Some(sync))) if !requests.is_empty() => {
                tokio::spawn(sync.map(|synced| answer_requests(requests, synced.map(|()| answers))));
            }
            sent => answer_requests(requests, sent.map(|(answers, _)| answers)),
        }
        if outcome.is_err() {
            self.feeds.resync_all();
        }
        if outcome.is_err() && !copies.is_empty() {
            // Their publishers send them again, and later messages must not overtake those.
            copies.extend(self.waiting.lock().copies.drain(..).map(|later| (later.room, later.answer)));
        }
        copies.into_iter().for_each(|(_room, sender)| drop(sender.send(outcome.clone())));
    }
}

fn answer_requests(requests: Requests, answers: Result<Answers>) {
    let mut answers = answers.map(Vec::into_iter);
    for (_holder, sender) in requests {
        let answer = answers.as_mut().map_err(|error| error.clone()).and_then(|answers| {
            answers.next().ok_or_else(|| malformed("an answer is missing"))?.map_err(Error::from)
        });
        // The caller may have left.
        let _ = sender.send(answer);
    }
}

/// For each operation, the answer of the vgroup that has its session.
fn owners_answers(
    layout: &DatabaseInfo,
    batch: &Batch,
    vgroups: &[VgroupId],
    answers: Vec<Answers>,
) -> Result<Answers> {
    let mut answers = Vec::from_iter(answers.into_iter().map(Vec::into_iter));
    let pick = |operation: &Operation| {
        let (own, mut picked) = (vgroup_of(layout, operation.session)?, None);
        for (vgroup, answers) in vgroups.iter().zip(&mut answers) {
            picked = answers.next().filter(|_| *vgroup == own).or(picked);
        }
        picked.ok_or_else(|| malformed("an answer is missing"))
    };
    batch.operations.iter().map(pick).collect()
}

/// The outcome of a request or of copies.
pub(super) async fn answer_of<T>(answered: oneshot::Receiver<Result<T>>) -> Result<T> {
    answered.await.map_err(|_| Error::of(Code::ShuttingDown))?
}
