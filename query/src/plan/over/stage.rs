//! The window functions that share one sort order.

use std::sync::Arc;

use compute::error::from_datafusion;
use compute::function::over::Reads;
use compute::operator::node::OperatorNode;
use compute::operator::sequence::{FrameAggregates, FrameCall};
use datafusion::common::Column;
use datafusion::logical_expr::expr::WindowFunction;
use datafusion::logical_expr::{Expr, LogicalPlan, SortExpr, Window, WindowFunctionDefinition};
use model::Result;

use super::buffer::{Reach, WindowBuffer};
use super::frame::BoundFrame;
use crate::plan::build;

/// A projection of keys and arguments, a sort, and a window operator.
pub(super) struct Stage {
    number: usize,
    partition: Vec<Expr>,
    order: Vec<SortExpr>,
    /// Keys and arguments that the projection computes.
    inputs: Vec<Expr>,
    functions: Vec<WindowFunction>,
    reach: Reach,
    /// Whether a result depends on the order of rows with equal keys.
    breaks_ties: bool,
}

impl Stage {
    pub(super) fn new(number: usize, partition: Vec<Expr>, order: Vec<SortExpr>) -> Self {
        let (inputs, functions) = (Vec::new(), Vec::new());
        Self {
            number,
            breaks_ties: !order.is_empty(),
            partition,
            order,
            inputs,
            functions,
            reach: Reach::default(),
        }
    }

    pub(super) fn has_keys(&self, partition: &[Expr], order: &[SortExpr]) -> bool {
        self.partition == partition && self.order == order
    }

    /// Adds a window function and returns its output column.
    pub(super) fn add(
        &mut self,
        function: WindowFunctionDefinition,
        args: Vec<Expr>,
        frame: &BoundFrame,
        reads: Reads,
    ) -> Expr {
        // DataFusion evaluates arguments again for each batch that a row stays buffered.
        let args = args.into_iter().map(|arg| match arg {
            Expr::Column(_) | Expr::Literal(..) => arg,
            _ => self.input(arg),
        });
        let mut function = WindowFunction::new(function, args.collect());
        let reach = match reads {
            Reads::Neighbors(rows) => Reach { rows, ..Reach::default() },
            Reads::Partition => Reach { everything: true, ..Reach::default() },
            Reads::Frame => frame.reach,
            Reads::FrameValues => Reach { partition: !frame.is_sliding(), ..frame.reach },
        };
        self.reach = self.reach.union(reach);
        function.params.window_frame = match reads {
            Reads::Neighbors(_) | Reads::Partition => BoundFrame::running(),
            Reads::Frame | Reads::FrameValues => frame.frame.clone(),
        };
        self.breaks_ties |= frame.is_sliding() || !frame.reach.everything;
        self.functions.push(function);
        column(output_name(self.number, self.functions.len() - 1))
    }

    fn input(&mut self, expr: Expr) -> Expr {
        let name = format!("wi{}_{}", self.number, self.inputs.len());
        self.inputs.push(expr.alias(&name));
        column(name)
    }

    /// Appends `key` to `sort` as a column that `sort` does not have yet.
    fn push_key(&mut self, key: SortExpr, sort: &mut Vec<SortExpr>) {
        let is_usable =
            matches!(key.expr, Expr::Column(_)) && sort.iter().all(|other| other.expr != key.expr);
        sort.push(if is_usable { key } else { SortExpr { expr: self.input(key.expr), ..key } });
    }

    /// Appends the output columns to `plan`. Rows with equal keys are sorted by `row_order`.
    pub(super) fn apply(mut self, plan: LogicalPlan, row_order: &[Expr]) -> Result<LogicalPlan> {
        if self.functions.is_empty() {
            return Ok(plan);
        }
        let ascending = |expr: Expr| SortExpr::new(expr, true, true);
        let mut sort = Vec::new();
        for key in std::mem::take(&mut self.partition) {
            self.push_key(ascending(key), &mut sort);
        }
        let partition_by: Vec<Expr> = sort.iter().map(|key| key.expr.clone()).collect();
        for key in std::mem::take(&mut self.order) {
            self.push_key(key, &mut sort);
        }
        let order_by: Vec<SortExpr> = sort.iter().skip(partition_by.len()).cloned().collect();
        let keys: Vec<Column> = sort.iter().filter_map(|key| key.expr.try_as_col().cloned()).collect();
        for key in row_order {
            if self.breaks_ties && sort.iter().all(|other| other.expr != *key) {
                self.push_key(ascending(key.clone()), &mut sort);
            }
        }

        let columns = plan.schema().columns().into_iter().map(Expr::Column);
        let plan = build::project(plan, columns.chain(self.inputs).collect())?;
        let keys = keys.iter().map(|key| plan.schema().index_of_column(key).map_err(from_datafusion));
        let mut keys: Vec<usize> = keys.collect::<Result<_>>()?;
        let calls = self.functions.iter().enumerate();
        let calls =
            calls.map(|(index, call)| FrameCall::of(call, plan.schema(), &output_name(self.number, index)));
        if let Some(calls) = calls.collect() {
            let order = keys.split_off(partition_by.len());
            let operator = Arc::new(FrameAggregates { keys, order, calls });
            return OperatorNode::plan(plan, sort, operator).map_err(from_datafusion);
        }
        let buffer = WindowBuffer {
            keys,
            partition_keys: partition_by.len(),
            functions: self.functions.len(),
            reach: self.reach,
        };
        let plan = OperatorNode::plan(plan, sort, Arc::new(buffer)).map_err(from_datafusion)?;
        let functions = self.functions.into_iter().enumerate().map(|(index, mut function)| {
            function.params.partition_by.clone_from(&partition_by);
            function.params.order_by.clone_from(&order_by);
            Expr::from(function).alias(output_name(self.number, index))
        });
        Window::try_new(functions.collect(), Arc::new(plan)).map(LogicalPlan::Window).map_err(from_datafusion)
    }
}

fn output_name(stage: usize, index: usize) -> String {
    format!("wo{stage}_{index}")
}

fn column(name: String) -> Expr {
    Expr::Column(Column::new_unqualified(name))
}
