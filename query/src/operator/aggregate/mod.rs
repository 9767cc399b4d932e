//! Optimizer rules that replace DataFusion's aggregation with one that uses the storage layout.

mod block_sums;
mod exec;
mod latest_rows;
mod lineage;
mod per_vnode;
mod rewrite;
mod run_length;
mod scan_pushdown;
mod strategy_kind;
mod union_pushdown;

pub(crate) use lineage::non_null_operand;
pub(crate) use per_vnode::FINALIZE_PER_VNODE;
pub(crate) use rewrite::reads_unordered_rows;
pub(crate) use run_length::{
    PartitionAggregates, RUN_LENGTH, decoded, groups_accumulator, is_large_per_group, open_encoded,
};
pub(crate) use scan_pushdown::PUSH_INTO_SCAN;
pub(crate) use strategy_kind::StrategyKind;
pub(crate) use union_pushdown::PUSH_BELOW_UNION;
