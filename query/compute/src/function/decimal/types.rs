//! The precision and scale of operands, and the DECIMAL type that several values share.

use model::{DECIMAL_DIGITS_MAX, DataType, DecimalText};

use crate::expr::{Ty, Typed};

/// The digits of an exact number before and after the point.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Digits {
    pub(crate) whole: u8,
    pub(crate) scale: u8,
}

impl Digits {
    /// `None` for types other than DECIMAL, integers, BOOL and that of the literal NULL.
    pub(crate) fn of(ty: Ty) -> Option<Self> {
        let whole = match ty.data {
            Some(DataType::Decimal { precision, scale }) => {
                return Some(Self { whole: precision.saturating_sub(scale), scale });
            }
            None | Some(DataType::Bool) => 1,
            Some(DataType::TinyInt | DataType::UTinyInt) => 3,
            Some(DataType::SmallInt | DataType::USmallInt) => 5,
            Some(DataType::Int | DataType::UInt) => 10,
            Some(DataType::BigInt) => 19,
            Some(DataType::UBigInt) => 20,
            Some(_) => return None,
        };
        Some(Self { whole, scale: 0 })
    }

    /// `None` for types other than DECIMAL.
    pub(crate) fn of_decimal(ty: Ty) -> Option<Self> {
        Self::of(ty).filter(|_| ty.is_decimal())
    }

    /// The digits that an integer or floating-point constant needs.
    fn of_constant(value: &Typed) -> Option<Self> {
        let text = value.number_text().filter(|_| !value.ty.is_decimal())?;
        let number = DecimalText::parse(&text)?.exact()?;
        let precision = number.unscaled.unsigned_abs().checked_ilog10().map_or(0, |log| log + 1);
        Some(Self { whole: u8::try_from(precision).ok()?.saturating_sub(number.scale), scale: number.scale })
    }

    /// Enough digits for the values of both.
    pub(super) fn union(self, other: Self) -> Self {
        Self { whole: self.whole.max(other.whole), scale: self.scale.max(other.scale) }
    }

    /// The DECIMAL type. Past 38 digits it keeps the scale, so that values overflow rather than lose digits.
    pub(crate) fn ty(self) -> Ty {
        let precision = (self.whole + self.scale).clamp(1, DECIMAL_DIGITS_MAX);
        Ty::plain(DataType::Decimal { precision, scale: self.scale })
    }
}

/// The common type of DECIMAL values, integers and numeric constants. `None` without a DECIMAL or with other values.
pub(crate) fn common<'v>(mut values: impl Iterator<Item = &'v Typed> + Clone) -> Option<Ty> {
    let first = values.clone().find_map(|value| Digits::of_decimal(value.ty))?;
    let digits = |value: &Typed| Digits::of_constant(value).or_else(|| Digits::of(value.ty));
    values.try_fold(first, |all, value| Some(all.union(digits(value)?))).map(Digits::ty)
}

/// The type of a UNION of a DECIMAL and another number.
pub fn united(left: Ty, right: Ty) -> Option<Ty> {
    if !left.is_decimal() && !right.is_decimal() {
        return None;
    }
    if left.is_float() || right.is_float() {
        return Some(Ty::plain(DataType::Double));
    }
    Some(Digits::of(left)?.union(Digits::of(right)?).ty())
}
