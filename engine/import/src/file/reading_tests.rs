//! Files that have a plausible wrong reading, and advice that must work when it is followed.

use super::testing::{Preview, check_plan, preview};

#[track_caller]
fn loads(file: &str, flags: &str, rows: &[&str]) -> Preview {
    let loaded = preview(file, flags, "");
    assert!(loaded.counts.is_some() && loaded.rows == rows, "{loaded:?}");
    if !flags.contains('|') {
        check_plan(file.as_bytes(), flags);
    }
    loaded
}

#[track_caller]
fn says(file: &str, expected: &str) -> Preview {
    let found = preview(file, "", "");
    assert!(found.said.contains(expected), "{found:?}");
    found
}

/// The first `--time-format` that the refusal names, as flags.
#[track_caller]
fn advised_format(file: &str) -> String {
    let refused = says(file, "--time-format '");
    assert!(refused.counts.is_none(), "{refused:?}");
    let (_, rest) = refused.said.split_once("--time-format '").unwrap();
    format!("--time-format|{}", rest.split_once('\'').unwrap().0)
}

#[test]
fn a_bad_first_time_changes_how_no_other_line_is_read() {
    let file = "Timestamp(UTC),v\nclock not set,0\n2026-07-14 10:00,1\n2026-07-14 11:00,2\n";
    loads(file, "--on-error skip", &["2026-07-14T12:00+02:00|1", "2026-07-14T13:00+02:00|2"]);
    let file = "Date,Time,AM/PM,v\nunset,unset,AM,0\n2026-07-14,1:00,PM,1\n2026-07-14,2:00,PM,2\n";
    loads(file, "--on-error skip", &["2026-07-14T13:00+02:00|1", "2026-07-14T14:00+02:00|2"]);
    says("ts\tv\nunset\t1.200\n14.07.2026\t1.300\n15.07.2026\t1.400\n", "value=1.200 is ambiguous");
}

#[test]
fn the_zone_of_the_header_applies_below_a_time_with_an_offset() {
    let file = "time_utc,v\n2026-07-14T09:00Z,1\n2026-07-14 10:00,2\n";
    assert_eq!(preview(file, "", "").rows, ["2026-07-14T11:00+02:00|1", "2026-07-14T12:00+02:00|2"]);
}

fn column(cells: &str) -> String {
    let rows = cells.split('|').zip(1..).map(|(cell, day)| format!("2026-01-0{day};{cell}\n"));
    format!("ts;v\n{}", String::from_iter(rows))
}

fn values(found: &Preview) -> String {
    Vec::from_iter(found.rows.iter().map(|row| row.split_once('|').unwrap().1)).join("|")
}

#[test]
fn numbers_with_one_unit_are_numbers() {
    for (cells, expected) in [
        ("9.5 °C|10.5 °C|-- °C|NA", "9.5|10.5|NULL|NULL"),
        ("87%|100%", "87|100"),
        ("1013\u{a0}hPa|998\u{a0}hPa", "1013|998"),
        ("0,5kWh|1.200,25kWh", "0.5|1200.25"),
        ("$1.25|-$0.50", "1.25|-0.5"),
    ] {
        assert_eq!(values(&says(&column(cells), "stored without their unit: v (")), expected);
        check_plan(column(cells).as_bytes(), "");
    }
    let json = r#"{"ts": "2026-01-01", "v": "9.5 °C"}"#;
    assert_eq!(says(json, "v (°C)").columns, "ts TIMESTAMP, v DOUBLE");
}

