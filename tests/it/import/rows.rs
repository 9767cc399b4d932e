//! Where rows go: repeated keys, child tables, topics and dry runs.

use std::time::Instant;

use super::{Fixture, values};
use crate::support::PATIENCE;

#[test]
fn overwritten_lines_are_counted_in_an_existing_table() {
    let f = Fixture::new();
    let file = "ts,device,v\n2026-01-25,a,1\n2026-01-25,b,2\n2026-01-25,a,3\n";
    f.load_into(&f.create("(ts TIMESTAMP, device VARCHAR(8), v INT)"), file, &[]).has("v", &["3"]).says(&[
        "repeats=2",
        "--tags",
        "rows=3 written=3 skipped=0",
    ]);
    f.load_into(&f.create("(ts TIMESTAMP, device VARCHAR(8) PRIMARY KEY, v INT)"), file, &[])
        .has("v", &["2", "3"])
        .says(&["repeats=1"]);
}

#[test]
fn lines_are_merged_and_replaced_values_are_logged() {
    let f = Fixture::new();
    let table = f.create("(ts TIMESTAMP, a DECIMAL(5,2), b FLOAT, c NCHAR(4), d TINYINT UNSIGNED, e BOOL)");
    let file = "ts,a,b,c,d,e\n2026-01-25,1.25,,ä,,true\n2026-01-26,,0.1,,,\n2026-01-25,,7.5,,200,\n2026-01-26,,0.2,,,\n";
    f.load_into(&table, file, &["--dry-run"]).says(&["merged=1", "replaced=1", "would add"]);
    f.load_into(&table, file, &[]).has("a, b, c, d, e", &["1.25,7.5,ä,200,true", ",0.2,,,"]).says(&[
        "repeats=2",
        "SHOW REJECTED VALUES lists them",
        "rows=4 written=4 skipped=0",
    ]);
    let logged = f
        .server
        .sql("SELECT `protocol`, `table_name`, `key`, `value`, `reason` FROM _ingest.rejected_values");
    let expected = "import,t0,b,0.1,line 3 is replaced by line 5: time=2026-01-26T00:00:00.000Z";
    assert_eq!(Vec::from_iter(logged.lines().skip(1)), [expected]);

    // More values than the log's queue holds.
    let lines = (0..3_001).map(|line| format!("{},{line}\n", 1_769_328_000 + line % 500));
    f.load_into("d.many", format!("ts,v\n{}", String::from_iter(lines)), &["--allow-repeats"])
        .says(&["replaced=2501"]);
    assert_eq!(f.server.sql("SELECT COUNT(*) FROM _ingest.rejected_values").lines().last(), Some("2502"));
}

#[test]
fn the_advised_composite_key_keeps_events_with_the_same_time() {
    let (f, file) = (
        Fixture::new(),
        "ts,event\n2026-01-24,idle\n2026-01-25,open\n2026-01-25,shut\n2026-01-26,open\n2026-01-27,shut\n",
    );
    let refused = f.load_into("d.log", file, &[]);
    refused.is_refused(&["differ in event", "--allow-repeats"]);
    let (_, advice) = refused.stderr.split_once("first run ").unwrap();
    f.server.sql(advice.split(';').next().unwrap());
    f.load_into("d.log", file, &[]).has("COUNT(*)", &["5"]);
}

#[test]
fn a_file_that_replaces_the_rows_of_another_device_is_refused_or_gets_a_note() {
    let f = Fixture::new();
    for (column, data_type, is_device) in [
        ("device", "VARCHAR(8)", true),
        ("meter_id", "INT", true),
        ("run_id", "INT", false),
        ("status", "VARCHAR(8)", false),
    ] {
        let table = f.create(&format!("(ts TIMESTAMP, {column} {data_type}, v INT)"));
        // The same readings under another name, then other readings under the same name, then both.
        // The first reading is always 0, as with solar meters at night.
        for (device, day, v, replaces) in
            [(1, 25, 1, false), (2, 26, 1, false), (3, 25, 1, true), (3, 25, 2, false), (2, 25, 3, true)]
        {
            let file =
                format!("ts,{column},v\n2026-01-{day} 08:00,{device},0\n2026-01-{day} 09:00,{device},{v}\n");
            let mut loaded = f.load_into(&table, file.clone(), &[]);
            assert_eq!(loaded.stderr.contains("replace stored rows"), replaces, "{}", loaded.stderr);
            if is_device && v == 3 {
                assert!(loaded.stderr.contains("would replace"), "{}", loaded.stderr);
                loaded = f.load_into(&table, file, &["--allow-repeats"]);
            }
            loaded.says(&["written=2"]);
        }
    }
}

#[test]
fn a_later_file_gives_a_dead_channel_its_type_and_finds_a_child_by_its_tags() {
    let f = Fixture::new();
    let first = "ts,site,t,rh\n2026-01-25,a,NAN,40\n";
    f.load_into("d.s", first, &["--tags", "site", "--name", "logger_{site}"]).has("rh", &["40"]);
    f.load_into("d.s", "ts,site,t,rh\n2026-01-26,a,9.5,41\n2026-01-27,a,10.5,42\n", &["--tags", "site"])
        .has("MIN(t), MAX(t), COUNT(t)", &["9.5,10.5,2"])
        .has("DISTINCT tbname", &["logger_a"])
        .says(&["added to d.s: `t` DOUBLE"]);
}

