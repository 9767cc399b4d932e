//! The logical node. The optimizer moves no condition through it, because one below it selects readings, and one above
//! it selects steps.

use std::cmp::Ordering;
use std::fmt;
use std::sync::Arc;

use datafusion::common::{DFSchema, DFSchemaRef, Result as DfResult, internal_err};
use datafusion::logical_expr::{
    Expr, Extension, LogicalPlan, UserDefinedLogicalNode, UserDefinedLogicalNodeCore,
};
use datafusion::physical_plan::ExecutionPlan;

use super::{Steps, StepsExec};
use crate::operator::node::in_table_order;

/// Appends the columns of [`Steps`] to its input.
#[derive(Debug, PartialEq, Eq, Hash)]
pub struct StepsNode {
    input: LogicalPlan,
    steps: Steps,
    schema: DFSchemaRef,
}

impl StepsNode {
    /// `steps` over `input`, which only filters and projects one scan of vnodes.
    pub fn plan(input: LogicalPlan, steps: Steps) -> DfResult<LogicalPlan> {
        Ok(LogicalPlan::Extension(Extension { node: Arc::new(Self::new(input, steps)?) }))
    }

    fn new(input: LogicalPlan, steps: Steps) -> DfResult<Self> {
        let passed = input.schema().iter().map(|(qualifier, field)| (qualifier.cloned(), Arc::clone(field)));
        let appended = steps.appended().into_iter().map(|field| (None, Arc::new(field)));
        let metadata = input.schema().metadata().clone();
        let schema = Arc::new(DFSchema::new_with_metadata(passed.chain(appended).collect(), metadata)?);
        Ok(Self { input, steps, schema })
    }
}

impl PartialOrd for StepsNode {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        (self == other).then_some(Ordering::Equal)
    }
}

impl UserDefinedLogicalNodeCore for StepsNode {
    fn name(&self) -> &str {
        "Steps"
    }

    fn inputs(&self) -> Vec<&LogicalPlan> {
        vec![&self.input]
    }

    fn schema(&self) -> &DFSchemaRef {
        &self.schema
    }

    fn expressions(&self) -> Vec<Expr> {
        Vec::new()
    }

    fn fmt_for_explain(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Steps: counters={}", self.steps.series.len())
    }

    fn with_exprs_and_inputs(&self, _: Vec<Expr>, mut inputs: Vec<LogicalPlan>) -> DfResult<Self> {
        let Some(input) = inputs.pop() else { return internal_err!("steps have one input") };
        Self::new(input, self.steps.clone())
    }

    fn necessary_children_exprs(&self, output: &[usize]) -> Option<Vec<Vec<usize>>> {
        let (read, fields) = (self.steps.input_names(), self.input.schema().fields());
        let needed = fields
            .iter()
            .enumerate()
            .filter(|(index, field)| output.contains(index) || read.contains(field.name()));
        Some(vec![needed.map(|(index, _)| index).collect()])
    }
}

/// Turns [`StepsNode`] into its physical plan. Returns `None` for any other node.
pub fn plan_steps(
    node: &dyn UserDefinedLogicalNode,
    inputs: &[Arc<dyn ExecutionPlan>],
) -> DfResult<Option<Arc<dyn ExecutionPlan>>> {
    let Some(node) = node.as_any().downcast_ref::<StepsNode>() else { return Ok(None) };
    let [input] = inputs else { return internal_err!("steps have one input") };
    Ok(Some(StepsExec::over(in_table_order(input)?, node.steps.clone())))
}
