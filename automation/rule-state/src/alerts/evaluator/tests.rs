use model::alert::{Hold, Hours};
use model::{DataType, SqlDialect};

use super::driver::{A, B, Driver, G, S, SECOND, Written, a, at, b, definition};
use super::*;

const DAY: i64 = 86_400;

fn driver(condition: &str, duration: u64) -> Driver {
    Driver::new(definition(condition, duration))
}

fn in_both_modes(condition: &str) -> [Driver; 2] {
    [SqlDialect::Tdengine, SqlDialect::Standard]
        .map(|dialect| Driver::new(TopicDefinition { dialect, ..definition(condition, 0) }))
}

const fn s(ts: i64, value: &'static str) -> Written {
    Written { s: Some(value), ..at(ts) }
}

#[test]
fn a_condition_sees_the_latest_value_of_each_column_also_after_a_restart() {
    for mut d in in_both_modes("a > 16 OR b > 16") {
        assert_eq!(
            [a(1, 25), a(2, 2), b(3, 25), a(4, 2), at(5)].map(|row| d.live(row)),
            ["+1", "-2", "+3", "", ""]
        );
        d.restart(6, 7);
        assert_eq!(
            [d.live(a(8, 2)), d.write(9, &[b(4, 3)])],
            ["", "-8"],
            "it is older than the last `a` only"
        );
        assert_eq!((d.write(9, &[b(3, 25)]), d.evaluator.ignored_rows()), (String::new(), 1));
    }
    for mut d in in_both_modes("b < a") {
        d.live(a(1, 5));
        d.read(1, &[b(1, 2)]);
        assert_eq!(d.evaluator.take_transitions()[0].values, r#"{"a":5,"b":2}"#);
    }
}

#[test]
fn is_null_tags_and_the_name_are_those_of_the_row() {
    for mut d in in_both_modes("a IS NULL AND b > g AND tbname = 't'") {
        let rows = [Written { b: Some(2), ..a(1, 0) }, at(2), a(3, 0), Written { g: 2, ..at(4) }];
        assert_eq!(rows.map(|row| d.live(row)), ["", "+2", "-3", ""]);
        assert_eq!(d.live(Written { table: "u", ..b(5, 9) }), "");
    }
}

#[test]
fn text_that_is_no_number_gives_no_verdict_and_spares_its_neighbours() {
    for condition in ["s < 5", "CAST(s AS FLOAT) < 5", "s < 5 OR b > 5"] {
        for mut d in in_both_modes(condition) {
            let texts = [s(1, "21.0"), s(2, "unavailable"), s(3, " 3.5"), s(4, "nan"), s(5, ""), s(6, "9.5")];
            assert_eq!(d.write(6, &texts), "+3 -6", "{condition}");
            assert_eq!(d.evaluator.ignored_rows(), 3, "{condition}");
        }
    }
    let [_, mut standard] = in_both_modes("10 / a > 1");
    assert_eq!(standard.write(3, &[a(1, 2), a(2, 0), a(3, 20)]), "+1 -3");
}

#[test]
fn text_is_compared_with_all_its_digits() {
    for (condition, yes, no) in [
        ("s > 4.5", "100.5", "1e-05"),
        ("s > 4.5", "4.54", "4.5"),
        ("s = 5", "5.0", "5.5"),
        ("s <> 5", "5.5", "5.0"),
        ("s IN (1, 2, 3, 4, 5, 6)", "5.0", "5.5"),
        ("CASE s WHEN 5 THEN true ELSE false END", "5.0", "5.5"),
        ("COALESCE(s, 0) > 4", "4.5", "3.5"),
        ("GREATEST(s, 1) > 4", "4.5", "3.5"),
    ] {
        for mut d in in_both_modes(condition) {
            assert_eq!(d.write(2, &[s(1, yes), s(2, no)]), "+1 -2", "{condition}");
        }
    }
    let [_, mut standard] = in_both_modes("s = 1234567890123456789");
    assert_eq!(standard.write(2, &[s(1, "1234567890123456789"), s(2, "1234567890123456788")]), "+1 -2");
}

#[test]
fn text_that_is_no_number_chooses_no_branch() {
    for condition in ["CASE WHEN s > 4 THEN 1 ELSE 0 END = 1", "CASE s WHEN 5 THEN true ELSE false END"] {
        for mut d in in_both_modes(condition) {
            assert_eq!(d.write(3, &[s(1, "5"), s(2, "unavailable"), s(3, "3")]), "+1 -3", "{condition}");
        }
    }
    for mut d in in_both_modes("CASE WHEN s = 'unavailable' THEN true WHEN s > 4 THEN true ELSE false END") {
        assert_eq!(d.write(2, &[s(1, "unavailable"), s(2, "3")]), "+1 -2");
    }
}

#[test]
fn now_is_the_receive_time() {
    for (dialect, condition, today) in [
        (SqlDialect::Tdengine, "ts < NOW - 2s", "ts < TODAY()"),
        (SqlDialect::Standard, "ts < now() - INTERVAL '2 seconds'", "CAST(ts AS DATE) < current_date"),
    ] {
        let [mut d, mut daily] =
            [condition, today].map(|text| Driver::new(TopicDefinition { dialect, ..definition(text, 0) }));
        assert_eq!(
            [d.write(100, &[at(99)]), d.write(110, &[at(106)]), d.live(at(111))],
            ["", "+106", "-111"]
        );
        assert_eq!([daily.write(DAY - 1, &[at(5)]), daily.write(DAY, &[at(6)])], ["", "+6"]);
    }
}

#[test]
fn a_future_row_hides_nothing() {
    let mut d = driver("a > 50", 0);
    assert_eq!([d.write(1_000, &[a(1_000 + DAY, 20)]), d.write(1_001, &[a(101, 90)])], ["", "+101"]);
    assert_eq!([d.write(1_002, &[a(1_030, 20)]), d.live(a(1_003, 90))], ["-1030", "+1003"]);
    assert_eq!([d.evaluator.future_rows(), d.evaluator.ignored_rows()], [1, 0]);

    let mut d = driver("a > 50", 3_600);
    assert_eq!([d.live(a(1, 90)), d.write(2, &[a(9 * DAY, 90)]), d.fire_timers(3_601)], ["", "", "+1"]);
}

#[test]
fn a_duration_passes_between_readings_but_not_in_an_outage() {
    let mut d = driver("a > 30", 300);
    assert_eq!(d.write(DAY, &[a(10, 40), a(7_210, 20)]), "+10 -7210");

    let mut d = driver("a > 30", 5);
    d.live(a(0, 40));
    d.restart(2, 9);
    assert_eq!([d.fire_timers(9), d.live(a(9, 20)), d.fire_timers(99)], ["", "", ""]);
    d.live(a(100, 40));
    d.restart(102, 200);
    assert_eq!([d.fire_timers(202), d.fire_timers(203)], ["", "+100"]);
}

#[test]
fn a_wait_that_history_has_begun_raises_a_historical_alarm() {
    let mut d = driver("a > 30", 5);
    d.write(DAY, &[a(1, 40)]);
    d.evaluator.fire_timers((DAY + 5) * SECOND);
    assert!(d.evaluator.take_transitions()[0].is_history());
}

#[test]
fn no_restart_resets_a_silence_and_no_backfill_ends_it() {
    let mut d = driver("", 8);
    d.live(at(100));
    d.restart(105, 106);
    assert_eq!([d.fire_timers(108), d.fire_timers(109)], ["", "+109"]);
    assert_eq!((d.write(110, &[at(7)]), d.evaluator.ignored_rows()), (String::new(), 1));

    // The row that clears the alarm is read again after the crash.
    d.save(110);
    let version = d.version;
    assert_eq!(d.live(at(111)), "-111");
    d.open(118);
    d.version = version;
    assert_eq!([d.live(at(111)), d.fire_timers(118), d.fire_timers(119)], ["", "", "+119"]);
}

#[test]
fn a_clock_that_is_set_back_hides_no_row_and_no_silence() {
    let mut d = driver("a > 5", 0);
    assert_eq!([d.live(a(DAY, 1)), d.live(a(10, 9)), d.write(11, &[a(9, 1)])], ["", "+10", ""]);

    let mut d = driver("", 8);
    d.live(at(DAY));
    d.live(Written { table: "u", ..at(DAY) });
    d.evaluator.rewind(100 * SECOND);
    d.live(at(104));
    assert_eq!([d.fire_timers(107), d.fire_timers(108), d.fire_timers(112)], ["", "+108", "+112"]);
    assert_eq!(d.evaluator.ignored_rows(), 0);
}

#[test]
fn a_pause_that_ends_outside_the_hours_raises_nothing() {
    for (end, expected) in [(7_000, ["+4200", ""]), (9_000, ["", "+90600"])] {
        let mut d = driver("", 600);
        d.alert().hours = Some(Hours { start_minute: 60, end_minute: 120, zone: "UTC".into() });
        d.alert().hold = Some(Hold { kind: HoldKind::Paused, until_ms: Some(end * 1_000) });
        d.open(0);
        d.live(at(1));
        assert_eq!([d.fire_timers(end), d.fire_timers(DAY + 4_200)], expected);
    }
}

#[test]
fn no_data_follows_its_tag_filter_and_its_hours() {
    let mut d = driver("", 600);
    d.definition.sql.push_str(" WHERE (g = 1)");
    d.alert().tag_filter = Some("g = 1".into());
    d.alert().hours = Some(Hours { start_minute: 60, end_minute: 120, zone: "UTC".into() });
    d.open(0);
    let tags = |g: i64| vec![(G, Value::Int(g))];
    d.evaluator.set_tables(&BTreeMap::from([("t".into(), tags(1)), ("u".into(), tags(2))]), 0).unwrap();
    d.live(Written { table: "u", g: 2, ..at(1) });
    assert_eq!([d.fire_timers(4_199), d.fire_timers(9_000)], ["", "+4200"]);

    d.evaluator.set_table("t", &tags(2), Version(8), 9_000 * SECOND).unwrap();
    d.evaluator.set_table("u", &tags(1), Version(9), 9_000 * SECOND).unwrap();
    assert_eq!(
        [d.changes(), d.fire_timers(DAY + 4_199), d.fire_timers(DAY + 4_200)],
        ["-9000", "", "+90600"]
    );
}

#[test]
fn the_end_of_a_pause_brings_the_alarms_in_line() {
    let of = |table: &'static str, row: Written| Written { table, ..row };
    let mut d = driver("a > 5", 0);
    assert_eq!(d.live(a(1, 9)), "+1");
    d.alert().hold = Some(Hold { kind: HoldKind::Paused, until_ms: None });
    d.restart(2, 2);
    let rows = [a(3, 1), of("u", a(4, 9)), of("v", a(5, 9))];
    assert_eq!(rows.map(|row| d.live(row)), ["", "", ""]);
    d.restart(6, 7);
    assert_eq!([d.live(of("u", a(8, 9))), d.live(of("v", a(8, 1))), d.fire_timers(9)], ["", "", ""]);

    d.alert().hold = None;
    d.restart(10, 10);
    assert_eq!(d.fire_timers(10), "-3 +4");
    d.open(11);
    assert_eq!([d.fire_timers(11), d.live(of("u", a(12, 1)))], ["", "-12"], "a crash repeats nothing");
}

#[test]
fn the_duration_at_the_end_of_a_pause_decides() {
    for (condition, raised) in [("", "+END"), ("a > 5", "+1")] {
        for duration in [5_u64, 10, 30, 100] {
            let mut d = driver(condition, 10);
            d.alert().hold = Some(Hold { kind: HoldKind::Paused, until_ms: None });
            d.open(0);
            assert_eq!([d.live(a(1, 9)), d.fire_timers(20)], ["", ""]);
            d.alert().duration_ms = duration * 1_000;
            d.restart(21, 21);
            d.alert().hold = None;
            d.restart(50, 50);
            let raised = raised.replace("END", &(1 + duration).to_string());
            let expected = if duration < 50 { [raised.as_str(), "", ""] } else { ["", "", raised.as_str()] };
            assert_eq!(
                [d.fire_timers(50), d.fire_timers(100), d.fire_timers(101)],
                expected,
                "{condition} {duration}"
            );
        }
    }
}

#[test]
fn a_pause_does_not_delay_the_alarm_of_a_clock_that_runs_ahead() {
    let mut d = driver("a > 5", 10);
    d.alert().hold = Some(Hold { kind: HoldKind::Paused, until_ms: None });
    d.open(0);
    assert_eq!([d.write(1, &[a(50, 9)]), d.fire_timers(20)], ["", ""]);
    d.alert().hold = None;
    d.restart(21, 21);
    assert_eq!(d.fire_timers(21), "+50");
}

#[test]
fn a_pause_raises_no_alarm_whose_readings_were_all_deleted() {
    for duration in [0, 2, 10] {
        for (first_ms, expected) in [(1_000, ""), (2_000, "+1")] {
            let mut d = driver("a > 5", duration);
            d.alert().hold = Some(Hold { kind: HoldKind::Paused, until_ms: Some(30_000) });
            d.open(0);
            assert_eq!([d.live(a(1, 9)), d.live(a(4, 9)), d.fire_timers(20)], ["", "", ""]);
            d.evaluator.delete(Some("t"), &(first_ms..=4_000), 21 * SECOND);
            assert_eq!(d.fire_timers(30), expected, "{duration} {first_ms}");
        }
    }
}

#[test]
fn a_pause_that_ends_during_a_crash_still_covers_its_rows() {
    let mut d = driver("a > 5", 0);
    d.alert().hold = Some(Hold { kind: HoldKind::Paused, until_ms: Some(10_000) });
    d.open(20);
    assert_eq!([a(1, 9), a(2, 1), a(3, 9)].map(|row| d.live(row)), ["", "", ""]);
    assert!(d.evaluator.is_paused());
    assert_eq!([d.fire_timers(20), d.live(a(21, 1))], ["+3", "-21"]);
    assert!(!d.evaluator.is_paused());
}

#[test]
fn a_clear_that_a_pause_holds_back_outlasts_a_replaced_condition() {
    let mut d = driver("a > 5", 0);
    assert_eq!(d.live(a(1, 9)), "+1");
    d.alert().hold = Some(Hold { kind: HoldKind::Paused, until_ms: None });
    d.restart(2, 2);
    assert_eq!(d.live(a(3, 1)), "");
    d.definition = definition("a > 6", 0);
    d.restart(4, 4);
    assert_eq!(d.fire_timers(4), "-3");
}

#[test]
fn the_next_verdict_of_a_replaced_condition_decides() {
    let mut d = driver("a > 5", 10);
    d.evaluator.note_seeded();
    assert_eq!(
        [d.live(a(0, 9)), d.fire_timers(10), d.live(Written { table: "u", ..a(11, 9) })],
        ["", "+0", ""]
    );
    d.definition = definition("a > 5 AND b > 5", 10);
    d.restart(12, 12);
    assert_eq!(
        *d.evaluator.wanted_seeds(),
        [((B, 60_000), None)].into(),
        "rows from before the alert can be ahead"
    );
    d.evaluator.seed("t", B, (0, Value::Int(9)));
    assert_eq!([d.fire_timers(99), d.live(a(100, 8)), d.live(b(101, 1))], ["", "", "-101"]);
}

#[test]
fn a_deleted_value_gives_way_to_the_stored_one_before_it() {
    let mut d = driver("a > 5 AND b > 5", 0);
    d.evaluator.note_seeded();
    assert_eq!([b(1, 9), b(10, 1), a(2, 1)].map(|row| d.write(10, &[row])), ["", "", ""]);
    d.evaluator.delete(None, &(5_000..=i64::MAX), 11 * SECOND);
    assert_eq!(*d.evaluator.wanted_seeds(), [((B, 4_999), Some(["t".into()].into()))].into());
    d.evaluator.seed("t", B, (1_000, Value::Int(9)));
    assert_eq!([d.write(12, &[b(0, 1)]), d.write(12, &[a(3, 9)])], ["", "+3"]);
}

#[test]
fn a_delete_asks_only_for_the_values_that_it_has_removed() {
    let mut d = driver("a > 5 AND b > 5", 0);
    d.evaluator.note_seeded();
    let other = |table: &'static str, ts: i64| Written { table, ..a(ts, 1) };
    d.write(10, &[b(1, 1), a(2, 1), other("u", 2), other("v", 3), other("w", DAY)]);
    d.evaluator.delete(Some("v"), &(1_000..=2_000), 11 * SECOND);
    assert!(!d.evaluator.needs_seed());
    d.evaluator.delete(None, &(2_000..=2_000), 11 * SECOND);
    // The live rows that follow this DELETE precede its range.
    d.evaluator.delete(Some("w"), &(DAY * 1_000..=DAY * 1_000), 70 * SECOND);
    let tables = |names: &[&str]| Some(names.iter().copied().map(str::to_owned).collect());
    let expected = [((A, 1_999), tables(&["t", "u"])), ((A, 70_000), tables(&["w"]))];
    assert_eq!(*d.evaluator.wanted_seeds(), expected.into());
}

#[test]
fn text_that_becomes_a_number_keeps_its_value_and_a_missing_marker_gives_way() {
    let types = [DataType::Timestamp, DataType::Int, DataType::Int, DataType::Int];
    let columns = ["ts", "a", "b", "s"].map(str::to_owned).into_iter().zip(types).collect();
    let schema = TableSchema::new(columns, Vec::new());
    for (latest, is_forgotten) in [("35.0", false), ("unavailable", true)] {
        let mut d = driver("s > 30 OR b > 5", 0);
        d.evaluator.note_seeded();
        assert_eq!([s(1, "35.0"), s(2, latest)].map(|row| d.live(row)), ["+1", ""]);
        d.evaluator.set_schema(&schema).unwrap();
        assert_eq!(d.evaluator.needs_seed(), is_forgotten);
        if is_forgotten {
            assert_eq!(*d.evaluator.wanted_seeds(), [((S, 2_000), None)].into());
            d.evaluator.seed("t", S, (1_000, Value::Int(35)));
        }
        assert_eq!([b(3, 1), s(4, "20")].map(|row| d.live(row)), ["", "-4"]);
    }
}

#[test]
fn checkpoints_pass_between_this_release_and_0_3_0() {
    // No offsets, settled at 0, and `t` waits since 0 for a row that is dated a day later.
    let day_ms = [0x80, 0xf0, 0xb2, 0x52];
    let old = [&[1, 0, 0, 1, 1, b't', 1][..], &day_ms, &[5, 1, 0], &day_ms, &[0]].concat();
    let mut d = driver("a > 5", 10);
    d.saved = old;
    d.open(1);
    assert!(d.evaluator.needs_seed());
    assert_eq!([d.live(a(2, 9)), d.fire_timers(10)], ["", "+0"]);

    d.save(0);
    let first = [1, 0, 0, 1, 1, b't', 1, 0xa0, 0x1f, 0x80, 0x80, 0x80, 8, 2];
    let (condition, columns) = ([1, 1, 5, b'a', b' ', b'>', b' ', b'5'], [1, 2]);
    let cells = [1, 1, b't', 1, 2, 18, 1, 0xa0, 0x1f, 1, 0xa0, 0x1f];
    let (counts_pause_and_seed, details) = ([0, 0, 0, 1, 0], [1, 0, 0, 1, 0, 0]);
    let (reached, rows_after_values) = ([0x80, 0xd0, 0xac, 0xf3, 0x0e], [0]);
    let bounds = [&reached[..], &reached, &rows_after_values].concat();
    assert_eq!(
        d.saved,
        [&first[..], &condition, &columns, &cells, &counts_pause_and_seed, &details, &bounds].concat()
    );
}

#[test]
fn a_checkpoint_of_0_4_0_keeps_its_values() {
    // `t` has a = 1 at second 2, and a row without `a` at second 3.
    let (first, condition) = ([1, 0, 0, 0], [1, 1, 5, b'a', b' ', b'>', b' ', b'5']);
    let latest = [1, 2, 1, 1, b't', 1, 2, 2, 1, 0xa0, 0x1f, 1, 0xa0, 0x1f, 7, 0];
    let (pause_seed_and_details, reached) = ([0, 0, 0], [0x80, 0xd0, 0xac, 0xf3, 0x0e]);
    let newest_rows = [1, 1, b't', 0xf0, 0x2e];
    let mut d = driver("a > 5", 0);
    d.saved =
        [&first[..], &condition, &latest, &pause_seed_and_details, &reached, &reached, &newest_rows].concat();
    assert_eq!(Checkpoint::decode(&d.saved).unwrap().extension.unwrap().latest.reached.newest_ns, 2 * SECOND);
    d.open(4);
    assert!(!d.evaluator.needs_seed());
    assert_eq!([d.write(4, &[a(1, 9)]), d.live(a(5, 9))], ["", "+5"]);
    assert_eq!(d.evaluator.ignored_rows(), 8);
}
