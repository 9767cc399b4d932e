//! The headers, preambles and wrappers that portals and loggers put around their rows.

use super::new_table_tests::{says, workbook};

/// Rows as `HH:MM values`, in UTC.
#[track_caller]
fn rows(content: impl AsRef<[u8]>, flags: &str, expected: &str) -> Vec<String> {
    let short = |row: &String| format!("{} {}", &row[11..16], row.split_once(' ').unwrap().1);
    says(content, flags, expected).iter().map(short).collect()
}

/// Replaces `{8}` and `{9}` by two times.
fn dated(file: &str) -> String {
    file.replace("{8}", "2026-01-25 08:00").replace("{9}", "2026-01-25 09:00")
}

#[test]
fn a_zone_in_the_header_or_below_it_decides() {
    for header in ["Time (Europe/Berlin),v", "time,v\nEurope/Berlin (+01:00),kW"] {
        let autumn = ["02:00,1", "02:30,2", "02:00,3", "02:30,4"].map(|line| format!("2025-10-26 {line}\n"));
        let file = format!("{header}\n{}", autumn.concat());
        assert_eq!(rows(file, "", "in the zone of"), ["00:00 1", "00:30 2", "01:00 3", "01:30 4"]);
    }
    let file = dated("time_utc,v\n{8},1\n");
    assert_eq!(rows(&file, "", "in the zone of \"time_utc\""), ["08:00 1"]);
    assert_eq!(rows(&file, "--tz +01:00", "overrides the zone"), ["07:00 1"]);
}

#[test]
fn an_abbreviation_decides_if_daylight_saving_makes_no_difference() {
    let file =
        |zone: &str, month: u32| format!("Time ({zone}),v\n2026-01-25 08:00,1\n2026-{month:02}-20 08:00,2\n");
    assert_eq!(rows(file("CET", 2), "", "in the zone of"), ["07:00 1", "07:00 2"]);
    assert_eq!(rows(file("CET/CEST", 7), "", "in the zone of"), ["07:00 1", "06:00 2"]);
    assert_eq!(rows("Time (PDT),v\n2026-07-01 08:00,1\n", "", "in the zone of"), ["15:00 1"]);
    for (zone, month) in [("CET", 7), ("CET", 12), ("CEST", 2), ("CST", 2), ("CET/EST", 2)] {
        assert!(says(file(zone, month), "", "give --tz").is_empty());
    }
}

#[test]
fn readings_around_the_clock_show_the_order_of_day_and_month() {
    let file = |days: [&str; 2], hours: u32| {
        let lines =
            days.into_iter().flat_map(|day| (0..hours).map(move |hour| format!("{day} {hour}:00,1\n")));
        format!("ts,v\n{}", String::from_iter(lines))
    };
    for days in [["01/04/2024", "02/04/2024"], ["4/1/24", "4/2/24"]] {
        let written = says(file(days, 24), "", "makes the days consecutive");
        assert!(written[0].starts_with("2024-04-01") && written[47].starts_with("2024-04-02"), "{written:?}");
        says(file(days, 12), "", "no other line shows the date order");
    }
    says(file(["01/04/2024", "07/04/2024"], 24), "", "no other line shows the date order");
}

#[test]
fn dotted_dates_that_seem_to_start_with_the_year_need_a_format() {
    let file = |days: [&str; 2]| {
        let lines = days.into_iter().flat_map(|day| (10..16).map(move |hour| format!("{day} {hour}:00;1\n")));
        format!("ts;v\n{}", String::from_iter(lines))
    };
    assert!(says(file(["21.04.08", "21.04.09"]), "", "--time-format '%y.%m.%d %H:%M', or").is_empty());
    for days in [["08.04.21", "09.04.21"], ["31.12.20", "01.01.21"], ["08.04.21", "09.04.25"]] {
        says(file(days), "", "written=12");
    }
    let yearly = (0..12).map(|row| format!("31.12.2{} 23:59;m{};1\n", row / 6, row % 6));
    says(format!("ts;id;v\n{}", String::from_iter(yearly)), "--tags id", "written=12");
}

