//! An LRU cache of physical plans. Planning a small query takes longer than executing it.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use compute::operator::scan::{ScanParameters, VnodeScan};
use compute::source::ScanBounds;
use compute::tree::Tree as _;
use datafusion::common::tree_node::{Transformed, TransformedResult as _};
use datafusion::common::{Result as DfResult, internal_err};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::prelude::SessionConfig;
use model::{Result, TableUid};
use parking_lot::Mutex;
use sql::ast::Query;

use crate::plan::{
    OutputColumn, Parameterized, Plan, Relations, Session, parameterize, parameterize_standard,
    plan_parameterized,
};

const PLANS_MAX: usize = 128;
/// The columns and tags of the tables of all cached plans. A plan over thousands of columns takes megabytes.
const COLUMNS_MAX: usize = 32_768;

/// The operators that a cached plan of standard SQL may have. After `reset_state`, none shares state with another
/// execution, and none has evaluated a function while it was planned.
const REUSABLE_OPERATORS: &str = "AggregateExec BoundedWindowAggExec ByRuns ByTable ChainExec CoalescePartitionsExec \
    ConcatExec EmptyExec FilterExec GlobalLimitExec GuardExec InterleaveExec LatestRows LocalLimitExec OperatorExec \
    PartialSortExec PlaceholderRowExec ProjectionExec RepartitionExec RunSortExec SortExec SortExec(TopK) \
    SortPreservingMergeExec StepsExec SummedBlocks UnionExec VnodeScan WindowAggExec YieldExec";

/// Everything that a plan depends on, with the scan parameters taken out. Rights are not among that: each statement
/// binds the plan to its own sources.
pub(super) struct PlanCacheKey {
    query: Query,
    relations: Relations,
    session: Session,
    /// Whether the plan is only for the user of `session`. That is assumed until the query has been planned.
    reads_user: bool,
    /// See [`Parameterized::ordered`].
    ordered_stables: Vec<TableUid>,
    /// The number of columns and tags in `relations`.
    width: usize,
}

/// What the scans of a cached plan are bound to.
pub(super) enum Parameters {
    /// The same for every scan.
    Common(ScanParameters),
    /// For the scans of each table, by the [uids](VnodeScan::uids) that it has in the plan.
    ByTable(Vec<((TableUid, Option<TableUid>), ScanParameters)>),
}

impl Parameters {
    fn of(&self, scan: &VnodeScan) -> DfResult<&ScanParameters> {
        match self {
            Self::Common(parameters) => Ok(parameters),
            Self::ByTable(tables) => match tables.iter().find(|(uids, _)| *uids == scan.uids()) {
                Some((_, parameters)) => Ok(parameters),
                None => internal_err!("a cached plan scans a table that its query does not name"),
            },
        }
    }
}

impl PlanCacheKey {
    /// Splits a query into key and parameters. `None` if it is too wide to cache, reads a system table, whose rows
    /// are part of the plan, or has a subquery outside FROM, whose result must not outlive one execution.
    /// [`parameterize_standard`] has more exceptions.
    pub(super) fn split(
        query: &Query,
        relations: &Relations,
        session: &Session,
    ) -> Option<(Self, Parameters)> {
        let width = relations.width().filter(|columns| *columns <= COLUMNS_MAX / 4)?;
        let key = |query, relations, ordered_stables| Self {
            query,
            relations,
            session: session.clone(),
            reads_user: true,
            ordered_stables,
            width,
        };
        if let Some(query) = query.standard() {
            let Parameterized { query, relations, ordered, parameters } =
                parameterize_standard(query, relations, session)?;
            let uids = relations.known.iter().map(|(_, relation)| relation.uids());
            let tables = uids.zip(parameters).map(|(uids, parameters)| Some((uids?, parameters)));
            let parameters = Parameters::ByTable(tables.collect::<Option<_>>()?);
            return Some((key(query, relations, ordered), parameters));
        }
        if query.has_subquery_outside_from() {
            return None;
        }
        let (mut query, mut relations) = (query.clone(), relations.without_vnodes());
        let parameters = parameterize(&mut query, &mut relations, session);
        Some((key(query, relations, Vec::new()), Parameters::Common(parameters)))
    }

    /// The plan that the queries with this key share.
    pub(super) fn plan(&mut self) -> Result<Plan> {
        let plan = plan_parameterized(&self.query, &self.relations, &self.session, &self.ordered_stables)?;
        self.reads_user = plan.reads_user;
        Ok(plan)
    }

    /// Whether the plan that is cached under this key serves `other`.
    fn matches(&self, other: &Self) -> bool {
        self.width == other.width
            && self.query == other.query
            && self.ordered_stables == other.ordered_stables
            && self.session.is_plan_compatible(&other.session)
            && (!self.reads_user || self.session.user == other.session.user)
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
    /// Whether [`Self::bind`] is known to work for all of its operators.
    pub(super) fn is_reusable(&self) -> bool {
        let is_known = |name: &str| REUSABLE_OPERATORS.split_whitespace().any(|known| known == name);
        !self.has_standard
            || matches!(self.physical.any_node(&mut |node| Ok(!is_known(node.name()))), Ok(false))
    }

    /// The same plan, whose scans have a stream's `bounds`.
    pub(super) fn within(self, bounds: Option<&Arc<ScanBounds>>) -> DfResult<Self> {
        let Some(bounds) = bounds else { return Ok(self) };
        let bounded = Arc::clone(&self.physical).rewrite_up(&mut |node| {
            Ok(match node.downcast_ref::<VnodeScan>() {
                Some(scan) => Transformed::yes(Arc::new(scan.bounded(bounds)) as Arc<dyn ExecutionPlan>),
                None => Transformed::no(node),
            })
        });
        Ok(Self { physical: bounded.data()?, ..self })
    }

    /// A copy with fresh execution state, whose scans use `parameters` and the vnodes of `relations`.
    pub(super) fn bind(&self, parameters: &Parameters, relations: &Relations) -> DfResult<Self> {
        let fresh = Arc::clone(&self.physical).rewrite_up(&mut |node| {
            Ok(Transformed::yes(match node.downcast_ref::<VnodeScan>() {
                Some(scan) => Arc::new(scan.bind(parameters.of(scan)?, relations)?),
                None => node.reset_state()?,
            }))
        });
        Ok(Self { physical: fresh.data()?, ..self.clone() })
    }
}
