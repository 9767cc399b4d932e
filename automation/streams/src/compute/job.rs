//! One run of the stream's query, and the update of the target from its result.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::ops::Range;
use std::sync::Arc;

use arrow::record_batch::RecordBatch;
use model::Result;
use model::invariant::Invariant as _;
use proto::size::batch_bytes;
use proto::write::TableName;
use query::source::TimeRange;
use query::stream::{FittedPlan, WindowKind};

use super::boundaries::has_boundaries;
use super::children::{Children, child_of};
use super::context::{Budget, Context, names_of};
use super::diff::{ChildRows, Difference, compare, copies, ticks_of};
use super::final_keys::{self, Run};
use super::first_steps;
use super::gather::Gathered;
use super::history::History;
use super::neighbours::Neighbours;
use super::overlaps;
use super::part::Part;
use super::ranges::{hull, range};
use super::scope::{OpenWindows, Scope, Verdict, Window};
use super::write::{delete, upsert};

/// The source rows that a job reads.
#[derive(Debug)]
pub(super) enum Source {
    Nothing,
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
    /// For a former child of `table`, the index of the partition that has the current one.
    current: Option<usize>,
}

/// A source table, or `None` for all. Partitions that are not tables have only that.
pub(super) type Owner = Option<Arc<str>>;

/// How the stored results of a window compare with those of its rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Standing {
    Equal,
    Different,
    /// None is stored.
    Missing,
}

/// What the jobs of a piece have done.
#[derive(Debug, Default)]
pub(super) struct Report {
    pub written_rows: u64,
    /// The earliest result.
    pub first_key: Option<i64>,
    /// The source table and the start of each result that includes rows of that table's history.
    pub early_keys: Vec<(Arc<str>, i64)>,
    /// The source table and the end of each window that was left out because it is open.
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

