//! Reads consecutive records for one batch.

use model::{Result, Version};
use wal::{Kind, Reader, Record, WalReader};

use super::collect::Collector;
use super::search::{Span, read_record, version_after};
use super::{NumberedBlock, RowRequest, View};
use crate::record::DataHeader;
use crate::replica::Replica;
use crate::subscribe::evaluate::{BlockSchemas, Evaluator};
use crate::subscribe::read_tracker::ReadTracker;

/// A scan runs on an async thread, so it ends after this many records or bytes even if the topic hides them all.
const RECORDS_MAX: usize = 8_192;
const BYTES_MAX: usize = 32 << 20;

/// A WAL reader that knows where the numbers of its last scan are.
pub(super) struct Scanner {
    reader: Reader,
    /// Ascending pairs of a number and a version, before which no row has that number or a higher one.
    starts: Vec<(u64, Version)>,
    /// The record in which the last scan ended. A large one serves many scans.
    unfinished: Option<(Record, DataHeader)>,
}

impl Scanner {
    pub(super) fn new(wal: &WalReader) -> Self {
        Self { reader: wal.reader(wal.first_version()), starts: Vec::new(), unfinished: None }
    }

    /// Where to scan for `number`, if the last scan covered it or ended there.
    pub(super) fn version_of(&self, number: u64) -> Option<Version> {
        self.starts.last().filter(|(last, _)| number <= *last)?;
        let after = self.starts.partition_point(|(start, _)| *start <= number);
        self.starts.get(after.checked_sub(1)?).map(|(_, version)| *version)
    }

    /// Notes that the rows from `number` on follow `version`. Keeps the WAL reader's place if only a few commits lie
    /// before that, because a seek costs more than passing them.
    pub(super) fn start_at(&mut self, number: u64, version: Version) {
        const PASSED_MAX: u64 = 64;
        let is_near = |known: &Version| version.0.saturating_sub(known.0) <= PASSED_MAX;
        self.starts = vec![(number, self.version_of(number).filter(is_near).unwrap_or(version))];
        self.unfinished = None;
    }

    /// The buffer would be most of an idle reader's memory.
    pub(super) fn release_buffer(&mut self) {
        self.reader.release_buffer();
    }

    /// Returns the visible rows from `request.from` on, which follow `start`, and the number after the last one scanned.
    pub(super) fn scan(
        &mut self,
        replica: &Replica,
        tracker: &ReadTracker,
        view: &View,
        start: Version,
        request: RowRequest,
    ) -> Result<(Vec<NumberedBlock>, u64)> {
        let (wal, mut block_schemas) = (replica.group.log(), BlockSchemas::new());
        let evaluator = Evaluator {
            topic: &view.topic,
            state: &replica.state,
            exclude_replicated: false,
            excluded_mark: 0,
            by_write: false,
            block_schemas: &mut block_schemas,
            counters: &tracker.results.counters,
        };
        let mut collector = Collector::new(evaluator, request);
        let (mut at, mut next, mut last) = (start, request.from, None);
        let (mut records, mut bytes) = (0, 0);
        self.starts.clear();
        self.starts.push((next, at));
        while at < view.end && records < RECORDS_MAX && bytes < BYTES_MAX && !collector.is_full() {
            records += 1;
            let (record, header) = match self.unfinished.take().filter(|(record, _)| record.version == at) {
                Some(unfinished) => unfinished,
                None => {
                    let record = match read_record(&wal, &mut self.reader, tracker, at) {
                        Ok(record) => record,
                        // Deliver the rows before the error first. The next read returns it.
                        Err(_) if next > request.from => break,
                        Err(error) => return Err(error),
                    };
                    if record.kind != Kind::Data {
                        at = version_after(&wal, &record);
                        continue;
                    }
                    let header = DataHeader::decode(&record.body)?;
                    (record, header)
                }
            };
            bytes += record.body.len();
            let span = Span::of(&record, &header);
            if span.next > next.max(span.first) {
                self.starts.push((next, at));
                next = collector.add(span, &header, &record.body, next)?;
                last = Some(span);
                if next < span.next {
                    self.unfinished = Some((record, header));
                    break;
                }
            }
            at = at.next();
        }
        if at >= view.end {
            // The counter may have jumped after the last row.
            (next, at) = (view.head.next_row, view.end);
        }
        self.starts.push((next, at));
        if let Some(span) = last {
            // The client's next commit is likely to search for a row of this record.
            tracker.rows.remember(span);
        }
        Ok((collector.finish()?, next))
    }
}
