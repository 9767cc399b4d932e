//! A chart for each numeric column of a series, over a period that ends at its last reading.

use maud::{Html, html};
use model::{DataType, Precision, Result, Zone, format_timestamp, quote_name, quote_text};
use serde_json::Value;

use super::tables::{Column, Table};
use crate::pages::devices::statements::{select, time_ms};
use crate::ui::chart::{Chart, Readings, Series, Size};
use crate::ui::{self, format};
use crate::web::Operator;

const HOUR_MS: i64 = 3_600_000;
const DAY_MS: i64 = 24 * HOUR_MS;
/// A chart has the lowest and the highest value of each of this many windows.
const WINDOWS: i64 = 600;
const CHARTS_MAX: usize = 24;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Period {
    /// The value of the parameter `period`.
    pub name: &'static str,
    pub label: &'static str,
    ms: i64,
}

impl Period {
    const DAY: Self = Self { name: "1d", label: "24 hours", ms: DAY_MS };
    const YEAR: Self = Self { name: "365d", label: "1 year", ms: 365 * DAY_MS };
    pub const ALL: [Self; 5] = [
        Self { name: "1h", label: "1 hour", ms: HOUR_MS },
        Self::DAY,
        Self { name: "7d", label: "7 days", ms: 7 * DAY_MS },
        Self { name: "30d", label: "30 days", ms: 30 * DAY_MS },
        Self::YEAR,
    ];

    /// The shortest one from a day on that is as long as `span_ms`.
    pub fn covering(span_ms: i64) -> Self {
        Self::ALL.into_iter().find(|period| period.ms >= span_ms.max(DAY_MS)).unwrap_or(Self::YEAR)
    }

    /// A longer one takes too much work to be drawn every two seconds.
    pub const fn is_live(self) -> bool {
        self.ms <= Self::DAY.ms
    }
}

pub(super) async fn draw(
    operator: &Operator,
    table: &Table,
    name: &str,
    period: Period,
    last_ms: i64,
) -> Result<Html> {
    let numeric =
        table.columns.iter().filter(|it| it.data_type.is_numeric() || it.data_type == DataType::Bool);
    let mut columns = Vec::from_iter(numeric);
    let left_out = columns.len().saturating_sub(CHARTS_MAX);
    columns.truncate(CHARTS_MAX);
    if columns.is_empty() {
        return Ok(ui::empty("Nothing to chart", "This device has no numeric column."));
    }
    let start = format_timestamp(last_ms.saturating_sub(period.ms), Precision::Ms, Zone::UTC);
    let sql = format!(
        "SELECT FIRST(_rowts) AS `#time`{} FROM {} WHERE _rowts >= {} INTERVAL({}s)",
        String::from_iter(columns.iter().enumerate().map(|(index, column)| extremes(index, column))),
        table.sibling(name),
        quote_text(&start),
        period.ms / WINDOWS / 1_000,
    );
    let rows = select(operator, &sql).await?;
    let size = if columns.len() == 1 { Size::Wide } else { Size::Half };
    let chart = |index: usize, column: &Column| {
        let (mut readings, aliases) = (Readings::default(), [format!("#min{index}"), format!("#max{index}")]);
        for row in &rows {
            let Some(time_ms) = time_ms(row, "#time") else { continue };
            for value in aliases.iter().map(|alias| row.get(alias)).filter_map(Value::as_f64) {
                readings.push(time_ms, value);
            }
        }
        let series = [Series { name: column.name.clone(), points: readings.finish() }];
        let chart = Chart { from_zero: false, size, ..Chart::new(&column.name, &series, operator.zone) };
        html! { div data-key=(column.name) { h3 { (column.name) } (chart) } }
    };
    Ok(html! {
        div.series-charts { @for (index, column) in columns.iter().enumerate() { (chart(index, column)) } }
        p.muted.table-note {
            (period.label) " up to the last reading, at " (format::time(last_ms, operator.zone)) "."
            @if left_out > 0 { " Only the first " (CHARTS_MAX) " numeric columns are charted." }
        }
    })
}

fn extremes(index: usize, column: &Column) -> String {
    let value = match quote_name(&column.name) {
        name if column.data_type == DataType::Bool || column.data_type.is_decimal() => {
            format!("CAST({name} AS DOUBLE)")
        }
        name => name,
    };
    format!(", MIN({value}) AS `#min{index}`, MAX({value}) AS `#max{index}`")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_period_shows_the_newest_readings_of_any_rate() {
        let spans = [0, DAY_MS, DAY_MS + 1, 19 * DAY_MS, 4_000 * DAY_MS];
        assert_eq!(spans.map(|span| Period::covering(span).name), ["1d", "1d", "7d", "30d", "365d"]);
    }
}
