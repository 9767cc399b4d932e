//! Column names: looking them up, supplying missing ones, and what they suggest.

use std::collections::HashSet;

use model::{Code, Error, Result};

use crate::export_schema::Role;
use crate::message::{bad_line, excerpt, list};
use crate::parse::is_one_of;
use crate::read::Input;
use crate::read::csv_table::CsvLayout;
use crate::table::Table;

/// The column in which exports name the child table.
pub const TBNAME: &str = "tbname";

/// The names of columns that hold a time together, from the year to the second.
pub const CALENDAR_FIELDS: [&[&str]; 6] = [
    &["year", "yr", "yyyy", "jahr"],
    &["month", "mo", "monat"],
    &["day", "dy", "tag"],
    &["hour", "hr", "hh", "time", "stunde"],
    &["minute"],
    &["second", "sec", "sekunde"],
];

/// The column that names the child table. An export calls it otherwise if the table has its own `tbname`.
pub fn child_column(input: &Input) -> &str {
    let mut exported = input.exported.iter().flat_map(|schema| &schema.columns);
    exported.find(|column| column.role == Role::Table).map_or(TBNAME, |column| &column.name)
}

/// How strongly a name suggests the time of a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TimeName {
    No,
    /// Such as `created_at` or `Time (UTC)`.
    Partial,
    Exact,
}

impl TimeName {
    pub fn of(name: &str) -> Self {
        const WORDS: &[&str] = &[
            "ts",
            "time",
            "timestamp",
            "datetime",
            "date",
            "epoch",
            "unixtime",
            "zeit",
            "uhrzeit",
            "zeitstempel",
            "datum",
            "heure",
            "horodate",
            "horodatage",
            "fecha",
            "hora",
            "ora",
            "tijd",
            "时间",
            "日期",
            "日時",
            "時刻",
            "время",
            "дата",
        ];
        let lower = name.to_lowercase();
        let words: Vec<_> =
            lower.split(|c: char| !c.is_alphanumeric()).filter(|word| !word.is_empty()).collect();
        let is_hint =
            |word: &&str| is_one_of(word, WORDS) || is_one_of(word, &["at", "utc", "unix", "day", "hour"]);
        match words[..] {
            [word] if is_one_of(word, WORDS) => Self::Exact,
            ["t" | "when"] => Self::Partial,
            _ if (words.len() <= 5 && words.iter().any(is_hint)) || name.contains("Time") => Self::Partial,
            _ => Self::No,
        }
    }
}

/// Whether a name suggests a counter or an identifier.
pub fn is_quantity(name: &str) -> bool {
    const WORDS: &[&str] =
        &["bytes", "octets", "packets", "size", "count", "counter", "total", "id", "serial", "phone"];
    name.split(|c: char| !c.is_alphanumeric()).any(|word| is_one_of(word, WORDS))
}

/// Whether the names are the start and the end of a period, or one time in UTC and in a local zone.
pub fn is_leading_time(name: &str, other: &str) -> bool {
    const PAIRS: &[(&str, &str)] = &[
        ("start", "end"),
        ("start", "stop"),
        ("begin", "end"),
        ("from", "to"),
        ("open", "close"),
        ("connect", "disconnect"),
        ("von", "bis"),
        ("utc", "local"),
    ];
    // These count only as whole words, because many words contain them.
    const WORD_PAIRS: &[(&str, &str)] = &[
        ("from", "until"),
        ("from", "till"),
        ("ab", "bis"),
        ("anfang", "ende"),
        ("van", "tot"),
        ("vanaf", "tot"),
        ("start", "eind"),
        ("begin", "eind"),
        ("début", "fin"),
        ("debut", "fin"),
        ("inicio", "fin"),
        ("início", "fim"),
        ("inizio", "fine"),
        ("desde", "hasta"),
        ("fra", "til"),
        ("från", "till"),
        ("start", "slut"),
        ("start", "slutt"),
        ("od", "do"),
    ];
    let (lower, other_lower) = (name.to_lowercase(), other.to_lowercase());
    let (name, other) = (spaced(name), spaced(other));
    PAIRS.iter().any(|(first, second)| lower.contains(first) && other_lower.contains(second))
        || WORD_PAIRS.iter().any(|(first, second)| has_word(&name, first) && has_word(&other, second))
}

/// Whether a name suggests the number of a meter or an account.
pub fn is_identifier(name: &str) -> bool {
    const WORDS: &[&str] =
        &["id", "account", "number", "no", "nr", "serial", "ean", "mpan", "mpr", "mprn", "nmi", "pce", "prm"];
    let name = spaced(name);
    name == "meter" || WORDS.iter().any(|word| has_word(&name, word))
}

/// Whether `03/2026` under this name is a week.
pub fn is_week(name: &str) -> bool {
    let name = spaced(name);
    ["week", "wk", "kw", "woche", "kalenderwoche", "semaine", "semana", "settimana"]
        .iter()
        .any(|word| has_word(&name, word))
}

/// In lower case, with spaces between the words of `dateDebut`.
fn spaced(name: &str) -> String {
    let (mut words, mut is_after_lower) = (String::new(), false);
    for c in name.chars() {
        if is_after_lower && c.is_uppercase() {
            words.push(' ');
        }
        words.extend(c.to_lowercase());
        is_after_lower = c.is_lowercase();
    }
    words
}

fn has_word(name: &str, wanted: &str) -> bool {
    name.split(|c: char| !c.is_alphabetic()).any(|word| word == wanted)
}

