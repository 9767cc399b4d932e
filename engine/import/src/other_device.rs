//! Notices a file that replaces the stored rows of another device, in a table without tags.

use model::{Code, DataType, Error, Result, Value, quote_name, quote_text};

use crate::detect::names;
use crate::load::{Job, first_rows};
use crate::message::{excerpt, shell_word};
use crate::table::Table;
use crate::target::Target;

/// Only the times of these first rows are looked up.
const ROWS_MAX: usize = 500;
/// Each takes a query.
const COLUMNS_MAX: usize = 4;

/// Refuses the file if the column that differs is named like an identifier. Other text, such as a status, may be a
/// correction, and gets a note.
pub(super) fn check(job: &Job<'_>, stored: &Table, target: &Target<'_>) -> Result<Option<String>> {
    let Some((name, own, other)) = difference(job, stored, target) else { return Ok(None) };
    let is_identifier = names_device(&name);
    let (name, own, other) = (excerpt(&name), excerpt(&own), excerpt(&other.to_string()));
    let what = format!("replace stored rows with {name}={other}, because their times are the same");
    let remedy = format!(
        "if these are different devices, import all files into a new table with --tags {}",
        shell_word(&name)
    );
    if !is_identifier {
        return Ok(Some(format!("lines with {name}={own} {what}; {remedy}")));
    }
    Err(Error::text(
        Code::RowsCollide,
        format!("lines with {name}={own} would {what}: file={}", job.input.file()),
    )
    .hint(format!("{remedy}; --allow-repeats replaces the stored rows")))
}

fn names_device(column: &str) -> bool {
    const WORDS: &[&str] = &["device", "dev", "sensor", "host", "hostname", "site", "station"];
    names::is_identifier(column) || WORDS.iter().any(|word| word.eq_ignore_ascii_case(column))
}

/// A text or an id that is constant in the first rows, while a stored row with one of their times has another: the
/// column, the file's literal and the stored value. `None` also if the file or the table cannot be read.
fn difference(job: &Job<'_>, stored: &Table, target: &Target<'_>) -> Option<(String, String, Value)> {
    if !stored.tags.is_empty() || stored.key.is_some() || job.args.allow_repeats {
        return None;
    }
    let mut fields = Vec::from_iter(job.plan.values.iter().enumerate().filter(|(_, field)| {
        let data_type = field.column.data_type;
        let is_id = data_type.is_integer() && names::is_identifier(&field.column.name);
        (is_id || matches!(data_type, DataType::Varchar(_) | DataType::NChar(_)))
            && stored.columns.iter().any(|column| column.name == field.column.name)
    }));
    if fields.is_empty() {
        return None;
    }
    fields.sort_by_key(|(_, field)| !names_device(&field.column.name));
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
        Some((name.clone(), literal, other))
    })
}
