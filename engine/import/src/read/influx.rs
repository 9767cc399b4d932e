//! The annotations of InfluxDB 2's CSV: `#timezone`, and `#datatype`, by whose types the column `_value` is split.

use model::{DataType, Result, Zone};

use super::input::Input;
use super::lines::Lines;
use super::value_columns::ValueColumns;
use crate::message::excerpt;
use crate::options::Options;
use crate::table::Table;

const VALUE: &str = "_value";

/// The values that can share a column.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Class {
    Number,
    Bool,
    Text,
}

impl Class {
    fn of(data_type: DataType) -> Self {
        match data_type {
            DataType::Bool => Self::Bool,
            number if number.is_numeric() => Self::Number,
            _ => Self::Text,
        }
    }

    /// Its column if another class has `_value`.
    fn column(self) -> &'static str {
        match self {
            Self::Number => "_value_number",
            Self::Bool => "_value_bool",
            Self::Text => "_value_text",
        }
    }
}

/// Sets the zone that `#timezone` names above the header, unless `--tz` is given. Returns a note if there is such a line.
pub fn apply_zone(input: &Input, args: &mut Options) -> Result<Option<String>> {
    let header = input.csv().map_or(0, |csv| csv.first.line);
    let mut lines = Lines::open(&input.source, input.encoding);
    while lines.number() + 1 < header && lines.advance()? {
        let Some(rest) = lines.text().strip_prefix("#timezone") else { continue };
        let zone = rest.trim_matches(|c: char| c.is_whitespace() || ",;:=".contains(c));
        let named = format!("the zone {} of line {}", excerpt(zone), lines.number());
        return Ok(Some(match &args.zone {
            Some(given) => format!("times are read in --tz {given}, which overrides {named}"),
            None if Zone::parse(zone).is_none() => format!("{named} is unknown, and not applied; give --tz"),
            None => {
                args.zone = Some(zone.to_owned());
                format!("times without an offset are read in {named}; --tz selects another zone")
            }
        }));
    }
    Ok(None)
}

/// Reads the annotations, and adds a column to `input` for each further class. `table` is the target, if it exists.
pub fn add_value_columns(input: &mut Input, table: Option<&Table>) -> Result<()> {
    let Some(csv) = input.csv().filter(|csv| csv.is_influx()) else { return Ok(()) };
    let Some(source) = input.names.iter().position(|name| name == VALUE) else { return Ok(()) };
    let runs = annotated_runs(input, csv.dialect.delimiter, source)?;
    let has = |class: &Class| runs.iter().any(|(_, of)| Class::of(*of) == *class);
    let classes: Vec<_> = [Class::Number, Class::Bool, Class::Text].into_iter().filter(has).collect();
    let stored = table.and_then(|table| table.columns.iter().find(|column| column.name == VALUE));
    let owner = stored.map(|column| Class::of(column.data_type)).or(classes.first().copied());
    let mut columns = ValueColumns { source, ..ValueColumns::default() };
    for class in classes {
        let column = if Some(class) == owner { source } else { input.names.len() };
        if column != source {
            input.names.push(class.column().to_owned());
            columns.added += 1;
        }
        let own: Vec<_> = runs.iter().filter(|(_, of)| Class::of(*of) == class).collect();
        columns.runs.extend(own.iter().map(|(line, _)| (*line, column)));
        if own.iter().all(|(_, of)| !of.is_integer()) {
            columns.types.extend(own.first().map(|(_, of)| (column, *of)));
        }
    }
    columns.runs.sort_unstable();
    input.value_columns = columns;
    Ok(())
}

/// The lines at which `#datatype` gives `column` another type.
fn annotated_runs(input: &Input, delimiter: u8, column: usize) -> Result<Vec<(u64, DataType)>> {
    let (mut lines, mut runs) = (Lines::open(&input.source, input.encoding), Vec::<(u64, DataType)>::new());
    while lines.advance()? {
        if !lines.text().starts_with("#datatype") {
            continue;
        }
        let data_type = match lines.text().split(char::from(delimiter)).nth(column).unwrap_or_default() {
            "double" => DataType::Double,
            "long" | "unsignedLong" => DataType::BigInt,
            "boolean" => DataType::Bool,
            _ => DataType::Varchar(0),
        };
        if runs.last().is_none_or(|(_, last)| *last != data_type) {
            runs.push((lines.number(), data_type));
        }
    }
    Ok(runs)
}
