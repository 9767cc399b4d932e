//! Inserts rows into a PostgreSQL table, each exactly once.
//!
//! A transaction locks its partition, reads the stored position, inserts the rows that are new and stores the next
//! position. Any attempt can therefore be repeated, by any executor. This relies on two things from the managed consumer:
//! a pack holds whole WAL records, and its dead letters and losses are recorded before the next pack starts.

mod check;
mod config;
mod connection;
mod copy;
mod copy_binary;
mod copy_text;
mod encode;
mod identifier;
mod mapping;
mod offsets;
mod pace;
mod position;
mod table;
mod writer;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use model::{Code, Error, Result};
use parking_lot::Mutex;
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

pub(crate) use self::config::PostgresqlConfig;
use self::connection::{Connector, SLOW_HINT, failure};
use self::mapping::Mapping;
use self::offsets::Offsets;
use self::writer::{Remaining, Session, Writer};
use super::address_guard::AddressGuard;
use super::interface::Sink;
use crate::backoff::backoff;
use crate::item::{Content, Item};
use crate::pack::{Batching, Results};
use crate::sink_context::OpenContext;
use crate::template::Renderer;
use crate::work::PartitionId;

/// Connections per integration and executor. Further partitions wait for one.
const CONNECTIONS_MAX: usize = 4;
/// The pause before a reconnect doubles between these.
const RECONNECT_PAUSE_MIN: Duration = Duration::from_millis(250);
const RECONNECT_PAUSE_MAX: Duration = Duration::from_secs(5);

pub(crate) struct PostgresqlSink {
    database: Arc<Database>,
    reconnecting: Mutex<JoinSet<()>>,
}

/// What the attempts share with the task that reconnects.
struct Database {
    connector: Connector,
    writer: Writer,
    /// Ends an attempt that makes no progress before the pack times out. A timeout must not give rows up, because they may be
    /// committed.
    timeout: Duration,
    /// Whoever uses a connection has a permit, and opens one only in place of an idle one or if none is idle.
    permits: Semaphore,
    idle: Mutex<Vec<Session>>,
    /// Why nothing can be written. It is never the fault of a row.
    outage: watch::Sender<Option<Error>>,
}

impl PostgresqlSink {
    pub(crate) fn open(config: &PostgresqlConfig, context: &OpenContext<'_>) -> Result<Self> {
        let settings = &context.settings.integrations;
        let guard = AddressGuard { allows_local: settings.allow_local_network_hosts };
        let connect_timeout = u64::from(config.connect_timeout_sec).min(settings.connection_timeout_sec);
        let offsets = Offsets::new(&config.offset_table, context.id);
        let connector =
            Connector::new(config, offsets.application_name(), guard, Duration::from_secs(connect_timeout))?;
        let renderer = Renderer::new(config.is_missing_empty, context);
        let writer = Writer {
            table: config.table.clone(),
            offset_table: config.offset_table.clone(),
            mapping: Mapping {
                columns: config.columns.clone(),
                renderer,
                adds_columns: config.creates_table,
            },
            offsets,
            losses: Mutex::default(),
        };
        let database = Database {
            connector,
            writer,
            timeout: config.pack_timeout * 9 / 10,
            permits: Semaphore::new(CONNECTIONS_MAX),
            idle: Mutex::default(),
            outage: watch::Sender::new(None),
        };
        Ok(Self { database: Arc::new(database), reconnecting: Mutex::default() })
    }
}

#[async_trait]
impl Sink for PostgresqlSink {
    fn batching(&self) -> Batching {
        Batching::Pipelined
    }

    fn is_transactional(&self) -> bool {
        true
    }

    async fn send(&self, items: &[Item], results: &Results) {
        let (events, rows): (Remaining<'_>, _) =
            items.iter().enumerate().partition(|(_, item)| matches!(item.content(), Content::Meta(_)));
        events.into_iter().for_each(|(index, _)| results.set(index, Ok(())));
        let _permit = results.queued(self.database.permits.acquire()).await;
        let outage = self.database.outage.borrow().clone();
        if let Some(outage) = outage {
            results.set_rest(&Err(outage));
        } else if let Err(error) = self.database.write(rows, results).await {
            results.set_rest(&Err(self.database.report(error)));
        }
    }

    async fn refused_rows(&self, partition: &PartitionId) -> BTreeMap<u64, usize> {
        let mut outage = self.database.outage.subscribe();
        loop {
            // The database has the sender, so this cannot fail.
            let _ = outage.wait_for(Option::is_none).await.is_ok();
            match self.database.pending_rows(partition).await {
                Ok(rows) => return rows,
                Err(error) => drop(self.database.report(error)),
            }
        }
    }

    fn take_loss(&self, partition: &PartitionId) -> Option<Error> {
        self.database.writer.losses.lock().remove(partition)
    }

    async fn check(&self) -> Result<Vec<String>> {
        let Database { connector, writer, .. } = &*self.database;
        async { writer.check(connector.connect().await?).await }.await.map_err(|error| {
            Error::with(Code::ConnectionCheck, error.message()).about(connector.address()).hint(error.help())
        })
    }

    /// A database that cannot be reached makes the integration Pending rather than Failed.
    async fn start(&self) -> Result<()> {
        self.database.probe().await;
        self.reconnecting.lock().spawn(Arc::clone(&self.database).reconnect());
        Ok(())
    }

    fn disconnected(&self) -> Option<watch::Receiver<Option<Error>>> {
        Some(self.database.outage.subscribe())
    }

    async fn close(&self) {
        self.reconnecting.lock().abort_all();
        self.database.idle.lock().clear();
    }
}

impl Database {
    async fn write(&self, mut rows: Remaining<'_>, results: &Results) -> Result<()> {
        // Dead letters have one position, whatever their versions.
        let era = |item: &Item| if item.is_retry() { 0 } else { offsets::era(item.position().version) };
        while let Some(first) = rows.first().map(|(_, item)| era(item)) {
            let count = rows.iter().take_while(|(_, item)| era(item) == first).count();
            let later = rows.split_off(count);
            self.write_era(std::mem::replace(&mut rows, later), results).await?;
        }
        Ok(())
    }

