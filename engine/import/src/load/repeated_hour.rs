//! Uses the order of the lines to place local times that occur twice.
//!
//! In a table's rows sorted by time, the wall clock steps back exactly once during the repeated hour. Lines before that
//! step are the first occurrence and the rest the second; in a file sorted newest first it is the reverse.

use std::cmp::Ordering;
use std::collections::HashMap;

use crate::options::Occurrence;
use crate::parse::NS_PER_SECOND;
use crate::parse::local_time::Instant;
use crate::read::block::LineCount;

/// Repeated times closer than this belong to the same clock change.
const SAME_CHANGE_NS: u128 = 86_400 * NS_PER_SECOND.unsigned_abs();

/// The order of each table's lines around each clock change.
#[derive(Default)]
pub struct RepeatedHours(HashMap<String, Series>);

#[derive(Default)]
struct Series {
    previous_ns: Option<i128>,
    hours: Vec<Hour>,
}

/// The lines of one table in one repeated hour, all read as the first occurrence.
#[derive(Default)]
struct Hour {
    last_ns: i128,
    /// Steps from line to line within the hour.
    forward: LineCount,
    back: LineCount,
    level: LineCount,
    /// Whether the steps into and out of the hour go forward.
    entered_forward: Option<bool>,
    left_forward: Option<bool>,
    /// Whether other times stand between its lines.
    is_scattered: bool,
}

impl RepeatedHours {
    /// Takes the time of every line, in file order.
    pub fn observe(&mut self, table: &str, line: u64, instant: Instant) {
        match self.0.get_mut(table) {
            Some(series) => series.observe(line, instant),
            None => self.0.entry(table.to_owned()).or_default().observe(line, instant),
        }
    }

    /// The occurrence that a line means, if the order tells.
    pub fn occurrence(&self, table: &str, line: u64, first_ns: i128) -> Option<Occurrence> {
        let hour = self.0.get(table)?.hours.iter().find(|hour| hour.contains(first_ns))?;
        let (turn, is_ascending) = hour.turn()?;
        Some(if (line < turn) == is_ascending { Occurrence::First } else { Occurrence::Second })
    }

    pub fn is_decided(&self) -> bool {
        self.0.values().flat_map(|series| &series.hours).all(|hour| hour.turn().is_some())
    }
}

impl Series {
    fn observe(&mut self, line: u64, instant: Instant) {
        let (Instant::Unique(ns) | Instant::Skipped(ns) | Instant::Repeated { first: ns, .. }) = instant;
        let is_repeated = matches!(instant, Instant::Repeated { .. });
        let is_forward = self.previous_ns.replace(ns).map(|previous| ns > previous);
        if let Some(open) = self.hours.last_mut().filter(|hour| !(is_repeated && hour.contains(ns))) {
            open.left_forward = open.left_forward.or(is_forward);
        }
        if is_repeated {
            match self.hours.iter_mut().find(|hour| hour.contains(ns)) {
                Some(hour) => hour.step(line, ns),
                None => self.hours.push(Hour { last_ns: ns, entered_forward: is_forward, ..Hour::default() }),
            }
        }
    }
}

impl Hour {
    fn contains(&self, ns: i128) -> bool {
        self.last_ns.abs_diff(ns) < SAME_CHANGE_NS
    }

    fn step(&mut self, line: u64, ns: i128) {
        self.is_scattered |= self.left_forward.is_some();
        match ns.cmp(&self.last_ns) {
            Ordering::Greater => self.forward.add(line),
            Ordering::Less => self.back.add(line),
            Ordering::Equal => self.level.add(line),
        }
        self.last_ns = ns;
    }

    /// The first line after the clock change in file order, and whether the file ascends.
    fn turn(&self) -> Option<(u64, bool)> {
        let is_ascending = match (self.entered_forward, self.left_forward) {
            _ if self.is_scattered => return None,
            (Some(entered), Some(left)) if entered != left => return None,
            (Some(is_forward), _) | (_, Some(is_forward)) => is_forward,
            _ if self.forward.count == self.back.count => return None,
            _ => self.forward.count > self.back.count,
        };
        let (along, against) =
            if is_ascending { (self.forward, self.back) } else { (self.back, self.forward) };
        match (against.count, self.level.count, along.count) {
            (1, ..) => Some((against.first, is_ascending)),
            // Hourly rows: 02:00, 02:00.
            (0, 1, 0) => Some((self.level.first, is_ascending)),
            _ => None,
        }
    }
}
