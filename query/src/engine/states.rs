//! DataFusion's session states: the settings and optimizer rules that plans run with.

use std::sync::Arc;

use compute::memory::configure_spilling;
use compute::operator::aggregate;
use compute::operator::compile::CompileExpressions;
use compute::operator::cooperative::InsertYields;
use compute::operator::input_guard::GuardInputs;
use compute::operator::node::ScanInTableOrder;
use compute::operator::spill::{LimitConcurrency, UseSpilling, partitions_max};
use compute::operator::top_n::PushTopNIntoScan;
use datafusion::execution::context::SessionState;
use datafusion::execution::runtime_env::RuntimeEnv;
use datafusion::execution::session_state::SessionStateBuilder;
use datafusion::functions_aggregate::first_last::first_value_udaf;
use datafusion::optimizer::eliminate_cross_join::EliminateCrossJoin;
use datafusion::optimizer::eliminate_duplicated_expr::EliminateDuplicatedExpr;
use datafusion::optimizer::eliminate_filter::EliminateFilter;
use datafusion::optimizer::eliminate_limit::EliminateLimit;
use datafusion::optimizer::eliminate_outer_join::EliminateOuterJoin;
use datafusion::optimizer::extract_equijoin_predicate::ExtractEquijoinPredicate;
use datafusion::optimizer::optimize_projections::OptimizeProjections;
use datafusion::optimizer::propagate_empty_relation::PropagateEmptyRelation;
use datafusion::optimizer::push_down_limit::PushDownLimit;
use datafusion::optimizer::replace_distinct_aggregate::ReplaceDistinctWithAggregate;
use datafusion::optimizer::{Optimizer, OptimizerRule};
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_optimizer::combine_partial_final_agg::CombinePartialFinalAggregate;
use datafusion::physical_optimizer::ensure_requirements::EnsureRequirements;
use datafusion::physical_optimizer::join_selection::JoinSelection;
use datafusion::physical_optimizer::limit_pushdown::LimitPushdown;
use datafusion::physical_optimizer::output_requirements::OutputRequirements;
use datafusion::physical_optimizer::projection_pushdown::ProjectionPushdown;
use datafusion::physical_optimizer::update_aggr_exprs::OptimizeAggregateOrder;
use datafusion::prelude::SessionConfig;
use model::SqlDialect;

use super::EngineSettings;
use super::planner::Planner;
use crate::plan::{
    ConstantFloatKeys, DistinctToGroups, EqualityKeys, FilterPushdown, MarkJoins, Simplify,
    without_dependencies,
};

/// The states for the plans of one SQL mode.
pub(super) struct States {
    /// For plans over one vnode: no repartitioning, no merging.
    pub(super) narrow: SessionState,
    /// For plans over several.
    pub(super) wide: SessionState,
}

impl States {
    /// `disabled` names optimizer rules to leave out.
    pub(super) fn new(
        dialect: SqlDialect,
        settings: &EngineSettings,
        runtime: &Arc<RuntimeEnv>,
        disabled: &[&str],
    ) -> Self {
        let logical = match dialect {
            SqlDialect::Tdengine => dialect_rules(),
            SqlDialect::Standard => standard_rules(),
        };
        let mut logical: Vec<_> = logical.into_iter().map(without_dependencies).collect();
        logical.insert(0, Arc::new(ConstantFloatKeys));
        let mut physical = physical_rules(dialect, settings.memory_bytes);
        logical.retain(|rule| !disabled.contains(&rule.name()));
        physical.retain(|rule| !disabled.contains(&rule.name()));
        let state = |partitions: usize| {
            SessionStateBuilder::new()
                .with_config(config(dialect, partitions))
                .with_runtime_env(Arc::clone(runtime))
                .with_optimizer_rules(logical.clone())
                .with_physical_optimizer_rules(physical.clone())
                .with_query_planner(Arc::new(Planner::new()))
                // The rule for DISTINCT ON looks it up by name.
                .with_aggregate_functions(vec![first_value_udaf()])
                .build()
        };
        let partitions = settings.parallelism.clamp(1, partitions_max(settings.memory_bytes, usize::MAX));
        Self { narrow: state(1), wide: state(partitions) }
    }
}

