//! A bar chart: over time windows, or over categories if the rows have no time.

use std::collections::{BTreeMap, BTreeSet};

use arrow::array::ArrayRef;
use client::value_at;
use maud::{Html, html};
use model::{Code, DurationLiteral, Error, Precision, Result, TimeUnit, Value, Zone};

use super::{Display, Roles, Setting, VALUES_MAX, clipped, milliseconds, numeric, rounded};
use crate::pages::dashboards::definition::Panel;
use crate::pages::dashboards::range::{DAY_MS, in_words};
use crate::ui::chart::{Bar, Bars, Census, Guide, SERIES_MAX};
use crate::ui::format;

/// Of all series together.
const BARS_MAX: usize = 2_000;
const CATEGORIES_MAX: usize = 100;
const DECIMALS: usize = 2;

pub(super) fn start<'a>(setting: Setting<'a>) -> Result<Box<dyn Display + 'a>> {
    let mut roles = Roles::of(setting.columns, setting.shape);
    if roles.values.is_empty() {
        return Err(Error::text(Code::InvalidOperation, "a bar chart needs a number")
            .hint("select a numeric column, with _wstart or with the name of each bar"));
    }
    if let Some(time) = roles.time {
        let (series, census) = (BTreeMap::new(), Census::default());
        return Ok(Box::new(Windows { setting, roles, time, series, census, has_twins: false }));
    }
    let has_more_series = roles.values.len() > SERIES_MAX;
    roles.values.truncate(SERIES_MAX);
    Ok(Box::new(Categories { setting, roles, groups: BTreeMap::new(), count: 0, has_more_series }))
}

/// The bar of a cell, if that has a finite number.
fn bar(setting: Setting<'_>, arrays: &[ArrayRef], column: usize, row: usize) -> Option<Bar> {
    let cell = value_at(arrays.get(column)?, row);
    let value = numeric(&cell, setting.columns.get(column)?)?;
    value.is_finite().then(|| Bar { value, signal: setting.signal(&cell, column) })
}

/// The chart itself rounds to the decimals that a panel has chosen.
fn shortened(bar: Bar, panel: &Panel) -> Bar {
    if panel.decimals.is_some() { bar } else { Bar { value: rounded(bar.value, DECIMALS), ..bar } }
}

fn chart<'a, Key>(
    panel: &'a Panel,
    series: &'a [String],
    groups: &'a [(Key, Vec<Option<Bar>>)],
    guides: &'a [Guide],
) -> Bars<'a, Key> {
    Bars { label: &panel.title, series, groups, guides, is_stacked: panel.stacked, decimals: panel.decimals }
}

/// The period of the bars at `times`. If only the windows at midnight have rows, these are daily totals.
fn covered(window: DurationLiteral, times: &BTreeSet<i64>, zone: Zone) -> DurationLiteral {
    let is_midnight =
        |ms: &i64| ms.saturating_add(i64::from(zone.offset_at(ms.div_euclid(1_000))) * 1_000) % DAY_MS == 0;
    let is_short = window.ticks(Precision::Ms).is_some_and(|ms| ms < DAY_MS);
    let is_daily = is_short && times.len() > 1 && times.iter().all(is_midnight);
    if is_daily { DurationLiteral { count: 1, unit: TimeUnit::Day } } else { window }
}

fn warning(text: &str) -> Html {
    html! { p.panel-note.warning { (text) } }
}

struct Windows<'a> {
    setting: Setting<'a>,
    roles: Roles,
    time: usize,
    /// The first by name, each with its newest bars, so that the choice does not depend on the order of the rows. One
    /// bar more than can be drawn shows that some are left out.
    series: BTreeMap<String, BTreeMap<i64, Bar>>,
    census: Census,
    /// Whether a series has several values at one time.
    has_twins: bool,
}

impl Windows<'_> {
    fn add(&mut self, name: &str, ms: i64, bar: Bar) {
        let Some(bars) = self.series.get_mut(name) else {
            self.census.add(name);
            self.series.insert(name.to_owned(), BTreeMap::from([(ms, bar)]));
            if self.series.len() > SERIES_MAX {
                self.series.pop_last();
            }
            return;
        };
        let twin = bars.get(&ms).copied();
        self.has_twins |= twin.is_some();
        bars.insert(ms, twin.filter(|twin| twin.value > bar.value).unwrap_or(bar));
        if bars.len() > BARS_MAX + 1 {
            bars.pop_first();
        }
    }
}

