//! Options that are accepted and have no effect.

use model::Zone;

use super::Fixture;
use crate::Outcome;

const DAY_NS: i64 = 86_400_000_000_000;

pub(super) async fn note(f: &Fixture, sql: &str) -> String {
    let cx = f.engine.context(Some("d".into()), Zone::UTC);
    match f.engine.execute(&f.root, &cx, sql).await.unwrap() {
        Outcome::Noted(note) => note,
        Outcome::Rows(rows) => rows.note,
        _ => String::new(),
    }
}

/// The options that `note` says have no effect.
fn options_in(note: &str) -> Vec<&str> {
    note.lines().filter_map(|line| Some(line.split_once(" has no effect: ")?.0)).collect()
}

/// The options that the parser notes, for statements that are costly to run or need a service.
fn parsed_options(sql: &str) -> String {
    let parsed = query::parser::parse_with_notes(sql, &query::parser::ParseOptions::default()).unwrap();
    options_in(&parsed.notes.join("\n")).join(", ")
}

#[test]
fn each_database_option_has_a_note_and_a_quiet_value() {
    for (option, noted, quiet) in [
        ("IS_AUDIT", "1", "0"),
        ("ALLOW_DROP", "0", "1"),
        ("SECURE_DELETE", "1", "0"),
        ("SCHEMALESS", "0", "1"),
        ("STRICT", "'off'", "'on'"),
        ("DNODES", "'1,2'", "''"),
        ("PAGES", "128", "256"),
        ("PAGESIZE", "8", "4"),
        ("TSDB_PAGESIZE", "8", "4"),
        ("COMP", "0", "2"),
        ("MINROWS", "10", "100"),
        ("MAXROWS", "200", "4096"),
        ("STT_TRIGGER", "8", "2"),
        ("TABLE_PREFIX", "-3", "0"),
        ("TABLE_SUFFIX", "3", "0"),
        ("KEEP_TIME_OFFSET", "3", "0"),
        ("SS_CHUNKPAGES", "200000", "131072"),
        ("S3_CHUNKSIZE", "200000", "262144"),
        ("COMPACT_INTERVAL", "1d", "0d"),
        ("COMPACT_TIME_RANGE", "-60d,-30d", "0d,0d"),
        ("COMPACT_TIME_OFFSET", "2h", "0h"),
    ] {
        assert_eq!(parsed_options(&format!("CREATE DATABASE e {} {noted}", option.to_lowercase())), option);
        assert_eq!(parsed_options(&format!("CREATE DATABASE e {option} {quiet}")), "", "{option}");
    }
    assert_eq!(parsed_options("CREATE DATABASE e CACHESHARDBITS 4"), "CACHESHARDBITS");
    assert_eq!(parsed_options("CREATE DATABASE e SS_COMPACT 1 ENCRYPT_ALGORITHM 'none' KEEP 90,90d"), "");
    assert_eq!(parsed_options("ALTER DATABASE e KEEP 30,60,90"), "a KEEP value before the last");
}

#[test]
fn options_of_streams_and_splits_have_notes() {
    for (options, window, expected) in [
        ("IGNORE UPDATE 1", "INTERVAL(1m)", "IGNORE UPDATE 1"),
        ("DELETE_MARK 1d", "INTERVAL(1m)", "DELETE_MARK"),
        ("TRIGGER WINDOW_CLOSE WATERMARK 1s IGNORE UPDATE 0 DELETE_MARK 0", "INTERVAL(1m)", ""),
        ("TRIGGER WINDOW_CLOSE WATERMARK 1s", "", "TRIGGER, WATERMARK"),
        ("TRIGGER AT_ONCE WATERMARK 0", "", ""),
    ] {
        let sql = format!("CREATE STREAM x {options} INTO o AS SELECT 1 FROM s {window}");
        assert_eq!(parsed_options(&sql), expected, "{sql}");
    }
    for (value, expected) in [("RATE(v) * 2", "IGNORE EXPIRED 1"), ("SUM(v)", "")] {
        let sql = format!("CREATE STREAM x IGNORE EXPIRED 1 INTO o AS SELECT {value} FROM s INTERVAL(1m)");
        assert_eq!(parsed_options(&sql), expected, "{sql}");
    }
    assert_eq!(
        parsed_options("CREATE STREAM x INTO o TAGS (k INT COMMENT 'c') AS SELECT 1 FROM s"),
        "COMMENT"
    );
    let triggered = "CREATE STREAM x INTERVAL(1m) SLIDING(1m) FROM s PARTITION BY k \
        STREAM_OPTIONS(LOW_LATENCY_CALC | DELETE_RECALC) INTO o TAGS (a INT COMMENT 'c' AS %%1) \
        AS SELECT _twstart ts, SUM(v) FROM %%trows";
    assert_eq!(parsed_options(triggered), "LOW_LATENCY_CALC, COMMENT");
    assert_eq!(parsed_options("SPLIT VGROUP 2 FORCE"), "FORCE");
    assert_eq!(parsed_options("SPLIT VGROUP 2"), "");
}

