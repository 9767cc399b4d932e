//! Finds the columns of a schema in constant time.

use std::collections::HashMap;
use std::sync::Arc;

use arrow_schema::FieldRef;
use datafusion::common::{Column, DFSchema, ExprSchema, Result as DfResult};
use datafusion::logical_expr::Expr;

#[derive(Debug)]
pub(super) struct Columns<'a> {
    schema: &'a DFSchema,
    /// `None` for a name that several tables have.
    by_name: HashMap<&'a str, Option<usize>>,
}

impl<'a> Columns<'a> {
    pub fn new(schema: &'a DFSchema) -> Self {
        let mut by_name = HashMap::with_capacity(schema.fields().len());
        for (index, field) in schema.fields().iter().enumerate() {
            by_name.entry(field.name().as_str()).and_modify(|known| *known = None).or_insert(Some(index));
        }
        Self { schema, by_name }
    }

    pub fn index(&self, column: &Column) -> DfResult<usize> {
        match self.by_name.get(column.name.as_str()) {
            Some(Some(index)) => Ok(*index),
            _ => self.schema.index_of_column(column),
        }
    }

    /// The ascending positions of the columns that `exprs` read.
    pub fn read_by(&self, exprs: &[Expr]) -> DfResult<Vec<usize>> {
        let columns = exprs.iter().flat_map(Expr::column_refs);
        let mut indexes = columns.map(|column| self.index(column)).collect::<DfResult<Vec<_>>>()?;
        indexes.sort_unstable();
        indexes.dedup();
        Ok(indexes)
    }

    /// A schema of only these columns.
    pub fn narrowed(&self, indexes: &[usize]) -> DfResult<DFSchema> {
        let fields = indexes.iter().map(|index| self.schema.qualified_field(*index));
        let fields = fields.map(|(qualifier, field)| (qualifier.cloned(), Arc::clone(field)));
        DFSchema::new_with_metadata(fields.collect(), HashMap::new())
    }
}

impl ExprSchema for Columns<'_> {
    fn field_from_column(&self, column: &Column) -> DfResult<&FieldRef> {
        Ok(self.schema.qualified_field(self.index(column)?).1)
    }
}
