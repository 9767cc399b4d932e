//! Lines with the same time: every value is stored or logged, or the file is refused with advice that works.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::io::Write as _;

use client::{Column, ReplacedValue, value_at};
use model::{Code, DataType, Error, Precision, Result, Value};
use rand::prelude::*;

use super::new_table_tests::says;
use crate::{Batch, Child, DataFile, Destination, Limits, Observer, Options, Reporter, Server, Source};
use crate::{Summary, Table, TableName, Writer};

/// A server with room for one table, in which a row replaces the one with its time.
#[derive(Default)]
struct Fake {
    table: RefCell<Option<Table>>,
    /// By child table and ticks, each with its tags last.
    rows: RefCell<BTreeMap<(String, i64), Vec<Value>>>,
    logged: RefCell<Vec<ReplacedValue>>,
}

impl Server for Fake {
    fn zone(&self) -> Result<Option<String>> {
        Ok(None)
    }

    fn execute(&self, sql: &str) -> Result<()> {
        let Some((_, definition)) = sql.split_once("`d`.`t` ") else { return Ok(()) };
        let columns = |list: &str| {
            let parts = Vec::from_iter(list.split('`').skip(1));
            let column = |pair: &[&str]| {
                let data_type = match pair[1].trim().split(['(', ')', ',']).next().unwrap() {
                    "TIMESTAMP" => DataType::Timestamp,
                    "BIGINT" => DataType::BigInt,
                    "DOUBLE" => DataType::Double,
                    "BOOL" => DataType::Bool,
                    _ => DataType::Varchar(1_000),
                };
                Column { name: pair[0].into(), data_type, precision: Precision::Ms }
            };
            Vec::from_iter(parts.chunks(2).map(column))
        };
        let (values, tags) = definition.split_once(" TAGS ").unwrap_or((definition, ""));
        let table =
            Table { columns: columns(values), tags: columns(tags), key: None, times: (0..=i64::MAX).into() };
        self.table.replace(Some(table));
        Ok(())
    }

    fn query(&self, _: &str) -> Result<Vec<Vec<Value>>> {
        Ok(Vec::new())
    }

    fn writer(&self, _: &TableName) -> Result<Box<dyn Writer + '_>> {
        self.table.borrow().as_ref().ok_or_else(|| Error::of(Code::TableNotExist))?;
        Ok(Box::new(FakeWriter(self, 0)))
    }
}

/// With the number of written rows.
struct FakeWriter<'a>(&'a Fake, u64);

impl Writer for FakeWriter<'_> {
    fn table(&self) -> Table {
        self.0.table.borrow().clone().unwrap()
    }

    fn select(&mut self, _: &[&str]) -> Result<()> {
        Ok(())
    }

    fn log_replaced(&mut self, _: &str, values: &[ReplacedValue]) -> Result<()> {
        assert!(values.len() <= 1_000);
        self.0.logged.borrow_mut().extend_from_slice(values);
        Ok(())
    }
}

impl Destination for FakeWriter<'_> {
    fn write(&mut self, batch: Batch, children: &[Child]) -> Result<()> {
        let rows = batch.parts.iter().flat_map(|part| (0..part[0].len()).map(move |row| (part, row)));
        for ((part, row), table) in rows.zip(&batch.tables) {
            let (Value::Timestamp(ticks), child) = (value_at(&part[0], row), &children[*table]) else {
                panic!()
            };
            let values = part[1..].iter().map(|array| value_at(array, row)).chain(child.tags.clone());
            self.0.rows.borrow_mut().insert((child.name.clone(), ticks), values.collect());
            self.1 += 1;
        }
        Ok(())
    }

    fn flush(&mut self) -> Result<()> {
        Ok(())
    }

    fn acknowledged_rows(&self) -> u64 {
        self.1
    }
}

impl Observer for Fake {
    fn progress(&self, _: u64) {}

    fn skipped(&self, _: &Error) {}
}

