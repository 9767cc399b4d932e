//! A sink on a few connections, each of which carries one pack at a time. Redis and RabbitMQ supply the protocol.
//!
//! A fault is one of three kinds. If the server refuses a message, only that message fails. If it takes no messages at
//! all, the integration is Pending until a new connection is ready. If a connection or a channel ends, the unanswered
//! messages are sent again in smaller groups, which finds a message that is the cause.

mod endpoint;
mod failure;
#[cfg(test)]
mod tests;

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use model::{Backoff, Code, Error, Result};
use parking_lot::Mutex;
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

pub(super) use self::endpoint::{Connector, Endpoint, Stream};
pub(super) use self::failure::Failure;
use super::interface::Sink;
use crate::backoff::backoff;
use crate::item::Item;
use crate::pack::{Batching, Results};

const CONNECTIONS_MAX: usize = 4;
/// The default size of a pack. Each pack costs a round trip to the server and a commit.
const PACK_MESSAGES: usize = 2_000;
/// A message fails once this many connections have ended while it was the only one in flight.
const LOSSES_MAX: u8 = 3;
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(2);
const RECONNECT_PAUSE_FIRST: Duration = Duration::from_millis(250);
const RECONNECT_PAUSE_MAX: Duration = Duration::from_secs(5);

const LOG_HINT: &str = "the server's log has the reason";

/// A protocol, with the configuration of one integration.
#[async_trait]
pub(super) trait Client: Send + Sync {
    /// Takes over a new stream, without sending anything.
    async fn attach(self: Arc<Self>, stream: Box<dyn Stream>) -> Result<Box<dyn Connection>, Failure>;
}

/// One connection. It is dropped if a call is cancelled.
#[async_trait]
pub(super) trait Connection: Send {
    /// Logs in, and makes sure that the server takes messages, without leaving one there.
    async fn prepare(&mut self) -> Result<(), Failure>;

    /// What a connection check adds to [`Self::prepare`]. Returns warnings.
    async fn inspect(&mut self) -> Result<Vec<String>, Failure>;

    /// Sends the items in order. Unless it fails, each of them has an answer afterwards.
    async fn send(&mut self, items: &[(usize, &Item)], answers: &mut Answers<'_>) -> Result<(), Failure>;

    /// Called at intervals while it is idle.
    async fn keep_alive(&mut self) -> Result<(), Failure>;

    /// After a failure, waits until a new connection is worth trying.
    async fn recovered(&mut self) {}

    async fn close(&mut self) {}
}

/// The results of one call of the sink. Items are known by their index in that call.
pub(super) struct Answers<'a> {
    results: &'a Results,
    connector: &'a Connector,
    is_answered: Vec<bool>,
}

pub(super) struct PooledSink {
    pool: Arc<Pool>,
    /// Reconnects, and keeps idle connections alive. Dropping it aborts the task.
    keeper: Mutex<JoinSet<()>>,
}

struct Pool {
    client: Arc<dyn Client>,
    connector: Connector,
    /// Held while a connection is used or opened.
    permits: Semaphore,
    /// The most recently used one is last.
    idle: Mutex<VecDeque<Box<dyn Connection>>>,
    outage: watch::Sender<Option<Error>>,
    /// The connection on which the outage was noticed.
    failed: Mutex<Option<Box<dyn Connection>>>,
}

/// A failure that is not due to a message.
struct Outage {
    failure: Failure,
    connection: Option<Box<dyn Connection>>,
}

impl Answers<'_> {
    pub(super) fn delivered(&mut self, indexes: &[usize]) {
        indexes.iter().for_each(|&index| self.mark(index));
        self.results.set_delivered(indexes.iter().copied());
    }

    /// The server has refused this message.
    pub(super) fn refused(&mut self, index: usize, cause: &str, hint: &'static str) {
        self.failed(index, Error::with(Code::DeliveryFailed, self.connector.describe(cause)).hint(hint));
    }

    pub(super) fn failed(&mut self, index: usize, error: Error) {
        self.mark(index);
        self.results.set(index, Err(error));
    }

    fn mark(&mut self, index: usize) {
        if let Some(flag) = self.is_answered.get_mut(index) {
            *flag = true;
        }
    }
}

impl PooledSink {
    pub(super) fn new(client: Arc<dyn Client>, connector: Connector) -> Self {
        let pool = Pool {
            client,
            connector,
            permits: Semaphore::new(CONNECTIONS_MAX),
            idle: Mutex::default(),
            outage: watch::Sender::new(None),
            failed: Mutex::default(),
        };
        Self { pool: Arc::new(pool), keeper: Mutex::default() }
    }
}

#[async_trait]
impl Sink for PooledSink {
    fn batching(&self) -> Batching {
        Batching::Pipelined
    }

    fn pack_messages_min(&self) -> usize {
        PACK_MESSAGES
    }

    async fn send(&self, items: &[Item], results: &Results) {
        let pool = &self.pool;
        let _permit = results.queued(pool.permits.acquire()).await;
        let known = pool.outage.borrow().clone();
        let error = match known {
            Some(error) => error,
            None => match pool.deliver(items, results).await {
                Ok(()) => return,
                Err(outage) => pool.report(outage),
            },
        };
        results.set_rest(&Err(error));
    }

