//! Skips rows that cannot be in a query's result.
//!
//! `filters` drops the pages whose statistics rule out a filter. For ORDER BY .. LIMIT, `bound` tracks the worst sort
//! key that can still be in the result, and `top_n` reads the most promising rows first, so that the bound soon rules
//! out the others. It queues the `pieces` of files by their `ranking`, and cuts merges into time slices.

mod bound;
mod filters;
mod keys;
mod pieces;
mod ranking;
mod top_n;

pub(super) use filters::prune;
pub(super) use top_n::TopNScan;
