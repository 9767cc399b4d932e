//! Finds a row in the WAL by binary search over versions.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use model::{Code, Error, Result, Version};
use parking_lot::Mutex;
use wal::{Kind, Reader, Record, WalReader};

use super::{RowBounds, RowPosition, RowSearch};
use crate::blocking::blocking;
use crate::record::DataHeader;
use crate::replica::Replica;
use crate::subscribe::read_tracker::ReadTracker;
use crate::subscribe::since::find_since;
use crate::subscribe::wal_error::of_wal;

/// How many records a vnode remembers.
const RECENT_MAX: usize = 256;

/// The rows of one Data record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Span {
    pub(super) version: Version,
    pub(super) first: u64,
    pub(super) next: u64,
    pub(super) received_ns: i64,
}

impl Span {
    /// A record from before the numbering precedes all others, so it gets the empty range at 0.
    pub(super) fn of(record: &Record, header: &DataHeader) -> Self {
        let (first, rows) = header.first_row.map_or((0, 0), |first| (first, header.rows()));
        Self { version: record.version, first, next: first.saturating_add(rows), received_ns: record.time_ns }
    }
}

/// What searches and readers have learned about applied records. These never change, not even with the leader.
#[derive(Debug, Default)]
pub(crate) struct RowIndex {
    /// The version and number of the first row, or of the end if there was none.
    first: Mutex<Option<(Version, u64)>>,
    recent: Mutex<VecDeque<Span>>,
}

impl RowIndex {
    /// Where the rows begin in a WAL that starts at `retained`, if that is known.
    pub(super) fn first(&self, retained: Version) -> Option<(Version, u64)> {
        self.first.lock().filter(|(version, _)| *version >= retained)
    }

    pub(super) fn remember(&self, span: Span) {
        let mut recent = self.recent.lock();
        if recent.back() != Some(&span) {
            if recent.len() >= RECENT_MAX {
                recent.pop_front();
            }
            recent.push_back(span);
        }
    }

    /// Narrows the search for the first record that ends after `number`. It is in the returned range, or else it is the
    /// returned record.
    fn narrow(&self, number: u64, mut range: Range<Version>) -> (Range<Version>, Option<Span>) {
        let mut found = None;
        for span in self.recent.lock().iter() {
            match range.contains(&span.version) {
                true if span.next > number => (range.end, found) = (span.version, Some(*span)),
                true => range.start = span.version.next(),
                false => {}
            }
        }
        (range, found)
    }
}

/// Finds a row among the applied records, on a blocking thread.
pub(crate) async fn find_row(
    replica: &Arc<Replica>,
    tracker: &Arc<ReadTracker>,
    search: RowSearch,
) -> Result<RowPosition> {
    let (replica, tracker) = (Arc::clone(replica), Arc::clone(tracker));
    blocking(move || {
        let wal = replica.group.log();
        loop {
            let retained = wal.first_version();
            let reader = wal.reader(retained);
            match (Search { replica: &replica, tracker: &tracker, wal: &wal, reader }).run(search, retained) {
                // Retention deleted a segment during the search.
                Err(_) if wal.first_version() > retained => {}
                found => return found,
            }
        }
    })
    .await
}

struct Search<'a> {
    replica: &'a Replica,
    tracker: &'a ReadTracker,
    wal: &'a WalReader,
    reader: Reader,
}

