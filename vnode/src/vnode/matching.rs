//! The method of a [`Vnode`] that evaluates the conditions of grants.

use futures::future::BoxFuture;
use model::Result;

use super::Vnode;
use crate::blocking::blocking;
use crate::scan::{MatchRequest, Matches, find_matches};

/// Searching this many children is faster than a thread handoff.
const FEW_CHILDREN_MAX: usize = if cfg!(test) { 8 } else { 4_096 };

impl Vnode {
    /// The children that match the condition of `request`. No value of a tag makes it fail.
    ///
    /// # Errors
    /// [`Code::GrantLimit`](model::Code::GrantLimit) if too many match, and [`Code::VgroupSplit`](model::Code::VgroupSplit).
    #[inline(never)]
    pub fn matching_children<'a>(&'a self, request: &'a MatchRequest) -> BoxFuture<'a, Result<Matches>> {
        Box::pin(async move {
            if self.replica.state.read().tables.child_count(request.stable) <= FEW_CHILDREN_MAX {
                return find_matches(&self.planner, request);
            }
            let (planner, request) = ((*self.planner).clone(), request.clone());
            blocking(move || find_matches(&planner, &request)).await
        })
    }
}
