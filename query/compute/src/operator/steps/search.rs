//! The search for the state of one series of one table before a time range.
//!
//! Each round reads earlier rows than the last one, in time order. The result is the state that reading all rows from the
//! beginning would give.

use model::Result;
use model::horizon::LastReadings;

use crate::function::counter::{Previous, REMEMBERED_VALUES, Reading, Remembered, Rule};

/// The oldest remembered value has the time of its first reading. Only one more value shows where that is.
const VALUES_MAX: usize = REMEMBERED_VALUES + 1;

/// Both states are those that their rows give if nothing precedes them.
#[derive(Debug)]
pub(super) struct Search {
    pub(super) rule: Rule,
    pub(super) is_open: bool,
    /// From the current round.
    round: Previous,
    /// From all finished rounds.
    found: Previous,
}

impl Search {
    /// It is not open yet.
    pub(super) fn new(rule: Rule) -> Self {
        Self { rule, is_open: false, round: Previous::default(), found: Previous::default() }
    }

    /// The memory that its states can need.
    pub(super) const fn bytes_max(&self) -> usize {
        2 * size_of::<Remembered>() * if matches!(self.rule, Rule::Increase) { 1 } else { VALUES_MAX }
    }

    /// Notes the next readings of the current round.
    pub(super) fn note(&mut self, readings: impl IntoIterator<Item = Reading>) {
        for x in readings {
            self.round.advance_within(self.rule, x, VALUES_MAX);
        }
    }

    /// Closes the search if earlier rows cannot change its result.
    pub(super) fn end_round(&mut self) {
        let later = std::mem::take(&mut self.found);
        self.note(later.readings());
        self.found = std::mem::take(&mut self.round);
        let found = self.found.values();
        self.is_open &= match self.rule {
            Rule::Increase => found.is_empty(),
            // After an earlier reading, a 0 would not count, and could lie between two readings of the next value.
            Rule::Consumption => {
                found.len() < VALUES_MAX || found.front().is_some_and(|oldest| oldest.first.is_zero())
            }
        };
    }

    /// Ends the search with readings that precede all rounds. See [`Reading::of_stored`] for `scale`.
    pub(super) fn add_stored(&mut self, last: &LastReadings, scale: Option<u8>) -> Result<()> {
        for stored in &last.readings {
            self.note([Reading::of_stored(stored, scale)?]);
        }
        self.end_round();
        Ok(())
    }

    pub(super) fn has_readings(&self) -> bool {
        self.found.last().is_some()
    }

    pub(super) fn previous(&self) -> Previous {
        state_after(self.rule, self.found.readings())
    }
}

fn state_after(rule: Rule, readings: impl Iterator<Item = Reading>) -> Previous {
    let mut previous = Previous::default();
    readings.for_each(|x| previous.advance(rule, x));
    previous
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each series of six readings from 0 to 3 lies where the memory ends, and is searched in rounds of each length.
    #[test]
    fn a_search_finds_the_state_of_reading_from_the_beginning() {
        for (digits, later) in (0..1_i64 << 12).zip((61..=63_i64).cycle()) {
            let value = |ticks: i64| if ticks < 6 { (digits >> (2 * ticks)) & 3 } else { ticks };
            let reading = |ticks: i64| Reading { ticks, float: 0.0, exact: value(ticks).into() };
            let readings = Vec::from_iter((0..6 + later).map(reading));
            for rule in [Rule::Increase, Rule::Consumption] {
                let expected = state_after(rule, readings.iter().copied());
                for length in 1..=4 {
                    let mut search = Search { is_open: true, ..Search::new(rule) };
                    let (first, rest) = readings.split_at(6);
                    for round in [rest].into_iter().chain(first.rchunks(length)) {
                        if search.is_open {
                            search.note(round.iter().copied());
                            search.end_round();
                        }
                    }
                    assert_eq!(search.previous(), expected, "{rule:?} in rounds of {length}: {readings:?}");
                }
            }
        }
    }
}
