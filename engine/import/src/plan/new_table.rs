//! The database, table and columns that a file needs.

use std::collections::HashSet;

use client::Column;
use model::limits::{NAME_BYTES_MAX, check_columns, check_tags};
use model::{Code, DataType, Error, Precision, Result, VARCHAR_BYTES_MAX, VARCHAR_TAG_BYTES_MAX};

use super::child_name::ChildName;
use super::field::Field;
use super::readings::Readings;
use super::{Plan, only_names_child};
use crate::detect::profile::ColumnProfile;
use crate::detect::{Detected, names};
use crate::export_schema::Role;
use crate::message::{excerpt, list};
use crate::options::Options;
use crate::parse::SECONDS_PER_DAY;
use crate::read::Format;
use crate::read::record::Kind;
use crate::table::{Database, Table};

/// A database that keeps the file's oldest row and every digit of its times.
pub fn database(detected: &Detected, args: &Options, now_s: i64) -> Result<Database> {
    let readings = Readings::new(detected, args);
    let extent = |column: &ColumnProfile| readings.times(column).map(|reading| column.times.extent(&reading));
    let time = extent(detected.profile.column(detected.time)?)?;
    let mut precision = time.precision();
    for column in &detected.profile.columns {
        if detected.input.stated_type(column.index) == Some(DataType::Timestamp) {
            precision = std::cmp::max_by_key(precision, extent(column)?.precision(), |of| of.digits());
        }
    }
    let is_old = now_s.saturating_sub(time.earliest_s) > Database::KEEP_S_DEFAULT - 30 * SECONDS_PER_DAY;
    let keep_s = if is_old { 36_500 * SECONDS_PER_DAY } else { Database::KEEP_S_DEFAULT };
    let (precision, keep_s) = match &detected.input.exported {
        Some(schema) => {
            let keep_days = schema.keep_days.unwrap_or(0);
            (schema.precision, keep_s.max(i64::from(keep_days) * SECONDS_PER_DAY))
        }
        None => (precision, keep_s),
    };
    Ok(Database { precision: args.precision.unwrap_or(precision), keep_s })
}

/// A table whose types hold the file's values. It is checked here, so that a dry run finds what CREATE would refuse.
pub fn table(detected: &Detected, args: &Options, database: Database, now_s: i64) -> Result<Table> {
    let readings = Readings::new(detected, args);
    let is_stored = |column: &&usize| {
        detected.tags.is_empty() || detected.input.name(**column) != names::child_column(&detected.input)
    };
    let exported = detected.input.exported.as_ref();
    let key = exported
        .filter(|schema| args.ts == schema.names(Role::Time))
        .and_then(|schema| schema.names(Role::Key).pop());
    let define = |source: &usize| column(&readings, *source, database.precision);
    let stored = detected.values.iter().filter(is_stored);
    let typed = stored.clone().filter(|source| !readings.has_no_type(**source));
    let mut columns = [&detected.time].into_iter().chain(typed).map(define).collect::<Result<Vec<_>>>()?;
    if columns.len() == 1 && stored.count() > 0 {
        let name = ingest::NO_COLUMN.to_owned();
        columns.push(Column { name, data_type: DataType::Bool, precision: database.precision });
    }
    let tags = detected.tags.iter().map(define).collect::<Result<_>>()?;
    let table = Table { columns, tags, key, times: database.times(now_s).into() };
    check(&table).map(|()| table)
}

/// An existing table with the columns that the file adds to it.
pub fn extended(detected: &Detected, args: &Options, stored: &Table) -> Result<Table> {
    let (readings, name) = (Readings::new(detected, args), ChildName::new(detected, stored, args)?);
    let precision = stored.columns.first().map(|time| time.precision).unwrap_or_default();
    let taken: HashSet<_> =
        stored.columns.iter().chain(&stored.tags).map(|of| of.name.to_lowercase()).collect();
    let mut table = stored.clone();
    for &source in &detected.values {
        let is_new = !taken.contains(&names::label(&detected.input, source).to_lowercase());
        if is_new && !readings.has_no_type(source) && !only_names_child(detected, stored, &name, source) {
            table.columns.push(column(&readings, source, precision)?);
        }
    }
    if table.columns.len() > stored.columns.len() {
        check(&table)?;
    }
    Ok(table)
}

fn column(readings: &Readings<'_>, source: usize, precision: Precision) -> Result<Column> {
    let detected = readings.detected;
    let (stats, is_tag) = (detected.profile.column(source)?, detected.tags.contains(&source));
    let max = if is_tag { VARCHAR_TAG_BYTES_MAX } else { VARCHAR_BYTES_MAX };
    // Rounded up to leave room for the next file.
    let length = |bytes: usize| u16::try_from(bytes.next_power_of_two().max(16)).unwrap_or(max).min(max);
    let data_type = match detected.input.stated_type(source) {
        _ if source == detected.time => DataType::Timestamp,
        Some(exact) if detected.input.exact_type(source).is_some() => exact,
        Some(DataType::Varchar(_)) => DataType::Varchar(length(stats.bytes_max)),
        Some(DataType::NChar(_)) => DataType::NChar(length(stats.bytes_max)),
        Some(DataType::Varbinary(_)) => DataType::Varbinary(length(stats.bytes_max.saturating_sub(2) / 2)),
        Some(declared) => declared,
        None if is_boolean(stats, is_tag) => DataType::Bool,
        None => numeric_type(readings, stats, is_tag)?.unwrap_or(DataType::Varchar(length(stats.bytes_max))),
    };
    Ok(Column { name: names::label(&detected.input, source), data_type, precision })
}

