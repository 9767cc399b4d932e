//! Writes RFC 3339 timestamps without allocating.

use model::{Precision, Zone, format_timestamp};

use super::value::write_unescaped;
use crate::time::{self, civil_date, clock, fill};

const SECONDS_PER_DAY: i64 = 86_400;
/// The seconds of the years 0001 to 9999.
const FOUR_DIGIT_YEARS: std::ops::Range<i64> = -62_135_596_800..253_402_300_800;

/// Appends what [`format_timestamp`] returns, as a JSON string.
pub(super) fn write_rfc3339(ticks: i64, precision: Precision, zone: Zone, out: &mut Vec<u8>) {
    // Constant divisors are several times faster than a variable one.
    let (seconds, fraction) = match precision {
        Precision::Ms => (ticks.div_euclid(1_000), ticks.rem_euclid(1_000)),
        Precision::Us => (ticks.div_euclid(1_000_000), ticks.rem_euclid(1_000_000)),
        Precision::Ns => (ticks.div_euclid(1_000_000_000), ticks.rem_euclid(1_000_000_000)),
    };
    let offset = zone.offset_at(seconds) / 60 * 60;
    let seconds = seconds + i64::from(offset);
    if i64::from(offset).abs() >= SECONDS_PER_DAY || !FOUR_DIGIT_YEARS.contains(&seconds) {
        return write_unescaped(&format_timestamp(ticks, precision, zone), out);
    }
    let (year, month, day) = civil_date(seconds.div_euclid(SECONDS_PER_DAY));
    let mut text = *b"\"0000-00-00T00:00:00.";
    fill(&mut text[1..5], year);
    fill(&mut text[6..8], month);
    fill(&mut text[9..11], day);
    text[12..20].copy_from_slice(&clock(seconds.rem_euclid(SECONDS_PER_DAY)));
    out.extend_from_slice(&text);
    let digits = &mut [0; 9][..precision.digits()];
    fill(digits, fraction);
    out.extend_from_slice(digits);
    if offset == 0 {
        return out.extend_from_slice(b"Z\"");
    }
    let [sign, h0, h1, colon, m0, m1, ..] = time::offset(offset);
    out.extend_from_slice(&[sign, h0, h1, colon, m0, m1, b'"']);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timestamps_equal_those_of_the_general_formatter() {
        let (first, next) = (FOUR_DIGIT_YEARS.start * 1_000, FOUR_DIGIT_YEARS.end * 1_000);
        let edges = [i64::MIN, first - 1, first, -1, 0, next - 1, next, i64::MAX];
        let all_years = (first..next).step_by(30_000_000_007);
        // Every day from 1999 to 2004.
        let days = (10_592..12_784).map(|day| day * 86_400_001);
        let zones =
            ["UTC", "Europe/London", "America/St_Johns", "+05:45"].map(|zone| Zone::parse(zone).unwrap());
        let some = all_years.chain(days).zip(zones.into_iter().cycle());
        for (ticks, zone) in edges.into_iter().flat_map(|ticks| zones.map(|zone| (ticks, zone))).chain(some) {
            for precision in [Precision::Ms, Precision::Us, Precision::Ns] {
                let mut out = Vec::new();
                write_rfc3339(ticks, precision, zone, &mut out);
                let expected = format!("\"{}\"", format_timestamp(ticks, precision, zone));
                assert_eq!(String::from_utf8(out).unwrap(), expected);
            }
        }
    }
}
