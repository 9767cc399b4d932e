//! The trigger syntax of CREATE STREAM.

use std::assert_matches;

use super::*;
use crate::ast::{CreateStream, StreamStatement, Translation};

const MINUTES: &str = "INTERVAL(1m) SLIDING(1m) FROM m";
const SUM: &str = "SELECT _twstart ts, SUM(v)";

fn create(sql: &str) -> CreateStream {
    let statement = parse(sql).unwrap_or_else(|error| panic!("{sql}: {error}"));
    let Statement::Stream(statement) = statement else { panic!("{sql}") };
    let StreamStatement::Create(create) = *statement else { panic!("{sql}") };
    *create
}

/// The stored text after the stream's name.
fn stored(rest: &str) -> String {
    let typed = create(&format!("CREATE STREAM s {rest}"));
    let sql = typed.sql.clone();
    assert_eq!(parse_create_stream(&sql).unwrap(), CreateStream { translation: None, ..typed });
    sql.strip_prefix("CREATE STREAM `s` ").unwrap().to_owned()
}

fn translation(rest: &str) -> Translation {
    create(&format!("CREATE STREAM s {rest}")).translation.unwrap()
}

#[test]
fn each_window_moves_into_the_query() {
    for (typed, window) in [
        ("INTERVAL(1n) SLIDING(1n)", "INTERVAL(1n)"),
        ("INTERVAL(1h, 5m) SLIDING(10m)", "INTERVAL(1h, 5m) SLIDING(10m)"),
        ("SESSION(ts, 10s)", "SESSION(ts, 10s)"),
        ("STATE_WINDOW(k) TRUE_FOR(1s)", "STATE_WINDOW(k) TRUE_FOR(1s)"),
        (
            "EVENT_WINDOW(START WITH v > 1 END WITH (v < 1)) TRUE_FOR(1s)",
            "EVENT_WINDOW START WITH v > 1 END WITH (v < 1) TRUE_FOR(1s)",
        ),
        ("COUNT_WINDOW(4, 2, v)", "COUNT_WINDOW(4, 2, v)"),
    ] {
        assert_eq!(
            stored(&format!("{typed} FROM d.m INTO o AS {SUM} FROM %%trows;")),
            format!("IGNORE EXPIRED 0 INTO o AS SELECT _wstart AS `ts`, SUM(v) FROM d.m {window}")
        );
    }
}

#[test]
fn options_are_translated() {
    for (typed, options, filter) in [
        ("IGNORE_DISORDER|watermark(10s)", "WATERMARK 10s IGNORE EXPIRED 1", ""),
        ("MAX_DELAY(1m) | FILL_HISTORY_FIRST", "TRIGGER MAX_DELAY 1m IGNORE EXPIRED 0 FILL_HISTORY 1", ""),
        ("MAX_DELAY(3s)", "TRIGGER AT_ONCE IGNORE EXPIRED 0", ""),
        ("PRE_FILTER(v | 1 > 2)|FILL_HISTORY", "IGNORE EXPIRED 0 FILL_HISTORY 1", " WHERE v | 1 > 2"),
        ("EVENT_TYPE(WINDOW_CLOSE)|LOW_LATENCY_CALC|DELETE_RECALC", "IGNORE EXPIRED 0", ""),
    ] {
        assert_eq!(
            stored(&format!("{MINUTES} STREAM_OPTIONS({typed}) INTO o AS {SUM} FROM %%trows")),
            format!("{options} INTO o AS SELECT _wstart AS `ts`, SUM(v) FROM m{filter} INTERVAL(1m)")
        );
    }
}

#[test]
fn keys_become_tags_and_results_keep_their_typed_names() {
    assert_eq!(
        stored(&format!(
            "{MINUTES} PARTITION BY tbname, g INTO o AS SELECT _twstart+0s, _twend AS _twend, _twduration d, \
             _twrownum, %%tbname, 7%%%2 x FROM %%trows PARTITION BY tbname HAVING _twrownum > 1"
        )),
        "IGNORE EXPIRED 0 INTO o TAGS (`tag_tbname` VARCHAR(270), `g`) AS SELECT _wstart AS `_twstart+0s`, \
         _wend AS `_twend`, _wduration AS `d`, COUNT(*) AS `_twrownum`, tbname AS `%%tbname`, 7%g AS `x` FROM m \
         PARTITION BY tbname AS `tag_tbname`, g AS `g` INTERVAL(1m) HAVING COUNT(*) > 1"
    );
    assert_eq!(
        stored(&format!(
            "{MINUTES} PARTITION BY g, tbname INTO d.o OUTPUT_SUBTABLE(CONCAT('o_', %%tbname)) (t, total) \
             TAGS (a INT COMMENT 'c' AS %%1, b INT AS 2) AS {SUM} FROM %%trows"
        )),
        "IGNORE EXPIRED 0 INTO d.o (t, total) TAGS (`a` INT, `b` INT) SUBTABLE(CONCAT('o_', tbname)) AS \
         SELECT _wstart AS `ts`, SUM(v) FROM m PARTITION BY g AS `a`, CAST(2 AS BIGINT) AS `b`, tbname INTERVAL(1m)"
    );
}