#[test]
fn a_child_with_other_tags_is_not_written_to() {
    let f = Fixture::new();
    let (first, args) = ("ts,site,unit,v\n2026-01-25,north_2,fan,1\n", ["--tags", "site,unit"]);
    let loaded = f.load_into("d.s", first, &args);
    f.load_into("d.s", "ts,site,unit,v\n2026-01-25,north,2_fan,2\n", &args);
    loaded.has("COUNT(DISTINCT tbname), MIN(v), MAX(v)", &["2,1,2"]);
    f.load_into("d.s", format!("{first}2026-01-25,north,2_fan,3\n"), &args)
        .has("COUNT(DISTINCT tbname), COUNT(*), MIN(v), MAX(v)", &["2,2,1,3"]);
}

#[test]
fn a_failed_write_leaves_the_acknowledged_rows_in_the_summary() {
    let f = Fixture::new();
    f.server.sql("CREATE STABLE d.s (ts TIMESTAMP, v INT) TAGS (id INT)");
    // The server refuses the last line, because the name of its child is taken.
    f.server.sql("CREATE TABLE d.s_2 (ts TIMESTAMP, v INT)");
    let line = |row: u64| format!("{},{},1\n", 1_769_299_200_000 + row, 1 + row / 100_000);
    let file = format!("ts,id,v\n{}", String::from_iter((0..=100_000).map(line)));
    let imported = f.load_into("d.s", file, &["--tags", "id"]);
    let stored = String::from_iter(f.server.sql("SELECT COUNT(*) FROM d.s").lines().skip(1));
    assert!(stored.parse::<u64>().unwrap() > 0);
    imported.fails(&["a write failed", &format!("rows=100001 written={stored} skipped=0")]);
}

#[test]
fn a_user_who_may_only_write_can_import() {
    let f = Fixture::new();
    f.server.sql("CREATE USER w PASS 'Writer_123'; GRANT WRITE ON d.* TO w");
    let (file, args) = ("ts,site,v\n2026-01-25,a,1\n", ["--tags", "site", "-u", "w", "-p", "Writer_123"]);
    f.load_into("d.s", file, &args).has("v", &["1"]);
    f.load_into("d.s", file, &args).has("v", &["1"]).says(&["not checked"]);
}

#[test]
fn a_topic_delivers_every_line_of_a_repeated_time_in_order() {
    let f = Fixture::new();
    f.load_into("d.a", "ts,v\n2026-01-25 08:00,250\n2026-01-25 09:00,210\n2026-01-25 08:00,215\n", &[])
        .has("v", &["215", "210"]);
    assert_eq!(f.subscribe("SELECT v FROM d.a", 3, &[]), "v\r\n250\r\n210\r\n215\r\n");
    let file = (0..900).fold("ts,id,v\n".to_owned(), |file, n| format!("{file}2026-01-25,{},{n}\n", n % 3));
    f.load_into("d.b", file, &["--tags", "id", "--allow-repeats"]).has("v", &["897", "898", "899"]);
    let delivered = f.subscribe("SELECT v FROM d.b WHERE id = 0", 300, &[]);
    assert!(delivered.lines().skip(1).eq((0..900).step_by(3).map(|n| n.to_string())), "{delivered}");
}

#[test]
fn a_stream_ignores_no_row_of_many_children_in_time_order() {
    let f = Fixture::new();
    f.server.sql("CREATE STABLE d.many (ts TIMESTAMP, v INT) TAGS (id INT)");
    let load = |hour: u32| {
        let line = |row: u32| format!("2026-01-25 {hour}:0{}:00,{},1\n", row / 9_000, row % 9_000);
        let file = format!("ts,id,v\n{}", String::from_iter((0..18_000).map(line)));
        f.load_into("d.many", file, &["--tags", "id"])
    };
    load(10).has("COUNT(*)", &["18000"]);
    f.server
        .sql("CREATE STREAM s INTO d.counts AS SELECT _wstart AS ts, COUNT(*) AS n FROM d.many INTERVAL(1m)");
    load(11).has("COUNT(*)", &["36000"]);

    let stream = |column: &str| {
        let csv = f.server.sql(&format!("SELECT `{column}` FROM information_schema.ins_streams"));
        String::from_iter(csv.lines().skip(1))
    };
    let started = Instant::now();
    while stream("lag") != "0" {
        assert!(started.elapsed() < PATIENCE, "{}", stream("message"));
    }
    assert_eq!(stream("ignored_rows"), "0");
}

#[test]
fn a_dry_run_checks_every_line_and_changes_nothing() {
    let f = Fixture::new();
    let dry = f.load_into("fresh.t", values(',', &["1", "2"]), &["--dry-run"]);
    dry.says(&["would create database fresh", "(`ts` TIMESTAMP, `v` BIGINT)", "rows=2 written=0 skipped=0"]);
    assert!(dry.status == 0 && !f.server.sql("SHOW DATABASES").contains("fresh"));
    let bad = values(',', &["1", "2", "x"]);
    f.load(&bad, &["--dry-run"]).is_refused(&["line=4"]);
    f.load("ts,v\n1900-01-01,1\n", &["--dry-run"]).is_refused(&["KEEP"]);
    f.load_into(&f.create("(ts TIMESTAMP, v INT)"), &bad, &["--dry-run", "--on-error", "skip"])
        .has("v", &[])
        .says(&["rows=3 written=0 skipped=1"]);
}

#[test]
fn a_new_database_keeps_the_oldest_row_and_the_finest_time() {
    Fixture::new()
        .load_into("old.t", "ts,v\n2005-01-01 00:00:00.1234,1\n", &[])
        .has("ts", &["2005-01-01T00:00:00.123400Z"])
        .says(&["PRECISION 'us' KEEP 36500"]);
}

#[test]
fn a_malformed_name_template_is_refused() {
    let f = Fixture::new();
    for name in ["a{b", "{other}"] {
        f.load("ts,id,v\n2026-01-25,a,1\n", &["--tags", "id", "--name", name]).is_refused(&["--name", name]);
    }
}
