//! One run of the stream's query, and the update of the target from its result.

use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;

use arrow::record_batch::RecordBatch;
use model::invariant::Invariant as _;
use model::{Clock as _, Result};
use proto::size::batch_bytes;
use proto::write::TableName;
use query::source::TimeRange;
use query::stream::{FittedPlan, WindowKind};

use super::children::{Children, child_of};
use super::context::{Budget, Context, names_of};
use super::diff::{ChildRows, compare, ticks_of};
use super::gather::Gathered;
use super::history::History;
use super::loss;
use super::neighbours::Neighbours;
use super::open::Open;
use super::part::Part;
use super::ranges::{hull, range};
use super::scope::{Scope, Verdict, Window};
use super::write::{delete, upsert};

/// The source rows that a job reads.
#[derive(Debug)]
pub(super) enum Source {
    Range(TimeRange),
    /// Each table from its own time.
    From {
        starts: Vec<(String, i64)>,
        last_inclusive: i64,
    },
}

#[derive(Debug)]
pub(super) struct Job {
    source: Source,
    partitions: Vec<Partition>,
    /// Indices into `partitions`.
    by_table: HashMap<Arc<str>, usize>,
    by_child: HashMap<String, usize>,
    /// Unless partitions are tables, the scope of each partition that is not listed.
    others: Option<Scope>,
}

#[derive(Debug)]
struct Partition {
    table: Option<Arc<str>>,
    child: Arc<TableName>,
    scope: Scope,
    /// Whether `child` is one that `table` had with other tags.
    is_former: bool,
}

/// What the jobs of a piece have done.
#[derive(Debug, Default)]
pub(super) struct Report {
    pub written_rows: u64,
    /// The earliest result.
    pub first_key: Option<i64>,
    /// The source table and the start of each result that includes rows of that table's history.
    pub early_keys: Vec<(Arc<str>, i64)>,
    /// The source table and the end of each window that was left out because it is open, and that no table waits in.
    pub open_windows: Vec<(Option<Arc<str>>, i64)>,
}

impl Job {
    pub fn new(source: Source) -> Self {
        Self {
            source,
            partitions: Vec::new(),
            by_table: HashMap::new(),
            by_child: HashMap::new(),
            others: None,
        }
    }

    /// The jobs for a projection or INTERVAL, whose windows do not depend on the data.
    pub async fn fixed(
        cx: &Context<'_>,
        neighbours: &mut Neighbours,
        parts: Vec<Part>,
        max_time: Option<i64>,
    ) -> Result<Vec<Self>> {
        let Some(cover) = cx.plan().cover_starts(hull(parts.iter().map(|part| part.dirty.hull()))) else {
            return Ok(Vec::new());
        };
        let groups = if cx.plan().interpolates() {
            Box::pin(neighbours.widen(cx, parts, cover.source, max_time)).await?
        } else {
            vec![(cover.source, parts)]
        };
        let mut jobs = Vec::new();
        for (source, parts) in groups {
            let mut job = Self::new(Source::Range(source));
            for part in &parts {
                job.add(part, part.scope(part.dirty.clone(), i64::MAX));
            }
            jobs.push(job);
        }
        Ok(jobs)
    }

    pub fn is_empty(&self) -> bool {
        self.partitions.is_empty() && self.others.is_none()
    }

    pub fn add(&mut self, part: &Part, scope: Scope) {
        let Some((table, child)) = &part.table else {
            self.others = Some(scope);
            return;
        };
        self.by_table.insert(Arc::clone(table), self.partitions.len());
        self.push(Partition {
            table: Some(Arc::clone(table)),
            child: Arc::clone(child),
            scope,
            is_former: false,
        });
    }

    /// Adds a partition that is not a table, and returns its index.
    pub fn add_child(&mut self, child: Arc<TableName>, scope: Scope) -> usize {
        self.push(Partition { table: None, child, scope, is_former: false })
    }

    fn push(&mut self, partition: Partition) -> usize {
        let index = self.partitions.len();
        self.by_child.insert(partition.child.name.clone(), index);
        self.partitions.push(partition);
        index
    }

    fn scopes(&self) -> impl Iterator<Item = &Scope> {
        self.partitions.iter().map(|partition| &partition.scope).chain(&self.others)
    }

    /// The key up to which the job recomputes all its partitions.
    pub fn last_common_key(&self) -> i64 {
        self.scopes().map(|scope| scope.keys.hull().last_inclusive).min().unwrap_or(i64::MIN)
    }

