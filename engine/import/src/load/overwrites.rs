//! Chooses the tags of a new table, and refuses a file whose different rows would overwrite each other.

use std::cmp::Reverse;
use std::collections::HashSet;

use model::limits::NAME_BYTES_MAX;
use model::{Code, DataType, Error, Result, quote_name};
use sql::collisions::Identifier;

use super::collisions::{Apart, Collisions, resolve};
use super::stored::tags_key;
use super::{Job, Observer, Outcome, first_rows, load_lines};
use crate::detect::keys::{Keys, is_device};
use crate::detect::names::TimeName;
use crate::detect::profile::Profile;
use crate::detect::{Detected, names};
use crate::message::{fixed_zone_flag, list, printable, shell_word};
use crate::options::Options;
use crate::parse::calendar::Calendar;
use crate::plan::child_name::Naming;
use crate::plan::field::Field;
use crate::plan::{Plan, new_table};
use crate::table::Table;

/// Shorter numbers may be counts or levels.
const METER_DIGITS_MIN: usize = 6;
/// If few values recur in this many first rows, a column holds row numbers or messages, and names no devices.
const NUMBERED_ROWS: std::ops::RangeInclusive<usize> = 100..=5_000;
const ALLOW_REPEATS: &str = "--allow-repeats keeps the last line of each time, and logs the other values";

/// If most rows of a new table would overwrite each other, takes the only choice of tags, and returns a note.
pub fn choose_tags(detected: &mut Detected, args: &mut Options, now_s: i64) -> Result<Option<String>> {
    if args.allow_repeats || !args.tags.is_empty() || detected.input.exported.is_some() {
        return Ok(None);
    }
    let table = new_table::table(detected, args, new_table::database(detected, args, now_s)?, now_s)?;
    let plan = Plan::new(detected, &table, args)?;
    if detected.profile.keys.columns != [detected.time] {
        detected.profile.keys = Keys::of(&detected.input, &[detected.time])?;
    }
    let (input, sample) = (&detected.input, &detected.profile.keys.sample);
    let identifiers = identifiers(&plan, input.names.len());
    let tags = sample.collision(&identifiers).map(|collision| collision.tags).unwrap_or_default();
    let labels: Vec<_> = tags.iter().map(|tag| names::label(input, *tag)).collect();
    let meters = with_meter_numbers(&identifiers, detected);
    // An account or a meter is preferred to the address that goes with it.
    let keep_named = |(column, identifier): (usize, &Identifier)| {
        if names::is_identifier(input.name(column)) { *identifier } else { Identifier::No }
    };
    let named: Vec<_> = meters.iter().enumerate().map(keep_named).collect();
    if !(1..plan.values.len()).contains(&tags.len())
        || tags
            .iter()
            .any(|tag| input.name(*tag).is_empty() || input.name(*tag) == names::child_column(input))
        || ![&identifiers, &meters, &named].into_iter().any(|columns| sample.is_only_choice(&tags, columns))
        || Job::new(input, args, plan).is_ok_and(|job| has_few_repeats(&load_lines(&job, None, &Quiet)))
    {
        return Ok(None);
    }
    let note = format!(
        "tags={}, which keeps rows with the same time apart; --tags selects others",
        list(&labels, ",")
    );
    args.tags = labels;
    detected.values.retain(|column| !tags.contains(column));
    detected.profile = Profile::of(&detected.input, args, &tags)?;
    detected.tags = tags;
    Ok(Some(note))
}

