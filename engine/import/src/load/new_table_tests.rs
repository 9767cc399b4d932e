//! What a file becomes in a new table: its types, its rows, or a refusal.

use std::io::{Cursor, Write as _};

use zip::write::SimpleFileOptions;

use super::tests::{ONE_BLOCK, import};

/// Everything that an import says, and the values that it writes in the order of their tables and times.
fn load(content: impl AsRef<[u8]>, flags: &str) -> (String, Vec<String>) {
    crate::file::testing::check_plan(content.as_ref(), flags);
    let report = import(content.as_ref(), flags, None, ONE_BLOCK);
    let rows = report.rows.iter().map(|((_, time), writes)| format!("{time} {}", writes.join(" then ")));
    (format!("{} {}", report.messages.borrow().join("\n"), report.summary), rows.collect())
}

#[track_caller]
pub(super) fn says(content: impl AsRef<[u8]>, flags: &str, expected: &str) -> Vec<String> {
    let (said, rows) = load(content, flags);
    assert!(said.contains(expected), "{said}");
    rows
}

fn column(cells: &[&str]) -> String {
    let rows = cells.iter().zip(1..).map(|(cell, day)| format!("2026-01-{day:02},{cell}\n"));
    format!("ts,v\n{}", rows.collect::<String>())
}

#[test]
fn true_and_false_are_booleans_in_any_spelling() {
    for cells in [["true", "false", "true"], ["True", " FALSE ", "\"tRue\""], ["WAHR", "FALSCH", "WAHR"]] {
        let rows = says(column(&[cells[0], cells[1], cells[2], "NA", ""]), "", "`v` BOOL");
        let values: Vec<_> = rows.iter().map(|row| row.rsplit(' ').next().unwrap()).collect();
        assert_eq!(values, ["true", "false", "true", "NULL", "NULL"]);
    }
    says("ts,on,v\n2026-01-01,True,1\n2026-01-01,False,2\n", "--tags on", "TAGS (`on` BOOL)");
    says(column(&["true", "false", "maybe"]), "", "v stored as text: true and false are");
    says(column(&["on", "off"]), "", "`v` VARCHAR");
}

#[test]
fn missing_markers_create_no_column() {
    let file = "ts,t,note,rh\n2026-01-01,NAN,,40\n2026-01-02,,,41\n";
    says(file, "", "(`ts` TIMESTAMP, `rh` BIGINT)");
    assert_eq!(says(column(&["", "NAN"]), "", "(`ts` TIMESTAMP, `_column_null` BOOL)").len(), 2);
}

#[test]
fn two_lines_of_a_repeated_time_are_its_two_occurrences() {
    let night = |lines: &str| {
        lines.split(' ').fold("ts,v\n".to_owned(), |file, line| file + "2025-10-26 " + line + "\n")
    };
    let values = |lines: &str, flag: &str| {
        let rows = says(night(lines), &format!("--tz Europe/Brussels {flag}"), "skipped=0 repeats=0");
        String::from_iter(rows.iter().map(|row| row.rsplit(' ').next().unwrap()))
    };
    let sorted = "01:30,1 02:00,2 02:00,4 02:30,3 02:30,5 03:00,6";
    assert_eq!(values(sorted, ""), "123456");
    assert_eq!(values(sorted, "--repeated-hour second"), "145236");
    assert_eq!(values("03:00,6 02:30,5 02:30,3 02:00,4 02:00,2 01:30,1", ""), "123456");
    let with_gap = "01:30,1 02:00,2 02:00,4 02:30,3 03:00,6";
    says(night(with_gap), "--tz Europe/Brussels", "first if the line that comes first");
    assert_eq!(values(with_gap, "--repeated-hour first"), "12346");
    says(night("01:30,1 02:00,2 02:00,3 02:00,4"), "--tz Europe/Brussels", "more than two lines");
    // Equal readings are no duplicates if only the repeated hour has pairs.
    assert_eq!(values("01:30,0 02:00,0 02:00,0 02:30,0 02:30,0 03:00,0", ""), "000000");

    for (duplicates, repeats) in [
        ("01:30,1 01:30,1 02:00,2 02:00,2 02:30,3 02:30,3", "repeats=3"),
        ("01:30,1 02:00,2 02:00,2 02:30,3", "repeats=1"),
        ("01:30,1 02:00,2 03:00,3 02:00,4", "repeats=1"),
    ] {
        says(night(duplicates), "--tz Europe/Brussels --allow-repeats", "does not tell which is meant");
        says(night(duplicates), "--tz Europe/Brussels --allow-repeats --repeated-hour first", repeats);
    }
}

