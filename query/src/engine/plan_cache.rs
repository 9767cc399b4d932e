//! An LRU cache of physical plans. Planning a small query takes longer than executing it.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use compute::operator::scan::{ScanParameters, VnodeScan};
use compute::tree::Tree as _;
use datafusion::common::Result as DfResult;
use datafusion::common::tree_node::{Transformed, TransformedResult as _};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::prelude::SessionConfig;
use parking_lot::Mutex;
use sql::ast::Query;

use crate::plan::{OutputColumn, Relations, Session, parameterize};

const PLANS_MAX: usize = 64;
/// The columns and tags of the tables of all cached plans. A plan over thousands of columns takes megabytes.
const COLUMNS_MAX: usize = 32_768;

/// Everything that a plan depends on, with the scan parameters taken out.
pub(super) struct PlanCacheKey {
    pub(super) query: Query,
    pub(super) relations: Relations,
    session: Session,
    /// The number of columns and tags in `relations`.
    width: usize,
}

impl PlanCacheKey {
    /// Splits a query into key and parameters. `None` if it is too wide to cache, reads a system table, whose rows
    /// are part of the plan, or has a subquery outside FROM, whose result must not outlive one execution. Plans of
    /// standard SQL hold the statement's time and the state of recursive queries, and are never cached.
    pub(super) fn split(
        query: &Query,
        relations: &Relations,
        session: &Session,
    ) -> Option<(Self, ScanParameters)> {
        let width = relations.width().filter(|columns| *columns <= COLUMNS_MAX / 4)?;
        if query.standard().is_some() || query.has_subquery_outside_from() {
            return None;
        }
        let (mut query, mut relations) = (query.clone(), relations.without_vnodes());
        let parameters = parameterize(&mut query, &mut relations, session);
        Some((Self { query, relations, session: session.clone(), width }, parameters))
    }

    fn matches(&self, other: &Self) -> bool {
        self.query == other.query
            && self.session.is_plan_compatible(&other.session)
            && self.relations.is_plan_compatible(&other.relations)
    }
}

#[derive(Default)]
pub(super) struct PlanCache {
    /// Most recently used first.
    entries: Mutex<VecDeque<(PlanCacheKey, Prepared)>>,
    hits: AtomicU64,
}

impl PlanCache {
    /// The cached plan for `key`. Call [`Prepared::bind`] before executing it.
    pub(super) fn get(&self, key: &PlanCacheKey) -> Option<Prepared> {
        let mut entries = self.entries.lock();
        let index = entries.iter().position(|(cached, _)| cached.matches(key))?;
        let entry = entries.remove(index)?;
        let prepared = entry.1.clone();
        entries.push_front(entry);
        self.hits.fetch_add(1, Ordering::Relaxed);
        Some(prepared)
    }

    pub(super) fn hits(&self) -> u64 {
        self.hits.load(Ordering::Relaxed)
    }

    pub(super) fn insert(&self, key: PlanCacheKey, prepared: &Prepared) {
        let mut entries = self.entries.lock();
        // A concurrent query may have inserted the same key.
        entries.retain(|(cached, _)| !cached.matches(&key));
        let mut width = key.width;
        let fits = |(cached, _): &&(PlanCacheKey, Prepared)| {
            width += cached.width;
            width <= COLUMNS_MAX
        };
        let kept = entries.iter().take(PLANS_MAX - 1).take_while(fits).count();
        entries.truncate(kept);
        entries.push_front((key, prepared.clone()));
    }
}

/// An optimized physical plan.
#[derive(Clone)]
pub(super) struct Prepared {
    pub(super) physical: Arc<dyn ExecutionPlan>,
    pub(super) columns: Vec<OutputColumn>,
    /// Whether a part of it is in standard SQL.
    pub(super) has_standard: bool,
    pub(super) config: Arc<SessionConfig>,
}

impl Prepared {
    /// A copy with fresh execution state, whose scans use `parameters` and the vnodes of `relations`.
    pub(super) fn bind(&self, parameters: &ScanParameters, relations: &Relations) -> DfResult<Self> {
        let fresh = Arc::clone(&self.physical).rewrite_up(&mut |node| {
            Ok(Transformed::yes(match node.downcast_ref::<VnodeScan>() {
                Some(scan) => Arc::new(scan.bind(parameters, relations)),
                None => node.reset_state()?,
            }))
        });
        Ok(Self { physical: fresh.data()?, ..self.clone() })
    }
}
