//! Physical operators and optimizer rules that DataFusion lacks: vnode scans, FILL, per-partition limits and
//! aggregations that use the storage layout.

pub(crate) mod aggregate;
pub(crate) mod barrier;
pub(crate) mod compile;
pub(crate) mod cooperative;
pub(crate) mod fill;
pub(crate) mod input_guard;
pub(crate) mod join;
pub(crate) mod node;
pub(crate) mod partition;
pub(crate) mod pushdown;
pub(crate) mod rank_limit;
mod run_sort;
pub(crate) mod scan;
pub(crate) mod sequence;
pub(crate) mod spill;
mod stored_time;
mod stream_input;
pub(crate) mod top_n;
mod values;
pub(crate) mod window;

pub use scan::table_batch;