#[test]
fn strings_names_and_comments_stay_what_they_are() {
    assert_eq!(
        stored(&format!(
            "{MINUTES} STREAM_OPTIONS(PRE_FILTER(k = '%%1'';' -- it's\n OR `_twend` > 0)) INTO `o``;` AS \
             SELECT _twstart 'a`b', MAX(/* %%9 */ t._twend) x FROM %%trows t"
        )),
        "IGNORE EXPIRED 0 INTO `o``;` AS SELECT _wstart AS `a``b`, MAX( t._twend) AS `x` FROM m `t` \
         WHERE k = '%%1'';' OR `_twend` > 0 INTERVAL(1m)"
    );
}

#[test]
fn a_range_that_is_the_window_equals_its_rows() {
    let by_table = "FROM m PARTITION BY tbname";
    for (trigger, from) in [
        (format!("INTERVAL(1m) {by_table}"), "%%tbname WHERE _c0 >= _twstart AND _c0 < _twend"),
        (format!("INTERVAL(1m) {by_table}"), "m WHERE %%1 = tbname AND _twend > ts AND _twstart <= ts"),
        (format!("SESSION(ts, 1m) {by_table}"), "%%tbname WHERE ts BETWEEN _twstart AND _twend"),
        ("COUNT_WINDOW(2) FROM `d`.t".to_owned(), "d.`t` WHERE ts >= _twstart AND ts <= _twend"),
    ] {
        let with = |from: &str| stored(&format!("{trigger} INTO o AS {SUM} FROM {from}"));
        assert_eq!(with(from), with("%%trows"));
    }
    let typed =
        translation(&format!("{MINUTES} INTO o AS {SUM} FROM m WHERE _c0 >= _twstart AND t < _twend"));
    assert_eq!(typed.time_columns, [("t".to_owned(), At::default())]);
}

#[test]
fn what_has_no_translation_is_refused_at_its_place() {
    let triggered = |trigger: &str| format!("{trigger} INTO o AS {SUM} FROM %%trows");
    let option = |option: &str| triggered(&format!("{MINUTES} PARTITION BY g STREAM_OPTIONS({option})"));
    let tag = |tag: &str| format!("{MINUTES} PARTITION BY g INTO o TAGS ({tag}) AS {SUM} FROM %%trows");
    let select = |items: &str| format!("{MINUTES} INTO o AS SELECT {items} FROM %%trows");
    let from = |trigger: &str, from: &str| format!("{trigger} INTO o AS {SUM} FROM {from}");
    let range = "WHERE ts >= _twstart AND ts < _twend";
    // `^` marks the place of the error.
    for (rest, name) in [
        ("^PERIOD(1h) NOTIFY('ws://h')".to_owned(), "PERIOD"),
        (triggered("^SLIDING(1m) FROM m"), "SLIDING without INTERVAL"),
        (triggered("INTERVAL(1m) SLIDING(1m, ^1s) FROM m"), "offset in SLIDING"),
        (triggered("^COUNT_WINDOW(1) FROM m"), "COUNT_WINDOW(1)"),
        (triggered("SESSION(^_twstart, 1s) FROM m"), "_twstart outside"),
        (triggered(&format!("{MINUTES} PARTITION BY ^g + 1")), "expression in the PARTITION BY"),
        (triggered(&format!("{MINUTES} ^NOTIFY('ws://h') ON (WINDOW_CLOSE)")), "NOTIFY"),
        (option("^EXPIRED_TIME(1d)"), "EXPIRED_TIME"),
        (option("DELETE_RECALC|^force_output"), "FORCE_OUTPUT"),
        (option("^CALC_NOTIFY_ONLY"), "CALC_NOTIFY_ONLY"),
        (option("^FILL_HISTORY('2026-01-01')"), "start time"),
        (option("EVENT_TYPE(WINDOW_CLOSE|^WINDOW_OPEN)"), "WINDOW_OPEN"),
        (tag("a BIGINT AS ^_tgrpid"), "_tgrpid"),
        (tag("a INT AS ^v"), "not in PARTITION BY"),
        (tag("^g INT AS g + 1"), "a different value"),
        (select("^_twend, SUM(v)"), "first column"),
        (select("^_twstart + 1s, SUM(v)"), "first column"),
        (select("^_tprev_ts, SUM(v)"), "_tprev_ts"),
        (select("_twstart, ^_tlocaltime"), "_tlocaltime"),
        (select("_twstart, ^%%0"), "%%0"),
        (select("_twstart, ^*"), "*"),
        (from(MINUTES, "%%trows ^WHERE v > 0"), "WHERE on %%trows"),
        (from(MINUTES, "%%trows ^GROUP BY v"), "GROUP BY"),
        (from(MINUTES, "%%trows ^INTERVAL(1s)"), "INTERVAL"),
        (from(MINUTES, "^%%trows a JOIN n b ON a.ts = b.ts"), "join"),
        (from(MINUTES, &format!("^%%tbname {range}")), "%%tbname"),
        (from(MINUTES, &format!("^n {range}")), "not the table of the trigger"),
        (from(MINUTES, &format!("m ^{range} AND v > 0")), "rows other than"),
        (from(MINUTES, &format!("m ^{range} AND v IS NULL")), "rows other than"),
        (from(MINUTES, "m ^WHERE ts >= _twstart AND ts <= _twend"), "<= _twend"),
        (from("SESSION(ts, 1s) FROM m", &format!("m ^{range}")), "rows other than"),
        (from("COUNT_WINDOW(2, v) FROM m", &format!("^m {range}")), "filters out"),
        (
            from(&format!("{MINUTES} STREAM_OPTIONS(PRE_FILTER(v > 0))"), &format!("^m {range}")),
            "filters out",
        ),
        (from(&format!("{MINUTES} PARTITION BY g"), &format!("^m {range}")), "of the partition"),
    ] {
        let marked = format!("CREATE STREAM s {rest}");
        let sql = marked.replace('^', "");
        let error = error(&sql);
        assert!(unsupported(&sql).contains(name), "{sql}: {error}");
        assert_eq!(error.place(), Some(Place::of(&sql, marked.find('^').unwrap())), "{sql}: {error}");
        assert_ne!(error.help(), Code::NotSupported.help(), "{sql}");
    }
    let twice = format!("CREATE STREAM s {}", option("FILL_HISTORY|FILL_HISTORY_FIRST"));
    assert_eq!(refused(&twice).0, Code::StreamOptionInvalid);
}

