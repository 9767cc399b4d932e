//! Which column is the time, and how it is read.

use super::{Fixture, TWO_ROWS};

#[test]
fn a_counter_is_not_taken_for_the_time() {
    let f = Fixture::new();
    f.load("time,bytes_sent,v\n25.01.2026 08:00,1700000123,1\n25.01.2026 09:00,1700500456,2\n", &[])
        .has("`time`, v", &TWO_ROWS);
    f.load("bytes,ts,v\n1700000123,1769328000,1\n1700500456,1769331600,2\n", &[]).has("ts, v", &TWO_ROWS);
    f.load("time,bytes\n25 janv. 2026 8h,1700000123\n", &[]).is_refused(&[
        "time, bytes",
        "--ts",
        "--time-format",
    ]);
    f.load("bytes_sent,v\n1700000123,1\n", &[]).is_refused(&["bytes_sent", "--ts"]);
    f.load("rx,tx\n1700000123,1700000456\n", &[]).is_refused(&["rx, tx", "--ts"]);
    f.load("installed,seen,v\n2020-01-01,2026-01-25 08:00,1\n", &[]).is_refused(&["installed, seen", "--ts"]);
}

#[test]
fn digits_with_two_readings_need_a_format() {
    let f = Fixture::new();
    let file = "ts,v\n2026012508,1\n2026012509,2\n";
    f.load(file, &[]).is_refused(&["2026012508", "--time-format '%Y%m%d%H'", "'%s'"]);
    f.load(file, &["--time-format", "%Y%m%d%H"]).has("*", &TWO_ROWS);
    let serial = "ts,v\n46047.3333333333,1\n46047.375,2\n";
    f.load(serial, &[]).is_refused(&["--time-format", "excel"]);
    f.load(serial, &["--time-format", "excel"]).has("*", &TWO_ROWS);
}

#[test]
fn date_and_time_columns_are_joined() {
    let f = Fixture::new();
    let file = "date,time,v\n2026-01-25,08:00,1\n2026-01-25,09:00,2\n";
    f.load(file, &[]).has("*", &TWO_ROWS);
    f.load_into(&f.create("(`time` TIMESTAMP, v INT)"), file, &[]).has("*", &TWO_ROWS);
    f.load(file.replace("time", "duration"), &[]).is_refused(&["--ts date,duration"]);
    f.load("date,hour,v\n2026-01-25,8,1\n", &[]).is_refused(&["--ts date,hour and a --time-format"]);
    let args = ["--ts", "y,m,d,h", "--time-format", "%Y %m %d %H"];
    f.load("y,m,d,h,v\n2026,1,25,8,1\n2026,1,25,9,2\n", &args).has("*", &TWO_ROWS);
}

const BERLIN: [&str; 2] = ["--tz", "Europe/Berlin"];

fn night_of_clock_change(lines: &str) -> String {
    lines.split(' ').fold("ts,v\n".to_owned(), |file, line| file + "2025-10-26 " + line + "\n")
}

#[test]
fn line_order_places_the_repeated_hour() {
    let f = Fixture::new();
    let rows = [
        "2025-10-25T23:30:00.000Z,1",
        "2025-10-26T00:00:00.000Z,2",
        "2025-10-26T00:30:00.000Z,3",
        "2025-10-26T01:00:00.000Z,4",
        "2025-10-26T01:30:00.000Z,5",
        "2025-10-26T02:00:00.000Z,6",
    ];
    f.load(night_of_clock_change("01:30,1 02:00,2 02:30,3 02:00,4 02:30,5 03:00,6"), &BERLIN).has("*", &rows);
    f.load(night_of_clock_change("03:00,6 02:30,5 02:00,4 02:30,3 02:00,2 01:30,1"), &BERLIN).has("*", &rows);
    let hourly = night_of_clock_change("01:30,1,a 02:00,2,b 02:30,3,a 02:00,4,b 02:30,5,a 03:00,6,b");
    f.load(hourly.replace("ts,v", "ts,v,id"), &[BERLIN, ["--tags", "id"]].concat()).has("ts, v", &rows);
}

#[test]
fn an_undecided_repeated_hour_is_refused() {
    let f = Fixture::new();
    for lines in ["01:00,1 02:30,2 04:00,3", "01:00,1 02:30,2 05:00,3 02:00,4 06:00,5"] {
        f.load(night_of_clock_change(lines), &BERLIN).is_refused(&[
            "line=3",
            "clock change",
            "--repeated-hour",
        ]);
    }
    f.load(night_of_clock_change("02:30,1"), &[BERLIN, ["--repeated-hour", "second"]].concat())
        .has("ts", &["2025-10-26T01:30:00.000Z"]);
}

