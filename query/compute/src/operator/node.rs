//! Custom operators in DataFusion's plans: the traits that an operator implements, and its logical node.
//!
//! An operator reads one sorted stream and writes one. DataFusion sorts the input unless it is already in order.

mod concat;
mod exec;
mod table_order;

use std::any::Any;
use std::cmp::Ordering;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use arrow::record_batch::RecordBatch;
use arrow_schema::Field;
use datafusion::catalog::Session;
use datafusion::common::{DFSchema, DFSchemaRef, Result as DfResult, internal_err};
use datafusion::execution::TaskContext;
use datafusion::logical_expr::physical_planning_context::PhysicalPlanningContext;
use datafusion::logical_expr::{
    Expr, Extension, LogicalPlan, SortExpr, UserDefinedLogicalNode, UserDefinedLogicalNodeCore,
};
use datafusion::physical_expr::{LexOrdering, create_physical_sort_expr};
use datafusion::physical_plan::ExecutionPlan;
use futures::StreamExt as _;
use futures::stream::BoxStream;

use crate::memory::Reservation;

use exec::OperatorExec;
pub use table_order::ScanInTableOrder;
pub(super) use table_order::in_table_order;

/// A stream of record batches.
pub type Batches = BoxStream<'static, DfResult<RecordBatch>>;

/// A transformation of a sorted stream. The output has the input's columns, then the appended ones, which are nullable.
pub trait Operator: Any + fmt::Debug + Send + Sync {
    /// The line in EXPLAIN. It is also the identity of the node, so it must show every parameter.
    fn describe(&self) -> String;

    /// Executes the only partition of `input`. If this returns plain columns as dictionaries, the node decodes those
    /// that reach its output.
    fn open(&self, input: &Arc<dyn ExecutionPlan>, context: Arc<TaskContext>) -> DfResult<Batches> {
        Ok(input.execute(0, context)?.boxed())
    }

    /// Starts a run over one input. The run reserves what it holds in `memory`.
    fn start(&self, memory: Reservation) -> Box<dyn Running>;

    /// Columns that follow those of the input. Their names must be unique in the plan.
    fn appended(&self) -> Vec<Field> {
        Vec::new()
    }

    /// The number of leading sort keys that only separate independent partitions. The rows of a partition are
    /// contiguous, but partitions may arrive in any order.
    fn partition_keys(&self) -> usize {
        0
    }

    /// Whether an input column that has no NULL may have one in the output. A physical optimizer rule may insert only
    /// operators that return `false`, because it must not change the schema.
    fn may_add_nulls(&self) -> bool {
        true
    }

    /// Whether the output is in the sort order of the input.
    fn keeps_order(&self) -> bool {
        true
    }

    /// An appended column that is never NULL and never decreases during a run, as an index into
    /// [`appended`](Self::appended).
    fn ascending_column(&self) -> Option<usize> {
        None
    }
}

/// A run of an operator. Its batches need the right column types; the node sets the schema.
pub trait Running: Send {
    /// Takes a batch that is not empty, and returns the output that is ready.
    fn push(&mut self, batch: RecordBatch) -> DfResult<Vec<RecordBatch>>;

    /// Signals the end of the input, and returns the output that is ready.
    fn finish(&mut self) -> DfResult<Vec<RecordBatch>>;

    /// Produces output lazily. It is polled until `None` after each `push` and after `finish`. An empty batch lets
    /// the query yield.
    fn more(&mut self) -> DfResult<Option<RecordBatch>> {
        Ok(None)
    }

    /// Whether the rest of the input is irrelevant. If so, the run ends without a call of `finish`.
    fn is_done(&self) -> bool {
        false
    }
}

/// The logical node.
#[derive(Clone, Debug)]
pub struct OperatorNode {
    input: LogicalPlan,
    sort: Vec<SortExpr>,
    operator: Arc<dyn Operator>,
    /// Every column is nullable: FILL puts NULL also where an aggregate never would.
    schema: DFSchemaRef,
}

