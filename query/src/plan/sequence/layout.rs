//! The columns that a sequence operator reads.

use std::collections::{HashMap, HashSet};

use arrow_schema::Field;
use compute::expr::Ty;
use compute::function::json;
use datafusion::common::{Column, DFSchema};
use datafusion::logical_expr::{Expr as DfExpr, LogicalPlan};
use model::Result;

use crate::binder::clauses::SortKey;
use crate::plan::build;

/// A projection under construction. An input column keeps its name, so the scope stays valid above the operator.
pub(super) struct Layout {
    number: usize,
    exprs: Vec<DfExpr>,
    indices: HashMap<DfExpr, usize>,
    outputs: usize,
}

impl Layout {
    /// `number` makes the names of new columns unique in the plan.
    pub(super) fn new(number: usize) -> Self {
        Self { number, exprs: Vec::new(), indices: HashMap::new(), outputs: 0 }
    }

    /// Adds an expression unless it is there already, and returns its index.
    pub(super) fn add(&mut self, expr: DfExpr) -> usize {
        *self.indices.entry(expr).or_insert_with_key(|expr| {
            self.exprs.push(expr.clone());
            self.exprs.len() - 1
        })
    }

    pub(super) fn add_sort_key(&mut self, key: &SortKey) -> usize {
        self.add(if key.json_member { json::sort_key(key.value.clone()) } else { key.value.clone() })
    }

    /// Adds the columns of `input` that `exprs` use.
    pub(super) fn keep<'e>(&mut self, input: &DFSchema, exprs: impl Iterator<Item = &'e DfExpr>) {
        let used: HashSet<&str> =
            exprs.flat_map(DfExpr::column_refs).map(|column| column.name.as_str()).collect();
        for column in input.columns().into_iter().filter(|column| used.contains(column.name.as_str())) {
            self.add(DfExpr::Column(column));
        }
    }

    /// The column at `index`, as expressions above the projection refer to it.
    pub(super) fn column(&self, index: usize) -> DfExpr {
        match self.exprs.get(index) {
            Some(column @ DfExpr::Column(_)) => column.clone(),
            _ => DfExpr::Column(Column::new_unqualified(self.name(index))),
        }
    }

    /// A new column for an operator to append, and the reference to it.
    pub(super) fn output(&mut self, ty: Ty) -> (Field, DfExpr) {
        self.outputs += 1;
        let name = format!("seq{}_out{}", self.number, self.outputs);
        (Field::new(&name, ty.arrow(), true), DfExpr::Column(Column::new_unqualified(name)))
    }

    pub(super) fn project(&self, input: LogicalPlan) -> Result<LogicalPlan> {
        let named = self.exprs.iter().enumerate().map(|(index, expr)| match expr {
            DfExpr::Column(_) => expr.clone(),
            _ => expr.clone().alias(self.name(index)),
        });
        build::project(input, named.collect())
    }

    fn name(&self, index: usize) -> String {
        format!("seq{}_{index}", self.number)
    }
}
