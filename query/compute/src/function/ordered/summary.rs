//! The mergeable state of the aggregates that depend on time order.

use datafusion::common::{Result as DfResult, internal_err};

/// The bytes of an encoded [`Summary`]: three sums, and for both ends a rank and three points.
const SUMMARY_BYTES: usize = 8 * (3 + 2 * (1 + 3 * 3));

/// A value and its time in ticks.
#[derive(Clone, Copy, Debug)]
pub(super) struct Point {
    pub(super) time: i64,
    pub(super) value: f64,
}

/// A point and its place in the series. The neighbors may belong to other groups.
#[derive(Clone, Copy, Debug)]
pub(super) struct Linked {
    pub(super) point: Point,
    pub(super) rank: i64,
    pub(super) previous: Option<Point>,
    pub(super) next: Option<Point>,
}

/// The bounds of an INTERVAL window in ticks. The end is exclusive.
#[derive(Clone, Copy, Debug)]
pub(super) struct Edges {
    pub(super) start: i64,
    pub(super) end: i64,
}

/// The state of one group.
#[derive(Clone, Copy, Debug, Default)]
pub(super) enum Group {
    #[default]
    Empty,
    OnlyNulls,
    Points(Summary),
}

/// Points of one series. They may be merged in any order, and have consecutive ranks once the group is complete.
#[derive(Clone, Copy, Debug)]
pub(super) struct Summary {
    first: Linked,
    last: Linked,
    /// The integral over the segments that end at the points after `first`.
    area: f64,
    sum: f64,
    /// The sum of each value times the distance of its rank from `first`.
    moment: f64,
}

#[expect(clippy::cast_precision_loss, reason = "results are DOUBLE")]
pub(super) fn to_f64(integer: i64) -> f64 {
    integer as f64
}

fn distance(from: i64, to: i64) -> f64 {
    to.checked_sub(from).map_or_else(|| to_f64(to) - to_f64(from), to_f64)
}

impl Point {
    /// The integral of the straight line to `later`.
    fn area_to(self, later: Self) -> f64 {
        self.value.midpoint(later.value) * distance(self.time, later.time)
    }

    /// The point at `time` on the straight line to `later`.
    fn interpolate(self, later: Self, time: i64) -> Self {
        let share = distance(self.time, time) / distance(self.time, later.time);
        Self { time, value: self.value + (later.value - self.value) * share }
    }
}

impl Summary {
    pub(super) fn of(linked: Linked) -> Self {
        Self { first: linked, last: linked, area: 0.0, sum: linked.point.value, moment: 0.0 }
    }

    fn merge(&mut self, mut other: Self) {
        if other.first.rank < self.first.rank {
            std::mem::swap(self, &mut other);
        }
        self.area += other.area + other.first.previous.map_or(0.0, |point| point.area_to(other.first.point));
        self.moment += other.moment + distance(self.first.rank, other.first.rank) * other.sum;
        self.sum += other.sum;
        if other.last.rank > self.last.rank {
            self.last = other.last;
        }
    }

    /// TWA. It extends to each edge that has a point beyond it.
    pub(super) fn time_weighted_average(&self, edges: Option<Edges>) -> f64 {
        let (first, last) = (self.first.point, self.last.point);
        let before = edges.zip(self.first.previous).filter(|(edges, _)| edges.start < first.time);
        let start = before.map_or(first, |(edges, previous)| previous.interpolate(first, edges.start));
        let after = edges.zip(self.last.next);
        let end = after.map_or(last, |(edges, next)| last.interpolate(next, edges.end.saturating_sub(1)));
        if start.time == end.time {
            return first.value;
        }
        (start.area_to(first) + self.area + last.area_to(end)) / distance(start.time, end.time)
    }

    /// ELAPSED. It extends to each edge that has a point beyond it.
    pub(super) fn elapsed_ticks(&self, edges: Option<Edges>) -> f64 {
        let start = self.first.previous.and(edges).map_or(self.first.point.time, |edges| edges.start);
        let end = self.last.next.and(edges).map_or(self.last.point.time, |edges| edges.end);
        distance(start, end)
    }

    /// IRATE: the increase per second between the last two points. A decrease is a counter that restarted at zero.
    pub(super) fn last_rate(&self, ticks_per_second: i64) -> Option<f64> {
        let (previous, last) =
            (self.last.previous.filter(|_| self.last.rank > self.first.rank)?, self.last.point);
        let increase = if last.value < previous.value { last.value } else { last.value - previous.value };
        Some(increase / (distance(previous.time, last.time) / to_f64(ticks_per_second)))
    }