#[tokio::test]
async fn a_statement_names_each_ignored_option_once() {
    let f = Fixture::new().await;
    for (sql, expected) in [
        ("CREATE DATABASE e VGROUPS 1 COMP 1 IS_AUDIT 1", "IS_AUDIT, COMP"),
        ("ALTER DATABASE e BUFFER 64 MINROWS 10", "MINROWS"),
        ("CREATE TABLE a (ts TIMESTAMP, v INT) TTL 1", "TTL"),
        ("CREATE TABLE b USING s TAGS (1) TTL 1 c USING s TAGS (2) TTL 2", "TTL"),
        ("ALTER TABLE b TTL 3", "TTL"),
        ("ALTER TABLE b TTL 0", ""),
        ("CREATE TABLE g (ts TIMESTAMP, v INT ENCODE 'disabled' LEVEL 'high')", "ENCODE, LEVEL"),
        ("ALTER TABLE g ADD COLUMN w INT COMPRESS 'zstd'", "COMPRESS"),
        ("ALTER TABLE g MODIFY COLUMN v COMPRESS 'zstd'", "COMPRESS"),
        (
            "CREATE STABLE r (ts TIMESTAMP, v INT) TAGS (k INT) SMA(v) ROLLUP(avg) MAX_DELAY 1s WATERMARK 1s \
             DELETE_MARK 1d",
            "SMA, DELETE_MARK, MAX_DELAY, ROLLUP, WATERMARK",
        ),
        ("CREATE INDEX i ON s (k)", "CREATE INDEX"),
        ("DROP INDEX i", "DROP INDEX"),
        ("TRIM DATABASE e BWLIMIT 10", "BWLIMIT"),
        ("TRIM DATABASE e BWLIMIT 0", ""),
        ("RESET QUERY CACHE", "RESET QUERY CACHE"),
        ("SELECT /*+ no_batch_scan() */ v FROM s", "a hint"),
        ("SELECT /* a comment */ '/*+ text */' FROM s", ""),
        ("EXPLAIN VERBOSE TRUE RATIO 0.5 SELECT v FROM s", "RATIO, VERBOSE"),
        ("EXPLAIN VERBOSE FALSE SELECT v FROM s", ""),
    ] {
        assert_eq!(options_in(&note(&f, sql).await).join(", "), expected, "{sql}");
    }
}

#[tokio::test]
async fn replaying_show_create_is_quiet() {
    let f = Fixture::new().await;
    f.sql("CREATE TABLE t (ts TIMESTAMP, b BOOL, i TINYINT, v DOUBLE, n NCHAR(8))").await;
    for object in ["TABLE t", "STABLE s", "DATABASE d"] {
        let shown = f.column(&f.root, &format!("SHOW CREATE {object}"), 1).await.unwrap().remove(0);
        f.sql(&format!("DROP {object}")).await;
        assert_eq!(note(&f, &shown).await, "", "{shown}");
    }
}

#[tokio::test]
async fn a_table_outlives_its_ttl() {
    let f = Fixture::new().await;
    let created = note(&f, "CREATE TABLE n (ts TIMESTAMP, v INT) TTL 1").await;
    assert!(created.contains("ALTER TABLE t KEEP 30d"), "{created}");
    f.sql("CREATE TABLE c USING s TAGS (1) TTL 1").await;
    f.sql("INSERT INTO n VALUES (now - 30d, 1) (now, 2) c VALUES (now - 30d, 1) (now, 2)").await;
    f.sql("FLUSH DATABASE d").await;

    f.engine.clock().advance_ns(30 * DAY_NS);
    let root = super::log_in(&f.engine, "root", mnode::DEFAULT_PASSWORD).await;
    f.try_sql(&root, "TRIM DATABASE d").await.unwrap();
    for table in ["n", "c"] {
        let values = f.try_sql(&root, &format!("SELECT v FROM {table} ORDER BY ts")).await.unwrap();
        assert_eq!(values, ["1", "2"], "{table}");
    }
}
