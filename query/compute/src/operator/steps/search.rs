//! The search for the state of one series of one table before a time range.
//!
//! Each round reads earlier rows than the last one, in time order. The result is the state that reading all rows from the
//! beginning would give.

use model::Result;
use model::horizon::LastReadings;

use crate::function::counter::{Previous, Reading, Rule};

/// For CONSUMPTION, `a` has the time of the first reading with its value. Only a third value shows where that is.
const READINGS_MAX: usize = 3;

/// Both lists have the last readings that count if nothing precedes their rows, in time order.
#[derive(Debug)]
pub(super) struct Search {
    pub(super) rule: Rule,
    pub(super) is_open: bool,
    /// From the current round.
    round: Vec<Reading>,
    /// From all finished rounds.
    found: Vec<Reading>,
}

impl Search {
    /// It is not open yet.
    pub(super) const fn new(rule: Rule) -> Self {
        Self { rule, is_open: false, round: Vec::new(), found: Vec::new() }
    }

    /// Notes the next readings of the current round.
    pub(super) fn note(&mut self, readings: impl IntoIterator<Item = Reading>) {
        for x in readings {
            if (Previous { a: None, b: self.round.last().copied() }).counts(self.rule, x) {
                self.round.push(x);
            }
            if self.round.len() > READINGS_MAX {
                self.round.remove(0);
            }
        }
    }

    /// Closes the search if earlier rows cannot change its result.
    pub(super) fn end_round(&mut self) {
        let later = std::mem::take(&mut self.found);
        self.note(later);
        self.found = std::mem::take(&mut self.round);
        self.is_open &= match (self.rule, self.found.as_slice()) {
            (Rule::Increase, found) => found.is_empty(),
            // After an earlier reading, a 0 would not count, and could lie between two readings of `a`.
            (Rule::Consumption, [third, _, _]) => third.is_zero(),
            (Rule::Consumption, _) => true,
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

    pub(super) fn previous(&self) -> Previous {
        self.found.iter().fold(Previous::default(), |previous, x| previous.advance(self.rule, *x))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each series of six readings from 0 to 3, in rounds of each length.
    #[test]
    fn a_search_finds_the_state_of_reading_from_the_beginning() {
        for digits in 0..1_i64 << 12 {
            let reading =
                |ticks: i64| Reading { ticks, float: 0.0, exact: ((digits >> (2 * ticks)) & 3).into() };
            let readings = Vec::from_iter((0..6).map(reading));
            for rule in [Rule::Increase, Rule::Consumption] {
                let expected = readings.iter().fold(Previous::default(), |state, x| state.advance(rule, *x));
                for length in 1..=4 {
                    let mut search = Search { is_open: true, ..Search::new(rule) };
                    for round in readings.rchunks(length) {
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