#[test]
fn the_blocks_of_an_influxdb_result_keep_their_types() {
    let block = |data_type: &str, field: &str, value: &str| {
        format!(
            "#group,false,false,false,false,true\n#datatype,string,long,dateTime:RFC3339,{data_type},string\n\
             #default,_result,,,,\n,result,table,_time,_value,_field\n,,0,2026-01-01T00:00:00Z,{value},{field}\n\n"
        )
    };
    let file =
        [block("string", "a", "17"), block("double", "b", "21"), block("boolean", "c", "true")].concat();
    let rows = says(&file, "--tags _field", "`_value` DOUBLE, `_value_bool` BOOL, `_value_text` VARCHAR(16)");
    let values: Vec<_> = rows.iter().map(|row| row.rsplit(' ').next().unwrap()).collect();
    assert_eq!(values, ["NULL|NULL|17", "21.0|NULL|NULL", "NULL|true|NULL"]);
    says(block("string", "a", "17"), "--tags _field", "`_value` VARCHAR(16))");
}

#[test]
fn quotes_around_a_line_break_do_not_make_a_bare_word_null() {
    let rows = says(column(&["\"a\n\"", "NA"]), "", "`v` VARCHAR");
    assert!(rows[1].ends_with(" NA"), "{rows:?}");
}

#[test]
fn a_bare_null_word_is_null_if_text_is_quoted_under_a_bare_header() {
    let rows = says(column(&["\"a\"", "NULL", "\"NA\"", "NA"]), "", "`v` VARCHAR");
    let values: Vec<_> = rows.iter().map(|row| row.rsplit(' ').next().unwrap()).collect();
    assert_eq!(values, ["a", "NULL", "NA", "NULL"]);

    // Quotes that CSV requires, or that only some values have, say nothing about the writer.
    for cells in [["\"a,b\"", "\"c,d\"", "NA"], ["\"a\"", "b", "NA"]] {
        let rows = says(column(&cells), "", "`v` VARCHAR");
        assert!(rows[2].ends_with(" NA"), "{rows:?}");
    }
}

#[test]
fn a_tag_conflict_tells_null_from_the_text_null() {
    let file = "tbname,ts,v,site\n\"d1\",\"2026-01-01 10:00:00.000\",1,NULL\n\
                \"d1\",\"2026-01-01 10:00:30.000\",2,\"NULL\"\n";
    says(file, "--tags site", "it has (NULL), this line has ('NULL')");
}

#[test]
fn quoted_json_numbers_are_numbers_unless_their_spelling_matters() {
    let file = |key: &str, cells: &str| {
        let line =
            |(cell, day): (&str, u8)| format!("{{\"ts\":\"2026-01-0{day}\",\"n\":1,\"{key}\":\"{cell}\"}}\n");
        String::from_iter(cells.split(' ').zip(1_u8..9).map(line))
    };
    let rows = says(file("v", "21.0 unavailable -9.50 100"), "", "`v` DOUBLE");
    let values: Vec<_> = rows.iter().map(|row| row.rsplit('|').next().unwrap()).collect();
    assert_eq!(values, ["21.0", "NULL", "-9.5", "100.0"]);
    says(file("v", "26 27"), "", "`v` BIGINT");
    says(file("v", "26 27"), "--tags v", "TAGS (`v` VARCHAR");
    for cells in ["1 007", "1 12e3", "1 +49", "1 2 on", "1 1234567890123456"] {
        says(file("v", cells), "", "v stored as text: the numbers are in quotes");
    }
    says(file("fw", "1.2 1.10"), "", "`fw` VARCHAR");
    says(file("ok", "true"), "", "ok stored as text: true and false are in quotes");
}

