//! Works out how the input is written. Flags override detection; data with two readings is an error that names the flag.

mod choices;
mod clock_ranges;
mod csv_layout;
mod date_order;
mod detected;
pub(super) mod exported;
mod extent;
mod format;
mod format_advice;
mod header;
mod header_names;
mod header_shape;
mod hour_numbers;
mod json_wrapper;
mod key_hashes;
pub(super) mod keys;
mod known_words;
pub(super) mod names;
pub(super) mod numbers;
pub(super) mod profile;
mod short_numbers;
mod side_by_side;
mod stacked_header;
mod thousands;
mod time_column;
pub(super) mod times;
pub(super) mod totals;
mod typed_numbers;
mod zone;

use model::{Code, Error, Result};

use super::message::{excerpt, list};
use super::options::Options;
use super::parse::calendar::month_start;
use super::read::{Input, influx, nem12};
use super::table::Table;
pub(super) use detected::Detected;
pub(super) use format::{is_parquet, names_with, open};
use profile::Profile;

/// Reads all rows and assigns each column its role. `table` is the target, if it exists. A zone that the header names
/// is set in `args`, and so are the table's tags if the file has them.
pub(super) fn columns(
    input: Input,
    args: &mut Options,
    table: Option<&Table>,
    notes: &mut Vec<String>,
) -> Result<Detected> {
    let Some((monthly, mut monthly_args)) = format::with_months(&input, args) else {
        return in_layout(input, args, table, notes);
    };
    // Months come last, because a title such as `March 2026` may stand above other times.
    let mut monthly_notes = notes.clone();
    let detected = in_layout(input, args, table, notes);
    let has_other_times = |detected: &Detected| {
        let first = detected.profile.column(detected.time).ok().and_then(|time| time.first.as_ref());
        first.is_none_or(|first| month_start(&first.text).is_none())
    };
    let has_only_months = |detected: &Detected| {
        !names::is_week(detected.input.name(detected.time))
            && detected
                .profile
                .column(detected.time)
                .is_ok_and(|time| time.times.formatted.count == time.values)
    };
    if !detected.as_ref().is_ok_and(has_other_times)
        && let Ok(months) = in_layout(monthly, &mut monthly_args, table, &mut monthly_notes)
        && has_only_months(&months)
    {
        *args = monthly_args;
        *notes = monthly_notes;
        return Ok(months);
    }
    detected
}

fn in_layout(
    input: Input,
    args: &mut Options,
    table: Option<&Table>,
    notes: &mut Vec<String>,
) -> Result<Detected> {
    notes.extend(influx::apply_zone(&input, args)?);
    let has = |name: &str| names::position(input.names.iter(), name).is_some();
    let tags: Vec<&client::Column> = table.map_or_else(Vec::new, |table| {
        table.tags.iter().filter(|tag| has(&tag.name) || !table.is_hidden(tag)).collect()
    });
    if args.tags.is_empty() && !tags.is_empty() && tags.iter().all(|tag| has(&tag.name)) {
        args.tags = tags.iter().map(|tag| tag.name.clone()).collect();
        notes.push(format!("tags={}, as in {}", list(&args.tags, ","), args.into));
    }
    if !args.states_tags() && table.is_none() && input.source.original_format() == Some(nem12::FORMAT) {
        args.tags = nem12::TAGS.map(str::to_owned).into();
    }
    let mut detected = assign_roles(input, args, table, notes)?;
    if args.time_format.is_none() {
        notes.extend(date_order::settle(&mut detected, args)?);
    }
    notes.extend(thousands::settle(&detected, args)?);
    zone::apply(&mut detected, args, notes)?;
    Ok(detected)
}

