//! Optimizes and executes plans with DataFusion.

mod plan_cache;
mod planner;
mod states;

use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;

use arrow::record_batch::{RecordBatch, RecordBatchOptions};
use arrow_schema::{Field, Schema, SchemaRef};
use compute::error::{from_datafusion, to_datafusion};
use compute::memory::{Budget, QueryMemory, SpillSettings};
use compute::operator::cooperative::hide_yields;
use compute::operator::scan::VnodeTable;
use compute::operator::steps::Findings;
use compute::source::{Relation, ScanBounds};
use compute::tree::PlanTree as _;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{DataFusionError, Result as DfResult};
use datafusion::datasource::source_as_provider;
use datafusion::execution::TaskContext;
use datafusion::execution::context::SessionState;
use datafusion::execution::runtime_env::{RuntimeEnv, RuntimeEnvBuilder};
use datafusion::logical_expr::LogicalPlan;
use datafusion::physical_plan::display::DisplayableExecutionPlan;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{ExecutionPlan, SendableRecordBatchStream, displayable, execute_stream};
use futures::StreamExt as _;
use futures::future::BoxFuture;
use model::{Error, Result, SqlDialect};
use sql::ast::Query;
use sql::opaque::Opaque;
use tokio::runtime::Handle;

use crate::distributed::{Distributor, Dnodes, Executable, WorkerService, with_task_metrics};
use crate::plan::{
    DeletePlan, OutputColumn, Plan, Relations, Session, delete_of_query, finish_standard, limit_ranks, plan,
    standard_error, unify_floats,
};
use plan_cache::{PlanCache, PlanCacheKey, Prepared};
use states::States;

/// A batch of an operator (joins, sorts and aggregates make batches of their own) is made of so many rows that it takes
/// no more than this if all values are as long as their columns allow. Values that long are rare, batches of few rows
/// are slow: more than what a scan puts into a batch.
const BATCH_BYTES_MAX: usize = 16 << 20;
/// It also takes at most the memory of queries divided by this, because a query holds about ten at a time,
const BATCH_BUDGET_PART: usize = 64;
/// unless that is less than a scan's batch.
const BATCH_BYTES_MIN: usize = 1 << 20;
/// And no fewer rows than this, which is the number of the largest BLOB values that fit.
const BATCH_ROWS_MIN: usize = 4;

/// How an [`Engine`] may spend the machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EngineSettings {
    /// Threads that one query may keep busy.
    pub parallelism: usize,
    /// Memory of all queries together. Past it sorts and aggregations spill, and others fail with `Code::OutOfMemory`.
    pub memory_bytes: usize,
}

impl Default for EngineSettings {
    fn default() -> Self {
        Self {
            parallelism: std::thread::available_parallelism().map_or(1, usize::from),
            memory_bytes: 1 << 30,
        }
    }
}

/// Runs plans. Made once, shared by all queries; a clone shares it too.
#[derive(Clone)]
pub struct Engine {
    /// For plans that are entirely in the dialect.
    dialect: Opaque<States>,
    /// For plans with a part in standard SQL.
    standard: Opaque<States>,
    budget: Arc<Budget>,
    plans: Arc<PlanCache>,
    /// `None` outside a cluster.
    distributor: Option<Opaque<Distributor>>,
}

/// A query with everything needed to plan it.
#[derive(Clone, Debug)]
pub struct QueryRequest {
    /// The parsed query.
    pub query: Query,
    /// Its resolved table names.
    pub relations: Relations,
    /// The session that it runs in.
    pub session: Session,
    /// Set for a stream's query of its source.
    pub bounds: Option<Arc<ScanBounds>>,
}

impl fmt::Debug for Engine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Engine").finish_non_exhaustive()
    }
}

