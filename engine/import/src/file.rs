//! The steps of an import: detect, plan, create or widen what the file needs, load.

#[cfg(test)]
mod encoding_tests;
#[cfg(test)]
mod plan_tests;
#[cfg(test)]
mod reading_tests;
#[cfg(test)]
pub(crate) mod testing;

use client::Column;
use model::{Error, Result};

use crate::detect::exported::Sidecar;
use crate::detect::{self, Detected};
use crate::load::{self, Destination, Job, StoredChildren};
use crate::options::Options;
use crate::other_device;
use crate::plan::{Plan, new_table, print, units};
use crate::read::Input;
use crate::read::source::Source;
use crate::report::{self, Reporter, Summary};
use crate::sample::Sample;
use crate::table::{Database, Table};
use crate::target::{Server, Target};

const LOGGED_AT_ONCE: usize = 1_000;

/// A file whose format is known.
pub struct DataFile {
    input: Input,
    args: Options,
    notes: Vec<String>,
}

impl DataFile {
    /// Detects the format and the names of the columns. It needs no server.
    ///
    /// # Errors
    /// If the file cannot be read, or is not a table.
    pub fn open(source: Source, sidecar: Option<Sidecar>, mut args: Options) -> Result<Self> {
        let mut notes = Vec::new();
        let input = match detect::exported::open(&source, sidecar, &mut args, &mut notes)? {
            Some(input) => input,
            None => detect::open(source, &args, &mut notes)?,
        };
        Ok(Self { input, args, notes })
    }

    /// The first `rows` rows, as the file spells them.
    ///
    /// # Errors
    /// If the file cannot be read.
    pub fn sample(&self, rows: usize) -> Result<Sample> {
        Sample::of_input(&self.input, rows)
    }

    /// Loads the rows, and creates the database and the table if they are missing. `now_s` is the Unix time.
    ///
    /// # Errors
    /// What stops the import before its first write. A later failure is in [`Summary::error`].
    pub fn import(self, server: &dyn Server, reporter: &dyn Reporter, now_s: i64) -> Result<Summary> {
        let Self { input, mut args, mut notes } = self;
        let existing = Target::new(server, &args).table()?;
        args.server_zone = server.zone()?;
        let mut detected = detect::columns(input, &mut args, existing.as_ref(), &mut notes)?;
        if existing.is_none() && !args.states_tags() && !reporter.offers_tags() {
            notes.extend(load::overwrites::choose_tags(&mut detected, &mut args, now_s)?);
        }
        notes.extend(units::remove(&mut detected, &args, existing.as_ref())?);
        notes.extend(detect::totals::leave_out(&mut detected, &args, existing.as_ref())?);
        let import = Import { args: &args, target: Target::new(server, &args), reporter, detected, notes };
        let job = match &existing {
            Some(table) => import.prepare_existing(table)?,
            None => import.prepare_new(now_s)?,
        };
        import.load(job, existing.is_none())
    }
}

struct Import<'a> {
    args: &'a Options,
    target: Target<'a>,
    reporter: &'a dyn Reporter,
    detected: Detected,
    notes: Vec<String>,
}

