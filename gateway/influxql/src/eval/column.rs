//! The results of one call in one series.

use model::Result;

use super::fill::Filler;
use super::integral::Integral;
use super::point::{Point, Queue, Sample};
use super::reduce::{Count, Mean, Median, Reducer, Spread, Stddev, Sum, Tallied, Tally};
use super::selectors::{Best, Extremes, Goal, Percentile};
use super::transform::Transformer;
use super::window::{Window, Windows};
use crate::plan::{Aggregate, Call, Plan, TimeRange};
use crate::syntax::ast::Page;

/// The rows of one input. Each has the values of calls, then those of the plan's keys, and then the tags of `top` or `bottom`.
#[derive(Clone, Debug)]
pub(crate) struct Layout {
    /// The range that was read, including any earlier windows for transformations.
    pub time: TimeRange,
    /// Indexes into the plan's calls, each with the position of its value in a row.
    pub calls: Vec<(usize, usize)>,
    /// The position of the plan's first key.
    pub keys_at: usize,
    /// Whether a row is a window with the aggregates' results, rather than a point.
    pub is_aggregated: bool,
}

pub(super) struct Column {
    stage: Stage,
    stamp: Stamp,
    queue: Queue,
    is_closed: bool,
    filler: Option<Filler>,
    transformers: Vec<Transformer>,
    pager: Pager,
    head: Option<Point>,
}

/// What happens to a point on its way into the queue.
enum Stage {
    Unchanged,
    Reduced { reducer: Box<dyn Reducer>, windows: Option<Windows>, current: Option<Window>, adds_up: bool },
    Integrated(Integral),
}

/// The time that a result gets.
#[derive(Clone, Copy)]
enum Stamp {
    Own,
    WindowStart(Windows),
    Fixed(i64),
}

pub(super) enum State {
    /// The next result has this time.
    Ready(i64),
    /// A point gave no result. Ask again.
    Busy,
    /// It needs more points, or to be closed.
    Starved,
    Ended,
}

impl Column {
    pub fn new(plan: &Plan, call: &Call, layout: &Layout, filled_max: u64) -> Self {
        Self {
            stage: Stage::new(plan, call, layout),
            stamp: Stamp::new(plan, call, layout),
            queue: Queue::default(),
            is_closed: false,
            filler: Filler::new(plan, call, layout.time, filled_max),
            transformers: call
                .transforms
                .iter()
                .map(|&each| Transformer::new(each, plan.descending))
                .collect(),
            pager: Pager::new(plan.rows),
            head: None,
        }
    }

    pub fn push(&mut self, sample: Sample<'_>) -> Result<()> {
        if self.pager.is_full() {
            return Ok(());
        }
        let (queue, stamp) = (&mut self.queue, self.stamp);
        let mut emit = |point: Point| queue.push(stamp.apply(point));
        match &mut self.stage {
            Stage::Unchanged => emit(sample.to_point()),
            Stage::Integrated(integral) => integral.add(sample)?.into_iter().for_each(emit),
            Stage::Reduced { reducer, windows, current, adds_up } => {
                if !current.is_some_and(|window| window.contains(sample.time)) {
                    let next = windows.map_or(Window::ALL, |windows| windows.of(sample.time));
                    // Windows can overlap at a clock change. Totals then add up those that start in the same one.
                    if let Some(window) = current.replace(next)
                        && !(*adds_up && windows.is_some_and(|all| all.of(window.start).contains(next.start)))
                    {
                        reducer.finish(window.start, &mut emit);
                    }
                }
                reducer.add(sample)?;
            }
        }
        Ok(())
    }

    /// No point follows.
    pub fn close(&mut self) {
        self.is_closed = true;
        let (queue, stamp) = (&mut self.queue, self.stamp);
        let mut emit = |point: Point| queue.push(stamp.apply(point));
        match std::mem::replace(&mut self.stage, Stage::Unchanged) {
            Stage::Integrated(mut integral) => integral.finish().into_iter().for_each(emit),
            Stage::Reduced { mut reducer, current: Some(window), .. } => {
                reducer.finish(window.start, &mut emit)
            }
            Stage::Unchanged | Stage::Reduced { .. } => {}
        }
    }

    /// Works on at most one point.
    pub fn poll(&mut self) -> Result<State> {
        if let Some(head) = &self.head {
            return Ok(State::Ready(head.time));
        }
        if self.pager.is_full() {
            return Ok(State::Ended);
        }
        if self.queue.front().is_none() && !self.is_closed {
            return Ok(State::Starved);
        }
        let is_transformed = !self.transformers.is_empty();
        let wanted = if is_transformed { u64::MAX } else { self.pager.wanted() };
        let next = match &mut self.filler {
            Some(filler) => filler.next_point(&mut self.queue, wanted)?,
            None => self.queue.pop(),
        };
        let Some(mut point) = next else { return Ok(State::Ended) };
        for transformer in &mut self.transformers {
            point.value = transformer.apply(point.time, point.value)?;
        }
        if (is_transformed && point.value.is_null()) || !self.pager.admit() {
            return Ok(State::Busy);
        }
        Ok(State::Ready(self.head.insert(point).time))
    }

