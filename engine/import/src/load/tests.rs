//! Whole imports without a server. No result may depend on blocks, threads, or which code reads a line or a cell.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io::{Seek as _, Write as _};

use arrow::util::display::array_value_to_string;
use client::Column;
use model::{DataType, Precision};
use rand::prelude::*;

use super::*;
use crate::detect;
use crate::options::{Options, TableName};
use crate::plan::{Plan, new_table};
use crate::read::Input;
use crate::read::parallelism::Parallelism;
use crate::read::source::Source;

const NOW_S: i64 = 1_790_000_000;
pub(super) const ONE_BLOCK: Parallelism = Parallelism { threads: 1, block_bytes: 1 << 20 };

/// All that an import reports and writes.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Report {
    pub messages: RefCell<Vec<String>>,
    pub summary: String,
    /// The rows of each table and time, in the order of their writes.
    pub rows: BTreeMap<(String, String), Vec<String>>,
}

impl Observer for RefCell<Vec<String>> {
    fn progress(&self, _: u64) {}

    fn skipped(&self, error: &Error) {
        self.borrow_mut().push(error.message().to_string());
    }
}

impl Destination for BTreeMap<(String, String), Vec<String>> {
    fn write(&mut self, batch: Batch, children: &[Child]) -> Result<()> {
        let rows = batch.parts.iter().flat_map(|part| (0..part[0].len()).map(move |row| (part, row)));
        assert_eq!(rows.clone().count(), batch.tables.len());
        let mut keys = std::collections::BTreeSet::new();
        for ((part, row), table) in rows.zip(&batch.tables) {
            let cell = |array: &arrow::array::ArrayRef| match array.is_null(row) {
                true => "NULL".to_owned(),
                false => array_value_to_string(array, row).unwrap(),
            };
            let cells: Vec<_> = part.iter().map(cell).collect();
            let key = (format!("{} {:?}", children[*table].name, children[*table].tags), cells[0].clone());
            assert!(keys.insert(key.clone()), "the write would merge rows of {key:?}");
            self.entry(key).or_default().push(cells[1..].join("|"));
        }
        Ok(())
    }

    fn flush(&mut self) -> Result<()> {
        Ok(())
    }

    fn acknowledged_rows(&self) -> u64 {
        self.values().map(|rows| rows.len() as u64).sum()
    }
}

/// Imports `content`. With `data_type`, the column `v` has that type and not the detected one.
pub(super) fn import(
    content: &[u8],
    flags: &str,
    data_type: Option<DataType>,
    parallelism: Parallelism,
) -> Report {
    import_with(content, flags, data_type, &|input| input.parallelism = parallelism)
}

/// The same, with `adjust` applied to the input before its rows are read.
pub(super) fn import_with(
    content: &[u8],
    flags: &str,
    data_type: Option<DataType>,
    adjust: &dyn Fn(&mut Input),
) -> Report {
    let into = TableName { database: "d".into(), table: "t".into() };
    let mut args =
        Options::parse(into, &Vec::from_iter(flags.split_whitespace().map(str::to_owned))).unwrap();
    let mut file = tempfile::tempfile().unwrap();
    file.write_all(content).unwrap();
    file.rewind().unwrap();
    let source = Source::from_pipe("f", file).unwrap();
    source.to_file().unwrap();
    let mut report = Report::default();
    let mut load = || -> Result<String> {
        let mut input = match detect::exported::open(&source, None, &mut args, report.messages.get_mut())? {
            Some(input) => input,
            None => detect::open(source.clone(), &args, report.messages.get_mut())?,
        };
        adjust(&mut input);
        let mut detected = detect::columns(input, &mut args, None, report.messages.get_mut())?;
        report.messages.get_mut().extend(overwrites::choose_tags(&mut detected, &mut args, NOW_S)?);
        report.messages.get_mut().extend(detect::totals::leave_out(&mut detected, &args, None)?);
        let mut table =
            new_table::table(&detected, &args, new_table::database(&detected, &args, NOW_S)?, NOW_S)?;
        if let Some((column, data_type)) =
            table.columns.iter_mut().find(|column| column.name == "v").zip(data_type)
        {
            *column = Column { name: "v".into(), data_type, precision: Precision::Ms };
        }
        let job = Job::new(&detected.input, &args, Plan::new(&detected, &table, &args)?)?;
        overwrites::check(&job, &detected, None, &|_| {})?;
        report.messages.get_mut().extend(new_table::notes(&detected, &job.plan));
        let (profile, first) = (&detected.profile, check_first_row(&job).is_ok());
        let found = (table.definition(99), profile.rows, profile.ignored, profile.multiline, first);
        report.messages.get_mut().push(format!("{found:?}"));
        let Outcome { rows, written, skipped, repeats, null_words, moved_times, error, .. } =
            run(&job, Some(&mut report.rows), &report.messages);
        report.messages.get_mut().extend(error.map(|error| error.message().to_string()));
        let (repeats, moved) = (repeats.count, moved_times.count);
        Ok(format!(
            "rows={rows} written={written} skipped={skipped} repeats={repeats} moved={moved} {null_words:?}"
        ))
    };
    report.summary = load().unwrap_or_else(|error| error.to_string());
    report
}

