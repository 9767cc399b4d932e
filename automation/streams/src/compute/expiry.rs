//! Asks the source's vgroups which rows KEEP hides or has deleted.
//!
//! A job asks after it has read the source, so the answer covers all that its query has missed. That does not hold if KEEP
//! was raised or the clock was set back in between, so such a step is repeated.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use futures::future::try_join_all;
use model::stream::{FinalWindows, Stream};
use model::{CLOCK_TOLERANCE_NS, Clock as _, DatabaseInfo, Result, TableKeeps, TableUid, VgroupId};
use query::source::TimeRange;
use query::stream::is_stream_child;
use routing::layout::vgroup_for;
use vnode::{Retention, RetentionRequest, Unrecorded};

use super::children::{Children, NAMES_MAX};
use super::context::Context;
use super::extent::has_results;
use super::finality::Loss;
use super::ranges::{before, hull};
use crate::source_keep::SourceKeep;

/// Rows count as hidden up to this much too early, because a leader's clock may be ahead. The edge then stands still for
/// most of that time, so that successive steps agree on it.
pub(super) const MARGIN_NS: i64 = 60_000_000_000;
/// A slow step widens the margin, so that its repetition can finish within it.
const MARGIN_MAX_NS: i64 = 60 * MARGIN_NS;

/// What a stream knows about the expiry of its source.
#[derive(Clone, Debug)]
pub(super) struct Expiry {
    stream: Arc<Stream>,
    database: Arc<DatabaseInfo>,
    pub keep: SourceKeep,
    clock_jumps: u64,
    /// The start of the step.
    now_ns: i64,
    /// No leader's clock was later during a read.
    hiding_ns: i64,
    /// The last summaries of the vgroups, since `database` or `clock_jumps` changed.
    answers: Option<Arc<[Retention]>>,
    /// The KEEP of the target that its vgroups have confirmed since then.
    target_keep: Option<SourceKeep>,
    /// The bound up to which `unrecorded` has searched since then, among the results that this KEEP shows.
    pub searched: Searched,
    /// It has found that earlier rows are missing.
    pub missing_before: i64,
    pub drops: Drops,
    /// The latest edge at a drop that has left results before it.
    dropped_before: i64,
}

/// The drops of tables that are not in the target yet. KEEP may have hidden rows of those, which the vgroups record
/// only from format 11 on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Drops {
    Settled,
    /// [`check_drops`] is due.
    New,
    /// The edge counts as hidden until they are settled.
    Passing,
    /// The target has results before the edge, so it counts as hidden for ever.
    Lasting,
}

/// A bound of [`Unrecorded`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Searched {
    Nothing,
    Likely,
    Possible,
}

impl Expiry {
    pub fn new(stream: Arc<Stream>, database: Arc<DatabaseInfo>) -> Self {
        let FinalWindows { missing_before, dropped_before, .. } = stream.progress.finals;
        Self {
            keep: SourceKeep::of(&stream, &database.options),
            stream,
            database,
            clock_jumps: 0,
            now_ns: 0,
            hiding_ns: i64::MIN,
            answers: None,
            target_keep: None,
            searched: Searched::Nothing,
            missing_before: missing_before.unwrap_or(i64::MIN),
            drops: Drops::Settled,
            dropped_before: dropped_before.unwrap_or(i64::MIN),
        }
    }

    /// Fills in the bounds that the vgroups cannot tell again.
    pub fn save(&self, finals: &mut FinalWindows) {
        finals.missing_before = (self.missing_before > i64::MIN).then_some(self.missing_before);
        finals.dropped_before = (self.dropped_before > i64::MIN).then_some(self.dropped_before);
    }

    /// Call it before each step.
    pub fn follow(&mut self, database: &Arc<DatabaseInfo>, clock_jumps: u64, now_ns: i64) {
        if !self.is_based_on(database, clock_jumps) {
            let new = Self::new(Arc::clone(&self.stream), Arc::clone(database));
            let (missing_before, drops, dropped_before) =
                (self.missing_before, self.drops, self.dropped_before);
            *self = Self { clock_jumps, missing_before, drops, dropped_before, ..new };
        }
        self.now_ns = now_ns;
        self.pass_time(now_ns);
        // The clock was far ahead at the drop.
        if self.dropped_before > self.database.options.precision.ticks_from_ns(now_ns) {
            self.dropped_before = self.edge(self.keep.usual_minutes);
        }
    }

    fn is_based_on(&self, database: &Arc<DatabaseInfo>, clock_jumps: u64) -> bool {
        Arc::ptr_eq(&self.database, database) && self.clock_jumps == clock_jumps
    }

    fn pass_time(&mut self, now_ns: i64) {
        if self.hiding_ns < now_ns.saturating_add(CLOCK_TOLERANCE_NS) {
            self.renew_margin(now_ns);
        }
    }

    /// Lets the edge stand still for as long as possible.
    pub fn renew_margin(&mut self, now_ns: i64) {
        let margin_ns = now_ns.saturating_sub(self.now_ns).saturating_mul(2).clamp(MARGIN_NS, MARGIN_MAX_NS);
        self.hiding_ns = self.hiding_ns.max(now_ns.saturating_add(margin_ns));
    }

