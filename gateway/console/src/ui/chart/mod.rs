//! Time charts. plotters draws the SVG, `assets/chart.css` colours it and `assets/chart.js` adds hover and zoom.
//!
//! The lines stretch to any width. Text and dots are placed by percentages outside of them, so they keep their size.

mod bars;
mod census;
mod downsample;
mod guides;
mod lines;
mod plot;
mod readings;
#[cfg(test)]
mod tests;
mod time_axis;
mod value_axis;

use maud::{Html, Output, ToHtml, html};
use model::{Precision, Zone};

pub(crate) use self::bars::{Bar, Bars};
pub(crate) use self::census::Census;
use self::downsample::Downsampler;
pub(crate) use self::guides::{Guide, Signal};
use self::plot::{Plot, Trace};
pub(crate) use self::readings::Readings;
use self::time_axis::TimeAxis;
pub(crate) use self::value_axis::{fixed, number};

/// The usual [`Chart::series_max`].
pub(crate) const SERIES_MAX: usize = 12;

/// The most labels of the time axis, by the width at which `chart.css` shows them.
const DENSITIES: [(&str, u8); 3] = [("narrow", 4), ("medium", 7), ("broad", 12)];

/// One line of a chart.
#[derive(Clone, Debug)]
pub(crate) struct Series {
    pub name: String,
    /// Unix ticks and values, sorted by time. A value that is not finite is a gap.
    pub points: Vec<(i64, f64)>,
}

/// What the values measure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Unit {
    Plain,
    Bytes,
    PerSecond,
}

/// The room that a chart is made for. Every chart fills the width of its parent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Size {
    /// Half of the page's width.
    Half,
    /// The page's width.
    Wide,
    /// The page's width, and tall.
    Large,
}

impl Size {
    const fn class(self) -> &'static str {
        match self {
            Self::Half => "half",
            Self::Wide => "wide",
            Self::Large => "large",
        }
    }

    /// One bucket for about two pixels.
    const fn buckets(self) -> usize {
        match self {
            Self::Half => 300,
            Self::Wide | Self::Large => 600,
        }
    }
}

/// Lines over a time axis, with a legend.
pub(crate) struct Chart<'a> {
    /// The accessible name. The page shows its own heading.
    pub label: &'a str,
    pub series: &'a [Series],
    pub precision: Precision,
    pub zone: Zone,
    /// The first and last tick of the time axis, inclusive. Without it, the axis spans the data.
    pub range: Option<(i64, i64)>,
    pub unit: Unit,
    /// The digits after the point of a plain value in the tooltip. Without it, the value has all its digits.
    pub decimals: Option<u8>,
    /// Whether the value axis includes zero.
    pub from_zero: bool,
    pub size: Size,
    pub guides: &'a [Guide],
    /// Whether the chart dispatches `chartzoom` events, which the page answers by replacing it.
    pub is_zoomable: bool,
    /// The chart shows its first series up to this number, and says how many it leaves out. 24 can be told apart.
    pub series_max: usize,
}

impl<'a> Chart<'a> {
    /// A small chart of plain numbers over milliseconds, whose value axis includes zero.
    pub fn new(label: &'a str, series: &'a [Series], zone: Zone) -> Self {
        Self {
            label,
            series,
            precision: Precision::Ms,
            zone,
            range: None,
            unit: Unit::Plain,
            decimals: None,
            from_zero: true,
            size: Size::Half,
            guides: &[],
            is_zoomable: false,
            series_max: SERIES_MAX,
        }
    }
}

