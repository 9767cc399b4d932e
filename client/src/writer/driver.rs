//! The shell around a writer's window: one task that keeps its write streams open.
//!
//! One stream goes to the connection's current node and can carry every vgroup. In a cluster there is also one to each
//! leader that can be reached.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use futures::stream::FuturesUnordered;
use futures::{Stream, StreamExt as _};
use model::{Code, Error, Result, VgroupId};
use parking_lot::Mutex;
use proto::names::TableNumbers;
use proto::v1;
use proto::write::WriteBlock;
use tokio::sync::{Notify, oneshot};
use tokio::time::Instant;
use tonic::{Status, Streaming};

use super::routes::{Route, StreamId};
use super::window::{Next, Request, Window};
use crate::connection::Connection;
use crate::failure::{Repeat, error_of};
use crate::node::Session;

/// How long writes are forwarded before a leader that failed is tried again.
const LEADER_PAUSE: Duration = Duration::from_secs(3);

/// What a writer's calls and its driver share.
#[derive(Debug)]
pub(super) struct Shared {
    pub(super) connection: Connection,
    pub(super) database: String,
    pub(super) started: Instant,
    pub(super) window: Mutex<Window>,
    /// Notified when the window gains or loses a request, or a stream ends.
    pub(super) changed: Notify,
    /// Notified when a stream may have a request to send, or has ended. Waking a stream often wakes a thread.
    pub(super) sendable: Notify,
    /// Notified when a vgroup has a new leader.
    pub(super) leaders_changed: Notify,
}

/// A stream that the server has accepted and that has carried no write yet.
struct Accepted {
    session: Session,
    answers: Streaming<v1::WriteResponse>,
    /// Starts the requests.
    start: oneshot::Sender<StreamId>,
}

/// Runs until the writer is dropped.
pub(super) async fn drive(shared: Arc<Shared>) {
    match tokio::select! {
        never = forward(&shared) => never,
        never = follow_leaders(&shared) => never,
    } {}
}

/// Keeps a stream to the connection's node. When no node can be reached for longer than the retry policy waits, the
/// writes in the window fail, and the next write tries again.
async fn forward(shared: &Arc<Shared>) -> Infallible {
    let is_needed = |window: &mut Window| window.needs_forwarding().then_some(());
    let mut failed = 0;
    loop {
        let (reached, error) =
            match shared.connection.once(Repeat::Always, &|session| open(shared, session)).await {
                Ok(accepted) => run(shared, Route::Forwarded, accepted).await,
                Err(failure) => (false, failure.error),
            };
        if error.code() == Code::Terminated {
            // The session has ended, and no unanswered write was applied. Log in again once there is one to send.
            failed = 0;
            shared.wait_until(is_needed).await;
            continue;
        }
        failed = if reached { 1 } else { failed + 1 };
        let again = error.may_retry() || error.code() == Code::Internal;
        match shared.connection.retry_pause(failed) {
            Some(pause) if again => {
                // Without unanswered writes nothing is at stake, and nobody may be there to write any more.
                if shared.window.lock().needs_forwarding() {
                    tracing::warn!(%error, ?pause, "write stream failed");
                } else {
                    tracing::debug!(%error, ?pause, "idle write stream failed");
                }
                tokio::time::sleep(pause).await;
            }
            _ => {
                shared.give_up(error);
                failed = 0;
                shared.wait_until(is_needed).await;
            }
        }
    }
}

/// Keeps one stream to every dnode that is known to lead a vgroup.
async fn follow_leaders(shared: &Arc<Shared>) -> Infallible {
    let mut dnodes = BTreeSet::new();
    let mut streams = FuturesUnordered::new();
    loop {
        for leader in shared.window.lock().routes.leaders() {
            if dnodes.insert(leader.dnode) {
                streams.push(write_to_leader(shared, leader.clone()));
            }
        }
        tokio::select! {
            Some(dnode) = streams.next() => drop(dnodes.remove(&dnode)),
            () = shared.leaders_changed.notified() => {}
        }
    }
}

/// Returns the dnode once its stream has failed and it may be tried again. A failure here fails no write.
async fn write_to_leader(shared: &Arc<Shared>, leader: v1::Leader) -> u32 {
    let accepted = async {
        let node = shared.connection.nodes().of_leader(&leader).await?;
        let accepted =
            shared.connection.once_at(&node, Repeat::Always, &|session| open(shared, session)).await;
        accepted.map_err(|failure| failure.error)
    };
    let error = match accepted.await {
        Ok(accepted) => run(shared, Route::Leader(leader.dnode), accepted).await.1,
        Err(error) => error,
    };
    tracing::debug!(dnode = leader.dnode, %error, "cannot write to the leader, forwarding instead");
    shared.window.lock().routes.forget(leader.dnode);
    tokio::time::sleep(LEADER_PAUSE).await;
    leader.dnode
}

/// Opens a stream, but sends no write before the server has accepted it. A frozen server would find such writes when it
/// resumes, and apply them after newer ones.
async fn open(shared: &Arc<Shared>, session: Session) -> Result<Accepted, Status> {
    let (start, started) = oneshot::channel();
    let shared = Arc::clone(shared);
    let requests = futures::stream::once(started)
        .filter_map(|started| std::future::ready(started.ok()))
        .flat_map(move |stream| requests(Arc::clone(&shared), stream));
    let answers = session.writer().write(session.request(requests)).await?.into_inner();
    Ok(Accepted { session, answers, start })
}

