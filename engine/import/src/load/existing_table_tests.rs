//! What a file changes in an existing table, and which children get its rows.

use std::cell::RefCell;
use std::io::Cursor;

use client::Column;
use model::DataType::{self, BigInt, Double, Int, NChar, Timestamp, UTinyInt, Varchar};
use model::{Precision, Value};

use super::{Child, Job, StoredChildren, run, widening};
use crate::detect;
use crate::options::{Options, TableName};
use crate::plan::{Plan, new_table};
use crate::read::source::Source;
use crate::table::Table;

fn table(columns: &[(&str, DataType)], tags: &[(&str, DataType)]) -> Table {
    let list = |columns: &[(&str, DataType)]| {
        let column = |&(name, data_type): &(&str, DataType)| Column {
            name: name.into(),
            data_type,
            precision: Precision::Ms,
        };
        Vec::from_iter(columns.iter().map(column))
    };
    Table { columns: list(columns), tags: list(tags), key: None, times: (0..=i64::MAX).into() }
}

/// The definition that the table gets, the children that get rows, the notes, and the bad lines.
fn load(stored: &Table, children: &[Child], content: &str, flags: &str) -> String {
    let into = TableName { database: "d".into(), table: "t".into() };
    let flags = Vec::from_iter(flags.split_whitespace().chain(["--on-error=skip"]).map(str::to_owned));
    let mut args = Options::parse(into, &flags).unwrap();
    let source = Source::from_pipe("f", Cursor::new(content.as_bytes().to_vec())).unwrap();
    source.to_file().unwrap();
    let input = detect::open(source, &args, &mut Vec::new()).unwrap();
    let detected = detect::columns(input, &mut args, Some(stored), &mut Vec::new()).unwrap();
    let mut table = new_table::extended(&detected, &args, stored).unwrap();
    for column in widening::needed(&detected, &args, &Plan::new(&detected, &table, &args).unwrap()).unwrap() {
        table.change(&column);
    }
    let mut job = Job::new(&detected.input, &args, Plan::new(&detected, &table, &args).unwrap()).unwrap();
    job.children =
        StoredChildren::new(children.iter().map(|child| (child.name.clone(), child.tags.clone())).collect());
    job.default_policy_names = vec!["'autogen'".to_owned()];
    let (mut report, errors) = (super::tests::Report::default(), RefCell::new(Vec::<String>::new()));
    let outcome = run(&job, Some(&mut report.rows), &errors);
    let names = Vec::from_iter(report.rows.keys().map(|(child, _)| child));
    let notes = &job.plan.notes;
    let (definition, twins) = (table.definition(99), outcome.twins);
    format!("{definition} {names:?} {notes:?} {twins:?} {:?}", errors.into_inner())
}

#[track_caller]
fn has(said: &str, expected: &str) {
    assert!(said.contains(expected), "no {expected:?} in {said}");
}