#[test]
fn a_skipped_local_time_is_moved_and_reported() {
    Fixture::new()
        .load("ts,v\n2025-03-30 02:30,1\n", &BERLIN)
        .has("ts", &["2025-03-30T01:30:00.000Z"])
        .says(&["clock change", "line 2"]);
}

#[test]
fn times_with_one_reading_need_no_flag() {
    let f = Fixture::new();
    for (eight, nine) in [
        ("2026/01/25 08:00:00", "2026.1.25 9:00"),
        ("25.01.2026 08:00", "25.01.26 09:00:00,000"),
        ("25/01/2026 08:00", "25-01-2026 09:00"),
        ("1/25/2026, 8:00:00\u{202f}AM", "1/25/26 9:00 PM +12:00"),
        ("25-Jan-26 08:00", "Sunday, January 25th, 2026 9:00 am"),
        ("2026-01-25 08:00:00 UTC", "2026-01-25 10:00:00 +01:00"),
        ("Sun Jan 25 09:00:00 CET 2026", "25/Jan/2026:09:00:00 +0000"),
        ("20260125T080000Z", "2026年1月25日 09:00"),
        ("20260125080000", "202601250900"),
    ] {
        f.load(format!("ts,v\n\"{eight}\",1\n\"{nine}\",2\n"), &[]).has("*", &TWO_ROWS);
    }
    f.load("ts;v\n1769328000,25;1,5\n", &[]).has("*", &["2026-01-25T08:00:00.250Z,1.5"]);
    f.load("ts,v\n1769328000.25,1\n", &[]).has("ts", &["2026-01-25T08:00:00.250Z"]);
}

#[test]
fn day_and_month_are_decided_by_the_whole_column() {
    let f = Fixture::new();
    let rows = (0..20_000).map(|n| format!("01/02/2026 00:00:{:02}.{:03},1\n", n / 1_000, n % 1_000));
    let file = format!("ts,v\n{}", rows.collect::<String>());
    f.load(&file, &[]).is_refused(&["line=2", "--time-format '%d/%m/%Y %H:%M:%S%.f', or '%m/%d/%Y"]);
    f.pipe("-", format!("{file}13/02/2026,1\n").as_bytes()).has("FIRST(ts)", &["2026-02-01T00:00:00.000Z"]);
    f.load(format!("{file}02/13/2026,1\n"), &[]).has("FIRST(ts)", &["2026-01-02T00:00:00.000Z"]);
    f.load("ts,v\n13/02/2026,1\n02/14/2026,2\n", &[]).is_refused(&["mixes"]);
    f.load("ts,due\n2026-01-25,01/02/2026\n", &[]).has("due", &["01/02/2026"]);
}

#[test]
fn equally_likely_time_columns_need_a_flag() {
    let f = Fixture::new();
    let rows = "2026-01-25 08:00,2026-01-25 08:30,1\n2026-01-25 09:00,2026-01-25 09:30,2\n";
    for names in ["received,measured", "created_at,updated_at", "time,timestamp"] {
        f.load(format!("{names},v\n{rows}"), &[]).is_refused(&[&names.replace(',', ", "), "--ts"]);
    }
    for (first, other) in [("ts", "updated"), ("start", "end"), ("time_utc", "time_local")] {
        f.load(format!("{first},{other},v\n{rows}"), &[]).has(&format!("`{first}`, v"), &TWO_ROWS);
    }
    let table = f.create("(ts TIMESTAMP, b TIMESTAMP, v INT)");
    f.load_into(&table, format!("a,b,v\n{rows}"), &[]).has("ts, v", &TWO_ROWS);
    // The same instants, a constant, a gap, bare dates.
    for (x, y) in [
        ("2026-01-25 09:00+01", "2026-01-25 10:00+01"),
        ("2020-01-01 01:00", "2020-01-01 01:00"),
        ("2026-01-25 08:30", ""),
        ("2026-02-01", "2026-02-02"),
    ] {
        f.load(format!("a,b,v\n2026-01-25 08:00,{x},1\n2026-01-25 09:00,{y},2\n"), &[])
            .has("a, v", &TWO_ROWS);
    }
    f.load("time,rx\n08:00,1700000000\n", &[]).is_refused(&["time, rx", "--ts"]);
}