/// Whether a name such as `Start Time` or `Zeit von` is that of the time at which a period starts.
pub fn is_start_time(name: &str) -> bool {
    let lower = name.to_lowercase();
    (TimeName::of(name) > TimeName::No || ["time", "zeit", "tijd"].iter().any(|word| lower.contains(word)))
        && ["start", "begin", "from", "von", "début", "inicio"].iter().any(|word| lower.contains(word))
}

/// Whether the table has the names that [`label`] makes up. They tell each column's position in the file.
pub fn are_numbered(table: &Table) -> bool {
    let mut columns = table.columns.iter().skip(1).chain(&table.tags);
    columns.all(|column| column.name == ingest::NO_COLUMN || is_numbered(&column.name))
}

/// Whether [`numbered`] gives this name.
pub fn is_numbered(name: &str) -> bool {
    name.strip_prefix("column_").is_some_and(|number| number.parse::<usize>().is_ok())
}

/// The position of `wanted`: an exact match, else the only match that ignores case.
pub fn position<'a>(names: impl Iterator<Item = &'a String> + Clone, wanted: &str) -> Option<usize> {
    names.clone().position(|name| name == wanted).or_else(|| {
        let wanted = wanted.to_lowercase();
        let mut matches = names.enumerate().filter(|(_, name)| name.to_lowercase() == wanted);
        matches.next().filter(|_| matches.next().is_none()).map(|(at, _)| at)
    })
}

/// The name that the plan gives a column, else its own, else one made up for it.
pub fn label(input: &Input, column: usize) -> String {
    if let Some(name) = input.choice(column).and_then(|choice| choice.name.clone()) {
        return name;
    }
    match input.name(column) {
        "" if input.time_parts.first() == Some(&column) && !input.names.iter().any(|name| name == "ts") => {
            "ts".to_owned()
        }
        "" => numbered(column),
        name => name.to_owned(),
    }
}

/// The name of a column that has none.
pub fn numbered(column: usize) -> String {
    format!("column_{}", column + 1)
}

/// The columns that a flag or a key of the plan names. `flag` is for messages.
pub fn of_flag(input: &Input, flag: &str, wanted: &[String]) -> Result<Vec<usize>> {
    let labels: Vec<_> = (0..input.names.len()).map(|column| label(input, column)).collect();
    let find = |name: &String| {
        position(labels.iter(), name).ok_or_else(|| {
            Error::with(Code::InvalidColumn, format!("{flag} {}", excerpt(name)))
                .hint(format!("the file has {}", list(&labels, ", ")))
        })
    };
    wanted.iter().map(find).collect()
}

pub fn check_unique(input: &Input) -> Result<()> {
    let mut seen = HashSet::new();
    let Some(twice) = input.names.iter().find(|name| !name.is_empty() && !seen.insert(*name)) else {
        return Ok(());
    };
    let line = input.csv().map_or(1, |layout| layout.first.line);
    Err(bad_line(input.file(), line, &format!("column {} appears twice", excerpt(twice)))
        .hint("rename one of them"))
}

/// Names for a file without a header: optionally `tbname`, then the table's columns, then its tags.
pub fn by_position(file: &str, layout: &CsvLayout, table: Option<&Table>) -> Result<Vec<String>> {
    let error = |what: &str| bad_line(file, layout.first.line, &format!("is not a header: {what}"));
    let Some(table) = table else {
        let value = excerpt(layout.first.cell(layout.time_column.unwrap_or(0)).text);
        return Err(error(&format!("{value} is data, not a column name"))
            .hint("add a header line, or create the table first to load the cells by position"));
    };
    let mut names: Vec<_> =
        table.columns.iter().chain(&table.tags).map(|column| column.name.clone()).collect();
    if !table.tags.is_empty() && layout.time_column == Some(1) {
        names.insert(0, TBNAME.to_owned());
    }
    if !(layout.first.used()..=layout.width).contains(&names.len()) {
        return Err(error(&format!("cells={} expected={}", layout.first.len(), names.len()))
            .hint(format!("add a header line, or give a cell for each of {}", list(&names, ", "))));
    }
    names.resize(layout.width, String::new());
    Ok(names)
}

/// Refuses `values` beyond the names of [`by_position`]. The table may lack an earlier column, which would shift the others.
pub fn check_positions(input: &Input, values: &[usize]) -> Result<()> {
    let Some(layout) = input.csv().filter(|layout| !layout.has_header) else { return Ok(()) };
    let named = input.names.iter().filter(|name| !name.is_empty()).count();
    if named == 0 || values.iter().all(|column| *column < named) {
        return Ok(());
    }
    let what = format!("is not a header: cells={} expected={named}", layout.width);
    Err(bad_line(input.file(), layout.first.line, &what).hint("add a header line"))
}

/// The columns of an InfluxDB result that describe the query and not the data.
pub fn influx_metadata(input: &Input) -> Vec<usize> {
    let is_raw =
        input.csv().is_some_and(CsvLayout::is_influx) && input.names.iter().any(|name| name == "_time");
    let is_metadata = |column: &usize| matches!(input.name(*column), "result" | "table" | "_start" | "_stop");
    (0..input.names.len()).filter(|column| is_raw && is_metadata(column)).collect()
}

pub fn ignored_note(input: &Input, columns: &[usize]) -> Option<String> {
    let describe = |column: &usize| match input.name(*column) {
        "" => format!("column {} (no name; a row index or empty)", column + 1),
        name => format!("column {name}"),
    };
    (!columns.is_empty()).then(|| format!("ignored {}", list(columns.iter().map(describe), ", ")))
}
