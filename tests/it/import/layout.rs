//! Quotes, padding, headers, line ends and encodings of CSV files.

use super::{Fixture, TWO_ROWS, values};

#[test]
fn an_open_quote_is_reported_where_it_opens() {
    let f = Fixture::new();
    for cells in [["\"door open", "fine", "fine"], ["\"door open", "a 5\" pipe", "fine"]] {
        f.load(values(',', &cells), &[]).is_refused(&["line=2", "quote"]);
        f.load(values(',', &cells), &["--on-error", "skip"])
            .has("COUNT(*)", &["2"])
            .says(&["rows=3 written=2 skipped=1"]);
    }
    for header in ["\"ts,v", "ts,\"v"] {
        f.load(format!("{header}\n2026-01-25,1\n"), &[]).is_refused(&["line=1", "quote"]);
    }
    let closed = ["\"two\n\n# \"\"lines\"\"\"", "fine"];
    f.load(values(',', &closed), &[]).has("v", &closed);
}

#[test]
fn padding_is_removed_if_the_header_has_it() {
    let f = Fixture::new();
    f.load("ts, site, v\n2026-01-25, north , 1\n2026-01-26, \" a, b \", \n2026-01-27, , \n", &[])
        .has("site, v", &["north,1", "\" a, b \",", ","])
        .says(&["`v` BIGINT"]);
    f.load("ts,site,v\n2026-01-25, north,1\n2026-01-26,b, \n", &[]).has("site, v", &[" north,1", "b,"]);
}

/// Replaces `{8}` and `{9}` by the times of [`TWO_ROWS`].
fn with_times(file: &str) -> String {
    file.replace("{8}", "2026-01-25T08:00:00").replace("{9}", "2026-01-25T09:00:00")
}

#[test]
fn lines_and_columns_that_are_not_data_are_ignored_with_a_note() {
    let f = Fixture::new();
    for file in [
        "# logger 12, exported 2026-01-26\n,ts,v\n0,{8},1\n1,{9},2\n",
        "Plant report,\n,\nts,v\n{8},1\n{9},2\nTotal,3\n",
        "Site,North\nStart time,2026-01-25\nTime zone,UTC\nts,v\n{8},1\n{9},2\n",
        "TOA5,st,CR1000\nts,v\nTS,Deg C\n,Avg\n{8},1\n{9},2\n",
        "v,ts\n1,{8}\n2,{9}\nTotal,\n",
        "sep=;\nts;v\n{8};1\n{9};2\n",
        "ts,v\n,kWh\n{8},1\n# restart\nts,v\n{9},2\n",
    ] {
        f.load(with_times(file), &[]).has("*", &TWO_ROWS).says(&["ignored", "(`ts` TIMESTAMP, `v` BIGINT)"]);
    }
    f.load(with_times("Report, north plant\nmoment,v\n{8},1\n{9},2\n"), &[]).has("moment, v", &TWO_ROWS);
    f.load(with_times("ts,b\nc,v\n{8},1\n{9},2\n"), &["--header-line", "2"]).has("c, v", &TWO_ROWS);
}

#[test]
fn headers_of_other_programs_are_read() {
    let f = Fixture::new();
    for file in [
        ",v\n{8},1\n{9},2\n",
        "# ts,v\n{8},1\n{9},2\n",
        "ts   v\n{8} 1\n{9}   2\n",
        "ts,v\n'{8}',1\n'{9}',2\n",
        "#,ts,v\n#1,{8},1\n#2,{9},2\n",
    ] {
        f.load(with_times(file), &[]).has("ts, v", &TWO_ROWS);
    }
    let header = "#group,false,false,true,false,false\n#datatype,string,long,dateTime:RFC3339,dateTime:RFC3339,double\n\
                  #default,_result,,,,\n,result,table,_start,_time,_value\n";
    let influx = [header, ",,0,2026-01-01T00:00:00Z,{8}Z,1\n\n", header, ",,1,2026-01-01T00:00:00Z,{9}Z,2\n"];
    f.load(with_times(&influx.concat()), &[]).has("*", &TWO_ROWS);
}

#[test]
fn an_existing_table_matches_in_any_case_or_by_position() {
    let f = Fixture::new();
    for file in ["Ts,Temp\n{8},1\n{9},2\n", "{8},1\n{9},2\n", "# logger, north\n{8};1\n{9};2\n"] {
        f.load_into(&f.create("(Ts TIMESTAMP, Temp DOUBLE)"), with_times(file), &[]).has("*", &TWO_ROWS);
    }
    let table = f.create("(ts TIMESTAMP, note VARCHAR(9)) TAGS (site INT)");
    f.load_into(&table, with_times("'a','{8}','it''s, ok',1\n'b','{9}',NULL,2\n"), &["--tags", "SITE"])
        .has("tbname, note, site", &["a,\"it's, ok\",1", "b,,2"]);
    let table = f.create("(ts TIMESTAMP, `Temp` INT, `TEMP` INT)");
    f.load_into(&table, with_times("ts,temp\n{8},1\n"), &[]).fails(&["Invalid column name: temp"]);
    f.load_into(&table, with_times("{8},1\n"), &[]).fails(&["cells=2 expected=3"]);
}