#[test]
fn differences_are_listed() {
    let differences = |options: &str| {
        let rest = format!("{MINUTES} PARTITION BY g STREAM_OPTIONS({options}) INTO o AS {SUM} FROM %%trows");
        translation(&rest).differences
    };
    assert_eq!(differences("DELETE_RECALC|IGNORE_NODATA_TRIGGER"), [""; 0]);
    assert_eq!(differences("DELETE_RECALC"), ["a window without rows has no result"]);
    assert!(differences("IGNORE_NODATA_TRIGGER")[0].starts_with("DELETE"));
}

#[test]
fn the_comment_of_a_tag_gets_a_note() {
    let sql = format!("CREATE STREAM s {MINUTES} INTO o TAGS (a INT COMMENT 'c' AS 1) AS {SUM} FROM %%trows");
    let notes = parse_with_notes(&sql, &ParseOptions::default()).unwrap().notes;
    assert_matches!(notes.as_slice(), [note] if note.contains("COMMENT"), "{notes:?}");
}

#[test]
fn the_tree_has_the_places_of_the_typed_statement() {
    let sql = format!("CREATE STREAM s {MINUTES}\n  INTO o AS {SUM} FROM %%trows");
    assert_eq!(create(&sql).target.at.0, Some(Place { line: 2, column: 8 }));
}

#[test]
fn both_modes_split_and_read_it_alike() {
    let sql = format!(
        "CREATE STREAM IF NOT EXISTS d.s {MINUTES} PARTITION BY g STREAM_OPTIONS(DELETE_RECALC|FILL_HISTORY) \
         INTO o AS {SUM}, %%1 FROM %%trows"
    );
    for dialect in [SqlDialect::Tdengine, SqlDialect::Standard] {
        assert_eq!(split_statements_in(&format!("{sql};SELECT 1"), dialect), [sql.as_str(), "SELECT 1"]);
        let options = ParseOptions { dialect, ..ParseOptions::default() };
        assert_eq!(parse_with(&sql, &options).unwrap(), parse(&sql).unwrap());
    }
}

#[test]
fn start_and_stop_are_resume_and_pause() {
    for (newer, older) in [
        ("STOP STREAM IF EXISTS d.stop", "PAUSE STREAM IF EXISTS d.stop"),
        ("START STREAM IGNORE UNTREATED start", "RESUME STREAM IGNORE UNTREATED start"),
    ] {
        assert_eq!(parse(newer).unwrap(), parse(older).unwrap());
    }
    assert_eq!(create("CREATE STREAM period INTO o AS SELECT ts, _twstart FROM m").translation, None);
}
