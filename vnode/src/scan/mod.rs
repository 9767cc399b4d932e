//! Turns the scan requests of queries into scans of the store.

mod frozen;
mod grant_filter;
mod matching;
mod misfits;
mod parts;
mod pinned;
mod planned_types;
mod planner;
mod table_filter;

pub(crate) use frozen::freeze;
pub(crate) use matching::find_matches;
pub use matching::{MatchRequest, Matches};
pub(crate) use misfits::{misfits, unparsed_text};
pub(crate) use parts::split;
pub(crate) use pinned::PinnedVnode;
pub(crate) use planner::ScanPlanner;
#[cfg(test)]
pub(crate) use table_filter::{Candidates, Directory};