    /// A table with this KEEP hides no row from here on.
    pub fn edge(&self, keep_minutes: u64) -> i64 {
        *self.database.options.accepted_ticks_within(keep_minutes, self.hiding_ns).start()
    }

    /// Notes that all drops are in the target.
    pub fn settle_drops(&mut self) {
        if self.drops == Drops::Lasting {
            self.dropped_before = self.dropped_edge();
        }
        self.drops = Drops::Settled;
    }

    fn dropped_edge(&self) -> i64 {
        let edge = if self.drops == Drops::Settled { i64::MIN } else { self.edge(self.keep.usual_minutes) };
        edge.max(self.dropped_before)
    }

    /// Whether the vgroups can tell the loss of each table.
    pub fn knows_tables(&self) -> bool {
        self.answers().iter().all(|answer| answer.tables.is_some())
    }

    /// Whether no KEEP at all can have cost a row from `time` on, by `now_ns`. The vgroups need not be asked then.
    pub fn is_recent(&mut self, time: i64, now_ns: i64) -> bool {
        self.pass_time(now_ns);
        self.answers.is_some() && time >= self.edge(TableKeeps::MINUTES_MIN) && !self.summary().reaches(time)
    }

    fn answers(&self) -> &[Retention] {
        self.answers.as_deref().unwrap_or_default()
    }

    /// The loss of all tables, by the last answers.
    pub fn summary(&self) -> Loss {
        let of = |all: &Retention| self.loss(all, all.keep_minutes, all.may_hide_rows, all.deleted);
        let dropped = Loss { hidden: before(self.dropped_edge()), ..Loss::NONE };
        self.answers().iter().map(of).fold(dropped, Loss::union)
    }

    /// Whether rows are known to be missing, apart from the edge of [`Drops::Passing`].
    pub fn has_lasting_loss(&self) -> bool {
        Self { drops: Drops::Settled, ..self.clone() }.summary().recorded_end().is_some()
    }

    /// The latest bounds of all vgroups.
    pub fn unrecorded(&self) -> Option<Unrecorded> {
        self.answers().iter().filter_map(|answer| answer.unrecorded).reduce(|left, right| Unrecorded {
            before: left.before.max(right.before),
            likely_before: left.likely_before.max(right.likely_before),
        })
    }

    fn loss(
        &self,
        vgroup: &Retention,
        keep_minutes: u64,
        may_hide: bool,
        deleted: Option<TimeRange>,
    ) -> Loss {
        let edge = self.edge(keep_minutes);
        let likely_before = vgroup.unrecorded.map_or(i64::MIN, |bounds| bounds.likely_before);
        let kept = self.database.options.accepted_ticks_within(self.keep.longest_minutes, self.now_ns);
        Loss {
            kept_from: *kept.start(),
            hidden: before(if may_hide { edge } else { i64::MIN }),
            deleted: hull(deleted),
            unrecorded: before(likely_before.min(edge).max(self.missing_before)),
        }
    }
}

/// Makes sure that there are answers, and that the vgroups know today's KEEP before the source and the target are read.
pub(super) async fn prepare(cx: &mut Context<'_>) -> Result<()> {
    if cx.expiry.answers.is_none() {
        summary(cx).await?;
    }
    if cx.expiry.target_keep != Some(cx.target_keep) {
        follow_target(cx).await?;
    }
    Ok(())
}

/// Stored results are evidence of final windows, so a vgroup must not hide those that the step may write.
async fn follow_target(cx: &mut Context<'_>) -> Result<()> {
    let (database, request) =
        (Arc::clone(&cx.target_database), RetentionRequest::summary(cx.target_uid, None));
    let requests = Vec::from_iter(database.vgroups.iter().map(|vgroup| (*vgroup, request.clone())));
    let answers = ask(cx, database, requests).await?;
    if has_other_keep(&answers, &cx.target_database, cx.target_uid, cx.target_keep) {
        return Err(cx.repeat());
    }
    (cx.expiry.target_keep, cx.expiry.searched) = (Some(cx.target_keep), Searched::Nothing);
    Ok(())
}

/// Whether a vgroup does not apply the KEEP that `database` has for the tables of `relation`.
fn has_other_keep(
    answers: &[Retention],
    database: &DatabaseInfo,
    relation: TableUid,
    keep: SourceKeep,
) -> bool {
    let digest = Retention::digest_of(&database.options, relation);
    answers.iter().any(|answer| {
        answer.keep_minutes < keep.shortest_minutes || answer.keep_digest.is_some_and(|known| known != digest)
    })
}

/// Finds out whether new drops leave results that a longer KEEP must not delete.
pub(super) async fn check_drops(cx: &mut Context<'_>) -> Result<()> {
    if cx.expiry.drops == Drops::New {
        let edge = cx.expiry.dropped_edge();
        if has_results(cx, before(edge)).await? {
            (cx.expiry.drops, cx.expiry.dropped_before) = (Drops::Lasting, edge);
        } else {
            cx.expiry.drops = Drops::Passing;
        }
    }
    Ok(())
}

