//! Turns a [`WideNode`] into the operators that DataFusion's planner would choose.

use std::sync::Arc;

use arrow_schema::SchemaRef;
use compute::tree::Tree as _;
use datafusion::catalog::Session;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{Result as DfResult, internal_err};
use datafusion::logical_expr::physical_planning_context::PhysicalPlanningContext;
use datafusion::logical_expr::{Expr, UserDefinedLogicalNode};
use datafusion::physical_expr::aggregate::{AggregateExprBuilder, AggregateFunctionExpr};
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_expr::{ScalarFunctionExpr, create_physical_expr};
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateMode, PhysicalGroupBy};
use datafusion::physical_plan::filter::FilterExecBuilder;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::{ExecutionPlan, PhysicalExpr};

use super::columns::Columns;
use super::node::{Kind, WideNode};
use super::passes::is_wide_call;

type Physical = Arc<dyn PhysicalExpr>;

/// Plans a [`WideNode`], and returns `None` for any other node.
pub(crate) fn plan_wide(
    node: &dyn UserDefinedLogicalNode,
    inputs: &[Arc<dyn ExecutionPlan>],
    session: &dyn Session,
    planning: &PhysicalPlanningContext,
) -> DfResult<Option<Arc<dyn ExecutionPlan>>> {
    let Some(node) = node.as_any().downcast_ref::<WideNode>() else { return Ok(None) };
    let [input] = inputs else { return internal_err!("a wide node has one input") };
    let columns = Columns::new(node.input.schema());
    Lowering { columns, schema: input.schema(), session, planning }.node(node, Arc::clone(input)).map(Some)
}

/// Makes physical expressions over one input.
struct Lowering<'a> {
    columns: Columns<'a>,
    schema: SchemaRef,
    session: &'a dyn Session,
    planning: &'a PhysicalPlanningContext,
}

impl Lowering<'_> {
    fn node(&self, node: &WideNode, input: Arc<dyn ExecutionPlan>) -> DfResult<Arc<dyn ExecutionPlan>> {
        let config = self.session.config();
        let mut named = node.exprs.iter().zip(node.schema.fields().iter().map(|field| field.name().clone()));
        let value = |(expr, name): (&Expr, String)| self.value(expr).map(|value| (value, name));
        match (node.kind, &*node.exprs) {
            (Kind::Projection, _) => {
                Ok(Arc::new(ProjectionExec::try_new(named.map(value).collect::<DfResult<Vec<_>>>()?, input)?))
            }
            (Kind::Filter, [condition]) => {
                let filter = FilterExecBuilder::new(self.value(condition)?, input);
                Ok(Arc::new(filter.with_batch_size(config.batch_size()).build()?))
            }
            (Kind::Filter, _) => internal_err!("a filter has one condition"),
            (Kind::Aggregate { keys }, _) => {
                let groups = match named.by_ref().take(keys).map(value).collect::<DfResult<Vec<_>>>()? {
                    keys if keys.is_empty() => PhysicalGroupBy::new(keys, Vec::new(), Vec::new(), false),
                    keys => PhysicalGroupBy::new_single(keys),
                };
                let calls = named.map(|(call, name)| self.call(call, name)).collect::<DfResult<Vec<_>>>()?;
                let (filters, schema) = (vec![None; calls.len()], Arc::clone(&self.schema));
                let mode = AggregateMode::Partial;
                let partial =
                    AggregateExec::try_new(mode, groups, calls, filters.clone(), input, Arc::clone(&schema))?;
                let is_parallel =
                    keys > 0 && config.target_partitions() > 1 && config.repartition_aggregations();
                let mode = if is_parallel { AggregateMode::FinalPartitioned } else { AggregateMode::Final };
                let (groups, calls) = (partial.group_expr().as_final(), partial.aggr_expr().to_vec());
                Ok(Arc::new(AggregateExec::try_new(mode, groups, calls, filters, Arc::new(partial), schema)?))
            }
        }
    }

    fn call(&self, expr: &Expr, name: String) -> DfResult<Arc<AggregateFunctionExpr>> {
        match expr {
            Expr::Alias(alias) => self.call(&alias.expr, name),
            Expr::AggregateFunction(call) => {
                let builder =
                    AggregateExprBuilder::new(Arc::clone(&call.func), self.values(&call.params.args)?);
                let builder = builder.schema(Arc::clone(&self.schema)).with_distinct(call.params.distinct);
                builder.alias(name).build().map(Arc::new)
            }
            other => internal_err!("not an aggregate call: {other}"),
        }
    }

    fn values(&self, exprs: &[Expr]) -> DfResult<Vec<Physical>> {
        exprs.iter().map(|expr| self.value(expr)).collect()
    }

    fn value(&self, expr: &Expr) -> DfResult<Physical> {
        match expr {
            Expr::Alias(alias) => return self.value(&alias.expr),
            Expr::Column(column) => return self.column(Some(self.columns.index(column)?)),
            Expr::ScalarFunction(call) if is_wide_call(expr) => {
                let (args, options) = (self.values(&call.args)?, Arc::clone(self.session.config().options()));
                return Ok(Arc::new(ScalarFunctionExpr::try_new(
                    Arc::clone(&call.func),
                    args,
                    &self.schema,
                    options,
                )?));
            }
            _ => {}
        }
        let indexes = self.columns.read_by(std::slice::from_ref(expr))?;
        let schema = self.columns.narrowed(&indexes)?;
        let narrow = create_physical_expr(expr, &schema, self.session.execution_props(), self.planning)?;
        let renumbered =
            narrow.rewrite_up(&mut |part| match part.downcast_ref::<Column>().map(Column::index) {
                Some(index) => self.column(indexes.get(index).copied()).map(Transformed::yes),
                None => Ok(Transformed::no(part)),
            });
        Ok(renumbered?.data)
    }

    fn column(&self, index: Option<usize>) -> DfResult<Physical> {
        match index.and_then(|index| Some((index, self.schema.fields().get(index)?))) {
            Some((index, field)) => Ok(Arc::new(Column::new(field.name(), index))),
            None => internal_err!("the input of a wide node lacks a column"),
        }
    }
}