impl Search<'_> {
    fn run(&mut self, search: RowSearch, retained: Version) -> Result<RowPosition> {
        let replica = self.replica;
        let (next, numbered_from, data_end, end) = {
            let state = replica.state.read();
            (state.rows.next(), state.rows.numbered_from(), state.rows.data_end(), state.applied().next())
        };
        let (start, first) = match self.tracker.rows.first(retained) {
            Some(first) => first,
            None => {
                let found = self.ending_after(0, retained.max(numbered_from)..data_end)?;
                let first = found.map_or((end, next), |span| (span.version, span.first));
                *self.tracker.rows.first.lock() = Some(first);
                first
            }
        };
        let bounds = RowBounds { first: first.min(next), next };
        let has_lost = |from: u64| from < first && from < replica.state.read().rows.skip_back(first);
        let (found, from, is_trimmed) = match search {
            RowSearch::Number(number) if number > next => return Err(out_of_range(replica, number, bounds)),
            RowSearch::Number(number) if number < next => {
                (self.ending_after(number, start..data_end)?, number, has_lost(number))
            }
            RowSearch::Number(_) | RowSearch::Next => (None, next, false),
            RowSearch::First => (self.ending_after(0, start..data_end)?, 0, false),
            RowSearch::Version(version) => {
                (self.first_in(version.max(start)..data_end)?, 0, version < retained && has_lost(0))
            }
            RowSearch::Time(time_ns) => {
                let since = find_since(replica, time_ns)?;
                (self.first_in(since.version.max(start)..data_end)?, 0, since.is_trimmed && has_lost(0))
            }
        };
        let (number, version) = found.map_or((next, end), |span| (span.first.max(from), span.version));
        let received_ns = found.map(|span| span.received_ns);
        Ok(RowPosition { number, version, received_ns, is_trimmed, bounds })
    }

    /// The first record in `range` that holds `number` or a higher one.
    fn ending_after(&mut self, number: u64, range: Range<Version>) -> Result<Option<Span>> {
        let (mut range, mut found) = self.tracker.rows.narrow(number, range);
        // The answer is often the first record of the range.
        let mut probe = range.start;
        while !range.is_empty() && found.is_none_or(|span| span.first > number) {
            match self.next_span(probe..range.end)? {
                Some(span) if span.next <= number => range.start = span.version.next(),
                later => (range.end, found) = (probe, later.or(found)),
            }
            probe = Version(range.start.0.midpoint(range.end.0));
        }
        if let Some(span) = found {
            self.tracker.rows.remember(span);
        }
        Ok(found)
    }

    /// As [`Self::next_span`], with the cache.
    fn first_in(&mut self, range: Range<Version>) -> Result<Option<Span>> {
        let known = self.tracker.rows.recent.lock().iter().find(|span| span.version == range.start).copied();
        if known.is_some() && !range.is_empty() {
            return Ok(known);
        }
        Ok(self.next_span(range)?.inspect(|span| self.tracker.rows.remember(*span)))
    }

    /// The first Data record in `range` that has rows.
    fn next_span(&mut self, range: Range<Version>) -> Result<Option<Span>> {
        let mut at = range.start;
        while at < range.end {
            let record = read_record(self.wal, &mut self.reader, self.tracker, at)?;
            if record.kind == Kind::Data {
                let header = DataHeader::decode(&record.body)?;
                if header.rows() > 0 {
                    return Ok(Some(Span::of(&record, &header)));
                }
            }
            at = version_after(self.wal, &record);
        }
        Ok(None)
    }
}

/// Reads an applied record. Corruption is reported to the tracker, so that a replicated vgroup repairs itself.
pub(super) fn read_record(
    wal: &WalReader,
    reader: &mut Reader,
    tracker: &ReadTracker,
    version: Version,
) -> Result<Record> {
    reader.seek(version);
    let record = reader.next().map_err(|e| {
        let is_damage = e.is_damage();
        let mut error = of_wal(e);
        if is_damage {
            error = error.hint(
                "a replicated vgroup repairs itself; otherwise stop the server, then restore the file from a \
                 backup or run `tidemark wal repair`",
            );
            tracker.damaged(version, wal.first_version(), &error);
        }
        error
    })?;
    record.ok_or_else(|| Error::internal(format_args!("the WAL lacks an applied record: version={version}")))
}

/// The next version that may have rows. Crosses padding in one step.
pub(super) fn version_after(wal: &WalReader, record: &Record) -> Version {
    let padding = if record.kind == Kind::Data { None } else { wal.padding_at(record.version) };
    padding.map_or(record.version.next(), |padding| padding.end)
}

pub(super) fn out_of_range(replica: &Replica, number: u64, RowBounds { first, next }: RowBounds) -> Error {
    let vgroup = replica.vgroup;
    Error::with(
        Code::OffsetOutOfRange,
        format_args!("vgroup={vgroup} row={number} first={first} next={next}"),
    )
    .hint("choose a row number between the values of first and next")
}