    async fn write_era(&self, mut rows: Remaining<'_>, results: &Results) -> Result<()> {
        let Some(first_version) = rows.first().map(|(_, item)| item.position().version) else {
            return Ok(());
        };
        let (mut idle, mut deadline) = (self.idle.lock().pop(), Instant::now() + self.timeout);
        loop {
            let is_reused = idle.is_some();
            let mut session = match idle.take() {
                Some(session) => session,
                None => self.until(deadline, self.connect()).await?,
            };
            let mut written =
                self.until(deadline, self.writer.stream(&mut session, &rows)).await.map(|is_written| {
                    if is_written {
                        results.set_delivered(rows.drain(..).map(|(index, _)| index));
                    }
                });
            while written.is_ok() && !rows.is_empty() {
                let transaction = self.writer.write(&mut session, first_version, &mut rows, results);
                written = self.until(deadline, transaction).await;
                if written.is_ok() {
                    deadline = Instant::now() + self.timeout;
                    results.note_progress();
                }
            }
            match written {
                Ok(()) => {
                    self.keep(session);
                    return Ok(());
                }
                // The server may have closed it while it was idle.
                Err(error) if is_reused && Instant::now() < deadline => {
                    tracing::debug!(%error, "trying a new PostgreSQL connection")
                }
                Err(error) => return Err(error),
            }
        }
    }

    async fn pending_rows(&self, partition: &PartitionId) -> Result<BTreeMap<u64, usize>> {
        let _permit = self.permits.acquire().await;
        let (mut idle, deadline) = (self.idle.lock().pop(), Instant::now() + self.timeout);
        loop {
            let is_reused = idle.is_some();
            let mut session = match idle.take() {
                Some(session) => session,
                None => self.until(deadline, self.connect()).await?,
            };
            let read = self.until(deadline, self.writer.pending_rows(&mut session, partition)).await;
            if read.is_ok() {
                self.keep(session);
            }
            // The server may have closed an idle connection.
            if read.is_ok() || !is_reused || Instant::now() >= deadline {
                return read;
            }
        }
    }

    async fn until<T>(&self, deadline: Instant, call: impl Future<Output = Result<T>>) -> Result<T> {
        tokio::time::timeout_at(deadline, call).await.unwrap_or_else(|_| {
            Err(failure(format_args!("no answer within {} ms", self.timeout.as_millis())).hint(SLOW_HINT))
        })
    }

    async fn connect(&self) -> Result<Session> {
        self.writer.prepare(self.connector.connect().await?).await
    }

    fn keep(&self, session: Session) {
        let mut idle = self.idle.lock();
        if idle.len() < CONNECTIONS_MAX {
            idle.push(session);
        }
    }

    /// Starts an outage, and returns its reason.
    fn report(&self, error: Error) -> Error {
        let error = error.about(self.connector.address());
        self.idle.lock().clear();
        self.outage.send_replace(Some(error.clone()));
        error
    }

    /// Ends the outage if a new connection can write.
    async fn probe(&self) {
        let _permit = self.permits.acquire().await;
        self.idle.lock().pop();
        match self.until(Instant::now() + self.timeout, self.connect()).await {
            Ok(session) => {
                self.keep(session);
                self.outage.send_if_modified(|outage| outage.take().is_some());
            }
            Err(error) => drop(self.report(error)),
        }
    }

    /// The pause also grows while probes succeed and writes fail, as on a full disk.
    async fn reconnect(self: Arc<Self>) {
        let mut outage = self.outage.subscribe();
        let mut backoff = backoff(RECONNECT_PAUSE_MIN..=RECONNECT_PAUSE_MAX);
        loop {
            let probed = Instant::now();
            if outage.wait_for(Option::is_some).await.is_err() {
                return;
            }
            if probed.elapsed() > RECONNECT_PAUSE_MAX {
                backoff.reset();
            }
            sleep(backoff.next_pause()).await;
            self.probe().await;
        }
    }
}
