//! The column names of a CSV file. Blank and repeated ones are completed from a second header row, or numbered.

use std::collections::{HashMap, HashSet};

use model::limits::NAME_BYTES_MAX;
use model::{Code, Error, Result};
use text::formula;

use super::names::{TimeName, label, numbered};
use crate::message::list;
use crate::options::Options;
use crate::read::Input;
use crate::read::csv_table::CsvLayout;
use crate::read::record::Record;
use crate::table::Table;

pub fn of(layout: &CsvLayout, raw_text: bool) -> Vec<String> {
    let names = of_one_row(layout, raw_text);
    if !layout.has_header {
        return names;
    }
    if layout.upper_words.is_empty() {
        return by_cells(layout, names);
    }
    number_repeats(layout.upper_words.iter().zip(&names).map(|(upper, name)| join(upper, name)).collect())
}

fn by_cells(layout: &CsvLayout, names: Vec<String>) -> Vec<String> {
    number_repeats(with_row_below(layout, &names).or_else(|| with_row_above(layout, &names)).unwrap_or(names))
}

/// Refuses to add a column such as `Out_T` to a table that has it as `Out`, as earlier releases named it.
pub fn check_stored(input: &Input, args: &Options, table: &Table) -> Result<()> {
    let Some(layout) = input.csv().filter(|layout| layout.has_header) else { return Ok(()) };
    let mut plain = of_one_row(layout, args.raw_text || input.sheet.is_some());
    if !layout.upper_words.is_empty() {
        plain = by_cells(layout, plain);
    } else if layout.below.used() == 0 || !repeated(&plain).is_empty() {
        return Ok(());
    }
    let labels = Vec::from_iter((0..input.names.len()).map(|column| label(input, column).to_lowercase()));
    let stored = table.columns.iter().skip(1).chain(&table.tags);
    let stored: HashSet<_> = stored.map(|column| column.name.to_lowercase()).collect();
    let plan_line = |(column, (name, joined)): (usize, (String, &String))| {
        let name = if name.is_empty() { numbered(column) } else { name };
        let is_planned =
            input.choice(column).is_some_and(|choice| choice.is_skipped || choice.name.is_some());
        let is_unfilled = stored.contains(&name.to_lowercase()) && !labels.contains(&name.to_lowercase());
        (is_unfilled && !is_planned && !stored.contains(joined))
            .then(|| format!("{:?} = {{ name = {name:?} }}", input.name(column)))
    };
    let lines = Vec::from_iter(plain.into_iter().zip(&labels).enumerate().filter_map(plan_line));
    if lines.is_empty() {
        return Ok(());
    }
    let text =
        format!("{} names its columns in two rows, but {} has the names of one row", input.file(), args.into);
    Err(Error::text(Code::InvalidColumn, text).hint(format!(
        "pass a --plan that names the table's columns, with each of these on a line below [columns]: {}",
        lines.join("; ")
    )))
}

fn of_one_row(layout: &CsvLayout, raw_text: bool) -> Vec<String> {
    let name = |column| {
        let name = layout.first.cell(column).trimmed();
        // NumPy writes the header as a comment.
        let name =
            name.strip_prefix("# ").filter(|_| column == 0 && layout.time_column == Some(0)).unwrap_or(name);
        if raw_text { name } else { formula::unescape(name) }.to_owned()
    };
    (0..layout.width).map(name).collect()
}

pub fn repeats_note(layout: &CsvLayout) -> Option<String> {
    let names: Vec<_> = layout.first.cells().map(|cell| cell.trimmed().to_owned()).collect();
    let mut repeated = Vec::from_iter(repeated(&names));
    repeated.sort_unstable();
    (layout.has_header && !repeated.is_empty())
        .then(|| format!("repeated column names are made unique: {}", list(repeated, ", ")))
}

/// `Time,Outdoor,,Indoor,` above `,Temp,Hum,Temp,Hum`
fn with_row_below(layout: &CsvLayout, names: &[String]) -> Option<Vec<String>> {
    let lower = |column: usize| match layout.time_column {
        Some(time) if time == column => "",
        _ => layout.below.cell(column).trimmed(),
    };
    let has_gap =
        names.iter().enumerate().skip(1).any(|(column, name)| name.is_empty() && !lower(column).is_empty());
    let merge = |(column, (name, group)): (usize, (&String, &str))| {
        if lower(column).is_empty() || TimeName::of(name) == TimeName::Exact {
            name.clone()
        } else {
            join(group, lower(column))
        }
    };
    let merged: Vec<_> = names.iter().zip(groups(&layout.first, layout)).enumerate().map(merge).collect();
    (has_gap || (!repeated(names).is_empty() && repeated(&merged).is_empty())).then_some(merged)
}

/// `,Power,,Gas,` above `Date,kWh,Estimated,m3,Estimated`
fn with_row_above(layout: &CsvLayout, names: &[String]) -> Option<Vec<String>> {
    let twice = repeated(names);
    let merge = |(column, (name, group)): (usize, (&String, &str))| match name.as_str() {
        "" => layout.above.cell(column).trimmed().to_owned(),
        name if twice.contains(name) => join(group, name),
        name => name.to_owned(),
    };
    let merged: Vec<_> = names.iter().zip(groups(&layout.above, layout)).enumerate().map(merge).collect();
    (!twice.is_empty() && repeated(&merged).is_empty()).then_some(merged)
}

/// For each column, the last cell of `row` up to it that is not blank. The time column heads no group.
fn groups<'a>(row: &'a Record, layout: &CsvLayout) -> Vec<&'a str> {
    let (mut groups, mut group) = (Vec::new(), "");
    for column in 0..layout.width {
        let text = row.cell(column).trimmed();
        if !text.is_empty() {
            let is_time = layout.time_column == Some(column) && TimeName::of(text) > TimeName::No;
            group = if is_time || text.len() > NAME_BYTES_MAX { "" } else { text };
        }
        groups.push(group);
    }
    groups
}

fn join(group: &str, name: &str) -> String {
    if group.is_empty() { name.to_owned() } else { format!("{group}_{name}") }
}

fn repeated(names: &[String]) -> HashSet<&str> {
    let mut seen = HashSet::new();
    names.iter().map(String::as_str).filter(|name| !name.is_empty() && !seen.insert(*name)).collect()
}

/// The second `v` becomes `v_2`, as in an export.
fn number_repeats(mut names: Vec<String>) -> Vec<String> {
    let taken: HashSet<String> = names.iter().cloned().collect();
    let mut counts: HashMap<String, usize> = HashMap::new();
    for name in names.iter_mut().filter(|name| !name.is_empty()) {
        let count = counts.entry(name.clone()).or_default();
        *count += 1;
        if *count > 1 {
            while taken.contains(&format!("{name}_{count}")) {
                *count += 1;
            }
            *name = format!("{name}_{count}");
        }
    }
    names
}
