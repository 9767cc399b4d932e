//! The newest rows of series.

use std::collections::BTreeMap;

use model::{DataType, Result, Zone, quote_name};
use serde_json::Value;

use super::tables::{Column, Table};
use crate::pages::devices::statements::{select, text_list, time_ms};
use crate::rows::Row;
use crate::ui::format;
use crate::web::Operator;

/// Further columns of a table are not read.
const COLUMNS_MAX: usize = 200;

/// One row of a series.
pub(super) struct Reading {
    pub time_ms: Option<i64>,
    /// The names of the columns that are not NULL, and their values.
    pub values: Vec<(String, String)>,
}

/// The last row of each of these series that has one, by its name.
pub(super) async fn last(
    operator: &Operator,
    table: &Table,
    names: &[&str],
) -> Result<BTreeMap<String, Reading>> {
    let items = items(table, "LAST_ROW");
    let (from, names) = (table.quoted(), text_list(names.iter().copied()));
    let sql = format!("SELECT tbname, {items} FROM {from} WHERE tbname IN ({names}) GROUP BY tbname");
    let rows = select(operator, &sql).await?;
    Ok(rows.iter().map(|row| (row.text("tbname").to_owned(), reading(table, row, operator.zone))).collect())
}

/// The newest rows of one series, the newest first.
pub(super) async fn newest(
    operator: &Operator,
    table: &Table,
    name: &str,
    count: usize,
) -> Result<Vec<Reading>> {
    let sql = format!(
        "SELECT {} FROM {} ORDER BY _rowts DESC LIMIT {count}",
        items(table, ""),
        table.sibling(name)
    );
    Ok(select(operator, &sql).await?.iter().map(|row| reading(table, row, operator.zone)).collect())
}

fn columns(table: &Table) -> impl Iterator<Item = (usize, &Column)> {
    table.columns.iter().filter(|column| !column.data_type.is_blob()).take(COLUMNS_MAX).enumerate()
}

/// The time and each column as the argument of `function`. Their aliases are positions, so that they hide no column.
fn items(table: &Table, function: &str) -> String {
    let values =
        columns(table).map(|(index, it)| format!(", {function}({}) AS `#{index}`", quote_name(&it.name)));
    format!("{function}(_rowts) AS `#time`{}", String::from_iter(values))
}

fn reading(table: &Table, row: &Row, zone: Zone) -> Reading {
    let values = columns(table).filter_map(|(index, column)| {
        let alias = format!("#{index}");
        let text = match row.get(&alias) {
            Value::Null => return None,
            _ if column.data_type == DataType::Timestamp => format::time(time_ms(row, &alias)?, zone),
            Value::String(text) => text.clone(),
            Value::Number(number) if number.is_f64() => rounded(number.as_f64()?),
            other => other.to_string(),
        };
        Some((column.name.clone(), text))
    });
    Reading { time_ms: time_ms(row, "#time"), values: values.collect() }
}

/// With three decimals, or with three digits if it is below 0.1.
fn rounded(value: f64) -> String {
    let text = if value.abs() < 0.1 { format!("{value:.2e}") } else { format!("{value:.3}") };
    match text.parse::<f64>().unwrap_or(value) {
        value if value != 0.0 && !(1e-6..1e15).contains(&value.abs()) => format!("{value:e}"),
        value => value.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rounding_keeps_a_counters_digits_and_a_small_value() {
        let values = [82_617.500_000_1, 16.615_684, -0.000_123_456, 0.0, 21.0, 1e300, 1.234_5e-20];
        assert_eq!(values.map(rounded), ["82617.5", "16.616", "-0.000123", "0", "21", "1e300", "1.23e-20"]);
    }
}