/// Rows of a query as they come.
pub struct QueryStream {
    /// Columns of the result.
    pub columns: Vec<OutputColumn>,
    /// Batches; the schema's field names are the columns' names and may repeat.
    pub stream: SendableRecordBatchStream,
    /// What the query reserves its memory with. Batches that were taken from the stream are not reserved any more.
    pub memory: QueryMemory,
    /// Batches of the result that operators may hold between each other without having reserved them.
    pub batches_between: usize,
    /// What its counters have met. It is complete at the end of the stream.
    pub findings: Arc<Findings>,
}

impl fmt::Debug for QueryStream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("QueryStream").field("columns", &self.columns).finish_non_exhaustive()
    }
}

impl QueryStream {
    /// Arrow schema of the batches.
    #[must_use]
    pub fn schema(&self) -> SchemaRef {
        self.stream.schema()
    }

    /// The next batch; `None` at the end.
    pub async fn next(&mut self) -> Option<Result<RecordBatch>> {
        self.stream.next().await.map(|batch| batch.map_err(from_datafusion))
    }

    /// All rows at once.
    #[inline(never)]
    pub fn collect(mut self) -> BoxFuture<'static, Result<Vec<RecordBatch>>> {
        Box::pin(async move {
            let mut batches = Vec::new();
            while let Some(batch) = self.next().await {
                batches.push(batch?);
            }
            Ok(batches)
        })
    }
}

impl Engine {
    /// An engine that does not spill.
    pub fn new(settings: &EngineSettings) -> Result<Self> {
        Self::without_rules(settings, &[])
    }

    /// An engine whose queries spill to disk when they exceed its memory.
    pub fn with_spill(settings: &EngineSettings, spill: SpillSettings) -> Result<Self> {
        Self::build(settings, spill, &[])
    }

    /// An engine without the named optimizer rules, for tests that compare answers with a rule on and off.
    pub fn without_rules(settings: &EngineSettings, disabled: &[&str]) -> Result<Self> {
        Self::build(settings, SpillSettings::default(), disabled)
    }

    fn build(settings: &EngineSettings, spill: SpillSettings, disabled: &[&str]) -> Result<Self> {
        let budget = Budget::new(settings.memory_bytes, spill);
        let runtime = RuntimeEnvBuilder::new().with_disk_manager_builder(budget.disk_manager());
        let runtime = runtime.build_arc().map_err(from_datafusion)?;
        let states = |dialect| Opaque::new(States::new(dialect, settings, &runtime, disabled));
        let (dialect, standard) = (states(SqlDialect::Tdengine), states(SqlDialect::Standard));
        Ok(Self { dialect, standard, budget, plans: Arc::default(), distributor: None })
    }

    /// An engine that can read the vgroups of other nodes, and serve their queries.
    #[must_use]
    pub fn in_cluster(self, dnodes: Arc<dyn Dnodes>) -> Self {
        let state = &self.dialect.narrow;
        let (config, runtime) = (state.config().clone(), Arc::clone(state.runtime_env()));
        let distributor = Distributor::new(dnodes, config, runtime, Arc::clone(&self.budget));
        Self { distributor: Some(Opaque::new(distributor)), ..self }
    }

    /// The service that runs the tasks of other nodes on `threads`. `None` outside a cluster.
    #[must_use]
    pub fn worker_service(&self, threads: Handle) -> Option<WorkerService> {
        self.distributor.as_ref().map(|distributor| distributor.service(threads))
    }

    /// Access to the budget for memory that belongs to no query.
    #[must_use]
    pub fn memory(&self) -> QueryMemory {
        QueryMemory::new(self.budget.query())
    }

    /// Bytes that all queries hold.
    #[must_use]
    pub fn memory_used_bytes(&self) -> usize {
        self.budget.used_bytes()
    }

    /// Number of queries that have reused a cached plan.
    #[must_use]
    pub fn plan_cache_hits(&self) -> u64 {
        self.plans.hits()
    }