    /// Makes the target equal to the query's result within the scopes.
    pub async fn run(
        mut self,
        cx: &mut Context<'_>,
        children: &Children,
        history: &History,
        open: &Open<'_>,
        mut budget: Budget,
        report: &mut Report,
    ) -> Result<()> {
        self.partitions.iter_mut().for_each(|of| narrow(cx, &of.child.name, &mut of.scope));
        self.others.iter_mut().for_each(|scope| scope.keys.clip(cx.storable(None)));
        if self.scopes().all(|scope| scope.keys.ranges().is_empty()) {
            return Ok(());
        }
        let first_key = self.scopes().map(|scope| scope.keys.hull().first).min().unwrap_or(i64::MAX);
        let expected = self.read_source(cx, children, history, open, &mut budget, report).await?;
        // A row before the first window could have joined it.
        let first_row = first_key.saturating_sub(cx.plan().window().gap_ticks()).saturating_sub(1);
        if !cx.expiry.is_recent(first_row, cx.engine.clock().now_ns()) {
            let tables = self.others.is_none().then(|| self.by_table.keys().cloned().collect());
            let bounds = Arc::clone(&cx.bounds);
            cx.read_all();
            if Box::pin(loss::after_read(cx, children, tables, first_row)).await? {
                return Err(cx.repeat());
            }
            cx.bounds = bounds;
        }
        self.add_formers(children);
        let stored = self.read_target(cx, children, &mut budget).await?;
        let may_delete =
            |index: usize, time| self.partitions.get(index).is_some_and(|of| of.scope.keys.covers(time));
        let difference = compare(&expected, &stored, has_composite_key(cx.plan()), may_delete)?;

        let names = Vec::from_iter(self.partitions.iter().map(|partition| Arc::clone(&partition.child)));
        let (mut stale, mut moved) = (Vec::new(), Vec::new());
        // A changed tag also moves results between shared partitions. A pass forgets its cause in a restart.
        let may_move = (cx.has_table_change || cx.is_pass) && !has_composite_key(cx.plan());
        for &(index, time) in &difference.deletes {
            let partition = self.partitions.get(index).invariant("an index of a partition is valid")?;
            let deletes = if may_move || partition.is_former { &mut moved } else { &mut stale };
            deletes.push((partition.child.name.as_str(), time));
        }
        delete(cx, stale).await?;
        report.written_rows += upsert(cx, &names, &expected, difference.writes).await?;
        // Last, because a window may be final before an interrupted move is repeated.
        delete(cx, moved).await
    }

    /// Adds the former children of the tables. No result belongs in them, so they lose those that are live.
    fn add_formers(&mut self, children: &Children) {
        let mut formers = Vec::new();
        for Partition { table, scope, .. } in &self.partitions {
            for child in table.iter().flat_map(|table| children.formers(table)) {
                let (table, child, scope) = (table.clone(), Arc::clone(child), scope.clone());
                formers.push(Partition { table, child, scope, is_former: true });
            }
        }
        for former in formers {
            self.push(former);
        }
    }

    async fn read_source(
        &mut self,
        cx: &mut Context<'_>,
        children: &Children,
        history: &History,
        open: &Open<'_>,
        budget: &mut Budget,
        report: &mut Report,
    ) -> Result<ChildRows> {
        let plan = cx.plan();
        let (query, last_inclusive) = match &self.source {
            Source::From { starts, last_inclusive } => {
                (plan.query_from(starts, *last_inclusive), *last_inclusive)
            }
            Source::Range(time) => {
                let tables = children.restrict(self.partitions.iter().filter_map(|of| of.table.as_deref()));
                (plan.query(tables.as_deref(), *time), time.last_inclusive)
            }
        };
        let (mut result, mut gathered) = (cx.read(query).await?, Gathered::new(plan));
        while let Some(batch) = result.query.next().await.transpose()? {
            let (keys, row_bytes) = (ticks_of(batch.columns().first())?, row_bytes(&batch));
            for rows in plan.partitions(&batch)? {
                let Some(index) = self.partition_of(cx, &batch, rows.clone())? else { continue };
                let Partition { table, scope, .. } =
                    self.partitions.get_mut(index).invariant("an index of a partition is valid")?;
                let history_end = table.as_deref().map_or(i64::MIN, |table| history.end(table));
                let held = open.held(plan, &batch, rows.start)?;
                for (row, &key) in
                    rows.clone().zip(keys.get(rows).invariant("a partition lies within its batch")?)
                {
                    if let Some(window) = window_of(plan, &batch, row)? {
                        let verdict = scope.judge(window, open.treatment, held, last_inclusive == i64::MAX);
                        if verdict == Verdict::Wait {
                            report.open_windows.push((table.clone(), window.end));
                        }
                        if verdict == Verdict::Final {
                            cx.note_left_out(table.as_deref(), key);
                        }
                        if verdict != Verdict::Write || window.end < cx.history_before.max(history_end) {
                            continue;
                        }
                        if key < history_end {
                            report.early_keys.extend(table.clone().map(|table| (table, key)));
                        }
                    } else if !scope.keys.contains(key) {
                        continue;
                    } else if held.is_some_and(|held| held.contains(key)) {
                        scope.keys.remove(range(key, key));
                        continue;
                    }
                    budget.charge(key, row_bytes)?;
                    report.first_key = Some(report.first_key.map_or(key, |first| first.min(key)));
                    gathered.select(row, index);
                }
            }
            if let Some((error, results)) = gathered.skip_unstorable(&batch) {
                cx.skip(error, results);
            }
            gathered.take_selected(&batch)?;
        }
        cx.mixture = cx.mixture.max(result.query.findings.mixture());
        gathered.finish()
    }

