//! Dry runs for tests, with the steps of a real import.

use std::cell::RefCell;
use std::io::Write as _;

use chrono::DateTime;
use model::{Code, Error, Result, Value};

use crate::{DataFile, Limits, Observer, Options, Reporter, Sample, Server, Source, TableName, Writer};

/// What a dry run into a new table has reported.
#[derive(Debug, Default)]
pub struct Preview {
    /// The notes and the errors, with their hints.
    pub said: String,
    pub plan: String,
    /// The name and the type of each column, the time and the tags first.
    pub columns: String,
    /// The first rows, in the order of the columns.
    pub rows: Vec<String>,
    /// The counts of the summary. `None` after an error.
    pub counts: Option<[u64; 3]>,
}

/// Reads `content` with `plan`, on a server in Berlin. `flags` are separated by `|`, or else by spaces.
pub fn preview(content: impl AsRef<[u8]>, flags: &str, plan: &str) -> Preview {
    let flags = flags.split(if flags.contains('|') { '|' } else { ' ' }).filter(|flag| !flag.is_empty());
    run(content.as_ref(), &Vec::from_iter(flags), plan)
}

/// If `content` loads with `flags`, its printed plan must give the same rows without them, and print itself again.
#[track_caller]
pub fn check_plan(content: &[u8], flags: &str) {
    let detected = run(content, &Vec::from_iter(flags.split_whitespace()), "");
    if detected.plan.is_empty() {
        return;
    }
    let skip = flags.contains("skip").then_some("--on-error=skip");
    let planned = run(content, skip.as_slice(), &detected.plan);
    // Times are shown in the zone that is in force.
    let instants = |preview: &Preview| {
        let cell = |cell: &str| {
            let time = ["%FT%R%#z", "%FT%T%.f%#z"].map(|format| DateTime::parse_from_str(cell, format).ok());
            time.into_iter()
                .flatten()
                .next()
                .map_or_else(|| cell.to_owned(), |time| time.to_utc().to_string())
        };
        Vec::from_iter(preview.rows.iter().flat_map(|row| row.split('|')).map(cell))
    };
    assert_eq!(
        (&planned.columns, instants(&planned), planned.counts, &planned.plan),
        (&detected.columns, instants(&detected), detected.counts, &detected.plan),
        "{}",
        planned.said
    );
}

fn run(content: &[u8], flags: &[&str], plan: &str) -> Preview {
    let (into, server) = (TableName { database: "d".into(), table: "t".into() }, Recorder::default());
    let mut file = tempfile::tempfile().unwrap();
    file.write_all(content).unwrap();
    let import = || {
        let options = Options::parse(into, &Vec::from_iter(flags.iter().map(|flag| (*flag).to_owned())))?;
        let options = Options { dry_run: true, ..options.with_plan("p", plan)? };
        let file = DataFile::open(Source::from_file("f", &file, Limits::default())?, None, options)?;
        let summary = file.import(&server, &server, 1_790_000_000)?;
        summary.error.map_or(Ok([summary.rows, summary.skipped, summary.repeats]), Err)
    };
    let counts = import().inspect_err(|error| server.skipped(error)).ok();
    Preview { counts, ..server.0.take() }
}

#[derive(Default)]
struct Recorder(RefCell<Preview>);

impl Server for Recorder {
    fn zone(&self) -> Result<Option<String>> {
        Ok(Some("Europe/Berlin".to_owned()))
    }

    fn execute(&self, sql: &str) -> Result<()> {
        panic!("a dry run executed {sql}")
    }

    fn query(&self, _: &str) -> Result<Vec<Vec<Value>>> {
        Ok(Vec::new())
    }

    fn writer(&self, _: &TableName) -> Result<Box<dyn Writer + '_>> {
        Err(Error::of(Code::DatabaseNotExist))
    }
}

impl Observer for Recorder {
    fn progress(&self, _: u64) {}

    fn skipped(&self, error: &Error) {
        self.note(&format!("{}; {}", error.message(), error.help()));
    }
}

impl Reporter for Recorder {
    fn note(&self, text: &str) {
        self.0.borrow_mut().said.extend([text, "\n"]);
    }

    fn planned(&self, sample: &dyn Fn(usize) -> Result<Sample>) {
        let (Sample { columns, rows, .. }, mut preview) =
            (sample(1_000).unwrap_or_default(), self.0.borrow_mut());
        let columns = columns.iter().map(|column| format!("{} {}", column.name, column.data_type.unwrap()));
        preview.columns = Vec::from_iter(columns).join(", ");
        let text = |cells: &[Option<String>]| {
            Vec::from_iter(cells.iter().map(|cell| cell.as_deref().unwrap_or("NULL"))).join("|")
        };
        preview.rows = rows.iter().map(|row| text(&row.cells).replacen(":00.000", "", 1)).collect();
    }

    fn plan(&self, text: &dyn Fn() -> Result<String>) -> Result<()> {
        self.0.borrow_mut().plan = text()?;
        Ok(())
    }
}
