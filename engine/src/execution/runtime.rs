//! Plans and runs queries on a dedicated runtime, so that they cannot delay writes, commits, consumers or logins.

use std::fmt;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use arrow::datatypes::SchemaRef;
use arrow::record_batch::RecordBatch;
use datafusion::common::{DataFusionError, Result as DfResult};
use datafusion::physical_plan::SendableRecordBatchStream;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use futures::{Stream, StreamExt as _};
use model::{Error, Result};
use proto::size::batch_bytes;
use query::distributed::{Dnodes, WorkerService, is_transient};
use query::engine::{EngineSettings, QueryRequest, QueryStream};
use query::memory::{QueryMemory, SpillSettings};
use query::operator::steps::Findings;
use query::plan::{DeletePlan, OutputColumn, Plan};
use query::source::Relation;
use tokio::runtime::{Builder, Runtime};
use tokio::sync::{Notify, mpsc, oneshot};
use tokio::task::{JoinHandle, yield_now};

use crate::execution::outcome::ResultStream;
use crate::execution::query_metrics::QueryMetrics;
use crate::execution::result_memory::{BATCHES_AHEAD, ResultMemory};

/// Stack size for threads that call the engine. Statements nest up to 128 levels deep, and plans are walked recursively.
pub const STACK_BYTES: usize = 8 << 20;
/// Queries yield after each batch, but not within a sort or a long planning step. A spare thread for each core lets
/// the OS schedule other queries meanwhile.
const THREADS_PER_CORE: usize = 2;
/// How often a worker checks for new queries. With tokio's default, a running query gets about sixty turns first.
const GLOBAL_QUEUE_INTERVAL: u32 = 2;

/// The query engine and its threads.
pub(crate) struct QueryRuntime {
    engine: query::engine::Engine,
    /// The cores that one query may use.
    pub(crate) parallelism: usize,
    metrics: Arc<QueryMetrics>,
    /// Notified when a statement starts a query, which ends the warm-up.
    started: Notify,
    /// Taken on drop, to shut it down without blocking.
    runtime: Option<Runtime>,
}

impl fmt::Debug for QueryRuntime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("QueryRuntime").finish_non_exhaustive()
    }
}

impl QueryRuntime {
    /// Starts the threads.
    pub(crate) fn new(
        settings: &EngineSettings,
        spill: SpillSettings,
        blocking_threads: usize,
    ) -> Result<Self> {
        let engine = query::engine::Engine::with_spill(settings, spill)?;
        Self::with_threads(engine, settings.parallelism.max(1) * THREADS_PER_CORE, blocking_threads)
    }

    fn with_threads(engine: query::engine::Engine, threads: usize, blocking_threads: usize) -> Result<Self> {
        let runtime = Builder::new_multi_thread()
            .max_blocking_threads(blocking_threads)
            .worker_threads(threads)
            .global_queue_interval(GLOBAL_QUEUE_INTERVAL)
            .thread_name("query")
            .thread_stack_size(STACK_BYTES)
            .enable_all()
            .build()
            .map_err(|e| Error::internal("cannot start the query threads").caused_by(e))?;
        Ok(Self {
            engine,
            parallelism: threads.div_ceil(THREADS_PER_CORE),
            metrics: QueryMetrics::register(),
            started: Notify::new(),
            runtime: Some(runtime),
        })
    }

    /// Lets queries read the vgroups of other nodes, and serves the tasks of their queries.
    pub(crate) fn in_cluster(mut self, dnodes: Arc<dyn Dnodes>) -> Self {
        self.engine = self.engine.clone().in_cluster(dnodes);
        self
    }

    /// The service for other nodes. `None` outside a cluster.
    pub(crate) fn worker_service(&self) -> Option<WorkerService> {
        self.engine.worker_service(self.runtime.as_ref()?.handle().clone())
    }

    /// Access to the query memory pool.
    pub(crate) fn memory(&self) -> QueryMemory {
        self.engine.memory()
    }

    /// Bytes reserved by all queries.
    pub(crate) fn memory_used_bytes(&self) -> usize {
        self.engine.memory_used_bytes()
    }

    #[cfg(test)]
    pub(crate) fn plan_cache_hits(&self) -> u64 {
        self.engine.plan_cache_hits()
    }

    /// Plans and starts a query. Dropping the future or the stream cancels it, also between planning steps.
    /// A transient failure before the first batch is returned here, so that the caller can retry.
    pub(crate) async fn start(&self, request: QueryRequest) -> Result<ResultStream> {
        self.started.notify_one();
        self.run(|engine| async move { engine.answer(request).await }).await
    }

