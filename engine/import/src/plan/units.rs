//! Reads a column of values such as `9.5 °C` as numbers, if they all have the same unit.

use model::Result;

use super::readings::Readings;
use crate::detect::profile::{ColumnProfile, Profile};
use crate::detect::{Detected, names};
use crate::message::{excerpt, list};
use crate::options::Options;
use crate::parse::is_one_of;
use crate::parse::unit::Unit;
use crate::read::block::Block;
use crate::table::Table;

/// Makes the input remove the units, and returns notes. Tags keep their units, and so do the text columns of `table`.
pub fn remove(detected: &mut Detected, args: &Options, table: Option<&Table>) -> Result<Vec<String>> {
    let found = columns_with_units(detected, table)?;
    let given = detected.input.units.len();
    let certain = found.iter().filter_map(|(column, unit)| Some((*column, unit.clone()?)));
    detected.input.units.extend(certain);
    if detected.input.units.len() > given {
        let without = Profile::of(&detected.input, args, &detected.tags)?;
        let mut with = std::mem::replace(&mut detected.profile, without);
        let readings = Readings::new(detected, args);
        let is_numeric = |column: &usize| {
            detected.profile.column(*column).is_ok_and(|stats| readings.has_only_numbers(stats))
        };
        let guessed = detected.input.units.iter().skip(given).map(|(column, _)| *column);
        let texts: Vec<_> = guessed.filter(|column| !is_numeric(column)).collect();
        detected.input.units.retain(|(column, _)| !texts.contains(column));
        for (stats, original) in detected.profile.columns.iter_mut().zip(&mut with.columns) {
            if texts.contains(&stats.index) {
                std::mem::swap(stats, original);
            }
        }
    }
    let input = &detected.input;
    let removed = input.units.iter().skip(given);
    let removed: Vec<_> =
        removed.map(|(column, unit)| format!("{} ({unit})", names::label(input, *column))).collect();
    let mut notes = Vec::from_iter(
        (!removed.is_empty())
            .then(|| format!("numbers are stored without their unit: {}", list(removed, ", "))),
    );
    for (column, _) in found.iter().filter(|(column, _)| input.unit(*column).is_none()) {
        let example = detected.profile.column(*column)?.first.clone().unwrap_or_default();
        notes.push(format!(
            "{} has values such as {}, which are not read as numbers; if all have one unit, give the column that `unit` \
             and a numeric `type` in a --plan",
            excerpt(&names::label(input, *column)),
            example.text
        ));
    }
    Ok(notes)
}

/// The columns in which most of the first cells seem to have a unit, each with its unit if there is only one and it is certain.
fn columns_with_units(detected: &Detected, table: Option<&Table>) -> Result<Vec<(usize, Option<String>)>> {
    let input = &detected.input;
    let is_open = |stats: &&ColumnProfile| {
        let stored = table.and_then(|table| super::find(&table.columns, &names::label(input, stats.index)));
        stats.first.as_ref().is_some_and(|first| Unit::of(&first.text).is_some())
            && !stats.is_majority(stats.numbers.count(None))
            && input.stated_type(stats.index).is_none()
            && input.unit(stats.index).is_none()
            && stored.is_none_or(|column| column.data_type.is_numeric())
    };
    let values = detected.values.iter().filter_map(|column| detected.profile.columns.get(*column));
    let (open, mut block): (Vec<_>, _) = (values.filter(is_open).collect(), Block::default());
    if open.is_empty() {
        return Ok(Vec::new());
    }
    let mut reader = input.reader()?;
    while reader.next(&mut block)? && block.rows() == 0 {}
    let examine = |stats: &ColumnProfile| {
        let cells = (0..block.rows()).map(|row| block.row(row).cell(stats.index).trimmed());
        let cells = cells.filter(|cell| cell.contains(|c: char| c.is_ascii_digit()));
        let units: Vec<_> = cells.clone().filter_map(Unit::of).collect();
        let first = Unit::of(&stats.first.as_ref()?.text)?;
        // A number without a unit may have another one.
        let is_one = stats.numbers.count(None) == 0 && units.iter().all(|unit| unit.text == first.text);
        let is_west =
            first.text == "W" && is_one_of(input.name(stats.index), &["lon", "long", "lng", "longitude"]);
        let is_certain = !is_west && (first.is_certain || units.iter().any(|unit| unit.is_certain));
        (units.len() * 2 >= cells.count())
            .then(|| (stats.index, (is_one && is_certain).then(|| first.text.to_owned())))
    };
    Ok(open.into_iter().filter_map(examine).collect())
}
