//! Finds the cluster of a node that has lost its data directory, from the heartbeats that still arrive at its address.

use std::time::Duration;

use futures::future::BoxFuture;
use model::{Code, Error};
use proto::status::to_status;
use tokio::sync::watch;
use tokio::time::timeout;
use tonic::service::Interceptor;
use tonic::{Request, Status};

use super::credentials::{Claim, ClusterSecret};

/// Five heartbeats. A peer reconnects for each one, without backoff.
const LISTEN_TIME: Duration = Duration::from_secs(1);

/// Refuses every call with a retryable error, and notes the first peer that expects a dnode at this address.
#[derive(Clone, Debug)]
pub struct Discovery {
    secret: ClusterSecret,
    peer: watch::Sender<Option<String>>,
}

impl Discovery {
    /// Only calls that are signed with `secret` count.
    #[must_use]
    pub fn new(secret: ClusterSecret) -> Self {
        Self { secret, peer: watch::Sender::new(None) }
    }

    /// The advertised address of such a peer, if one calls within a second.
    #[inline(never)]
    pub fn peer(&self) -> BoxFuture<'_, Option<String>> {
        Box::pin(async move {
            let mut peer = self.peer.subscribe();
            timeout(LISTEN_TIME, peer.wait_for(Option::is_some)).await.ok()?.ok()?.clone()
        })
    }
}

impl Interceptor for Discovery {
    fn call(&mut self, request: Request<()>) -> Result<Request<()>, Status> {
        // A node that only tries to join names no callee.
        if let Ok((Claim { cluster: Some(_), to: Some(_), .. }, origin)) =
            self.secret.verify(request.metadata())
            && !origin.is_empty()
        {
            self.peer.send_replace(Some(origin.to_owned()));
        }
        Err(to_status(&Error::with(Code::Unreachable, "the server is starting").hint("retry in a second")))
    }
}
