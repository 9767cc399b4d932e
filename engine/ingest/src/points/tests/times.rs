//! The units of line protocol timestamps.

use super::*;

/// 2026-05-04.
const NOW_MS: i64 = 1_777_852_800_000;

/// The time in milliseconds that a timestamp gets, or the error.
fn stored(protocol: Protocol, keep_years: u64, timestamp: &str) -> Result<i64> {
    let mut database = Database { now_ms: NOW_MS, ..Database::new() };
    database.options.keep_minutes = [keep_years * 365 * 1_440; 3];
    let mut written = database.write_as(protocol, format!("m v=1 {timestamp}").as_bytes())?;
    written
        .errors
        .pop()
        .map_or_else(|| Ok(written.rows()[0].split([':', '|']).nth(2).unwrap().parse().unwrap()), Err)
}

#[test]
fn without_a_precision_a_recent_time_in_a_coarser_unit_is_rejected() {
    for protocol in [Protocol::Influx, Protocol::Line].map(|dialect| dialect(LinePrecision::Missing)) {
        for (timestamp, unit) in
            [("1777852800", "s"), ("1465839830", "s"), ("1777852800000", "ms"), ("1777852800000000", "us")]
        {
            let error = stored(protocol, 100, timestamp).unwrap_err();
            assert_eq!(error.code(), Code::TimestampOutOfRange);
            assert!(error.help().contains(&format!("precision={unit},")), "{error}");
        }
        for (timestamp, ms) in
            [("1777852800000000000", NOW_MS), ("1000000000", 1_000), ("2000000000", 2_000), ("-1", -1)]
        {
            assert_eq!(stored(protocol, 100, timestamp).unwrap(), ms);
        }
    }
    let given = Protocol::Influx(LinePrecision::Given(TimeUnit::Nanosecond));
    assert_eq!(stored(given, 100, "1777852800").unwrap(), 1_777);
}

#[test]
fn auto_takes_the_unit_from_each_timestamp() {
    let auto = Protocol::Influx(LinePrecision::Auto);
    for zeros in ["", "000", "000000", "000000000"] {
        assert_eq!(stored(auto, 100, &format!("1777852800{zeros}")).unwrap(), NOW_MS);
    }
    for (timestamp, ms) in [("4999999999", 4_999_999_999_000), ("5000000000", 5_000_000_000), ("-5", -5_000)]
    {
        assert_eq!(stored(auto, 100, timestamp).unwrap(), ms);
    }
}

#[test]
fn zero_is_1970_only_for_influxdb_and_within_keep() {
    let influx = Protocol::Influx(LinePrecision::Missing);
    let times = [(influx, 100, "0"), (influx, 100, ""), (influx, 10, "0"), (LINE, 100, "0")];
    assert_eq!(
        times.map(|(protocol, years, time)| stored(protocol, years, time).unwrap()),
        [0, NOW_MS, NOW_MS, NOW_MS]
    );
}

/// Writes times in microseconds to a database of milliseconds.
fn write_micros(text: &str) -> Written {
    let micros = Protocol::Line(LinePrecision::Given(TimeUnit::Microsecond));
    write_as(micros, text.as_bytes(), usize::MAX).unwrap()
}

#[test]
fn each_different_value_that_a_point_in_the_same_tick_replaces_is_reported() {
    let written = write_micros(
        "m v=1.5,s=\"a\" 1000\nm v=2,n=-7i8 1250\nm v=3,s=\"a\" 1500\nm v=3,n=1i8 1750\nm v=4 2000",
    );
    assert_eq!(written.rows(), ["m|_ts:2|v:4.0", "m|_ts:1|v:3.0|s:a|n:1"]);
    assert_eq!(written.replaced, ["v=1.5", "v=2", "n=-7"]);
    assert_eq!((written.points, written.errors.len()), (5, 0));
    assert_eq!(write_micros("m s=\"a\",v=0 1001\nm s=\"b\",v=\"nan\" 1002").replaced, ["s=a", "v=0"]);
}

#[test]
fn an_overwrite_at_the_same_time_and_another_series_are_not_reported() {
    for text in ["m v=1 1250\nm v=2 1250", "m,t=a v=1 1250\nm,t=b v=2 1500", "m v=1 1250\nm w=2 1500"] {
        assert_eq!(write_micros(text).replaced, [""; 0], "{text}");
    }
    assert_eq!(write_micros("m v=1 1250\nm v=2 1250\nm v=3 1500").replaced, ["v=2"]);
}

#[test]
fn replaced_values_beyond_a_limit_are_only_counted() {
    let lines = Vec::from_iter((1_000..3_000).map(|time| format!("m v={time} {time}")));
    let replaced = write_micros(&lines.join("\n")).replaced;
    assert_eq!((replaced.len(), &*replaced[1_000]), (1_001, "998 more"));
}
