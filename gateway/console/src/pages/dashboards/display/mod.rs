//! Shows the rows of a query as lines, as bars, as tiles or as a table. Each keeps a bounded part of them.

mod bars;
mod grid;
mod lines;
#[cfg(test)]
mod tests;
mod tiles;

use std::collections::BTreeSet;

use arrow::array::ArrayRef;
use maud::{Html, html};
use model::{DataType, Error, Precision, Result, Value, Zone};
use query::plan::OutputColumn;
use text::{Style, cell};

use super::definition::{Kind, Panel};
use super::filter::Shape;
use super::range::Period;
use super::tables::GROUP_TAG;
use crate::ui::chart::{Signal, fixed, number};
use crate::ui::format;

/// A chart or tiles read at most this many values of a result.
const VALUES_MAX: usize = 2_000_000;
const LABEL_CHARS_MAX: usize = 200;
const SEPARATOR: &str = " · ";
/// Marks where the name of the table starts in a label.
const BEFORE_TABLE: &str = "\0";

/// What is known before the first row.
#[derive(Clone, Copy)]
pub(super) struct Setting<'a> {
    pub panel: &'a Panel,
    pub columns: &'a [OutputColumn],
    pub shape: &'a Shape,
    /// `None` if the query does not follow the range.
    pub period: Option<Period>,
    pub zone: Zone,
}

impl Setting<'_> {
    /// The colour that the panel's thresholds give to a cell.
    fn signal(self, value: &Value, column: usize) -> Option<Signal> {
        let (thresholds, column) = (&self.panel.thresholds, self.columns.get(column)?);
        thresholds.signal(numeric(value, column)?).filter(|_| thresholds.apply_to(&column.name))
    }

    /// A fraction with the panel's decimals, if it has chosen any.
    fn with_decimals(self, value: &Value, column: usize) -> Option<String> {
        let is_fraction = matches!(value, Value::Float(_) | Value::Double(_) | Value::Text(_));
        let value =
            numeric(value, self.columns.get(column)?).filter(|value| is_fraction && value.is_finite())?;
        Some(fixed(value, self.panel.decimals?))
    }

    /// A note on `subject`, if its window starts at `start_ms` and the query reads only later rows.
    fn partial_note(self, subject: &str, start_ms: Option<i64>) -> Html {
        let first_ms = self.period.or(self.shape.own_period).map(|period| period.first_ms);
        let cut_ms = first_ms.filter(|first_ms| start_ms.is_some_and(|ms| ms < *first_ms));
        html! {
            @if let Some(ms) = cut_ms {
                p.panel-note { (subject) " covers only part of its window, from " (format::time(ms, self.zone)) "." }
            }
        }
    }
}

pub(super) trait Display: Send {
    /// The rows that it reads before it leaves out the rest.
    fn rows_max(&self) -> usize;

    /// Takes the first `rows` of plain arrays, one for each column.
    fn push(&mut self, arrays: &[ArrayRef], rows: usize) -> Result<()>;

    /// `None` if there is nothing to show.
    fn finish(self: Box<Self>) -> Option<Html>;
}

pub(super) fn start<'a>(kind: Kind, setting: Setting<'a>) -> Result<Box<dyn Display + 'a>> {
    Ok(match kind {
        Kind::Chart => Box::new(lines::Lines::new(setting)?),
        Kind::Bar => bars::start(setting)?,
        Kind::Value => Box::new(tiles::Tiles::new(setting)),
        Kind::Table => Box::new(grid::Grid::new(setting)),
        Kind::Alarms => return Err(Error::internal("an alarm panel has no query")),
    })
}

/// The kind of panel that suits a result.
pub(super) fn guess(columns: &[OutputColumn], shape: &Shape) -> Kind {
    let roles = Roles::of(columns, shape);
    let time = roles.time.and_then(|time| columns.get(time));
    match (roles.values.len(), time) {
        (1.., Some(time)) if !time.name.starts_with("last") => Kind::Chart,
        (1..=4, _) if roles.keys.len() <= 1 => Kind::Value,
        _ => Kind::Table,
    }
}

/// Positions of columns.
struct Roles {
    time: Option<usize>,
    /// Together they name a series.
    keys: Vec<usize>,
    values: Vec<usize>,
    /// A last key, which labels show only if the others are ambiguous.
    table: Option<usize>,
}

