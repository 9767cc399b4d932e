//! Times in RFC 3339, without trailing zeros in the fraction.

use model::Zone;
use text::time::{DateWriter, clock, fraction, offset};

const NS_PER_S: i64 = 1_000_000_000;
const S_PER_DAY: i64 = 86_400;

/// Writes the times of one zone.
#[derive(Default)]
pub(super) struct TimeWriter {
    zone: Zone,
    dates: DateWriter,
}

impl TimeWriter {
    pub fn set_zone(&mut self, zone: Zone) {
        self.zone = zone;
    }

    pub fn write(&mut self, time_ns: i64, out: &mut Vec<u8>) {
        let unix_s = time_ns.div_euclid(NS_PER_S);
        let offset_s = self.zone.offset_at(unix_s);
        let local_s = unix_s + i64::from(offset_s);
        out.extend_from_slice(self.dates.date(local_s.div_euclid(S_PER_DAY)));
        out.push(b'T');
        out.extend_from_slice(&clock(local_s.rem_euclid(S_PER_DAY)));
        let fraction_ns = time_ns.rem_euclid(NS_PER_S);
        if fraction_ns > 0 {
            out.extend_from_slice(&fraction::<10>(fraction_ns));
            while out.pop_if(|digit| *digit == b'0').is_some() {}
        }
        if offset_s == 0 {
            out.push(b'Z');
        } else {
            out.extend_from_slice(&offset(offset_s)[..6]);
        }
    }
}
