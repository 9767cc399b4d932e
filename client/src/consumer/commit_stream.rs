//! Sends a consumer's commits over a gRPC stream that stays open. Starting a call costs more than the commit itself.

use std::fmt;
use std::sync::Arc;

use futures::channel::mpsc;
use parking_lot::Mutex;
use proto::v1;
use tonic::metadata::{Ascii, MetadataValue};
use tonic::{Response, Status, Streaming};

use crate::node::{Node, Session};

/// A commit takes the open stream and returns it with its response read. A concurrent commit opens another stream, and a
/// cancelled one closes its own, so a response always belongs to the caller that reads it.
#[derive(Default)]
pub(super) struct CommitStreams {
    idle: Mutex<Option<CommitStream>>,
}

struct CommitStream {
    node: Arc<Node>,
    token: MetadataValue<Ascii>,
    requests: mpsc::Sender<v1::CommitRequest>,
    responses: Streaming<v1::CommitResponse>,
}

impl CommitStreams {
    /// One attempt, with the results of the `Commit` call.
    pub(super) async fn commit(
        &self,
        session: Session,
        request: &v1::CommitRequest,
    ) -> Result<v1::CommitResponse, Status> {
        let mut stream = self.send(&session, request).await?;
        let response = stream.responses.message().await;
        match response {
            Ok(Some(response)) => {
                *self.idle.lock() = Some(stream);
                Ok(response)
            }
            // Only the server's own errors have details.
            Err(status) if !status.details().is_empty() => Err(status),
            // The stream may have ended long ago, which says nothing about the server now. A repeated commit is harmless.
            Ok(None) | Err(_) => {
                drop(stream);
                session
                    .subscription()
                    .commit(session.request(request.clone()))
                    .await
                    .map(Response::into_inner)
            }
        }
    }

    /// Closes the open stream.
    pub(super) fn close(&self) {
        *self.idle.lock() = None;
    }

    /// Queues the request on a stream of `session`.
    async fn send(&self, session: &Session, request: &v1::CommitRequest) -> Result<CommitStream, Status> {
        let (node, idle) = (session.node(), self.idle.lock().take());
        if let Some(mut stream) = idle
            && Arc::ptr_eq(&stream.node, &node)
            && stream.token == session.token
            && stream.requests.try_send(request.clone()).is_ok()
        {
            return Ok(stream);
        }
        let (mut requests, queued) = mpsc::channel(1);
        // A new channel has room.
        let _ = requests.try_send(request.clone());
        let responses = session.subscription().commits(session.request(queued)).await?.into_inner();
        Ok(CommitStream { node, token: session.token.clone(), requests, responses })
    }
}

impl fmt::Debug for CommitStreams {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CommitStreams").finish_non_exhaustive()
    }
}
