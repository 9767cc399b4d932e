//! Which time counts toward a duration: neither an outage of the server, nor the time outside an alert's hours.

use std::ops::Range;

use model::alert::Hours;
use model::cold::ColdSort as _;
use model::{Error, Result, Zone};

const NS_PER_S: i64 = 1_000_000_000;
const DAY_S: i64 = 86_400;
/// A duration that needs more parts of days than this, which is over ten years, never passes.
const STEPS_MAX: usize = 10_000;

#[derive(Clone, Debug, Default)]
pub(in crate::alerts) struct Uptime {
    /// In order, and disjoint.
    outages: Vec<Range<i64>>,
    hours: Option<DailyHours>,
}

/// The times of a reading.
#[derive(Clone, Copy, Debug)]
pub(in crate::alerts) struct Dated {
    pub time_ns: i64,
    pub received_ns: i64,
}

#[derive(Clone, Copy, Debug)]
struct DailyHours {
    start_s: i64,
    length_s: i64,
    zone: Zone,
}

impl Uptime {
    /// `outages` are in nanoseconds, and may overlap.
    pub fn new(outages: &[Range<i64>], hours: Option<&Hours>) -> Result<Self> {
        Ok(Self { outages: Vec::new(), hours: hours.map(DailyHours::new).transpose()? }.with_outages(outages))
    }

    /// The same hours with other outages.
    pub fn with_outages(&self, outages: &[Range<i64>]) -> Self {
        let mut outages = Vec::from_iter(outages.iter().filter(|outage| !outage.is_empty()).cloned());
        outages.cold_sort_by_key(|outage| outage.start);
        outages.dedup_by(|next, merged| {
            let overlaps = next.start <= merged.end;
            if overlaps {
                merged.end = merged.end.max(next.end);
            }
            overlaps
        });
        Self { outages, hours: self.hours }
    }

    /// The first time that counts, and before which `duration_ns` have counted since `since_ns`.
    pub fn deadline_ns(&self, since_ns: i64, duration_ns: i64) -> i64 {
        let (mut at_ns, mut left_ns) = (since_ns, duration_ns);
        for _ in 0..STEPS_MAX + 2 * self.outages.len() {
            let (counts, end_ns) = self.stretch(at_ns);
            if counts {
                let length_ns = end_ns.saturating_sub(at_ns);
                if left_ns < length_ns {
                    return at_ns.saturating_add(left_ns);
                }
                left_ns -= length_ns;
            }
            if end_ns == i64::MAX {
                break;
            }
            at_ns = end_ns;
        }
        i64::MAX
    }

    /// Also true without hours.
    pub fn is_in_hours(&self, at_ns: i64) -> bool {
        self.hours.is_none_or(|hours| hours.stretch(at_ns).0)
    }

    /// How much of the time between two consecutive readings was an outage that the table has not reported on.
    ///
    /// A recorded outage begins before a crash, and ends after the first writes. So a reading may arrive at either end of it,
    /// and the time between two readings counts only if it is a small part of the outage.
    pub fn unobserved_ns(&self, previous: Dated, next: Dated) -> i64 {
        let first = self.outages.partition_point(|outage| outage.end <= previous.time_ns);
        let mut sum_ns = 0_i64;
        for outage in self.outages.iter().skip(first).take_while(|outage| outage.start < next.time_ns) {
            let is_buffered = |it: Dated| outage.contains(&it.time_ns) && it.received_ns >= outage.end;
            let between_ns = outage.end.min(next.time_ns).saturating_sub(outage.start.max(previous.time_ns));
            let is_most = between_ns > outage.end.saturating_sub(outage.start) / 2;
            if is_most && !is_buffered(previous) && !is_buffered(next) {
                sum_ns = sum_ns.saturating_add(between_ns);
            }
        }
        sum_ns
    }