impl Roles {
    fn of(columns: &[OutputColumn], shape: &Shape) -> Self {
        let mut roles = Self { time: None, keys: Vec::new(), values: Vec::new(), table: None };
        for (index, OutputColumn { name, data_type, .. }) in columns.iter().enumerate() {
            if *data_type == DataType::Timestamp {
                roles.time.get_or_insert(index);
            } else if shape.keys.contains(name)
                || shape.unnamed_keys.contains(&index)
                || (data_type.is_string() && !shape.has_wildcard)
            {
                roles.keys.push(index);
            } else if data_type.is_numeric() || *data_type == DataType::Bool {
                roles.values.push(index);
            }
        }
        if shape.adds_tbname && shape.has_wildcard {
            // The name of the table tells a stream's partitions apart as well as their hash.
            let is_hash =
                |column: &OutputColumn| column.name == GROUP_TAG && column.data_type == DataType::UBigInt;
            roles.keys.retain(|key| !columns.get(*key).is_some_and(is_hash));
        }
        if shape.adds_tbname && roles.keys.len() > 1 {
            roles.table = roles.keys.pop();
        }
        roles
    }

    /// Sets `label` to the keys of a row.
    fn write_keys(&self, label: &mut String, arrays: &[ArrayRef], row: usize) {
        label.clear();
        for (position, array) in self.keys.iter().filter_map(|key| arrays.get(*key)).enumerate() {
            label.push_str(if position == 0 { "" } else { SEPARATOR });
            match client::value_at(array, row) {
                Value::Text(text) => label.push_str(&text),
                other => label.push_str(&cell(&other, Precision::Ms, Zone::UTC, Style::Plain)),
            }
        }
    }

    /// Adds the name of a value's column to the keys in `label`, unless they say enough, and then that of the table.
    fn write_column(&self, label: &mut String, column: &str, arrays: &[ArrayRef], row: usize) {
        if self.keys.is_empty() {
            label.push_str(column);
        } else if self.values.len() > 1 {
            label.extend([SEPARATOR, column]);
        }
        self.write_table(label, arrays, row);
    }

    fn write_table(&self, label: &mut String, arrays: &[ArrayRef], row: usize) {
        let table = self.table.and_then(|table| arrays.get(table)).map(|array| client::value_at(array, row));
        if let Some(Value::Text(table)) = table {
            label.extend([BEFORE_TABLE, table.as_str()]);
        }
    }

    /// The labels as they are shown.
    fn shown(&self, labels: &[&str]) -> Vec<String> {
        let short = Vec::from_iter(labels.iter().map(|&label| {
            label.rsplit_once(BEFORE_TABLE).filter(|_| self.table.is_some()).map_or(label, |(keys, _)| keys)
        }));
        let is_clear = BTreeSet::from_iter(&short).len() == short.len();
        let labels = if is_clear { short.as_slice() } else { labels };
        labels.iter().map(|label| clipped(label.replace(BEFORE_TABLE, SEPARATOR))).collect()
    }
}

fn milliseconds(ticks: i64, precision: Precision) -> i64 {
    ticks.div_euclid(precision.ticks_per_second() / 1_000)
}

/// The number in a cell. A boolean is 0 or 1.
fn numeric(value: &Value, column: &OutputColumn) -> Option<f64> {
    match value {
        Value::Bool(value) => Some(f64::from(u8::from(*value))),
        Value::Int(value) => Some(*value as f64),
        Value::UInt(value) => Some(*value as f64),
        // Widening would put the FLOAT 0.7 below a threshold of 0.7.
        Value::Float(value) => value.to_string().parse().ok(),
        Value::Double(value) => Some(*value),
        Value::Text(decimal) if column.data_type.is_numeric() => decimal.parse().ok(),
        _ => None,
    }
}

/// Rounds to `decimals` places, or a number below 1 to one more significant digit.
fn rounded(value: f64, decimals: usize) -> f64 {
    let text = if value.abs() < 1.0 { format!("{value:.decimals$e}") } else { format!("{value:.decimals$}") };
    text.parse().unwrap_or(value)
}

/// A value for people.
fn value_text(value: &Value, column: &OutputColumn, zone: Zone, decimals: usize) -> String {
    let plain = cell(value, column.precision, zone, Style::Plain);
    match value {
        // The text of a FLOAT lacks the digits that widening would add.
        Value::Float(_) | Value::Double(_) => {
            let finite = plain.parse().ok().filter(|value: &f64| value.is_finite());
            finite.map_or(plain, |value| number(rounded(value, decimals)))
        }
        _ => clipped(plain),
    }
}

fn clipped(mut text: String) -> String {
    if let Some((end, _)) = text.char_indices().nth(LABEL_CHARS_MAX) {
        text.truncate(end);
        text.push('…');
    }
    text
}
