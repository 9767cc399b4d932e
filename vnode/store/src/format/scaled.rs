//! Scaled columns: FLOAT and DOUBLE values with few decimal digits, stored as integers.
//!
//! A scaled column has two leaves. The integer leaf has the column's name and field id, and a DECIMAL type. The
//! exceptions leaf has the column's own type and follows all other leaves. A row has a value in at most one of them,
//! and is NULL if it has none.

use parquet::basic::Type;
use parquet::schema::types::SchemaDescriptor;

/// The field id of an exceptions leaf is the column id plus this step times the number of the [`Rule`].
const FIELD_STEP: i32 = 1 << 17;
/// Powers of ten up to the most digits that a column can have.
const POWERS: [f64; 16] =
    [1e0, 1e1, 1e2, 1e3, 1e4, 1e5, 1e6, 1e7, 1e8, 1e9, 1e10, 1e11, 1e12, 1e13, 1e14, 1e15];
/// 1.5 * 2^52. The sum of this and a number below 2^51 has that number, rounded, in its low bits. Unlike `as`, such
/// a conversion has vector instructions on every x86-64.
pub(super) const ROUNDER: f64 = 6_755_399_441_055_744.0;
/// The most digits for which a [`Reciprocal`] is exact.
const RECIPROCAL_DIGITS_MAX: u8 = 8;

/// How an integer becomes a float. Every rule preserves order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Rule {
    /// `integer / 10^digits`: what parsing decimal text gives.
    Divide = 1,
    /// `integer * (1 / 10^digits)`: what a program gives that computes `reading * 0.1`.
    Multiply = 2,
    /// Like `Divide`, then rounded to 32 bits: FLOAT values in a DOUBLE column.
    Narrow = 3,
}

impl Rule {
    pub(super) const ALL: [Self; 3] = [Self::Divide, Self::Multiply, Self::Narrow];

    /// The field id of the exceptions leaf of the column with the field id `column`.
    pub(super) fn exceptions_field(self, column: i32) -> i32 {
        column + FIELD_STEP * self as i32
    }
}

/// Whether a field id is that of an exceptions leaf, which is not a column of its own.
pub(crate) fn is_exceptions_field(id: i32) -> bool {
    Rule::ALL.iter().any(|rule| id / FIELD_STEP == *rule as i32)
}

/// The physical type of an integer leaf.
pub(crate) trait Integer: Copy {
    const HAS_32_BITS: bool;

    /// Exact for every stored integer, since those are below 2^51.
    fn to_f64(self) -> f64;
}

impl Integer for i32 {
    const HAS_32_BITS: bool = true;

    #[inline]
    fn to_f64(self) -> f64 {
        f64::from(self)
    }
}

impl Integer for i64 {
    const HAS_32_BITS: bool = false;

    #[inline]
    fn to_f64(self) -> f64 {
        f64::from_bits(ROUNDER.to_bits().wrapping_add_signed(self)) - ROUNDER
    }
}

/// The exact conversion of a column's integers to its values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Scale {
    pub(super) digits: u8,
    pub(super) rule: Rule,
}

impl Scale {
    /// `None` if there are too many digits.
    pub(crate) fn new(digits: u8, rule: Rule) -> Option<Self> {
        (usize::from(digits) < POWERS.len()).then_some(Self { digits, rule })
    }

    pub(super) fn power(self) -> f64 {
        POWERS.get(usize::from(self.digits)).copied().unwrap_or(1.0)
    }

    /// Appends what `finish` makes of each `integer / 10^digits`.
    #[inline]
    fn extend_quotients<I: Integer, T>(self, integers: &[I], values: &mut Vec<T>, finish: impl Fn(f64) -> T) {
        let (power, integers) = (self.power(), integers.iter().map(|integer| integer.to_f64()));
        if self.digits == 0 {
            values.extend(integers.map(finish));
        } else if I::HAS_32_BITS && self.digits <= RECIPROCAL_DIGITS_MAX {
            let Reciprocal { high, low } = Reciprocal::of(power);
            values.extend(integers.map(move |integer| finish(integer * high + integer * low)));
        } else {
            values.extend(integers.map(move |integer| finish(integer / power)));
        }
    }

    /// Appends the values of a DOUBLE column.
    pub(crate) fn extend_f64<I: Integer>(self, integers: &[I], values: &mut Vec<f64>) {
        let factor = 1.0 / self.power();
        match self.rule {
            Rule::Divide => self.extend_quotients(integers, values, |value| value),
            Rule::Multiply => values.extend(integers.iter().map(|integer| integer.to_f64() * factor)),
            Rule::Narrow => self.extend_quotients(integers, values, |value| f64::from(narrow(value))),
        }
    }

    /// Appends the values of a FLOAT column. `Multiply` computes in 32 bits here.
    pub(crate) fn extend_f32<I: Integer>(self, integers: &[I], values: &mut Vec<f32>) {
        let factor = narrow(1.0 / self.power());
        match self.rule {
            Rule::Divide | Rule::Narrow => self.extend_quotients(integers, values, narrow),
            Rule::Multiply => values.extend(integers.iter().map(|integer| narrow(integer.to_f64()) * factor)),
        }
    }
}

