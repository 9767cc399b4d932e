use super::*;

/// 2026-05-04T00:00:00Z
const MAY_4_US: i64 = 1_777_852_800_000_000;

fn read(unit: Option<&str>, format: Option<&str>, text: &str) -> Result<Option<i64>> {
    TimeRules::parse(unit, Some("Asia/Shanghai"), format, Zone::UTC).unwrap().ticks(
        &datum(text),
        Precision::Us,
        0,
    )
}

#[test]
fn units_zones_and_formats_give_the_same_instant() {
    for (unit, format, text, fraction_us) in [
        (None, None, "1777852800000", 0),
        (None, None, "\"1777852800000.5\"", 500),
        (Some("s"), None, "1777852800.37", 370_000),
        (Some("S"), None, "1.7778528e9", 0),
        (Some("us"), None, "1777852800000001", 1),
        (Some("ns"), None, "1777852800000001999", 1),
        (None, None, "\"2026-05-04T08:00:00\"", 0),
        (Some("s"), None, "\"2026-05-04T02:00:00+02:00\"", 0),
        (None, Some("%d.%m.%Y %H:%M:%S.%f"), "\"04.05.2026 08:00:00.25\"", 250_000),
        (None, Some("%Y%m%d%H%M%S"), "20260504080000", 0),
        (None, Some("%F %T%#z"), "\"2026-05-04 01:00:00+01\"", 0),
        (None, Some("%s"), "1777852800", 0),
        (Some("s"), Some("%d.%m.%Y"), "1777852800", 0),
    ] {
        assert_eq!(read(unit, format, text).unwrap(), Some(MAY_4_US + fraction_us), "{text}");
    }
    assert_eq!(read(None, None, "\"unknown\"").unwrap(), None);
}

#[test]
fn whole_numbers_are_read_like_those_with_a_fraction() {
    let numbers = [0, -1, -1_500, 99_999_999, 100_000_000, 9_999_999_999, 10_000_000_000, 1 << 44, i64::MAX];
    for unit in [None, Some("s"), Some("ms"), Some("us"), Some("ns")] {
        for number in numbers {
            let [whole, other] = ["", ".0"].map(|end| read(unit, None, &format!("{number}{end}")).ok());
            assert_eq!(whole, other, "{number} {unit:?}");
        }
    }
}

#[test]
fn doubtful_times_are_rejected() {
    assert!(read(None, None, "1777852800.37").unwrap_err().help().contains("'timeUnit' = 's'"));
    assert_eq!(read(Some("ms"), None, "1777852800").unwrap(), Some(1_777_852_800_000));
    for (format, text) in [
        (None, "true"),
        (None, "1e30"),
        (None, "\"2026-02-30 00:00:00\""),
        (Some("%Y-%d-%m"), "\"2026-01-13\""),
        (Some("%Y%m%d%H%M%S"), "20261304080000"),
    ] {
        read(None, format, text).unwrap_err();
    }
}

#[test]
fn invalid_options_are_refused() {
    TimeRules::parse(Some("h"), None, None, Zone::UTC).unwrap_err();
    TimeRules::parse(None, Some("Mars/Olympus"), None, Zone::UTC).unwrap_err();
    for format in ["yyyy-MM-dd", "%H:%M", "%d.%m. %T", "%Y-%m", "%F %I:%M", "%F %T %Z", "%F %Q"] {
        TimeRules::parse(None, None, Some(format), Zone::UTC).unwrap_err();
    }
}