    /// The next result, if it is ready and has this time.
    pub fn take_at(&mut self, time: i64) -> Option<Point> {
        self.head.take_if(|head| head.time == time)
    }

    pub fn filled(&self) -> u64 {
        self.filler.as_ref().map_or(0, Filler::filled)
    }

    pub fn bytes(&self) -> usize {
        let reduced = if let Stage::Reduced { reducer, .. } = &self.stage { reducer.bytes() } else { 0 };
        let transformed: usize = self.transformers.iter().map(Transformer::bytes).sum();
        size_of::<Self>() + reduced + self.queue.bytes() + transformed
    }
}

impl Stage {
    fn new(plan: &Plan, call: &Call, layout: &Layout) -> Self {
        let Some(aggregate) = call.aggregate.as_ref().filter(|_| !layout.is_aggregated) else {
            return Self::Unchanged;
        };
        let reducer: Box<dyn Reducer> = match *aggregate {
            Aggregate::Integral { unit_ns } => {
                return Self::Integrated(Integral::new(plan, layout.time, unit_ns));
            }
            Aggregate::Count => Box::<Count>::default(),
            Aggregate::Sum => Box::<Sum>::default(),
            Aggregate::Mean => Box::<Mean>::default(),
            Aggregate::Median => Box::<Median>::default(),
            Aggregate::Stddev => Box::<Stddev>::default(),
            Aggregate::Spread => Box::<Spread>::default(),
            Aggregate::CountDistinct => Box::new(Tally::new(Tallied::Count)),
            Aggregate::Distinct => Box::new(Tally::new(Tallied::Values)),
            Aggregate::Mode => Box::new(Tally::new(Tallied::Mode)),
            Aggregate::Min => Box::new(Best::new(Goal::Least)),
            Aggregate::Max => Box::new(Best::new(Goal::Greatest)),
            Aggregate::First => Box::new(Best::new(Goal::Earliest)),
            Aggregate::Last => Box::new(Best::new(Goal::Latest)),
            Aggregate::Percentile(percent) => Box::new(Percentile::new(percent)),
            Aggregate::Top { count, .. } => Box::new(Extremes::new(Goal::Greatest, count)),
            Aggregate::Bottom { count, .. } => Box::new(Extremes::new(Goal::Least, count)),
        };
        let adds_up = matches!(aggregate, Aggregate::Count | Aggregate::Sum | Aggregate::Mean);
        Self::Reduced { reducer, windows: Windows::of_plan(plan), current: None, adds_up }
    }
}

impl Stamp {
    fn new(plan: &Plan, call: &Call, layout: &Layout) -> Self {
        use Aggregate::{Bottom, Integral, Top};
        if matches!(call.aggregate, None | Some(Top { .. } | Bottom { .. } | Integral { .. })) {
            return Self::Own;
        }
        match Windows::of_plan(plan) {
            Some(_) if layout.is_aggregated && plan.keys.is_empty() => Self::Own,
            Some(windows) => Self::WindowStart(windows),
            None if plan.is_lone_selector() => Self::Own,
            None if layout.time.first == TimeRange::ALL.first => Self::Fixed(0),
            None => Self::Fixed(layout.time.first),
        }
    }

    fn apply(self, mut point: Point) -> Point {
        point.time = match self {
            Self::Own => point.time,
            Self::WindowStart(windows) => windows.of(point.time).start,
            Self::Fixed(time) => time,
        };
        point
    }
}

/// `LIMIT` and `OFFSET`. They count the rows of a raw query, and otherwise the results of each call by itself.
pub(crate) struct Pager {
    seen: u64,
    offset: u64,
    end: u64,
}

impl Pager {
    pub fn new(Page { limit, offset }: Page) -> Self {
        Self { seen: 0, offset, end: limit.map_or(u64::MAX, |limit| limit.saturating_add(offset)) }
    }

    /// Counts an item, and tells whether it is on the page.
    pub fn admit(&mut self) -> bool {
        self.seen += 1;
        self.offset < self.seen && self.seen <= self.end
    }

    pub fn is_full(&self) -> bool {
        self.seen >= self.end
    }

    /// The number of items until the page is full.
    fn wanted(&self) -> u64 {
        self.end.saturating_sub(self.seen)
    }
}
