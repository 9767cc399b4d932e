//! A resumable pass over the stored rows, for FILL_HISTORY and after changes were lost.
//!
//! It proceeds by table name if partitions are tables, and by time within a large table or otherwise.

use std::collections::VecDeque;
use std::sync::Arc;

use model::Result;
use model::stream::{Backfill, Trigger};
use query::stream::Partitioning;

use super::context::Context;
use super::extent::source_extent;
use super::job::Report;
use super::orphans;
use super::piece::{Piece, Size, Windows};
use super::ranges::range;
use super::schedule::Schedule;
use super::worker::Worker;

#[derive(Debug)]
pub(super) struct Pass {
    position: Backfill,
    /// The remaining work in order. `None` before the first step.
    pieces: Option<VecDeque<Piece>>,
    /// The start of a further pass, for changes that this one may have gone past.
    next: Option<Backfill>,
}

impl Pass {
    pub fn at(position: Backfill) -> Self {
        Self { position, pieces: None, next: None }
    }

    /// A pass over the times from `since`. A `running` one finishes first, so that frequent requests cannot keep it from
    /// reaching its end.
    pub fn after(running: Option<Self>, since: Option<i64>) -> Self {
        let since = running.as_ref().map_or(since, |pass| since.min(pass.position().since));
        let start = Backfill { since, ..Backfill::default() };
        match running {
            Some(pass) if pass.pieces.is_some() => Self { next: Some(start), ..pass },
            _ => Self::at(start),
        }
    }

    /// Where to continue after a restart. A further pass includes the rest of this one.
    pub fn position(&self) -> &Backfill {
        self.next.as_ref().unwrap_or(&self.position)
    }

    pub fn is_finished(&self) -> bool {
        self.pieces.as_ref().is_some_and(VecDeque::is_empty)
    }

    pub async fn step(&mut self, cx: &mut Context<'_>, worker: &mut Worker) -> Result<Report> {
        let Some(pieces) = &mut self.pieces else {
            self.pieces = Some(self.begin(cx, worker).await?);
            return Ok(Report::default());
        };
        let report = worker.advance(cx, pieces).await?;
        if let Some(next) = pieces.front() {
            self.position.next_time = Some(next.range.first);
            self.position.next_table =
                next.tables.iter().flatten().next().map(|(table, _)| table.to_string());
        } else if let Some(start) = self.next.take() {
            *self = Self::at(start);
        }
        Ok(report)
    }

    async fn begin(&self, cx: &mut Context<'_>, worker: &mut Worker) -> Result<VecDeque<Piece>> {
        let Backfill { since, next_time, next_table } = &self.position;
        let whole = range(since.unwrap_or(i64::MIN), i64::MAX);
        let rest = range(next_time.unwrap_or(whole.first), i64::MAX);
        let time_limit = Schedule::time_limit(cx.plan(), cx.statement.now_ns);
        let unseen = range(worker.schedule.max_time().unwrap_or(i64::MIN).min(time_limit), time_limit);
        let stored = source_extent(cx, None, unseen).await?;
        let newest = (stored.rows > 0).then_some(stored.time.last_inclusive);
        if let Some(newest) = newest.or(worker.schedule.max_time()) {
            worker.schedule.begin_pass(cx.plan(), newest, whole);
        }
        worker.schedule.future.note_stored_after(time_limit);
        let windows =
            if worker.schedule.trigger() == Trigger::WindowClose { Windows::Closed } else { Windows::All };
        if cx.plan().partitioning() != Partitioning::PerTable {
            return Ok([Piece { tables: None, range: rest, windows, size: Size::Unknown }].into());
        }
        orphans::empty(cx, &mut worker.children).await?;
        let later = worker.children.tables().filter(|table| Some(&***table) > next_table.as_deref());
        let later = Vec::from_iter(later.map(|table| (Arc::clone(table), whole)));
        let begun = Vec::from_iter(next_table.iter().map(|table| (table.as_str().into(), rest)));
        let lists = [begun, later].into_iter().filter(|tables| !tables.is_empty());
        Ok(lists.map(|tables| Piece::of_tables(tables, windows, Size::Unknown)).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_running_pass_continues_and_the_next_one_is_saved() {
        let piece = Piece { tables: None, range: range(50, 99), windows: Windows::All, size: Size::Unknown };
        let position = Backfill { since: Some(5), next_time: Some(50), next_table: None };
        let running = Pass { position, pieces: Some([piece.clone()].into()), next: None };
        let pass = Pass::after(Some(Pass::after(Some(running), Some(3))), Some(7));
        assert_eq!(pass.pieces, Some([piece].into()));
        assert_eq!(*pass.position(), Backfill { since: Some(3), ..Backfill::default() });
    }
}