/// The loss of all tables.
pub(super) async fn summary(cx: &mut Context<'_>) -> Result<Loss> {
    let Expiry { stream, database, .. } = &cx.expiry;
    let vgroups = if cx.plan().has_child_tables() {
        database.vgroups.to_vec()
    } else {
        vec![vgroup_for(database, &stream.source_table)?]
    };
    let request = RetentionRequest::summary(stream.source_relation(), stream.source_child());
    let requests = Vec::from_iter(vgroups.into_iter().map(|vgroup| (vgroup, request.clone())));
    let database = Arc::clone(database);
    let answers = ask(cx, database, requests).await?;
    if has_other_keep(&answers, &cx.expiry.database, cx.expiry.stream.source_relation(), cx.expiry.keep) {
        return Err(cx.repeat());
    }
    cx.expiry.answers = Some(answers.into());
    Ok(cx.expiry.summary())
}

/// The loss of some child tables. The summary applies to those that are left out.
pub(super) async fn of_tables(cx: &mut Context<'_>, tables: &[&str]) -> Result<HashMap<String, Loss>> {
    let (database, relation) = (Arc::clone(&cx.expiry.database), cx.expiry.stream.source_relation());
    let mut losses = HashMap::new();
    for tables in tables.chunks(NAMES_MAX) {
        let mut requests: BTreeMap<VgroupId, RetentionRequest> = BTreeMap::new();
        for table in tables {
            let request = requests.entry(vgroup_for(&database, table)?);
            request
                .or_insert_with(|| RetentionRequest::summary(relation, None))
                .names
                .push((*table).to_owned());
        }
        let answers = ask(cx, Arc::clone(&database), Vec::from_iter(requests)).await?;
        for answer in &answers {
            for table in answer.tables.iter().flatten() {
                let keep = SourceKeep::new(&database.options, Some(relation), &table.name, table.uid);
                if table.keep_minutes < keep.usual_minutes {
                    return Err(cx.repeat());
                }
                let loss = cx.expiry.loss(answer, table.keep_minutes, table.may_hide_rows, table.deleted);
                losses.insert(table.name.clone(), loss);
            }
        }
    }
    Ok(losses)
}

/// As [`of_tables`], for the results of partitions that are tables.
pub(super) async fn of_partitions(
    cx: &mut Context<'_>,
    children: &Children,
    tables: &[&str],
) -> Result<HashMap<String, Loss>> {
    // Any table may have results in such a child, so the same windows must be final for all.
    if !children.untraced().is_empty() {
        return Ok(HashMap::new());
    }
    // So must they for the tables that another stream has written, because it moves rows between them.
    let source = &cx.expiry.stream.source_table;
    let tables = Vec::from_iter(tables.iter().copied().filter(|table| !is_stream_child(source, table)));
    let mut losses = of_tables(cx, &tables).await?;
    let summary = cx.expiry.summary();
    losses.retain(|_, loss| *loss != summary);
    if losses.is_empty() {
        return Ok(losses);
    }
    // A child that is older than its table has the results of a dropped table of that name, whose loss only the summary has.
    let (mut sources, mut targets) = (Vec::new(), Vec::new());
    for table in tables.iter().copied().filter(|table| losses.contains_key(*table)) {
        for child in children.family(table) {
            sources.push((cx.expiry.database.id, table));
            targets.push((cx.target_database.id, child));
        }
    }
    let found = cx.engine.lookup_tables(&sources).await?;
    let found = found.into_iter().zip(cx.engine.lookup_tables(&targets).await?);
    for ((_, name), (table, child)) in sources.iter().zip(found) {
        if child.is_some_and(|child| table.is_none_or(|table| child.create_time_ns < table.create_time_ns))
            && let Some(loss) = losses.get_mut(*name)
        {
            *loss = loss.union(summary);
        }
    }
    Ok(losses)
}

/// Repeats the step if the source's database has changed or the clock has jumped since it began.
pub(super) fn confirm(cx: &mut Context<'_>) -> Result<()> {
    let (catalog, clock) = (cx.engine.cache().catalog(), cx.engine.clock());
    if !cx
        .expiry
        .is_based_on(&catalog.database(&cx.expiry.stream.source_database)?.info, clock.status().jumps)
    {
        return Err(cx.repeat());
    }
    cx.expiry.pass_time(clock.now_ns());
    Ok(())
}

async fn ask(
    cx: &mut Context<'_>,
    database: Arc<DatabaseInfo>,
    requests: Vec<(VgroupId, RetentionRequest)>,
) -> Result<Vec<Retention>> {
    let engine = cx.engine;
    let asked = requests
        .into_iter()
        .map(|(vgroup, request)| async move { engine.vnode(vgroup)?.retention(request).await });
    match try_join_all(Vec::from_iter(asked)).await {
        Ok(answers) => confirm(cx).map(|()| answers),
        Err(error) => {
            engine.await_new_layout(&database, error).await?;
            Err(cx.repeat())
        }
    }
}