impl OperatorNode {
    /// `operator` over `input` sorted by `sort`.
    pub fn plan(
        input: LogicalPlan,
        sort: Vec<SortExpr>,
        operator: Arc<dyn Operator>,
    ) -> DfResult<LogicalPlan> {
        let schema = output_schema(&input, operator.as_ref())?;
        Ok(LogicalPlan::Extension(Extension { node: Arc::new(Self { input, sort, operator, schema }) }))
    }

    /// Whether `plan` is a node that runs an operator of type `T`.
    pub fn runs<T: Operator>(plan: &LogicalPlan) -> bool {
        let LogicalPlan::Extension(Extension { node }) = plan else { return false };
        node.as_any()
            .downcast_ref::<Self>()
            .is_some_and(|node| (node.operator.as_ref() as &dyn Any).is::<T>())
    }

    fn key(&self) -> (&LogicalPlan, &[SortExpr], String) {
        (&self.input, &self.sort, self.operator.describe())
    }
}

impl PartialEq for OperatorNode {
    fn eq(&self, other: &Self) -> bool {
        self.key() == other.key()
    }
}

impl Eq for OperatorNode {}

impl PartialOrd for OperatorNode {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        (self == other).then_some(Ordering::Equal)
    }
}

impl Hash for OperatorNode {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.key().hash(state);
    }
}

impl UserDefinedLogicalNodeCore for OperatorNode {
    fn name(&self) -> &str {
        "Operator"
    }

    fn inputs(&self) -> Vec<&LogicalPlan> {
        vec![&self.input]
    }

    fn schema(&self) -> &DFSchemaRef {
        &self.schema
    }

    fn expressions(&self) -> Vec<Expr> {
        self.sort.iter().map(|s| s.expr.clone()).collect()
    }

    fn fmt_for_explain(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.operator.describe())
    }

    fn with_exprs_and_inputs(&self, exprs: Vec<Expr>, inputs: Vec<LogicalPlan>) -> DfResult<Self> {
        let [input] = <[LogicalPlan; 1]>::try_from(inputs).map_err(|i| {
            datafusion::common::internal_datafusion_err!("one input expected inputs={}", i.len())
        })?;
        let sort =
            exprs.into_iter().zip(&self.sort).map(|(expr, s)| SortExpr { expr, ..s.clone() }).collect();
        let schema = output_schema(&input, self.operator.as_ref())?;
        Ok(Self { input, sort, operator: Arc::clone(&self.operator), schema })
    }
}

fn output_schema(input: &LogicalPlan, operator: &dyn Operator) -> DfResult<DFSchemaRef> {
    let schema = input.schema();
    let fields = schema
        .iter()
        .map(|(qualifier, field)| (qualifier.cloned(), field.as_ref().clone()))
        .chain(operator.appended().into_iter().map(|field| (None, field)))
        .map(|(qualifier, field)| (qualifier, Arc::new(field.with_nullable(true))))
        .collect();
    Ok(Arc::new(DFSchema::new_with_metadata(fields, schema.metadata().clone())?))
}

/// Turns [`OperatorNode`] into its physical plan. Returns `None` for any other node.
pub fn plan_operator(
    node: &dyn UserDefinedLogicalNode,
    inputs: &[Arc<dyn ExecutionPlan>],
    session: &dyn Session,
    planning: &PhysicalPlanningContext,
) -> DfResult<Option<Arc<dyn ExecutionPlan>>> {
    let Some(node) = node.as_any().downcast_ref::<OperatorNode>() else { return Ok(None) };
    let [input] = inputs else { return internal_err!("an operator has one input") };
    let schema = node.input.schema();
    let sort = node
        .sort
        .iter()
        .map(|s| create_physical_sort_expr(s, schema, session.execution_props(), planning))
        .collect::<DfResult<Vec<_>>>()?;
    let exec = OperatorExec::new(Arc::clone(input), LexOrdering::new(sort), Arc::clone(&node.operator));
    Ok(Some(Arc::new(exec)))
}
