//! Times written as a number of units since 1970.

use model::Precision;

use super::number::{Plain, scaled};

/// The unit of a Unix time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EpochUnit {
    Seconds,
    Ms,
    Us,
    Ns,
}

impl EpochUnit {
    pub const ALL: [Self; 4] = [Self::Seconds, Self::Ms, Self::Us, Self::Ns];

    /// The unit that puts a number in plain notation between September 2001 and November 2286.
    pub fn of(plain: &str) -> Option<Self> {
        let shape = Plain::of(plain).filter(|_| !plain.starts_with(['-', '0']))?;
        let digits = match shape.has_exponent {
            // A spreadsheet's `1.76734E+12` no longer has its seconds.
            true if shape.fraction_digits? < 9 => return None,
            true => scaled(plain, 9)?.checked_ilog10()?.checked_sub(8)? as usize,
            false => shape.whole_digits,
        };
        Self::of_digits(digits)
    }

    /// The same for a number with this many digits before the point.
    pub const fn of_digits(digits: usize) -> Option<Self> {
        match digits {
            10 => Some(Self::Seconds),
            13 => Some(Self::Ms),
            16 => Some(Self::Us),
            19 => Some(Self::Ns),
            _ => None,
        }
    }

    pub const fn of_ticks(precision: Precision) -> Self {
        match precision {
            Precision::Ms => Self::Ms,
            Precision::Us => Self::Us,
            Precision::Ns => Self::Ns,
        }
    }

    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Seconds => "seconds",
            Self::Ms => "milliseconds",
            Self::Us => "microseconds",
            Self::Ns => "nanoseconds",
        }
    }

    /// Decimal places of a second that one unit has.
    pub const fn digits(self) -> u8 {
        self as u8 * 3
    }

    /// A number in plain notation as nanoseconds, if that is exact.
    pub fn to_ns(self, plain: &str) -> Option<i128> {
        scaled(plain, 9 - i32::from(self.digits()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn digit_count_decides_the_unit() {
        for text in ["1700000000", "1700000000000.0", "1700000000000000", "1.700000000000e+09"] {
            assert_eq!(EpochUnit::of(text).unwrap().to_ns(text), Some(1_700_000_000_000_000_000), "{text}");
        }
        for text in ["0", "17", "-1700000000", "99999999999", "0170000000", "1.76734E+12"] {
            assert_eq!(EpochUnit::of(text), None, "{text}");
        }
    }
}
