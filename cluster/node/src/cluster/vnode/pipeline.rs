//! Sends this node's writes for one vgroup to its leader, in order, also across a failover or a split.
//!
//! While this node leads, a write runs on its caller's task. Otherwise it goes into a stream, whose answers one task
//! reads. When either link fails, a recovery task finds the next leader and resends as [`WriteQueue`] says.

use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::FutureExt as _;
use model::{Code, DatabaseId, DatabaseInfo, Error, Result, VgroupId};
use rand::RngExt as _;
use rand::rand_core::UnwrapErr;
use rand::rngs::SysRng;
use routing::PendingWrite;
use routing::layout::{divide_write, join_writes};
use tokio::sync::{Notify, Semaphore, oneshot};
use tokio::time::{Instant, timeout, timeout_at};
use vnode::{Ack, WriteId, WriteOutcome, WriteRequest};

use super::failover::{BACKOFF, TIMEOUT};
use super::router::Routes;
use super::write_queue::{
    Attempt, LocalOutcome, Permit, Resend, Ticket, WRITES_MAX, Write, WriteQueue, needs_resend,
};
use super::write_stream::{self, WriteSender};
use crate::cluster::peers::Peers;
use crate::local::vnodes::Vnodes;

/// The memory for writes that wait for a leader or travel to it. A larger write goes alone.
const WINDOW_BYTES: usize = 16 << 20;
/// How long a recovery waits for the outcomes on a local link. After a leader transfer they are successes, and those
/// writes need no resend.
const LOCAL_OUTCOMES_WAIT: Duration = Duration::from_secs(1);

#[derive(Clone)]
enum Link {
    Local { term: u64 },
    Remote(WriteSender),
}

pub(super) struct Pipeline {
    peers: Arc<Peers>,
    vnodes: Arc<Vnodes>,
    routes: Weak<Routes>,
    database: DatabaseId,
    vgroup: VgroupId,
    /// That of all its writes.
    ack: Ack,
    /// The pipelines of the database's split vgroups, oldest first. They may still hold writes for this one.
    predecessors: Vec<Weak<Self>>,
    /// Held from numbering a write until it is on the link.
    turn: tokio::sync::Mutex<()>,
    window: Arc<Semaphore>,
    queue: parking_lot::Mutex<WriteQueue<Link>>,
    idle: Notify,
}

impl Pipeline {
    pub(super) fn new(
        peers: Arc<Peers>,
        vnodes: Arc<Vnodes>,
        routes: Weak<Routes>,
        database: DatabaseId,
        vgroup: VgroupId,
        ack: Ack,
        predecessors: Vec<Weak<Self>>,
    ) -> Self {
        Self {
            peers,
            vnodes,
            routes,
            database,
            vgroup,
            ack,
            predecessors,
            turn: tokio::sync::Mutex::default(),
            window: Arc::new(Semaphore::new(WINDOW_BYTES)),
            queue: parking_lot::Mutex::new(WriteQueue::new(vgroup, UnwrapErr(SysRng).random())),
            idle: Notify::new(),
        }
    }

    pub(super) const fn database(&self) -> DatabaseId {
        self.database
    }

    pub(super) fn is_idle(&self) -> bool {
        self.queue.lock().is_idle()
    }

    /// Queues a write behind all earlier ones.
    pub(super) async fn begin(self: &Arc<Self>, request: Arc<WriteRequest>) -> Result<PendingWrite> {
        self.begin_after(VgroupId(0), None, request).await
    }

    /// As [`Self::begin`], but waits only for the predecessors that are newer than `source`.
    ///
    /// A write from a split vgroup keeps its `id`. The children inherit the ids that their parent has applied.
    async fn begin_after(
        self: &Arc<Self>,
        source: VgroupId,
        id: Option<WriteId>,
        request: Arc<WriteRequest>,
    ) -> Result<PendingWrite> {
        let admission = async {
            for older in
                self.predecessors.iter().filter_map(Weak::upgrade).filter(|older| older.vgroup > source)
            {
                older.drain().await;
            }
            let turn = self.turn.lock().await;
            Ok::<_, Error>((turn, self.reserve(&request).await?))
        };
        let (_turn, permit) = timeout(TIMEOUT, admission).await.map_err(|_| {
            Error::with(
                Code::Overloaded,
                format_args!("earlier writes are still waiting: vgroup={}", self.vgroup),
            )
        })??;
        let deadline = Instant::now() + TIMEOUT;
        let (reply, answer) = oneshot::channel();
        let (sequence, send) = self.update(|queue| {
            let id = id.unwrap_or_else(|| queue.next_id());
            queue.push(Write::new(id, request, reply, permit, deadline))
        });
        let waiter = Waiter { pipeline: Arc::clone(self), sequence, deadline };
        let local = match send {
            Some((link, attempt)) => waiter.until_deadline(self.send(&link, attempt)).await?,
            None => None,
        };
        Ok(Box::pin(waiter.wait(local, answer)))
    }

