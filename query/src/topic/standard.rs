//! Topics in standard SQL.

use std::sync::Arc;

use arrow_schema::{DataType as Arrow, Field, Schema};
use compute::error::from_datafusion;
use compute::source::ScanColumn;
use compute::tree::Tree as _;
use datafusion::common::Column;
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::{Expr, cast};
use model::Result;
use sql::ast::StandardQuery;

use crate::binder::scope::TBNAME;
use crate::plan::{RowQuery, plan_row_query};
use crate::topic::TopicDefinition;

/// Plans `query` over `sources`, which are the definition's columns and then the table name.
pub(super) fn plan(
    definition: &TopicDefinition,
    query: &StandardQuery,
    sources: &[(ScanColumn, Field)],
) -> Result<RowQuery> {
    let names = definition.columns.iter().map(|column| column.name.as_str()).chain(["tbname"]);
    // A cast of a dictionary converts all its values, so one bad table name would fail the rows of every table.
    let field = |(name, (scan, field)): (&str, &(ScanColumn, Field))| match scan {
        ScanColumn::Tbname => Field::new(name, Arrow::Utf8, true),
        ScanColumn::Column(_) | ScanColumn::Tag(_) => field.clone().with_name(name),
    };
    let input = Arc::new(Schema::new(names.zip(sources).map(field).collect::<Vec<_>>()));
    let RowQuery { filter, items } = plan_row_query(query, &input, &definition.session()?)?;

    let source = |part: Expr| {
        let Expr::Column(column) = &part else { return Ok(Transformed::no(part)) };
        let Some((scan, field)) = sources.get(input.index_of(&column.name)?) else {
            return Ok(Transformed::no(part));
        };
        let source = Expr::Column(Column::new_unqualified(field.name()));
        Ok(Transformed::yes(if *scan == ScanColumn::Tbname { cast(source, Arrow::Utf8) } else { source }))
    };
    let over_sources =
        |expr: Expr| expr.rewrite_up(&mut &source).map(|renamed| renamed.data).map_err(from_datafusion);
    let items = items.into_iter().map(|(mut output, value)| {
        // Arrow's types lack the width of text, and cannot tell VARCHAR from NCHAR or JSON.
        if let Expr::Column(column) = &value {
            let stored = definition.columns.iter().find(|stored| stored.name == column.name);
            let declared = stored.map_or(TBNAME, |stored| stored.data_type);
            if declared.arrow(output.precision) == output.data_type.arrow(output.precision) {
                output.data_type = declared;
            }
        }
        Ok((output, over_sources(value)?))
    });
    Ok(RowQuery { filter: filter.map(over_sources).transpose()?, items: items.collect::<Result<_>>()? })
}
