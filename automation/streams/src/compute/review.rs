//! Corrects the watermark from the stored rows: forwards when the clock reaches future rows, and backwards when a future
//! row or a wrong clock has moved it.

use model::Result;
use query::source::TimeRange;

use super::context::Context;
use super::extent::{Extent, source_extent, source_table_at};
use super::ranges::{hull, range};
use super::schedule::Schedule;

/// Moves the watermark to the future rows that the clock has reached, and schedules those that a restart has forgotten.
/// It would also move past unread rows, so the stream must have caught up.
pub(super) async fn future_rows(cx: &Context<'_>, schedule: &mut Schedule) -> Result<()> {
    let Some(first) = schedule.future.saved.waiting_from else { return Ok(()) };
    let (plan, now_ns) = (cx.plan(), cx.statement.now_ns);
    let reached = plan.precision().ticks_from_ns(now_ns).max(schedule.max_time().unwrap_or(i64::MIN));
    let time_limit = Schedule::time_limit(plan, now_ns).max(reached);
    let after = |time: i64, last| time.checked_add(1).map_or(hull([]), |next| range(next.max(first), last));
    let past = stored(cx, range(first, reached)).await?;
    let near = stored(cx, after(reached, time_limit)).await?;
    let far = stored(cx, after(time_limit, i64::MAX)).await?;

    // The stream has not read the records of these rows, or has lost their count, or the named one is gone.
    let is_unnamed = far.rows > 0 && schedule.future.saved.time.is_none();
    if schedule.future.has_unscheduled && (is_unnamed || far.rows as u64 > schedule.future.saved.rows) {
        let table = source_table_at(cx, far.time.last_inclusive).await?;
        let saved = &mut schedule.future.saved;
        saved.rows = saved.rows.max(far.rows as u64);
        (saved.table, saved.time) = (table, Some(far.time.last_inclusive));
    }
    schedule.note_review(plan, past.time, [near.time, far.time], now_ns);
    Ok(())
}

/// Lowers the watermark to the newest stored row that is not in the future. Returns whether there is one. If not, the
/// stream has missed nothing, and it is probably the clock that is behind.
pub(super) async fn lower_watermark(cx: &Context<'_>, schedule: &mut Schedule) -> Result<bool> {
    let time_limit = Schedule::time_limit(cx.plan(), cx.statement.now_ns);
    let Some(since) = schedule.min_time().filter(|_| time_limit < i64::MAX) else { return Ok(false) };
    let sane = stored(cx, range(since, time_limit)).await?;
    if sane.rows > 0 {
        schedule.lower_watermark(sane.time.last_inclusive);
    }
    Ok(sane.rows > 0)
}

async fn stored(cx: &Context<'_>, time: TimeRange) -> Result<Extent> {
    if time.is_empty() {
        return Ok(Extent { rows: 0, time: hull([]) });
    }
    source_extent(cx, None, time).await
}
