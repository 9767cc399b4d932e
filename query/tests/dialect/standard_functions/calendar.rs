//! Intervals, times of day and `time_bucket`.

use model::{Code, SqlDialect};
use query::parser::parse_query_in;

use super::{assert_answers, assert_refused, lines, store};
use crate::store::Layout;

#[test]
fn intervals_are_made_scaled_and_printed() {
    let store = store("Europe/Berlin", Layout::Local);
    assert_answers(
        &store,
        &[
            ("age(DATE '2001-04-10', DATE '1957-06-13')", "43 years 9 mons 27 days"),
            (
                "age('2024-03-01', '2024-01-31 12:00'), age('2024-01-31', '2024-03-01')",
                "1 mon 12:00:00,-1 mons -1 days",
            ),
            // One hour passes, and the clock moves by two.
            ("age(max(ts), min(ts)) FROM d1", "01:59:44.75"),
            ("age(current_date - 3), age(NULL, now())", "3 days,NULL"),
            (
                "make_interval(1, 2, 1, 1, 25, 1, 0.5), make_interval()",
                "1 year 2 mons 8 days 25:01:00.5,00:00:00",
            ),
            ("make_interval(mins => i, days => -1) FROM d2 ORDER BY ts", "-1 days +00:02:00;NULL"),
            (
                "make_interval(0, 1, 0, -1) * 1.5, INTERVAL '1 second' / 3",
                "1 mon 14 days -12:00:00,00:00:00.333333",
            ),
        ],
    );
    let misnamed = ["make_interval(day => 1)", "make_interval(1, years => 1)", "make_interval(days => 1, 2)"];
    assert_refused(&store, Code::ParameterValue, &misnamed);
    assert_refused(&store, Code::ValueOutOfRange, &["make_interval(hours => b) FROM m"]);
}

#[test]
fn dates_and_times_of_day_have_no_zone() {
    let store = store("Europe/Berlin", Layout::Remote);
    assert_answers(
        &store,
        &[
            (
                "date_part('ms', ts), date_part('m', ts), ts::time + '1 hour' FROM d1 WHERE i = 7",
                "15250.0,30.0,02:30:15.25",
            ),
            // The clock skips 02:30, so as an instant it would be 03:30.
            ("ts::date + TIME '02:30' < ts::timestamp FROM d1 WHERE i = 0", "true"),
            ("EXTRACT(epoch FROM ts::date) FROM d1 WHERE i = 7", "1711843200.0"),
            (
                "ts::time, EXTRACT(hour FROM ts::time), EXTRACT(epoch FROM ts::time) FROM d1 WHERE i = 7",
                "01:30:15.25,1.0,5415.25",
            ),
            (
                "ts::time - INTERVAL '4 hours', ts::time - TIME '04:00' FROM d1 WHERE i = 0",
                "23:30:00,-00:30:00",
            ),
        ],
    );
    assert_refused(&store, Code::ParameterValue, &["EXTRACT(day FROM ts::time) FROM m"]);
}

#[test]
fn the_days_of_time_bucket_follow_the_sessions_zone() {
    for layout in [Layout::Local, Layout::Remote] {
        let store = store("Europe/Berlin", layout);
        for (arguments, expected) in [
            ("'1 day', ts", "2024-03-31T22:00:00"),
            ("'1 day', ts - INTERVAL '1 day'", "2024-03-30T23:00:00"),
            ("'1 week', ts + INTERVAL '2 days'", "2024-03-31T22:00:00"),
            ("INTERVAL '1 day' * (i - 1), ts", "2024-03-31T22:00:00"),
            ("'1 day', ts, INTERVAL '6 hours'", "2024-04-01T04:00:00"),
            ("'1 week', ts, '2024-01-07'", "2024-03-30T23:00:00"),
            ("'24 hours', ts", "2024-04-01T00:00:00"),
            ("INTERVAL '12 hours' * i, ts", "2024-04-01T00:00:00"),
            ("'24 hours', ts, INTERVAL '6 hours'", "2024-04-01T06:00:00"),
            ("'1 day', ts, 'UTC'", "2024-04-01T00:00:00"),
        ] {
            let sql = format!("time_bucket({arguments}) FROM d2 WHERE i = 2 GROUP BY 1");
            assert_answers(&store, &[(&sql, expected)]);
        }
        for (width, expected) in [
            ("1 day", "2024-03-29T23:00:00,NULL;2024-03-30T23:00:00,2;2024-03-31T22:00:00,NULL"),
            ("24 hours", "2024-03-30T00:00:00,NULL;2024-03-31T00:00:00,2;2024-04-01T00:00:00,NULL"),
        ] {
            let sql = format!(
                "time_bucket_gapfill('{width}', ts), count(*) FROM d1 \
                 WHERE ts >= '2024-03-30 12:00' AND ts < '2024-04-01 12:00' GROUP BY 1 ORDER BY 1"
            );
            assert_answers(&store, &[(&sql, expected)]);
        }
    }
}

