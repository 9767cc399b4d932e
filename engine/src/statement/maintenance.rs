//! FLUSH, TRIM, COMPACT and KILL COMPACT.

use std::sync::Arc;

use arrow::array::{Int32Array, StringArray};
use futures::StreamExt as _;
use futures::future::{BoxFuture, join_all};
use futures::stream;
use model::{Clock as _, Code, DataType, DatabaseInfo, Error, Result, VgroupId};
use query::ast::{self, TimeText};
use query::literal::{LiteralContext, Raw};
use query::source::TimeRange;
use routing::{Maintenance, VnodeClient};

use crate::compactions::Run;
use crate::engine::Engine;
use crate::execution::outcome::Outcome;
use crate::session::{Session, StatementContext};

/// How many vgroups one statement flushes, trims or migrates at once. More would take the cores from writes and queries.
pub(super) const MAINTAINED_AT_ONCE: usize = 2;

impl Engine {
    /// Runs `task` on every vgroup of a database. One that fails does not stop the others, and is named in the error.
    pub(super) fn maintain<'a>(
        &'a self,
        session: &'a Session,
        name: &'a str,
        task: Maintenance,
    ) -> BoxFuture<'a, Result<Outcome>> {
        Box::pin(async move {
            match task {
                Maintenance::Flush | Maintenance::Trim => self.require_write(session, name)?,
                // Consumers may lose messages, so this takes the same privilege as shortening WAL_RETENTION_PERIOD.
                Maintenance::TrimWal => self.require_owner(session, name)?,
            }
            let note = match self.hooks.get() {
                Ok(hooks) if task == Maintenance::Trim => hooks.await_horizons(name).await?,
                _ => None,
            };
            let info = Arc::clone(&self.cache.catalog().database(name)?.info);
            // A retired vgroup has no rows to flush, but its WAL expires like any other.
            let vgroups = if task == Maintenance::Flush { info.vgroups.clone() } else { info.log_vgroups() };
            // Few tasks run at once, but the waits for missing leaders must not add up.
            let vnodes = join_all(vgroups.iter().map(|&vgroup| self.vnode_with_leader(vgroup))).await;
            let tasks = vnodes.into_iter().map(|vnode| async move { vnode?.maintain(task).await });
            let results: Vec<_> =
                stream::iter(Vec::from_iter(tasks)).buffered(MAINTAINED_AT_ONCE).collect().await;
            let mut failed = Vec::new();
            for (&vgroup, done) in vgroups.iter().zip(results) {
                let is_forgotten =
                    || self.cache.layout(info.id).is_ok_and(|now| !now.log_vgroups().contains(&vgroup));
                failed.extend(done.err().filter(|_| !is_forgotten()).map(|error| (vgroup, error)));
            }
            require_all_done(failed, vgroups.len()).map(|()| note.map_or(Outcome::Done, Outcome::Noted))
        })
    }

    pub(super) async fn vnode_with_leader(&self, vgroup: VgroupId) -> Result<Arc<dyn VnodeClient>> {
        let vnode = self.vnode(vgroup)?;
        match vnode.log_end().await {
            Err(error) if matches!(error.code(), Code::NotLeader | Code::OutcomeUnknown) => Err(error),
            _ => Ok(vnode),
        }
    }

    /// Starts a compaction in the background and returns its id.
    pub(super) fn compact(
        &self,
        session: &Session,
        cx: &StatementContext,
        compact: &ast::Compact,
    ) -> Result<Outcome> {
        let name = compact.database.as_deref().or(cx.database.as_deref());
        let name = name.ok_or_else(|| Error::of(Code::DatabaseNotSpecified))?;
        self.require_write(session, name)?;
        let catalog = self.cache.catalog();
        let info = &catalog.database(name)?.info;
        let time = time_range(info, cx, compact)?;
        let vgroups = match &compact.vgroups {
            None => info.vgroups.clone(),
            Some(ids) => {
                let known = |id: &u64| info.vgroups.iter().copied().find(|vgroup| u64::from(vgroup.0) == *id);
                let unknown = |id: &u64| {
                    Error::with(Code::InvalidVgroup, format!("vgroup={id} database={name}"))
                        .hint("SHOW VGROUPS lists the vgroups")
                };
                ids.iter().map(|id| known(id).ok_or_else(|| unknown(id))).collect::<Result<_>>()?
            }
        };
        let vnodes =
            vgroups.iter().map(|&vgroup| Ok((vgroup, self.vnode(vgroup)?))).collect::<Result<Vec<_>>>()?;
        let id = self.compactions.begin(name, self.clock.now_ns(), &vgroups)?;
        tokio::spawn(self.compactions.clone().run(id, time, vnodes));
        accepted(id)
    }

    /// Stops a compaction. Files that are already merged are kept.
    pub(super) fn kill_compact(&self, session: &Session, id: u64) -> Result<Outcome> {
        let runs = self.compactions.list();
        let is_shown = |run: &&Run| !run.is_over() && self.require_visible(session, &run.database).is_ok();
        let run = u32::try_from(id).ok().and_then(|id| runs.get(&id)).filter(is_shown);
        let run = run.ok_or_else(|| {
            Error::with(Code::InvalidParameters, format!("compact {id} is not running"))
                .hint("SHOW COMPACTS lists the running compactions")
        })?;
        self.require_write(session, &run.database)?;
        run.parts.iter().for_each(|part| part.progress.stop());
        Ok(Outcome::Done)
    }
}

/// Fails with the first error of those among the `asked` vgroups that have `failed`, and names them all.
pub(super) fn require_all_done(failed: Vec<(VgroupId, Error)>, asked: usize) -> Result<()> {
    let names: Vec<String> = failed.iter().map(|(vgroup, _)| vgroup.to_string()).collect();
    let Some((_, error)) = failed.into_iter().next() else { return Ok(()) };
    let (names, done) = (names.join(","), asked - names.len());
    let text = format!("skipped vgroups={names} (completed: {done}): {}", error.message());
    let hint = error.help().to_owned();
    Err(Error::text(error.code(), text).hint(hint).caused_by(error))
}

fn time_range(info: &DatabaseInfo, cx: &StatementContext, compact: &ast::Compact) -> Result<TimeRange> {
    let literals = LiteralContext::new(info.options.precision, cx.zone, cx.now_ns);
    let ticks = |time: &Option<TimeText>| {
        let Some(TimeText { text, quoted }) = time else { return Ok(None) };
        let raw = if *quoted { Raw::Quoted(text) } else { Raw::Bare(text) };
        literals.ticks(raw).map(Some).map_err(|misfit| misfit.into_error(text, "WITH"))
    };
    let (first, last_inclusive) = (ticks(&compact.start)?, ticks(&compact.end)?);
    let range =
        TimeRange { first: first.unwrap_or(i64::MIN), last_inclusive: last_inclusive.unwrap_or(i64::MAX) };
    if range.is_empty() {
        return Err(Error::with(Code::InvalidParameters, "START WITH is later than END WITH"));
    }
    Ok(range)
}

/// The result of COMPACT, in TDengine's shape.
fn accepted(id: u32) -> Result<Outcome> {
    Outcome::rows([
        ("result", DataType::Varchar(32), Arc::new(StringArray::from(vec!["accepted"]))),
        ("id", DataType::Int, Arc::new(Int32Array::from(vec![i32::try_from(id).unwrap_or(i32::MAX)]))),
        ("reason", DataType::Varchar(64), Arc::new(StringArray::from(vec!["success"]))),
    ])
}