    fn state(&self, plan: &Plan) -> &SessionState {
        let states = if plan.has_standard { &self.standard } else { &self.dialect };
        if plan.vnodes <= 1 { &states.narrow } else { &states.wide }
    }

    /// The physical plan. Between its steps it can be dropped. The future's type is erased for the reason that
    /// [`Opaque`] gives.
    fn prepare<'a>(&'a self, plan: &'a Plan) -> BoxFuture<'a, Result<Prepared>> {
        Box::pin(async move { self.optimize(plan).await.map_err(error_converter(plan.has_standard)) })
    }

    #[cfg(test)]
    pub(crate) async fn physical_plan(&self, plan: &Plan) -> Result<Arc<dyn ExecutionPlan>> {
        Ok(self.prepare(plan).await?.physical)
    }

    async fn optimize_logical(&self, plan: &Plan) -> DfResult<LogicalPlan> {
        let state = self.state(plan);
        let analyzed =
            state.analyzer().execute_and_check((*plan.logical).clone(), state.config_options(), |_, _| {})?;
        tokio::task::yield_now().await;
        let optimized = unify_floats(state.optimizer().optimize(analyzed, state, |_, _| {})?)?;
        if plan.has_standard { finish_standard(optimized) } else { limit_ranks(optimized) }
    }

    async fn optimize(&self, plan: &Plan) -> DfResult<Prepared> {
        let (state, optimized) = (self.state(plan), self.optimize_logical(plan).await?);
        tokio::task::yield_now().await;
        let bytes = (self.budget.bytes() / BATCH_BUDGET_PART).clamp(BATCH_BYTES_MIN, BATCH_BYTES_MAX);
        let rows = (bytes / row_bytes_max(&optimized)?.max(1)).max(BATCH_ROWS_MIN);
        let (columns, has_standard) = (plan.columns.clone(), plan.has_standard);
        if rows >= state.config().batch_size() {
            let physical = state.query_planner().create_physical_plan(&optimized, state).await?;
            return Ok(Prepared {
                physical,
                columns,
                has_standard,
                config: Arc::new(state.config().clone()),
            });
        }
        let mut own = state.clone();
        *own.config_mut() = state.config().clone().with_batch_size(rows);
        let physical = own.query_planner().create_physical_plan(&optimized, &own).await?;
        Ok(Prepared { physical, columns, has_standard, config: Arc::new(own.config().clone()) })
    }

    /// What running a query needs, with its own part of the memory.
    fn context(&self, prepared: &Prepared) -> Arc<TaskContext> {
        let shared = self.dialect.narrow.runtime_env().as_ref().clone();
        let runtime = Arc::new(RuntimeEnv { memory_pool: self.budget.query(), ..shared });
        let session = self.dialect.narrow.session_id().to_owned();
        let config = prepared.config.as_ref().clone().with_extension(Arc::new(Findings::default()));
        let (scalar, higher) = (HashMap::new(), HashMap::new());
        let (aggregate, window) = (HashMap::new(), HashMap::new());
        Arc::new(TaskContext::new(None, session, config, scalar, higher, aggregate, window, runtime))
    }

    /// The plan to execute, with a stage for each scan of remote vgroups.
    fn executable(&self, prepared: &Prepared, collect_metrics: bool) -> Result<Executable> {
        let local = Executable { plan: Arc::clone(&prepared.physical), context: self.context(prepared) };
        match &self.distributor {
            Some(distributor) => distributor.distribute(local, collect_metrics).map_err(from_datafusion),
            None => Ok(local),
        }
    }