    /// Whether `at_ns` counts, and a later time until which that stays so.
    fn stretch(&self, at_ns: i64) -> (bool, i64) {
        let outage = self.outages.get(self.outages.partition_point(|outage| outage.end <= at_ns));
        if let Some(outage) = outage.filter(|outage| outage.start <= at_ns) {
            return (false, outage.end);
        }
        let (counts, end_ns) = self.hours.map_or((true, i64::MAX), |hours| hours.stretch(at_ns));
        (counts, outage.map_or(end_ns, |outage| outage.start.min(end_ns)))
    }
}

impl DailyHours {
    fn new(hours: &Hours) -> Result<Self> {
        let unknown =
            || Error::text(model::Code::InvalidZone, format!("unknown time zone: zone={}", hours.zone));
        let [start_s, end_s] = [hours.start_minute, hours.end_minute].map(|minute| i64::from(minute) * 60);
        let length_s = if end_s > start_s { end_s - start_s } else { end_s + DAY_S - start_s };
        Ok(Self { start_s, length_s, zone: Zone::parse(&hours.zone).ok_or_else(unknown)? })
    }

    /// See [`Uptime::stretch`]. It also ends where the zone's clocks change.
    fn stretch(self, at_ns: i64) -> (bool, i64) {
        let at_s = at_ns.div_euclid(NS_PER_S);
        let offset = self.zone.offset_at(at_s);
        let into_s = (at_s + i64::from(offset) - self.start_s).rem_euclid(DAY_S);
        let counts = into_s < self.length_s;
        let mut end_s = at_s - into_s + if counts { self.length_s } else { DAY_S };
        let mut same_s = if self.zone.offset_at(end_s) == offset { end_s } else { at_s };
        while end_s - same_s > 1 {
            let middle_s = same_s + (end_s - same_s) / 2;
            if self.zone.offset_at(middle_s) == offset {
                same_s = middle_s;
            } else {
                end_s = middle_s;
            }
        }
        (counts, end_s.saturating_mul(NS_PER_S))
    }
}

#[cfg(test)]
mod tests {
    use model::{Precision, parse_timestamp};

    use super::*;

    const HOUR: i64 = 3_600 * NS_PER_S;

    fn at(time: &str) -> i64 {
        parse_timestamp(&format!("2026-{time}:00:00"), Precision::Ns, Zone::UTC).unwrap()
    }

    fn in_madrid(start: u16, end: u16, outages: &[Range<i64>]) -> Uptime {
        let hours = Hours { start_minute: start * 60, end_minute: end * 60, zone: "Europe/Madrid".into() };
        Uptime::new(outages, Some(&hours)).unwrap()
    }

    #[test]
    fn only_uptime_within_the_hours_counts() {
        let day = in_madrid(8, 18, &[]);
        assert_eq!(day.deadline_ns(at("01-10 16"), 2 * HOUR), at("01-11 08"));
        assert_eq!(day.deadline_ns(at("01-10 16"), HOUR), at("01-11 07"), "18:00 is outside");
        assert_eq!(day.deadline_ns(at("01-10 16"), i64::MAX), i64::MAX);
        let outages = [at("01-11 06")..at("01-11 09"), at("01-11 01")..at("01-11 08")];
        assert_eq!(in_madrid(8, 18, &outages).deadline_ns(at("01-10 16"), 2 * HOUR), at("01-11 10"));
        assert_eq!(in_madrid(0, 24, &[]).deadline_ns(at("01-10 16"), 48 * HOUR), at("01-12 16"));
    }

    #[test]
    fn hours_follow_daylight_saving() {
        assert_eq!(in_madrid(8, 18, &[]).deadline_ns(at("03-28 20"), HOUR), at("03-29 07"));
        let night = in_madrid(22, 6, &[]);
        assert_eq!(night.deadline_ns(at("03-28 12"), 7 * HOUR), at("03-29 20"), "that night has 7 hours");
        assert_eq!(night.deadline_ns(at("10-24 12"), 8 * HOUR), at("10-25 04"), "and this one 9");
    }
}
