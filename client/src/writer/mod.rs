//! Columnar writing: rows by the thousand, without SQL text.

mod batch;
mod column;
mod driver;
mod growing;
mod join;
mod routes;
mod runs;
mod split;
#[cfg(test)]
mod split_tests;
mod tables;
mod target;
mod window;

use std::fmt;
use std::sync::Arc;

use futures::future::BoxFuture;
use model::{Code, DataType, Error, Result};
use parking_lot::Mutex;
use proto::v1;
use tokio::sync::Notify;
use tokio::task::JoinHandle;
use tokio::time::Instant;

pub use batch::Batch;
pub use column::ColumnBuilder;
pub use tables::Table;
pub use target::Target;

use crate::connection::Connection;
use crate::failure::Repeat;
use driver::Shared;
use tables::KnownTables;
use window::Window;

/// Options for a [`Writer`].
#[derive(Clone, Debug)]
pub struct WriterOptions {
    /// Maximum number of unacknowledged writes. Defaults to 2,048. Their values are also limited to about 32 MiB.
    pub in_flight: usize,
}

impl Default for WriterOptions {
    fn default() -> Self {
        Self { in_flight: 2_048 }
    }
}

/// A pipelined columnar writer for one normal table, or for the child tables of one super table.
///
/// # Durability and retries
/// When [`flush`](Self::flush) returns `Ok`, every batch since the previous flush is as durable as the database's
/// `WAL_LEVEL` guarantees. Flush before dropping the writer: dropping it abandons pending writes.
///
/// If the connection is lost, the writer resends each unacknowledged write and all later writes to the same vgroup. It
/// also resends writes that fail with a retryable code, within the connection's [`RetryPolicy`](crate::RetryPolicy).
/// Writes are upserts, so this stores no duplicates, but topics may deliver the rows twice.
///
/// With several addresses, each vgroup's writes go to its leader, or through the connection's node if the leader cannot
/// be reached. They move to another node only after the earlier ones are answered or their stream has failed.
///
/// If `flush` fails, all, some or none of those batches may have been written. It is safe to write them again.
///
/// ```no_run
/// use client::{Connection, ConnectionSettings, Value};
///
/// # #[tokio::main]
/// # async fn main() -> client::Result<()> {
/// let connection = Connection::open(ConnectionSettings::default()).await?;
/// let writer = connection.writer("power", "meters").await?;
/// let mut batch = writer.batch()?;
/// for n in 0..100 {
///     let meter = batch.child(&format!("d{n}"), &[Value::Int(n), Value::Text("north".into())])?;
///     batch.push(meter, &[Value::Timestamp(1_700_000_000_000), Value::Double(10.3), Value::Int(220)])?;
/// }
/// writer.write(batch).await?;
/// assert_eq!(writer.flush().await?, 100);
/// # Ok(())
/// # }
/// ```
pub struct Writer {
    target: Arc<Target>,
    known: KnownTables,
    shared: Arc<Shared>,
    driver: Mutex<Option<JoinHandle<()>>>,
}

impl fmt::Debug for Writer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Writer")
            .field("database", &self.target.database())
            .field("table", &self.target.table())
            .finish_non_exhaustive()
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        if let Some(driver) = self.driver.lock().take() {
            driver.abort();
        }
    }
}

impl Connection {
    /// Creates a writer for the super table or normal table `table`. The schema is fetched once, by this call.
    ///
    /// # Errors
    /// [`Code::DatabaseNotExist`], [`Code::TableNotExist`] or [`Code::Unreachable`].
    pub async fn writer(&self, database: &str, table: &str) -> Result<Writer> {
        self.writer_with(database, table, WriterOptions::default()).await
    }

    /// Creates a writer with custom options.
    ///
    /// # Errors
    /// See [`Connection::writer`].
    pub async fn writer_with(&self, database: &str, table: &str, options: WriterOptions) -> Result<Writer> {
        self.writer_boxed(database, table, options).await
    }

    #[inline(never)]
    fn writer_boxed<'a>(
        &'a self,
        database: &'a str,
        table: &'a str,
        options: WriterOptions,
    ) -> BoxFuture<'a, Result<Writer>> {
        Box::pin(async move {
            let message =
                v1::DescribeTargetRequest { database: database.to_owned(), table: table.to_owned() };
            let answer = self.call(Repeat::Always, |session| {
                let request = session.request(message.clone());
                async move { Ok(session.writer().describe_target(request).await?.into_inner()) }
            });
            let mut answer = answer.await?;
            let leaders = std::mem::take(&mut answer.leaders);
            let target = Target::from_wire(database, table, answer)?;
            let jitter_seed = rand::random_range(0..=u64::MAX);
            let shared = Shared {
                connection: self.clone(),
                database: database.to_owned(),
                started: Instant::now(),
                window: Mutex::new(Window::new(
                    options.in_flight,
                    self.settings().retry.clone(),
                    jitter_seed,
                )),
                changed: Notify::new(),
                sendable: Notify::new(),
                leaders_changed: Notify::new(),
            };
            leaders.into_iter().for_each(|leader| shared.learn(leader));
            let (target, shared) = (Arc::new(target), Arc::new(shared));
            Ok(Writer { target, known: KnownTables::default(), shared, driver: Mutex::new(None) })
        })
    }
}

