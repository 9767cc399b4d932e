//! Carries one node's writes for one vgroup to the leader, for one term.
//!
//! The leader confirms the stream with an empty message, queues the writes as they arrive, and answers them in that order.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt as _;
use model::{Code, DnodeId, Error, Result, VgroupId};
use routing::PendingWrite;
use tokio::sync::{Mutex, mpsc};
use vnode::{Ack, WriteOutcome, WriteRequest};

use super::failover::{Messages, TIMEOUT, next_reply, term_end};
use super::request::{Open, open_stream};
use super::write_queue::{Attempt, Permit, Ticket, WRITES_MAX, needs_resend};
use crate::cluster::peers::Peers;
use crate::cluster::wire::{decode, encode};
use crate::local::vnode_client::LocalVnode;

/// An unused stream is closed after this long, so that idle vgroups cost nothing.
const IDLE_MAX: Duration = Duration::from_secs(30);

/// The sending end.
#[derive(Clone)]
pub(super) struct WriteSender {
    requests: mpsc::Sender<Bytes>,
    /// The permit is held until the answer, also for a write that has timed out: its bytes may still be buffered.
    unanswered: mpsc::Sender<(Ticket, Option<Permit>)>,
}

/// The end at which the answers arrive.
pub(super) struct WriteReplies {
    vgroup: VgroupId,
    leader: DnodeId,
    replies: Messages,
    unanswered: mpsc::Receiver<(Ticket, Option<Permit>)>,
}

pub(super) async fn open(
    peers: &Peers,
    leader: DnodeId,
    vgroup: VgroupId,
    ack: Ack,
) -> Result<(WriteSender, WriteReplies)> {
    let open = match ack {
        Ack::Durable => Open::Writes,
        Ack::Applied => Open::UnsyncedWrites,
    };
    let (requests, mut replies) = open_stream(peers, leader, vgroup, &open, WRITES_MAX).await?;
    next_reply(peers, vgroup, leader, &mut replies).await?;
    let (sender, unanswered) = mpsc::channel(WRITES_MAX);
    Ok((WriteSender { requests, unanswered: sender }, WriteReplies { vgroup, leader, replies, unanswered }))
}

impl WriteSender {
    /// Cancel safe. A broken stream is reported by [`WriteReplies::run`], after the answers that it still holds.
    pub(super) async fn send(&self, attempt: Attempt) -> Result<()> {
        let body = attempt.request.encode(attempt.id)?;
        if let (Ok(unanswered), Ok(requests)) =
            (self.unanswered.reserve().await, self.requests.reserve().await)
        {
            unanswered.send((attempt.ticket, attempt.permit));
            requests.send(body);
            metrics::counter!("tidemark_forwarded_writes_total").increment(1);
        }
        Ok(())
    }
}

impl WriteReplies {
    /// Passes each answer to `settle`, and returns why the stream can carry no more writes.
    pub(super) async fn run(mut self, peers: &Peers, settle: impl Fn(Ticket, Result<WriteOutcome>)) -> Error {
        let mut replies = self.replies.peekable();
        loop {
            let next = tokio::select! {
                biased;
                next = self.unanswered.recv() => next,
                _ = std::pin::Pin::new(&mut replies).peek() => self.unanswered.try_recv().ok(),
                () = tokio::time::sleep(IDLE_MAX) => {
                    // A write that got in first is still answered. Later ones go to a new stream.
                    self.unanswered.close();
                    continue;
                }
            };
            let Some((ticket, _permit)) = next else { return Error::not_leader(self.vgroup.0, None) };
            let reply = next_reply(peers, self.vgroup, self.leader, &mut replies);
            let Ok(reply) = tokio::time::timeout(TIMEOUT, reply).await else {
                return Error::of(Code::OutcomeUnknown);
            };
            match reply.and_then(|reply| decode::<Result<WriteOutcome>>(&reply)) {
                Ok(Err(error)) if needs_resend(&error) => return error,
                Ok(outcome) => settle(ticket, outcome),
                Err(error) => return error,
            }
        }
    }
}

/// Holds the number of the newest stream of one kind from one node to one vgroup.
type Fence = Arc<Mutex<u64>>;

/// A node that reconnects resends its writes. Without a fence, those still buffered in its old stream could be queued
/// after newer ones.
#[derive(Default)]
pub(super) struct Fences(parking_lot::Mutex<BTreeMap<(DnodeId, VgroupId, Ack), Fence>>);

impl Fences {
    fn get(&self, from: DnodeId, vgroup: VgroupId, ack: Ack) -> Fence {
        let mut fences = self.0.lock();
        fences.retain(|_, fence| Arc::strong_count(fence) > 1);
        Arc::clone(fences.entry((from, vgroup, ack)).or_default())
    }
}

/// The leader's end.
struct Receiver {
    vnode: Arc<LocalVnode>,
    term: u64,
    ack: Ack,
    fence: Fence,
    number: u64,
}

pub(super) async fn serve(
    vnode: Arc<LocalVnode>,
    ack: Ack,
    fences: &Fences,
    from: DnodeId,
    requests: Messages,
) -> Result<Messages> {
    let (term, fence) = (vnode.writable()?.serving_term()?, fences.get(from, vnode.0.vgroup(), ack));
    let number = {
        let mut newest = fence.lock().await;
        *newest += 1;
        *newest
    };
    let requests = requests.take_until(term_end(&vnode.0, term)).boxed();
    let receiver = Receiver { vnode, term, ack, fence, number };
    let queued = futures::stream::unfold(Some((receiver, requests)), |state| async {
        let (receiver, mut requests) = state?;
        let pending = receiver.begin(requests.next().await?.ok()?).await;
        // No write may be queued behind one that will be resent.
        let continues = !pending.as_ref().is_err_and(needs_resend);
        Some((async { pending?.await }, continues.then_some((receiver, requests))))
    });
    let answers = queued.buffered(WRITES_MAX).map(|outcome| encode(&outcome));
    Ok(futures::stream::iter([Ok(Bytes::new())]).chain(answers).boxed())
}

impl Receiver {
    async fn begin(&self, body: Bytes) -> Result<PendingWrite> {
        let (id, request) = WriteRequest::decode(body)?;
        let newest = self.fence.lock().await;
        if *newest != self.number {
            return Err(Error::not_leader(self.vnode.0.vgroup().0, None));
        }
        self.vnode.begin_write_in(self.term, id, &WriteRequest { ack: self.ack, ..request }).await
    }
}
