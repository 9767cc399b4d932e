//! A kept result as a time chart, with the choice of its columns.

mod series;

use std::sync::Arc;

use axum::Extension;
use client::Column;
use gateway_http::Params;
use maud::{Html, html};
use model::{Code, DataType, Error, Result, Zone};

use self::series::{Choice, Lines, NAME_CHARS_MAX};
use super::results::{Kept, Results, Spool};
use super::table::{bar, clip, rows_text};
use crate::pages::labels::Labels;
use crate::ui::chart::{Chart, SERIES_MAX, Size};
use crate::ui::{self, Tone};
use crate::web::{Operator, Reply, fragment};

pub(super) const PATH: &str = "/console/query/chart";

/// The parameters `time`, `value` (repeated) and `split` are column positions. `from` and `to` are inclusive ticks.
pub(super) async fn draw(operator: Operator, Extension(results): Extension<Arc<Results>>) -> Reply {
    let kept = results.find(&operator)?;
    let operator = Arc::new(operator);
    let (source, request) = (Arc::clone(&kept), Arc::clone(&operator));
    let drawing = tokio::task::spawn_blocking(move || read(&source.spool, &request.params));
    let content = match drawing.await.map_err(Error::internal)?? {
        Some(mut drawing) => {
            Box::pin(label(&operator, &mut drawing.lines)).await;
            let (kept, zone) = (Arc::clone(&kept), operator.zone);
            tokio::task::spawn_blocking(move || render(&kept, drawing, zone))
                .await
                .map_err(Error::internal)?
        }
        None => {
            let next_step =
                "Select a TIMESTAMP column, such as ts or _wstart, and at least one numeric column.";
            ui::empty("This result cannot be charted", next_step)
        }
    };
    Ok(fragment(html! { (bar(&kept, PATH, &html! {})) (content) }))
}

struct Drawing {
    choice: Choice,
    zoom: Option<(i64, i64)>,
    lines: Lines,
}

/// `None` if the result lacks a time or a value. It blocks.
fn read(spool: &Spool, params: &Params) -> Result<Option<Drawing>> {
    let Some(choice) = choose(spool, params)? else { return Ok(None) };
    let ticks = |name| params.parse(name, "a time in ticks", |text| text.parse::<i64>().ok());
    let zoom = ticks("from")?.zip(ticks("to")?).map(|(from, to)| (from.min(to), from.max(to)));
    let lines = series::read(spool, &choice, zoom)?;
    Ok(Some(Drawing { choice, zoom, lines }))
}

/// Puts the tags of a table in the place of its generated name.
async fn label(operator: &Operator, lines: &mut Lines) {
    let mut labels = Labels::default();
    for key in &lines.keys {
        labels.look_up(operator, None, key).await;
        let Some(label) = labels.get(key) else { continue };
        for series in &mut lines.series {
            if let Some(rest) = series.name.strip_prefix(key.as_str()) {
                series.name = format!("{}{rest}", clip(label, NAME_CHARS_MAX));
            }
        }
    }
}

fn is_time(data_type: DataType) -> bool {
    data_type == DataType::Timestamp
}

fn is_value(data_type: DataType) -> bool {
    data_type.is_numeric() || data_type == DataType::Bool
}

fn is_text(data_type: DataType) -> bool {
    matches!(data_type, DataType::Varchar(_) | DataType::NChar(_))
}

fn is_key(data_type: DataType) -> bool {
    is_text(data_type) || data_type.is_integer() || data_type == DataType::Bool
}

fn select(columns: &[Column], test: fn(DataType) -> bool) -> impl Iterator<Item = (usize, &Column)> {
    columns.iter().enumerate().filter(move |(_, column)| test(column.data_type))
}

fn render(kept: &Kept, Drawing { choice, zoom, lines }: Drawing, zone: Zone) -> Html {
    let (Lines { series, rows, note, .. }, columns) = (lines, kept.spool.columns());
    let chart = Chart {
        precision: columns.get(choice.time).map_or(model::Precision::Ms, |column| column.precision),
        range: zoom,
        from_zero: false,
        size: Size::Large,
        is_zoomable: true,
        ..Chart::new("Result over time", &series, zone)
    };
    html! {
        (form(kept, &choice, zoom))
        @if let Some(note) = note {
            (ui::notice(Tone::Warning, html! { (note) " Choose fewer values, or filter with WHERE." }))
        }
        @if choice.values.is_empty() {
            (ui::empty("No values are chosen", "Choose at least one above."))
        } @else {
            (chart)
            p.muted #charted {
                "Drawn from " (rows_text(rows)) @if zoom.is_some() { " in this range" }
                ". Dense lines keep their highest and lowest values."
            }
        }
    }
}

/// The columns that the parameters name, or else the defaults. `None` if the result lacks a time or a value.
fn choose(spool: &Spool, params: &Params) -> Result<Option<Choice>> {
    let columns = spool.columns();
    let first = |test| select(columns, test).next().map(|(index, _)| index);
    let (Some(time), Some(_)) = (first(is_time), first(is_value)) else { return Ok(None) };
    let position = |text: &str, test: fn(DataType) -> bool| {
        let index = text.parse::<usize>().ok();
        index.filter(|index| columns.get(*index).is_some_and(|column| test(column.data_type))).ok_or_else(
            || {
                Error::with(Code::InvalidParameters, format!("the chart cannot use column={text}"))
                    .hint("choose one of the columns that the page offers")
            },
        )
    };
    if let Some(time) = params.get("time") {
        let values =
            params.pairs().filter(|(name, _)| *name == "value").map(|(_, text)| position(text, is_value));
        return Ok(Some(Choice {
            time: position(time, is_time)?,
            values: values.collect::<Result<_>>()?,
            split: params.get("split").map(|text| position(text, is_key)).transpose()?,
        }));
    }
    let table = select(columns, is_text).find(|(_, column)| column.name == "tbname").map(|(index, _)| index);
    let split = match (table, first(is_text)) {
        (None, Some(text)) => series::has_few_keys(spool, text)?.then_some(text),
        _ => table,
    };
    let values = select(columns, is_value).map(|(index, _)| index);
    Ok(Some(Choice {
        time,
        values: values.take(if split.is_some() { 1 } else { SERIES_MAX }).collect(),
        split,
    }))
}

fn form(kept: &Kept, choice: &Choice, zoom: Option<(i64, i64)>) -> Html {
    let columns = kept.spool.columns();
    let options = |test, chosen| {
        html! {
            @for (index, column) in select(columns, test) {
                option value=(index) selected[Some(index) == chosen] { (column.name) }
            }
        }
    };
    html! {
        form.actions #chart-columns action=(PATH) aria-label="Chart columns" {
            input type="hidden" name="result" value=(kept.id);
            input type="hidden" name="from" value=[zoom.map(|(from, _)| from)];
            input type="hidden" name="to" value=[zoom.map(|(_, to)| to)];
            label for="chart-time" { "Time" }
            select #chart-time name="time" { (options(is_time, Some(choice.time))) }
            label for="chart-split" { "Split by" }
            select #chart-split name="split" { option value="" { "(nothing)" } (options(is_key, choice.split)) }
            div.actions.values role="group" aria-label="Values" {
                @for (index, column) in select(columns, is_value) {
                    label {
                        input id={ "chart-value-" (index) } type="checkbox" name="value" value=(index)
                            checked[choice.values.contains(&index)];
                        (column.name)
                    }
                }
            }
        }
    }
}
