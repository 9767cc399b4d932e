//! Bar charts, whose bars start at zero. Bars over time have the cursor of a time chart. Bars of categories lie in rows, so
//! that every name and value can be read at any width. The series of a group are side by side, or stacked.

use maud::{Html, Output, ToHtml, html};
use model::{Precision, Zone};

use super::guides::{self, Guide, Signal};
use super::lines::{self, percent};
use super::time_axis::TimeAxis;
use super::value_axis::{ValueAxis, fixed, number};
use super::{Size, Unit, colour, time_labels};
use crate::ui::format;

/// The part of a window's width that its bars take.
const FILLED: f64 = 0.8;
/// As a fraction of the chart's width.
const WIDTH_MIN: f64 = 0.001;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Bar {
    /// Finite.
    pub value: f64,
    pub signal: Option<Signal>,
}

/// Groups of bars. A key is a window's start in Unix milliseconds, in ascending order, or the name of a category.
pub(crate) struct Bars<'a, Key> {
    /// The accessible name.
    pub label: &'a str,
    /// The names of the series. Twelve can be told apart.
    pub series: &'a [String],
    /// Each has a place for each series.
    pub groups: &'a [(Key, Vec<Option<Bar>>)],
    pub guides: &'a [Guide],
    /// Whether each bar of a group starts where the previous one of its sign ends.
    pub is_stacked: bool,
    /// The digits after the point. Without it, a value has all its digits.
    pub decimals: Option<u8>,
}

impl<Key> Bars<'_, Key> {
    fn axis(&self) -> ValueAxis {
        let spans = self
            .groups
            .iter()
            .flat_map(|(_, bars)| (0..bars.len()).filter_map(|index| self.span(bars, index)));
        ValueAxis::new(&Vec::from_iter(spans.map(|(_, _, end)| end)), Unit::Plain, true, Size::Half)
    }

    /// The bar at `index` of a group, and the values at which it starts and ends.
    fn span(&self, bars: &[Option<Bar>], index: usize) -> Option<(Bar, f64, f64)> {
        let bar = (*bars.get(index)?)?;
        let below = bars.iter().take(if self.is_stacked { index } else { 0 }).flatten();
        let start = sum(below.map(|other| other.value).filter(|other| (*other < 0.0) == (bar.value < 0.0)));
        Some((bar, start, sum([start, bar.value].into_iter())))
    }

    fn number(&self, value: f64) -> String {
        self.decimals.map_or_else(|| number(value), |decimals| fixed(value, decimals))
    }

    fn text(&self, bar: Bar) -> String {
        let value = self.number(bar.value);
        bar.signal.map_or_else(|| value.clone(), |signal| format!("{} {value}", signal.mark))
    }

    /// The bars of a group that are side by side.
    const fn abreast(&self) -> usize {
        if self.is_stacked { 1 } else { self.series.len() }
    }

    /// The colour of a threshold fills a bar only if no series has to be told from another.
    fn fill(&self, bar: Bar) -> Option<&'static str> {
        Signal::attribute(bar.signal).filter(|_| self.series.len() == 1)
    }

    /// Otherwise it marks the bar's end.
    fn cap(&self, bar: Bar) -> Option<&'static str> {
        Signal::attribute(bar.signal).filter(|_| self.series.len() > 1)
    }
}

/// Stays finite.
fn sum(values: impl Iterator<Item = f64>) -> f64 {
    values.fold(0.0, |sum, value| (sum + value).clamp(f64::MIN, f64::MAX))
}