    /// The slope and intercept of the least-squares line, where point `k` has x = `start + k * step`.
    pub(super) fn fit_line(&self, start: f64, step: f64) -> Option<[f64; 2]> {
        let count = distance(self.first.rank, self.last.rank) + 1.0;
        let middle = (count - 1.0) / 2.0;
        let slope = (self.moment - middle * self.sum) / (count * (count * count - 1.0) / 12.0) / step;
        let intercept = self.sum / count - slope * (start + middle * step);
        // A single point or a step of 0 has divided by zero.
        (slope.is_finite() && intercept.is_finite()).then_some([slope, intercept])
    }
}

impl Group {
    pub(super) fn points(&self) -> Option<&Summary> {
        if let Self::Points(summary) = self { Some(summary) } else { None }
    }

    pub(super) fn merge(&mut self, other: Self) {
        match (self, other) {
            (Self::Points(own), Self::Points(other)) => own.merge(other),
            (Self::Points(_), _) | (_, Self::Empty) => {}
            (own, other) => *own = other,
        }
    }

    /// NULL for no rows, no bytes for no points, and otherwise little-endian words.
    pub(super) fn encode(&self) -> Option<Vec<u8>> {
        let summary = match self {
            Self::Empty => return None,
            Self::OnlyNulls => return Some(Vec::new()),
            Self::Points(summary) => summary,
        };
        let mut bytes = [summary.area, summary.sum, summary.moment].map(f64::to_le_bytes).concat();
        for linked in [summary.first, summary.last] {
            bytes.extend(linked.rank.to_le_bytes());
            for point in [Some(linked.point), linked.previous, linked.next] {
                bytes.extend(i64::from(point.is_some()).to_le_bytes());
                bytes.extend(point.map_or(0, |point| point.time).to_le_bytes());
                bytes.extend(point.map_or(0.0, |point| point.value).to_le_bytes());
            }
        }
        Some(bytes)
    }

    /// The bytes may come from another node.
    pub(super) fn decode(bytes: Option<&[u8]>) -> DfResult<Self> {
        let Some(bytes) = bytes else { return Ok(Self::Empty) };
        match Reader(bytes).summary() {
            Some(summary) if bytes.len() == SUMMARY_BYTES => Ok(Self::Points(summary)),
            None if bytes.is_empty() => Ok(Self::OnlyNulls),
            _ => internal_err!("cannot decode a summary: bytes={}", bytes.len()),
        }
    }
}

/// Reads the output of [`Group::encode`]. Methods return `None` past its end.
struct Reader<'a>(&'a [u8]);

impl Reader<'_> {
    fn word(&mut self) -> Option<[u8; 8]> {
        let (word, rest) = self.0.split_first_chunk()?;
        self.0 = rest;
        Some(*word)
    }

    fn integer(&mut self) -> Option<i64> {
        self.word().map(i64::from_le_bytes)
    }

    fn float(&mut self) -> Option<f64> {
        self.word().map(f64::from_le_bytes)
    }

    fn point(&mut self) -> Option<Point> {
        let (is_present, time, value) = (self.integer()? != 0, self.integer()?, self.float()?);
        is_present.then_some(Point { time, value })
    }

    fn linked(&mut self) -> Option<Linked> {
        Some(Linked {
            rank: self.integer()?,
            point: self.point()?,
            previous: self.point(),
            next: self.point(),
        })
    }

    fn summary(&mut self) -> Option<Summary> {
        let (area, sum, moment) = (self.float()?, self.float()?, self.float()?);
        Some(Summary { area, sum, moment, first: self.linked()?, last: self.linked()? })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn truncated_summary_is_an_error() {
        let point = Point { time: 5, value: 1.5 };
        let group = Group::Points(Summary::of(Linked { point, rank: 1, previous: None, next: Some(point) }));
        for group in [Group::Empty, Group::OnlyNulls, group] {
            assert_eq!(Group::decode(group.encode().as_deref()).unwrap().encode(), group.encode());
        }
        for length in 1..SUMMARY_BYTES {
            assert!(Group::decode(Some(&[1; SUMMARY_BYTES][..length])).is_err(), "{length}");
        }
    }
}
