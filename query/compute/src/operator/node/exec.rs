//! The physical plan of an [`Operator`].

use std::fmt;
use std::sync::Arc;

use arrow::array::AsArray as _;
use arrow::compute::take;
use arrow::record_batch::{RecordBatch, RecordBatchOptions};
use arrow_schema::{Field, Schema, SchemaRef, SortOptions};
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{DataFusionError, Result as DfResult, internal_err};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_expr::{
    Distribution, EquivalenceProperties, LexOrdering, OrderingRequirements, PhysicalSortExpr,
};
use datafusion::physical_plan::execution_plan::{Boundedness, EmissionType};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, InputDistributionRequirements, Partitioning, PhysicalExpr,
    PlanProperties,
};
use futures::StreamExt as _;

use crate::memory::QueryMemory;
use crate::operator::node::{Batches, Operator, Running};

/// Runs an operator over a single partition.
///
/// It declares its output order but does not claim to maintain that of its input. DataFusion would push a later sort
/// below such a node, which changes what the operator computes.
#[derive(Debug)]
pub(super) struct OperatorExec {
    pub(super) input: Arc<dyn ExecutionPlan>,
    pub(super) sort: Option<LexOrdering>,
    pub(super) operator: Arc<dyn Operator>,
    properties: Arc<PlanProperties>,
}

impl OperatorExec {
    pub(super) fn new(
        input: Arc<dyn ExecutionPlan>,
        sort: Option<LexOrdering>,
        operator: Arc<dyn Operator>,
    ) -> Self {
        let input_schema = input.schema();
        let passed = input_schema.fields().iter().map(|field| {
            field.as_ref().clone().with_nullable(field.is_nullable() || operator.may_add_nulls())
        });
        let appended = operator.appended().into_iter().map(|field| field.with_nullable(true));
        let fields: Vec<Field> = passed.chain(appended).collect();
        let ascending = operator.ascending_column().and_then(|appended| {
            let index = input_schema.fields().len() + appended;
            let expr = Arc::new(Column::new(fields.get(index)?.name(), index));
            Some(PhysicalSortExpr { expr, options: SortOptions { descending: false, nulls_first: true } })
        });
        let schema = Arc::new(Schema::new_with_metadata(fields, input_schema.metadata().clone()));
        let mut equivalence = EquivalenceProperties::new(schema);
        if let Some(sort) = sort.as_ref().filter(|_| operator.keeps_order()) {
            equivalence.add_ordering(sort.iter().cloned());
        }
        if let Some(ascending) = ascending {
            equivalence.add_ordering([ascending]);
        }
        let properties = Arc::new(PlanProperties::new(
            equivalence,
            Partitioning::UnknownPartitioning(1),
            EmissionType::Both,
            Boundedness::Bounded,
        ));
        Self { input, sort, operator, properties }
    }
}

impl DisplayAs for OperatorExec {
    fn fmt_as(&self, _t: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.operator.describe())
    }
}

impl ExecutionPlan for OperatorExec {
    fn name(&self) -> &str {
        "OperatorExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn input_distribution_requirements(&self) -> InputDistributionRequirements {
        InputDistributionRequirements::new(vec![Distribution::SinglePartition])
    }

    fn required_input_ordering(&self) -> Vec<Option<OrderingRequirements>> {
        vec![self.sort.clone().map(OrderingRequirements::from)]
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        vec![&self.input]
    }

    fn apply_expressions(
        &self,
        f: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> DfResult<TreeNodeRecursion>,
    ) -> DfResult<TreeNodeRecursion> {
        for sort in self.sort.iter().flat_map(|s| s.iter()) {
            if f(&sort.expr)? == TreeNodeRecursion::Stop {
                return Ok(TreeNodeRecursion::Stop);
            }
        }
        Ok(TreeNodeRecursion::Continue)
    }

    fn with_new_children(
        self: Arc<Self>,
        mut children: Vec<Arc<dyn ExecutionPlan>>,
    ) -> DfResult<Arc<dyn ExecutionPlan>> {
        let Some(input) = children.pop() else { return internal_err!("an operator has one input") };
        Ok(Arc::new(Self::new(input, self.sort.clone(), Arc::clone(&self.operator))))
    }

    fn execute(&self, _partition: usize, context: Arc<TaskContext>) -> DfResult<SendableRecordBatchStream> {
        let memory = QueryMemory::of(&context).reservation("rows of an operator");
        let driver = Driver {
            input: Some(self.operator.open(&self.input, context)?),
            running: self.operator.start(memory),
            ready: Vec::new().into_iter(),
            has_more: false,
            schema: self.schema(),
        };
        let stream = futures::stream::try_unfold(driver, |mut driver| async move {
            let Some(batch) = driver.next().await? else { return Ok::<_, DataFusionError>(None) };
            Ok(Some((with_schema(&batch, &driver.schema)?, driver)))
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), stream.fuse())))
    }
}

/// Names the columns of `batch`, and decodes the dictionaries that `schema` does not have.
fn with_schema(batch: &RecordBatch, schema: &SchemaRef) -> DfResult<RecordBatch> {
    let mut columns = batch.columns().to_vec();
    for (column, field) in columns.iter_mut().zip(schema.fields()) {
        if let Some(encoded) =
            column.as_any_dictionary_opt().filter(|_| column.data_type() != field.data_type())
        {
            *column = take(encoded.values(), encoded.keys(), None)?;
        }
    }
    let options = RecordBatchOptions::new().with_row_count(Some(batch.num_rows()));
    Ok(RecordBatch::try_new_with_options(Arc::clone(schema), columns, &options)?)
}

/// Feeds a run, and reads input only when the run has no output left.
struct Driver {
    /// `None` after its end.
    input: Option<Batches>,
    running: Box<dyn Running>,
    ready: std::vec::IntoIter<RecordBatch>,
    /// [`Running::more`] has not returned `None` since the last input.
    has_more: bool,
    schema: SchemaRef,
}

impl Driver {
    async fn next(&mut self) -> DfResult<Option<RecordBatch>> {
        loop {
            if let Some(batch) = self.ready.next() {
                return Ok(Some(batch));
            }
            if self.has_more {
                if let Some(batch) = self.running.more()? {
                    return Ok(Some(batch));
                }
                self.has_more = false;
                if self.running.is_done() {
                    return Ok(None);
                }
            }
            let Some(input) = &mut self.input else { return Ok(None) };
            let ready = match input.next().await.transpose()? {
                Some(batch) if batch.num_rows() == 0 => continue,
                Some(batch) => self.running.push(batch)?,
                None => {
                    self.input = None;
                    self.running.finish()?
                }
            };
            self.ready = ready.into_iter();
            self.has_more = true;
        }
    }
}
