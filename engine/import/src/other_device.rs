//! Notices a file that replaces stored rows, which may be those of another device.

use model::{Code, DataType, Error, Result, Value, quote_name, quote_text};

use crate::detect::names;
use crate::load::{Job, first_rows};
use crate::message::{excerpt, shell_word};
use crate::plan::child_name::Naming;
use crate::plan::field::Field;
use crate::table::Table;
use crate::target::Target;

/// Only the times of these first rows are looked up.
const ROWS_MAX: usize = 500;
/// Each takes a query.
const COLUMNS_MAX: usize = 4;

/// A column that is constant in the first rows, while a stored row with one of their times has another value.
struct Difference {
    name: String,
    /// The file's value, as a literal.
    own: String,
    other: Value,
    /// Whether the column names a device, and a reading differs too. Anything else may be a correction.
    is_loss: bool,
}

/// Refuses a file that would replace the readings of another device. One that may be a correction gets a note.
pub(super) fn check(job: &Job<'_>, stored: &Table, target: &Target<'_>) -> Result<Option<String>> {
    let Some(Difference { name, own, other, is_loss }) = difference(job, stored, target) else {
        return Ok(changed_values(job, stored, target));
    };
    let (name, own, other) = (excerpt(&name), excerpt(&own), excerpt(&other.to_string()));
    let what = format!("replace stored rows with {name}={other}, because their times are the same");
    let remedy = format!(
        "if these are different devices, import all files into a new table with --tags {}",
        shell_word(&name)
    );
    if !is_loss {
        return Ok(Some(format!("lines with {name}={own} {what}; {remedy}")));
    }
    Err(Error::text(
        Code::RowsCollide,
        format!("lines with {name}={own} would {what}: file={}", job.input.file()),
    )
    .hint(format!("{remedy}; --allow-repeats replaces the stored rows")))
}

/// The note on first lines that change stored values. It looks at the series of the first line.
fn changed_values(job: &Job<'_>, stored: &Table, target: &Target<'_>) -> Option<String> {
    if stored.key.is_some()
        || job.args.allow_repeats
        || (job.plan.name.naming == Naming::Given && !job.plan.tags.is_empty())
    {
        return None;
    }
    let (rows, tags) = (first_rows(job, ROWS_MAX).ok()?, 1..=job.plan.tags.len());
    let series = rows.first()?.1.get(tags.clone())?;
    let rows =
        Vec::from_iter(rows.iter().map(|(_, row)| row).filter(|row| row.get(tags.clone()) == Some(series)));
    let time = quote_name(&stored.columns.first()?.name);
    let mut conditions = vec![among_times(&time, rows.iter().copied())];
    for (tag, value) in job.plan.tags.iter().zip(series) {
        let name = quote_name(&tag.column.name);
        conditions.push(
            literal(value).map_or_else(|| format!("{name} IS NULL"), |value| format!("{name} = {value}")),
        );
    }
    let is_stored = |field: &Field| stored.columns.iter().any(|column| column.name == field.column.name);
    let fields =
        Vec::from_iter((tags.end() + 1..).zip(&job.plan.values).filter(|(_, field)| is_stored(field)));
    let columns = fields.iter().map(|(_, field)| quote_name(&field.column.name));
    let columns = Vec::from_iter([time].into_iter().chain(columns)).join(", ");
    let stored_rows = target.rows(&columns, &conditions.join(" AND "));
    let mut changes = stored_rows.iter().filter_map(|old| {
        let row = rows.iter().rfind(|row| row.first() == old.first())?;
        fields.iter().zip(old.iter().skip(1)).find_map(|((at, field), old)| {
            row.get(*at).filter(|new| is_other_value(old, new)).map(|new| (&field.column.name, old, new))
        })
    });
    let (name, old, new) = changes.next()?;
    let [name, old, new] = [name.clone(), digits(old), digits(new)].map(|text| excerpt(&text));
    Some(format!(
        "{} of the first {} lines overwrite stored values, such as {name}={old} with {new}; \
         unless the file is a correction, give each device or quantity its own child table",
        changes.count() + 1,
        rows.len()
    ))
}

/// The condition that the column `time` is the time of one of `rows`.
fn among_times<'r>(time: &str, rows: impl Iterator<Item = &'r Vec<Value>>) -> String {
    let times = rows.filter_map(|row| match row.first() {
        Some(Value::Timestamp(ticks)) => Some(ticks.to_string()),
        _ => None,
    });
    format!("{time} IN ({})", Vec::from_iter(times).join(", "))
}

fn literal(value: &Value) -> Option<String> {
    match value {
        Value::Null => None,
        Value::Text(text) => Some(quote_text(text)),
        number => Some(number.to_string()),
    }
}

/// Other identifiers, such as `run_id`, can change when a file is produced again.
fn names_device(column: &str) -> bool {
    const WORDS: &[&str] = &["device", "dev", "sensor", "meter", "host", "site", "station"];
    let name = column.to_ascii_lowercase().replace(['_', ' ', '-'], "");
    WORDS.contains(&name.strip_suffix("id").or_else(|| name.strip_suffix("name")).unwrap_or(&name))
}

fn digits(value: &Value) -> String {
    match value {
        Value::Float(number) => number.to_string(),
        Value::Double(number) => number.to_string(),
        other => other.to_string(),
    }
}

/// The types differ if the file widens the column.
fn is_other_value(old: &Value, new: &Value) -> bool {
    !old.is_null() && !new.is_null() && old != new && digits(old) != digits(new)
}

/// Looks at text and ids. `None` also if the file or the table cannot be read.
fn difference(job: &Job<'_>, stored: &Table, target: &Target<'_>) -> Option<Difference> {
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
    let time = quote_name(&stored.columns.first()?.name);
    let times = among_times(&time, rows.iter().map(|(_, row)| row));
    // Compares the stored rows that meet `condition` with the lines that replace them.
    let has_other_reading = |label: &str, condition: &str| {
        let readings = Vec::from_iter(job.plan.values.iter().enumerate().filter(|(_, field)| {
            field.column.name != label
                && field.column.data_type.is_numeric()
                && stored.columns.iter().any(|column| column.name == field.column.name)
        }));
        let mut columns = vec![time.clone()];
        columns.extend(readings.iter().map(|(_, field)| quote_name(&field.column.name)));
        target.rows(&columns.join(", "), condition).iter().any(|old| {
            rows.iter().rfind(|(_, row)| row.first() == old.first()).is_some_and(|(_, row)| {
                let mut pairs = readings.iter().zip(old.iter().skip(1));
                pairs.any(|((at, _), old)| row.get(at + 1).is_some_and(|new| is_other_value(old, new)))
            })
        })
    };
    let constants = fields.into_iter().filter_map(|(at, field)| {
        let value = rows.first()?.1.get(at + 1)?;
        let literal = literal(value)?;
        rows.iter().all(|(_, row)| row.get(at + 1) == Some(value)).then_some((&field.column.name, literal))
    });
    constants.take(COLUMNS_MAX).find_map(|(name, literal)| {
        let column = quote_name(name);
        let condition = format!("{times} AND {column} <> {literal}");
        let other = target.first_value(&column, &condition)?;
        let is_loss = names_device(name) && has_other_reading(name.as_str(), condition.as_str());
        Some(Difference { name: name.clone(), own: literal, other, is_loss })
    })
}