    /// Returns once [`Self::start`] has been called, also if that was earlier. Only one task may call this, and only once.
    pub(crate) async fn query_started(&self) {
        self.started.notified().await;
    }

    /// Runs a query to its end and drops its rows. The metrics do not count it. Dropping the future cancels it.
    pub(crate) async fn discard(&self, request: QueryRequest) -> Result<()> {
        let engine = self.engine.clone();
        self.complete(async move {
            let mut rows = engine.answer(request).await?;
            while let Some(batch) = rows.next().await {
                batch?;
            }
            Ok(())
        })
        .await
    }

    async fn run<S: Future<Output = Result<QueryStream>> + Send>(
        &self,
        begin: impl FnOnce(query::engine::Engine) -> S + Send + 'static,
    ) -> Result<ResultStream> {
        let (engine, metrics) = (self.engine.clone(), Arc::clone(&self.metrics));
        let (started, start) = oneshot::channel();
        let (sender, batches) = mpsc::channel(BATCHES_AHEAD);
        let task = self.spawn(async move {
            let running = metrics.start();
            let result = match begin(engine).await {
                Ok(query) => ResultStream::new(query),
                Err(error) => {
                    running.record_failure();
                    let _ = started.send(Err(error));
                    return;
                }
            };
            let ResultStream { query, memory, .. } = result;
            let QueryStream { columns, mut stream, memory: shared, batches_between, findings } = query;
            let reserve = |batch: DfResult<RecordBatch>| {
                let reserved = batch.and_then(|batch| {
                    memory
                        .reserve(batch_bytes(&batch))
                        .map_err(|e| DataFusionError::External(Box::new(e)))?;
                    Ok(batch)
                });
                reserved.inspect_err(|_| running.record_failure())
            };
            let first = stream.next().await.map(reserve);
            let next = if let Some(Ok(_)) = &first { next_if_ready(&mut stream).await } else { Some(None) };
            let head = Head {
                columns,
                schema: stream.schema(),
                memory: Arc::clone(&memory),
                shared,
                batches_between,
                findings,
                first,
                is_over: matches!(next, Some(None)),
            };
            if started.send(Ok(head)).is_err() {
                return;
            }
            let mut next = match next {
                Some(next) => next,
                None => stream.next().await,
            };
            while let Some(batch) = next {
                let batch = reserve(batch);
                let is_last = batch.is_err();
                if sender.send(batch).await.is_err() || is_last {
                    return;
                }
                next = stream.next().await;
            }
        })?;
        let mut task = AbortOnDrop(task);
        let head = match start.await {
            Ok(started) => started?,
            Err(_) => return Err(task.failure().await),
        };
        let Head { columns, schema, memory, shared, batches_between, findings, first, is_over } = head;
        if let Some(error) = first.as_ref().and_then(transient_failure) {
            return Err(error.clone());
        }
        let batches = Batches { first, batches, task: (!is_over).then_some(task) };
        let stream = RecordBatchStreamAdapter::new(schema, batches);
        let query =
            QueryStream { columns, stream: Box::pin(stream), memory: shared, batches_between, findings };
        Ok(ResultStream { query, memory, note: String::new() })
    }

    /// The lines of EXPLAIN. With `analyze`, runs the query and adds each operator's metrics.
    pub(crate) async fn explain(
        &self,
        analyze: bool,
        plan: impl FnOnce() -> Result<Plan> + Send + 'static,
    ) -> Result<Vec<String>> {
        let engine = self.engine.clone();
        self.complete(async move {
            let plan = plan()?;
            yield_now().await;
            if analyze { engine.analyze(&plan).await } else { engine.explain(&plan).await }
        })
        .await
    }

    /// The DELETE of the rows that a query over `relation` would return.
    pub(crate) async fn plan_delete(&self, request: QueryRequest, relation: Relation) -> Result<DeletePlan> {
        let engine = self.engine.clone();
        self.complete(async move {
            let plan = query::plan::plan(&request.query, &request.relations, &request.session)?;
            engine.plan_delete(&plan, &relation).await
        })
        .await
    }

    /// Runs `work` on the query threads. Dropping the future cancels it.
    pub(crate) async fn complete<T: Send + 'static>(
        &self,
        work: impl Future<Output = Result<T>> + Send + 'static,
    ) -> Result<T> {
        let (sender, answer) = oneshot::channel();
        let mut task = AbortOnDrop(self.spawn(async move {
            let _ = sender.send(work.await);
        })?);
        match answer.await {
            Ok(result) => result,
            Err(_) => Err(task.failure().await),
        }
    }

    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) -> Result<JoinHandle<()>> {
        let runtime =
            self.runtime.as_ref().ok_or_else(|| Error::internal("the query runtime has stopped"))?;
        Ok(runtime.spawn(task))
    }
}