#[test]
fn doubtful_units_stay_text_with_a_note() {
    for cells in ["900 W|1.2 kW", "1.5 kW|900|2.5 kW", "1 Phase|3 Phase", "1,200 kWh", "5 W|6 W|fault"] {
        assert_eq!(values(&says(&column(cells), "not read as numbers")), cells);
    }
    // Without their suffix, these would be other numbers.
    for cells in ["104.41K|98.2K", "1.5B", "2.5 Mio", "33.5 S", "73.5°W", "60min|15min"] {
        assert_eq!(values(&says(&column(cells), "not read as numbers")), cells);
    }
    says("ts,Longitude,power\n2026-01-01,73.5 W,73.5 W\n", "without their unit: power (W)\n");
    let planned = preview(column("5 Bq|6 Bq"), "", "columns.v = { type = 'INT', unit = 'Bq' }");
    assert_eq!(values(&planned), "5|6");
    assert_eq!(values(&preview(column("1st|2nd"), "", "")), "1st|2nd");
    // The height tells the devices apart.
    let masts =
        "ts,height,v\n2026-01-01,10 m,1.5\n2026-01-01,50 m,2.5\n2026-01-02,10 m,3.5\n2026-01-02,50 m,4.5\n";
    says(masts, "TAGS (`height` VARCHAR");
}

#[test]
fn a_number_that_may_be_a_list_is_named() {
    let file = column("101|101,102,104");
    says(&file, "101,102,104 on line 3 is read as one number");
    assert_eq!(values(&preview(file, "", "columns.v = 'VARCHAR'")), "101|101,102,104");
}

#[test]
fn a_column_of_periods_is_the_time_of_day() {
    for [first, second] in [
        ["22 - 23", "23 - 00"],
        ["22-23", "23-24"],
        ["Kl. 22-23", "Kl. 23-00"],
        ["22:00-23:00", "23:00-00:00"],
        ["22:00 - 23:00", "23:00 - 00:00"],
    ] {
        let rows = ["2026-01-25T22:00+01:00|1", "2026-01-25T23:00+01:00|2"];
        loads(&format!("Date;Hours;v\n25-01-2026;{first};1\n25-01-2026;{second};2\n"), "", &rows);
        let [first, second] = [first, second].map(|period| period.trim_start_matches("Kl. "));
        let ambiguous = format!("DATE;HOURS;v\n01-02-2026;{first};1\n01-02-2026;{second};2\n");
        loads(
            &ambiguous,
            &advised_format(&ambiguous),
            &["2026-02-01T22:00+01:00|1", "2026-02-01T23:00+01:00|2"],
        );
    }
    let day = String::from_iter((0..24).map(|hour| format!("2026-01-25;{hour:02} - {:02};1\n", hour + 1)));
    assert_eq!(preview(format!("Date;Slot;v\n{day}"), "", "").columns, "Date TIMESTAMP, v BIGINT");
    let file = "ts,v\n2026-01-25 08:00-09:00,1\n2026-01-25 09:00-10:00,2\n";
    loads(file, "", &["2026-01-25T08:00+01:00|1", "2026-01-25T09:00+01:00|2"]);
}

#[test]
fn seasons_and_offsets_are_no_periods() {
    let file = "Date,Season,v\n2026-01-25,19-20,1\n2026-01-26,20-21,2\n";
    loads(file, "", &["2026-01-25T00:00+01:00|19-20|1", "2026-01-26T00:00+01:00|20-21|2"]);
    let file = "ts,v\n2026-01-25 04:00-05:00,1\n2026-01-25 04:30-05:00,2\n";
    loads(file, "", &["2026-01-25T10:00+01:00|1", "2026-01-25T10:30+01:00|2"]);
}

#[test]
fn aligned_names_on_two_lines_are_joined() {
    let file = "                  Temp     Hi    Low     In\n\
                \x20 Date    Time     Out   Temp   Temp   Temp\n\
                -------------------------------------------\n\
                1/25/26  12:05a    5.1    5.2    5.0   20.1\n\
                1/25/26   4:05p    6.1    6.2    6.0   21.1\n";
    let rows = ["2026-01-25T00:05+01:00|5.1|5.2|5.0|20.1", "2026-01-25T16:05+01:00|6.1|6.2|6.0|21.1"];
    let columns = loads(file, "", &rows).columns.replace(" DOUBLE", "");
    assert_eq!(columns, "Date TIMESTAMP, Temp_Out, Hi_Temp, Low_Temp, In_Temp");
}

