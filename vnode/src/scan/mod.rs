//! Turns the scan requests of queries into scans of the store.

mod planner;
mod table_filter;

pub(crate) use planner::ScanPlanner;
#[cfg(test)]
pub(crate) use table_filter::{Candidates, Directory};