#[test]
fn all_parts_of_a_time_are_joined() {
    let f = Fixture::new();
    for file in [
        "Date,Time,AM/PM,v\n1/25/2026,8:00,PM,1\n",
        "year,month,day,hour,v\n2026,1,25,20,1\n",
        "Day,Month,Year,Time,v\n25,1,2026,20:00,1\n",
        "Date;Time;v\n25/01/2026;20.00.00;1\n",
    ] {
        f.load(file, &[]).has("*", &["2026-01-25T20:00:00.000Z,1"]);
    }
    f.load("date,time,v\n20260125,0800,1\n20260125,0900,2\n", &[]).has("*", &TWO_ROWS);
    f.load("year,month,day,start,v\n2026,1,25,20:00,1\n", &[]).is_refused(&["--ts"]);
}

#[test]
fn a_zone_in_the_header_applies_unless_the_flag_names_one() {
    let f = Fixture::new();
    let file = |name: &str| format!("\"{name}\",v\n2026-01-25 03:00,1\n2026-01-25 09:00Z,2\n");
    for name in ["Date Time, GMT-05:00", "Time (UTC-5)"] {
        f.load(file(name), &[]).has("*", &TWO_ROWS).says(&["--tz"]);
    }
    f.load(file("Time (UTC+1)"), &["--tz", "America/New_York"]).has("*", &TWO_ROWS);
    f.load(file("Time (CEST)"), &[]).is_refused(&["CEST", "--tz"]);
}

#[test]
fn a_zone_column_needs_a_flag_unless_it_says_utc() {
    let f = Fixture::new();
    let file = "ts,tz,v\n2026-01-25 03:00,EST,1\n2026-01-25 04:00,EST,2\n";
    f.load(file, &[]).is_refused(&["EST", "--tz", "--ts"]);
    f.load(file, &["--ts", "ts,tz"]).has("*", &TWO_ROWS);
    f.load("ts,tz,v\n2026-01-25 08:00,UTC,1\n2026-01-25 09:00,UTC,2\n", &[]).has("ts, v", &TWO_ROWS);
}

#[test]
fn whole_spreadsheet_days_are_not_taken_for_ticks() {
    let f = Fixture::new();
    let file = "day,v\n46047,1\n";
    f.load(file, &["--ts", "day"]).is_refused(&["46047", "excel"]);
    f.load(file, &["--ts", "day", "--time-format", "excel"]).has("*", &["2026-01-25T00:00:00.000Z,1"]);
}

#[test]
fn a_time_cut_off_by_the_end_of_the_file_is_a_bad_line() {
    let f = Fixture::new();
    for (whole, cut) in
        [("1769328000", "17693"), ("2026-01-25 08:00", "2026-01-2"), ("2026-01-25 08:00", "2026-01-25 08:3")]
    {
        f.load(format!("v,ts\n1,{whole}\n2,{cut}"), &[]).fails(&["line=3", "cut off", "written=1"]);
    }
    f.load("v,ts\n1,2026-01-25 08:00:00.000\n2,2026-01-25 09:00", &[]).has("*", &TWO_ROWS);
}

#[test]
fn notations_of_other_locales_and_programs_are_read() {
    let f = Fixture::new();
    for time in [
        "25-MAR-26 08.00.00.000000 PM",
        "2026:03:25 20:00:00",
        "2026-03-25_20-00-00",
        "25. Mär 2026 20:00",
        "25 mars 2026 20:00",
        "25. 3. 2026 20:00",
        "25/03/2026 8:00 p. m.",
        "2026-03-25 8:00 p.m.",
    ] {
        f.load(format!("ts,v\n{time},1\n"), &[]).has("ts", &["2026-03-25T20:00:00.000Z"]);
    }
    f.load("month,v\n2026-03,1\n", &[]).has("*", &["2026-03-01T00:00:00.000Z,1"]);
}

#[test]
fn month_first_dates_with_dots_are_not_read_day_first() {
    let (f, skip) = (Fixture::new(), ["--on-error", "skip"]);
    f.load("ts,v\n01.02.2026,1\n01.25.2026,2\n", &skip).is_refused(&["line=3", "%m.%d.%Y"]);
    f.load("ts,v\n25.01.2026,1\n01.13.2026,2\n", &skip).has("v", &["1"]);
}
