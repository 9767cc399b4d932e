//! Which rows of one polled message are sent and acknowledged.

use std::ops::Range;

use services::AcknowledgedRows;

#[derive(Debug)]
pub(super) struct Progress {
    /// The version and the rows of each WAL record that has any.
    records: Vec<(i64, Range<usize>)>,
    /// The offset after the message.
    next: i64,
    is_acknowledged: Vec<bool>,
    first_unacknowledged: usize,
    /// The next row to send. It is never an acknowledged one.
    first_unsent: usize,
}

impl Progress {
    /// `earlier` has the rows that former members have acknowledged.
    pub fn new(row_versions: impl Iterator<Item = i64>, next: i64, earlier: &AcknowledgedRows) -> Self {
        let mut records: Vec<(i64, Range<usize>)> = Vec::new();
        for (row, version) in row_versions.enumerate() {
            match records.last_mut().filter(|(last, _)| *last == version) {
                Some((_, rows)) => rows.end = row + 1,
                None => records.push((version, row..row + 1)),
            }
        }
        let mut is_acknowledged = Vec::new();
        for (version, rows) in &records {
            // With another row count the topic now selects other rows, and skipping by index could lose some.
            match earlier.get(version).filter(|known| known.len() == rows.len()) {
                Some(known) => is_acknowledged.extend(known),
                None => is_acknowledged.resize(rows.end, false),
            }
        }
        let mut progress = Self { records, next, is_acknowledged, first_unacknowledged: 0, first_unsent: 0 };
        progress.first_unacknowledged = progress.skip_acknowledged(0);
        progress.first_unsent = progress.first_unacknowledged;
        progress
    }

    /// The next row to send.
    pub fn take_row(&mut self) -> Option<usize> {
        let row = (!self.is_sent()).then_some(self.first_unsent)?;
        self.first_unsent = self.skip_acknowledged(row + 1);
        Some(row)
    }

    pub fn acknowledge(&mut self, row: usize) {
        if let Some(is_acknowledged) = self.is_acknowledged.get_mut(row) {
            *is_acknowledged = true;
        }
        self.first_unacknowledged = self.skip_acknowledged(self.first_unacknowledged);
    }

    pub const fn is_sent(&self) -> bool {
        self.first_unsent == self.is_acknowledged.len()
    }

    pub const fn is_complete(&self) -> bool {
        self.first_unacknowledged == self.is_acknowledged.len()
    }

    /// The offset before which every row is acknowledged.
    pub fn acknowledged_offset(&self) -> i64 {
        self.offset_of_first(|rows| rows.end > self.first_unacknowledged)
    }

    /// The offset from which no row has been sent.
    pub fn unsent_offset(&self) -> i64 {
        self.offset_of_first(|rows| rows.start >= self.first_unsent)
    }

    /// The records that have an acknowledged row.
    pub fn acknowledged_rows(&self) -> AcknowledgedRows {
        let record = |(version, rows): &(i64, Range<usize>)| {
            let rows = self.is_acknowledged.get(rows.clone()).filter(|rows| rows.contains(&true))?;
            Some((*version, rows.to_vec()))
        };
        self.records.iter().filter_map(record).collect()
    }

    fn offset_of_first(&self, is_it: impl Fn(&Range<usize>) -> bool) -> i64 {
        self.records.iter().find(|(_, rows)| is_it(rows)).map_or(self.next, |(version, _)| *version)
    }

    fn skip_acknowledged(&self, from: usize) -> usize {
        from + self.is_acknowledged.iter().skip(from).take_while(|is_acknowledged| **is_acknowledged).count()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message(earlier: &AcknowledgedRows) -> Progress {
        Progress::new([3, 3, 5, 5, 5, 6].into_iter(), 9, earlier)
    }

    fn take_all(progress: &mut Progress) -> Vec<usize> {
        std::iter::from_fn(|| progress.take_row()).collect()
    }

    #[test]
    fn the_offset_passes_only_whole_records() {
        let mut progress = message(&AcknowledgedRows::new());
        assert_eq!(take_all(&mut progress), [0, 1, 2, 3, 4, 5]);
        for (row, offset) in [(1, 3), (5, 3), (0, 5), (2, 5), (4, 5), (3, 9)] {
            assert!(!progress.is_complete());
            progress.acknowledge(row);
            assert_eq!(progress.acknowledged_offset(), offset, "row {row}");
        }
        assert!(progress.is_complete());
    }

    #[test]
    fn the_next_member_gets_only_unacknowledged_rows() {
        let mut first = message(&AcknowledgedRows::new());
        take_all(&mut first);
        [0, 3, 5].into_iter().for_each(|row| first.acknowledge(row));
        assert_eq!(take_all(&mut message(&first.acknowledged_rows())), [1, 2, 4]);
        let other_rows = AcknowledgedRows::from([(5, vec![true, true])]);
        assert_eq!(take_all(&mut message(&other_rows)).len(), 6);
    }

    #[test]
    fn a_partly_sent_record_is_not_given_back() {
        let mut progress = message(&AcknowledgedRows::new());
        for offset in [3, 5, 5, 6, 6, 6, 9] {
            assert_eq!(progress.unsent_offset(), offset);
            progress.take_row();
        }
    }
}
