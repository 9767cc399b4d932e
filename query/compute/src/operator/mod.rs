//! Physical operators and optimizer rules that DataFusion lacks: vnode scans, FILL, per-partition limits and
//! aggregations that use the storage layout.

pub mod aggregate;
pub mod barrier;
pub mod compile;
pub mod cooperative;
pub mod fill;
pub mod gap_fill;
pub mod input_guard;
pub mod join;
pub mod node;
pub mod partition;
pub mod pushdown;
mod run_sort;
pub mod scan;
pub mod sequence;
pub mod spill;
pub mod steps;
mod stored_time;
mod stream_input;
pub mod subquery;
pub mod top_n;
mod values;
pub mod window;

pub use scan::table_batch;
