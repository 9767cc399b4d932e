//! Limits how far a scan reads ahead in remote files.

use std::collections::VecDeque;
use std::sync::Arc;

use super::merge_groups::MergeGroup;
use super::plan::ScanPlan;
use crate::cold::ColdTier;

/// A scan opens at most this many readers ahead of the current one.
pub(super) const OPENED_MAX: usize = 32;
/// What a scan may have requested and not read. At 20 ms a request, the maximum allows 1.6 GB/s.
const WINDOW_BYTES_MIN: u64 = 8 << 20;
const WINDOW_BYTES_MAX: u64 = 32 << 20;
/// Between those, it is 1/n of the block cache, so that concurrent scans do not evict each other's blocks unread.
const CACHE_DIVISOR: u64 = 8;
/// A scan with a limit may end at any step. Its window starts empty, and grows by this much with each.
const WINDOW_GROWTH_BYTES: u64 = 1 << 20;

/// The state of a scan that has remote files.
#[derive(Debug)]
pub(super) struct RemoteReads {
    tier: Arc<ColdTier>,
    window: u64,
    window_max: u64,
}

impl RemoteReads {
    /// `None` if all files are local, or if there is no tier. Reads of remote files then fail without waiting.
    pub(super) fn of(groups: &VecDeque<MergeGroup>, plan: &ScanPlan) -> Option<Self> {
        let tier = groups.iter().flat_map(|group| &group.files).find(|file| file.is_remote())?.tier()?;
        let window_max =
            (tier.options().cache_bytes / CACHE_DIVISOR).clamp(WINDOW_BYTES_MIN, WINDOW_BYTES_MAX);
        let window = if plan.limit.is_some() { 0 } else { window_max };
        Some(Self { tier: Arc::clone(tier), window, window_max })
    }

    pub(super) const fn tier(&self) -> &Arc<ColdTier> {
        &self.tier
    }

    /// The window for this step.
    pub(super) fn next_window(&mut self) -> u64 {
        let grown = (self.window + WINDOW_GROWTH_BYTES).min(self.window_max);
        std::mem::replace(&mut self.window, grown)
    }

    /// For a scan that bypasses the block cache. Its blocks wait in memory.
    pub(super) fn use_smallest_window(&mut self) {
        (self.window, self.window_max) = (WINDOW_BYTES_MIN, WINDOW_BYTES_MIN);
    }
}
