//! Files of line protocol, against a server that rejects the measurement `bad`.

use std::cell::RefCell;
use std::io::Cursor;

use model::{Place, Value};

use super::*;
use crate::{Observer, TableName, Writer};

/// Has no databases, and keeps what it is told.
#[derive(Default)]
struct Fake {
    told: RefCell<Vec<String>>,
    written: RefCell<String>,
    units: RefCell<Vec<TimeUnit>>,
}

impl Server for Fake {
    fn zone(&self) -> Result<Option<String>> {
        Ok(None)
    }

    fn execute(&self, _: &str) -> Result<()> {
        Ok(())
    }

    fn query(&self, _: &str) -> Result<Vec<Vec<Value>>> {
        Ok(Vec::new())
    }

    fn writer(&self, _: &TableName) -> Result<Box<dyn Writer + '_>> {
        Err(Error::of(Code::DatabaseNotExist))
    }
}

impl Observer for Fake {
    fn progress(&self, _: u64) {}

    fn skipped(&self, error: &Error) {
        self.note(error.message());
    }
}

impl Reporter for Fake {
    fn note(&self, text: &str) {
        self.told.borrow_mut().push(text.to_owned());
    }
}

impl Fake {
    fn import(&self, content: &str, flags: &[&str]) -> Result<Summary> {
        let write = |text: &str, unit: TimeUnit| {
            if let Some(offset) = text.find("bad ") {
                return Err(Error::of(Code::LineType).at(Place::of(text, offset)));
            }
            self.written.borrow_mut().push_str(text);
            self.units.borrow_mut().push(unit);
            Ok(())
        };
        open(content, flags)?.import(self, &write, self, 1_790_000_000)
    }

    fn skipped_lines(&self) -> Vec<u64> {
        let line = |text: &String| text.strip_prefix("file=f line=")?.split(' ').next()?.parse::<u64>().ok();
        self.told.borrow().iter().filter_map(line).collect()
    }
}

fn open(content: impl AsRef<[u8]>, flags: &[&str]) -> Result<PointFile> {
    let flags = Vec::from_iter(flags.iter().map(ToString::to_string));
    let args = Options::parse(TableName { database: "d".into(), table: String::new() }, &flags)?;
    PointFile::open(Source::from_pipe("f", Cursor::new(content.as_ref().to_vec()))?, args)
}

const EXPORT: &str = "# INFLUXDB EXPORT: 1677-09-21T00:12:43Z - 2262-04-11T23:47:16Z\n# DDL\n\
    CREATE DATABASE s WITH NAME autogen\n# DML\n# CONTEXT-DATABASE:s\n# CONTEXT-RETENTION-POLICY:autogen\n\
    # writing tsm data\n";

#[test]
fn an_export_loads_without_its_comments_and_ddl() {
    let (fake, points) = (Fake::default(), "m,t=a s=\"x\n# DDL\n\" 1700000000\nm,t=a v=1 1700000001\n");
    let summary = fake.import(&format!("{EXPORT}{points}# writing wal data"), &[]).unwrap();
    assert_eq!((summary.rows, summary.written, fake.written.take().as_str()), (2, 2, points));
    let told = [
        "detected line protocol, UTF-8; time in nanoseconds",
        "created database d: PRECISION 'ns' KEEP 36500",
    ];
    assert_eq!(fake.told.take(), told);

    let mixed = format!("{EXPORT}{points}# CONTEXT-RETENTION-POLICY:year\n{points}");
    let error = open(&mixed, &[]).err().unwrap();
    assert!(error.message().contains("line=13 has a point of s.year"), "{error}");
}

#[test]
fn an_export_does_not_go_into_a_default_policy_of_another_name() {
    let check = |header: &str, option: &str| {
        let definition = format!("CREATE DATABASE `d` PRECISION 'ns'{option} /*! WAL_UNREAD_PERIOD 60 */");
        let file = open(format!("{header}m v=1 1700000000\n"), &[]).unwrap();
        file.survey.check_policy(crate::quoted_default_policy(&definition))
    };
    let (named, option) = (EXPORT.replace("autogen", "it's"), " DEFAULT_POLICY 'it''s'");
    for (header, option) in [(EXPORT, ""), ("", option), (named.as_str(), option)] {
        assert_eq!(check(header, option).unwrap(), None);
    }
    assert!(check(&named, "").unwrap().unwrap().contains("go into the default policy"));
    assert_eq!(check(EXPORT, option).unwrap_err().code(), Code::InvalidParameters);
}

#[test]
fn the_unit_is_detected_or_given() {
    let unit = |content: &str, flags: &[&str]| open(content, flags).ok().map(|file| file.unit.name);
    for (zeros, name) in [(0, "seconds"), (3, "milliseconds"), (6, "microseconds"), (9, "nanoseconds")] {
        assert_eq!(unit(&format!("m v=1 5\nm v=1 1700000000{}", "0".repeat(zeros)), &[]), Some(name));
    }
    for unclear in ["m v=1 5", "m v=1 1700000000\nm v=1 1700000000000"] {
        assert_eq!(unit(unclear, &[]), None);
        assert_eq!(unit(unclear, &["--time-format=unix_ms"]), Some("milliseconds"));
    }
}