/// One of `usual`, or now and then one of `odd`.
fn pick<'a>(random: &mut StdRng, usual: &[&'a str], odd: &[&'a str]) -> &'a str {
    if random.random_ratio(1, 60) { odd } else { usual }.choose(random).unwrap()
}

fn messy_csv(random: &mut StdRng) -> Vec<u8> {
    let (delimiter, end) =
        (pick(random, &[",", ";", "\t", ", "], &[","]), pick(random, &["\n", "\r\n", "\r"], &["\n"]));
    let (is_iso, is_time_last) = (random.random(), random.random_ratio(1, 4));
    let mut content = String::new();
    for line in 0..300 {
        let minute = line / 2 + random.random_range(0..3);
        let time = match is_iso {
            true => format!("2026-03-29 {:02}:{:02}:00", minute / 60, minute % 60),
            false => (1_774_742_400 + minute * 60).to_string(),
        };
        let mut cells = match line {
            0 => vec!["ts", "site", "unit", "v", "note"],
            _ => vec![
                pick(random, &[&time], &["", "soon", "1900-01-01 00:00:00"]),
                pick(random, &["a", "b", "\"b\"", "a_1"], &["", "a.1", "ä"]),
                pick(random, &["1", "2"], &["1_1", "01", "NA"]),
                pick(random, &["1", "-2.5", "0.125", "", "\"7\""], &["NA", "x", " 3", "1e3", "1,2,3"]),
                pick(
                    random,
                    &["ok", "\"a,b\"", "\"\"", "水", "5\" pipe"],
                    &["\"a\nb\"", "\"a\"\"b\"", "\"open", "\"a\" "],
                ),
            ],
        };
        cells.rotate_left(usize::from(is_time_last));
        let row = cells.join(delimiter);
        let (marked, trailing) = (format!("\u{feff}{row}"), format!("{row}{delimiter}"));
        let odd = ["", "# note", "Total", &marked, &trailing];
        content.push_str(if line == 0 { &row } else { pick(random, &[&row], &odd) });
        content.extend((line > 100 && random.random_ratio(1, 200)).then_some('x'));
        content.push_str(end);
    }
    content.truncate(content.floor_char_boundary(content.len() - random.random_range(0..4)));
    content.into_bytes()
}

fn messy_json(random: &mut StdRng) -> Vec<u8> {
    let line = |line: i64| {
        let (time, site) =
            (1_774_742_400 + line / 2, pick(random, &["\"a\"", "\"b\""], &["null", "\"\\u0061\""]));
        let value = pick(
            random,
            &["1", "-2.5", "null"],
            &["NaN", "1e3", "[1]", "01", "1,\"v\":2", "null,\"w\":true"],
        );
        let row = format!("{{\"ts\":{time},\"site\":{site},\"unit\":1,\"v\":{value}}}\n");
        pick(random, &[&row], &[&row, "\n", "# note\n"]).to_owned()
    };
    (0..300).map(line).collect::<String>().into_bytes()
}

/// `SEEDS=n` runs that many seeds.
#[test]
fn blocks_and_threads_change_no_result() {
    let mut written = 0;
    for seed in 0..std::env::var("SEEDS").map_or(15, |text| text.parse::<u64>().unwrap()) {
        let mut random = StdRng::seed_from_u64(seed);
        let content = if seed % 5 == 0 { messy_json(&mut random) } else { messy_csv(&mut random) };
        let flags = [
            pick(&mut random, &["--on-error skip", "--on-error skip", ""], &[""]),
            pick(&mut random, &["--tags site,unit", "--tags site,unit --name t{site}", ""], &[""]),
            pick(&mut random, &["--tz Europe/Berlin", "--null 1", ""], &[""]),
            "--allow-repeats",
        ];
        let expected = import(&content, &flags.join(" "), None, ONE_BLOCK);
        written += expected.rows.len();
        // No run of CSV lines fits into one byte, so the general reader gets all of them.
        for (threads, block_bytes) in [(1, 1), (3, 1), (2, 300), (4, 2_000)] {
            let report = import(&content, &flags.join(" "), None, Parallelism { threads, block_bytes });
            assert_eq!(report, expected, "seed={seed} threads={threads} block_bytes={block_bytes}");
        }
    }
    assert!(written > 1_000, "most files load: {written}");
}

/// Any `--null` makes detection look at each cell singly.
#[test]
fn runs_of_short_numbers_and_words_are_detected_like_single_cells() {
    let cells =
        ["1", "-20", "007", "0.125", "1.200", "1,5", "12345678", "", "ok", "TRUE", "faux", "NA", "\"3\""];
    for seed in 0..100 {
        let mut random = StdRng::seed_from_u64(seed);
        let some: Vec<_> = cells.sample(&mut random, 3).copied().collect();
        let row = |time: i64| {
            format!("{time};{}\n", pick(&mut random, &some[..1 + usize::from(seed % 2 == 0)], &some))
        };
        let content = format!("ts;v\n{}", (1_774_742_400..).take(60).map(row).collect::<String>());
        let [runs, single] = ["", "--null never"].map(|null| {
            let parallelism = Parallelism { threads: 1, block_bytes: 400 };
            import(content.as_bytes(), &format!("--on-error skip {null}"), None, parallelism)
        });
        assert_eq!(runs, single, "seed={seed}");
    }
}

#[test]
fn a_load_stops_between_the_lines_around_a_bad_one() {
    let content =
        b"ts,v\n1774742400,NA\n1774742400,1\n1774742401,2\n1774742402,x\n1774742403,NA\n1774742404,3\n";
    for block_bytes in [1, 80, 1 << 20] {
        let report = import(content, "", None, Parallelism { threads: 3, block_bytes });
        assert_eq!(report.summary, r#"rows=4 written=3 skipped=0 repeats=1 moved=0 {"NA": 1}"#);
        assert_eq!(report.rows.into_values().collect::<Vec<_>>(), [vec!["NULL", "1"], vec!["2"]]);
        assert!(report.messages.borrow().last().unwrap().contains("line=5 column=v value=x"));
    }
}

/// A leading space sends a cell to the general rules, which ignore it in all but text columns.
#[test]
fn usual_cells_are_read_as_by_the_general_rules() {
    use DataType::{BigInt, Bool, Double, Float, Int, Timestamp, TinyInt, UBigInt, USmallInt};
    let cells: Vec<_> = "0 -0 1 007 -007 127 128 -128 65535 65536 2.0 -0.0 0.125 1.200 1,200 21,5 0,200 1234.567 \
        16777217 0.1234567890123456 9007199254740993 9223372036854775807 9223372036854775808 1e3 1e999 inf nan true 1774742400 \
        1774742400.25 1774742400250 1774742400250001 20260329 2603290830 2026-03-29T02:30:00 2026-10-25T02:30:00 \
        2026-03-29T08:00:00.1234Z 2026-03-29T08:00:00+01:00 2026-02-30T08:00:00 ok None March"
        .split_whitespace()
        .collect();
    let types = [BigInt, Bool, Double, Float, Int, Timestamp, TinyInt, UBigInt, USmallInt];
    for seed in 0..300 {
        let mut random = StdRng::seed_from_u64(seed);
        let some: Vec<_> = cells.sample(&mut random, 3).collect();
        let column: Vec<_> = (0..12).map(|_| some.choose(&mut random).unwrap()).collect();
        let flags =
            ["", "--decimal ,", "--tz Europe/Berlin", "--time-format unix"].choose(&mut random).unwrap();
        let data_type = types.choose(&mut random).copied().filter(|_| seed % 3 > 0);
        let [usual, general] = ["", " "].map(|space| {
            let rows = (1_774_742_400..).zip(&column).map(|(time, cell)| format!("{time}|{space}{cell}\n"));
            let content = format!("ts|v\n{}", rows.collect::<String>());
            let flags = format!("--ts ts --delimiter | --on-error skip {flags}");
            let report = import(content.as_bytes(), &flags, data_type, ONE_BLOCK);
            format!("{report:?}").replace(' ', "").replace("VARCHAR(32)", "VARCHAR(16)")
        });
        assert_eq!(usual, general, "seed={seed}");
    }
}