/// `1 / 10^digits` as a sum. Multiplying a 32-bit integer by both parts is faster than dividing it, and gives the same bits.
///
/// The product with `high` is exact, and that with `low` is off by about 2^-73 of the quotient at most. The quotient is at
/// least `2^-54 / 5^digits` of itself away from the middle between two floats, so their sum is rounded as it is.
struct Reciprocal {
    /// The first 22 bits.
    high: f64,
    low: f64,
}

impl Reciprocal {
    fn of(power: f64) -> Self {
        let high = f64::from_bits((1.0 / power).to_bits() & (u64::MAX << 31));
        Self { high, low: (1.0 - high * power) / power }
    }
}

#[expect(clippy::cast_possible_truncation, reason = "rounds to the nearest 32-bit float")]
#[inline]
pub(super) fn narrow(value: f64) -> f32 {
    value as f32
}

/// A scaled column of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ScaledColumn {
    pub(crate) scale: Scale,
    pub(crate) exceptions_leaf: usize,
    /// DOUBLE if true, otherwise FLOAT.
    pub(crate) is_double: bool,
}

impl ScaledColumn {
    /// The scaled columns of a file, at the positions of their integer leaves. `None` if an exceptions leaf has no
    /// matching integer leaf, which means that the file is damaged.
    pub(crate) fn by_leaf(schema: &SchemaDescriptor) -> Option<Vec<Option<Self>>> {
        let leaves = schema.columns();
        let ids: Vec<Option<i32>> = leaves
            .iter()
            .map(|leaf| leaf.self_type().get_basic_info())
            .map(|info| info.has_id().then(|| info.id()))
            .collect();
        let mut columns = vec![None; leaves.len()];
        let by_id: std::collections::HashMap<_, _> =
            ids.iter().enumerate().rev().map(|(leaf, id)| (*id, leaf)).collect();
        for (exceptions_leaf, (exceptions, id)) in leaves.iter().zip(&ids).enumerate() {
            let Some(id) = id.filter(|id| is_exceptions_field(*id)) else { continue };
            let rule = Rule::ALL.into_iter().find(|rule| id / FIELD_STEP == *rule as i32)?;
            let leaf = *by_id.get(&Some(id % FIELD_STEP))?;
            let integers = leaves.get(leaf)?;
            let is_double = match (integers.physical_type(), exceptions.physical_type()) {
                (Type::INT32 | Type::INT64, Type::DOUBLE) => true,
                (Type::INT32 | Type::INT64, Type::FLOAT) => false,
                _ => return None,
            };
            let scale = Scale::new(u8::try_from(integers.type_scale()).ok()?, rule)?;
            *columns.get_mut(leaf)? = Some(Self { scale, exceptions_leaf, is_double });
        }
        Some(columns)
    }

    /// The value of one integer, such as the minimum of a page. A FLOAT is widened exactly.
    pub(crate) fn value(self, integer: i64) -> f64 {
        let (integer, power) = (integer.to_f64(), self.scale.power());
        match (self.scale.rule, self.is_double) {
            (Rule::Divide, true) => integer / power,
            (Rule::Multiply, true) => integer * (1.0 / power),
            (Rule::Multiply, false) => f64::from(narrow(integer) * narrow(1.0 / power)),
            (Rule::Narrow, _) | (Rule::Divide, false) => f64::from(narrow(integer / power)),
        }
    }
}

#[cfg(test)]
mod tests {
    use rand::prelude::*;
    use rand_chacha::ChaCha8Rng;

    use super::*;

    #[test]
    fn short_integers_become_the_same_bits_as_by_division() {
        let mut rng = ChaCha8Rng::seed_from_u64(1);
        let mut integers: Vec<i32> = (-2_000..2_000).collect();
        integers.extend([i32::MIN, i32::MAX]);
        integers.extend((0..8_000_i32).map(|at| rng.random::<i32>() >> (at % 16)));
        for (digits, rule) in (0..16_u8).flat_map(|digits| Rule::ALL.map(|rule| (digits, rule))) {
            let (scale, mut doubles, mut floats) =
                (Scale::new(digits, rule).unwrap(), Vec::new(), Vec::new());
            scale.extend_f64(&integers, &mut doubles);
            scale.extend_f32(&integers, &mut floats);
            let widened: Vec<f64> = floats.into_iter().map(f64::from).collect();
            for (is_double, values) in [(true, doubles), (false, widened)] {
                let column = ScaledColumn { scale, exceptions_leaf: 0, is_double };
                let expected = integers.iter().map(|integer| column.value(i64::from(*integer)).to_bits());
                assert!(values.into_iter().map(f64::to_bits).eq(expected), "{column:?}");
            }
        }
    }
}