#[test]
fn an_advised_time_format_reads_the_file() {
    for [first, second] in [
        ["2026-02-01 Kl. 04-05", "2026-02-01 Kl. 16-17"],
        ["01.02.2026 kl. 04:00", "01.02.2026 kl. 16:00"],
        ["1/2/26 4:00a", "1/2/26 4:00p"],
        ["01/02/2026 4:00 a.m.", "01/02/2026 4:00 p.m."],
    ] {
        let file = format!("Tid;v\n{first};1\n{second};2\n");
        let flags = advised_format(&file).replace("%y/%m/%d", "%d/%m/%y");
        loads(&file, &flags, &["2026-02-01T04:00+01:00|1", "2026-02-01T16:00+01:00|2"]);
    }
    let file = format!(
        "Date;Hour;v\n{}",
        String::from_iter((1..=24).map(|hour| format!("01/01/2026;{hour};1\n01/02/2026;{hour};1\n")))
    );
    assert_eq!(preview(&file, &advised_format(&file), "").counts, Some([48, 0, 0]));
}

#[test]
fn a_header_that_fits_no_line_is_named() {
    let file = |header: &str| format!("{header}\n2026-01-01,1,2\n2026-01-02,3,4\n");
    for header in ["ts,a,b,c,d", "ts,a"] {
        says(&file(header), "if the header on line 1 is wrong, --header-line 0 --on-error skip loads");
        loads(
            &file(header),
            "--header-line 0 --on-error skip",
            &["2026-01-01T00:00+01:00|1|2", "2026-01-02T00:00+01:00|3|4"],
        );
    }
    let file = file("time_utc,a,b,zone|FI");
    let refused = says(&file, "line=2 cells=3 expected=4");
    let planned = preview(&file, "", refused.said.split('`').nth(1).unwrap());
    assert_eq!(planned.rows, ["2026-01-01T01:00+01:00|1|2", "2026-01-02T01:00+01:00|3|4"]);
    assert_eq!(preview(&file, "", &planned.plan).counts, Some([2, 0, 0]));
}

#[test]
fn numbers_that_may_be_dates_are_offered() {
    let file = "# STN,YYYYMMDD,TG\n260,20260101,61\n260,20260102,73\n";
    says(file, "give --ts column_2; if a comment has the names, give --header-line first");
    let rows = ["2026-01-01T00:00+01:00|260|61", "2026-01-02T00:00+01:00|260|73"];
    loads(file, "--ts column_2", &rows);
    assert!(preview(file, "--header-line 1", "").said.contains("give --ts YYYYMMDD\n"));
    loads(file, "--header-line 1 --ts YYYYMMDD", &rows);
}

#[test]
fn metadata_with_its_own_header_is_passed_over() {
    for padding in ["", ",,,"] {
        let file = format!(
            "Source,Id,Time Zone{padding}\nX,7,-7{padding}\nYear,Month,Day,Hour,Minute,GHI\n2026,1,25,8,0,1\n2026,1,25,8,30,2\n"
        );
        let loaded = loads(&file, "", &["2026-01-25T08:00+01:00|1", "2026-01-25T08:30+01:00|2"]);
        assert!(loaded.said.contains("line 1 mentions a zone, which is not applied"), "{loaded:?}");
    }
    says("Source,Id\nX,7\nStamp at,a,b\n46047,1,2\n46048,3,4\n46049,5,6\n", "--ts 'Stamp at'");
}

#[test]
fn periods_may_name_their_zone_around_a_clock_change() {
    let file = "MTU (CET/CEST),price\n\
        26/10/2025 01:45:00 - 26/10/2025 02:00:00 (CEST),1\n\
        26/10/2025 02:45:00 (CEST) - 26/10/2025 02:00:00 (CET),2\n\
        26/10/2025 02:45:00 (CET) - 26/10/2025 03:00:00,3\n\
        26/10/2025 03:00:00 - 26/10/2025 03:15:00,4\n";
    let read = preview(file, "", "");
    let times = ["01:45+02:00|1", "02:45+02:00|2", "02:45+01:00|3", "03:00+01:00|4"];
    assert_eq!(read.rows, times.map(|time| format!("2025-10-26T{time}")), "{}", read.said);
}
