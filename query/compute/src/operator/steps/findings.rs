//! What a query learns about its counters besides their steps.

use std::sync::Arc;

use datafusion::execution::TaskContext;
use parking_lot::Mutex;

/// The beginnings, and the ends, that one query keeps.
const EDGES_MAX: usize = 1 << 16;
/// Those that a task reports. Its end marker has little room.
const REPORTED_EDGES_MAX: usize = 16;
/// A beginning is compared with this many ends of a lower value, and as many of a higher one.
const NEIGHBOURS_MAX: usize = 16;

/// It is an extension of the query's configuration.
#[derive(Debug, Default)]
pub struct Findings(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    mixture: Option<i64>,
    beginnings: Vec<Edge>,
    ends: Vec<Edge>,
}

/// The very first reading of a table, or the last one that the query has read.
#[derive(Clone, Copy, Debug)]
pub(super) struct Edge {
    /// A hash of the counter, and of the tags that the query groups by.
    pub(super) group: u64,
    /// Since the epoch.
    pub(super) hours: f64,
    pub(super) value: f64,
    /// That of CONSUMPTION.
    pub(super) limit: Option<f64>,
}

/// An edge as it travels between nodes: whether it is an end, and then its fields.
pub type ReportedEdge = (bool, u64, f64, f64, Option<f64>);

impl Edge {
    /// Whether this beginning is later than `end`, and fits it.
    fn continues(&self, end: &Self) -> bool {
        let (rise, tenth) = (self.value - end.value, end.value.abs() / 10.0);
        let allowed = match self.limit {
            Some(limit) => -limit.min(tenth)..=limit * (self.hours - end.hours).max(1.0),
            None => -tenth..=tenth,
        };
        // Counters that have not started yet are all alike.
        self.group == end.group && self.hours > end.hours && end.value != 0.0 && allowed.contains(&rise)
    }
}

impl State {
    /// A beginning, and the end that it continues.
    fn handover(&self) -> Option<(Edge, Edge)> {
        let order = |a: &Edge, b: &Edge| a.group.cmp(&b.group).then(a.value.total_cmp(&b.value));
        let latest = self.beginnings.iter().map(|edge| edge.hours).reduce(f64::max)?;
        let mut ends = Vec::from_iter(self.ends.iter().filter(|end| end.hours < latest));
        ends.sort_unstable_by(|a, b| order(a, b));
        self.beginnings.iter().find_map(|beginning| {
            let place = ends.partition_point(|end| order(end, beginning).is_lt());
            let near = ends.get(place.saturating_sub(NEIGHBOURS_MAX)..)?.iter().take(2 * NEIGHBOURS_MAX);
            Some((*beginning, *near.copied().find(|end| beginning.continues(end))?))
        })
    }
}

impl Findings {
    /// Those of the query that runs in `context`.
    pub fn of(context: &TaskContext) -> Arc<Self> {
        context.session_config().get_extension::<Self>().unwrap_or_default()
    }

    /// Notes that a table had the readings of several counters at the timestamp `ticks`.
    pub fn note_mixture(&self, ticks: i64) {
        let mut state = self.0.lock();
        state.mixture = state.mixture.max(Some(ticks));
    }

    /// The latest such time. Only the query of a stream notes one, and any other fails.
    pub fn mixture(&self) -> Option<i64> {
        self.0.lock().mixture
    }

    pub(super) fn note_edge(&self, edge: Edge, is_end: bool) {
        let mut state = self.0.lock();
        let edges = if is_end { &mut state.ends } else { &mut state.beginnings };
        if edges.len() < EDGES_MAX {
            edges.push(edge);
        }
    }

    /// Whether a table begins after another one of its group has ended, with a reading that fits.
    pub fn has_handover(&self) -> bool {
        self.0.lock().handover().is_some()
    }

    /// What the coordinator needs for [`Self::has_handover`]: a handover, or the latest beginnings and the earliest ends.
    pub fn reported_edges(&self) -> Vec<ReportedEdge> {
        let reported = |edge: &Edge, is_end: bool| (is_end, edge.group, edge.hours, edge.value, edge.limit);
        let mut state = self.0.lock();
        if let Some((beginning, end)) = state.handover() {
            return vec![reported(&beginning, false), reported(&end, true)];
        }
        state.beginnings.sort_unstable_by(|a, b| b.hours.total_cmp(&a.hours));
        state.ends.sort_unstable_by(|a, b| a.hours.total_cmp(&b.hours));
        let beginnings = state.beginnings.iter().take(REPORTED_EDGES_MAX).map(|edge| reported(edge, false));
        beginnings
            .chain(state.ends.iter().take(REPORTED_EDGES_MAX).map(|edge| reported(edge, true)))
            .collect()
    }

    /// Adds the [`Self::reported_edges`] of a task.
    pub fn note_reported(&self, edges: Vec<ReportedEdge>) {
        for (is_end, group, hours, value, limit) in edges {
            self.note_edge(Edge { group, hours, value, limit }, is_end);
        }
    }
}