#[test]
fn a_stored_query_of_an_earlier_release_keeps_the_days_of_utc() {
    let store = store("Europe/Berlin", Layout::Local);
    let sql = "SELECT time_bucket_gapfill('1 day', ts), min(time_bucket('1 month', ts)) FROM d1 \
        WHERE ts >= '2024-03-30 12:00' AND ts < '2024-03-31 12:00' GROUP BY 1 ORDER BY 1";
    let query = parse_query_in(sql, SqlDialect::Standard).unwrap().with_stored_days(false);
    let found = Vec::from_iter(store.answer(query).unwrap().batches.iter().flat_map(lines));
    assert_eq!(found, ["2024-03-30T00:00:00,NULL", "2024-03-31T00:00:00,2024-02-29T23:00:00"]);
}

#[test]
fn time_bucket_takes_an_origin_an_offset_and_a_zone() {
    let store = store("UTC", Layout::Remote);
    let cases = [
        ("'1 day', ts", "2024-04-01T00:00:00"),
        ("'1 week', ts, '2024-01-07'", "2024-03-31T00:00:00"),
        ("'1 week', ts, origin => DATE '2024-01-07'", "2024-03-31T00:00:00"),
        ("'1 day', ts, INTERVAL '12 hours'", "2024-03-31T12:00:00"),
        (r#"'1 day', ts, "offset" => '-2 hours'"#, "2024-03-31T22:00:00"),
        ("'1 month', ts, '1 day'", "2024-03-02T00:00:00"),
        ("'1 day', ts, 'Europe/Berlin'", "2024-03-31T22:00:00"),
        ("'1 week', ts, 'Pacific/Pago_Pago'", "2024-03-25T11:00:00"),
        ("'1 year', ts, timezone => 'Europe/Berlin'", "2023-12-31T23:00:00"),
        ("'3 months', ts, 'Asia/Kolkata', '2000-02-01 00:00+05:30'", "2024-01-31T18:30:00"),
        // Local 13:00 of the day before, which has the same offset.
        (r#"'1 day', ts, 'Europe/Berlin', "offset" => '13 hours'"#, "2024-03-31T11:00:00"),
        // 02:30 is skipped, so this bucket starts with the clock change.
        ("'1 day', ts - INTERVAL '1 day', 'Europe/Berlin', NULL, '150 minutes'", "2024-03-31T01:00:00"),
        ("'1 hour', TIMESTAMPTZ '2024-10-27 00:30Z', 'Europe/Berlin'", "2024-10-27T00:00:00"),
        ("'1 hour', TIMESTAMPTZ '2024-10-27 01:30Z', 'Europe/Berlin'", "2024-10-27T01:00:00"),
        ("'1 day', TIMESTAMPTZ '2024-10-27 22:30Z', 'Europe/Berlin'", "2024-10-26T22:00:00"),
        ("'1 day', ts, NULL", "NULL"),
        ("10, -i", "-10"),
        ("10, i, 5", "-5"),
    ];
    for (arguments, expected) in cases {
        assert_answers(&store, &[(&format!("time_bucket({arguments}) FROM d2 WHERE i = 2"), expected)]);
    }
    let invalid = [
        "time_bucket('1 day', ts, 'Mars') FROM m",
        "time_bucket('1 month 1 day', ts, 'UTC') FROM m",
        "time_bucket(0, 1)",
    ];
    assert_refused(&store, Code::ParameterValue, &invalid);
}

#[test]
fn a_series_of_days_passes_clock_changes() {
    let store = store("Europe/Berlin", Layout::Remote);
    for (arguments, expected) in [
        ("'2024-03-30 02:30', '2024-04-02', '1 day'", "30 02:30 +01;31 03:30 +02;01 03:30 +02"),
        ("'2024-10-28 02:30', '2024-10-26', '-1 day'", "26 02:30 +02;27 02:30 +02;28 02:30 +01"),
        ("'2024-10-28', '2024-10-26', '1 month'", ""),
    ] {
        let series = format!("generate_series(TIMESTAMPTZ {arguments}) AS step LEFT JOIN m ON ts = step");
        assert_answers(
            &store,
            &[(&format!("to_char(step, 'DD HH24:MI OF') FROM {series} ORDER BY step"), expected)],
        );
    }
}
