//! Evaluates DataFusion's physical expressions with our vectorized loops.
//!
//! Plans keep DataFusion's expressions, so optimizer rules, pruning and the plan codec see their usual shapes. An
//! operator builds an [`Evaluator`] from them when its stream starts.

mod compile;
mod compiled;
mod shortcut;
#[cfg(test)]
mod tests;

use std::sync::{Arc, OnceLock};

use arrow::array::{Array as _, ArrayRef, BooleanArray, RecordBatch};
use arrow::compute::{and_kleene, or_kleene};
use arrow_schema::{Field, Schema, SchemaRef};
use datafusion::common::cast::as_boolean_array;
use datafusion::common::{Result as DfResult, internal_err};
use datafusion::physical_expr::PhysicalExpr;

use super::vector::{Operand, bits};
use crate::error::Invariant as _;
use compile::Compiler;
pub use compiled::Compiled;
use shortcut::Shortcut;

type Expr = Arc<dyn PhysicalExpr>;

/// An expensive operand of AND or OR is evaluated only for the undecided rows if at most one in so many is undecided.
const SELECTIVE_RATIO: usize = 5;

/// Evaluates expressions with the same results as [`PhysicalExpr::evaluate`], and their common parts only once.
#[derive(Debug)]
pub struct Evaluator {
    steps: Vec<Step>,
    /// Each expression, and the index of its step.
    outputs: Vec<(Expr, usize)>,
}

#[derive(Debug)]
struct Step {
    action: Action,
    /// The result is kept for the rest of the batch, because several steps need it.
    is_shared: bool,
}

#[derive(Debug)]
enum Action {
    /// DataFusion evaluates the whole expression.
    Delegate(Expr),
    /// AND or OR of two steps.
    Logic {
        is_and: bool,
        left: usize,
        right: usize,
        /// The right operand, if it is expensive.
        expensive: Option<Expr>,
    },
    Apply(Apply),
}

/// One operator or call, whose operands are evaluated first.
#[derive(Debug)]
struct Apply {
    inputs: Vec<Input>,
    shortcut: Option<Shortcut>,
    /// The expression over a batch that has one column for each [`Input::Step`].
    node: Expr,
    /// The schema of that batch.
    schema: OnceLock<SchemaRef>,
}

#[derive(Debug)]
enum Input {
    Step(usize),
    /// An expression without columns.
    Constant(Expr),
}

impl Evaluator {
    /// Prepares the evaluation of `exprs`.
    pub fn new(exprs: impl IntoIterator<Item = Arc<dyn PhysicalExpr>>) -> Self {
        let mut compiler = Compiler::default();
        let add = |expr: Expr| {
            let expr = Compiled::source(&expr).unwrap_or(&expr);
            (Arc::clone(expr), compiler.add_root(expr))
        };
        let outputs = exprs.into_iter().map(add).collect();
        Self { steps: compiler.finish(), outputs }
    }

    /// One array for each expression, with a value for each row.
    ///
    /// # Errors
    /// Those of the expressions.
    pub fn evaluate(&self, batch: &RecordBatch) -> DfResult<Vec<ArrayRef>> {
        let mut run = Run::new(&self.steps, batch);
        self.outputs.iter().map(|(expr, step)| run.output(expr, *step)).collect()
    }

    /// The values of the first expression.
    ///
    /// # Errors
    /// Those of the expression.
    pub fn evaluate_one(&self, batch: &RecordBatch) -> DfResult<ArrayRef> {
        let Some((expr, step)) = self.outputs.first() else {
            return internal_err!("no expression to evaluate");
        };
        Run::new(&self.steps, batch).output(expr, *step)
    }
}

/// The evaluation of one batch.
struct Run<'a> {
    steps: &'a [Step],
    batch: &'a RecordBatch,
    shared: Vec<Option<ArrayRef>>,
}

impl<'a> Run<'a> {
    fn new(steps: &'a [Step], batch: &'a RecordBatch) -> Self {
        Self { steps, batch, shared: vec![None; steps.len()] }
    }

    /// Steps evaluate cheap operands of CASE, AND and OR for all rows, and may fail on a row that a condition excludes.
    /// So after any failure, DataFusion decides the outcome.
    fn output(&mut self, expr: &Expr, step: usize) -> DfResult<ArrayRef> {
        match self.steps[step].action {
            Action::Delegate(_) => self.step(step),
            _ => self.step(step).or_else(|_| self.delegate(expr)),
        }
    }

    fn delegate(&self, expr: &Expr) -> DfResult<ArrayRef> {
        expr.evaluate(self.batch)?.into_array(self.batch.num_rows())
    }

    fn step(&mut self, index: usize) -> DfResult<ArrayRef> {
        if let Some(known) = &self.shared[index] {
            return Ok(Arc::clone(known));
        }
        let step = &self.steps[index];
        let result = match &step.action {
            Action::Delegate(expr) => self.delegate(expr),
            Action::Logic { is_and, left, right, expensive } => {
                self.logic(*is_and, *left, *right, expensive.as_ref())
            }
            Action::Apply(apply) => self.apply(apply),
        }?;
        if step.is_shared {
            self.shared[index] = Some(Arc::clone(&result));
        }
        Ok(result)
    }

    fn logic(
        &mut self,
        is_and: bool,
        left: usize,
        right: usize,
        expensive: Option<&Expr>,
    ) -> DfResult<ArrayRef> {
        let array = self.step(left)?;
        let left = as_boolean_array(&array)?;
        let deciding = if is_and { !left.values() } else { left.values().clone() };
        let undecided = !&bits::is_true(&BooleanArray::new(deciding, left.nulls().cloned()));
        let (count, rows) = (undecided.count_set_bits(), left.len());
        if count == 0 {
            return Ok(array);
        }
        let right = match expensive.filter(|_| count <= rows / SELECTIVE_RATIO) {
            Some(expr) => expr.evaluate_selection(self.batch, &undecided.into())?.into_array(rows)?,
            None => self.step(right)?,
        };
        let right = as_boolean_array(&right)?;
        Ok(Arc::new(if is_and { and_kleene(left, right) } else { or_kleene(left, right) }?))
    }

    fn apply(&mut self, apply: &Apply) -> DfResult<ArrayRef> {
        let mut columns = Vec::with_capacity(apply.inputs.len());
        for input in &apply.inputs {
            if let Input::Step(step) = input {
                columns.push(self.step(*step)?);
            }
        }
        apply.evaluate(columns, self.batch)
    }
}

impl Apply {
    /// `columns` are the results of the input steps. Not inlined, to keep the frames of the recursion small.
    #[inline(never)]
    fn evaluate(&self, columns: Vec<ArrayRef>, batch: &RecordBatch) -> DfResult<ArrayRef> {
        let rows = batch.num_rows();
        if let Some(shortcut) = &self.shortcut {
            let mut arrays = columns.iter().cloned();
            let operands = self.inputs.iter().map(|input| match input {
                Input::Step(_) => {
                    arrays.next().map(Operand::column).invariant("each input step has a result")
                }
                Input::Constant(expr) => expr.evaluate(batch).and_then(Operand::new),
            });
            if let Some(result) = shortcut.evaluate(&operands.collect::<DfResult<Vec<_>>>()?, rows) {
                return Ok(result);
            }
        }
        let field = |array: &ArrayRef| Field::new("", array.data_type().clone(), true);
        let schema = || Arc::new(Schema::new(columns.iter().map(field).collect::<Vec<_>>()));
        let operands = RecordBatch::try_new(Arc::clone(self.schema.get_or_init(schema)), columns)?;
        self.node.evaluate(&operands)?.into_array(rows)
    }
}