/// Fails if most lines lose values, if a text or id column tells colliding lines apart, or if a clock change makes them
/// collide. It blocks. In the first case, `suggest` gets the tags that would keep the rows apart.
/// `create_database` is the statement for a database that does not exist yet.
pub fn check(
    job: &Job<'_>,
    detected: &Detected,
    create_database: Option<&str>,
    suggest: &dyn Fn(&[String]),
) -> Result<()> {
    if job.args.allow_repeats {
        return Ok(());
    }
    let (key, guessed) = (key_columns(job), &detected.profile.keys);
    let exact = (guessed.columns != key).then(|| Keys::of(job.input, &key)).transpose()?;
    let (keys, identifiers) =
        (exact.as_ref().unwrap_or(guessed), identifiers(&job.plan, job.input.names.len()));
    let (sampled, labels) = (keys.sample.collision(&identifiers), labels(job, detected, &identifiers));
    let times = detected.profile.column(detected.time)?.times.extent(&job.plan.time.times);
    if sampled.is_none() && !times.has_skipped_time && (labels.is_empty() || keys.are_distinct()) {
        return Ok(());
    }
    let Outcome { rows, repeats, .. } = load_lines(job, None, &Quiet);
    let resolve = |apart: &Apart| resolve(job, &repeats, apart, None);
    let (all, is_much) = (resolve(&Apart::default())?, |found: &Collisions| found.replaced_lines * 5 > rows);
    let sampled = sampled.filter(|_| is_much(&all) || !repeats.are_all_marked());
    let (file, counts) =
        (job.input.file(), format!("rows={rows} repeats={}", all.repeats.max(repeats.count)));
    if sampled.as_ref().is_some_and(|collision| collision.tags.is_empty())
        && let Some(time) = finer_time(job, detected, &key)
    {
        let hint =
            format!("pass --ts {}; {ALLOW_REPEATS}", shell_word(&printable(name_in_file(job, time).chars())));
        return Err(Error::with(Code::RowsCollide, format!("file={file} {counts}")).hint(hint));
    }
    let position = |tag: &usize| job.plan.values.iter().position(|field| field.source == *tag);
    let columns = sampled.iter().flat_map(|collision| &collision.tags).filter_map(position).collect();
    let mut apart = Apart { columns, moved: all.moved.is_some() };
    let mut left = if apart.moved || !apart.columns.is_empty() { resolve(&apart)? } else { all.clone() };
    // Each column is tried, so that the advised command is not refused in its turn.
    let mut second_key = None;
    while let Some((column, makes_tag)) = best_label(job, detected, &labels, &left, &apart)? {
        second_key = second_key.or((!makes_tag).then_some(column));
        apart.columns.push(column);
        left = resolve(&apart)?;
    }
    let moved = if apart.moved {
        resolve(&Apart { moved: false, columns: apart.columns.clone() })?.moved
    } else {
        None
    };
    if sampled.as_ref().is_some_and(|collision| collision.tags.is_empty()) && is_much(&left) {
        apart.columns.clear();
    }
    let advice = Advice::new(job, &apart.columns, second_key, moved);
    let line = apart.columns.iter().filter_map(|column| all.differences.get(*column)?.1).min();
    let text = match (&sampled, line, moved) {
        (Some(_), ..) => format!("{}: file={file}", Code::RowsCollide.message()),
        (None, Some(line), _) => {
            let fields = apart.columns.iter().filter_map(|column| job.plan.values.get(*column));
            let names = list(fields.map(|field| &field.label), ", ");
            format!("lines that differ in {names} would overwrite each other: file={file} line={line}")
        }
        (None, None, Some((line, _))) => format!(
            "a time that a clock change skips in {} would overwrite a later time: file={file} line={line}",
            job.args.zone_name()
        ),
        (None, None, None) => return Ok(()),
    };
    if sampled.is_some() && !advice.tags.is_empty() && advice.second_key.is_none() {
        suggest(&advice.tag_names());
    }
    Err(Error::text(Code::RowsCollide, format!("{text} {counts}")).hint(advice.hint(create_database)))
}

/// For an existing table, fails only if an id column tells colliding lines apart. Other differences may be corrections.
pub fn check_existing(job: &Job<'_>, detected: &Detected) -> Result<()> {
    let mut ids = labels(job, detected, &identifiers(&job.plan, job.input.names.len()));
    ids.retain(|at| {
        job.plan.key != Some(*at)
            && job.plan.values.get(*at).is_some_and(|field| names::is_identifier(&field.label))
    });
    let (key, guessed) = (key_columns(job), &detected.profile.keys);
    if job.args.allow_repeats || ids.is_empty() || (guessed.columns == key && guessed.are_distinct()) {
        return Ok(());
    }
    let all = resolve(job, &load_lines(job, None, &Quiet).repeats, &Apart::default(), None)?;
    let mut differing =
        ids.iter().filter_map(|at| Some((job.plan.values.get(*at)?, all.differences.get(*at)?.1?)));
    let Some((id, line)) = differing.next() else { return Ok(()) };
    let (name, file) = (printable(id.label.chars()), job.input.file());
    let text = format!(
        "lines that differ in {name} would overwrite each other: file={file} line={line} repeats={}",
        all.repeats
    );
    Err(Error::text(Code::RowsCollide, text).hint(format!(
        "import all files into a new table, whose tags or key have that column; {ALLOW_REPEATS}"
    )))
}