impl Bars<'_, i64> {
    /// Each group is centred on its time, where the axis has its label.
    pub fn over_time(&self, zone: Zone) -> Html {
        let times = || self.groups.iter().map(|(ms, _)| *ms);
        let step_ms =
            times().zip(times().skip(1)).map(|(a, b)| b.saturating_sub(a)).min().unwrap_or(0).max(2);
        let time = TimeAxis {
            first: times().next().unwrap_or(0).saturating_sub(step_ms / 2),
            last: times().next_back().unwrap_or(0).saturating_add(step_ms / 2),
            precision: Precision::Ms,
            zone,
        };
        let windows = time.last.abs_diff(time.first) as f64 / step_ms as f64;
        // A few windows do not fill the chart.
        let width = FILLED / windows.max(3.0) / self.abreast() as f64;
        // More labels than windows would name times between the bars.
        let labels_max = (1..u8::MAX).find(|count| f64::from(*count) > windows).unwrap_or(u8::MAX);
        let encoded =
            Vec::from_iter(times().map(|ms| format!("{:.5}|{}", time.position(ms), time.exact(ms))));
        let value = self.axis();
        let zero = percent(1.0 - value.position(0.0));
        html! {
            figure.chart.bars aria-label=(self.label) data-times=(encoded.join(";")) {
                div.chart-values aria-hidden="true" { @for label in value.labels() { span { (label) } } }
                div.chart-plot role="img" aria-label={ (self.label) ". The arrow keys read the bars." } tabindex="0" {
                    svg aria-hidden="true" {
                        @if let [(ms, _)] = self.groups {
                            @let start = format::time(*ms, zone);
                            g.chart-times.narrow.medium.broad {
                                text x="50%" y="100%" dy="17" { (start.trim_end_matches(" 00:00:00")) }
                            }
                        } @else {
                            (time_labels(&time, labels_max))
                        }
                        (lines::grid(value.intervals()))
                        @for (index, name) in self.series.iter().enumerate() {
                            (self.columns(index, name, (&time, &value), width))
                        }
                        line.chart-zero x1="0" x2="100%" y1=(zero) y2=(zero) {}
                        (guides::draw(self.guides, &value))
                    }
                }
                div.chart-cursor data-keep {}
                figcaption {
                    @if self.series.len() > 1 {
                        @for (index, name) in self.series.iter().enumerate() {
                            button.chart-key.(colour(index)) type="button" aria-pressed="true" title=(name) { (name) }
                        }
                    }
                }
            }
        }
    }

    /// The bars of the series at `index`, with the data of `chart.js`.
    fn columns(&self, index: usize, name: &str, (time, value): (&TimeAxis, &ValueAxis), width: f64) -> Html {
        let groups = self.groups.iter().enumerate();
        let bars =
            Vec::from_iter(groups.filter_map(|(at, (ms, bars))| Some((at, *ms, self.span(bars, index)?))));
        let points = bars
            .iter()
            .map(|(at, _, (bar, _, end))| format!("{at}|{:.3}|{}", value.position(*end), self.text(*bar)));
        let offset = ((index % self.abreast()) as f64 - self.abreast() as f64 / 2.0) * width;
        let width = width.max(WIDTH_MIN);
        html! {
            g.chart-series.(colour(index)) data-name=(name) data-points=(Vec::from_iter(points).join(";")) {
                @for (_, ms, (bar, start, end)) in &bars {
                    @let left = time.position(*ms) + offset;
                    @let (start, end) = (value.position(*start), value.position(*end));
                    rect x=(percent(left)) y=(percent(1.0 - end.max(start))) width=(percent(width))
                        height=(percent((end - start).abs())) data-signal=[self.fill(*bar)] {}
                    @if let Some(signal) = self.cap(*bar) {
                        @let y = percent(1.0 - end);
                        line.bar-cap x1=(percent(left)) x2=(percent(left + width)) y1=(y) y2=(y) data-signal=(signal) {}
                    }
                }
            }
        }
    }
}

impl ToHtml for Bars<'_, String> {
    fn append_html_to(&self, output: &mut Output) {
        let axis = self.axis();
        output.push(html! {
            figure.bars.bar-list aria-label=(self.label) {
                dl tabindex="0" {
                    @for (name, bars) in self.groups {
                        dt title=(name) { (name) }
                        @if self.is_stacked && self.series.len() > 1 { (self.stack(name, bars, &axis)) } @else {
                            @for (index, (series, bar)) in self.series.iter().zip(bars).enumerate() {
                                @if let Some(bar) = bar {
                                    dd.(colour(index)) title={ (name) ", " (series) ": " (self.text(*bar)) } {
                                        (self.row(&self.segment(bars, index, &axis), &axis))
                                        span.number {
                                            @if let Some(signal) = bar.signal { (signal) }
                                            (self.number(bar.value))
                                        }
                                    }
                                }
                            }
                        }
                    }
                }
                @if self.series.len() > 1 {
                    figcaption {
                        @for (index, name) in self.series.iter().enumerate() { span.chart-key.(colour(index)) { (name) } }
                    }
                }
            }
        });
    }
}

