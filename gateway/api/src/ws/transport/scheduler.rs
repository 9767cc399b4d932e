//! Runs the requests of one socket: in order within a lane, and otherwise concurrently.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use model::{Code, Error, Result};
use tokio::task::{JoinError, JoinSet};
use yawc::Frame;

use super::{Lane, Protocol};
use crate::ws::reply::{Reply, error_frame, json_frame};
use crate::ws::request::Request;

const REQUESTS_MAX: usize = 256;

pub(super) struct Scheduler<P> {
    protocol: Arc<P>,
    running: JoinSet<Finished>,
    /// For each lane with a running request, those that wait behind it.
    lanes: BTreeMap<Lane, VecDeque<Request>>,
}

struct Finished {
    request: Request,
    lane: Option<Lane>,
    reply: Result<Reply>,
}

impl<P: Protocol> Scheduler<P> {
    pub fn new(protocol: Arc<P>) -> Self {
        Self { protocol, running: JoinSet::new(), lanes: BTreeMap::new() }
    }

    pub fn is_idle(&self) -> bool {
        self.running.is_empty()
    }

    pub fn is_full(&self) -> bool {
        self.running.len() + self.lanes.values().map(VecDeque::len).sum::<usize>() >= REQUESTS_MAX
    }

    /// Starts or queues a request. Returns the refusal if too many are in flight.
    pub fn submit(&mut self, request: Request) -> Option<Frame> {
        if self.is_full() {
            let error = Error::with(Code::Overloaded, format!("a socket allows {REQUESTS_MAX}"))
                .hint("nothing was executed: wait for replies, or open more connections");
            return Some(error_frame(&request, &error));
        }
        let lane = P::lane(&request);
        match lane.map(|lane| self.lanes.entry(lane)) {
            Some(Entry::Occupied(mut waiting)) => waiting.get_mut().push_back(request),
            Some(Entry::Vacant(free)) => {
                free.insert(VecDeque::new());
                self.start(request, lane);
            }
            None => self.start(request, None),
        }
        None
    }

    fn start(&mut self, request: Request, lane: Option<Lane>) {
        let protocol = Arc::clone(&self.protocol);
        self.running.spawn(async move { Finished { reply: protocol.handle(&request).await, request, lane } });
    }

    /// Waits for a request to finish, and returns its reply if it has one. Cancel safe.
    ///
    /// Only this advances a lane, so blocks do not pile up for a client that does not read.
    pub async fn next_reply(&mut self) -> Result<Option<Frame>, JoinError> {
        let Some(finished) = self.running.join_next().await else { return std::future::pending().await };
        let Finished { request, lane, reply } = finished?;
        if let Some(lane) = lane {
            match self.lanes.get_mut(&lane).and_then(VecDeque::pop_front) {
                Some(next) => self.start(next, Some(lane)),
                None => drop(self.lanes.remove(&lane)),
            }
        }
        Ok(match reply {
            Ok(Reply::None) => None,
            Ok(Reply::Json(fields)) => Some(json_frame(&request, None, &fields)),
            Ok(Reply::Binary(bytes)) => Some(Frame::binary(bytes)),
            Ok(Reply::Deferred(reply)) => {
                self.running.spawn(async move { Finished { reply: reply.await, request, lane: None } });
                None
            }
            Err(error) => Some(error_frame(&request, &error)),
        })
    }

    /// Cancels all requests and closes the protocol.
    pub async fn close(mut self, is_orderly: bool) {
        self.running.shutdown().await;
        self.protocol.close(is_orderly).await;
    }
}
