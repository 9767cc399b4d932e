//! Everything that an import tells its user.

use client::Column;
use model::{Code, Error, Result, quote_name};

use super::detect::times::TimeReading;
use super::detect::{Detected, names};
use super::load::{Collisions, Observer, Outcome};
use super::message::{excerpt, list, printable};
use super::options::Options;
use super::parse::calendar::DateOrder;
use super::parse::time_format::TimeFormat;
use super::plan::Plan;
use super::read::{Format, Input};
use super::sample::Sample;
use super::table::Table;

const COLUMNS_SHOWN_MAX: usize = 50;

/// Follows an import from the detection on.
pub trait Reporter: Observer {
    /// What was detected or created, as one line.
    fn note(&self, text: &str);
    /// The columns have their types. `sample` converts the given number of rows.
    fn planned(&self, _sample: &dyn Fn(usize) -> Result<Sample>) {}
    /// The same moment. `text` gives the plan as `--plan` reads it.
    ///
    /// # Errors
    /// An error ends the import before its first write.
    fn plan(&self, _text: &dyn Fn() -> Result<String>) -> Result<()> {
        Ok(())
    }
    /// Whether the caller offers the tags of [`Self::needs_tags`] to its user. The import then chooses none itself.
    fn offers_tags(&self) -> bool {
        false
    }
    /// The import is about to stop, because most rows would overwrite each other without these tags.
    fn needs_tags(&self, _tags: &[String]) {}
    /// The last pass begins. The file has this many well-formed rows.
    fn loading(&self, _rows: u64) {}
}

/// What an import did.
#[derive(Debug)]
pub struct Summary {
    /// Rows that were read, with the invalid ones.
    pub rows: u64,
    /// Rows that the server acknowledged.
    pub written: u64,
    /// Invalid lines that were left out.
    pub skipped: u64,
    /// Lines with the table and time of an earlier line.
    pub repeats: u64,
    /// The closing notes.
    pub notes: Vec<String>,
    /// Why it stopped early.
    pub error: Option<Error>,
}

/// How the file is read, and which parts of it are not loaded.
pub(super) fn detected(reporter: &dyn Reporter, detected: &Detected, plan: &Plan, notes: &[String]) {
    let note = |text: &str| reporter.note(text);
    let Detected { input, profile, .. } = detected;
    let time = list(input.time_parts.iter().map(|column| names::label(input, *column)), ",");
    note(&format!("detected {}; time in {time} as {}", format(input), notation(&plan.time.times)));
    match input.csv().map_or(1, |csv| csv.first.line) {
        0 | 1 => {}
        2 => note("ignored line 1 above the table"),
        first => note(&format!("ignored lines 1 to {} above the table", first - 1)),
    }
    for (lines, what) in [
        (profile.ignored, "ignored lines with comments, borders, units, totals or a repeated header"),
        (profile.multiline, "rows with a line break inside quotes"),
    ] {
        if lines.count > 0 {
            note(&format!("{what}: {}, first on line {}", lines.count, lines.first));
        }
    }
    notes.iter().chain(&plan.notes).for_each(|text| note(text));
}

fn format(input: &Input) -> String {
    if let Some(original) = input.source.original_format() {
        return original.to_owned();
    }
    let encoding = input.encoding.name();
    let format = match &input.format {
        Format::Parquet(_) => "Parquet".to_owned(),
        Format::JsonLines => format!("JSON Lines, {encoding}"),
        Format::Csv(csv) => {
            let padding = if csv.dialect.is_padded { " with padding" } else { "" };
            let quotes = if csv.dialect.quote == b'\'' { ", single quotes" } else { "" };
            format!("CSV, {encoding}, delimiter {:?}{padding}{quotes}", char::from(csv.dialect.delimiter))
        }
    };
    if input.source.is_gzip() { format!("gzip, {format}") } else { format }
}

fn notation(reading: &TimeReading) -> String {
    match reading {
        TimeReading::Format(TimeFormat::Month) => "months, stored at their first day".into(),
        TimeReading::Format(_) => "given by --time-format".into(),
        TimeReading::Calendar(DateOrder::Ymd) => "calendar dates".into(),
        TimeReading::Calendar(DateOrder::Dmy) => "calendar dates, day first".into(),
        TimeReading::Calendar(DateOrder::Mdy) => "calendar dates, month first".into(),
        TimeReading::Compact => "YYYYMMDD[HHMMSS]".into(),
        TimeReading::Epoch(unit) => format!("{} since 1970", unit.as_str()),
        TimeReading::Ticks => {
            "epoch time in the database's precision (--time-format selects another unit)".into()
        }
    }
}

fn created(args: &Options) -> &'static str {
    if args.dry_run { "would create" } else { "created" }
}

pub(super) fn new_database(args: &Options, options: &str) -> String {
    format!("{} database {}: {options}", created(args), args.into.database)
}