#[test]
fn only_an_export_is_known_to_have_nanoseconds() {
    let unit =
        |header: &str, time: &str| open(format!("{header}m v=1 {time}\n"), &[]).map(|file| file.unit.name);
    let header = "# DDL\nCREATE DATABASE w\n# DML\n# CONTEXT-DATABASE: w\n";
    assert_eq!(unit(header, "1767261600").unwrap(), "seconds");
    assert_eq!(unit(header, "1767261600000000000").unwrap(), "nanoseconds");
    assert!(unit(header, "5").unwrap_err().help().contains("--time-format"));
    assert_eq!(unit(EXPORT, "1767261600").unwrap(), "nanoseconds");
}

#[test]
fn a_table_is_not_taken_for_points() {
    let error = open("Sample rate=100\nts,v\n2026-01-01,1\n", &[]).err().unwrap();
    assert!(error.help().contains("--into DB.TABLE"), "{error}");
}

#[test]
fn invalid_points_stop_the_import_or_are_skipped() {
    let (first, last) = ("m s=\"a\r\nb\" 1700000000", "m v=2 1700000003");
    let content =
        format!("{first}\r\n\r\nbad v=1 1700000001\nm s=\"open 1700000002\nm v= 0\nbad v=2 1\r{last}");
    let fake = Fake::default();
    let summary = fake.import(&content, &[]).unwrap();
    assert!(summary.error.unwrap().message().starts_with("file=f line=4 "));
    assert_eq!((summary.rows, summary.written, fake.written.take()), (2, 1, format!("{first}\n")));

    let summary = fake.import(&content, &["--on-error=skip"]).unwrap();
    assert_eq!((summary.rows, summary.written, summary.skipped), (6, 2, 4));
    assert_eq!((fake.skipped_lines(), fake.written.take()), (vec![4, 5, 6, 7], format!("{first}\n{last}\n")));
}

#[test]
fn the_timestamp_0_is_1970() {
    let fake = Fake::default();
    let summary = fake.import("m v=1 1700000000\nm v=10 0\nm v=0 -00 \nm v=2 1700000001", &[]).unwrap();
    assert_eq!(fake.written.take(), "m v=1 1700000000\nm v=10 1\nm v=0 1\nm v=2 1700000001\n");
    assert_eq!(fake.units.take(), [TimeUnit::Second, TimeUnit::Nanosecond, TimeUnit::Second]);
    assert!(summary.notes[0].ends_with("one nanosecond: 2, first on line 2"), "{:?}", summary.notes);
    assert!(open("m v=1 0", &[]).is_ok());
}

#[test]
fn a_last_point_that_is_cut_off_is_a_bad_line() {
    for (last, written) in [("m v=2 170000000", 1), ("m v=2", 1), ("m v=2 170000000\n", 2), ("m v=2 0", 2)] {
        let summary = Fake::default().import(&format!("m v=1 1700000000\n{last}"), &[]).unwrap();
        assert_eq!((summary.written, summary.error.is_some()), (written, written == 1), "{last:?}");
    }
}

#[test]
fn points_cross_the_ends_of_buffers_and_batches() {
    let (fake, content) =
        (Fake::default(), format!("m s=\"{}\n\" 1700000000\n", "x".repeat(50_000)).repeat(300));
    assert_eq!(fake.import(&content, &[]).unwrap().written, 300);
    assert!(fake.written.take() == content);
}

#[test]
fn a_dry_run_checks_types_and_times_and_writes_nothing() {
    let content = "m v=1 1700000000000001\nm v=t 1700000001000000\nm v=2 -9000000000000000\n";
    let fake = Fake::default();
    let summary = fake.import(content, &["--dry-run", "--on-error=skip", "--precision=ms"]).unwrap();
    assert_eq!((summary.rows, fake.skipped_lines(), fake.written.take()), (3, vec![2, 3], String::new()));
    assert!(summary.notes[0].starts_with("timestamps were rounded down"), "{:?}", summary.notes);
}

#[test]
fn invalid_bytes_are_refused_before_any_point_is_written() {
    let content = b"m v=1 1700000000\nm,t=K\xf6ln v=1 1700000001\n";
    let error = open(content, &["--on-error=skip"]).err().unwrap();
    assert_eq!(error.message(), "file=f line=2 is not valid UTF-8");
    assert_eq!(open(content, &["--encoding=windows-1252"]).unwrap().survey.points, 2);
    assert!(open(b"PAR1\x15\xff", &[]).err().unwrap().help().contains("--into DB.TABLE"));
}
