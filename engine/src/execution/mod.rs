//! Runs queries and carries their results to a transport within the memory budget.

pub(crate) mod outcome;
mod query_metrics;
pub(crate) mod query_text;
pub(crate) mod result_memory;
pub(crate) mod result_queue;
pub(crate) mod running_queries;
pub(crate) mod runtime;
