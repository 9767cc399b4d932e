//! The points that a chart shows, and their places on its axes.

use super::time_axis::TimeAxis;
use super::value_axis::{ValueAxis, fixed};
use super::{Chart, Downsampler};

/// A chart's data, cut to its time range and downsampled.
pub(super) struct Plot<'a> {
    pub time: TimeAxis,
    pub value: ValueAxis,
    pub traces: Vec<Trace<'a>>,
    pub decimals: Option<u8>,
}

/// What is shown of one series.
pub(super) struct Trace<'a> {
    pub name: &'a str,
    points: Vec<(i64, f64)>,
}

impl Trace<'_> {
    fn values(&self) -> impl DoubleEndedIterator<Item = (i64, f64)> {
        self.points.iter().copied().filter(|(_, value)| value.is_finite())
    }
}

impl<'a> Plot<'a> {
    pub fn new(chart: &Chart<'a>) -> Self {
        Self::with_buckets(chart, chart.size.buckets())
    }

    pub fn with_buckets(chart: &Chart<'a>, buckets: usize) -> Self {
        let shown = || chart.series.iter().take(chart.series_max);
        let extent = || {
            let times = shown().flat_map(|series| &series.points).map(|&(ticks, _)| (ticks, ticks));
            times.reduce(|a, b| (a.0.min(b.0), a.1.max(b.1))).unwrap_or_default()
        };
        let range = chart.range.unwrap_or_else(extent);
        let (first, last) = (range.0.min(range.1), range.0.max(range.1));
        let traces: Vec<_> = shown()
            .map(|series| Trace {
                name: &series.name,
                points: select(&series.points, (first, last), buckets),
            })
            .collect();
        let values: Vec<f64> = traces.iter().flat_map(Trace::values).map(|(_, value)| value).collect();
        // A single instant is shown in the middle.
        let margin = if first == last { chart.precision.ticks_per_second() } else { 0 };
        let time = TimeAxis {
            first: first.saturating_sub(margin),
            last: last.saturating_add(margin),
            precision: chart.precision,
            zone: chart.zone,
        };
        Self {
            time,
            value: ValueAxis::new(&values, chart.unit, chart.from_zero, chart.size),
            traces,
            decimals: chart.decimals,
        }
    }

    fn text(&self, value: f64) -> String {
        self.decimals.map_or_else(|| self.value.exact(value), |decimals| fixed(value, decimals))
    }

    /// The stretches between gaps, as fractions of the width from the left and of the height from the bottom.
    pub fn runs(&self, trace: &Trace<'_>) -> Vec<Vec<(f64, f64)>> {
        let place = |&(ticks, value): &(i64, f64)| (self.time.position(ticks), self.value.position(value));
        let runs = trace.points.split(|(_, value)| !value.is_finite()).filter(|run| !run.is_empty());
        runs.map(|run| run.iter().map(place).collect()).collect()
    }

    /// The times at which any series has a value, in order.
    pub fn times(&self) -> Vec<i64> {
        let mut times: Vec<i64> =
            self.traces.iter().flat_map(Trace::values).map(|(ticks, _)| ticks).collect();
        times.sort_unstable();
        times.dedup();
        times
    }

    /// `position|text;…` for `chart.js`.
    pub fn encode_times(&self, times: &[i64]) -> String {
        let encode = |&ticks: &i64| format!("{:.5}|{}", self.time.position(ticks), self.time.exact(ticks));
        times.iter().map(encode).collect::<Vec<_>>().join(";")
    }

    /// `index in times|position|text;…` for `chart.js`.
    pub fn encode_points(&self, trace: &Trace<'_>, times: &[i64]) -> String {
        let encode = |(ticks, value): (i64, f64)| {
            let index = times.partition_point(|&time| time < ticks);
            format!("{index}|{:.3}|{}", self.value.position(value), self.text(value))
        };
        trace.values().map(encode).collect::<Vec<_>>().join(";")
    }

    /// What a screen reader says of the picture.
    pub fn describe(&self, label: &str) -> String {
        let latest = |trace: &Trace<'_>| {
            let (_, value) = trace.values().next_back()?;
            Some(format!("{} {}", trace.name, self.text(value)))
        };
        match self.traces.iter().filter_map(latest).collect::<Vec<_>>().join(", ") {
            values if values.is_empty() => format!("{label}: no data"),
            values => format!("{label}. Last values: {values}. The arrow keys read earlier values."),
        }
    }
}

/// The points from `first` to `last`, downsampled if they are many.
fn select(points: &[(i64, f64)], (first, last): (i64, i64), buckets: usize) -> Vec<(i64, f64)> {
    let inside = || points.iter().copied().filter(|(ticks, _)| (first..=last).contains(ticks));
    if inside().nth(4 * buckets).is_none() {
        return inside().collect();
    }
    let mut downsampler = Downsampler::new(first, last, buckets);
    inside().for_each(|(ticks, value)| downsampler.push(ticks, value));
    downsampler.finish()
}
