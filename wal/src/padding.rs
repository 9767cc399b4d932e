//! The owner's control of the version [reservation](crate::reservation): padding after an unclean stop, suspending it,
//! and releasing it at a clean stop.

use std::ops::Range;

use bytes::Bytes;
use model::backup::day_of_version;

use crate::error::Result;
use crate::format::marker::EndMarker;
use crate::log::Wal;
use crate::reservation::VERSIONS_MAX;
use crate::{Kind, NewRecord, Version, jump};

/// Padded ranges that the `end` file remembers. Older ones read as plain no-op records.
const PADDED_RANGES_MAX: usize = 256;
/// Longer padding of a restored log is not written out, and ends with a [jump].
const WRITTEN_MAX: u64 = 1 << 20;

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
    /// The first no-op has the body `note`. No part of the padding survives a crash without it.
    ///
    /// # Errors
    /// As [`append`](Self::append). The next call, or the next opening, continues the work.
    pub fn pad(&self, term: u64, mut note: Bytes, now_ns: i64) -> Result<()> {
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
        // Only a restored log has such versions, and release 0.3.0 never opens or replicates one.
        // Raft finds the jump by its day, so other padding is written out.
        if day_of_version(unpadded.end) > unpadded.start && is_long(&unpadded) {
            let first = NewRecord { body: std::mem::take(&mut note), ..noop.clone() };
            let last = jump::over(unpadded.end.0 - unpadded.start.0 - 2, term, time_ns);
            self.append_locked(&mut writer, unpadded.start, &[first, last], now_ns)?;
        }
        while self.shared.next() < unpadded.end {
            let count = (unpadded.end.0 - self.shared.next().0).min(VERSIONS_MAX);
            let records: Vec<_> =
                (0..count).map(|_| NewRecord { body: std::mem::take(&mut note), ..noop.clone() }).collect();
            self.append_locked(&mut writer, self.shared.next(), &records, now_ns)?;
        }
        writer.sync(&self.shared)
    }

    /// [Pads](Self::pad) the log up to `next`, regardless of the reservation. Use it for a restored log whose original
    /// continued after the backup. Long padding into a later [day](day_of_version) takes only two records.
    ///
    /// # Errors
    /// As [`pad`](Self::pad).
    pub fn pad_to(&self, next: Version, term: u64, note: Bytes, now_ns: i64) -> Result<()> {
        {
            let reservation = &mut self.writer.lock().reservation;
            (reservation.recovered_limit, reservation.marker.limit) = (next, next);
        }
        self.pad(term, note, now_ns)
    }

    /// Records that these ascending ranges, which were copied from another log, are padding.
    pub(crate) fn record_padding(&self, ranges: impl Iterator<Item = Range<Version>>) -> Result<()> {
        let reservation = &mut self.writer.lock().reservation;
        let mut marker = reservation.marker.clone();
        ranges.for_each(|range| add_padding(&mut marker.padding, range));
        reservation.store(&self.shared, marker)
    }

    /// Adds the padding of each jump that the `end` file does not list, because that file was lost.
    pub(crate) fn find_jumps(&self) {
        let (log, mut end) = (self.handle(), self.shared.next());
        while let Some(version) = day_of_version(end).prev().filter(|version| *version >= self.shared.first())
        {
            if let Some(known) = log.padding_at(version) {
                end = known.start;
                continue;
            }
            // Damage in an old segment is reported to its readers, and does not prevent the opening.
            let Ok(Some(found)) = self.padding_of_jump(version) else { return };
            end = found.start;
            let padding = &mut self.writer.lock().reservation.marker.padding;
            padding.insert(padding.partition_point(|range| range.start < found.start), found);
            self.shared.padding.write().clone_from(padding);
        }
    }

    /// The padding that ends with the jump over `version`. It begins with the record before that jump.
    fn padding_of_jump(&self, version: Version) -> Result<Option<Range<Version>>> {
        let Some(jump) = self.reader(version).unmapped().next()?.filter(|jump| jump.version > version) else {
            return Ok(None);
        };
        let mut start = jump.segment_first().prev().unwrap_or_default();
        let mut reader = self.reader(jump.segment_first()).unmapped();
        while let Some(record) = reader.next()?.filter(|record| record.version < jump.version) {
            start = record.version;
        }
        Ok(Some(start..jump.version.next()))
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
    while padding.len() > PADDED_RANGES_MAX {
        // The padding of a restore stays longest, because it would count as lag.
        let short = padding.iter().take(PADDED_RANGES_MAX).position(|range| !is_long(range));
        padding.remove(short.unwrap_or(0));
    }
}

fn is_long(range: &Range<Version>) -> bool {
    range.end.0.saturating_sub(range.start.0) > WRITTEN_MAX
}
