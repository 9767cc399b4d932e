//! Chooses the clients to close while memory is scarce. Time passes in ticks, so a pause of the server harms no client.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use model::Error;
use model::cold::{ColdCollect as _, ColdSort as _};

pub(super) const TICK: Duration = Duration::from_millis(100);
/// A holder without progress for this long is stalled.
pub(super) const STALL_TICKS: usize = 30;
/// The stall timeout of an upload shrinks as more bytes wait for the budget, down to this.
pub(super) const UPLOAD_STALL_TICKS_MIN: usize = 5;
/// How long subscribers that do make progress may keep memory scarce.
pub(super) const BACKLOG_TICKS_MAX: usize = 100;

/// A client that the budget can close. A [`super::ClientAccount`] is one. It is called only while memory is scarce.
pub trait Holder: Send + Sync {
    /// What it holds now. It is empty after [`Self::evict`].
    fn holding(&self) -> Holding;

    /// Closes the client.
    fn evict(&self, reason: &Error);
}

/// The memory of one [`Holder`].
#[derive(Clone, Copy, Debug, Default)]
pub struct Holding {
    /// All of it, including what others hold too. It is 0 while the client waits for the server: the client is then not
    /// stalled, and no reservation waits for its shared messages.
    pub bytes: usize,
    /// What grows if the client is slower than those who send to it.
    pub backlog_bytes: usize,
    /// Changes whenever the client makes progress.
    pub progress: usize,
    /// Whether the client is sending. A reading client gets more time, because the socket's buffer hides its progress.
    pub is_upload: bool,
}

/// The state of the budget, in bytes.
#[derive(Clone, Copy, Debug)]
pub(super) struct Load {
    pub limit: usize,
    pub used: usize,
    /// The part of `used` that is in messages for subscribers.
    pub shared: usize,
    pub waiting: usize,
}

/// Tracks the holders' progress. A new one is created each time that memory becomes scarce.
#[derive(Debug, Default)]
pub(super) struct Evictor {
    ticks: usize,
    /// For each holder, its progress and the tick that first saw it.
    progress: BTreeMap<u64, (usize, usize)>,
}

impl Evictor {
    /// Returns the id and the bytes of each holder to evict.
    pub fn tick(&mut self, load: Load, holdings: &[(u64, Holding)]) -> Vec<(u64, usize)> {
        let Load { limit, used, shared, waiting } = load;
        self.ticks += 1;
        let progress = holdings.iter().filter(|(_, holding)| holding.bytes > 0).map(|(id, holding)| {
            let known = self.progress.get(id).filter(|(progress, _)| *progress == holding.progress);
            (*id, known.copied().unwrap_or((holding.progress, self.ticks)))
        });
        self.progress = progress.cold_collect();
        if used <= limit && waiting == 0 {
            return Vec::new();
        }

        // Small messages never wait, so backlogs can grow past the budget.
        let backlogs = Vec::from_iter(holdings.iter().map(|(id, holding)| (*id, holding.backlog_bytes)));
        let backlog = shared.min(sum(&backlogs));
        if backlog > limit + limit / 4 || (backlog > limit / 2 && self.ticks > BACKLOG_TICKS_MAX) {
            return largest(backlogs, backlog, backlog - limit / 2);
        }

        let upload_ticks = (limit.saturating_mul(2 * STALL_TICKS) / waiting.max(1))
            .clamp(UPLOAD_STALL_TICKS_MIN, STALL_TICKS);
        let stalled = holdings.iter().filter(|(id, holding)| {
            let ticks_max = if holding.is_upload { upload_ticks } else { STALL_TICKS };
            self.progress.get(id).is_some_and(|(_, since)| self.ticks - since >= ticks_max)
        });
        let stalled = Vec::from_iter(stalled.map(|(id, holding)| (*id, holding.bytes)));
        let bytes = used.min(sum(&stalled));
        if bytes <= limit / 16 {
            // Closing them would not help.
            return Vec::new();
        }
        largest(stalled, bytes, used.saturating_add(waiting).saturating_sub(limit / 4 * 3))
    }
}

/// The largest holders that free `excess`, if all of them together would free `total`. That is less than their sum if they
/// share messages. The estimate is rough, so much smaller holders wait for the next tick.
fn largest(mut holders: Vec<(u64, usize)>, total: usize, excess: usize) -> Vec<(u64, usize)> {
    holders.cold_sort_by_key(|&(id, bytes)| (Reverse(bytes), id));
    let bytes_min = holders.first().map_or(0, |(_, bytes)| bytes.div_ceil(2));
    let mut missing = excess as u128 * sum(&holders) as u128;
    holders.retain(|&(_, bytes)| {
        let is_needed = missing > 0 && bytes >= bytes_min;
        missing = missing.saturating_sub(bytes as u128 * total as u128);
        is_needed
    });
    holders
}

fn sum(holders: &[(u64, usize)]) -> usize {
    holders.iter().map(|(_, bytes)| bytes).sum()
}