    /// The job that deletes the results of `parts`, except final ones.
    pub fn without_results(parts: &[Part]) -> Self {
        let mut job = Self::new(Source::Nothing);
        for part in parts {
            job.add(part, part.scope(part.dirty.clone(), i64::MAX));
        }
        job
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
            current: None,
        });
    }

    /// Adds a partition that is not a table, and returns its index.
    pub fn add_child(&mut self, child: Arc<TableName>, scope: Scope) -> usize {
        self.push(Partition { table: None, child, scope, current: None })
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
        open: OpenWindows,
        mut budget: Budget,
        report: &mut Report,
    ) -> Result<()> {
        self.clip_to_storable(cx);
        // One KEEP can hide both the rows and their results.
        let (storable, loss) = (cx.storable(None), cx.expiry.summary());
        let first_change = self.scopes().map(|scope| scope.dirty.first).min().unwrap_or(i64::MAX);
        let is_past_keep = cx.is_change() && first_change < loss.kept_from;
        if first_change < storable.first && (is_past_keep || !loss.hidden.is_empty()) {
            cx.note_hidden();
        }
        cx.note_hidden_results(first_change);
        if self.scopes().all(|scope| scope.keys.ranges().is_empty()) {
            return Ok(());
        }
        let expected = self.read_source(cx, children, history, open, &mut budget, report).await?;
        self.add_formers(children);
        let stored = self.read_target(cx, children, &mut budget).await?;

        let (keys, new_keys) = (ticks_of(stored.columns.first())?, ticks_of(expected.columns.first())?);
        let first_row = self.scopes().map(Scope::first_row).min().unwrap_or(i64::MAX);
        let mut runs = Vec::new();
        let (has_finals, has_steps) =
            (final_keys::may_exist(cx, first_row, [&keys, &new_keys]), cx.plan().reads_previous_row());
        let earlier_loss = if has_finals { None } else { overlaps::earlier_loss(cx, first_row) };
        if has_finals || has_steps || earlier_loss.is_some() {
            runs = self.runs(&stored.children, &keys);
            runs.iter_mut().for_each(|run| run.lost_until = earlier_loss);
        }
        if has_steps {
            self.note_unstored(&mut runs, &expected)?;
        }
        if has_finals {
            Box::pin(final_keys::find(cx, children, open, &mut runs)).await?;
        }
        if has_steps {
            Box::pin(first_steps::report_missing(cx, &mut runs)).await?;
        }
        let difference = self.difference(cx, &expected, &stored, &runs)?;
        if (has_finals || earlier_loss.is_some()) && has_boundaries(cx.plan()) {
            let written = self.keys_by_run(&expected, &difference.writes)?;
            Box::pin(overlaps::report(cx, open, &mut runs, &written)).await?;
        }
        report_finals(cx, &mut runs, &difference.withheld)?;

        let names = Vec::from_iter(self.partitions.iter().map(|partition| Arc::clone(&partition.child)));
        let (mut stale, mut moved) = (Vec::new(), Vec::new());
        // A changed tag also moves results between shared partitions. A pass forgets its cause in a restart.
        let may_move = (cx.causes.has_table_change || cx.is_pass) && !has_composite_key(cx.plan());
        for &(index, time) in &difference.deletes {
            let partition = self.partitions.get(index).invariant("an index of a partition is valid")?;
            let deletes = if may_move || partition.current.is_some() { &mut moved } else { &mut stale };
            deletes.push((partition.child.name.as_str(), time));
        }
        delete(cx, stale).await?;
        report.written_rows += upsert(cx, &names, &expected, difference.writes).await?;
        // Last, because a window may be final before an interrupted move is repeated.
        delete(cx, moved).await
    }

    /// Compares the target with the query's result within the scopes, and changes nothing.
    pub async fn standings(
        mut self,
        cx: &mut Context<'_>,
        children: &Children,
        mut budget: Budget,
    ) -> Result<HashMap<Owner, BTreeMap<i64, Standing>>> {
        self.clip_to_storable(cx);
        let (history, mut report) = (History::default(), Report::default());
        let skipped = (cx.skipped.take(), cx.skipped_results);
        let expected =
            self.read_source(cx, children, &history, OpenWindows::Write, &mut budget, &mut report).await;
        (cx.skipped, cx.skipped_results) = skipped;
        let expected = expected?;
        self.add_formers(children);
        let mut stored = self.read_target(cx, children, &mut budget).await?;
        // A result that has yet to leave a former child is not different for that.
        stored.children.iter_mut().for_each(|index| *index = self.run_of(*index));
        let difference =
            compare(&expected, &stored, has_composite_key(cx.plan()), |_, _| false, |_, _| false)?;

        let owner = |index: usize| self.partitions.get(index).and_then(|of| of.table.clone());
        let mut standings: HashMap<Owner, BTreeMap<i64, Standing>> = HashMap::new();
        for (&index, &key) in stored.children.iter().zip(ticks_of(stored.columns.first())?.iter()) {
            standings.entry(owner(index)).or_default().insert(key, Standing::Equal);
        }
        let keys = ticks_of(expected.columns.first())?;
        let writes = difference
            .writes
            .iter()
            .filter_map(|row| Some((*expected.children.get(*row)?, *keys.get(*row)?)));
        for (index, key) in writes.chain(difference.deletes.iter().map(|(index, time)| (*index, time.first)))
        {
            let standing = standings.entry(owner(index)).or_default().entry(key).or_insert(Standing::Missing);
            if *standing == Standing::Equal {
                *standing = Standing::Different;
            }
        }
        Ok(standings)
    }

    fn clip_to_storable(&mut self, cx: &Context<'_>) {
        for Partition { child, scope, .. } in &mut self.partitions {
            scope.keys.clip(cx.storable(Some(&child.name)));
        }
        if let Some(scope) = &mut self.others {
            scope.keys.clip(cx.storable(None));
        }
    }

    /// Adds the former children of the tables. No result belongs in them, so they lose those that are live.
    fn add_formers(&mut self, children: &Children) {
        let mut formers = Vec::new();
        for (index, Partition { table, scope, .. }) in self.partitions.iter().enumerate() {
            for child in table.iter().flat_map(|table| children.formers(table)) {
                let scope = Scope::new(scope.keys.clone(), scope.dirty, scope.open_from);
                formers.push(Partition {
                    table: table.clone(),
                    child: Arc::clone(child),
                    scope,
                    current: Some(index),
                });
            }
        }
        for former in formers {
            self.push(former);
        }
    }

    /// The index in [`Self::runs`] of a partition. Former children come last, and only if all partitions are tables.
    fn run_of(&self, index: usize) -> usize {
        self.partitions.get(index).and_then(|partition| partition.current).unwrap_or(index)
    }

    /// `owners` and `keys` have the partition and the time of each stored row.
    fn runs(&self, owners: &[usize], keys: &[i64]) -> Vec<Run<'_>> {
        let current = self.partitions.iter().filter(|partition| partition.current.is_none());
        let scopes = current
            .map(|of| (of.table.as_ref(), &of.scope))
            .chain(self.others.iter().map(|scope| (None, scope)));
        let mut runs = Vec::from_iter(scopes.map(|(table, scope)| Run::new(table, scope)));
        for (index, partition) in self.partitions.iter().enumerate() {
            if let Some(run) = runs.get_mut(self.run_of(index)) {
                run.children.push(&partition.child.name);
            }
        }
        for (&index, &key) in owners.iter().zip(keys) {
            if let Some(run) = runs.get_mut(self.run_of(index)) {
                run.stored.push(key);
            }
        }
        runs.iter_mut().for_each(|run| run.stored.sort_unstable());
        runs
    }

    /// Fills in [`Run::unstored`].
    fn note_unstored(&self, runs: &mut [Run<'_>], expected: &ChildRows) -> Result<()> {
        let keys = ticks_of(expected.columns.first())?;
        for (&index, &key) in expected.children.iter().zip(keys.iter()) {
            if let Some(run) = runs.get_mut(self.run_of(index))
                && run.stored.binary_search(&key).is_err()
            {
                run.unstored.push(key);
            }
        }
        runs.iter_mut().for_each(|run| run.unstored.sort_unstable());
        Ok(())
    }

    /// The run and the key of some `rows` of `expected`.
    fn keys_by_run(&self, expected: &ChildRows, rows: &[usize]) -> Result<Vec<(usize, i64)>> {
        let keys = ticks_of(expected.columns.first())?;
        let of = |row: &usize| Some((self.run_of(*expected.children.get(*row)?), *keys.get(*row)?));
        Ok(rows.iter().filter_map(of).collect())
    }

    /// The changes to the target outside the final keys of `runs`.
    fn difference(
        &self,
        cx: &Context<'_>,
        expected: &ChildRows,
        stored: &ChildRows,
        runs: &[Run<'_>],
    ) -> Result<Difference> {
        let has_composite_key = has_composite_key(cx.plan());
        let is_final =
            |index: usize, key: i64| runs.get(self.run_of(index)).is_some_and(|run| run.is_final(key));
        let may_delete =
            |index: usize, time| self.partitions.get(index).is_some_and(|of| of.scope.keys.covers(time));
        let mut difference = compare(expected, stored, has_composite_key, is_final, may_delete)?;
        // An interrupted move has left its results in both children.
        if !runs.is_empty() && self.partitions.iter().any(|partition| partition.current.is_some()) {
            let current = |index: usize, key: i64| {
                self.partitions.get(index).and_then(|of| of.current).filter(|_| is_final(index, key))
            };
            for (index, key) in copies(stored, has_composite_key, current)? {
                difference.deletes.push((index, range(key, key)));
            }
        }
        Ok(difference)
    }

    async fn read_source(
        &mut self,
        cx: &mut Context<'_>,
        children: &Children,
        history: &History,
        open: OpenWindows,
        budget: &mut Budget,
        report: &mut Report,
    ) -> Result<ChildRows> {
        let plan = cx.plan();
        let (query, last_inclusive) = match &self.source {
            Source::Nothing => return Gathered::new(plan).finish(),
            Source::From { starts, last_inclusive } => {
                (plan.query_from(starts, *last_inclusive), *last_inclusive)
            }
            Source::Range(time) => {
                let tables = children.restrict(self.partitions.iter().filter_map(|of| of.table.as_deref()));
                (plan.query(tables.as_deref(), *time), time.last_inclusive)
            }
        };
        let (mut result, mut gathered) = (cx.query(query).await?, Gathered::new(plan));
        while let Some(batch) = result.query.next().await.transpose()? {
            let (keys, row_bytes) = (ticks_of(batch.columns().first())?, row_bytes(&batch));
            for rows in plan.partitions(&batch)? {
                let Some(index) = self.partition_of(cx, &batch, rows.clone())? else { continue };
                let Partition { table, scope, .. } =
                    self.partitions.get_mut(index).invariant("an index of a partition is valid")?;
                let history_end = table.as_deref().map_or(i64::MIN, |table| history.end(table));
                for (row, &key) in
                    rows.clone().zip(keys.get(rows).invariant("a partition lies within its batch")?)
                {
                    if !scope.keys.contains(key) {
                        continue;
                    }
                    if let Some(window) = window_of(plan, &batch, row)? {
                        let verdict = scope.judge(window, open, last_inclusive == i64::MAX);
                        if verdict == Verdict::Wait {
                            report.open_windows.push((table.clone(), window.end));
                        }
                        if verdict != Verdict::Write || window.end < cx.history_before.max(history_end) {
                            continue;
                        }
                        if key < history_end {
                            report.early_keys.extend(table.clone().map(|table| (table, key)));
                        }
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
        cx.small_drop = cx.small_drop.max(result.query.small_drops.latest());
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
        scope.keys.clip(cx.storable(Some(&child.name)));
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
        scope.keys.clip(cx.storable(Some(child)));
        Some(self.add_child(Arc::new(TableName::new(child, None)), scope))
    }
}

/// Reports the last final window of each partition that has missed a change. `withheld` is that of [`Difference`].
fn report_finals(cx: &mut Context<'_>, runs: &mut [Run<'_>], withheld: &[(usize, i64)]) -> Result<()> {
    // After a changed tag, the result is in another partition.
    let shared = runs.iter().filter(|run| run.table.is_none() && !withheld.is_empty());
    let shared: HashSet<i64> = shared.flat_map(|run| &run.stored).copied().collect();
    for &(index, key) in withheld {
        let run = runs.get_mut(index).invariant("an index of a run is valid")?;
        let has_result = run.stored.binary_search(&key).is_ok() || shared.contains(&key);
        if run.followers.get(&key).copied().unwrap_or(cx.is_change() || !has_result) {
            run.ignored_key = run.ignored_key.max(Some(key));
        }
    }
    let mut ignored = Vec::from_iter(runs.iter().filter_map(|run| Some((run.table, run.ignored_key?))));
    // Partitions that are not tables share their changes.
    ignored.sort_unstable();
    ignored.reverse();
    ignored.dedup_by_key(|(table, _)| *table);
    // Each pass finds the same windows.
    ignored.retain(|(_, key)| cx.is_change() || cx.finals.time != Some(*key));
    for (table, key) in ignored {
        let mut steps = runs.iter().flat_map(|run| &run.step_tables);
        let table = table.or_else(|| steps.find(|(of, _)| *of == key).map(|(_, table)| table));
        cx.note_final(table.map(|table| &**table).filter(|table| !table.is_empty()), key);
    }
    Ok(())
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