impl Import<'_> {
    fn plan_and_report(&self, table: &Table) -> Result<Job<'_>> {
        let plan = Plan::new(&self.detected, table, self.args)?;
        report::detected(self.reporter, &self.detected, &plan, &self.notes);
        let job = Job::new(&self.detected.input, self.args, plan)?;
        if let Some(note) = job.pairs_note() {
            self.reporter.note(note);
        }
        Ok(job)
    }

    /// Offers the final plan and its first rows.
    fn show(&self, job: &Job<'_>) -> Result<()> {
        self.reporter.planned(&|rows| Sample::of_job(job, rows));
        self.reporter.plan(&|| print::text(&self.detected, &job.plan, self.args))
    }

    fn prepare_existing(&self, stored: &Table) -> Result<Job<'_>> {
        let Self { args, reporter, detected, .. } = self;
        let mut table = new_table::extended(detected, args, stored)?;
        let mut job = self.plan_and_report(&table)?;
        let widened = load::widening::needed(detected, args, &job.plan)?;
        if !widened.is_empty() {
            widened.iter().for_each(|column| table.change(column));
            job.plan = Plan::new(detected, &table, args)?;
        }
        new_table::kept_types_note(detected, &job.plan).iter().for_each(|text| reporter.note(text));
        self.show(&job)?;
        if !table.tags.is_empty() {
            match self.target.children(stored, job.input.source.limits().tables_max)? {
                Ok(children) => job.children = StoredChildren::new(children),
                Err(reason) => self.reporter.note(&report::unchecked_children(self.args, &reason)),
            }
        }
        if job.children.is_listed && stored.tags.iter().any(|tag| tag.name == ingest::RETENTION_POLICY) {
            job.default_policy_names = match self.target.default_policy()? {
                Some(name) => vec![name],
                None => vec!["'autogen'".to_owned(), "'default'".to_owned()],
            };
        }
        if let Some(note) = other_device::check(&job, stored, &self.target)? {
            reporter.note(&note);
        }
        load::overwrites::check_existing(&job, detected)?;
        let added = table.columns.get(stored.columns.len()..).unwrap_or_default();
        self.target.check_no_tag(added)?;
        if !added.is_empty() || !widened.is_empty() {
            load::check_first_row(&job)?;
            self.alter(stored, added, &widened)?;
        }
        Ok(job)
    }

    /// If a column cannot be widened, the cells that need it are bad lines. An outage fails the import instead.
    fn alter(&self, stored: &Table, added: &[Column], widened: &[Column]) -> Result<()> {
        let Self { args, target, reporter, .. } = self;
        if !args.dry_run {
            added.iter().try_for_each(|column| target.add_column(column))?;
        }
        if !added.is_empty() {
            reporter.note(&report::added_columns(args, added));
        }
        for column in widened {
            let result = if args.dry_run { Ok(()) } else { target.modify(stored, column) };
            if result.as_ref().is_err_and(Error::may_retry) {
                return result;
            }
            reporter.note(&report::widened(args, column, &result));
        }
        Ok(())
    }

    fn prepare_new(&self, now_s: i64) -> Result<Job<'_>> {
        let Self { args, target, reporter, detected, .. } = self;
        let existing = target.database()?;
        let database = existing.map_or_else(|| new_table::database(detected, args, now_s), Ok)?;
        let table = new_table::table(detected, args, database, now_s)?;
        let mut job = self.plan_and_report(&table)?;
        job.children = StoredChildren::new(hashbrown::HashMap::new());
        self.show(&job)?;
        load::check_first_row(&job)?;
        let statement = match existing {
            Some(_) => None,
            None => Some(target.database_statement(&database.options(target.dnodes()?.replicas()))),
        };
        load::overwrites::check(&job, detected, statement.as_deref(), &|tags| reporter.needs_tags(tags))?;
        if existing.is_none() {
            create_database(target, args, database, *reporter)?;
        }
        if !args.dry_run {
            target.create_table(&table)?;
        }
        reporter.note(&report::new_table(args, &table));
        new_table::notes(detected, &job.plan).iter().for_each(|text| reporter.note(text));
        Ok(job)
    }

    fn load(&self, mut job: Job<'_>, is_new_table: bool) -> Result<Summary> {
        let mut writer = if self.args.dry_run { None } else { Some(self.target.writer()?) };
        if let Some(writer) = &mut writer {
            // Another client may have created or altered the table in the meantime.
            job.plan = Plan::new(&self.detected, &writer.table(), self.args)?;
            writer.select(&job.plan.column_names())?;
        }
        self.reporter.loading(self.detected.profile.rows);
        let destination = writer.as_mut().map(|writer| &mut **writer as &mut dyn Destination);
        // A stream would ignore the rows of tables that lag behind the others.
        let may_have_many_tables =
            !job.plan.tags.is_empty() && self.detected.profile.rows > load::PARTITION_TABLES;
        job.may_delay_tables = is_new_table || (may_have_many_tables && !self.target.may_have_stream());
        let mut outcome = load::run(&job, destination, self.reporter);
        // A new table holds only this file's rows, so its size gives the exact number of repeats.
        let mut is_complete = outcome.repeats.are_all_marked();
        if !is_complete
            && is_new_table
            && outcome.written > 0
            && let has_policies = job.plan.tags.iter().any(|tag| tag.column.name == ingest::RETENTION_POLICY)
            && let Ok(Some(stored)) = self.target.count(has_policies)
        {
            outcome.repeats.count = outcome.written.saturating_sub(stored);
            is_complete = outcome.repeats.count == outcome.collisions.repeats;
        }
        let mut values = outcome.collisions.replaced.logged.chunks(LOGGED_AT_ONCE);
        let logged = writer
            .map(|mut writer| values.try_for_each(|values| writer.log_replaced(job.input.file(), values)));
        let repeat_notes = report::repeats(&outcome, is_complete, logged);
        Ok(report::summary(self.args, outcome, repeat_notes, is_new_table))
    }
}

