//! Finds the results of INTERVAL windows that only rows lost in a power failure had closed.
//!
//! WINDOW_CLOSE has no results of open windows, so they are deleted, and written again when they close. A pass does that for
//! the other kinds of window, but it reads no open INTERVAL window.

use model::Result;

use super::context::Context;
use super::extent::{source_extent, target_extent};
use super::piece::{Piece, Size, Windows};
use super::ranges::range;
use super::schedule::Schedule;

/// The piece that deletes such results, if the target has any.
pub(super) async fn find(cx: &Context<'_>, schedule: &Schedule) -> Result<Option<Piece>> {
    let Some(min_time) = schedule.min_time() else { return Ok(None) };
    let (plan, max_time) = (cx.plan(), schedule.watermark().max_time());
    // The pass will also close windows by the stored rows that the stream has not read.
    let time_limit = Schedule::time_limit(plan, cx.statement.now_ns);
    let unseen = range(max_time.unwrap_or(i64::MIN).min(time_limit), time_limit);
    let stored = source_extent(cx, None, unseen).await?;
    let newest = max_time.max((stored.rows > 0).then_some(stored.time.last_inclusive));
    let delay_ticks = plan.precision().ticks_from_ns(cx.watermark_ns);
    let first_open = newest.map_or(i64::MIN, |time| plan.first_open(time.saturating_sub(delay_ticks)));

    let open = range(first_open.max(min_time), i64::MAX);
    let results = target_extent(cx, None, open).await?;
    let piece = Piece { tables: None, range: results.time, windows: Windows::Reopened, size: Size::Unknown };
    Ok((results.rows > 0).then_some(piece))
}
