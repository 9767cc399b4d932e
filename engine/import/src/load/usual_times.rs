//! Reads ISO and Unix times as ticks, where that needs no decision and loses no digit.

use model::{Precision, Zone};

use crate::detect::times::TimeReading;
use crate::parse::digits::POWERS_OF_TEN;
use crate::parse::iso::IsoParser;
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
        let ns = match &field.times {
            TimeReading::Calendar(_) => {
                let time = self.iso.parse(cell.bytes())?;
                match self.resolver.resolve(WallTime { offset: time.offset.or(field.offset), ..time }) {
                    Instant::Unique(ns) => ns.try_into().ok()?,
                    Instant::Skipped(_) | Instant::Repeated { .. } => return None,
                }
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
        // Constant divisors compile to multiplications.
        match field.column.precision {
            Precision::Ms => (ns % 1_000_000 == 0).then_some(ns / 1_000_000),
            Precision::Us => (ns % 1_000 == 0).then_some(ns / 1_000),
            Precision::Ns => Some(ns),
        }
    }
}
