//! Evaluates the stored rows around the late rows of a table in time order, apart from the alert's state. Does no I/O.

use std::collections::BTreeMap;
use std::sync::Arc;

use arrow::array::{Array as _, ArrayRef, StringArray};
use model::{Precision, Result, Version};
use query::source::ScanColumn;
use query::topic::TopicDefinition;

use super::checkpoint::Checkpoint;
use super::evaluator::Evaluator;
use super::late::LateRange;
use super::rows::{Record, Rows};
use super::transition::Transition;

/// An alarm that the stored rows give.
pub(super) struct Excursion {
    pub start_ms: i64,
    /// When the stored rows end it. Rows after the late ones may be yet to come, so `clear` can be earlier.
    pub end_ms: i64,
    pub raise: Transition,
    pub clear: Transition,
}

/// The time from the last late row to the next stored one.
pub(super) struct Gap {
    previous: Option<i64>,
    last: i64,
    next: Option<i64>,
}

impl Gap {
    pub const fn after(last: i64) -> Self {
        Self { previous: None, last, next: None }
    }

    /// Takes the timestamp of a stored row.
    pub fn add(&mut self, ticks: i64) {
        if ticks < self.last {
            self.previous = self.previous.max(Some(ticks));
        } else if ticks > self.last {
            self.next = Some(self.next.map_or(ticks, |next| next.min(ticks)));
        }
    }

    /// Its length if further rows may come in it, or 0 if it is about as long as the interval before.
    pub fn unfilled(&self) -> i64 {
        let interval = self.previous.map_or(0, |previous| self.last.saturating_sub(previous));
        let length = self.next.map_or(0, |next| next.saturating_sub(self.last));
        if length <= interval.saturating_add(interval / 2) { 0 } else { length }
    }
}

pub(super) struct Replay {
    pub evaluator: Evaluator,
    now_ns: i64,
    version: Version,
}

impl Replay {
    /// It takes each table once.
    pub fn new(definition: &TopicDefinition, now_ns: i64) -> Result<Self> {
        let mut definition = definition.clone();
        definition.alert.iter_mut().for_each(|alert| alert.hold = None);
        let stored = Checkpoint::empty(BTreeMap::new(), now_ns);
        Ok(Self {
            evaluator: Evaluator::new(&definition, stored, Vec::new(), now_ns)?,
            now_ns,
            version: Version(0),
        })
    }

    /// The first timestamp to read. The last earlier value of each column comes before it.
    pub fn start(&self, range: &LateRange) -> i64 {
        range.first.saturating_sub(Precision::Ms.convert(self.duration_ms(), self.precision()))
    }

    /// Takes the next rows of `table`, and returns the changes of its alarm.
    pub fn read(
        &mut self,
        table: &str,
        time: &ArrayRef,
        columns: Vec<(ScanColumn, ArrayRef)>,
    ) -> Result<Vec<Transition>> {
        self.version = self.version.next();
        let record = Record { version: self.version, received_ns: self.now_ns, rows: time.len() };
        let names: ArrayRef = Arc::new(StringArray::from(vec![table; time.len()]));
        self.evaluator
            .read(&Rows::new(&[record], &names, time, columns)?, self.version..self.version.next())?;
        Ok(self.evaluator.take_transitions())
    }

    /// The alarms that last into `range`, from all `changes` of its table up to the timestamp `reached`.
    /// `unfilled` is from [`Gap::unfilled`].
    pub fn excursions(
        &self,
        range: &LateRange,
        changes: Vec<Transition>,
        reached: i64,
        unfilled: i64,
    ) -> Vec<Excursion> {
        let precision = self.precision();
        let [first_ms, last_ms, reached_ms, unfilled_ms] =
            [range.first, range.last.min(reached), reached, unfilled]
                .map(|ticks| precision.convert(ticks, Precision::Ms));
        let (mut changes, mut found) = (changes.into_iter().peekable(), Vec::new());
        while let Some(raise) = changes.next() {
            let Some(start_ms) = raise.start_ms else { continue };
            // A live reading raises an alarm of history again.
            while changes.next_if(|next| next.start_ms.is_some()).is_some() {}
            let clear = changes.next();
            let end_ms = clear.as_ref().map_or(reached_ms, |clear| clear.time_ms);
            // A gap after the late rows that may yet be filled does not count toward FOR.
            let unknown_ms = if end_ms > last_ms { unfilled_ms } else { 0 };
            if start_ms <= last_ms
                && end_ms >= first_ms
                && end_ms.saturating_sub(start_ms).saturating_sub(unknown_ms) >= self.duration_ms()
            {
                let known_ms = if unknown_ms == 0 { end_ms } else { last_ms }.max(raise.time_ms);
                let clear = clear.filter(|_| end_ms <= known_ms).unwrap_or_else(|| Transition {
                    start_ms: None,
                    values: String::new(),
                    ticks: Some(self.ticks(known_ms)),
                    time_ms: known_ms,
                    ..raise.clone()
                });
                found.push(Excursion { start_ms, end_ms, raise, clear });
            }
        }
        found
    }

    pub fn ticks(&self, ms: i64) -> i64 {
        Precision::Ms.convert(ms, self.precision())
    }

    const fn precision(&self) -> Precision {
        self.evaluator.definition().precision
    }

    fn duration_ms(&self) -> i64 {
        let alert = self.evaluator.definition().alert.as_ref();
        alert.map_or(0, |alert| i64::try_from(alert.duration_ms).unwrap_or(i64::MAX))
    }
}