    /// The index of the partition of adjacent result `rows`, or `None` if the job leaves it alone.
    fn partition_of(
        &mut self,
        cx: &mut Context<'_>,
        batch: &RecordBatch,
        rows: Range<usize>,
    ) -> Result<Option<usize>> {
        let row = rows.start;
        if let Some(table) = cx.plan().source_table(batch, row)? {
            return Ok(self.by_table.get(table.as_str()).copied());
        }
        if let Some(&index) = self.by_child.get(&cx.plan().child_name(batch, row)?) {
            return Ok(Some(index));
        }
        let (child, Some(scope)) = (child_of(cx, batch, row)?, &self.others) else { return Ok(None) };
        let Some(child) = child else {
            let keys = ticks_of(batch.columns().first())?;
            cx.skipped_results += keys
                .get(rows)
                .invariant("a partition lies within its batch")?
                .iter()
                .filter(|key| scope.keys.contains(**key))
                .count();
            return Ok(None);
        };
        let mut scope = scope.clone();
        narrow(cx, &child.name, &mut scope);
        Ok(Some(self.add_child(child, scope)))
    }

    async fn read_target(
        &mut self,
        cx: &Context<'_>,
        children: &Children,
        budget: &mut Budget,
    ) -> Result<ChildRows> {
        let (plan, keys) = (cx.plan(), hull(self.scopes().map(|scope| scope.keys.hull())));
        let mut gathered = Gathered::new(plan);
        if keys.is_empty() {
            return gathered.finish();
        }
        let names = self.partitions.iter().filter(|of| of.table.is_some()).map(|of| of.child.name.as_str());
        let names = children.restrict(names);
        let mut result = cx.query(plan.target_query(names.as_deref(), keys)).await?;
        while let Some(batch) = result.query.next().await.transpose()? {
            let (names, keys) = (names_of(batch.columns().last())?, ticks_of(batch.columns().first())?);
            let (row_bytes, mut current) = (row_bytes(&batch), None);
            for (row, (name, &key)) in names.iter().zip(keys.iter()).enumerate() {
                let name = name.unwrap_or_default();
                let known = current.filter(|(known, _)| *known == name);
                let (_, index) =
                    *current.insert(known.unwrap_or_else(|| (name, self.stored_partition(cx, name))));
                let is_in_scope =
                    |index: &usize| self.partitions.get(*index).is_some_and(|of| of.scope.keys.contains(key));
                if let Some(index) = index.filter(is_in_scope) {
                    budget.charge(key, row_bytes)?;
                    gathered.select(row, index);
                }
            }
            gathered.take_selected(&batch)?;
        }
        gathered.finish()
    }

    /// The index of a target child's partition, or `None` if the job leaves it alone.
    fn stored_partition(&mut self, cx: &Context<'_>, child: &str) -> Option<usize> {
        if let Some(&index) = self.by_child.get(child) {
            return Some(index);
        }
        let mut scope = self.others.as_ref().filter(|_| cx.plan().owns_child(child))?.clone();
        narrow(cx, child, &mut scope);
        Some(self.add_child(Arc::new(TableName::new(child, None)), scope))
    }
}

/// Leaves out the keys that are final in a target child, or past its KEEP.
fn narrow(cx: &Context<'_>, child: &str, scope: &mut Scope) {
    scope.live = cx.horizons.live_in(child, scope.live);
    scope.keys.clip(scope.live.intersect(cx.storable(Some(child))));
}

/// `None` for INTERVAL and projections, whose scope says everything.
fn window_of(plan: &FittedPlan, batch: &RecordBatch, row: usize) -> Result<Option<Window>> {
    let is_full = match plan.window() {
        WindowKind::Rows | WindowKind::Interval => return Ok(None),
        WindowKind::Count { size, .. } => Some(plan.rows_of(batch, row)? >= size),
        WindowKind::Session { .. } | WindowKind::State | WindowKind::Event => None,
    };
    let (start, end) = plan.window_of(batch, row)?;
    Ok(Some(Window { start, end, is_full }))
}

fn has_composite_key(plan: &FittedPlan) -> bool {
    plan.columns().iter().any(|column| column.is_key)
}

fn row_bytes(batch: &RecordBatch) -> usize {
    batch_bytes(batch) / batch.num_rows().max(1)
}
