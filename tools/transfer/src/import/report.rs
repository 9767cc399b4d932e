//! Everything that an import prints. All of it goes to stderr.

use indicatif::{ProgressBar, ProgressStyle};
use model::Error;
use tool_common::note;

use super::args::ImportArgs;
use super::detect::times::TimeReading;
use super::detect::{Detected, names};
use super::load::{Observer, Outcome};
use super::message::{list, printable};
use super::parse::calendar::DateOrder;
use super::plan::Plan;
use super::read::{Format, Input};
use super::table::Table;

const COLUMNS_SHOWN_MAX: usize = 50;

/// How the file is read, and which parts of it are not loaded.
pub(super) fn detected(detected: &Detected, plan: &Plan, notes: &[String]) {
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

fn created(args: &ImportArgs) -> &'static str {
    if args.dry_run { "would create" } else { "created" }
}

pub(super) fn new_database(args: &ImportArgs, options: &str) {
    note(&format!("{} database {}: {options}", created(args), args.into.database));
}

pub(super) fn new_table(args: &ImportArgs, table: &Table, notes: &[String]) {
    note(&format!(
        "{} table {} {}",
        created(args),
        args.into,
        printable(table.definition(COLUMNS_SHOWN_MAX).chars())
    ));
    notes.iter().for_each(|text| note(text));
}

pub(super) fn unchecked_children(args: &ImportArgs) {
    note(&format!(
        "the tags of existing children of {} are not checked: that needs the READ privilege",
        args.into
    ));
}

/// The closing notes and the summary line, which scripts read.
pub(super) fn summary(args: &ImportArgs, outcome: &Outcome, is_new_table: bool) {
    let Outcome { rows, written, skipped, repeats, null_words, moved_times, .. } = outcome;
    if !null_words.is_empty() {
        let words = list(null_words.iter().map(|(word, count)| format!("{word} ({count})")), ", ");
        note(&format!("nulls={}: missing values read as NULL: {words}", null_words.values().sum::<u64>()));
    }
    if moved_times.count > 0 {
        note(&format!(
            "times that a clock change skips in {} were moved forward: {}, first on line {}",
            args.zone_name(),
            moved_times.count,
            moved_times.first
        ));
    }
    if repeats.count > 0 {
        note(&format!(
            "repeats={}: lines overwritten by a later line with the same table and time; if they belong \
             to different devices or times, pass --tags or --ts",
            repeats.count
        ));
    }
    if repeats.is_lower_bound {
        note("the file has too many unsorted rows to count all lines that overwrite another");
    }
    if args.dry_run {
        note("dry run: nothing was written");
    } else if outcome.may_have_written {
        note("a write failed and some rows may be stored; importing the file again is safe");
    } else if is_new_table && *written == 0 {
        note(&format!("{} was created and is empty", args.into));
    }
    note(&format!("rows={rows} written={written} skipped={skipped}"));
}

/// A progress bar, drawn only on a terminal and cleared when dropped.
pub(super) struct Progress(ProgressBar);

impl Progress {
    pub fn new(rows: u64) -> Self {
        let style = ProgressStyle::with_template("{bar:40} {human_pos}/{human_len} rows {eta}");
        Self(ProgressBar::new(rows).with_style(style.unwrap_or_else(|_| ProgressStyle::default_bar())))
    }
}

impl Observer for Progress {
    fn progress(&self, rows: u64) {
        self.0.set_position(rows);
    }

    fn skipped(&self, error: &Error) {
        // The code's default hint suggests skipping, which was just done.
        self.0.suspend(|| match error.help() {
            help if help == error.code().help() => note(&format!("skipped: {}", error.message())),
            help => note(&format!("skipped: {}; {help}", error.message())),
        });
    }
}