impl Reporter for Fake {
    fn note(&self, _: &str) {}
}

impl Fake {
    fn import(&self, content: &str, flags: &str) -> Result<Summary> {
        self.import_within(content, flags, None)
    }

    fn import_within(&self, content: &str, flags: &str, bytes_max: Option<usize>) -> Result<Summary> {
        let mut file = tempfile::tempfile().unwrap();
        file.write_all(content.as_bytes()).unwrap();
        let source =
            Source::from_file("f", &file, Limits { pending_bytes_max: bytes_max, ..Limits::default() })?;
        let into = TableName { database: "d".into(), table: "t".into() };
        let options = Options::parse(into, &Vec::from_iter(flags.split_whitespace().map(str::to_owned)))?;
        DataFile::open(source, None, options)?.import(self, self, 1_790_000_000)
    }

    /// The refusal's text, with its hint.
    #[track_caller]
    fn refusal(&self, content: &str, flags: &str) -> String {
        let error = self.import(content, flags).unwrap_err();
        assert!(self.table.borrow().is_none(), "{error}");
        format!("{}; {}", error.message(), error.help())
    }

    fn stored(&self) -> Vec<String> {
        let cell = |value: &Value| {
            if let Value::Double(number) = value { number.to_string() } else { value.to_string() }
        };
        self.rows.borrow().values().map(|row| Vec::from_iter(row.iter().map(cell)).join("|")).collect()
    }

    fn logged(&self) -> Vec<String> {
        self.logged.borrow().iter().map(|value| format!("{}={}", value.column, value.value)).collect()
    }
}

/// The stored rows and the logged values of an import into a new table.
#[track_caller]
fn loaded(content: &str, flags: &str) -> (Vec<String>, Vec<String>) {
    let server = Fake::default();
    let summary = server.import(content, flags).unwrap();
    assert!(summary.error.is_none(), "{summary:?}");
    (server.stored(), server.logged())
}

fn lines(header: &str, lines: impl IntoIterator<Item = String>) -> String {
    lines.into_iter().fold(format!("{header}\n"), |file, line| file + &line + "\n")
}

const START_S: u64 = 1_774_000_000;

#[test]
fn one_collision_of_two_devices_is_refused_however_long_the_file() {
    for rows in [10, 20_000] {
        let line = |device: u64, row: u64| {
            format!("sensor.s{device},{row}.5,{}", START_S + row * (2 + device) * 2 + device * row.min(1))
        };
        let file = lines(
            "entity_id,state,last_changed",
            (0..2).flat_map(|device| (0..rows).map(move |row| line(device, row))),
        );
        let said = Fake::default().refusal(&file, "");
        assert!(
            said.contains("differ in entity_id")
                && said.contains("repeats=1; pass --tags entity_id; --allow-repeats"),
            "{said}"
        );
        let (stored, logged) = loaded(&file, "--tags entity_id");
        assert_eq!((stored.len() as u64, logged.len()), (2 * rows, 0));
        assert_eq!(loaded(&file, "--allow-repeats").1, ["entity_id=sensor.s0"]);
    }
}

#[test]
fn a_number_of_the_rows_is_advised_as_a_second_key() {
    let file = lines("id,ts,v", (0..200).map(|row| format!("{row},{},{row}.5", START_S + row.max(1))));
    let said = Fake::default().refusal(&file, "");
    let statements = "first run CREATE DATABASE IF NOT EXISTS `d` PRECISION 'ms' and then \
        CREATE TABLE `d`.`t` (`ts` TIMESTAMP, `id` BIGINT ";
    assert!(said.contains(statements), "{said}");
}

#[test]
fn messages_are_advised_as_a_second_key_although_some_recur() {
    let line = |row: u64| format!("{},step {},{row}.5", START_S + row.max(1), row % 150);
    let said = Fake::default().refusal(&lines("ts,message,v", (0..200).map(line)), "");
    assert!(said.contains("`message` VARCHAR(16) COMPOSITE KEY"), "{said}");
}