#[test]
fn a_table_with_the_names_of_one_header_row_needs_a_plan() {
    let file = "Time,Out,,Wind\n,T,H,kmh\n2026-01-01,1,2,3\n";
    let named = |[first, second, third]: [&str; 3]| {
        table(&[("Time", Timestamp), (first, BigInt), (second, BigInt), (third, BigInt)], &[])
    };
    let joined = named(["Out_T", "Out_H", "Wind_kmh"]);
    has(&load(&joined, &[], file, ""), &joined.definition(99));

    let stored = named(["Out", "column_3", "Wind"]);
    let extended = |columns: &str| -> model::Result<String> {
        let args = Options::parse(TableName { database: "d".into(), table: "t".into() }, &[]).unwrap();
        let mut args = args.with_plan("p", &format!("[columns]\n{columns}")).unwrap();
        let source = Source::from_pipe("f", Cursor::new(file.as_bytes().to_vec())).unwrap();
        source.to_file().unwrap();
        let input = detect::open(source, &args, &mut Vec::new()).unwrap();
        let detected = detect::columns(input, &mut args, Some(&stored), &mut Vec::new())?;
        Ok(new_table::extended(&detected, &args, &stored)?.definition(99))
    };
    let lines =
        r#""Out_T" = { name = "Out" }; "Out_H" = { name = "column_3" }; "Wind_kmh" = { name = "Wind" }"#;
    has(extended("").unwrap_err().help(), lines);
    assert_eq!(extended(&lines.replace("; ", "\n")).unwrap(), stored.definition(99));
    // A plan must decide about each column.
    let partial = extended("Out_T = { name = 'Out' }\nOut_H = 'skip'\nWind_kmh = 'BIGINT'").unwrap_err();
    has(partial.help(), r#"[columns]: "Wind_kmh" = { name = "Wind" }"#);
}

#[test]
fn a_file_finds_the_series_of_its_retention_policy() {
    for at in 0..3 {
        let mut tags = vec![("host", NChar(8)), ("_tag_null", NChar(1))];
        tags.insert(at, ("_rp", NChar(8)));
        let stored = table(&[("_ts", Timestamp), ("v", BigInt)], &tags);
        let child = |name: &str, policy: Value| {
            let mut tags = vec![Value::Text("a".into()), Value::Null];
            tags.insert(at, policy);
            Child { name: name.into(), tags }
        };
        let children = [child("usual", Value::Null), child("other", Value::Text("long".into()))];
        let new = ingest::points::series_table_name("t", &[("host", &Value::Text("b".into()))]);
        for (file, expected) in [
            ("time,host,v\n2026-01-01,a,1\n", r#"["usual "#),
            ("time,host,v\n2026-01-01,b,1\n", new.as_str()),
            ("time,host,_rp,v\n2026-01-01,a,long,1\n", r#"["other "#),
            ("time,host,_rp,v\n2026-01-01,a,autogen,1\n", "names the default retention policy"),
        ] {
            has(&load(&stored, &children, file, ""), expected);
        }
    }
}

#[test]
fn a_later_file_needs_no_flag_for_the_tags() {
    let stored = table(&[("ts", Timestamp), ("v", BigInt)], &[("site", Varchar(16))]);
    has(&load(&stored, &[], "ts,Site,v\n2026-01-01,a,1\n", ""), r#"["t_a "#);
}

#[test]
fn a_later_file_adds_the_columns_that_have_values() {
    let stored = table(&[("ts", Timestamp), ("rh", BigInt)], &[]);
    let said = load(&stored, &[], "ts,t,note,RH,dead\n2026-01-01,9.5,new sensor,40,NAN\n", "");
    has(&said, "(`ts` TIMESTAMP, `rh` BIGINT, `t` DOUBLE, `note` VARCHAR(16))");
    has(&said, "no column for dead until");
}

#[test]
fn a_file_without_a_header_is_told_the_order_and_adds_no_named_column() {
    let detect = |stored: &Table, content: &str| {
        let mut args = Options::parse(TableName { database: "d".into(), table: "t".into() }, &[]).unwrap();
        let source = Source::from_pipe("f", Cursor::new(content.as_bytes().to_vec())).unwrap();
        source.to_file().unwrap();
        let (input, mut notes) = (detect::open(source, &args, &mut Vec::new()).unwrap(), Vec::new());
        detect::columns(input, &mut args, Some(stored), &mut notes).map(|_| notes.join("\n"))
    };
    let file = "2026-01-01,9.5,\n2026-01-02,9.5,40\n";
    let stored = table(&[("ts", Timestamp), ("rh", BigInt), ("t", Double)], &[]);
    has(&detect(&stored, file).unwrap(), "by position: ts, rh, t");
    let stored = table(&[("ts", Timestamp), ("rh", BigInt)], &[]);
    has(detect(&stored, file).unwrap_err().message(), "cells=3 expected=2");
}

#[test]
fn numbers_for_a_text_column_get_a_note() {
    let stored = table(&[("ts", Timestamp), ("t", Varchar(16)), ("id", Varchar(16))], &[]);
    has(&load(&stored, &[], "ts,t,id\n2026-01-01,9.5,007\n", ""), "numbers are stored as text in t;");
    let json = r#"{"ts":"2026-01-01","t":"21.0","id":"007"}"#;
    has(&load(&stored, &[], json, ""), "numbers are stored as text in t;");
}

#[test]
fn a_column_widens_only_as_far_as_its_cells_need() {
    for (stored, cells, needed) in [
        (BigInt, "0 0.2", Double),
        (Int, "2.0 1e3 NA 2147483647", Int),
        (Int, "2147483648", BigInt),
        (Int, "2147483648 0.5", Double),
        (UTinyInt, "256", DataType::UBigInt),
        (UTinyInt, "256 -1", BigInt),
        (BigInt, "9007199254740993 0.5", BigInt),
        (BigInt, "1 x 1e30", BigInt),
        (Varchar(2), "abcde", Varchar(8)),
        (NChar(2), "\u{e4}\u{f6}", NChar(2)),
        (NChar(2), "\u{e4}\u{f6}\u{fc}", NChar(4)),
    ] {
        let rows = cells.split(' ').zip(1..).map(|(cell, day)| format!("2026-01-{day:02},{cell}\n"));
        let file = format!("ts,v\n{}", String::from_iter(rows));
        has(
            &load(&table(&[("ts", Timestamp), ("v", stored)], &[]), &[], &file, ""),
            &format!("`v` {needed})"),
        );
    }
    let stored = table(&[("ts", Timestamp), ("v", Int)], &[("id", Int), ("site", Varchar(2))]);
    let file = "ts,id,site,v\n2026-01-01,1,north,1\n2026-01-02,2.5,a,2\nmean,1,a,1.5\n";
    has(&load(&stored, &[], file, "--tags id,site"), "`v` INT) TAGS (`id` INT, `site` VARCHAR(8))");
}

#[test]
fn a_series_that_exists_keeps_its_child() {
    let child = |name: &str, site: &str| Child { name: name.into(), tags: vec![Value::Text(site.into())] };
    let children = [child("INV-1", "a"), child("x", "c"), child("y", "c")];
    let file = "ts,site,v\n2026-01-01,a,1\n2026-01-01,b,2\n2026-01-01,c,3\n";
    let stored = |time: &str| table(&[(time, Timestamp), ("v", Int)], &[("site", NChar(8))]);
    let said = load(&stored("ts"), &children, file, "--tags site");
    for expected in ["INV-1 [", "t_b [", "t_c [", r#"[("t_c", "x")] []"#] {
        has(&said, expected);
    }
    has(
        &load(&stored("ts"), &children, file, "--tags site --name n{site}"),
        r#"[("na", "INV-1"), ("nc", "x")]"#,
    );
    let hashed = ingest::points::series_table_name("t", &[("site", &Value::Text("b".into()))]);
    has(&load(&stored(ingest::POINT_TIME), &children, file, "--tags site"), &hashed);
}

#[test]
fn a_file_may_omit_the_tags_of_the_server_and_they_are_then_not_compared() {
    let stored = table(&[("ts", Timestamp), ("v", Int)], &[("ss_retired", Int), ("site", NChar(8))]);
    let child = |name: &str, site: &str| Child {
        name: name.into(),
        tags: vec![Value::Int(1), Value::Text(site.into())],
    };
    let children = [child("pump", "a"), child("t_b", "b")];
    let said = load(&stored, &children, "ts,site,v\n2026-01-01,a,1\n2026-01-01,b,2\n", "");
    for expected in ["pump [", "t_b [", "[] [] []"] {
        has(&said, expected);
    }
    has(&load(&stored, &children, "ts,ss_retired,site,v\n2026-01-01,0,a,1\n", ""), "t_0_a [");
}

#[test]
fn another_spelling_of_a_fractional_tag_gets_its_own_child() {
    let stored = table(&[("ts", Timestamp), ("v", Int)], &[("id", Double)]);
    for (name, cell, written, twins) in [
        ("t_1_1", "1.10", "t_1_10", r#"[("t_1_10", "t_1_1")] []"#),
        ("t_1_10", "1.1", "t_1_1", r#"[("t_1_1", "t_1_10")] []"#),
        ("t_1_10", "1.10", "t_1_10", "[] []"),
        ("pump", "1.1", "pump", "[] []"),
        ("pump", "1.10", "t_1_10", r#"[("t_1_10", "pump")] []"#),
        ("n1_10", "1.10", "n1_10", "[] []"),
        ("n1_10", "1.1", "t_1_1", r#"[("t_1_1", "n1_10")] []"#),
        ("t_1_1", "11e-1", "t_11e-1", r#"[("t_11e-1", "t_1_1")] []"#),
    ] {
        let children = [Child { name: name.into(), tags: vec![Value::Double(1.1)] }];
        let said = load(&stored, &children, &format!("ts,id,v\n2026-01-01,{cell},1\n"), "--tags id");
        has(&said, &format!("[\"{written} ["));
        assert!(said.ends_with(twins), "{said}");
    }
}

#[test]
fn a_whole_number_with_a_decimal_zero_goes_to_the_child_of_that_number() {
    let stored = table(&[("ts", Timestamp), ("v", Int)], &[("id", Double)]);
    let hashed = "t_a2bcdefabcdefabcdefabcdefabcdefa";
    for (names, written) in [(vec!["t_2"], "t_2"), (vec![hashed], hashed), (vec!["n2", "n2_0"], "n2_0")] {
        let child = |name: &str| Child { name: name.into(), tags: vec![Value::Double(2.0)] };
        let children = Vec::from_iter(names.into_iter().map(child));
        let said = load(&stored, &children, "ts,id,v\n2026-01-01,2.0,1\n", "--tags id");
        has(&said, &format!("[\"{written} ["));
        assert!(said.ends_with("[] []"), "{said}");
    }
}

#[test]
fn two_spellings_in_one_file_are_listed_as_twins() {
    for (data_type, first, second, twins) in [
        (Int, "17", "17.0", r#"[("t_17_0", "t_17")] []"#),
        (DataType::Bool, "True", "true", r#"[("t_true", "t_True")] []"#),
    ] {
        let stored = table(&[("ts", Timestamp), ("v", Int)], &[("id", data_type)]);
        let file = format!("ts,id,v\n2026-01-01,{first},1\n2026-01-02,{second},2\n");
        let said = load(&stored, &[], &file, "--tags id");
        assert!(said.ends_with(twins), "{said}");
    }
}

#[test]
fn a_new_child_keeps_the_spelling_of_its_tag() {
    for (data_type, cell, name) in [
        (Int, "17", "t_17"),
        (Int, "17.0", "t_17_0"),
        (DataType::Bool, "true", "t_true"),
        (DataType::Bool, "True", "t_True"),
        (Double, "1.5", "t_1_5"),
        (Double, "2.0", "t_2_0"),
        (Double, "2.50", "t_2_50"),
    ] {
        let stored = table(&[("ts", Timestamp), ("v", Int)], &[("id", data_type)]);
        let said = load(&stored, &[], &format!("ts;id;v\n2026-01-01;{cell};1\n"), "--tags id");
        has(&said, &format!("[\"{name} ["));
    }
}

#[test]
fn a_new_child_has_the_name_that_points_look_for_and_a_stored_one_keeps_its_own() {
    let child = |name: &str| Child {
        name: name.into(),
        tags: vec![Value::Text("a".into()), Value::Text("x".into())],
    };
    let (children, tags) = ([child("t_x_a"), child("twin")], [("site", NChar(8)), ("host", NChar(8))]);
    let file = "ts,site,host,v\n2026-01-01,a,x,1\n2026-01-01,b,y,2\n";
    let stored = |time: &str| table(&[(time, Timestamp), ("v", Int)], &tags);
    let said = load(&stored("ts"), &children, file, "--tags host,site");
    has(&said, "t_x_a [");
    has(&said, "t_b_y [");
    has(&load(&stored(ingest::POINT_TIME), &children, file, "--tags host,site"), "t_x_a [");
}

#[test]
fn devices_whose_tags_give_the_same_name_get_a_child_each() {
    let stored = table(&[("ts", Timestamp), ("v", Int)], &[("site", NChar(8))]);
    let child = |name: &str, site: &str| Child { name: name.into(), tags: vec![Value::Text(site.into())] };
    let hashed = ingest::points::series_table_name("t", &[("site", &Value::Text("a_b".into()))]);
    let file = "ts,site,v\n2026-10-25 02:30,a.b,1\n2026-10-25 02:30,a_b,2\n";
    let children = [child("t_a_b", "a.b"), child(&hashed, "a_b")];
    for count in 0..=children.len() {
        let said = load(&stored, &children[..count], file, "");
        has(&said, r#"t_a_b [Text(\"a.b\")]"#);
        has(&said, &format!(r#"{hashed} [Text(\"a_b\")]"#));
        assert!(said.ends_with("[] []"), "{said}");
    }
    has(&load(&stored, &[child("t_a_b", "moved")], file, ""), "exists with other tags");
}