#[test]
fn colliding_devices_stop_the_import_and_are_named() {
    let rows = (0..600).map(|row| {
        let (site, unit, hour) = (row / 200, row / 100 % 2, row % 100);
        format!("{},{},s{site},{unit},{}\n", 1_774_742_400 + hour * 3_600, row * 7 % 97, row * 3)
    });
    let file = format!("ts,pm25,site,unit no,total\n{}", rows.collect::<String>());
    assert!(says(&file, "", "rows=600 repeats=500; pass --tags 'site,unit no';").is_empty());
    says(&file, "--tags site", "repeats=300; pass --tags 'site,unit no';");
    assert_eq!(says(&file, "--allow-repeats", "written=600 skipped=0 repeats=500").len(), 100);
    let json = ["a", "b"].map(|id| format!("{{\"id\":\"{id}\",\"sent\":\"2026-01-01\",\"run_time\":1.5}}\n"));
    says(json.concat(), "", "pass --tags id;");
    says("ts,v\n2026-01-01,1.5\n2026-01-01,2.5\n2026-01-01,3.5\n", "", "all parts of the time with --ts");
}

#[test]
fn the_only_choice_that_keeps_rows_apart_is_taken() {
    let file = |header: &str, cells: [&str; 2]| {
        let rows = (0..8).map(|row| format!("2026-01-0{},{},{row}.5\n", 1 + row / 2, cells[row % 2]));
        format!("{header}\n{}", rows.collect::<String>())
    };
    assert_eq!(says(file("ts,kind,unit,v", ["in,kWh", "out,kWh"]), "", "TAGS (`kind` VARCHAR").len(), 8);
    assert!(says(file("ts,kind,unit,v", ["in,kWh", "out,m3"]), "", "pass --tags kind;").is_empty());
    assert!(says(file("ts,level,v", ["1", "2"]), "", "pass --tags level;").is_empty());

    let rows = (0..8).map(|row| format!("2026-02-0{} 09:00,2026-01-25 0{row}:30,{row}.5\n", 1 + row / 4));
    let batches = format!("received,measured,v\n{}", rows.collect::<String>());
    assert_eq!(says(batches, "", "time=measured, the only").len(), 8);
}

#[test]
fn repeats_that_lose_nothing_do_not_stop_the_import() {
    says("ts,site,v\n2026-01-01,a,1\n2026-01-01,a,1\n2026-01-01,a,1\n", "", "written=3 skipped=0 repeats=2");
    let autumn =
        "ts,zone,v\n2025-10-26 02:00,s,1\n2025-10-26 02:30,s,2\n2025-10-26 02:00,w,3\n2025-10-26 02:30,w,4\n";
    says(autumn, "--tz Europe/Berlin", "written=4 skipped=0 repeats=0");
}

#[test]
fn a_json_array_loads_as_its_lines_do() {
    let objects = [
        r#"{"ts": "2026-01-01", "v": 1.200, "note": "a, ] } \" \\", "list": [1, {"x": [2]}]}"#,
        r#"{"ts": "2026-01-02", "v": NaN, "late": true}"#,
    ];
    let expected = load(objects.join("\n"), "");
    assert_eq!(expected.1.len(), 2);
    let pretty = format!("\u{feff}[\r\n  {},\r\n]\r\n", objects.join(",\r\n").replace(", \"v", ",\n\t\"v"));
    let utf16: Vec<_> = pretty.encode_utf16().flat_map(u16::to_le_bytes).collect();
    let pages = format!("# page 1\n[{}]\n[]\n[ // page 3\n{}]", objects[0], objects[1]);
    for array in
        [format!("[{}]", objects.join(",")).into_bytes(), pretty.into_bytes(), utf16, pages.into_bytes()]
    {
        assert_eq!(load(array, ""), expected);
    }
}

