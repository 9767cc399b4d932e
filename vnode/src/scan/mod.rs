//! Turns the scan requests of queries into scans of the store.

mod parts;
mod planner;
mod table_filter;

pub(crate) use parts::split;
pub(crate) use planner::ScanPlanner;
#[cfg(test)]
pub(crate) use table_filter::{Candidates, Directory};
