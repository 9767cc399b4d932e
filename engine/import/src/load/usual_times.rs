//! Reads ISO and Unix times as ticks, where that needs no decision and loses no digit.

use model::{Precision, Zone};
use text::time::IsoParser;

use crate::detect::times::TimeReading;
use crate::parse::digits::POWERS_OF_TEN;
use crate::parse::local_time::{Instant, Resolver, WallTime};
use crate::parse::time_format::TimeFormat;
use crate::plan::field::Field;
use crate::read::block::RawCell;

pub struct UsualTimes<'a> {
    field: &'a Field,
    iso: IsoParser,
    resolver: Resolver,
}

impl<'a> UsualTimes<'a> {
    pub fn new(field: &'a Field, zone: Zone) -> Self {
        Self { field, iso: IsoParser::default(), resolver: Resolver::new(zone) }
    }

    /// `None` leaves the cell to the general rules.
    #[inline]
    pub fn ticks(&mut self, cell: RawCell<'_>) -> Option<i64> {
        let field = self.field;
        let ns: i64 = match &field.times {
            TimeReading::Calendar(_) => {
                return self.iso.parse(cell.bytes()).and_then(|time| self.of_date(time.into()));
            }
            // An export has its own unit for numbers.
            _ if field.exported.is_some() => return None,
            TimeReading::Ticks => return cell.digits()?.to_i64(),
            TimeReading::Epoch(unit) => cell.digits()?.to_epoch().filter(|(own, _)| own == unit)?.1,
            TimeReading::Format(TimeFormat::Unix(unit)) => {
                let digits = cell.digits().filter(|digits| !digits.is_negative && digits.fits_mark(b'.'))?;
                let power = usize::from(9 - unit.digits()).checked_sub(digits.fraction_digits)?;
                digits.mantissa.checked_mul(*POWERS_OF_TEN.get(power)?)?.try_into().ok()?
            }
            TimeReading::Format(_) | TimeReading::Compact => return None,
        };
        self.of_ns(ns)
    }

    /// The same for a time that is written as a date.
    #[inline]
    pub fn of_date(&mut self, time: WallTime) -> Option<i64> {
        match self.resolver.resolve(WallTime { offset: time.offset.or(self.field.offset), ..time }) {
            Instant::Unique(ns) => self.of_ns(ns.try_into().ok()?),
            Instant::Skipped(_) | Instant::Repeated { .. } => None,
        }
    }

    #[inline]
    fn of_ns(&self, ns: i64) -> Option<i64> {
        // Constant divisors compile to multiplications.
        match self.field.column.precision {
            Precision::Ms => (ns % 1_000_000 == 0).then_some(ns / 1_000_000),
            Precision::Us => (ns % 1_000 == 0).then_some(ns / 1_000),
            Precision::Ns => Some(ns),
        }
    }
}