#[test]
fn times_of_day_are_read_with_a_dot_or_without_a_separator() {
    for file in
        ["ts;v\n2026-01-25 18.30;1\n", "ts;v\n01/25/2026 06.30 PM;1\n", "Date,Time,v\n20260125,183000,1\n"]
    {
        assert_eq!(rows(file, "", "written=1"), ["18:30 1"]);
    }
    says("Date,Hour,v\n2026-01-25,08.50,1\n", "", "to join date and time of day");
}

#[test]
fn a_preamble_may_be_a_table_or_a_block_of_comments() {
    let table = "PRM;Du;Au\n1111111111111;25/01/2026;26/01/2026\nHorodate;Valeur\n{8};1\n{9};2\n";
    assert_eq!(rows(dated(table), "", "`Horodate` TIMESTAMP"), ["08:00 1", "09:00 2"]);
    let comments = "#7\tDate def.:\n".repeat(10) + "{8}\t1\t2\n{9}\t3\t4\n";
    assert_eq!(rows(dated(&comments), "", "no header"), ["08:00 1|2", "09:00 3|4"]);
}

#[test]
fn the_old_excel_format_is_read_and_markup_is_named() {
    // The second sheet starts at B2, and has a merged cell.
    let file = include_bytes!("two_rows.xls.gz");
    assert_eq!(rows(file, "", "written=2"), ["08:00 Süd|1.5|true", "09:00 Süd|2.0|false"]);
    says(b"\xd0\xcf\x11\xe0 cut off", "", "not a readable Excel workbook (xls)");
    says(dated("<HTML><table>\n<tr><td>{8}</td></tr>\n"), "", "is HTML or XML");
}

#[test]
fn repeated_and_blank_names_are_completed() {
    for (header, names) in [
        ("time,a,ok,ok_2,ok", "`a` BIGINT, `ok` BIGINT, `ok_2` BIGINT, `ok_3` BIGINT"),
        ("Time,Out,,In,\n,T,H,T,H", "`Out_T` BIGINT, `Out_H` BIGINT, `In_T` BIGINT, `In_H` BIGINT"),
        (",Power,,Gas,\nDate,kWh,ok,m3,ok", "`kWh` BIGINT, `Power_ok` BIGINT, `m3` BIGINT, `Gas_ok` BIGINT"),
        (",X1,X1,X1,X1\n,a,b,c,d\nDD.MM.YYYY,[W],[W],[W],[W]", "`a` BIGINT, `b` BIGINT, `c` BIGINT"),
    ] {
        assert_eq!(rows(dated(&format!("{header}\n{{8}},1,2,3,4\n")), "", names), ["08:00 1|2|3|4"]);
    }
}

#[test]
fn tables_side_by_side_are_read_one_at_a_time() {
    let file = dated("from,v,from,v\n{8},1,{9},2\n,,2026-01-25 10:00,3\n");
    assert!(says(&file, "", "with --ts from (rows=1) or --ts from_2 (rows=2)").is_empty());
    assert_eq!(rows(&file, "--ts from", "skipped=0"), ["08:00 1"]);
    assert_eq!(rows(&file, "--ts from_2", "skipped=0"), ["09:00 2", "10:00 3"]);
    says(dated("time,a,time,b\n{8},1,{8},2\n{9},3,{9},4\n"), "", "written=2");
}

#[test]
fn dated_metadata_and_remarks_are_no_rows() {
    let file = dated("Site,Hall 2\nExported,2026-03-30\n\nMeter,Sampled,kWh\nm,{8},1\nm,{9},2\n");
    assert_eq!(rows(file, "", "`Sampled` TIMESTAMP"), ["08:00 m|1", "09:00 m|2"]);
    let file = dated("ts,v\nMeter: 7,\n{8},1\n{9},2\nSumme:,3\n\nThank you for your visit\n");
    assert_eq!(rows(file, "", "written=2 skipped=0"), ["08:00 1", "09:00 2"]);
    says(dated("ts,v\n{8},1\nsensor fault\n{9},2\n"), "", "line=3 cells=1 expected=2");
}

#[test]
fn a_changed_header_stops_the_import_even_if_bad_lines_are_skipped() {
    for (header, row) in [("time,rh,t", "{9},3,4"), ("time,t,rh,p", "{9},3,4,5"), ("t,time,rh", "3,{9},4")] {
        let file = format!("time,t,rh\n{{8}},1,2\n{{8}}:30,1,2\n{header}\n{row}\n{row}\n{row}\n");
        let message = format!("line=4 is a new header with other columns: {header}");
        assert!(says(dated(&file), "--on-error skip", &message).is_empty());
    }
}