    /// A local write takes no permit. The vnode accounts for its memory, and a permit could deadlock: only the caller would
    /// release it, and that caller may be waiting here with its next write.
    async fn reserve(&self, request: &WriteRequest) -> Result<Option<Permit>> {
        if matches!(self.queue.lock().link(), Some(Link::Local { .. })) {
            return Ok(None);
        }
        let columns = request.blocks.iter().flat_map(|block| &block.columns);
        let bytes: usize = columns.map(|(_, column)| proto::frame::bytes_of(column)).sum();
        let bytes =
            u32::try_from(bytes.clamp(WINDOW_BYTES / WRITES_MAX, WINDOW_BYTES)).map_err(Error::internal)?;
        let permit = Arc::clone(&self.window).acquire_many_owned(bytes).await.map_err(Error::internal)?;
        Ok(Some(Arc::new(permit)))
    }

    /// Changes the queue, and starts a recovery if that leaves writes without a link.
    fn update<T>(self: &Arc<Self>, change: impl FnOnce(&mut WriteQueue<Link>) -> T) -> T {
        let mut queue = self.queue.lock();
        let changed = change(&mut queue);
        let (must_recover, is_idle) = (queue.claim_recovery(), queue.is_idle());
        drop(queue);
        // Without a runtime, the server is ending.
        if must_recover && let Ok(runtime) = tokio::runtime::Handle::try_current() {
            runtime.spawn(Arc::clone(self).recover());
        } else if is_idle {
            self.idle.notify_waiters();
        }
        changed
    }

    fn settle(self: &Arc<Self>, ticket: Ticket, outcome: Result<WriteOutcome>) {
        self.update(|queue| queue.settle(ticket, outcome));
    }

    /// Puts a write on a link. The caller must settle the outcome of a local one.
    async fn send(self: &Arc<Self>, link: &Link, attempt: Attempt) -> Option<(Ticket, LocalOutcome)> {
        let ticket = attempt.ticket;
        let sent = async {
            match link {
                Link::Remote(stream) => stream.send(attempt).await.map(|()| None),
                Link::Local { term } => {
                    let vnode = self.vnodes.client(self.vgroup)?;
                    let outcome = vnode.begin_write_in(*term, attempt.id, &attempt.request).await?.shared();
                    self.queue.lock().set_local(ticket, outcome.clone());
                    Ok(Some((ticket, outcome)))
                }
            }
        };
        sent.await.unwrap_or_else(|error| {
            self.settle(ticket, Err(error));
            None
        })
    }

    /// Settles the local attempts, whose callers may be busy with later writes.
    async fn settle_local_attempts(self: &Arc<Self>) {
        let attempts = self.queue.lock().local_attempts();
        for (ticket, outcome) in attempts {
            self.settle(ticket, outcome.await);
        }
    }

    /// Waits until every write is decided or queued in a child.
    async fn drain(self: &Arc<Self>) {
        loop {
            let idle = self.idle.notified();
            if self.is_idle() {
                return;
            }
            let settling = async {
                self.settle_local_attempts().await;
                tokio::time::sleep(BACKOFF).await;
            };
            tokio::select! {
                () = idle => {}
                () = settling => {}
            }
        }
    }