impl Drop for QueryRuntime {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

fn transient_failure(batch: &DfResult<RecordBatch>) -> Option<&Error> {
    match batch.as_ref().err()?.find_root() {
        DataFusionError::External(error) => error.downcast_ref().filter(|error| is_transient(error)),
        _ => None,
    }
}

/// How often a query is polled for its end after the first batch. It may yield in between.
const END_POLLS: usize = 4;

/// The next item, if it is ready without waiting.
async fn next_if_ready(stream: &mut SendableRecordBatchStream) -> Option<Option<DfResult<RecordBatch>>> {
    for _ in 0..END_POLLS {
        if let Poll::Ready(next) = futures::poll!(stream.next()) {
            return Some(next);
        }
        yield_now().await;
    }
    None
}

/// The start of a result. A short result fits in here whole, which saves a wake-up that takes as long as a small
/// query.
struct Head {
    columns: Vec<OutputColumn>,
    schema: SchemaRef,
    memory: Arc<ResultMemory>,
    shared: QueryMemory,
    batches_between: usize,
    findings: Arc<Findings>,
    first: Option<DfResult<RecordBatch>>,
    /// No more batches follow.
    is_over: bool,
}

struct AbortOnDrop(JoinHandle<()>);

impl AbortOnDrop {
    /// Why the task ended without a result.
    async fn failure(&mut self) -> Error {
        match (&mut self.0).await {
            Ok(()) => Error::internal("query ended without a result"),
            Err(error) => Error::internal(format_args!("query: {error}")),
        }
    }
}

impl Drop for AbortOnDrop {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// The batches from a query's task, followed by an error if the task panicked.
struct Batches {
    first: Option<DfResult<RecordBatch>>,
    batches: mpsc::Receiver<DfResult<RecordBatch>>,
    /// `None` once the last batch has arrived.
    task: Option<AbortOnDrop>,
}

impl Stream for Batches {
    type Item = DfResult<RecordBatch>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        if let Some(first) = self.first.take() {
            return Poll::Ready(Some(first));
        }
        if self.task.is_some()
            && let Some(batch) = ready!(self.batches.poll_recv(cx))
        {
            return Poll::Ready(Some(batch));
        }
        let Some(AbortOnDrop(task)) = &mut self.task else { return Poll::Ready(None) };
        let ended = ready!(Pin::new(task).poll(cx));
        self.task = None;
        // Without this a query that panicked would look like one that has no more rows.
        Poll::Ready(ended.err().map(|error| Err(DataFusionError::Internal(format!("query: {error}")))))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::sync::mpsc as blocking;

    use arrow::array::{ArrayRef, TimestampMillisecondArray};
    use datafusion::physical_plan::SendableRecordBatchStream;
    use model::{
        DataType, DatabaseId, DatabaseInfo, DatabaseOptions, TableInfo, TableKind, TableSchema, TableUid,
        Version,
    };
    use query::ast::Statement;
    use query::plan::{Relations, Session, plan, relations_named};
    use query::source::{Relation, RelationKind, ScanRequest, TableChunks, TableListRequest, VnodeSource};

    use super::*;

    /// A runtime with one thread.
    fn queries() -> QueryRuntime {
        let engine = query::engine::Engine::new(&EngineSettings { parallelism: 1, memory_bytes: 1 << 20 });
        QueryRuntime::with_threads(engine.unwrap(), 1, 1).unwrap()
    }

    /// A source with many batches that are always ready.
    #[derive(Debug)]
    struct Long {
        given: Arc<AtomicUsize>,
    }

    const BATCHES: usize = 100_000;

    impl VnodeSource for Long {
        fn scan(&self, request: ScanRequest) -> Result<SendableRecordBatchStream> {
            self.given.fetch_add(1, Ordering::Relaxed);
            let ticks: ArrayRef = Arc::new(TimestampMillisecondArray::from(vec![1]));
            let batch = RecordBatch::try_new(Arc::clone(&request.schema), vec![ticks]).unwrap();
            let given = Arc::clone(&self.given);
            let batches = (0..BATCHES).map(move |_| {
                given.fetch_add(1, Ordering::Relaxed);
                Ok(batch.clone())
            });
            Ok(Box::pin(RecordBatchStreamAdapter::new(request.schema, futures::stream::iter(batches))))
        }

