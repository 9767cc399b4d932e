//! Lets DataFusion's own operators use an [`Evaluator`].

use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::{Arc, OnceLock};

use arrow::array::RecordBatch;
use arrow_schema::{FieldRef, Schema};
use datafusion::common::{Result as DfResult, internal_err};
use datafusion::logical_expr::ColumnarValue;
use datafusion::logical_expr::sort_properties::ExprProperties;
use datafusion::physical_expr::PhysicalExpr;

use super::{Evaluator, Expr};

/// An expression that is evaluated by an [`Evaluator`], and is displayed unchanged.
#[derive(Debug)]
pub struct Compiled {
    expr: Expr,
    /// Built for the first batch. It holds no state of a query, so a cached plan can keep it.
    evaluator: OnceLock<Evaluator>,
}

impl Compiled {
    /// Wraps `expr`, which is compiled at its first evaluation.
    pub fn wrap(expr: Expr) -> Expr {
        Arc::new(Self { expr, evaluator: OnceLock::new() })
    }

    /// The expression that `expr` wraps, if it is compiled.
    pub fn source(expr: &Expr) -> Option<&Expr> {
        expr.downcast_ref::<Self>().map(|compiled| &compiled.expr)
    }
}

impl PartialEq for Compiled {
    fn eq(&self, other: &Self) -> bool {
        self.expr.eq(&other.expr)
    }
}

impl Eq for Compiled {}

impl Hash for Compiled {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.expr.hash(state);
    }
}

impl fmt::Display for Compiled {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.expr, f)
    }
}

impl PhysicalExpr for Compiled {
    fn data_type(&self, schema: &Schema) -> DfResult<arrow_schema::DataType> {
        self.expr.data_type(schema)
    }

    fn nullable(&self, schema: &Schema) -> DfResult<bool> {
        self.expr.nullable(schema)
    }

    fn return_field(&self, schema: &Schema) -> DfResult<FieldRef> {
        self.expr.return_field(schema)
    }

    fn evaluate(&self, batch: &RecordBatch) -> DfResult<ColumnarValue> {
        let evaluator = self.evaluator.get_or_init(|| Evaluator::new([Arc::clone(&self.expr)]));
        evaluator.evaluate_one(batch).map(ColumnarValue::Array)
    }

    fn children(&self) -> Vec<&Expr> {
        vec![&self.expr]
    }

    fn with_new_children(self: Arc<Self>, mut children: Vec<Expr>) -> DfResult<Expr> {
        let Some(expr) = children.pop() else {
            return internal_err!("a compiled expression needs its source");
        };
        Ok(Self::wrap(expr))
    }

    fn get_properties(&self, children: &[ExprProperties]) -> DfResult<ExprProperties> {
        Ok(children.first().cloned().unwrap_or_else(ExprProperties::new_unknown))
    }

    fn fmt_sql(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.expr.fmt_sql(f)
    }
}
