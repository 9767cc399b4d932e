//! Version reservation: a version is never assigned twice, even if a power loss destroys unsynced records.
//!
//! Readers see records before they are durable and keep their versions as offsets. The writer therefore reserves versions
//! in the `end` file before it uses them. After an unclean stop, recovery pads the log with no-op records up to the
//! reserved limit. A reader position strictly inside such padding can only stem from records that were lost.

use crate::Version;
use crate::error::Result;
use crate::format::marker::EndMarker;
use crate::format::segment::SegmentHeader;
use crate::shared::Shared;

/// The largest reservation. Its padding takes 4 MiB.
pub(crate) const VERSIONS_MAX: u64 = 1 << 16;
/// The reservation that recovery assumes if the `end` file was lost, or never written.
const VERSIONS_ASSUMED: u64 = 1 << 14;
/// A reservation that is used up sooner than this is followed by a larger one, any other by a smaller one.
const TARGET_LIFETIME_NS: i64 = 10_000_000_000;

/// The writer's copy of the `end` file, and the size of its next reservation.
pub(crate) struct Reservation {
    pub(crate) marker: EndMarker,
    /// Cleared by a failed store, after which the file may hold the old content or the new.
    is_stored: bool,
    /// The limit found at opening: versions below it may have been seen by readers.
    pub(crate) recovered_limit: Version,
    /// See [`Wal::suspend_reservation`](crate::Wal::suspend_reservation).
    pub(crate) is_suspended: bool,
    versions: u64,
    reserved_ns: i64,
}

impl Reservation {
    /// `unclean_end` is the log's end if it reserves versions and its last segment has records, as it has after a crash.
    pub(crate) fn new(mut marker: EndMarker, unclean_end: Option<Version>) -> Self {
        if let Some(end) = unclean_end.filter(|_| marker.limit == Version::ZERO) {
            marker.limit = Version(end.0.saturating_add(VERSIONS_ASSUMED));
        }
        Self {
            recovered_limit: marker.limit,
            marker,
            is_stored: true,
            is_suspended: false,
            versions: 0,
            reserved_ns: i64::MIN,
        }
    }

    pub(crate) fn store(&mut self, shared: &Shared, marker: EndMarker) -> Result<()> {
        self.is_stored = false;
        marker.store(&*shared.disk, &shared.dir)?;
        shared.padding.write().clone_from(&marker.padding);
        self.marker = marker;
        self.is_stored = true;
        Ok(())
    }

    /// Strict, so that the position after the last record is never the end of later padding.
    fn covers(&self, shared: &Shared, records: u64) -> bool {
        self.is_suspended
            || shared.options.reserved_versions == 0
            || shared.next().0.saturating_add(records) < self.marker.limit.0
    }

    /// Busy logs get large reservations, which need few syncs. Quiet logs get small ones, which need little padding.
    fn next_size(&self, shared: &Shared, now_ns: i64) -> u64 {
        let is_busy = now_ns.saturating_sub(self.reserved_ns) < TARGET_LIFETIME_NS;
        let versions = if is_busy { self.versions.saturating_mul(4) } else { self.versions / 2 };
        versions.min(VERSIONS_MAX).max(shared.options.reserved_versions)
    }

    /// Whether the `end` file names the segment `tail` and reserves versions for `records` more.
    pub(crate) fn is_current(&self, shared: &Shared, tail: &SegmentHeader, records: u64) -> bool {
        self.is_stored && self.covers(shared, records) && tail.sequence == self.marker.sequence
    }

    /// Updates the `end` file, if necessary, before `records` are appended to the segment `tail`.
    pub(crate) fn update(
        &mut self,
        shared: &Shared,
        tail: &SegmentHeader,
        records: u64,
        now_ns: i64,
    ) -> Result<()> {
        if self.is_current(shared, tail, records) {
            return Ok(());
        }
        let marker = EndMarker { segment: tail.first, sequence: tail.sequence, ..self.marker.clone() };
        if self.covers(shared, records) {
            return self.store(shared, marker);
        }
        let versions = self.next_size(shared, now_ns);
        let limit = Version(shared.next().0.saturating_add(records).saturating_add(versions));
        self.store(shared, EndMarker { limit, ..marker })?;
        (self.versions, self.reserved_ns) = (versions, now_ns);
        Ok(())
    }
}
