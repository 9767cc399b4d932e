//! Refuses to create a table in which most rows of the file would overwrite each other, or chooses its tags.

use model::{Code, DataType, Error, Result};
use sql::collisions::Identifier;

use super::{Job, Observer, Outcome};
use crate::detect::keys::Keys;
use crate::detect::profile::Profile;
use crate::detect::{Detected, names};
use crate::message::{list, shell_word};
use crate::options::Options;
use crate::parse::calendar::Calendar;
use crate::plan::{Plan, new_table};

/// Shorter numbers may be counts or levels.
const METER_DIGITS_MIN: usize = 6;
/// Each takes a pass over the first rows.
const SPLIT_COLUMNS_MAX: usize = 4;

/// For a new table that [`check`] would refuse, applies its advice if there is no other choice, and returns a note.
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
        || Job::new(input, args, plan).is_ok_and(|job| has_few_repeats(&super::run(&job, None, &Quiet)))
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

/// It blocks. Before it fails, `suggest` gets the tags that would keep the rows apart.
pub fn check(job: &Job<'_>, detected: &Detected, suggest: &dyn Fn(&[String])) -> Result<()> {
    if job.args.allow_repeats {
        return Ok(());
    }
    let composite = job.plan.key.and_then(|key| job.plan.values.get(key)).map(|field| field.source);
    let key: Vec<_> = [detected.time].into_iter().chain(job.plan.name.columns()).chain(composite).collect();
    let guessed = &detected.profile.keys;
    let exact = (guessed.columns != key).then(|| Keys::of(job.input, &key)).transpose()?;
    let identifiers = identifiers(&job.plan, job.input.names.len());
    let Some(mut collision) = exact.as_ref().unwrap_or(guessed).sample.collision(&identifiers) else {
        return Ok(());
    };
    let outcome = super::run(job, None, &Quiet);
    if has_few_repeats(&outcome) {
        return Ok(());
    }
    let Outcome { rows, repeats, .. } = outcome;
    if collision.tags.is_empty() {
        collision.tags.extend(Keys::identifier(job.input, rows, &key, &detected.values));
    }
    let tags = detected.tags.iter().chain(&collision.tags).map(|tag| names::label(job.input, *tag));
    let tags: Vec<_> = tags.collect();
    if !collision.tags.is_empty() {
        suggest(&tags);
    }
    let remedy = match list(&tags, ",") {
        _ if collision.tags.is_empty() => remedy_without_tags(job, detected, &key),
        tags => format!("pass --tags {}", shell_word(&tags)),
    };
    let naming = if job.args.name.is_some() { ", and use them in --name" } else { "" };
    let detail = format!("file={} rows={rows} repeats={}", job.input.file(), repeats.count);
    let is_transposed = job.input.names.iter().filter(|name| Calendar::parse(name).is_some()).count() > 1;
    let transpose = if is_transposed {
        "the header has dates, so copy those columns transposed to get a line for each date; to keep them as columns, "
    } else {
        ""
    };
    Err(Error::with(Code::RowsCollide, detail)
        .hint(format!("{transpose}{remedy}{naming}; --allow-repeats keeps only the last line of each time")))
}

/// The advice if no tags keep the rows apart.
fn remedy_without_tags(job: &Job<'_>, detected: &Detected, key: &[usize]) -> String {
    let sources = |is_numeric: bool| {
        let fields = job.plan.values.iter().filter(|field| field.column.data_type.is_numeric() == is_numeric);
        Vec::from_iter(fields.map(|field| field.source))
    };
    let (readings, texts) = (sources(true), sources(false));
    let mut choices = [None].into_iter().chain(texts.into_iter().take(SPLIT_COLUMNS_MAX).map(Some));
    let is_split = |tag: &Option<usize>| {
        Keys::are_split(job.input, &[key, tag.as_slice()].concat(), &readings).is_ok_and(|is_split| is_split)
    };
    let Some(tag) = choices.find(is_split) else {
        return "name the columns that identify a device with --tags, or all parts of the time with --ts"
            .to_owned();
    };
    let start = "lines with the same time fill different columns, and no flag merges them: \
        rewrite the file with one line for each time";
    match list(detected.tags.iter().copied().chain(tag).map(|tag| names::label(job.input, tag)), ",") {
        tags if tags.is_empty() => start.to_owned(),
        tags => format!("{start} and {tags}, then pass --tags {}", shell_word(&tags)),
    }
}

/// The sample compares text, and equal local times can be different instants.
fn has_few_repeats(outcome: &Outcome) -> bool {
    outcome.repeats.count * 5 <= outcome.rows && !outcome.repeats.is_lower_bound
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