fn config(dialect: SqlDialect, partitions: usize) -> SessionConfig {
    let mut config = SessionConfig::new()
        .with_target_partitions(partitions)
        .with_collect_statistics(false)
        // Aggregations use the order of rows by vnode, table and time, which this would destroy.
        .with_round_robin_repartition(false)
        // OVER runs on one sorted stream.
        .with_repartition_windows(false)
        .with_information_schema(false)
        .with_create_default_catalog_and_schema(false);
    // The check fails on harmless differences, such as those that a join with an empty input leaves, or a condition
    // that is never NULL but whose physical expression says that it may be.
    config.options_mut().execution.skip_physical_aggregate_schema_check = true;
    configure_spilling(&mut config.options_mut().execution);
    let optimizer = &mut config.options_mut().optimizer;
    match dialect {
        // These plans are final after one pass.
        SqlDialect::Tdengine => optimizer.max_passes = 1,
        SqlDialect::Standard => {
            // A dynamic filter is shared memory, which does not reach other nodes.
            optimizer.enable_dynamic_filter_pushdown = false;
            optimizer.enable_topk_dynamic_filter_pushdown = false;
            optimizer.enable_join_dynamic_filter_pushdown = false;
            optimizer.enable_aggregate_dynamic_filter_pushdown = false;
            // There are no nested types.
            optimizer.enable_leaf_expression_pushdown = false;
        }
    }
    config
}

/// The rules that plans of the dialect profit from. Each one costs every query some time.
fn dialect_rules() -> Vec<Arc<dyn OptimizerRule + Send + Sync>> {
    vec![
        Arc::new(Simplify::default()),
        Arc::new(ReplaceDistinctWithAggregate::new()),
        Arc::new(ExtractEquijoinPredicate::new()),
        Arc::new(EliminateDuplicatedExpr::new()),
        Arc::new(EliminateFilter::new()),
        Arc::new(EliminateCrossJoin::new()),
        Arc::new(EliminateLimit::new()),
        Arc::new(PropagateEmptyRelation::new()),
        Arc::new(EliminateOuterJoin::new()),
        Arc::new(PushDownLimit::new()),
        Arc::new(FilterPushdown::default()),
        Arc::new(OptimizeProjections::new()),
    ]
}

/// All of DataFusion's rules with our guarded variants, and mark joins after the first, which rewrites ANY and ALL.
fn standard_rules() -> Vec<Arc<dyn OptimizerRule + Send + Sync>> {
    let mut rules = Optimizer::new().rules;
    // It drops a key that is a function of other keys, although `f::text` tells 0 from -0 and `f` does not.
    rules.retain(|rule| rule.name() != "eliminate_group_by_constant");
    let guarded: [Arc<dyn OptimizerRule + Send + Sync>; 4] = [
        Arc::new(DistinctToGroups::default()),
        Arc::new(Simplify::default()),
        Arc::new(EqualityKeys::default()),
        Arc::new(FilterPushdown::default()),
    ];
    for rule in &mut rules {
        if let Some(ours) = guarded.iter().find(|ours| ours.name() == rule.name()) {
            *rule = Arc::clone(ours);
        }
    }
    rules.insert(rules.len().min(1), Arc::new(MarkJoins));
    rules
}

/// The rules over physical plans. DataFusion's others concern files, statistics and dynamic filters.
fn physical_rules(
    dialect: SqlDialect,
    budget_bytes: usize,
) -> Vec<Arc<dyn PhysicalOptimizerRule + Send + Sync>> {
    let mut rules: Vec<Arc<dyn PhysicalOptimizerRule + Send + Sync>> = vec![
        Arc::new(OutputRequirements::new_add_mode()),
        Arc::new(JoinSelection::new()),
        Arc::new(aggregate::FINALIZE_PER_VNODE),
        Arc::new(aggregate::PUSH_BELOW_JOIN),
        Arc::new(ScanInTableOrder),
        Arc::new(EnsureRequirements::new()),
        Arc::new(CombinePartialFinalAggregate::new()),
        Arc::new(OptimizeAggregateOrder::new()),
        Arc::new(OutputRequirements::new_remove_mode()),
        Arc::new(LimitPushdown::new()),
        Arc::new(ProjectionPushdown::new()),
        Arc::new(aggregate::PUSH_BELOW_UNION),
        Arc::new(aggregate::PUSH_INTO_SCAN),
        Arc::new(PushTopNIntoScan),
        Arc::new(aggregate::LOOKUP_JOIN),
        Arc::new(aggregate::RUN_LENGTH),
    ];
    rules.push(Arc::new(LimitConcurrency { budget_bytes }));
    rules.push(Arc::new(UseSpilling));
    rules.push(Arc::new(CompileExpressions));
    if dialect == SqlDialect::Standard {
        rules.push(Arc::new(GuardInputs));
    }
    // Also what lets a query be cancelled.
    rules.push(Arc::new(InsertYields));
    rules
}