/// Carries writes until the stream ends. Returns whether the server answered one, and why it ended.
async fn run(shared: &Shared, route: Route, accepted: Accepted) -> (bool, Error) {
    let Accepted { session, mut answers, start } = accepted;
    let stream = OpenStream { shared, id: shared.window.lock().routes.open(route) };
    // If the requests are gone, so is the stream, and the answers say why.
    let _ = start.send(stream.id);
    let mut reached = false;
    let receive = async {
        while let Some(answer) = answers.message().await? {
            reached = true;
            if let Some(leader) = answer.leader {
                shared.learn(leader);
            }
            let error = answer.error.map(proto::status::from_detail);
            shared.answered(answer.id, error.map_or(Ok(answer.affected_rows), Err));
        }
        Ok(())
    };
    let error = match shared.connection.nodes().guard(&session.node(), Repeat::Always, receive).await {
        Ok(()) => Error::with(Code::Unreachable, "the write stream ended"),
        Err(status) => error_of(&status),
    };
    (reached, error)
}

/// Ends a stream's requests and requeues its unanswered writes when dropped, also if the driver is aborted.
struct OpenStream<'a> {
    shared: &'a Shared,
    id: StreamId,
}

impl Drop for OpenStream<'_> {
    fn drop(&mut self) {
        self.shared.window.lock().disconnected(self.id);
        self.shared.sendable.notify_waiters();
        self.shared.changed.notify_waiters();
    }
}

/// The window's writes for `stream`, as they come.
fn requests(shared: Arc<Shared>, stream: StreamId) -> impl Stream<Item = v1::WriteRequest> + Send + 'static {
    futures::stream::unfold((shared, TableNumbers::default()), move |(shared, mut tables)| async move {
        loop {
            let request = shared.next_request(stream).await?;
            match to_wire(&shared.database, &request, &mut tables) {
                Ok(message) => return Some((message, (shared, tables))),
                Err(error) => shared.answered(request.id, Err(error)),
            }
        }
    })
}

fn to_wire(database: &str, request: &Request, tables: &mut TableNumbers) -> Result<v1::WriteRequest> {
    let blocks = request.writes.blocks();
    let to_wire = |block| proto::convert::block_to_wire(VgroupId(request.vgroup), block);
    let mut message = v1::WriteRequest {
        id: request.id,
        database: database.to_owned(),
        blocks: blocks.iter().map(to_wire).collect::<Result<_>>()?,
        ..v1::WriteRequest::default()
    };
    tables.fill(&mut message, blocks);
    Ok(message)
}

impl Shared {
    /// Records a vgroup's leader. A connection with one address writes only there.
    pub(super) fn learn(&self, leader: v1::Leader) {
        if self.connection.nodes().is_cluster() && self.window.lock().routes.learn(leader) {
            self.leaders_changed.notify_one();
        }
    }

    /// Fails all writes, unless they can do without the connection's node.
    fn give_up(&self, error: Error) {
        let mut window = self.window.lock();
        if window.needs_forwarding() {
            window.give_up(error);
            self.changed.notify_waiters();
        }
    }

    fn answered(&self, id: u64, answer: Result<u64>) {
        let may_have_unsent = {
            let mut window = self.window.lock();
            window.answered(id, answer, self.started.elapsed());
            window.may_have_unsent()
        };
        if may_have_unsent {
            self.sendable.notify_waiters();
        }
        self.changed.notify_waiters();
    }

    async fn next_request(&self, stream: StreamId) -> Option<Request> {
        loop {
            let sendable = self.sendable.notified();
            let next = {
                let mut window = self.window.lock();
                if !window.routes.is_open(stream) {
                    return None;
                }
                window.next(stream, self.started.elapsed())
            };
            match next {
                Next::Send(request) => return Some(request),
                Next::Wait(Some(until)) => {
                    // Either way the window is looked at again.
                    let _ = tokio::time::timeout_at(self.started + until, sendable).await;
                }
                Next::Wait(None) => sendable.await,
            }
        }
    }

    /// Adds a write to the window.
    pub(super) fn push(&self, write: WriteBlock, vgroup: VgroupId) {
        let is_news = self.window.lock().push(write, vgroup.0);
        if is_news {
            self.changed.notify_waiters();
            self.sendable.notify_waiters();
        }
    }

    /// Waits for room in the window; fails when an earlier write has.
    pub(super) async fn room(&self) -> Result<()> {
        self.wait_until(|window| match window.has_failed() {
            true => Some(Err(Error::text(
                Code::InvalidOperation,
                "an earlier write failed: flush returns its error",
            ))),
            false => window.has_room().then_some(Ok(())),
        })
        .await
    }

    /// What `look` finds in the window, now or after a change.
    pub(super) async fn wait_until<T>(&self, look: impl Fn(&mut Window) -> Option<T>) -> T {
        loop {
            // From its creation on, this misses no `notify_waiters`.
            let changed = self.changed.notified();
            if let Some(found) = look(&mut self.window.lock()) {
                return found;
            }
            changed.await;
        }
    }
}
