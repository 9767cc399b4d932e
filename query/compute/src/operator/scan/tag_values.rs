//! Conditions on tags that are added to the scans of a cached plan.

use std::sync::Arc;

use arrow_schema::{Field, FieldRef, Schema, SchemaRef};
use datafusion::common::{Column, DFSchema, Result as DfResult, ScalarValue};
use datafusion::logical_expr::{Expr, Operator, lit};
use datafusion::physical_expr::expressions::BinaryExpr;
use datafusion::physical_plan::PhysicalExpr;
use model::ColumnId;

use crate::expr::physical_expr;
use crate::source::{ScanColumn, TableFilter, TagCondition};

/// The condition `tag IN (values)`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TagValues {
    /// The tag.
    pub tag: ColumnId,
    /// Its name and stored type.
    pub field: Field,
    /// Values of that type. None is NULL.
    pub values: Vec<ScalarValue>,
}

impl TagValues {
    /// Adds the condition to `filter`, in front of those that it has.
    pub(super) fn narrow(&self, filter: Option<TableFilter>) -> DfResult<TableFilter> {
        let mut filter = filter.unwrap_or_else(TableFilter::all);
        let column = ScanColumn::Tag(self.tag);
        let known = filter.columns.iter().zip(filter.schema.fields()).find(|(known, _)| **known == column);
        let field = match known.map(|(_, field)| Arc::clone(field)) {
            Some(field) => field,
            None => {
                // It goes last, so that the predicate still finds its columns.
                let field = Arc::new(self.field.clone());
                let fields: Vec<FieldRef> = filter.schema.fields().iter().chain([&field]).cloned().collect();
                filter.schema = Arc::new(Schema::new(fields));
                filter.columns.push(column);
                field
            }
        };
        let predicate = self.predicate(field.name(), &filter.schema)?;
        filter.predicate = Some(match filter.predicate.take() {
            Some(rest) => Arc::new(BinaryExpr::new(predicate, Operator::And, rest)),
            None => predicate,
        });
        let schema = Arc::new(Schema::new(vec![Arc::clone(&field)]));
        let predicate = self.predicate(field.name(), &schema)?;
        filter.tags.insert(0, TagCondition { tag: self.tag, predicate, schema });
        Ok(filter)
    }

    fn predicate(&self, name: &str, schema: &SchemaRef) -> DfResult<Arc<dyn PhysicalExpr>> {
        let tag = Expr::Column(Column::new_unqualified(name));
        let condition = match self.values.as_slice() {
            [value] => tag.eq(lit(value.clone())),
            values => tag.in_list(values.iter().cloned().map(lit).collect(), false),
        };
        physical_expr(&condition, &DFSchema::try_from(Arc::clone(schema))?)
    }
}