impl Display for Windows<'_> {
    fn rows_max(&self) -> usize {
        VALUES_MAX / self.roles.values.len().max(1)
    }

    fn push(&mut self, arrays: &[ArrayRef], rows: usize) -> Result<()> {
        let (setting, values, mut name) = (self.setting, self.roles.values.clone(), String::new());
        let time = arrays.get(self.time).zip(setting.columns.get(self.time));
        let (times, time) = time.ok_or_else(|| Error::internal("a chart names a missing column"))?;
        for row in 0..rows {
            let Value::Timestamp(ticks) = value_at(times, row) else { continue };
            self.roles.write_keys(&mut name, arrays, row);
            let keys_end = name.len();
            for &index in &values {
                let Some((bar, column)) = bar(setting, arrays, index, row).zip(setting.columns.get(index))
                else {
                    continue;
                };
                name.truncate(keys_end);
                self.roles.write_column(&mut name, &column.name, arrays, row);
                self.add(&name, milliseconds(ticks, time.precision), bar);
            }
        }
        Ok(())
    }

    fn finish(self: Box<Self>) -> Option<Html> {
        let Setting { panel, shape, zone, .. } = self.setting;
        let windows_max = BARS_MAX.checked_div(self.series.len())?;
        let times = BTreeSet::from_iter(self.series.values().flat_map(|bars| bars.keys().copied()));
        let groups = Vec::from_iter(times.iter().skip(times.len().saturating_sub(windows_max)).map(|ms| {
            (
                *ms,
                Vec::from_iter(
                    self.series.values().map(|bars| bars.get(ms).map(|bar| shortened(*bar, panel))),
                ),
            )
        }));
        let series = self.roles.shown(&Vec::from_iter(self.series.keys().map(String::as_str)));
        let guides = panel.thresholds.guides();
        let chart = chart(panel, &series, &groups, &guides);
        let notes = [
            (
                times.len() > windows_max,
                format!(
                    "Only the last {} windows are drawn. Use longer windows.",
                    format::count(windows_max as u64)
                ),
            ),
            (
                self.has_twins,
                "Some rows share their time and series, and only the highest is drawn. Aggregate them."
                    .to_owned(),
            ),
        ];
        let partial = self
            .setting
            .partial_note("A bar that starts before the range", groups.first().map(|(ms, _)| *ms));
        Some(html! {
            (chart.over_time(zone))
            @if let Some(length) = shape.window.map(|length| covered(length, &times, zone)) {
                p.panel-note.bar-period { "Each bar covers " @if length.count == 1 { "one " } (in_words(length)) "." }
            }
            (partial)
            @if let Some(note) = self.census.note(series.len(), 1) {
                p.panel-note.warning { (note) " Choose a tag value, or group by a tag." }
            }
            @for (applies, text) in &notes { @if *applies { (warning(text)) } }
        })
    }
}

struct Categories<'a> {
    setting: Setting<'a>,
    roles: Roles,
    /// The first by label, or by arrival if the query orders its rows. The key ends with the arrival.
    groups: BTreeMap<(String, usize), Category>,
    /// The rows that have a bar.
    count: usize,
    has_more_series: bool,
}

struct Category {
    label: String,
    bars: Vec<Option<Bar>>,
}

impl Display for Categories<'_> {
    fn rows_max(&self) -> usize {
        VALUES_MAX / self.roles.values.len().max(1)
    }

    fn push(&mut self, arrays: &[ArrayRef], rows: usize) -> Result<()> {
        for row in 0..rows {
            let bars =
                Vec::from_iter(self.roles.values.iter().map(|index| bar(self.setting, arrays, *index, row)));
            if bars.iter().all(Option::is_none) {
                continue;
            }
            let mut label = String::new();
            self.roles.write_keys(&mut label, arrays, row);
            self.roles.write_table(&mut label, arrays, row);
            let order = if self.setting.shape.is_ordered { String::new() } else { label.clone() };
            self.count += 1;
            self.groups.insert((order, self.count), Category { label, bars });
            if self.groups.len() > CATEGORIES_MAX {
                self.groups.pop_last();
            }
        }
        Ok(())
    }

    fn finish(self: Box<Self>) -> Option<Html> {
        let Setting { panel, columns, .. } = self.setting;
        let labels =
            self.roles.shown(&Vec::from_iter(self.groups.values().map(|group| group.label.as_str())));
        let bars = self
            .groups
            .values()
            .map(|group| Vec::from_iter(group.bars.iter().map(|bar| bar.map(|bar| shortened(bar, panel)))));
        let groups = Vec::from_iter(labels.into_iter().zip(bars));
        let values = self.roles.values.iter().filter_map(|index| columns.get(*index));
        let series = Vec::from_iter(values.map(|column| clipped(column.name.clone())));
        let guides = panel.thresholds.guides();
        let chart = chart(panel, &series, &groups, &guides);
        let notes = [
            (
                self.count > CATEGORIES_MAX,
                format!(
                    "Only the first {CATEGORIES_MAX} of {} categories are drawn. Choose them with ORDER BY, or choose a tag value.",
                    format::count(self.count as u64)
                ),
            ),
            (self.has_more_series, format!("Only the first {SERIES_MAX} numbers of each row are drawn.")),
        ];
        (!groups.is_empty()).then(|| {
            html! {
                (chart)
                @for (applies, text) in &notes { @if *applies { (warning(text)) } }
            }
        })
    }
}
