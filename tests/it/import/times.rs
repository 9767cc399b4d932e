//! Which column is the time, and how it is read.

use super::{Fixture, TWO_ROWS};

#[test]
fn i01_a_counter_is_not_taken_for_the_time() {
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
fn i01_digits_with_two_readings_need_a_format() {
    let f = Fixture::new();
    let file = "ts,v\n2026012508,1\n2026012509,2\n";
    f.load(file, &[]).is_refused(&["2026012508", "--time-format '%Y%m%d%H'", "'%s'"]);
    f.load(file, &["--time-format", "%Y%m%d%H"]).has("*", &TWO_ROWS);
    let serial = "ts,v\n46047.3333333333,1\n46047.375,2\n";
    f.load(serial, &[]).is_refused(&["--time-format", "excel"]);
    f.load(serial, &["--time-format", "excel"]).has("*", &TWO_ROWS);
}

#[test]
fn i01_date_and_time_columns_are_joined() {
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
fn i06_line_order_places_the_repeated_hour() {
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
fn i06_an_undecided_repeated_hour_is_refused() {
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
fn i06_a_skipped_local_time_is_moved_and_reported() {
    Fixture::new()
        .load("ts,v\n2025-03-30 02:30,1\n", &BERLIN)
        .has("ts", &["2025-03-30T01:30:00.000Z"])
        .says(&["clock change", "line 2"]);
}

#[test]
fn i11_times_with_one_reading_need_no_flag() {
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
fn i11_day_and_month_are_decided_by_the_whole_column() {
    let f = Fixture::new();
    let rows = (0..20_000).map(|n| format!("01/02/2026 00:00:{:02}.{:03},1\n", n / 1_000, n % 1_000));
    let file = format!("ts,v\n{}", rows.collect::<String>());
    f.load(&file, &[]).is_refused(&["line=2", "--time-format '%d/%m/%Y %H:%M:%S%.f', or '%m/%d/%Y"]);
    f.pipe("-", format!("{file}13/02/2026,1\n").as_bytes()).has("FIRST(ts)", &["2026-02-01T00:00:00.000Z"]);
    f.load(format!("{file}02/13/2026,1\n"), &[]).has("FIRST(ts)", &["2026-01-02T00:00:00.000Z"]);
    f.load("ts,v\n13/02/2026,1\n02/14/2026,2\n", &[]).is_refused(&["mixes"]);
    f.load("ts,due\n2026-01-25,01/02/2026\n", &[]).has("due", &["01/02/2026"]);
}