fn assign_roles(
    mut input: Input,
    args: &Options,
    table: Option<&Table>,
    notes: &mut Vec<String>,
) -> Result<Detected> {
    if let Some(layout) = input.csv().filter(|layout| !layout.has_header) {
        let has_time = layout.time_column.is_some() || !args.ts.is_empty();
        let planned = &args.plan.columns;
        if !planned.is_empty() && planned.iter().all(|choice| names::is_numbered(&choice.column)) {
            input.names = vec![String::new(); layout.width];
        } else if has_time && table.is_none_or(names::are_numbered) {
            input.names = vec![String::new(); layout.width];
            notes.push("no header: columns are named ts and column_N; a --plan chooses other names".into());
        } else {
            input.names = names::by_position(input.file(), layout, table)?;
            // A column that a later file added is last, wherever that file had it.
            let order = list(input.names.iter().filter(|name| !name.is_empty()), ", ");
            notes.push(format!(
                "no header: cells are matched to the columns of {} by position: {order}",
                args.into
            ));
        }
    }
    names::check_unique(&input)?;
    let has_id = input.names.iter().any(|name| names::is_identifier(name));
    input.refuses_overwrites = (table.is_none() || has_id) && !args.allow_repeats;
    influx::add_value_columns(&mut input, table)?;
    input.time_parts = names::of_flag(&input, &args.origin("ts"), &args.ts)?;
    let tags = names::of_flag(&input, &args.origin("tags"), &args.tags)?;
    choices::apply(&mut input, args)?;
    if let Some(table) = table {
        header_names::check_stored(&input, args, table)?;
    }
    let mut profile = Profile::of(&input, args, &tags)?;
    notes.extend(input.csv().and_then(header_names::repeats_note));
    let mut ignored = side_by_side::select(&mut input, &profile)?;
    if !ignored.is_empty() {
        profile = Profile::of(&input, args, &tags)?;
    }
    let skipped = |column: &usize| input.choice(*column).is_some_and(|choice| choice.is_skipped);
    ignored.extend((0..input.names.len()).filter(skipped));
    ignored
        .extend(names::influx_metadata(&input).into_iter().filter(|column| input.choice(*column).is_none()));
    if input.time_parts.is_empty() {
        input.time_parts =
            time_column::choose(&input, &profile, table, &[&tags[..], &ignored].concat(), notes)?;
        if input.time_parts.len() > 1 {
            profile = Profile::of(&input, args, &tags)?;
        }
    }
    if args.time_format.is_none()
        && let Some(note) = clock_ranges::keep_starts(&mut input, &profile)?
    {
        notes.push(note);
        profile = Profile::of(&input, args, &tags)?;
    }
    if let Some(note) = hour_numbers::add_minutes(&mut input, &profile, args) {
        notes.push(note);
        profile = Profile::of(&input, args, &tags)?;
    }
    if let Some(tag) = tags.iter().find(|tag| input.time_parts.contains(tag)) {
        let text =
            format!("{} {}: the time column cannot be a tag", args.origin("tags"), excerpt(input.name(*tag)));
        return Err(Error::text(Code::InvalidParameters, text));
    }
    let time = input.time_parts.first().copied().unwrap_or_default();
    let has_role = |column: &usize| tags.contains(column) || input.time_parts.contains(column);
    ignored.extend(
        index_and_empty(&input, &profile).into_iter().filter(|column| input.choice(*column).is_none()),
    );
    let (ignored, values): (Vec<_>, Vec<_>) = (0..input.names.len())
        .filter(|column| !has_role(column))
        .partition(|column| ignored.contains(column));
    names::check_positions(&input, &values)?;
    notes.extend(names::ignored_note(&input, &ignored));
    Ok(Detected { input, profile, time, offset: None, tags, values })
}

/// Unnamed columns that are empty or hold the row index of pandas or R.
fn index_and_empty(input: &Input, profile: &Profile) -> Vec<usize> {
    let unnamed = profile.columns.iter().filter(|column| input.name(column.index).is_empty());
    let ignored = unnamed.filter(|column| {
        if input.csv().is_some_and(|csv| !csv.has_header) {
            return column.bytes_max == 0;
        }
        column.values == 0
            || ((column.index == 0 || input.csv().is_none()) && column.numbers.unmarked == column.values)
    });
    ignored.map(|column| column.index).collect()
}
