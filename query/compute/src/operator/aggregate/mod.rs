//! Optimizer rules that replace DataFusion's aggregation with one that uses the storage layout.

mod block_sums;
mod exec;
mod join_pushdown;
mod latest_rows;
mod lineage;
mod per_vnode;
mod rewrite;
mod run_length;
mod scan_pushdown;
mod strategy_kind;
mod union_pushdown;

pub use join_pushdown::PUSH_BELOW_JOIN;
pub(crate) use lineage::non_null_operand;
pub use per_vnode::FINALIZE_PER_VNODE;
pub(crate) use rewrite::reads_unordered_rows;
pub use run_length::{LOOKUP_JOIN, PartitionAggregates, RUN_LENGTH, RankLimit};
pub(crate) use run_length::{group_values, groups_accumulator, is_large_per_group};
pub use scan_pushdown::PUSH_INTO_SCAN;
pub use strategy_kind::StrategyKind;
pub use union_pushdown::PUSH_BELOW_UNION;