#[test]
fn a_repeated_preamble_is_named_as_another_table() {
    let table = "Meter,Register,Unit\nts,v\n{8},1\n{9},2\n";
    says(dated(&table.repeat(2)), "", "line=5 repeats a line above the header");
}

#[test]
fn the_infinity_sign_is_a_number() {
    assert_eq!(rows(dated("ts,v\n{8},1.5\n{9},-\u{221e}\n"), "", "skipped=0"), ["08:00 1.5", "09:00 -inf"]);
}

#[test]
fn a_cover_sheet_is_passed_over() {
    let cover: &[&[&str]] = &[&["Energy report"], &["Site", "Hall 2"], &["Exported", "d46050"]];
    let data: &[&[&str]] = &[&["Time", "kW"], &["d46047.5", "#1"]];
    assert_eq!(rows(workbook(&[("Cover", cover), ("Data", data)]), "", "written=1"), ["12:00 1"]);
    says(workbook(&[("Cover", &cover[..1]), ("Notes", &cover[..1])]), "", "select the sheet with --sheet");
}

#[test]
fn a_period_is_stored_at_its_start() {
    for file in [
        "Date,Start Time,End Time,v\n2026-01-25,08:00,08:59,1\n",
        "Date,Start Time,v\n01/25/2026,8:00:am,1\n",
        "Datum;Zeit von;Zeit bis;v\n25.01.2026;08:00;08:15;1\n",
        "Van datum;Van tijdstip;Tot datum;Tot tijdstip;v\n25-01-2026;08:00;25-01-2026;08:15;1\n",
        "Datum;v\n25.01.2026 08:00 - 25.01.2026 09:00;1\n",
        "USAGE_DATE,REVISION_DATE,USAGE_START_TIME,USAGE_END_TIME\n01/25/2026,01/26/2026 06:18,08:00,08:15\n",
        "connectionTime,disconnectTime\n2026-01-25 08:00,2026-01-25 09:00\n",
        "period,v\n2026-01-25 08:00 to 09:00,1\n",
        "period,v\n2026-01-25 08:00\u{a0}to 2026-01-25 09:00,1\n",
        "dateDebut,dateFin,v\n2026-01-25 08:00,2026-01-25 09:00,1\n",
        "IntervalStart,IntervalEnd,v\n2026-01-25-08:00:00,2026-01-25-09:00:00,1\n",
        "From Date,To Date,v\n202601250800,202601250900,1\n",
        "time,v\n2026-01-25 09:00:00 CET+0100,1\n",
    ] {
        assert!(rows(file, "", "written=1")[0].starts_with("08:00"), "{file}");
    }
    says("Date,End Time,v\n2026-01-25,00:00,1\n", "", "--ts 'Date,End Time'");
}

#[test]
fn the_period_of_the_whole_export_is_not_the_time() {
    let rows = (0..100)
        .map(|row| format!("2026-01-01,2026-02-01,2026-01-25 08:{:02}:{:02},{row}\n", row / 60, row % 60));
    let file = format!("start,end,measured,v\n{}", String::from_iter(rows));
    assert_eq!(says(file, "", "time=measured, the only").len(), 100);
}

#[test]
fn a_total_without_a_label_overwrites_no_reading() {
    let file = |lines: &str, to: &str| {
        let line = |line: &str| {
            let (start, rest) = line.split_once('-').unwrap();
            let (end, cells) = rest.split_once(',').unwrap();
            format!("2026-01-25 0{start}:00{to}2026-01-25 0{end}:00,{cells}\n")
        };
        let header = if to == "," { "from,to" } else { "period" };
        format!("{header},id,v\n{}", String::from_iter(lines.split(' ').map(line)))
    };
    for lines in ["1-2,a,1 2-3,a,2 1-3,a,3", "1-3,a,3 1-2,a,1 2-3,a,2", "2-3,a,2 1-2,a,1 1-3,a,3"] {
        assert_eq!(rows(file(lines, " - "), "", "ignored totals"), ["01:00 a|1", "02:00 a|2"]);
        says(file(lines, ","), "", "written=2 skipped=0 repeats=0");
        says(file(lines, ","), "--allow-repeats", "written=3 skipped=0 repeats=1");
    }
    // Neither the longer period of another device nor a period that was extended is a total.
    says(file("1-2,a,1 2-3,a,2 1-3,b,3", ","), "--tags id", "written=3 skipped=0 repeats=0");
    says(file("1-2,a,1 1-3,a,2 3-4,a,3 4-5,a,4", ","), "", "written=4 skipped=0 repeats=1");
}

