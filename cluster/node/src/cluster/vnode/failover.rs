//! What the streams to a leader share: when to give up on it, and how long to look for the next.

use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt as _;
use futures::stream::BoxStream;
use model::{Code, DnodeId, Error, Result, VgroupId};
use tokio::time::Instant;
use vnode::Vnode;

use crate::cluster::peers::{LEADER_TIMEOUT, Peers};

/// How long a request may wait for a leader and its answer.
pub(super) const TIMEOUT: Duration = LEADER_TIMEOUT;
/// The pause before another attempt, if the last one failed at once.
pub(super) const BACKOFF: Duration = Duration::from_millis(20);
/// How often a caller that is waiting for an answer checks that no other node has taken over.
const LEADER_CHECK_PERIOD: Duration = Duration::from_millis(500);

pub(super) type Messages = BoxStream<'static, Result<Bytes>>;

/// Whether the replica or the connection failed, and not the request, so that the next leader may succeed.
pub(super) fn is_leader_lost(error: &Error) -> bool {
    matches!(
        error.code(),
        Code::NotLeader
            | Code::OutcomeUnknown
            | Code::Unreachable
            | Code::DnodeOffline
            | Code::ShuttingDown
            // A replica that has moved away is discarded like one of a dropped database.
            | Code::DatabaseDropping
    )
}

/// Decides whether a failed read is repeated on the next leader.
#[derive(Default)]
pub(super) struct ReadRetries {
    first_failure: Option<Instant>,
}

impl ReadRetries {
    /// Returns when the next attempt is due. The first retry has no pause.
    ///
    /// # Errors
    /// `error`, if another leader would not help, or the first failure was [`TIMEOUT`] ago.
    pub(super) async fn after(&mut self, error: Error) -> Result<()> {
        match self.first_failure {
            _ if !is_leader_lost(&error) => return Err(error),
            None => self.first_failure = Some(Instant::now()),
            Some(since) if since.elapsed() < TIMEOUT => tokio::time::sleep(BACKOFF).await,
            Some(_) => return Err(error),
        }
        Ok(())
    }
}

/// Returns once `vnode` no longer leads in `term`.
pub(super) fn term_end(vnode: &Vnode, term: u64) -> impl Future<Output = ()> + Send + use<> {
    let mut status = vnode.status();
    async move {
        // An error means that the replica is closed.
        let _ = status.wait_for(|status| status.serving_term != Some(term)).await;
    }
}

/// The next message from `leader`. Cancel safe.
///
/// # Errors
/// Also if the stream ends, or another node leads. A leader that is cut off from its followers may never say so.
pub(super) async fn next_reply(
    peers: &Peers,
    vgroup: VgroupId,
    leader: DnodeId,
    replies: &mut (impl futures::Stream<Item = Result<Bytes>> + Unpin),
) -> Result<Bytes> {
    let lost = || Error::with(Code::OutcomeUnknown, format_args!("vgroup={vgroup} dnode={leader}"));
    loop {
        if let Ok(reply) = tokio::time::timeout(LEADER_CHECK_PERIOD, replies.next()).await {
            return reply.unwrap_or_else(|| Err(lost()));
        }
        if peers.network().leader_of(vgroup.0).is_some_and(|current| current != leader) {
            return Err(lost());
        }
    }
}
