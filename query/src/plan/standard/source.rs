//! The tables and views of a query, as standard SQL sees them.

use std::sync::Arc;

use arrow_schema::{DataType as Arrow, Field, FieldRef, Schema};
use compute::calendar::zone_text;
use compute::expr::Typed;
use compute::function::conversion::{Conversion, Target};
use compute::function::json;
use compute::operator::scan::{Reading, VnodeTable};
use compute::tree::PlanTree as _;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{Column, Result as DfResult};
use datafusion::datasource::provider_as_source;
use datafusion::logical_expr::logical_plan::builder::LogicalTableSource;
use datafusion::logical_expr::{Expr, LogicalPlan, SubqueryAlias, TableScan, TableSource};
use model::{DataType, Precision, Result, Zone};
use sql::ast::{ObjectName, StandardQuery};

use super::names::unique_name;
use crate::binder::scope::{Role, ScopeTable, SourceKind};
use crate::plan::context::Context;
use crate::plan::{build, from};

/// Plans a view or system table.
pub(super) type PlanNamed = fn(&Context<'_>, &ObjectName) -> Result<from::From>;

/// A table or view.
pub(super) struct Source {
    pub(super) name: ObjectName,
    pub(super) table: Arc<dyn TableSource>,
    /// One for each field of `table`.
    pub(super) columns: Vec<SourceColumn>,
    /// The precision of its timestamps, if it has any.
    pub(super) precision: Option<Precision>,
    /// The plan of a view or system table, for which `table` is a placeholder.
    pub(super) plan: Option<LogicalPlan>,
    /// The fields of a view that are [sums](super::sum_quotients).
    pub(super) sums: Vec<FieldRef>,
}

/// A column of a [`Source`].
#[derive(Clone, Debug)]
pub(super) struct SourceColumn {
    pub(super) name: String,
    /// `None` if only its Arrow type is known.
    pub(super) declared: Option<DataType>,
    /// Whether `*` omits it.
    pub(super) is_hidden: bool,
    /// Whether it is a primary timestamp.
    pub(super) is_timeline: bool,
}

impl Source {
    /// The source with this name, which is the last two of `parts`.
    pub(super) fn named<'s>(sources: &'s [Self], parts: &[String]) -> Option<&'s Self> {
        let (name, rest) = parts.split_last()?;
        sources
            .iter()
            .find(|source| source.name.name == *name && source.name.database.as_ref() == rest.last())
    }

    /// The source that `scan` reads. `None` for a series or the work table of a recursive query.
    pub(super) fn scanned<'s>(sources: &'s [Self], scan: &TableScan) -> Option<&'s Self> {
        sources.iter().find(|source| Arc::ptr_eq(&source.table, &scan.source))
    }
}

/// Looks up every name of the query once.
pub(super) fn resolve(cx: &Context<'_>, query: &StandardQuery, plan_named: PlanNamed) -> Result<Vec<Source>> {
    let mut sources: Vec<Source> = Vec::new();
    for name in &query.tables {
        if sources.iter().all(|source| source.name != *name) {
            let is_stored = cx.relations.get(name)?.schema().is_some();
            sources.push(if is_stored {
                stored_table(cx, name)?
            } else {
                planned_table(cx, name, plan_named(cx, name)?)?
            });
        }
    }
    Ok(sources)
}

/// `field` with `zone` in its type if it is a timestamp. The values stay the same instants.
pub(super) fn zoned(field: &Field, zone: Zone) -> Field {
    match field.data_type() {
        Arrow::Timestamp(unit, None) => {
            field.clone().with_data_type(Arrow::Timestamp(*unit, Some(zone_text(zone).into())))
        }
        _ => field.clone(),
    }
}

fn stored_table(cx: &Context<'_>, name: &ObjectName) -> Result<Source> {
    let relation = cx.relations.get(name)?;
    cx.vnodes.set(cx.vnodes.get().max(relation.vnodes.len()));
    let (table, scope) = from::vnode_table(relation, 0, Reading::Rows)?;
    let columns = columns_of(&scope);
    let fields = table.schema.fields().iter().zip(&columns);
    let fields = fields.map(|(field, column)| zoned(field, cx.bind.session.zone).with_name(&column.name));
    let schema = Arc::new(Schema::new(fields.collect::<Vec<_>>()));
    let single = table.single || cx.ordered_stables.contains(&table.relation);
    let default_policy = cx.relations.default_policy(relation);
    let table = provider_as_source(Arc::new(VnodeTable { schema, single, default_policy, ..table }));
    Ok(Source {
        name: name.clone(),
        table,
        columns,
        precision: Some(scope.precision),
        plan: None,
        sums: Vec::new(),
    })
}

fn planned_table(cx: &Context<'_>, name: &ObjectName, planned: from::From) -> Result<Source> {
    let from::From { plan, scope, .. } = planned;
    let columns: Vec<_> = scope.tables.iter().flat_map(columns_of).collect();
    let values = scope.columns().zip(&columns).map(|(stored, column)| {
        let value = Typed::column(stored.column.clone(), stored.ty);
        let value = match stored.ty {
            ty if ty.json_member => json::printed(value).expr,
            ty if ty.is_timestamp() => {
                Conversion { target: Target::Loaded(ty.precision), zone: cx.bind.session.zone }
                    .call(vec![value.expr])
            }
            _ => value.expr,
        };
        value.alias(&column.name)
    });
    let plan = build::project(plan, values.collect())?;
    let sums = scope.columns().zip(plan.schema().fields().iter());
    let sums = sums.filter(|(stored, _)| cx.sums.borrow().contains(&stored.column));
    let sums: Vec<FieldRef> = sums.map(|(_, field)| Arc::clone(field)).collect();
    let precisions =
        scope.columns().filter(|column| column.ty.is_timestamp()).map(|column| column.ty.precision);
    Ok(Source {
        name: name.clone(),
        table: Arc::new(LogicalTableSource::new(Arc::clone(plan.schema().inner()))),
        columns,
        precision: precisions.min_by_key(|precision| precision.ns_per_tick()),
        plan: Some(plan),
        sums,
    })
}

/// `*` stands for the same columns as in the dialect.
fn columns_of(table: &ScopeTable) -> Vec<SourceColumn> {
    let mut taken = std::collections::HashSet::new();
    let columns = table.columns.iter().enumerate().map(|(index, column)| SourceColumn {
        name: unique_name(&column.name, index, &mut taken),
        declared: Some(column.ty.declared()),
        is_hidden: column.role == Role::Tbname
            || table.is_hidden_key(index)
            || (column.role == Role::Tag && table.kind == SourceKind::Child),
        is_timeline: table.timeline == Some(index),
    });
    columns.collect()
}

/// Replaces the placeholders of views and system tables with their plans.
pub(super) fn inline_plans(plan: LogicalPlan, sources: &[Source]) -> DfResult<LogicalPlan> {
    let inlined = plan.rewrite_up_with_subqueries(&mut |node| {
        let LogicalPlan::TableScan(scan) = &node else { return Ok(Transformed::no(node)) };
        let Some(plan) = Source::scanned(sources, scan).and_then(|source| source.plan.clone()) else {
            return Ok(Transformed::no(node));
        };
        let aliased = SubqueryAlias::try_new(Arc::new(plan), scan.table_name.clone())?;
        Ok(Transformed::yes(LogicalPlan::SubqueryAlias(aliased)))
    });
    Ok(inlined?.data)
}

/// A reference to the column `name`, which may contain dots and upper case.
pub(super) fn column_named(name: &str) -> Expr {
    Expr::Column(Column::new_unqualified(name))
}