impl Writer {
    /// Returns the destination table and its schema.
    #[must_use]
    pub fn target(&self) -> &Target {
        &self.target
    }

    /// An empty batch with all columns.
    ///
    /// # Errors
    /// [`Code::NotSupported`] when a column has a type that this client does not know.
    pub fn batch(&self) -> Result<Batch> {
        Batch::new(Arc::clone(&self.target), self.target.all_columns(), self.known.lend())
    }

    /// An empty batch with the columns called `names`, the primary timestamp first.
    ///
    /// # Errors
    /// [`Code::InvalidColumn`], [`Code::DuplicateColumn`], [`Code::FirstColumn`].
    pub fn batch_of(&self, names: &[&str]) -> Result<Batch> {
        Batch::new(Arc::clone(&self.target), self.target.select(names)?, self.known.lend())
    }

    /// As [`Self::batch_of`], for values that may have a type which their column had before `MODIFY COLUMN`. The server
    /// converts those. A type that cannot [become](DataType::can_become) the column's is ignored.
    ///
    /// # Errors
    /// As [`Self::batch_of`].
    pub fn batch_with_types(&self, columns: &[(&str, DataType)]) -> Result<Batch> {
        let mut selected = self.target.select(&Vec::from_iter(columns.iter().map(|(name, _)| *name)))?;
        for (target, (_, given)) in selected.iter_mut().zip(columns) {
            if given.can_become(target.column.data_type) && !target.is_key {
                Arc::make_mut(&mut target.column).data_type = *given;
            }
        }
        Batch::new(Arc::clone(&self.target), selected, self.known.lend())
    }

    /// Queues a batch for sending. Waits only while the in-flight limit is reached; [`Self::flush`] returns the
    /// outcome.
    ///
    /// # Errors
    /// [`Code::ColumnCount`] if the columns differ in length, or [`Code::InvalidTimestamp`] for a NULL primary
    /// timestamp; nothing is sent in either case. [`Code::InvalidOperation`] if an earlier write failed; `flush`
    /// returns that error.
    pub async fn write(&self, batch: Batch) -> Result<()> {
        if !Arc::ptr_eq(&batch.target, &self.target) {
            return Err(Error::with(Code::InvalidParameters, "the batch belongs to another writer"));
        }
        let writes = {
            let batch = batch.finish()?;
            let writes = split::split(&self.target, &batch)?;
            self.known.give_back(batch.tables);
            writes
        };
        for (vgroup, write) in writes {
            self.shared.room().await?;
            self.shared.push(write, vgroup);
            self.start_driver();
        }
        Ok(())
    }

    /// Waits until the values of the unacknowledged writes take at most about `bytes_max`. This lowers their memory
    /// without leaving the server idle, as [`Self::flush`] would. It reports no outcome.
    pub async fn wait_for_backlog(&self, bytes_max: usize) {
        self.shared.wait_until(|window| (window.bytes() <= bytes_max).then_some(())).await;
    }

    /// Waits until all queued batches are acknowledged. Returns the number of rows written since the last flush.
    ///
    /// # Errors
    /// The first error since the last flush. See [durability and retries](Self#durability-and-retries).
    pub async fn flush(&self) -> Result<u64> {
        self.shared.wait_until(|window| window.is_empty().then(|| window.take_result())).await
    }

    /// The rows that the server has acknowledged since the writer was created. Unlike the result of [`Self::flush`],
    /// this is known after a failure too. They need not be the first rows, and others may be stored as well.
    #[must_use]
    pub fn acknowledged_rows(&self) -> u64 {
        self.shared.window.lock().acknowledged_rows()
    }

    /// For `tidemark import`: adds up to 1,000 values of `file` to the server's log of rejected values.
    #[doc(hidden)]
    pub fn log_replaced(&self, file: &str, values: &[v1::ReplacedValue]) -> BoxFuture<'_, Result<()>> {
        let (database, file, values) = (self.shared.database.clone(), file.to_owned(), values.to_vec());
        let message = v1::LogReplacedRequest { database, file, values };
        Box::pin(async move {
            let logged = self.shared.connection.call(Repeat::IfNotExecuted, |session| {
                let request = session.request(message.clone());
                async move { session.writer().log_replaced(request).await.map(drop) }
            });
            logged.await
        })
    }

    fn start_driver(&self) {
        let mut driver = self.driver.lock();
        if driver.as_ref().is_none_or(JoinHandle::is_finished) {
            *driver = Some(tokio::spawn(driver::drive(Arc::clone(&self.shared))));
        }
    }
}
