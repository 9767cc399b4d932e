//! The logical node that hides finished expressions from the optimizer.

use std::cmp::Ordering;
use std::fmt;
use std::sync::Arc;

use datafusion::common::{DFSchema, DFSchemaRef, Result as DfResult, internal_err};
use datafusion::logical_expr::{
    Expr, ExprSchemable as _, Extension, LogicalPlan, UserDefinedLogicalNodeCore,
};

use super::columns::Columns;

/// What a node does with its expressions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Kind {
    Projection,
    Filter,
    /// The first `keys` expressions are grouping keys, and the others aggregate calls.
    Aggregate {
        keys: usize,
    },
}

impl Kind {
    pub const fn keys(self) -> usize {
        if let Self::Aggregate { keys } = self { keys } else { 0 }
    }
}

#[derive(Debug, PartialEq, Eq, Hash)]
pub(super) struct WideNode {
    pub input: LogicalPlan,
    pub kind: Kind,
    pub exprs: Arc<[Expr]>,
    pub schema: DFSchemaRef,
}

impl WideNode {
    pub fn plan(input: LogicalPlan, kind: Kind, exprs: Vec<Expr>) -> DfResult<LogicalPlan> {
        let schema = if kind == Kind::Filter {
            Arc::clone(input.schema())
        } else {
            let columns = Columns::new(input.schema());
            let fields = exprs.iter().map(|expr| expr.to_field(&columns)).collect::<DfResult<_>>()?;
            Arc::new(DFSchema::new_with_metadata(fields, input.schema().metadata().clone())?)
        };
        let node = Arc::new(Self { input, kind, exprs: exprs.into(), schema });
        Ok(LogicalPlan::Extension(Extension { node }))
    }
}

impl PartialOrd for WideNode {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        (self == other).then_some(Ordering::Equal)
    }
}

impl UserDefinedLogicalNodeCore for WideNode {
    fn name(&self) -> &str {
        "Wide"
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
        write!(f, "Wide: {:?} expressions={}", self.kind, self.exprs.len())
    }

    fn with_exprs_and_inputs(&self, _: Vec<Expr>, mut inputs: Vec<LogicalPlan>) -> DfResult<Self> {
        let Some(input) = inputs.pop() else { return internal_err!("a wide node has one input") };
        let schema = Arc::clone(if self.kind == Kind::Filter { input.schema() } else { &self.schema });
        Ok(Self { input, kind: self.kind, exprs: Arc::clone(&self.exprs), schema })
    }

    fn necessary_children_exprs(&self, _: &[usize]) -> Option<Vec<Vec<usize>>> {
        if self.kind == Kind::Filter {
            return None;
        }
        Some(vec![Columns::new(self.input.schema()).read_by(&self.exprs).ok()?])
    }

    fn supports_limit_pushdown(&self) -> bool {
        self.kind == Kind::Projection
    }
}