impl Bars<'_, String> {
    /// One row with all bars of a group, and their total.
    fn stack(&self, name: &str, bars: &[Option<Bar>], axis: &ValueAxis) -> Html {
        let parts = self
            .series
            .iter()
            .zip(bars)
            .filter_map(|(series, bar)| Some(format!("{series}: {}", self.text((*bar)?))));
        let total = sum(bars.iter().flatten().map(|bar| bar.value));
        let segments =
            html! { @for index in 0..bars.len() { g.(colour(index)) { (self.segment(bars, index, axis)) } } };
        html! {
            dd title={ (name) ", " (Vec::from_iter(parts).join(", ")) } {
                (self.row(&segments, axis))
                // Adding fractions leaves an error in the last digits.
                span.number { (self.number(format!("{total:.12e}").parse().unwrap_or(total))) }
            }
        }
    }

    fn segment(&self, bars: &[Option<Bar>], index: usize, axis: &ValueAxis) -> Html {
        html! {
            @if let Some((bar, start, end)) = self.span(bars, index) {
                @let (start, end) = (axis.position(start), axis.position(end));
                rect x=(percent(end.min(start))) y="15%" width=(percent((end - start).abs())) height="70%"
                    data-signal=[self.fill(bar)] {}
                @if let Some(signal) = self.cap(bar) {
                    line.bar-cap x1=(percent(end)) x2=(percent(end)) y1="15%" y2="85%" data-signal=(signal) {}
                }
            }
        }
    }

    fn row(&self, bars: &Html, axis: &ValueAxis) -> Html {
        let zero = axis.position(0.0);
        html! {
            svg aria-hidden="true" {
                (bars)
                line.chart-zero x1=(percent(zero)) x2=(percent(zero)) y1="0" y2="100%" {}
                @for guide in self.guides.iter().filter(|guide| axis.holds(guide.value)) {
                    @let x = percent(axis.position(guide.value));
                    g.chart-guide data-signal=[Signal::attribute(guide.signal)] { line x1=(x) x2=(x) y1="0" y2="100%" {} }
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY_MS: i64 = 86_400_000;

    fn group<Key>(key: Key, values: &[f64]) -> (Key, Vec<Option<Bar>>) {
        (key, values.iter().map(|&value| value.is_finite().then_some(Bar { value, signal: None })).collect())
    }

    fn over_time(groups: &[(i64, Vec<Option<Bar>>)]) -> String {
        let series = ["a".to_owned(), "b".to_owned()];
        bars(&series, groups).over_time(Zone::UTC).into_string()
    }

    fn bars<'a, Key>(series: &'a [String], groups: &'a [(Key, Vec<Option<Bar>>)]) -> Bars<'a, Key> {
        Bars { label: "", series, groups, guides: &[], is_stacked: false, decimals: None }
    }

    #[test]
    fn stacked_bars_start_where_the_previous_one_of_their_sign_ends() {
        let (series, values) = (["a", "b", "c"].map(str::to_owned), [1.0, -1.0, 3.0]);
        let windows = [group(0, &values)];
        let chart = Bars { is_stacked: true, ..bars(&series, &windows) }.over_time(Zone::UTC).into_string();
        for (y, height) in [(60, 20), (80, 20), (0, 60)] {
            let rect = format!(r#"x="36.67%" y="{y}.00%" width="26.67%" height="{height}.00%""#);
            assert!(chart.contains(&rect), "{rect} in {chart}");
        }
        let rows = [group("r".to_owned(), &values), group("s".to_owned(), &[0.1, f64::NAN, 0.2])];
        let chart = Bars { is_stacked: true, ..bars(&series, &rows) }.to_html().into_string();
        assert!(chart.contains(r#"x="40.00%" y="15%" width="60.00%""#), "{chart}");
        assert!(
            chart.contains(">3<") && chart.contains(">0.3<") && chart.contains("r, a: 1, b: -1, c: 3"),
            "{chart}"
        );
        let huge = [group(0, &[f64::MAX; 3])];
        let chart = Bars { is_stacked: true, ..bars(&series, &huge) }.over_time(Zone::UTC).into_string();
        assert!(!chart.contains("NaN") && !chart.contains("inf%"), "{chart}");
    }

    #[test]
    fn bars_stand_side_by_side_on_zero_and_a_missing_window_leaves_a_gap() {
        let chart = over_time(&[
            group(0, &[4.0, -1.0]),
            group(DAY_MS, &[2.0, f64::NAN]),
            group(3 * DAY_MS, &[1.0, 1.0]),
        ]);
        for rect in [
            r#"x="2.50%" y="0.00%" width="10.00%" height="80.00%""#,
            r#"x="12.50%" y="80.00%" width="10.00%" height="20.00%""#,
            r#"x="87.50%" y="60.00%" width="10.00%" height="20.00%""#,
        ] {
            assert!(chart.contains(rect), "{rect} in {chart}");
        }
        assert!(chart.contains(r#"data-points="0|0.000|-1;2|0.400|1""#), "{chart}");
        assert!(chart.contains(">Jan 2<") && !chart.contains(">12:00<"), "{chart}");
    }

    #[test]
    fn a_lone_window_and_extreme_numbers_are_drawn() {
        assert!(over_time(&[group(DAY_MS, &[0.0, 0.0])]).contains(">1970-01-02<"));
        let extreme = over_time(&[group(i64::MIN, &[f64::MAX, 0.0]), group(i64::MAX, &[f64::MIN, 1e-300])]);
        assert!(!extreme.contains("NaN") && !extreme.contains("inf%"), "{extreme}");
    }

    #[test]
    fn categories_share_one_baseline() {
        let groups = [group("<up>".to_owned(), &[4.0]), group("down".to_owned(), &[-1.0])];
        let guides = [2.0, 99.0].map(|value| Guide { value, signal: None });
        let chart = Bars { guides: &guides, ..bars(&["v".to_owned()], &groups) }.to_html();
        let chart = chart.into_string();
        assert!(chart.contains(r#"x="20.00%" y="15%" width="80.00%""#), "{chart}");
        assert!(chart.contains(r#"x="0.00%" y="15%" width="20.00%""#), "{chart}");
        assert_eq!((chart.matches("chart-guide").count(), chart.contains("<up>")), (2, false));
    }
}
