//! Times in RFC 3339, without trailing zeros in the fraction.

use chrono::{DateTime, Datelike as _};
use model::{Error, Result, Zone};

const NS_PER_S: i64 = 1_000_000_000;
const S_PER_DAY: i64 = 86_400;

/// Writes the times of one zone. It remembers the last date, because the next row usually has the same.
#[derive(Default)]
pub(super) struct TimeWriter {
    zone: Zone,
    day: Option<i64>,
    date: Vec<u8>,
}

impl TimeWriter {
    pub fn set_zone(&mut self, zone: Zone) {
        self.zone = zone;
    }

    pub fn write(&mut self, time_ns: i64, out: &mut Vec<u8>) -> Result<()> {
        let unix_s = time_ns.div_euclid(NS_PER_S);
        let offset_s = i64::from(self.zone.offset_at(unix_s));
        let local_s = unix_s + offset_s;
        out.extend_from_slice(self.date(local_s.div_euclid(S_PER_DAY))?);
        let second = local_s.rem_euclid(S_PER_DAY);
        write_field::<2>(b'T', second / 3_600, out);
        write_field::<2>(b':', second / 60 % 60, out);
        write_field::<2>(b':', second % 60, out);
        let fraction_ns = time_ns.rem_euclid(NS_PER_S);
        if fraction_ns > 0 {
            write_field::<9>(b'.', fraction_ns, out);
            while out.pop_if(|digit| *digit == b'0').is_some() {}
        }
        if offset_s == 0 {
            out.push(b'Z');
        } else {
            write_field::<2>(if offset_s < 0 { b'-' } else { b'+' }, offset_s.abs() / 3_600, out);
            write_field::<2>(b':', offset_s.abs() / 60 % 60, out);
        }
        Ok(())
    }

    fn date(&mut self, day: i64) -> Result<&[u8]> {
        if self.day != Some(day) {
            let date = DateTime::from_timestamp(day * S_PER_DAY, 0)
                .ok_or_else(|| Error::internal("a time in nanoseconds has no date"))?;
            self.date.clear();
            self.date.extend(digits::<4>(date.year().into()));
            write_field::<2>(b'-', date.month().into(), &mut self.date);
            write_field::<2>(b'-', date.day().into(), &mut self.date);
            self.day = Some(day);
        }
        Ok(&self.date)
    }
}

fn write_field<const WIDTH: usize>(separator: u8, value: i64, out: &mut Vec<u8>) {
    out.push(separator);
    out.extend_from_slice(&digits::<WIDTH>(value));
}

fn digits<const WIDTH: usize>(value: i64) -> [u8; WIDTH] {
    let (mut digits, mut rest) = ([b'0'; WIDTH], value.unsigned_abs());
    for digit in digits.iter_mut().rev() {
        *digit += (rest % 10) as u8;
        rest /= 10;
    }
    digits
}