pub(super) fn new_table(args: &Options, table: &Table) -> String {
    let definition = printable(table.definition(COLUMNS_SHOWN_MAX).chars());
    format!("{} table {} {definition}", created(args), args.into)
}

pub(super) fn added_columns(args: &Options, columns: &[Column]) -> String {
    let verb = if args.dry_run { "would add" } else { "added" };
    format!("{verb} to {}: {}", args.into, list(columns.iter().map(definition), ", "))
}

/// `result` is the server's answer to the change.
pub(super) fn widened(args: &Options, column: &Column, result: &Result<()>) -> String {
    let change = format!("a column of {} to {}", args.into, printable(definition(column).chars()));
    match result {
        Ok(()) if args.dry_run => format!("would widen {change}"),
        Ok(()) => format!("widened {change}"),
        Err(error) => format!("cannot widen {change}: {}", error.message()),
    }
}

fn definition(column: &Column) -> String {
    format!("{} {}", quote_name(&column.name), column.data_type)
}

pub(super) fn unchecked_children(args: &Options, reason: &str) -> String {
    format!(
        "the tags of existing children of {} are not checked, so a series may get a second child: {reason}",
        args.into
    )
}

/// `is_complete` tells whether all repeats were found. `logged` is the answer of the server's log, unless this is a dry run.
pub(super) fn repeats(outcome: &Outcome, is_complete: bool, logged: Option<Result<()>>) -> Vec<String> {
    let (Collisions { merged_rows, replaced, .. }, mut notes) = (&outcome.collisions, Vec::new());
    if outcome.repeats.count > 0 {
        notes.push(format!(
            "repeats={}: lines with the same table and time as an earlier line; if they belong to different devices \
             or times, pass --tags or --ts, or --tz for a clock change",
            outcome.repeats.count
        ));
    }
    if *merged_rows > 0 {
        notes.push(format!("merged={merged_rows}: rows made of lines that fill different columns"));
    }
    if let Some(first) = replaced.logged.first() {
        let place = match logged {
            None => "the import would add them to the log of rejected values".to_owned(),
            Some(Err(error)) => format!("cannot add them to the log of rejected values: {}", error.message()),
            Some(Ok(())) if replaced.count > replaced.logged.len() as u64 => {
                format!("SHOW REJECTED VALUES lists {} of them", replaced.logged.len())
            }
            Some(Ok(())) => "SHOW REJECTED VALUES lists them".to_owned(),
        };
        let example = format!("{}={} ({})", excerpt(&first.column), excerpt(&first.value), first.reason);
        notes.push(format!(
            "replaced={}: values that are not stored, such as {example}; {place}",
            replaced.count
        ));
    }
    if !is_complete {
        notes.push(
            "the file has too many unsorted rows to find all lines that overwrite another; sort it by time to have \
             them merged or logged"
                .into(),
        );
    }
    notes
}

pub(super) fn summary(
    args: &Options,
    outcome: Outcome,
    repeat_notes: Vec<String>,
    is_new_table: bool,
) -> Summary {
    let Outcome {
        rows,
        written,
        may_have_written,
        skipped,
        repeats,
        collisions: _,
        null_words,
        moved_times,
        twins,
        error,
    } = outcome;
    let mut notes = Vec::new();
    if !null_words.is_empty() {
        let words = list(null_words.iter().map(|(word, count)| format!("{word} ({count})")), ", ");
        notes.push(format!(
            "nulls={}: missing values read as NULL: {words}",
            null_words.values().sum::<u64>()
        ));
    }
    if moved_times.count > 0 {
        notes.push(format!(
            "times that a clock change skips in {} were moved forward: {}, first on line {}; if the clock never \
             changes, pass its offset to --tz",
            args.zone_name(),
            moved_times.count,
            moved_times.first
        ));
    }
    if let Some((new, other)) = twins.first() {
        let report = ingest::identity::twins(&args.into.database, other, new);
        let pairs = list(twins.iter().map(|(new, other)| format!("{new} beside {other}")), ", ");
        notes.push(format!(
            "new child tables have the same tags as another one: {pairs}; to write to that one, give its name \
             with --name or in a column tbname; {}",
            report.help()
        ));
    }
    notes.extend(repeat_notes);
    if error.as_ref().is_some_and(|error| error.code() == Code::OtherStable) {
        notes.push(
            "a child table's name is already used in this database: import into another database, \
             or choose other names; for an exported file, use --tags and --name 'copy_{tbname}'"
                .into(),
        );
    }
    if may_have_written {
        notes.push(
            "a write failed and some unacknowledged rows may be stored; importing the file again is safe"
                .into(),
        );
    } else if is_new_table && written == 0 && !args.dry_run {
        notes.push(format!("{} was created and is empty", args.into));
    }
    Summary { rows, written, skipped, repeats: repeats.count, notes, error }
}