#[test]
fn a_row_of_sums_without_a_time_of_its_own_is_a_total() {
    let readings = "{8},1\n{9},2\n2026-01-25 10:00,4\n";
    let file = |above: &str, below: &str| dated(&format!("ts,v\n{above}{readings}{below}"));
    for (above, below) in [("", "{8},7\n"), ("", ",7\n"), ("{8},7\n", "")] {
        assert_eq!(rows(file(above, below), "", "holds the sums"), ["08:00 1", "09:00 2", "10:00 4"]);
    }
    says(file("", "{8},8\n"), "", "written=4 skipped=0 repeats=1");
    says(file("", ",8\n"), "", "the time is missing");
    says(file("", "2026-01-25 11:00,7\n"), "", "written=4 skipped=0 repeats=0");
}

#[test]
fn a_short_line_is_a_row_only_if_it_ends_with_its_time_or_lacks_a_note() {
    assert_eq!(
        rows(dated("ts,v,NOTES\n{8},1\n{9},2,guess\n"), "", "skipped=0"),
        ["08:00 1|NULL", "09:00 2|guess"]
    );
    says(dated("ts,v,NOTES\n{8},1\n{9},2"), "", "written=2");
    says(dated("ts,v,NOTES\n{8},15,\n{9},2"), "", "line=3 cells=2 expected=3");
    let file = dated(
        "entity_id,state,last_changed,target,mode\ns,5,{8}\nc,6,{9},21,eco\nc,7,2026-01-25 10:00,eco\n",
    );
    let written = rows(file, "--on-error skip", "line=4 cells=4 expected=5");
    assert_eq!(written, ["08:00 s|5|NULL|NULL", "09:00 c|6|21|eco"]);
}

#[test]
fn arrays_of_arrays_keep_their_entity() {
    let file = r#"[[{"entity_id":"a","v":1,"last_changed":"{8}"}, {"v":2,"last_changed":"{9}"}], [],
        [{"entity_id":"b","v":3,"last_changed":"2026-01-25 10:00"}]]"#;
    assert_eq!(rows(dated(file), "", "written=3"), ["08:00 a|1", "09:00 a|2", "10:00 b|3"]);
}