/// Creates the database, unless this is a dry run, and reports it.
pub(super) fn create_database(
    target: &Target<'_>,
    args: &Options,
    database: Database,
    reporter: &dyn Reporter,
) -> Result<()> {
    let dnodes = target.dnodes()?;
    let options = database.options(dnodes.replicas());
    if !args.dry_run {
        target.create_database(&options)?;
    }
    reporter.note(&report::new_database(args, &options));
    if let Some(warning) = dnodes.single_replica_warning(&args.into.database)
        && dnodes.replicas() == 1
        && !args.dry_run
    {
        reporter.note(&warning);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;
    use std::io::Write as _;

    use flate2::write::GzEncoder;
    use model::{Code, Error, Value};

    use super::*;
    use crate::read::lines::Lines;
    use crate::{Limits, Observer, TableName, Writer};

    const TWO_SITES: &str = "time;site;temp\n2026-01-01 08:00;a;1,5\n2026-01-01 08:00;b;NA\nlate;a;2,5\n\
        2026-01-01 09:00;a;3,5\n2026-01-01 09:00;b;4,5\n";

    /// A server without databases, which keeps the sample of a dry run.
    #[derive(Default)]
    struct Empty(RefCell<Sample>);

    impl Server for Empty {
        fn zone(&self) -> Result<Option<String>> {
            Ok(None)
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

    impl Observer for Empty {
        fn progress(&self, _: u64) {}

        fn skipped(&self, _: &Error) {}
    }

    impl Reporter for Empty {
        fn note(&self, _: &str) {}

        fn planned(&self, sample: &dyn Fn(usize) -> Result<Sample>) {
            self.0.replace(sample(3).unwrap());
        }
    }

    fn dry_run(content: &[u8], limits: Limits) -> Result<Sample> {
        let flags = ["--tags=site", "--tz=+02:00", "--on-error=skip", "--dry-run"].map(str::to_owned);
        let options = Options::parse(TableName { database: "d".into(), table: "t".into() }, &flags)?;
        let (file, server) = (DataFile::open(source(content, limits)?, None, options)?, Empty::default());
        file.import(&server, &server, 1_790_000_000)?.error.map_or(Ok(server.0.take()), Err)
    }

    #[test]
    fn a_sample_has_the_values_that_will_be_stored() {
        let sample = dry_run(TWO_SITES.as_bytes(), Limits::default()).unwrap();
        let rows = sample.rows.iter().map(|row| {
            let cells = Vec::from_iter(row.cells.iter().map(|cell| cell.as_deref().unwrap_or("NULL")));
            format!("{} {}", row.line, cells.join(" "))
        });
        let expected = [
            "2 2026-01-01T08:00:00.000+02:00 a 1.5",
            "3 2026-01-01T08:00:00.000+02:00 b NULL",
            "5 2026-01-01T09:00:00.000+02:00 a 3.5",
        ];
        assert_eq!(Vec::from_iter(rows), expected);
    }

    fn gzip(content: &str) -> Vec<u8> {
        let mut packed = GzEncoder::new(Vec::new(), flate2::Compression::fast());
        packed.write_all(content.as_bytes()).unwrap();
        packed.finish().unwrap()
    }

    fn source(content: &[u8], limits: Limits) -> Result<Source> {
        let mut file = tempfile::tempfile().unwrap();
        file.write_all(content).unwrap();
        Source::from_file("f", &file, limits)
    }

    #[test]
    fn blank_lines_end_a_sample() {
        for blank in ["\n", ",,\n", "--+--\n"] {
            let content = format!("{}{TWO_SITES}", blank.repeat(60_000));
            let error = dry_run(content.as_bytes(), Limits::default()).unwrap_err();
            assert!(error.message().contains("no header up to line 50000"), "{blank:?}: {error}");
        }
    }

    #[test]
    fn the_unpacked_size_is_checked_before_any_line_is_read() {
        let limits = |max| Limits { unpacked_bytes_max: Some(max), ..Limits::default() };
        let packed = gzip(&"\n".repeat(100_000));
        assert_eq!(source(&packed, limits(99_999)).err().unwrap().code(), Code::RequestTooLarge);
        assert!(source(&packed, limits(100_000)).is_ok());
    }

    #[test]
    fn a_stop_is_noticed_in_lines_that_are_no_rows() {
        for content in [b"\n".repeat(10_000), gzip(&"\n".repeat(10_000))] {
            let limits = Limits::default();
            let source = source(&content, limits.clone()).unwrap();
            let mut lines = Lines::open(&source, encoding_rs::UTF_8);
            assert!(lines.advance().unwrap());
            limits.is_stopped.store(true, std::sync::atomic::Ordering::Relaxed);
            assert_eq!(lines.advance().unwrap_err().code(), Code::RequestTimeout);
            assert_eq!(source.head().unwrap_err().code(), Code::RequestTimeout);
        }
    }

    #[test]
    fn each_limit_ends_the_import() {
        let packed = gzip(&format!("{TWO_SITES}{}", "2026-01-02 09:00;b;4,5\n".repeat(1_000)));
        let code = |limits| dry_run(&packed, limits).unwrap_err().code();
        assert_eq!(
            code(Limits { unpacked_bytes_max: Some(10_000), ..Limits::default() }),
            Code::RequestTooLarge
        );
        assert_eq!(
            code(Limits { is_stopped: std::sync::Arc::new(true.into()), ..Limits::default() }),
            Code::RequestTimeout
        );
        let tables =
            |max| dry_run(TWO_SITES.as_bytes(), Limits { tables_max: Some(max), ..Limits::default() });
        assert_eq!(tables(1).unwrap_err().code(), Code::RequestTooLarge);
        assert!(tables(2).is_ok());
    }
}