#[test]
fn a_bad_element_costs_only_itself_and_a_cut_array_is_refused() {
    let array = r#"[{"ts":"2026-01-01","v":1}, 7, {"ts":"2026-01-02","v":1 2}, {"ts":"2026-01-03","v":3}]"#;
    assert_eq!(says(array, "--on-error skip", "line=3 is not a JSON object").len(), 2);
    for (text, why) in [
        (&array[..array.len() - 1], "array is not closed (complete elements: 3)"),
        ("[{\"v\":1},\n{\"ts\":\"2026\n}]", "line=2 a string of the JSON array is not closed"),
        ("[{\"v\":1}] x", "text follows"),
    ] {
        assert!(says(text, "--on-error skip", why).is_empty());
    }
}

/// A cell is `text`, `#number`, `?boolean`, `=formula`, `^` for one that is merged with the cell above, or `dN` for a number with a date format. Sheets start at B2.
pub(super) fn workbook(sheets: &[(&str, &[&[&str]])]) -> Vec<u8> {
    let mut zip = zip::ZipWriter::new(Cursor::new(Vec::new()));
    let mut add = |path: &str, xml: &str| {
        let stored = SimpleFileOptions::default().compression_method(zip::CompressionMethod::Stored);
        zip.start_file(path, stored).unwrap();
        zip.write_all(xml.as_bytes()).unwrap();
    };
    const TYPES: &str = "http://schemas.openxmlformats.org/officeDocument/2006/relationships";
    let (mut listed, mut related) = (String::new(), String::new());
    for ((name, rows), id) in sheets.iter().zip(1..) {
        let cell = |row: usize, (text, column): (&&str, char)| match text.split_at_checked(1) {
            None | Some(("^", _)) => String::new(),
            Some(("#", number)) => format!(r#"<c r="{column}{row}"><v>{number}</v></c>"#),
            Some(("d", days)) => format!(r#"<c r="{column}{row}" s="1"><v>{days}</v></c>"#),
            Some(("=", formula)) => format!(r#"<c r="{column}{row}"><f>{formula}</f><v></v></c>"#),
            Some(("?", value)) => format!(r#"<c r="{column}{row}" t="b"><v>{value}</v></c>"#),
            Some(_) => format!(r#"<c r="{column}{row}" t="inlineStr"><is><t>{text}</t></is></c>"#),
        };
        let merged = rows.iter().zip(2..).flat_map(|(cells, row)| {
            let columns = cells.iter().zip('B'..).filter(|(text, _)| **text == "^");
            columns.map(move |(_, column)| format!(r#"<mergeCell ref="{column}{}:{column}{row}"/>"#, row - 1))
        });
        let merged = format!("<mergeCells>{}</mergeCells>", merged.collect::<String>());
        let rows = rows.iter().zip(2..).map(|(cells, row)| {
            format!(
                r#"<row r="{row}">{}</row>"#,
                cells.iter().zip('B'..).map(|c| cell(row, c)).collect::<String>()
            )
        });
        let xml =
            format!("<worksheet><sheetData>{}</sheetData>{merged}</worksheet>", rows.collect::<String>());
        add(&format!("xl/worksheets/sheet{id}.xml"), &xml);
        listed += &format!(r#"<sheet name="{name}" sheetId="{id}" r:id="r{id}"/>"#);
        related += &format!(
            r#"<Relationship Id="r{id}" Type="{TYPES}/worksheet" Target="worksheets/sheet{id}.xml"/>"#
        );
    }
    let root = format!(r#"<Relationship Id="r" Type="{TYPES}/officeDocument" Target="xl/workbook.xml"/>"#);
    add("_rels/.rels", &format!("<Relationships>{root}</Relationships>"));
    add("xl/workbook.xml", &format!(r#"<workbook xmlns:r="{TYPES}"><sheets>{listed}</sheets></workbook>"#));
    add("xl/_rels/workbook.xml.rels", &format!("<Relationships>{related}</Relationships>"));
    add(
        "xl/styles.xml",
        r#"<styleSheet><cellXfs><xf numFmtId="0"/><xf numFmtId="22"/></cellXfs></styleSheet>"#,
    );
    zip.finish().unwrap().into_inner()
}

#[test]
fn a_sheet_is_read_between_its_title_and_its_total() {
    let rows: &[&[&str]] = &[
        &["Plant 7"],
        &[],
        &["Time", "kW", "ok", "typed", "note"],
        &["d46047.333333333336", "#1.234", "?1", "21,5", "'=a \"b\", c"],
        &["d46048", "#2.5E-3", "?0", "22,5", "=C6*2"],
        &["Total", "#1.2365"],
    ];
    let file = workbook(&[("Empty", &[]), ("Meter", rows), ("Other", &rows[..4])]);
    let expected =
        ["2026-01-25T08:00:00 1.234|true|21.5|'=a \"b\", c", "2026-01-26T00:00:00 0.0025|false|22.5|NULL"];
    let without_zone = |rows: Vec<String>| rows.iter().map(|row| row.replace("Z ", " ")).collect::<Vec<_>>();
    assert_eq!(without_zone(says(&file, "", "--sheet selects another of Empty, Meter, Other")), expected);
    assert_eq!(without_zone(says(&file, "--sheet other --decimal ,", "written=1")), expected[..1]);
    says(&file, "", "formulas without a saved result are NULL: 1, first on line 6");
    says(&file, "--sheet Sheet9", "has no sheet Sheet9 with cells");
}

#[test]
fn the_date_and_time_columns_of_a_sheet_are_joined_and_rows_keep_their_numbers() {
    let rows: &[&[&str]] = &[
        &["Date", "Time", "v"],
        &["d46047", "d0", "#1"],
        &["d46047", "d0.5", "x"],
        &["d46047", "d0.75", "#3"],
    ];
    let written = says(workbook(&[("S", rows)]), "--on-error skip", "line=4 column=v value=x");
    assert!(
        written[0].starts_with("2026-01-25T00:00") && written[1].starts_with("2026-01-25T18:00"),
        "{written:?}"
    );
}

#[test]
fn a_merged_cell_applies_to_each_of_its_rows() {
    let rows: &[&[&str]] = &[
        &["Measured at", "site", "v"],
        &["^", "^", "kW"],
        &["d46047", "A", "#1"],
        &["d46048", "^", "#2"],
        &["d46049", "", "#3"],
    ];
    let file = workbook(&[("S", rows)]);
    says(&file, "", "apply to each: 3, first on line 2");
    let written = says(&file, "", "`v` BIGINT");
    let values: Vec<_> = written.iter().map(|row| row.rsplit(' ').next().unwrap()).collect();
    assert_eq!(values, ["A|1", "A|2", "NULL|3"]);
}

#[test]
fn a_damaged_workbook_is_refused_or_reads_the_same() {
    let file = workbook(&[("S", &[&["ts", "v"], &["d46047", "#17"]])]);
    let intact = says(&file, "", "written=1");
    for at in (0..file.len()).step_by(7) {
        let mut damaged = file.clone();
        damaged[at] ^= 1;
        let (said, rows) = load(&damaged, "");
        assert!(rows == intact || (rows.is_empty() && said.contains("error[")), "byte {at}: {said}");
        assert!(load(&file[..at], "").1.is_empty());
    }
}
