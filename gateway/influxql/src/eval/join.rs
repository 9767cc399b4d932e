//! Lines up the results of a statement's calls by time.

use model::Result;
use model::invariant::Invariant as _;

use super::column::{Column, Layout, State};
use super::point::Sample;
use super::projection::Projection;
use crate::plan::Plan;
use crate::scalar::Value;

/// Turns the rows of one series' inputs into the rows of the result. A row is complete once every column has a result or has ended,
/// so points are held only while another column lags behind.
pub(crate) struct Join<'a> {
    plan: &'a Plan,
    /// That of each layout.
    keys_at: Vec<usize>,
    members: Vec<Member>,
    projection: Projection<'a>,
}

struct Member {
    column: Column,
    call: usize,
    input: usize,
    position: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// The values of a row with this time were appended.
    Row(i64),
    /// Progress without a row.
    Busy,
    /// Push rows of the input with this index, or close it.
    Needs(usize),
    End,
}

impl<'a> Join<'a> {
    /// `layouts` has one entry for each input. The series fails if a column has to fill more than `filled_max` windows.
    pub fn new(plan: &'a Plan, layouts: &[Layout], filled_max: u64) -> Result<Self> {
        let mut members = Vec::with_capacity(plan.calls.len());
        for (input, layout) in layouts.iter().enumerate() {
            for &(call, position) in &layout.calls {
                let planned = plan.calls.get(call).invariant("the plan has the call")?;
                let column = Column::new(plan, planned, layout, filled_max);
                members.push(Member { column, call, input, position });
            }
        }
        let keys_at = layouts.iter().map(|layout| layout.keys_at).collect();
        Ok(Self { plan, keys_at, members, projection: Projection::new(plan) })
    }

    /// Takes the next row of an input.
    pub fn push(&mut self, input: usize, time: i64, row: &[Value]) -> Result<()> {
        let (keys, tags) = self
            .keys_at
            .get(input)
            .and_then(|&keys_at| row.get(keys_at..))
            .and_then(|rest| rest.split_at_checked(self.plan.keys.len()))
            .invariant("a row has a value for each key")?;
        for member in self.members.iter_mut().filter(|member| member.input == input) {
            let value = row.get(member.position).invariant("a row has a value for each call")?;
            if !value.is_null() {
                member.column.push(Sample { time, value, keys, tags })?;
            }
        }
        Ok(())
    }

    /// The input has no more rows of this series.
    pub fn close(&mut self, input: usize) {
        for member in self.members.iter_mut().filter(|member| member.input == input) {
            member.column.close();
        }
    }

    /// Advances each column by at most one point.
    pub fn step(&mut self, out: &mut Vec<Value>) -> Result<Step> {
        let mut next = None;
        let mut waiting = None;
        for member in &mut self.members {
            match member.column.poll()? {
                State::Ready(time) if self.plan.descending => next = next.max(Some(time)),
                State::Ready(time) => next = Some(next.map_or(time, |next: i64| next.min(time))),
                State::Busy => waiting = Some(Step::Busy),
                State::Starved => waiting = waiting.or(Some(Step::Needs(member.input))),
                State::Ended => {}
            }
        }
        match (waiting, next) {
            (Some(step), _) => Ok(step),
            (None, Some(time)) => self.row(time, out).map(|()| Step::Row(time)),
            (None, None) => Ok(Step::End),
        }
    }

    /// The windows that the emptiest column has filled.
    pub fn filled(&self) -> u64 {
        self.members.iter().map(|member| member.column.filled()).fold(0, u64::max)
    }

    /// The memory that the columns hold.
    pub fn bytes(&self) -> usize {
        self.members.iter().map(|member| member.column.bytes()).sum()
    }

    fn row(&mut self, time: i64, out: &mut Vec<Value>) -> Result<()> {
        for member in &mut self.members {
            let Some(point) = member.column.take_at(time) else {
                self.projection.set_call(member.call, Value::Null)?;
                continue;
            };
            self.projection.set_keys(&point.keys);
            self.projection.set_call(member.call, point.value)?;
        }
        self.projection.row(out)
    }
}