fn is_boolean(stats: &ColumnProfile, is_tag: bool) -> bool {
    let is_all_words = stats.booleans == stats.values && !stats.has_infinity;
    // As NULL, `unknown` and `NA` would be one device.
    is_all_words && stats.count(Kind::String) < stats.values && !(is_tag && stats.null_words > 0)
}

/// Names the new text columns that a user may take for numbers, booleans or times.
pub fn notes(detected: &Detected, plan: &Plan) -> Vec<String> {
    let input = &detected.input;
    // Parquet has strings wherever its writer did not know better.
    let is_foreign_parquet = matches!(input.format, Format::Parquet(_)) && input.exported.is_none();
    let note = |why: &str, applies: fn(&ColumnProfile) -> bool| {
        let texts = plan.values.iter().filter(|field| {
            matches!(field.column.data_type, DataType::Varchar(_))
                && input.planned_type(field.source).is_none()
                && (is_foreign_parquet || input.declared_type(field.source).is_none())
                && detected.profile.column(field.source).is_ok_and(applies)
        });
        let labels: Vec<_> = texts.map(|field| &field.label).collect();
        (!labels.is_empty())
            .then(|| format!("{} stored as text: {why}; a --plan chooses another type", list(labels, ", ")))
    };
    let numbers =
        note("the numbers are in quotes, and either look like identifiers or are mixed with text", |stats| {
            stats.count(Kind::String) == stats.values && stats.is_majority(stats.numbers.count(None))
        });
    let booleans =
        note("true and false are in quotes or among other values", |stats| stats.is_majority(stats.booleans));
    let times = note("a query reads such times in its own zone, not in the file's", |stats| {
        stats.is_majority(stats.times.dates()) && stats.times.has_time_of_day()
    });
    numbers.into_iter().chain(booleans).chain(times).collect()
}

/// Names the columns of an existing table that keep another type than the plan's.
pub fn kept_types_note(detected: &Detected, plan: &Plan) -> Option<String> {
    let differs = |field: &&Field| {
        let stored = field.column.data_type;
        detected.input.planned_type(field.source).is_some_and(|planned| {
            planned != stored
                && !(planned.has_length() && planned.length() == 0 && planned.name() == stored.name())
        })
    };
    let kept = plan.values.iter().chain(&plan.tags).filter(differs);
    let kept: Vec<_> =
        kept.map(|field| format!("{} {}", field.column.name, field.column.data_type)).collect();
    (!kept.is_empty())
        .then(|| format!("the plan's types apply only to new columns; the table keeps {}", list(kept, ", ")))
}

fn numeric_type(readings: &Readings<'_>, stats: &ColumnProfile, is_tag: bool) -> Result<Option<DataType>> {
    let numbers = &stats.numbers;
    let is_text =
        stats.count(Kind::String) == stats.values && (is_tag || !readings.has_quoted_numbers(stats));
    if is_text || !stats.is_majority(numbers.count(readings.args.decimal)) {
        return Ok(None);
    }
    // Home Assistant's history has the states of sensors and switches in one column.
    let input = &readings.detected.input;
    let is_state = input.name(stats.index) == "state" && input.names.iter().any(|name| name == "entity_id");
    if is_state && numbers.count(None) < stats.values {
        return Ok(None);
    }
    if !is_tag {
        return Ok(numbers.data_type(readings.mark(stats)?, stats.has_infinity));
    }
    // A tag identifies a device, so any doubt makes it text.
    let is_safe = !numbers.merges_tags && !stats.has_infinity && stats.null_words == 0;
    let mark = readings.mark(stats).ok().filter(|mark| is_safe && numbers.count(Some(*mark)) == stats.values);
    Ok(mark.and_then(|mark| numbers.data_type(mark, false)))
}

fn check(table: &Table) -> Result<()> {
    let mut seen = HashSet::new();
    for Column { name, .. } in table.columns.iter().chain(&table.tags) {
        if name.len() > NAME_BYTES_MAX {
            return Err(Error::with(Code::InvalidIdentifier, excerpt(name)).hint(format!(
                "a column name has at most {NAME_BYTES_MAX} bytes; shorten it in the file or in a --plan"
            )));
        }
        if !seen.insert(name) {
            return Err(Error::with(Code::DuplicateColumn, excerpt(name))
                .hint("give one of the columns another name, in the file or in a --plan"));
        }
    }
    if table.columns.len() < 2 {
        return Err(Error::text(Code::CsvCell, "the file has no column besides the time and the tags")
            .hint("a table needs at least one column of values"));
    }
    check_columns(table.columns.iter().map(|column| (column.name.as_str(), column.data_type)), None)?;
    if table.tags.is_empty() {
        return Ok(());
    }
    check_tags(table.tags.iter().map(|tag| (tag.name.as_str(), tag.data_type)), None)
}
