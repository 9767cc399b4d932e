//! Keeps a publishing session connected, and moves bytes between it and the socket.

use std::time::Duration;

use model::Error;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::session::{Request, Session};
use crate::sink::mqtt_client::{Connection, Connector, ticks};

/// The task that owns the connection.
pub(super) struct Driver {
    pub connector: Connector,
    pub client_id: String,
    /// `None` never reconnects.
    pub reconnect_period: Option<Duration>,
    pub session: Session,
    pub disconnected: watch::Sender<Option<Error>>,
}

pub(super) struct Running {
    /// The task ends when all its clones are dropped.
    pub requests: mpsc::Sender<Vec<Request>>,
    /// Dropping it aborts the task.
    pub task: JoinSet<()>,
}

type Requests = mpsc::Receiver<Vec<Request>>;

impl Driver {
    /// Fails if the first attempt to connect does.
    pub(super) async fn start(self, queued_max: usize) -> model::Result<Running> {
        let connected = self.connector.connect(&self.client_id).await;
        let connection = connected.map_err(|cause| self.connector.unreachable(&cause))?;
        let (requests, receiver) = mpsc::channel(queued_max);
        Ok(Running { requests, task: JoinSet::from_iter([self.run(connection, receiver)]) })
    }

    async fn run(mut self, mut connection: Connection, mut queue: Requests) {
        loop {
            self.session.connected(connection.limits, connection.keep_alive, Instant::now());
            let cause = match self.exchange(&mut connection, &mut queue).await {
                Ok(()) => return connection.close().await,
                Err(cause) => cause,
            };
            drop(connection);
            self.disconnected.send_replace(Some(self.connector.unreachable(&cause)));
            self.session.disconnected();
            let Some(next) = self.reconnect(&mut queue).await else { return };
            self.disconnected.send_replace(None);
            connection = next;
        }
    }

    /// Returns `Ok` when the sink is closed.
    async fn exchange(&mut self, connection: &mut Connection, queue: &mut Requests) -> Result<(), String> {
        let Connection { input, output, .. } = connection;
        let mut ticks = ticks();
        loop {
            if output.buffer.is_empty() {
                self.session.fill(&mut output.buffer, Instant::now());
            }
            let is_writing = !output.buffer.is_empty();
            tokio::select! {
                biased;
                _ = ticks.tick() => self.session.tick(Instant::now())?,
                requests = queue.recv() => match requests {
                    Some(mut requests) => {
                        // Each `enqueue` scans the session's queue, so it takes all that are waiting.
                        let waiting = queue.len();
                        requests.extend((0..waiting).map_while(|_| queue.try_recv().ok()).flatten());
                        self.session.enqueue(requests);
                    }
                    None => return Ok(()),
                },
                bytes = input.read() => self.session.receive(bytes?, Instant::now())?,
                has_flushed = output.write(), if is_writing => {
                    if has_flushed? {
                        self.session.flushed();
                    }
                }
            }
        }
    }

    /// Returns `None` if the sink is closed first.
    async fn reconnect(&mut self, queue: &mut Requests) -> Option<Connection> {
        let connecting = async {
            let Some(period) = self.reconnect_period else { return std::future::pending().await };
            loop {
                tokio::time::sleep(period).await;
                match self.connector.connect(&self.client_id).await {
                    Ok(connection) => return connection,
                    Err(cause) => {
                        drop(self.disconnected.send_replace(Some(self.connector.unreachable(&cause))))
                    }
                }
            }
        };
        let mut connecting = std::pin::pin!(connecting);
        loop {
            tokio::select! {
                biased;
                requests = queue.recv() => self.session.enqueue(requests?),
                connection = &mut connecting => return Some(connection),
            }
        }
    }
}