    /// Plans and starts a query. Queries that differ only in their devices or time range share a cached plan.
    #[inline(never)]
    pub fn answer(&self, request: QueryRequest) -> BoxFuture<'_, Result<QueryStream>> {
        Box::pin(async move {
            let QueryRequest { query, relations, session, bounds } = &request;
            if let Some((key, parameters)) = PlanCacheKey::split(query, relations, session) {
                let prepared = match self.plans.get(&key) {
                    Some(prepared) => Some(prepared),
                    None => self.prepare_shared(key).await,
                };
                if let Some(prepared) = prepared {
                    let bound = prepared.bind(&parameters, relations).map_err(from_datafusion)?;
                    return self.start(&bound.within(bounds.as_ref()).map_err(from_datafusion)?);
                }
            }
            let plan = plan(query, relations, session)?;
            tokio::task::yield_now().await;
            let prepared = self.prepare(&plan).await?;
            tokio::task::yield_now().await;
            self.start(&prepared.within(bounds.as_ref()).map_err(from_datafusion)?)
        })
    }

    /// Plans the query of `key`, and caches the plan if it can. On `None` the caller plans the query as it was written,
    /// so that errors refer to that.
    fn prepare_shared(&self, mut key: PlanCacheKey) -> BoxFuture<'_, Option<Prepared>> {
        Box::pin(async move {
            let plan = key.plan().ok()?;
            tokio::task::yield_now().await;
            let prepared = self.prepare(&plan).await.ok().filter(Prepared::is_reusable)?;
            if !plan.single_use {
                self.plans.insert(key, &prepared);
            }
            tokio::task::yield_now().await;
            Some(prepared)
        })
    }

    /// Starts a query.
    #[inline(never)]
    pub fn execute<'a>(&'a self, plan: &'a Plan) -> BoxFuture<'a, Result<QueryStream>> {
        Box::pin(async move {
            let prepared = self.prepare(plan).await?;
            tokio::task::yield_now().await;
            self.start(&prepared)
        })
    }

    fn start(&self, prepared: &Prepared) -> Result<QueryStream> {
        let Executable { plan, context } = self.executable(prepared, false)?;
        let (memory, findings) = (QueryMemory::of(&context), Findings::of(&context));
        let batches_between = batches_between(prepared.physical.as_ref());
        let convert = error_converter(prepared.has_standard);
        let stream = named(execute_stream(plan, context).map_err(convert)?, &prepared.columns, convert);
        Ok(QueryStream { columns: prepared.columns.clone(), stream, memory, batches_between, findings })
    }

    /// The DELETE of exactly the rows that a query over `relation` would return.
    #[inline(never)]
    pub fn plan_delete<'a>(
        &'a self,
        plan: &'a Plan,
        relation: &'a Relation,
    ) -> BoxFuture<'a, Result<DeletePlan>> {
        Box::pin(async move {
            let optimized = self.optimize_logical(plan).await.map_err(error_converter(plan.has_standard))?;
            delete_of_query(&optimized, relation)
        })
    }

    /// The plan as EXPLAIN shows it, a line an operator.
    #[inline(never)]
    pub fn explain<'a>(&'a self, plan: &'a Plan) -> BoxFuture<'a, Result<Vec<String>>> {
        Box::pin(async move {
            let prepared = self.prepare(plan).await?;
            let text =
                displayable(self.executable(&prepared, false)?.plan.as_ref()).indent(false).to_string();
            Ok(hide_yields(&text))
        })
    }

    /// Runs the query to its end and gives its plan with what each operator did, a line an operator.
    #[inline(never)]
    pub fn analyze<'a>(&'a self, plan: &'a Plan) -> BoxFuture<'a, Result<Vec<String>>> {
        Box::pin(async move {
            let prepared = self.prepare(plan).await?;
            let Executable { plan, context } = self.executable(&prepared, true)?;
            let convert = error_converter(prepared.has_standard);
            let mut stream = execute_stream(Arc::clone(&plan), context).map_err(convert)?;
            while let Some(batch) = stream.next().await {
                batch.map_err(convert)?;
            }
            let plan = with_task_metrics(plan).await.map_err(from_datafusion)?;
            let text = DisplayableExecutionPlan::with_metrics(plan.as_ref()).indent(false).to_string();
            Ok(hide_yields(&text))
        })
    }
}

