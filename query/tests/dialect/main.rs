//! The dialect from text to rows, over vnodes that hold their rows in memory.
#![cfg(test)]

mod acceptance;
mod aggregates;
mod cluster;
mod comparisons;
mod cooperative;
mod decimals;
mod distributed;
mod fill;
mod functions;
mod groups;
mod insert;
mod interp;
mod joins;
mod local_days;
mod numbers;
mod oracle;
mod over;
mod plans;
mod reference_docs;
mod refusals;
mod scalars;
mod sequences;
mod store;
mod subqueries;
mod sums;
mod syntax;
mod table_order;
mod topics;
mod type_sweep;
mod vnode;
mod wide;
mod windows;