#[test]
fn a_finer_time_is_advised_before_a_text_that_changes_on_every_line() {
    let line = |row: u64| format!("2026-03-20 08:{:02},N {row},{},{row}.5", row / 4, START_S + row * 15);
    let file = lines("Date/Time,Lat,epoch_time,v", (0..200).map(line));
    let said = Fake::default().refusal(&file, "");
    assert!(said.contains("pass --ts epoch_time; --allow-repeats"), "{said}");
    assert_eq!(loaded(&file, "--ts epoch_time").0.len(), 200);
}

#[test]
fn readings_in_nested_json_tell_no_lines_apart() {
    let line = |row: u64| {
        format!(r#"{{"time": {}, "on": true, "power": {{"solar": {row}}}}}"#, START_S + row.max(1))
    };
    let (stored, logged) = loaded(&lines(&line(0), (1..200).map(line)), "");
    assert_eq!((stored.len(), logged.len()), (199, 1));
}

#[test]
fn lines_that_fill_different_columns_are_merged_and_a_correction_replaces_its_line() {
    let file =
        |cells: &str| lines("ts,a,b", cells.split(' ').map(|cells| format!("2026-01-25 08:00,{cells}")));
    for (cells, stored, logged) in [
        ("1.5, ,7.5", "1.5|7.5", ""),
        ("1.5,7.5 1.5,", "1.5|7.5", ""),
        ("1.5,7.5 ,8.5", "NULL|8.5", "a=1.5 b=7.5"),
        ("1.5, ,7.5 2.5,", "2.5|7.5", "a=1.5"),
    ] {
        let others = String::from_iter((10..20).map(|hour| format!("2026-01-25 {hour}:00,0,0\n")));
        let found = loaded(&(file(cells) + &others), "");
        assert_eq!((found.0[0].as_str(), found.1.join(" ").as_str()), (stored, logged), "{cells}");
    }
    let split = ["1,,", ",2,", ",,3"]
        .into_iter()
        .flat_map(|cells| (0..100).map(move |row| format!("{},{cells}", START_S + row)));
    assert_eq!(loaded(&lines("ts,a,b,c", split), ""), (vec!["1|2|3".to_owned(); 100], Vec::new()));
}

#[test]
fn the_lines_before_a_bad_one_are_merged_and_later_ones_are_not() {
    let server = Fake::default();
    let rows = ["0,1,", "0,,2", "1,x,3", "0,4,5", "2,6,7"].map(|cells| format!("177400000{cells}"));
    let summary = server.import(&lines("ts,a,b", rows), "").unwrap();
    assert!(summary.error.unwrap().message().contains("line=4"));
    assert_eq!((summary.written, server.stored(), server.logged().len()), (2, vec!["1|2".to_owned()], 0));
}

#[test]
fn a_longer_period_replaces_no_reading_and_is_logged() {
    let hour = |hour: u32| format!("2026-01-25 {hour:02}:00,2026-01-25 {hour:02}:59,0.5");
    for end in ["2026-01-26 00:00", "2026-01-25 22:59"] {
        for place in [0, 23] {
            let mut rows = Vec::from_iter((0..23).map(hour));
            rows.insert(place, format!("2026-01-25 00:00,{end},12"));
            let (stored, logged) = loaded(&lines("from,to,kwh", rows), "");
            assert!(stored.len() == 23 && stored.iter().all(|row| row.ends_with(":59|0.5")), "{stored:?}");
            assert_eq!(logged, [format!("to={end}"), "kwh=12".to_owned()]);
        }
    }
}

#[test]
fn a_logger_without_summer_time_is_told_its_offset() {
    let day = |date: &str| {
        lines("ts,v", (0..48).map(|half| format!("{date} {:02}:{:02},{half}", half / 2, half % 2 * 30)))
    };
    for (zone, offset, dates) in [
        ("Europe/Berlin", "+01:00", ["2026-03-29", "2025-10-26"]),
        ("America/Chicago", "-06:00", ["2026-03-08", "2025-11-02"]),
    ] {
        for date in dates {
            let said = Fake::default().refusal(&day(date), &format!("--tz {zone}"));
            assert!(said.contains(&format!("--tz {offset} if the clock never changes")), "{said}");
            assert_eq!(loaded(&day(date), &format!("--tz {offset}")).0.len(), 48);
        }
    }
    let (stored, logged) = loaded(&day("2026-03-29"), "--tz Europe/Berlin --allow-repeats");
    assert_eq!((stored.len(), logged.join(" ").as_str()), (46, "v=4 v=5"));
    // Some portals list the skipped hour without readings.
    let blank = day("2026-03-29").replace("02:00,4\n", "02:00,\n").replace("02:30,5\n", "02:30,\n");
    assert_eq!(loaded(&blank, "--tz Europe/Berlin").0.len(), 46);
}

#[test]
fn values_beyond_the_limit_of_the_log_are_counted() {
    let (server, file) =
        (Fake::default(), lines("ts,v", (0..10_102).map(|row| format!("{},{row}", START_S + row % 100))));
    let notes = server.import(&file, "--allow-repeats").unwrap().notes.join("\n");
    assert!(notes.contains("replaced=10002: ") && notes.contains("lists 10000 of them"), "{notes}");
    assert_eq!(server.logged().len(), 10_000);
}

#[test]
fn the_annotation_of_influxdb_gives_the_zone() {
    let file =
        |zone: &str| format!("#timezone {zone}\n#datatype dateTime,double\ntime,v\n2026-01-25 08:00,1\n");
    assert!(says(file("-0600"), "", "read in the zone -0600 of line 1")[0].contains("T14:00"));
    assert!(says(file("-0600"), "--tz +01:00", "overrides the zone -0600")[0].contains("T07:00"));
    says(file("Local"), "", "not applied; give --tz");
}

/// A time, a site, a device and three readings. No reading occurs in two different lines.
type Line = (u64, &'static str, u8, [Option<u64>; 3]);

fn random_lines(random: &mut StdRng) -> Vec<Line> {
    let times = *[5, 60, 600].choose(random).unwrap();
    let (sites, devices) = (random.random_range(1..3), random.random_range(1..3));
    let filled = *[0.4, 1.0].choose(random).unwrap();
    let mut lines = Vec::<Line>::new();
    for line in 0..60 {
        let readings =
            [0, 1, 2].map(|column| random.random_bool(filled).then_some(1_000 + line * 3 + column));
        let new = (
            random.random_range(0..times),
            ["a", "b"][random.random_range(0..sites)],
            random.random_range(0..devices),
            readings,
        );
        let copy = lines.choose(random).copied().filter(|_| random.random_ratio(1, 30));
        lines.push(copy.unwrap_or(new));
    }
    if random.random() {
        lines.sort_by_key(|line| line.0);
    }
    lines
}

/// Each reading is stored with the time, site and device of its line, or it is logged because a later line contradicts that one.
#[track_caller]
fn check(server: &Fake, lines: &[Line], context: &str) {
    let (rows, logged) = (server.rows.borrow(), BTreeSet::from_iter(server.logged()));
    for (at, (time, site, device, readings)) in lines.iter().enumerate() {
        let ticks = i64::try_from((START_S + time) * 1_000).unwrap();
        let is_contradicted = lines[at + 1..].iter().any(|later| {
            let differs = readings.iter().zip(later.3).any(|(a, b)| a.is_some() && b.is_some() && *a != b);
            later.0 == *time && (differs || (later.1, later.2) != (*site, *device))
        });
        for (name, reading) in
            ["x", "y", "z"].iter().zip(readings).filter_map(|(name, value)| Some((name, (*value)?)))
        {
            let own = [
                Value::Text((*site).into()),
                Value::Int((*device).into()),
                Value::Double(reading as f64 + 0.5),
            ];
            let is_stored =
                rows.iter().any(|(key, row)| key.1 == ticks && own.iter().all(|value| row.contains(value)));
            let is_logged = logged.contains(&format!("{name}={reading}.5"));
            assert!(is_stored || (is_logged && is_contradicted), "line {} lost {name}: {context}", at + 2);
            assert!(!is_logged || lines.iter().filter(|line| line.0 == *time).count() > 1, "{context}");
        }
    }
}

#[test]
fn every_value_is_stored_or_logged_or_the_file_is_refused() {
    let (mut refused, mut advised) = (0, 0);
    for seed in 0..std::env::var("SEEDS").map_or(100, |text| text.parse::<u64>().unwrap()) {
        let mut random = StdRng::seed_from_u64(seed);
        let model = random_lines(&mut random);
        let line = |(time, site, device, readings): &Line| {
            let readings =
                readings.map(|reading| reading.map_or(String::new(), |reading| format!("{reading}.5")));
            format!("{},{site},{device},{}", START_S + time, readings.join(","))
        };
        let file = lines("ts,site,meter_id,x,y,z", model.iter().map(line));
        // With little memory, the lines are compared in several passes.
        let bytes_max = *[None, Some(3_000)].choose(&mut random).unwrap();
        let import = |flags: &str| {
            let server = Fake::default();
            let result = server.import_within(&file, flags, bytes_max).map(|summary| {
                let context = format!("seed={seed} {flags} {summary:?}");
                assert_eq!((summary.written, summary.error.is_none()), (60, true), "{context}");
                assert_eq!(summary.written - summary.repeats, server.rows.borrow().len() as u64, "{context}");
                check(&server, &model, &context);
            });
            assert_eq!(server.table.borrow().is_some(), result.is_ok(), "seed={seed}");
            result.map(|()| server.logged())
        };
        let has_no_label = |logged: &[String]| !logged.iter().any(|value| value.starts_with(['s', 'm']));
        match import("") {
            Ok(logged) => assert!(has_no_label(&logged), "seed={seed} {logged:?}"),
            Err(error) => {
                assert_eq!(error.code(), Code::RowsCollide, "seed={seed} {error}");
                refused += 1;
                import("--allow-repeats").unwrap();
                if let Some((flags, _)) =
                    error.help().strip_prefix("pass ").and_then(|rest| rest.split_once(';'))
                {
                    advised += 1;
                    let logged =
                        import(flags).unwrap_or_else(|again| panic!("seed={seed} {error} then {again}"));
                    assert!(has_no_label(&logged), "seed={seed} {logged:?}");
                }
            }
        }
    }
    assert!(advised > 10 && refused > advised, "refused={refused} advised={advised}");
}

#[test]
fn a_later_file_is_refused_if_an_id_tells_its_colliding_lines_apart() {
    let (server, header) = (Fake::default(), "start,stop,bike id,status\n");
    server.import(&format!("{header}2026-01-01 08:00,2026-01-01 08:10,1,ok\n"), "").unwrap();
    // The second trip starts with the first and ends with the third, like a total.
    let trips = "2026-01-02 08:00,2026-01-02 08:10,1,ok\n2026-01-02 08:00,2026-01-02 08:30,2,ok\n\
        2026-01-02 08:20,2026-01-02 08:30,3,ok\n";
    let error = server.import(&format!("{header}{trips}"), "").unwrap_err();
    assert!(error.message().starts_with("lines that differ in bike id would overwrite"), "{error}");
    assert_eq!(server.stored().len(), 1);
    let corrected = "2026-01-02 08:00,2026-01-02 08:10,1,estimated\n2026-01-02 08:00,2026-01-02 08:10,1,ok\n";
    assert_eq!(server.import(&format!("{header}{corrected}"), "").unwrap().repeats, 1);
}
