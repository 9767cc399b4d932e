//! Sorts and aggregations that finish whatever the size of their input.
//!
//! DataFusion's own spill too, but they need more memory to do so at the moment when the pool has none, and fail if
//! another partition takes it first. Ours hold [`Spillable`](crate::memory::Spillable) memory, which is never refused:
//! the pool only tells them when to release it.

mod aggregate;
mod concurrency;
mod exec;
mod parts;
mod sort;
mod task;

pub(crate) use aggregate::{aggregate, can_aggregate};
pub use concurrency::{LimitConcurrency, partitions_max};
pub(crate) use exec::or_grand_totals;
pub use exec::{SpillExec, UseSpilling};
pub(crate) use parts::Parts;
pub(crate) use sort::sort;
