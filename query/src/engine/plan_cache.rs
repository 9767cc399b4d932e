//! Plans of questions that were asked before. A plan is a pure function of the query, of what its names mean and of the
//! session; of a small query, making it takes longer than the answer.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use datafusion::common::Result as DfResult;
use datafusion::common::tree_node::{Transformed, TransformedResult as _, TreeNode as _};
use parking_lot::Mutex;

use super::Prepared;
use crate::ast::Query;
use crate::operator::scan::VnodeScan;
use crate::plan::about::About;
use crate::plan::{Relations, Session};

/// Plans that are kept: those asked for last.
const PLANS_MAX: usize = 64;
/// Columns of everything that a query names, with which its plan is still kept. One over thousands takes megabytes.
const COLUMNS_MAX: usize = 512;

/// A query with all that its plan depends on.
#[derive(Clone, Debug)]
pub struct QueryRequest {
    /// What is asked.
    pub query: Query,
    /// What the names in it mean.
    pub relations: Relations,
    /// Who asks.
    pub session: Session,
}

impl QueryRequest {
    /// What of it many questions have in common, and what it is about. `None` where its plan is not worth keeping, or holds
    /// rows.
    pub(super) fn parted(&self) -> Option<(Self, About)> {
        self.relations.width().filter(|columns| *columns <= COLUMNS_MAX)?;
        let (mut query, mut relations) = (self.query.clone(), self.relations.without_vnodes());
        let about = About::taken_from(&mut query, &mut relations, &self.session);
        Some((Self { query, relations, session: self.session.clone() }, about))
    }

    fn plans_as(&self, other: &Self) -> bool {
        self.query == other.query
            && self.session.plans_as(&other.session)
            && self.relations.plan_as(&other.relations)
    }
}

#[derive(Default)]
pub(super) struct Plans {
    entries: Mutex<VecDeque<(QueryRequest, Prepared)>>,
    hits: AtomicU64,
}

impl Plans {
    /// The plan of such a question. It reads nothing yet: see [`Prepared::about`].
    pub(super) fn get(&self, common: &QueryRequest) -> Option<Prepared> {
        let mut plans = self.entries.lock();
        let at = plans.iter().position(|(kept, _)| kept.plans_as(common))?;
        let found = plans.remove(at)?;
        let prepared = found.1.clone();
        plans.push_front(found);
        self.hits.fetch_add(1, Ordering::Relaxed);
        Some(prepared)
    }

    pub(super) fn hits(&self) -> u64 {
        self.hits.load(Ordering::Relaxed)
    }

    pub(super) fn keep(&self, common: QueryRequest, prepared: &Prepared) {
        let mut plans = self.entries.lock();
        // Somebody may have asked the same meanwhile.
        plans.retain(|(kept, _)| !kept.plans_as(&common));
        plans.truncate(PLANS_MAX - 1);
        plans.push_front((common, prepared.clone()));
    }
}

impl Prepared {
    /// The same plan as if it had never run, over the vnodes that `relations` names.
    pub(super) fn about(&self, about: &About, relations: &Relations) -> DfResult<Self> {
        let fresh = Arc::clone(&self.physical).transform_up(|node| {
            Ok(Transformed::yes(match node.downcast_ref::<VnodeScan>() {
                Some(scan) => Arc::new(scan.about(about, relations)),
                None => node.reset_state()?,
            }))
        });
        Ok(Self { physical: fresh.data()?, ..self.clone() })
    }
}