#[test]
fn rows_are_found_inside_a_json_document() {
    let array = dated(r#"[{"at":"{8}","v":1}, {"at":"{9}","v":2}]"#);
    let wrapped = format!(
        "{{\"day\":\"2026-01-25\",\n\"links\":[{{\"a\":\"]\\\"\"}}],\"m\":[{{\"rows\":{array}}}],\"n\":2}}"
    );
    assert_eq!(rows(wrapped, "", "rows are read from .m[0].rows"), ["08:00 1", "09:00 2"]);
    let several = format!("{{\"in\":{array},\"out\":{array}}}");
    assert!(says(several, "", "several arrays of rows: .in, .out").is_empty());
    // In JSON Lines, an array is a value.
    let lines = format!("{{\"ts\":\"2026-01-01\",\"a\":{array}}}\n{{\"ts\":\"2026-01-02\",\"a\":{array}}}\n");
    says(lines, "", "`a` VARCHAR");
}

#[test]
fn a_bill_is_stored_at_the_start_of_its_period() {
    let file = |third: [&str; 2]| {
        format!(
            "start,end,v,issued\n2026-01-01,2026-01-31,1,{}\n2026-02-01,2026-02-28,2,{}\n",
            third[0], third[1]
        )
    };
    says(file(["2026-02-05", "2026-03-05"]), "", "time=start, the first");
    // A date within the period may be that of the reading.
    says(file(["2026-01-15", "2026-02-15"]), "", "choose one, as in --ts start,");
}

#[test]
fn numbered_hours_are_joined_if_they_count_through_whole_days() {
    let file = |first: u32, lasts: [u32; 2]| {
        let days = (25..).zip(lasts);
        let lines =
            days.flat_map(|(day, last)| (first..=last).map(move |hour| format!("{day}/01/2026;{hour};1\n")));
        format!("Fecha;Hora;v\n{}", String::from_iter(lines))
    };
    let written = says(file(1, [24, 24]), "", "written=48 skipped=0 repeats=0");
    assert!(
        written[0].starts_with("2026-01-25T01:00") && written[47].starts_with("2026-01-27T00:00"),
        "{written:?}"
    );
    assert!(says(file(0, [23, 5]), "", "Hora is read as the hour")[0].starts_with("2026-01-25T00:00"));
    for lasts in [[23, 24], [25, 24]] {
        assert!(says(file(1, lasts), "", "give --ts Fecha --tags Hora").is_empty());
        says(file(1, lasts), "--ts Fecha --tags Hora", "skipped=0 repeats=0");
    }
    assert!(says(file(1, [3, 3]), "", "give --ts Fecha,Hora to join").is_empty());
    says(file(1, [3, 3]), "--ts Fecha,Hora", "written=6 skipped=0 repeats=0");
}

#[test]
fn months_are_times_if_nothing_else_is() {
    for [first, second] in
        [["Décembre 2025", "Janvier 2026"], ["Dec-2025", "Jan-2026"], ["12/2025", "01/2026"]]
    {
        let written = says(format!("Gas;report\nPeriod;v\n{first};1\n{second};2\n"), "", "written=2");
        assert!(written[0].starts_with("2025-12-01") && written[1].starts_with("2026-01-01"), "{written:?}");
    }
    assert!(says("Week,v\n11/2026,1\n12/2026,2\n13/2026,3\n", "", "no time column found").is_empty());
    assert!(
        says("year,month,day,bill\n2026,1,25,March 2026\n", "", "written=1")[0].starts_with("2026-01-25")
    );
    assert!(says("Week,v\n11/2026,1\n12/2026,2\n", "", "no time column found").is_empty());
    says("Date,v\nTuesday,1\n", "", "add a column of dates");
    says("Date,v\n0:00,1\n0:05,2\n", "", "add a column of dates");
}

#[test]
fn a_meter_number_becomes_a_tag() {
    let file = |name: &str| {
        dated(&format!(
            "{name},ts,v\n1710035,{{8}},1.5\n1710036,{{8}},2.5\n1710035,{{9}},3.5\n1710036,{{9}},4.5\n"
        ))
    };
    assert_eq!(says(file("MPAN"), "", "tags=MPAN, which keeps").len(), 4);
    assert!(says(file("reading"), "", "pass --tags reading;").is_empty());
}

#[test]
fn nem12_gives_a_row_for_each_interval() {
    let channel = |suffix: &str| format!("200,N1,E1B1,1,{suffix},,7,kWh,720,\n");
    let (import, export) = (channel("E1"), channel("B1"));
    let file = format!(
        "100,NEM12,202601260000,A,B\n{import}300,20260125,1.5,2.5,V,,\n400,1,1,A,,\n400,2,2,S14,,\n{export}300,20260125,3.5,4.5,A,,\n900\n"
    );
    let mut written = rows(&file, "", "TAGS (`nmi` VARCHAR(16), `suffix` VARCHAR(16))");
    written.sort();
    assert_eq!(written, ["02:00 kWh|2.5|S14", "02:00 kWh|4.5|A", "14:00 kWh|1.5|A", "14:00 kWh|3.5|A"]);
    assert!(rows(&file, "--tz UTC", "written=4")[0].starts_with("00:00"));
    for wrong in ["3.5", "3.5,4.5,5.5"] {
        assert!(says(file.replace("3.5,4.5", wrong), "", "line=7 is not a valid NEM12 record").is_empty());
    }
}

#[test]
fn a_json_document_without_rows_is_named() {
    says("{\n\"peak\": [{\"total\": 1}]\n}\n", "", "has no array of rows with a time");
    says(r#"{"Body": {}, "Head": {"SeriesType": "Detail"}}"#, "", "rewrite the file as an array");
}

#[test]
fn advice_names_the_account_that_keeps_bills_apart() {
    let bills = (1..=9).map(|day| format!("7,2026-01-0{day},2026-02-0{day},2026-03-0{day},1.5\n"));
    let file = format!(
        "account,start,end,issued,v\n{}8,2026-01-01,2026-02-01,2026-03-01,2.5\n",
        String::from_iter(bills)
    );
    assert!(says(&file, "", "as in --ts start --tags account").is_empty());
    says(&file, "--ts start --tags account", "written=10 skipped=0 repeats=0");
    says(dated("account,ts,v\n1,{8},1.5\n2,{8},2.5\n3,{8},3.5\n"), "", "pass --tags account;");
}

#[test]
fn the_rest_of_the_file_shows_the_order_of_day_and_month() {
    let starts = |file: &str, note: &str, day: &str| {
        let written = says(file, "", note);
        assert!(written[0].starts_with(day), "{written:?}");
    };
    starts("Date (MM/DD/YYYY),v\n01/02/2026,1\n", "the header states", "2026-01-02");
    starts("start,end,v\n01/02/2026,28/02/2026,1\n", "the other columns of dates", "2026-02-01");
    let days =
        |last: u32, rest: &str| String::from_iter((1..=last).map(|day| format!("{day:02}/03/26{rest}\n")));
    starts(&format!("ts,v\n{}", days(28, ",1")), "days consecutive", "2026-03-01");
    starts(&format!("ts,v\n{}", days(13, " 08:00,1")), "days consecutive", "2026-03-01");
    let hours = String::from_iter((0..24).map(|hour| format!(",{hour:02}:00")));
    starts(&format!("day{hours}\n{}", days(3, &",1".repeat(24))), "days consecutive", "2026-03-01");
    // These may be months and years.
    let years = String::from_iter((1..=30).map(|year| format!("01/02/{year:02} 08:00,1\n")));
    for lines in [days(12, " 08:00,1"), days(27, ",1"), years] {
        assert!(says(format!("ts,v\n{lines}"), "", "no other line shows the date order").is_empty());
    }
}

#[test]
fn a_column_that_crosses_a_thousand_shows_its_separator() {
    let file = |cells: &str| {
        let lines = cells.split(' ').zip(1..).map(|(cell, day)| format!("2026-01-{day:02};{cell}\n"));
        format!("ts;v\n{}", String::from_iter(lines))
    };
    let cells = "1,120 862 753 174 901 333 1,177 2,001 1,999 3,456";
    for cells in [cells.to_owned(), cells.replace(',', ".")] {
        assert!(says(file(&cells), "", "200 is read as 1200")[0].ends_with(" 1120"));
    }
    for (old, new) in [("1,120", "1,121"), ("862", "86"), ("862", "862 1862")] {
        assert!(says(file(&cells.replace(old, new)), "", "is ambiguous").is_empty());
    }
}

#[test]
fn of_several_time_columns_one_may_be_restated_or_named() {
    let file = |header: &str, cells: &str| {
        let line = |hour: u32| cells.replace("{h}", &format!("0{hour}")).replace("{l}", &format!("1{hour}"));
        format!("{header},v\n{}", String::from_iter((1..=3).map(|hour| format!("{},{hour}\n", line(hour)))))
    };
    for (header, cells, note) in [
        ("device,measured", "2026-01-25 {l}:00,2026-01-25T{h}:00Z", "time=measured, which"),
        ("created,timestamp", "2026-01-25 {l}:05,2026-01-25 {h}:00", "time=timestamp, by its name"),
    ] {
        assert!(rows(file(header, cells), "", note)[0].starts_with("01:00"));
    }
    let with_clock = file("from,date,time", "2026-01-25 {h}:00,2026-01-25,{h}:00");
    assert!(rows(with_clock, "", "time=from, ")[0].starts_with("01:00"));
    says(file("received,measured", "2026-01-25T{l}:05Z,2026-01-25 {h}:00"), "", "more than one column");
}

#[test]
fn a_zone_above_the_header_is_reported() {
    let file = dated("Time zone;Europe/Berlin\n\nts;a;b\n{8};1;2\n");
    assert_eq!(rows(&file, "", "not applied; give --tz Europe/Berlin"), ["08:00 1|2"]);
    assert_eq!(rows(&file, "--tz Europe/Berlin", "written=1"), ["07:00 1|2"]);
}

#[test]
fn numbered_hours_that_end_with_a_short_day_are_refused() {
    let file = |days: &[(u32, u32)], is_reversed: bool| {
        let hours =
            |&(day, last): &(u32, u32)| (1..=last).map(move |hour| format!("{day}/03/2026;{hour};1\n"));
        let mut lines = Vec::from_iter(days.iter().flat_map(hours));
        if is_reversed {
            lines.reverse();
        }
        format!("Fecha;Hora;v\n{}", lines.concat())
    };
    for is_reversed in [false, true] {
        assert!(says(file(&[(28, 24), (29, 23)], is_reversed), "", "--tags Hora").is_empty());
        assert!(says(file(&[(29, 23)], is_reversed), "", "--tags Hora").is_empty());
        // No clock changes on this Wednesday.
        says(file(&[(24, 24), (25, 23)], is_reversed), "", "written=47");
    }
}

#[test]
fn a_profile_for_each_month_is_not_read_as_consecutive_days() {
    let long = |name: &str, day: u32, months: u32| {
        let hours = |month: u32| (0..24).map(move |hour| format!("{day:02}/{month:02}/2025 {hour}:00,1\n"));
        format!("{name},v\n{}", String::from_iter((1..=months).flat_map(hours)))
    };
    let wide = |years: &[u32]| {
        let cells = ",1".repeat(24);
        let months =
            |year: &u32| String::from_iter((1..=12).map(|month| format!("01/{month:02}/{year}{cells}\n")));
        let hours = String::from_iter((0..24).map(|hour| format!(",{hour:02}:00")));
        format!("day{hours}\n{}", String::from_iter(years.iter().map(months)))
    };
    for file in [long("ts", 1, 12), long("ts", 5, 12), long("ts", 1, 6), wide(&[2025]), wide(&[2024, 2025])] {
        assert!(says(file, "", "no other line shows the date order").is_empty());
    }
    let written = says(long("Date (DD/MM/YYYY)", 5, 6), "", "the header states");
    assert!(written[0].starts_with("2025-01-05"), "{written:?}");
}

#[test]
fn a_code_for_missing_values_does_not_show_a_thousands_separator() {
    let cells = "1.120 -999 -999 -999 -999 -999 1.177 2.001 1.999 3.456".split(' ');
    let lines = cells.zip(1..).map(|(cell, day)| format!("2026-01-{day:02};{cell}\n"));
    assert!(says(format!("ts;v\n{}", String::from_iter(lines)), "", "is ambiguous").is_empty());
}

#[test]
fn an_account_is_preferred_to_its_address() {
    let file =
        "account,address,ts,v\nA,Elm St,{8},1.5\nB,Oak St,{8},2.5\nA,Elm St,{9},3.5\nB,Oak St,{9},4.5\n";
    assert_eq!(says(dated(file), "", "tags=account, which").len(), 4);
}

#[test]
fn advice_names_the_flags_or_the_shape_that_a_file_needs() {
    says("Time (MST),v\n2026-07-01 08:00,1\n", "", "give --tz -07:00 if the clock never changes");
    says(dated("ts,Time Zone,v\n{8},UTC+01:00,1\n"), "", "or --ts 'ts,Time Zone' if");
    says(
        dated("name,ts,v\na,{8},1.5\nb,{8},2.5\nc,{8},3.5\nd,{8},4.5\ne,{9},5.5\n"),
        "",
        "pass --tags name;",
    );
    let lines = ["a,{8},1.5,,", "b,{8},2.5,,", "a,{8},,3.5,", "b,{8},,4.5,", "a,{8},,,5.5", "b,{8},,,6.5"];
    let split = dated(&format!("meter,ts,x,y,z\n{}\n", lines.join("\n")));
    says(&split, "", "pass --tags meter;");
    assert!(says(&split, "--tags meter", "written=6")[0].ends_with("then 1.5|3.5|5.5"));
    let array = r#"[{"date":{"month":5,"year":2026},"v":1}]"#;
    for file in [array.to_owned(), format!("{{\"in\":{array},\"out\":{array}}}"), r#"{"y":[1,2]}"#.to_owned()]
    {
        says(file, "", "rewrite the file as an array");
    }
}