impl ToHtml for Chart<'_> {
    fn append_html_to(&self, output: &mut Output) {
        let plot = Plot::new(self);
        let times = plot.times();
        let is_filled = self.from_zero && plot.traces.len() == 1;
        output.push(html! {
            figure.chart.(self.size.class()) aria-label=(self.label) data-zoomable[self.is_zoomable]
                data-first=(plot.time.first) data-last=(plot.time.last) data-times=(plot.encode_times(&times)) {
                div.chart-values aria-hidden="true" {
                    @if !times.is_empty() { @for label in plot.value.labels() { span { (label) } } }
                }
                div.chart-plot role="img" aria-label=(plot.describe(self.label)) tabindex="0" {
                    @if times.is_empty() { p.muted { "No data in this time range" } }
                    svg aria-hidden="true" {
                        @if !times.is_empty() || self.range.is_some() { (time_labels(&plot.time, u8::MAX)) }
                        (lines::grid(plot.value.intervals()))
                        @for (index, trace) in plot.traces.iter().enumerate() {
                            g.chart-series.(colour(index)) data-name=(trace.name)
                                data-points=(plot.encode_points(trace, &times)) {
                                (lines::series(&plot.runs(trace), is_filled.then(|| plot.value.position(0.0))))
                            }
                        }
                        @if !times.is_empty() { (guides::draw(self.guides, &plot.value)) }
                    }
                }
                div.chart-cursor data-keep {}
                figcaption { (self.legend(&plot.traces)) }
            }
        });
    }
}

impl Chart<'_> {
    fn legend(&self, traces: &[Trace<'_>]) -> Html {
        html! {
            @if traces.len() > 1 || self.is_zoomable {
                @for (index, Trace { name, .. }) in traces.iter().enumerate() {
                    button.chart-key.(colour(index)) type="button" aria-pressed="true" title=(name) { (name) }
                }
            }
            @if self.series.len() > self.series_max {
                span.muted { "Showing " (self.series_max) " of " (self.series.len()) " series" }
            }
            @if self.is_zoomable {
                span.chart-zoom {
                    span.muted { "Drag or press + to zoom" }
                    button.chart-reset type="button" disabled[self.range.is_none()] { "Reset zoom" }
                }
            }
        }
    }
}

/// The classes of a series. There are six colours, and each further use has another kind of line.
fn colour(index: usize) -> String {
    let line = ["", " dashed", " dotted"].get(index / 6).unwrap_or(&" long-dashed");
    format!("colour-{}{line}", index % 6)
}

fn time_labels(axis: &TimeAxis, parts_max: u8) -> Html {
    html! {
        @for (class, labels_max) in DENSITIES {
            g.chart-times.(class) {
                @for label in axis.labels(labels_max.min(parts_max)) {
                    @let x = lines::percent(axis.position(label.ticks));
                    line x1=(x) x2=(x) y1="0" y2="100%" {}
                    text x=(x) y="100%" dy="17" { (label.text) }
                    @if let Some(context) = label.context { text x=(x) y="100%" dy="31" { (context) } }
                }
            }
        }
    }
}

/// A line without axes for each row of a table. They share one scale, so that a small count does not look like a large
/// one. They are decoration: each row must also give the current value.
pub(crate) fn sparklines(rows: impl IntoIterator<Item = Vec<(i64, f64)>>) -> Vec<Html> {
    /// The scale reaches at least this count, so that rows which are all small stay flat.
    const TOP_MIN: f64 = 100.0;
    let rows = Vec::from_iter(rows);
    let values = rows.iter().flatten().map(|&(_, value)| value).filter(|value| value.is_finite());
    let top = values.fold(TOP_MIN, f64::max);
    let draw = |points| {
        let series = [Series { name: String::new(), points }];
        let chart = Chart::new("", &series, Zone::UTC);
        let value = value_axis::ValueAxis::new(&[top], chart.unit, true, chart.size);
        let plot = Plot { value, ..Plot::with_buckets(&chart, 24) };
        html! {
            svg.sparkline.colour-0 aria-hidden="true" {
                @for trace in &plot.traces { (lines::series(&plot.runs(trace), Some(0.0))) }
            }
        }
    };
    rows.into_iter().map(draw).collect()
}