        fn tables(&self, _request: TableListRequest) -> Result<TableChunks> {
            Ok(Box::new(std::iter::empty()))
        }
    }

    /// Plans a query in which every table is a `Long`.
    fn plan_of(sql: &str, given: &Arc<AtomicUsize>) -> Result<Plan> {
        let Statement::Query(query) = query::parser::parse(sql)? else { panic!("not a query: {sql}") };
        let database = DatabaseInfo {
            id: DatabaseId(1),
            name: "d".into(),
            options: DatabaseOptions::default(),
            vgroups: vec![],
            create_time_ns: 0,
            splits: model::Splits::default(),
        };
        let schema = Arc::new(TableSchema::new(vec![("ts".into(), DataType::Timestamp)], vec![]));
        let table = TableInfo {
            uid: TableUid(1),
            name: "t".into(),
            kind: TableKind::Normal { schema },
            create_time_ns: 0,
            created_at: Version(1),
            ttl_days: 0,
            comment: None,
        };
        let mut relations = Relations::new();
        for name in relations_named(&query) {
            let relation = Relation {
                database: Arc::new(database.clone()),
                kind: RelationKind::Normal(Arc::new(table.clone())),
                vnodes: vec![Arc::new(Long { given: Arc::clone(given) })],
            };
            relations.insert(name, relation);
        }
        plan(&query, &relations, &Session::default())
    }

    impl QueryRuntime {
        async fn run_plan(
            &self,
            plan: impl FnOnce() -> Result<Plan> + Send + 'static,
        ) -> Result<ResultStream> {
            let start = |engine: query::engine::Engine| async move {
                let plan = plan()?;
                yield_now().await;
                engine.execute(&plan).await
            };
            self.run(start).await
        }
    }

    /// With one thread, a query that never yielded would finish before the other one starts.
    #[tokio::test]
    async fn a_long_query_does_not_starve_a_short_one() {
        let queries = queries();
        let given = Arc::new(AtomicUsize::new(0));
        let seen = Arc::clone(&given);
        let long = queries.run_plan(move || plan_of("SELECT COUNT(ts) FROM d.t", &seen));
        let short = async {
            let short = queries.run_plan(|| plan_of("SELECT 1", &Arc::default())).await.unwrap();
            short.query.collect().await.unwrap().iter().map(RecordBatch::num_rows).sum::<usize>()
        };
        tokio::select! {
            biased;
            _ = long => panic!("the long one has ended before"),
            rows = short => assert_eq!(rows, 1),
        }
        assert!(given.load(Ordering::Relaxed) < BATCHES);
    }

    /// This would deadlock if the query ran on the caller's thread.
    #[tokio::test]
    async fn a_blocked_query_does_not_block_the_caller() {
        let queries = queries();
        let (go_on, wait) = blocking::sync_channel(1);
        let query = queries.run_plan(move || {
            wait.recv().unwrap();
            Err(Error::internal("planned"))
        });
        let rest = async { go_on.send(()).unwrap() };
        let (answer, ()) = tokio::join!(query, rest);
        assert!(answer.unwrap_err().message().contains("planned"));
    }

    #[tokio::test]
    async fn a_query_can_be_cancelled_between_planning_steps() {
        let queries = queries();
        let scans = Arc::new(AtomicUsize::new(0));
        let (planning, planned) = oneshot::channel();
        let (go_on, wait) = blocking::sync_channel(1);
        let seen = Arc::clone(&scans);
        let mut query = Box::pin(queries.run_plan(move || {
            planning.send(()).unwrap();
            wait.recv().unwrap();
            plan_of("SELECT ts FROM d.t", &seen)
        }));
        tokio::select! {
            biased;
            _ = &mut query => panic!("it waits"),
            planned = planned => planned.unwrap(),
        }
        drop(query);
        go_on.send(()).unwrap();
        // With one thread, this runs after whatever is left of the cancelled query.
        let next = queries.run_plan(|| plan_of("SELECT 1", &Arc::default())).await.unwrap();
        next.query.collect().await.unwrap();
        assert_eq!(scans.load(Ordering::Relaxed), 0, "it was run for nobody");
    }

    #[tokio::test]
    async fn a_query_that_panics_ends_in_an_error() {
        let queries = queries();
        let error = queries.run_plan(|| panic!("in the plan")).await.unwrap_err();
        assert!(error.message().contains("in the plan"), "{error}");
        let error = queries.explain(false, || panic!("in the plan")).await.unwrap_err();
        assert!(error.message().contains("in the plan"), "{error}");
    }
}