/// The input columns that identify a row.
fn key_columns(job: &Job<'_>) -> Vec<usize> {
    let composite = job.plan.key.and_then(|key| job.plan.values.get(key)).map(|field| field.source);
    [job.plan.time.source].into_iter().chain(job.plan.name.columns()).chain(composite).collect()
}

/// The name that flags use. A plan may give the column another one in the table.
fn name_in_file(job: &Job<'_>, field: &Field) -> String {
    match job.input.name(field.source) {
        "" => names::numbered(field.source),
        name => name.to_owned(),
    }
}

/// A column of Unix times that keeps the rows apart if it replaces the time, which is the first column of `key`.
fn finer_time<'a>(job: &'a Job<'_>, detected: &Detected, key: &[usize]) -> Option<&'a Field> {
    job.plan.values.iter().find(|field| {
        let key = Vec::from_iter(key.iter().skip(1).copied().chain([field.source]));
        TimeName::of(&field.label) > TimeName::No
            && detected
                .profile
                .column(field.source)
                .is_ok_and(|stats| stats.is_majority(stats.times.epochs()))
            && Keys::of(job.input, &key).is_ok_and(|keys| keys.sample.is_unique())
    })
}

/// The positions of the text and id columns among the plan's values. Other times, such as a period's end, are neither.
fn labels(job: &Job<'_>, detected: &Detected, identifiers: &[Identifier]) -> Vec<usize> {
    let is_label = |field: &Field| match identifiers.get(field.source) {
        Some(Identifier::Text) => detected
            .profile
            .column(field.source)
            .is_ok_and(|text| !text.is_majority(text.times.dates_and_clocks())),
        Some(Identifier::Integer) => names_device(field),
        _ => false,
    };
    job.plan.values.iter().enumerate().filter(|(_, field)| is_label(field)).map(|(at, _)| at).collect()
}

fn names_device(field: &Field) -> bool {
    names::is_identifier(&field.label) || is_device(&field.label)
}

/// Of the `labels` in which colliding lines still differ, the one that most likely names a device, and whether it can be a tag.
fn best_label(
    job: &Job<'_>,
    detected: &Detected,
    labels: &[usize],
    found: &Collisions,
    apart: &Apart,
) -> Result<Option<(usize, bool)>> {
    let differing =
        Vec::from_iter(labels.iter().filter(|at| !apart.columns.contains(at)).filter_map(|&at| {
            let (rows, _) = found.differences.get(at).filter(|(rows, _)| *rows > 0)?;
            Some((at, job.plan.values.get(at)?, *rows))
        }));
    if differing.is_empty() {
        return Ok(None);
    }
    let first = first_rows(job, *NUMBERED_ROWS.end())?;
    let bytes =
        |field: &Field| detected.profile.columns.get(field.source).map_or(0, |column| column.bytes_max + 1);
    let first_cell = |field: &Field| detected.profile.columns.get(field.source)?.first.as_ref();
    let tags = job.plan.tags.iter().chain(apart.columns.iter().filter_map(|at| job.plan.values.get(*at)));
    let name_bytes = job.args.into.table.len() + tags.map(bytes).sum::<usize>();
    let ranks = differing.into_iter().filter_map(|(at, field, rows)| {
        let place = 1 + job.plan.tags.len() + at;
        let values: HashSet<_> =
            first.iter().filter_map(|(_, row)| row.get(place..=place)).map(tags_key).collect();
        let values_max = if names_device(field) { first.len().saturating_sub(1) } else { first.len() / 2 };
        let numbers_rows = values.len() > values_max && NUMBERED_ROWS.contains(&first.len());
        let is_last_column = apart.columns.len() + 1 == job.plan.values.len();
        let is_unfit = numbers_rows || is_last_column || name_bytes + bytes(field) > NAME_BYTES_MAX;
        // Nested JSON that cannot name a device holds readings.
        let is_reading = is_unfit
            && first_cell(field).is_some_and(|cell| cell.text.starts_with('{') && cell.text.contains(':'));
        (!is_reading).then(|| (is_unfit, !names_device(field), Reverse(rows), values.len(), at))
    });
    Ok(ranks.min().map(|(is_unfit, .., at)| (at, !is_unfit)))
}

/// How to import a refused file without loss.
struct Advice<'a> {
    job: &'a Job<'a>,
    /// With those that the import has already. Empty if no further tags help.
    tags: Vec<&'a Field>,
    /// A column that keeps rows apart, but as a tag would give a table to each row, too long a name, or leave no column.
    second_key: Option<&'a Field>,
    zone_flag: Option<String>,
}

