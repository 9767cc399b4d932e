//! The dialect from text to rows, over vnodes that hold their rows in memory.
#![cfg(test)]

mod acceptance;
mod cluster;
mod comparisons;
mod cooperative;
mod decimals;
mod distributed;
mod functions;
mod groups;
mod insert;
mod local_days;
mod numbers;
mod oracle;
mod plans;
mod refusals;
mod store;
mod sums;
mod topics;
mod type_sweep;
mod vnode;
mod wide;
