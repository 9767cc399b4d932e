//! The fields whose column is not simply the field: those with several types, and those with the name of a tag.

use std::collections::{BTreeMap, BTreeSet};

use import::excerpt;
use model::{ColumnDef, DataType, Result, quote_name};

use super::catalog::{Part, quote};
use super::field::{Field, Kind, column_type};
use super::http::Influx;
use super::job::Job;
use super::select::Reader;
use super::sink::is_about_data;
use super::table::{Key, Table, qualified};

/// Gives a field that was boolean and is now a number the type of its numbers, so that queries on today's points keep
/// their answers. If it is now boolean, it stays text, which takes what its writers send.
pub(super) async fn prefer_newest_numbers(source: &Influx, parts: &mut [Part]) -> Result<()> {
    // The time of the newest value, and whether it is boolean.
    let mut newest: BTreeMap<(String, String), (i64, bool)> = BTreeMap::new();
    for part in &*parts {
        for field in part.fields.iter().filter(|field| has_booleans_and_numbers(&field.all_kinds)) {
            for kind in field.counted() {
                let Some(time_ns) = Reader::new(source, part).last_time(field, kind).await? else { continue };
                let found = (time_ns, kind == Kind::Boolean);
                let known = newest.entry((part.measurement.clone(), field.name.clone())).or_insert(found);
                *known = found.max(*known);
            }
        }
    }
    for part in parts {
        for field in part.fields.iter_mut().filter(|field| has_booleans_and_numbers(&field.all_kinds)) {
            if let Some((_, false)) = newest.get(&(part.measurement.clone(), field.name.clone())) {
                field.data_type =
                    column_type(&field.all_kinds.iter().copied().filter(|kind| kind.is_number()).collect());
            }
        }
    }
    Ok(())
}

fn has_booleans_and_numbers(kinds: &BTreeSet<Kind>) -> bool {
    kinds.len() > 1 && kinds.contains(&Kind::Boolean) && !kinds.contains(&Kind::Text)
}

/// What changes for the user, given the columns that the target has after the copy.
pub(super) async fn notes(job: &Job<'_>, parts: &[Part]) -> Result<Vec<String>> {
    let mut measurements: BTreeMap<&str, BTreeMap<&str, &Field>> = BTreeMap::new();
    for part in parts {
        let fields = part.fields.iter().map(|field| (field.name.as_str(), field));
        measurements.entry(&part.measurement).or_default().extend(fields);
    }
    let mut notes = Vec::new();
    for (measurement, fields) in measurements {
        let table = match Table::open(job.connection, job.database, measurement).await {
            // Its points were skipped.
            Err(error) if is_about_data(&error) => None,
            table => table?,
        };
        let Some(table) = table else { continue };
        for (name, field) in fields {
            let Some((_, column)) = table.columns.find(Key::Field(name)) else { continue };
            let types = type_note(&qualified(job.database, measurement), column, field);
            let tag = table.columns.find(Key::Tag(name)).map(|(_, tag)| tag_note(name, column, tag));
            let place = |note| format!("measurement={} field={} {note}", excerpt(measurement), excerpt(name));
            notes.extend(types.into_iter().chain(tag).map(place));
        }
    }
    Ok(notes)
}

fn type_note(table: &str, column: &ColumnDef, field: &Field) -> Option<String> {
    let kinds = &field.all_kinds;
    let (has, is_number) = (|kind| kinds.contains(&kind), column.data_type.is_numeric());
    let mut effects = Vec::new();
    if is_number && has(Kind::Boolean) {
        effects.push("true is 1 and false is 0".to_owned());
    }
    if is_number && has(Kind::Text) {
        effects.push("its strings are numbers, or NULL for a missing-value marker".to_owned());
    }
    if column.data_type == DataType::Double && has(Kind::Integer) {
        effects.push(format!("for operators on integers such as &, write {}::integer", quote(&field.name)));
    }
    if column.data_type.is_string() && kinds.len() > 1 {
        effects.push("queries get all its values as strings".to_owned());
        if !has(Kind::Boolean) {
            effects.push(format!(
                "if its strings are only numbers and markers such as unknown, mean() and arithmetic work after ALTER STABLE \
                 {table} MODIFY COLUMN {} DOUBLE",
                quote_name(&column.name)
            ));
        }
    }
    if effects.is_empty() && kinds.len() == 1 {
        return None;
    }
    let names = Vec::from_iter(kinds.iter().map(|kind| kind.name())).join(" and ");
    effects.insert(0, format!("is {names} in InfluxDB, and {} here", column.data_type.name()));
    Some(effects.join("; "))
}

fn tag_note(name: &str, column: &ColumnDef, tag: &ColumnDef) -> String {
    let (name, column, tag) = (quote(name), quote_name(&column.name), quote_name(&tag.name));
    format!(
        "is also a tag: the tag is {name}::tag in InfluxQL and {tag} in SQL, and the field is {column} in SQL"
    )
}