/// Bytes that a row of the plan may have at most, by the declared widths of the columns that its scans read: a join puts
/// the rows of several together.
fn row_bytes_max(plan: &LogicalPlan) -> DfResult<usize> {
    let mut bytes = 0_usize;
    plan.walk_with_subqueries(&mut |node| {
        if let LogicalPlan::TableScan(scan) = node
            && let Some(table) = source_as_provider(&scan.source)?.downcast_ref::<VnodeTable>()
        {
            bytes = bytes.saturating_add(table.row_bytes(scan.projection.as_deref())?);
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(bytes)
}

/// Batches that wait where several streams become one: for each of them one in the queue and one that finds no room in it.
fn batches_between(plan: &dyn ExecutionPlan) -> usize {
    let inputs = plan.children();
    let own = match inputs.as_slice() {
        [input] if plan.properties().partitioning.partition_count() == 1 => {
            2 * input.properties().partitioning.partition_count().saturating_sub(1)
        }
        _ => 0,
    };
    inputs.into_iter().map(|input| batches_between(input.as_ref())).sum::<usize>() + own
}

/// In the dialect our binder has checked the query, so what DataFusion still finds is a bug. In standard SQL it is not.
fn error_converter(has_standard: bool) -> fn(DataFusionError) -> Error {
    if has_standard { standard_error } else { from_datafusion }
}

/// Gives the batches the names of the result's columns, and converts errors.
fn named(
    stream: SendableRecordBatchStream,
    columns: &[OutputColumn],
    convert: fn(DataFusionError) -> Error,
) -> SendableRecordBatchStream {
    let fields: Vec<Field> = stream
        .schema()
        .fields()
        .iter()
        .zip(columns)
        .map(|(field, column)| Field::new(&column.name, field.data_type().clone(), true))
        .collect();
    let schema = Arc::new(Schema::new(fields));
    let target = Arc::clone(&schema);
    let stream = stream.map(move |batch| {
        let batch = batch.map_err(|error| to_datafusion(convert(error)))?;
        let options = RecordBatchOptions::new().with_row_count(Some(batch.num_rows()));
        Ok(RecordBatch::try_new_with_options(Arc::clone(&target), batch.columns().to_vec(), &options)?)
    });
    Box::pin(RecordBatchStreamAdapter::new(schema, stream))
}

/// Runs a plan to its end on a runtime of its own. For tests and tools.
pub fn block_on_collect(engine: &Engine, plan: &Plan) -> Result<Vec<RecordBatch>> {
    let runtime = tokio::runtime::Builder::new_current_thread().build().map_err(Error::internal)?;
    runtime.block_on(async { engine.execute(plan).await?.collect().await })
}

#[cfg(test)]
mod tests {
    use arrow::array::{ArrayRef, Int32Array};
    use compute::memory::GROUPS;
    use compute::source::{Relation, RelationKind};
    use datafusion::execution::memory_pool::{MemoryPool, MemoryReservation};
    use model::{DatabaseId, DatabaseInfo, DatabaseOptions};
    use parking_lot::Mutex;
    use sql::ast::Statement;

    use super::*;
    use crate::plan::{Relations, Session, plan, relations_named};

    /// The physical plan of `aggregates` averages of a column each.
    fn averages(aggregates: usize) -> Arc<dyn ExecutionPlan> {
        let calls: Vec<String> = (0..aggregates).map(|column| format!("AVG(c{column})")).collect();
        physical_of(&calls.join(", "), aggregates, &[]).0
    }

    /// That of a SELECT of a table with so many columns, without the `disabled` rules.
    fn physical_of(
        items: &str,
        columns: usize,
        disabled: &[&str],
    ) -> (Arc<dyn ExecutionPlan>, Arc<SessionState>) {
        let columns = (0..columns).map(|column| {
            let values: ArrayRef = Arc::new(Int32Array::from(vec![1, 2]));
            (format!("c{column}"), values)
        });
        let batch = RecordBatch::try_from_iter(columns).unwrap();
        let sql = format!("SELECT {items} FROM information_schema.w");
        let Statement::Query(query) = sql::parser::parse(&sql).unwrap() else { panic!("not a query") };
        let database = DatabaseInfo {
            id: DatabaseId(1),
            name: "information_schema".into(),
            options: DatabaseOptions::default(),
            vgroups: vec![],
            create_time_ns: 0,
            splits: model::Splits::default(),
        };
        let mut relations = Relations::new();
        for name in relations_named(&query) {
            let kind = RelationKind::System { name: "w".into(), batch: batch.clone() };
            relations.insert(name, Relation { database: Arc::new(database.clone()), kind, vnodes: vec![] });
        }
        let plan = plan(&query, &relations, &Session::default()).unwrap();
        let engine =
            Engine::without_rules(&EngineSettings { parallelism: 1, memory_bytes: 1 << 20 }, disabled)
                .unwrap();
        (
            futures::executor::block_on(engine.prepare(&plan)).unwrap().physical,
            Arc::new(engine.dialect.narrow.clone()),
        )
    }

    /// A pool that remembers who held something.
    #[derive(Debug, Default)]
    struct Holders(Mutex<Vec<String>>);

    impl fmt::Display for Holders {
        fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("holders")
        }
    }

    impl MemoryPool for Holders {
        fn name(&self) -> &str {
            "holders"
        }

        fn grow(&self, reservation: &MemoryReservation, _: usize) {
            self.0.lock().push(reservation.consumer().name().to_owned());
        }

        fn shrink(&self, _: &MemoryReservation, _: usize) {}

        fn try_grow(&self, reservation: &MemoryReservation, bytes: usize) -> DfResult<()> {
            self.grow(reservation, bytes);
            Ok(())
        }

        fn reserved(&self) -> usize {
            0
        }
    }

    /// What their groups take counts twice, which goes by a name of DataFusion's.
    #[test]
    fn aggregates_are_known_by_the_name_of_their_holder() {
        for items in
            ["DISTINCT c0", "DISTINCT c0, c1", "c0, SUM(c1) FROM information_schema.w GROUP BY c0 --"]
        {
            let (plan, state) = physical_of(items, 2, &["RunLengthAggregate", "UseSpilling"]);
            let pool = Arc::new(Holders::default());
            let runtime =
                RuntimeEnv { memory_pool: Arc::clone(&pool) as _, ..state.runtime_env().as_ref().clone() };
            let context = TaskContext::from(state.as_ref()).with_runtime(Arc::new(runtime));
            let stream = execute_stream(plan, Arc::new(context)).unwrap();
            futures::executor::block_on(stream.collect::<Vec<_>>());
            let holders = pool.0.lock();
            assert!(!holders.is_empty() && holders.iter().all(|name| name.contains(GROUPS)), "{holders:?}");
        }
    }

    /// Pairs of a constant of a node's input and a column of the node: what DataFusion looks at to carry constants on.
    fn comparisons(plan: &dyn ExecutionPlan) -> usize {
        let own: usize = match plan.name() {
            // These two carry nothing on, or all as it is.
            "OperatorExec" | "YieldExec" => 0,
            _ => {
                let inputs = plan.children().into_iter();
                let constants = inputs.map(|input| input.properties().eq_properties.constants().len());
                constants.map(|constants| constants * plan.schema().fields().len()).sum()
            }
        };
        own + plan.children().into_iter().map(|input| comparisons(input.as_ref())).sum::<usize>()
    }

    #[test]
    fn planning_does_not_compare_each_aggregate_with_each() {
        let [few, many] = [100, 200].map(|aggregates| comparisons(averages(aggregates).as_ref()));
        assert!(many <= 2 * few, "few={few} many={many}");
    }
}
