//! Cooperative scheduling: a query yields its thread after every batch but the first.
//!
//! DataFusion's own rule yields only at the leaves, every 128 batches. That can be a second of a wide aggregation,
//! and a join can produce thousands of batches without polling a leaf. A yield makes tokio wake another thread, which
//! would cost a short query more than its work, so a stream of one batch never yields.

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use arrow::record_batch::RecordBatch;
use arrow_schema::SchemaRef;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult as _, TreeNodeRecursion};
use datafusion::common::{Result as DfResult, internal_err};
use datafusion::execution::{RecordBatchStream, SendableRecordBatchStream, TaskContext};
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::execution_plan::{CardinalityEffect, EmissionType};
use datafusion::physical_plan::{DisplayAs, DisplayFormatType, ExecutionPlan, PhysicalExpr, PlanProperties};
use futures::Stream;

use crate::tree::Tree as _;

/// Puts a [`YieldExec`] above every node that can produce a batch without consuming one: leaves, joins and
/// pipeline breakers. Must be the last rule.
#[derive(Debug)]
pub struct InsertYields;

impl PhysicalOptimizerRule for InsertYields {
    fn optimize(
        &self,
        plan: Arc<dyn ExecutionPlan>,
        _config: &ConfigOptions,
    ) -> DfResult<Arc<dyn ExecutionPlan>> {
        plan.rewrite_up(&mut |node| {
            let passes_on =
                matches!(node.cardinality_effect(), CardinalityEffect::Equal | CardinalityEffect::LowerEqual)
                    && node.properties().emission_type == EmissionType::Incremental;
            if node.children().is_empty() || !passes_on {
                return Ok(Transformed::yes(YieldExec::over(node)));
            }
            Ok(Transformed::no(node))
        })
        .data()
    }

    fn name(&self) -> &str {
        "InsertYields"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

/// The name of the node in a displayed plan.
const NAME: &str = "YieldExec";
const INDENT: &str = "  ";

/// Passes batches through and yields between them.
#[derive(Debug)]
pub struct YieldExec {
    input: Arc<dyn ExecutionPlan>,
}

impl YieldExec {
    /// Wraps `input`.
    pub(crate) fn over(input: Arc<dyn ExecutionPlan>) -> Arc<dyn ExecutionPlan> {
        Arc::new(Self { input })
    }

    /// The input of `node` if it is a yield node, otherwise `node`.
    pub fn below(node: &Arc<dyn ExecutionPlan>) -> &Arc<dyn ExecutionPlan> {
        node.downcast_ref::<Self>().map_or(node, |node| &node.input)
    }
}

impl DisplayAs for YieldExec {
    fn fmt_as(&self, _t: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(NAME)
    }
}

impl ExecutionPlan for YieldExec {
    fn name(&self) -> &str {
        NAME
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        self.input.properties()
    }

    fn maintains_input_order(&self) -> Vec<bool> {
        vec![true]
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        vec![&self.input]
    }

    fn apply_expressions(
        &self,
        _f: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> DfResult<TreeNodeRecursion>,
    ) -> DfResult<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn with_new_children(
        self: Arc<Self>,
        mut children: Vec<Arc<dyn ExecutionPlan>>,
    ) -> DfResult<Arc<dyn ExecutionPlan>> {
        let Some(input) = children.pop() else { return internal_err!("YieldExec needs one input") };
        Ok(Arc::new(Self { input }))
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> DfResult<SendableRecordBatchStream> {
        Ok(yielding(self.input.execute(partition, context)?))
    }
}

/// `batches`, with the yields that a [`YieldExec`] would add.
pub(crate) fn yielding(batches: SendableRecordBatchStream) -> SendableRecordBatchStream {
    Box::pin(YieldStream::new(batches))
}

/// The lines of a displayed plan, with the yield nodes removed.
pub fn hide_yields(displayed: &str) -> Vec<String> {
    let mut lines = Vec::new();
    // Depths of the yields that the line is below.
    let mut yields: Vec<usize> = Vec::new();
    for line in displayed.lines() {
        let node = line.trim_start();
        let depth = (line.len() - node.len()) / INDENT.len();
        yields.retain(|node| *node < depth);
        if node == NAME || node.starts_with("YieldExec, metrics=") {
            yields.push(depth);
        } else {
            lines.push(format!("{}{node}", INDENT.repeat(depth.saturating_sub(yields.len()))));
        }
    }
    lines
}

struct YieldStream {
    input: SendableRecordBatchStream,
    is_first: bool,
    must_yield: bool,
}

impl YieldStream {
    fn new(input: SendableRecordBatchStream) -> Self {
        Self { input, is_first: true, must_yield: false }
    }
}

impl Stream for YieldStream {
    type Item = DfResult<RecordBatch>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        if self.must_yield {
            self.must_yield = false;
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        let item = ready!(self.input.as_mut().poll_next(cx));
        self.must_yield = !std::mem::take(&mut self.is_first) && item.is_some();
        Poll::Ready(item)
    }
}

impl RecordBatchStream for YieldStream {
    fn schema(&self) -> SchemaRef {
        self.input.schema()
    }
}

#[cfg(test)]
mod tests {
    use arrow_schema::Schema;
    use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
    use futures::{FutureExt as _, StreamExt as _};

    use super::*;

    #[test]
    fn a_stream_yields_after_each_batch_but_the_first() {
        for (batches, expected) in [(0, ""), (1, "b"), (2, "bb."), (4, "bb.b.b.")] {
            let schema = Arc::new(Schema::empty());
            let batch = RecordBatch::new_empty(Arc::clone(&schema));
            let input = futures::stream::repeat(batch).take(batches).map(Ok);
            let mut stream = YieldStream::new(Box::pin(RecordBatchStreamAdapter::new(schema, input)));
            let polls =
                std::iter::from_fn(|| stream.next().now_or_never().map_or(Some('.'), |b| b.map(|_| 'b')));
            assert_eq!(polls.collect::<String>(), expected);
        }
    }

    #[test]
    fn yield_nodes_are_hidden() {
        let plan = "YieldExec\n  Union\n    YieldExec, metrics=[]\n      Join\n        YieldExec\n          A\n        B\n    C\n";
        assert_eq!(hide_yields(plan), ["Union", "  Join", "    A", "    B", "  C"]);
    }
}
