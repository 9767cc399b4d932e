//! A time chart with one line for each series.

use std::collections::BTreeMap;

use arrow::array::{Array as _, ArrayRef, AsArray as _};
use arrow::compute::cast;
use arrow::datatypes::{DataType as Arrow, Float64Type, Int64Type};
use maud::{Html, html};
use model::{Code, DataType, Error, Precision, Result};

use super::{Display, Roles, Setting, VALUES_MAX, milliseconds, rounded};
use crate::pages::dashboards::definition::Width;
use crate::ui::chart::{Census, Chart, Readings, Series, Size};

pub(super) const LINES_MAX: usize = 24;
const DECIMALS: usize = 4;

pub(super) struct Lines<'a> {
    setting: Setting<'a>,
    roles: Roles,
    time: usize,
    precision: Precision,
    /// The first by name, so that neither the choice nor the colours depend on the order of the rows.
    lines: BTreeMap<String, Line>,
    census: Census,
}

struct Line {
    readings: Readings,
    /// The chart itself shortens the digits of a FLOAT.
    is_float: bool,
}

impl<'a> Lines<'a> {
    pub fn new(setting: Setting<'a>) -> Result<Self> {
        let roles = Roles::of(setting.columns, setting.shape);
        let Some(time) = roles.time.filter(|_| !roles.values.is_empty()) else {
            return Err(Error::text(Code::InvalidOperation, "a time chart needs a timestamp and a number")
                .hint(
                    "select ts or _wstart and a numeric column, or make the panel a single value or a table",
                ));
        };
        let precision = setting.columns.get(time).map_or(Precision::Ms, |column| column.precision);
        Ok(Self { setting, roles, time, precision, lines: BTreeMap::new(), census: Census::default() })
    }

    fn add(&mut self, name: &str, (ms, value): (i64, f64), is_float: bool) {
        if let Some(line) = self.lines.get_mut(name) {
            line.readings.push(ms, value);
        } else if value.is_finite() {
            self.census.add(name);
            let line = Line { readings: Readings::default(), is_float };
            self.lines.entry(name.to_owned()).or_insert(line).readings.push(ms, value);
            if self.lines.len() > LINES_MAX {
                self.lines.pop_last();
            }
        }
    }
}

impl Display for Lines<'_> {
    fn rows_max(&self) -> usize {
        VALUES_MAX / self.roles.values.len().max(1)
    }

    fn push(&mut self, arrays: &[ArrayRef], rows: usize) -> Result<()> {
        let converted = |index: usize, to: &Arrow| {
            let array = arrays.get(index).ok_or_else(|| Error::internal("a chart names a missing column"))?;
            cast(array, to).map_err(Error::internal)
        };
        let (times, columns) = (converted(self.time, &Arrow::Int64)?, self.setting.columns);
        let mut values = Vec::new();
        for index in &self.roles.values {
            let numbers = converted(*index, &Arrow::Float64)?;
            values.extend(columns.get(*index).map(|column| (column, numbers)));
        }
        let mut name = String::new();
        for (row, ticks) in times.as_primitive::<Int64Type>().iter().take(rows).enumerate() {
            let Some(ms) = ticks.map(|ticks| milliseconds(ticks, self.precision)) else { continue };
            self.roles.write_keys(&mut name, arrays, row);
            let keys_end = name.len();
            for (column, array) in &values {
                let value = match array.is_valid(row) {
                    true => array.as_primitive::<Float64Type>().value(row),
                    false if self.setting.shape.has_fill => f64::NAN,
                    // A message without this value does not interrupt its line.
                    false => continue,
                };
                name.truncate(keys_end);
                self.roles.write_column(&mut name, &column.name, arrays, row);
                self.add(&name, (ms, value), column.data_type == DataType::Float);
            }
        }
        Ok(())
    }

    fn finish(self: Box<Self>) -> Option<Html> {
        let Self { setting, roles, lines, census, .. } = *self;
        let Setting { panel, shape, period, zone, .. } = setting;
        let names = roles.shown(&Vec::from_iter(lines.keys().map(String::as_str)));
        let series =
            Vec::from_iter(lines.into_values().zip(names).map(|(Line { readings, is_float }, name)| {
                let mut points = readings.finish();
                if !is_float && panel.decimals.is_none() {
                    points.iter_mut().for_each(|(_, value)| *value = rounded(*value, DECIMALS));
                }
                Series { name, points }
            }));
        let times = || series.iter().flat_map(|line| &line.points).map(|(ms, _)| *ms);
        let earliest = times().min()?;
        // A window that is longer than the range starts before it, and may be the only one.
        // The query's own bounds may not hold for all of its rows.
        let shows_rows = period.is_some_and(|period| times().any(|ms| period.contains(ms)));
        let range = period.or(shape.own_period).map(|period| match shows_rows {
            true => (period.first_ms, period.end_ms),
            false => (earliest.min(period.first_ms), times().fold(period.end_ms, i64::max)),
        });
        // With rows in the range, an earlier point is not drawn.
        let partial =
            setting.partial_note("The first point", (shape.has_windows && !shows_rows).then_some(earliest));
        let guides = panel.thresholds.guides();
        let chart = Chart {
            guides: &guides,
            decimals: panel.decimals,
            range,
            from_zero: false,
            size: if panel.width == Width::Full { Size::Wide } else { Size::Half },
            is_zoomable: period.is_some(),
            series_max: LINES_MAX,
            ..Chart::new(&panel.title, &series, zone)
        };
        Some(html! {
            (chart)
            (partial)
            @if let Some(note) = census.note(series.len(), 1) {
                p.panel-note.warning { (note) " Choose a tag value, or group by a tag." }
            }
        })
    }
}