#[test]
fn errors_name_the_physical_line() {
    let f = Fixture::new();
    for end in ["\n", "\r\n", "\r"] {
        f.load(values(',', &["1", "2", "oops"]).replace('\n', end), &[])
            .fails(&["line=4 column=v value=oops", "written=2"]);
    }
}

#[test]
fn a_bad_first_row_is_reported_and_not_ignored() {
    let f = Fixture::new();
    for (file, fault) in [
        ("ts,v\n{8},1,5\n{9},2,5\n", "line=2 cells=3 expected=2"),
        ("ts,v,w\n{8},1\n{9},2\n", "line=2 cells=2 expected=3"),
        ("ts,v\nsoon,1\nlater,2\n", "line=2 column=ts value=soon"),
        ("a,v\nsoon,x\n{8},y\n{9},z\n", "line=2 column=a value=soon"),
        ("ts,v\n######,1\n{8},1\n", "line=2 column=ts value=######"),
        ("ts,v\n,1\n{8},1\n", "line=2 column=ts the time is missing"),
        ("", "empty"),
    ] {
        f.load(with_times(file), &[]).is_refused(&[fault]);
    }
}

#[test]
fn text_is_utf8_unless_a_mark_or_the_flag_says_otherwise() {
    use encoding_rs::{GBK, SHIFT_JIS, WINDOWS_1250, WINDOWS_1251, WINDOWS_1252};
    let f = Fixture::new();
    let czech = WINDOWS_1250.encode("čas;spotřeba;místo\n2026-01-25 08:00;1,5;Třebíč\n").0;
    f.load(&czech, &[]).is_refused(&["line=1 is not valid UTF-8", "--encoding windows-1252"]);
    f.load(&czech, &["--encoding", "windows-1250"]).has("`spotřeba`, `místo`", &["1.5,Třebíč"]);
    for (encoding, text) in [
        (WINDOWS_1252, "Zähler Süd µg/m³"),
        (WINDOWS_1251, "Температура воды"),
        (GBK, "北京市朝阳区温度传感器"),
        (SHIFT_JIS, "温度センサー"),
    ] {
        f.load(encoding.encode(&values(',', &[text])).0, &["--encoding", encoding.name()]).has("v", &[text]);
    }
    let marked = format!("\u{feff}{}", values('\t', &["°C"]));
    f.load(marked.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>(), &[]).has("v", &["°C"]);
    let late = values(',', &[vec!["K"; 20_000], vec!["°C"]].concat());
    let late = WINDOWS_1252.encode(&late).0;
    f.pipe("-", &*late).is_refused(&["line=20002 is not valid UTF-8"]);
    f.load(&late, &["--on-error", "skip"]).is_refused(&["line=20002 is not valid UTF-8"]);
    f.load(&late, &["--encoding", "windows-1252"]).has("COUNT(*), LAST(v)", &["20001,°C"]);
    f.load(b"ts,v\n2026-01-25,\xff\n", &["--encoding", "gbk"]).is_refused(&["line=2 is not valid GBK"]);
}

#[test]
fn tables_printed_by_shells_are_read() {
    let f = Fixture::new();
    for file in [
        "ts|v\n{8}|1\n{9}|2\n(2 rows)\n",
        " ts | v \n----+---\n {8} | 1\n {9} | 2\n(2 rows)\n\n",
        "+---+---+\n| ts | v |\n+---+---+\n| {8} | 1 |\n| {9} | 2 |\n+---+---+\n",
        "| ts | v |\n|:---|---:|\n| {8} | 1 |\n| {9} | 2 |\n",
        "name: cpu\nts   v\n---- -\n{8} 1\n{9} 2\n",
    ] {
        f.load(with_times(file), &[]).has("ts, v", &TWO_ROWS).says(&["ignored"]);
    }
}

#[test]
fn headers_are_aligned_with_their_data() {
    let f = Fixture::new();
    for file in [
        "\"ts\" \"v\"\n\"1\" \"{8}\" 1\n\"5\" \"{9}\" 2\n",
        "ts\tv\n1\t{8}\t1\n2\t{9}\t2\n",
        "# ts v\n{8} 1\n{9} 2\n",
        "ts   v\n2026-01-25 08:00  1\n2026-01-25 09:00  2\n",
    ] {
        f.load(with_times(file), &[]).has("ts, v", &TWO_ROWS);
    }
    f.load(with_times("field,v,w\nsite,a,a\nts,,\n{8},1,0\n{9},2,0\n"), &[]).has("ts, v_a", &TWO_ROWS);
    f.load(with_times("v,ts\n1,5,{8}\n2,5,{9}\n"), &[]).is_refused(&["cells=3 expected=2"]);
}

#[test]
fn a_file_without_a_header_gets_numbered_columns() {
    let f = Fixture::new();
    f.load(with_times("{8},1\n{9},2\n"), &[]).has("ts, column_2", &TWO_ROWS).says(&["no header"]);
    let table = f.load("1,2026-01-25,08:00,7\n", &[]).table;
    f.load_into(&table, "2,2026-01-25,09:00,7\n", &[]).has("ts, column_1", &TWO_ROWS);
}