    /// Runs until the writes are on a new link, or have all been answered, forwarded or timed out.
    fn recover(self: Arc<Self>) -> futures::future::BoxFuture<'static, ()> {
        Box::pin(async move {
            for round in 0_u64.. {
                let _ = timeout(LOCAL_OUTCOMES_WAIT, self.settle_local_attempts()).await;
                let Some(generation) = self.update(|queue| queue.next_generation(Instant::now())) else {
                    return;
                };
                if round > 0 {
                    tokio::time::sleep(BACKOFF).await;
                }
                match self.relink(generation).await {
                    Ok(true) => return,
                    Ok(false) => {}
                    Err(error) => {
                        while let Some(write) = self.update(WriteQueue::pop_undecided) {
                            let _ = write.reply.send(Err(error.clone()));
                        }
                    }
                }
            }
        })
    }

    /// One round of a recovery. True if it has installed a link. An error fails all writes.
    async fn relink(self: &Arc<Self>, generation: u64) -> Result<bool> {
        let cache = self.peers.catalog_cache();
        let is_split = |layout: &DatabaseInfo| !layout.vgroups.contains(&self.vgroup);
        let is_sealed = self.queue.lock().is_sealed();
        if is_sealed || is_split(&*cache.layout(self.database)?) {
            if let Some(layout) = cache.await_layout(self.database, &is_split).await? {
                self.forward(&layout).await;
            }
            return Ok(false);
        }
        let Ok(connected) = timeout(TIMEOUT, self.connect(generation)).await else { return Ok(false) };
        let link = match connected {
            Ok(link) => link,
            Err(error) if needs_resend(&error) || is_split(&*cache.layout(self.database)?) => {
                return Ok(false);
            }
            Err(error) => return Err(error),
        };
        let mut last_sent = 0;
        loop {
            let attempt = match self.update(|queue| queue.resend(&link, last_sent)) {
                Resend::Send(attempt) => attempt,
                Resend::Failed => return Ok(false),
                Resend::Done => return Ok(true),
            };
            last_sent = attempt.ticket.sequence;
            metrics::counter!("tidemark_resent_writes_total").increment(attempt.is_repeat.into());
            let Ok(local) = timeout(TIMEOUT, self.send(&link, attempt)).await else { return Ok(false) };
            if let Some((ticket, outcome)) = local {
                let pipeline = Arc::clone(self);
                tokio::spawn(timeout(TIMEOUT, async move { pipeline.settle(ticket, outcome.await) }));
            }
        }
    }

    async fn connect(self: &Arc<Self>, generation: u64) -> Result<Link> {
        let attempt = |leader| async move {
            if leader == self.peers.id() {
                return Ok(Link::Local { term: self.vnodes.get(self.vgroup)?.serving_term()? });
            }
            let (sender, replies) = write_stream::open(&self.peers, leader, self.vgroup, self.ack).await?;
            // The task ends with the stream, which ends when the link is dropped.
            let (peers, pipeline) = (Arc::clone(&self.peers), Arc::downgrade(self));
            tokio::spawn(async move {
                let settle = |ticket, outcome| pipeline.upgrade().map_or((), |it| it.settle(ticket, outcome));
                let error = replies.run(&peers, settle).await;
                if let Some(pipeline) = pipeline.upgrade() {
                    pipeline.update(|queue| queue.fail_link(generation, error));
                }
            });
            Ok(Link::Remote(sender))
        };
        self.peers.on_leader(self.vgroup.0, attempt).await
    }

    /// Moves the writes, in order, to the vgroups that hold their tables after the split.
    async fn forward(self: &Arc<Self>, layout: &DatabaseInfo) {
        while let Some(Write { id, request, mut reply, .. }) = self.update(WriteQueue::pop_undecided) {
            let queued = async {
                let routes = self.routes.upgrade().ok_or_else(|| Error::of(Code::ShuttingDown))?;
                let mut parts = Vec::new();
                for (child, part) in divide_write(layout, &request)? {
                    parts.push(routes.client(child)?.writes.begin_after(self.vgroup, Some(id), part).await?);
                }
                Ok::<_, Error>(join_writes(parts))
            };
            let queued = queued.await;
            tokio::spawn(async move {
                // A caller that has left may have sent newer rows elsewhere, so its write must not be retried.
                let outcome = tokio::select! {
                    outcome = async { queued?.await } => outcome,
                    () = reply.closed() => return,
                };
                let _ = reply.send(outcome);
            });
        }
    }
}

/// The caller's side of a write. Dropping it withdraws the write, unless that is already on a link.
struct Waiter {
    pipeline: Arc<Pipeline>,
    sequence: u64,
    deadline: Instant,
}

impl Waiter {
    async fn wait(
        self,
        local: Option<(Ticket, LocalOutcome)>,
        mut answer: oneshot::Receiver<Result<WriteOutcome>>,
    ) -> Result<WriteOutcome> {
        let answered = async {
            if let Some((ticket, outcome)) = local {
                tokio::select! {
                    biased;
                    outcome = outcome => self.pipeline.settle(ticket, outcome),
                    answer = &mut answer => return answer,
                }
            }
            answer.await
        };
        self.until_deadline(answered).await?.unwrap_or_else(|_| Err(Error::of(Code::ShuttingDown)))
    }

    async fn until_deadline<T>(&self, work: impl Future<Output = T>) -> Result<T> {
        timeout_at(self.deadline, work).await.map_err(|_| {
            let error = self.pipeline.queue.lock().timeout_error(self.sequence);
            self.pipeline.peers.explain(self.pipeline.vgroup.0, error)
        })
    }
}

impl Drop for Waiter {
    fn drop(&mut self) {
        self.pipeline.update(|queue| queue.remove(self.sequence));
    }
}
