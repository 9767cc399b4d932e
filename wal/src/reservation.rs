//! Version reservation: a version is never assigned twice, even if a power loss destroys unsynced records.
//!
//! Readers see records before they are durable and keep their versions as offsets. The writer therefore reserves versions
//! in the `end` file before it uses them. After an unclean stop, recovery pads the log with no-op records up to the
//! reserved limit. A reader position strictly inside such padding can only stem from records that were lost.

use std::ops::Range;

use bytes::Bytes;

use crate::error::Result;
use crate::format::marker::EndMarker;
use crate::log::Wal;
use crate::shared::Shared;
use crate::writer::Writer;
use crate::{Kind, NewRecord, Version};

/// The largest reservation. Its padding takes 4 MiB.
const VERSIONS_MAX: u64 = 1 << 16;
/// The reservation that recovery assumes if the `end` file was lost, or never written.
const VERSIONS_ASSUMED: u64 = 1 << 14;
/// A reservation that is used up sooner than this is followed by a larger one, any other by a smaller one.
const TARGET_LIFETIME_NS: i64 = 10_000_000_000;
/// Padded ranges that the `end` file remembers. Older ones read as plain no-op records.
const PADDED_RANGES_MAX: usize = 256;

/// The writer's copy of the `end` file, and the size of its next reservation.
pub(crate) struct Reservation {
    marker: EndMarker,
    /// Cleared by a failed store, after which the file may hold the old content or the new.
    is_stored: bool,
    /// The limit found at opening: versions below it may have been seen by readers.
    recovered_limit: Version,
    /// See [`Wal::suspend_reservation`].
    is_suspended: bool,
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

    fn store(&mut self, shared: &Shared, marker: EndMarker) -> Result<()> {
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
}

impl Writer {
    /// Whether the `end` file names the last segment and reserves versions for `records` more.
    pub(crate) fn is_end_marker_current(&self, shared: &Shared, records: u64) -> bool {
        let reservation = &self.reservation;
        reservation.is_stored
            && reservation.covers(shared, records)
            && self
                .tail
                .as_ref()
                .is_some_and(|tail| tail.segment.header.sequence == reservation.marker.sequence)
    }

    /// Updates the `end` file, if necessary, before `records` are appended to the last segment.
    pub(crate) fn update_end_marker(&mut self, shared: &Shared, records: u64, now_ns: i64) -> Result<()> {
        let Some(tail) = self.tail.as_ref().filter(|_| !self.is_end_marker_current(shared, records)) else {
            return Ok(());
        };
        let reservation = &mut self.reservation;
        let (segment, sequence) = (tail.segment.first(), tail.segment.header.sequence);
        let marker = EndMarker { segment, sequence, ..reservation.marker.clone() };
        if reservation.covers(shared, records) {
            return reservation.store(shared, marker);
        }
        let versions = reservation.next_size(shared, now_ns);
        let limit = Version(shared.next().0.saturating_add(records).saturating_add(versions));
        reservation.store(shared, EndMarker { limit, ..marker })?;
        (reservation.versions, reservation.reserved_ns) = (versions, now_ns);
        Ok(())
    }
}

impl Wal {
    /// Stops reserving versions and cancels pending padding. Use it for a replicated log: its records are durable
    /// before consumers see them, and only its leader may extend it.
    pub fn suspend_reservation(&self) {
        let reservation = &mut self.writer.lock().reservation;
        reservation.is_suspended = true;
        reservation.recovered_limit = Version::ZERO;
    }

    /// Reserves versions again from the next append on.
    pub fn resume_reservation(&self) {
        self.writer.lock().reservation.is_suspended = false;
    }

    /// The versions that [`pad`](Self::pad) has yet to fill. Empty after a clean stop.
    #[must_use]
    pub fn unpadded(&self) -> Range<Version> {
        self.shared.next()..self.writer.lock().reservation.recovered_limit
    }

    /// Fills the versions that were reserved before this opening, and are not in the log, with no-op records of `term`.
    /// The owner of a log with [`reserved_versions`](crate::Options::reserved_versions) calls this before it appends.
    ///
    /// # Errors
    /// As [`append`](Self::append). The next call, or the next opening, continues the work.
    pub fn pad(&self, term: u64, now_ns: i64) -> Result<()> {
        let unpadded = self.unpadded();
        if unpadded.is_empty() {
            return Ok(());
        }
        let mut writer = self.writer.lock();
        let mut marker = writer.reservation.marker.clone();
        add_padding(&mut marker.padding, unpadded.clone());
        writer.reservation.store(&self.shared, marker)?;
        let time_ns = writer.last.map_or(now_ns, |last| last.time_ns);
        let noop =
            NewRecord { term, time_ns, kind: Kind::Noop, flags: 0, body: Bytes::new(), schemas: vec![] };
        while self.shared.next() < unpadded.end {
            let count = (unpadded.end.0 - self.shared.next().0).min(VERSIONS_MAX);
            let records: Vec<_> = (0..count).map(|_| noop.clone()).collect();
            self.append_locked(&mut writer, self.shared.next(), &records, now_ns)?;
        }
        writer.sync(&self.shared)
    }

    /// [Pads](Self::pad) the log up to `next`, regardless of the reservation. Use it for a restored log whose original
    /// continued after the backup.
    ///
    /// # Errors
    /// As [`pad`](Self::pad).
    pub fn pad_to(&self, next: Version, term: u64, now_ns: i64) -> Result<()> {
        {
            let reservation = &mut self.writer.lock().reservation;
            (reservation.recovered_limit, reservation.marker.limit) = (next, next);
        }
        self.pad(term, now_ns)
    }

    /// Records that these ascending ranges, which were copied from another log, are padding.
    pub(crate) fn record_padding(&self, ranges: impl Iterator<Item = Range<Version>>) -> Result<()> {
        let reservation = &mut self.writer.lock().reservation;
        let mut marker = reservation.marker.clone();
        ranges.for_each(|range| add_padding(&mut marker.padding, range));
        reservation.store(&self.shared, marker)
    }

    /// Releases the unused part of the reservation at a clean stop, so that the next opening pads nothing.
    ///
    /// # Errors
    /// As [`sync`](Self::sync). The next opening then pads, which is harmless.
    pub fn release_versions(&self) -> Result<()> {
        let mut writer = self.writer.lock();
        writer.sync(&self.shared)?;
        let reservation = &mut writer.reservation;
        let limit = self.shared.next().max(reservation.recovered_limit);
        if limit >= reservation.marker.limit {
            return Ok(());
        }
        let marker = EndMarker { limit, ..reservation.marker.clone() };
        reservation.store(&self.shared, marker)
    }
}

/// Adds `new` and merges it with overlapping ranges, which come from padding that a crash interrupted or a repair
/// truncated.
fn add_padding(padding: &mut Vec<Range<Version>>, mut new: Range<Version>) {
    while let Some(old) = padding.pop_if(|old| old.end > new.start) {
        new.start = new.start.min(old.start);
    }
    padding.push(new);
    padding.drain(..padding.len().saturating_sub(PADDED_RANGES_MAX));
}