    async fn check(&self) -> Result<Vec<String>> {
        let connector = &self.pool.connector;
        let failed = |failure: Failure| {
            let (cause, hint) = failure.cause_and_hint();
            Error::with(Code::ConnectionCheck, connector.describe(cause)).hint(hint)
        };
        let mut connection = self.pool.open().await.map_err(|outage| failed(outage.failure))?;
        let inspected = timeout(connector.timeout(), connection.inspect()).await;
        let warnings = inspected.unwrap_or_else(|_| Err(Failure::stalled(connector.timeout())));
        connection.close().await;
        warnings.map_err(failed)
    }

    async fn start(&self) -> Result<()> {
        match self.pool.open().await {
            Ok(connection) => self.pool.idle.lock().push_back(connection),
            Err(outage) => drop(self.pool.report(outage)),
        }
        self.keeper.lock().spawn(Arc::clone(&self.pool).keep());
        Ok(())
    }

    fn disconnected(&self) -> Option<watch::Receiver<Option<Error>>> {
        Some(self.pool.outage.subscribe())
    }

    async fn close(&self) {
        self.keeper.lock().abort_all();
        let mut idle = std::mem::take(&mut *self.pool.idle.lock());
        futures::future::join_all(idle.iter_mut().map(|connection| connection.close())).await;
    }
}

impl Pool {
    async fn deliver(&self, items: &[Item], results: &Results) -> Result<(), Outage> {
        let mut answers =
            Answers { results, connector: &self.connector, is_answered: vec![false; items.len()] };
        let mut unanswered = Vec::from_iter(items.iter().enumerate());
        let idle = self.idle.lock().pop_back();
        let mut connection = match idle {
            Some(connection) => connection,
            None => results.queued(self.open()).await?,
        };
        let (mut window, mut losses) = (usize::MAX, 0);
        while let Some(&(first, _)) = unanswered.first() {
            let group = unanswered.get(..window).unwrap_or(&unanswered);
            let (is_alone, sent) = (group.len() == 1, connection.send(group, &mut answers).await);
            window = if sent.is_ok() { window.saturating_mul(2) } else { 1 };
            losses = if is_alone && matches!(sent, Err(Failure::Lost(_))) { losses + 1 } else { 0 };
            match sent {
                Err(Failure::Rejected(cause)) if is_alone => answers.refused(first, &cause, LOG_HINT),
                Ok(()) | Err(Failure::Rejected(_)) => {}
                Err(Failure::Lost(cause)) => {
                    drop(connection);
                    // Only a server that is still there can blame a message.
                    connection = results.queued(self.open()).await?;
                    if losses == LOSSES_MAX {
                        let cause = format!("the connection ended each time this message was sent: {cause}");
                        answers.refused(first, &cause, LOG_HINT);
                        losses = 0;
                    }
                }
                Err(failure) => return Err(Outage { failure, connection: Some(connection) }),
            }
            unanswered.retain(|(index, _)| answers.is_answered.get(*index) == Some(&false));
        }
        self.idle.lock().push_back(connection);
        Ok(())
    }

    async fn open(&self) -> Result<Box<dyn Connection>, Outage> {
        let limit = self.connector.timeout();
        let opening = async {
            let attaching = async { Arc::clone(&self.client).attach(self.connector.connect().await?).await };
            let mut connection = attaching.await.map_err(|failure| Outage { failure, connection: None })?;
            match connection.prepare().await {
                Ok(()) => Ok(connection),
                Err(failure) => Err(Outage { failure, connection: Some(connection) }),
            }
        };
        timeout(limit, opening).await.unwrap_or_else(|_| {
            let failure = Failure::Lost(format!("no connection within {} ms", limit.as_millis()));
            Err(Outage { failure, connection: None })
        })
    }

    /// Makes the integration Pending, and returns the reason.
    fn report(&self, outage: Outage) -> Error {
        let (cause, hint) = outage.failure.cause_and_hint();
        let text = format!("the server takes no messages: {}", self.connector.describe(cause));
        let error = Error::text(Code::DeliveryFailed, text).hint(hint);
        *self.failed.lock() = outage.connection;
        self.outage.send_replace(Some(error.clone()));
        error
    }

    /// Never returns.
    async fn keep(self: Arc<Self>) {
        let mut outage = self.outage.subscribe();
        let mut pauses = backoff(RECONNECT_PAUSE_FIRST..=RECONNECT_PAUSE_MAX);
        loop {
            let has_begun = timeout(KEEP_ALIVE_INTERVAL, outage.wait_for(Option::is_some)).await.is_ok();
            if has_begun {
                self.reconnect(&mut pauses).await;
            } else {
                pauses.reset();
                self.keep_alive().await;
            }
        }
    }

    /// Ends the outage if a new connection works.
    async fn reconnect(&self, pauses: &mut Backoff) {
        self.idle.lock().clear();
        let failed = self.failed.lock().take();
        if let Some(mut connection) = failed {
            connection.recovered().await;
        }
        sleep(pauses.next_pause()).await;
        let _permit = self.permits.acquire().await;
        // Calls that were running when the outage began have added these.
        self.idle.lock().clear();
        match self.open().await {
            Ok(connection) => {
                self.idle.lock().push_back(connection);
                self.outage.send_replace(None);
            }
            Err(outage) => drop(self.report(outage)),
        }
    }

    async fn keep_alive(&self) {
        let count = self.idle.lock().len();
        for _ in 0..count {
            let Ok(_permit) = self.permits.try_acquire() else { return };
            let Some(mut connection) = self.idle.lock().pop_front() else { return };
            if connection.keep_alive().await.is_err() {
                drop(connection);
                connection = match self.open().await {
                    Ok(connection) => connection,
                    Err(outage) => return drop(self.report(outage)),
                };
            }
            self.idle.lock().push_back(connection);
        }
    }
}
