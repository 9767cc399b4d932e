//! Notices a file that replaces the stored rows of another device, in a table without tags.

use model::{DataType, Value, quote_name, quote_text};

use crate::detect::names;
use crate::load::{Job, first_rows};
use crate::message::{excerpt, shell_word};
use crate::table::Table;
use crate::target::Target;

/// Only the times of these first rows are looked up.
const ROWS_MAX: usize = 500;
/// Each takes a query.
const COLUMNS_MAX: usize = 4;

/// A note if a text or an id is constant in the first rows, and a stored row with one of their times has another.
/// The check is only advice, so it gives none if the file or the table cannot be read.
pub(super) fn note(job: &Job<'_>, stored: &Table, target: &Target<'_>) -> Option<String> {
    if !stored.tags.is_empty() || stored.key.is_some() || job.args.allow_repeats {
        return None;
    }
    let fields = Vec::from_iter(job.plan.values.iter().enumerate().filter(|(_, field)| {
        let data_type = field.column.data_type;
        let is_id = data_type.is_integer() && names::is_identifier(&field.column.name);
        (is_id || matches!(data_type, DataType::Varchar(_) | DataType::NChar(_)))
            && stored.columns.iter().any(|column| column.name == field.column.name)
    }));
    if fields.is_empty() {
        return None;
    }
    let rows = first_rows(job, ROWS_MAX).ok()?;
    let times = Vec::from_iter(rows.iter().filter_map(|(_, row)| match row.first() {
        Some(Value::Timestamp(ticks)) => Some(ticks.to_string()),
        _ => None,
    }));
    let times = format!("{} IN ({})", quote_name(&stored.columns.first()?.name), times.join(", "));
    let constants = fields.into_iter().filter_map(|(at, field)| {
        let value = rows.first()?.1.get(at + 1)?;
        let literal = match value {
            Value::Null => return None,
            Value::Text(text) => quote_text(text),
            number => number.to_string(),
        };
        rows.iter().all(|(_, row)| row.get(at + 1) == Some(value)).then_some((&field.column.name, literal))
    });
    constants.take(COLUMNS_MAX).find_map(|(name, literal)| {
        let column = quote_name(name);
        let other = target.first_value(&column, &format!("{times} AND {column} <> {literal}"))?;
        let name = excerpt(name);
        Some(format!(
            "lines with {name}={} replace stored rows with {name}={}, because their times are the same; if these \
             are different devices, import all files into a new table with --tags {}",
            excerpt(&literal),
            excerpt(&other.to_string()),
            shell_word(&name)
        ))
    })
}