impl<'a> Advice<'a> {
    fn new(
        job: &'a Job<'a>,
        columns: &[usize],
        second_key: Option<usize>,
        moved: Option<(u64, i64)>,
    ) -> Self {
        let second_key = second_key.filter(|key| columns.contains(key));
        let added =
            columns.iter().filter(|at| Some(**at) != second_key).filter_map(|at| job.plan.values.get(*at));
        let ticks_per_second = job.plan.time.column.precision.ticks_per_second();
        Self {
            job,
            tags: job.plan.tags.iter().filter(|_| !columns.is_empty()).chain(added).collect(),
            second_key: second_key.and_then(|at| job.plan.values.get(at)),
            zone_flag: moved.map(|(_, ticks)| fixed_zone_flag(job.args.zone(), ticks / ticks_per_second)),
        }
    }

    fn tag_names(&self) -> Vec<String> {
        self.tags.iter().map(|tag| name_in_file(self.job, tag)).collect()
    }

    fn hint(&self, create_database: Option<&str>) -> String {
        let Self { job, tags, second_key, zone_flag } = self;
        let is_named = job.plan.name.naming == Naming::Given && !job.plan.tags.is_empty();
        let naming = if is_named { ", and use them in --name" } else { "" };
        let apart = match second_key {
            Some(key) => {
                let database = create_database.map(|statement| format!("{statement} and then "));
                Some(format!("first run {}{}", database.unwrap_or_default(), self.create_statement(key)))
            }
            None if tags.is_empty() => None,
            None => Some(format!("pass --tags {}{naming}", shell_word(&list(self.tag_names(), ",")))),
        };
        let zone = zone_flag.as_ref().map(|flag| format!("pass {flag} if the clock never changes"));
        let remedy = match Vec::from_iter(apart.into_iter().chain(zone)).join(", and ") {
            none if none.is_empty() => format!(
                "name the columns that identify a device with --tags, or all parts of the time with --ts{naming}"
            ),
            remedy => remedy,
        };
        let is_transposed = job.input.names.iter().filter(|name| Calendar::parse(name).is_some()).count() > 1;
        let transpose = if is_transposed {
            "the header has dates, so copy those columns transposed to get a line for each date; to keep them as columns, "
        } else {
            ""
        };
        format!("{transpose}{remedy}; {ALLOW_REPEATS}")
    }

    /// The import adds the other columns.
    fn create_statement(&self, key: &Field) -> String {
        let (plan, into) = (&self.job.plan, &self.job.args.into);
        let table = Table {
            columns: vec![plan.time.column.clone(), key.column.clone()],
            tags: self.tags.iter().map(|tag| tag.column.clone()).collect(),
            key: Some(key.column.name.clone()),
            times: plan.times.clone(),
        };
        let (database, name) = (quote_name(&into.database), quote_name(&into.table));
        printable(format!("CREATE TABLE {database}.{name} {}", table.definition(usize::MAX)).chars())
    }
}

/// The sample compares text, and equal local times can be different instants.
fn has_few_repeats(outcome: &Outcome) -> bool {
    outcome.repeats.count * 5 <= outcome.rows && !outcome.repeats.is_lower_bound()
}

fn identifiers(plan: &Plan, width: usize) -> Vec<Identifier> {
    let mut identifiers = vec![Identifier::No; width];
    for field in &plan.values {
        if let Some(identifier) = identifiers.get_mut(field.source) {
            *identifier = match field.column.data_type {
                DataType::Varchar(_) | DataType::NChar(_) => Identifier::Text,
                number if number.is_integer() => Identifier::Integer,
                _ => Identifier::No,
            };
        }
    }
    identifiers
}

/// Counts long whole numbers as text, if their name is that of an identifier.
fn with_meter_numbers(identifiers: &[Identifier], detected: &Detected) -> Vec<Identifier> {
    let columns = identifiers.iter().zip(&detected.profile.columns);
    columns
        .map(|(identifier, column)| {
            let is_meter_number = *identifier == Identifier::Integer
                && column.bytes_max >= METER_DIGITS_MIN
                && names::is_identifier(detected.input.name(column.index));
            if is_meter_number { Identifier::Text } else { *identifier }
        })
        .collect()
}

struct Quiet;

impl Observer for Quiet {
    fn progress(&self, _: u64) {}

    fn skipped(&self, _: &Error) {}
}
