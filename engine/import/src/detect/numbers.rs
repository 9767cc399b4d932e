//! The numbers of one column: their decimal mark and the type that keeps their digits.

use std::borrow::Cow;
use std::net::Ipv4Addr;

use hashbrown::{HashMap, HashSet};
use model::DataType;

use super::short_numbers::ShortNumbers;
use super::typed_numbers::TypedNumbers;
use crate::message::{Ambiguity, Example};
use crate::parse::digits::Digits;
use crate::parse::number::DecimalMark::{self, Comma, Point};
use crate::parse::number::{Plain, has_leading_zeros, normalize};
use crate::read::block::RawCell;
use crate::read::record::{Cell, Kind};

/// A DOUBLE holds every whole number of this many digits.
pub(super) const DOUBLE_DIGITS: usize = 15;

#[derive(Debug, Default)]
pub struct NumberStats {
    /// Cells that read the same with both marks.
    pub unmarked: u64,
    point_only: u64,
    comma_only: u64,
    /// Cells with two readings, and the first like `1.200` and like `1,200`.
    ambiguous: u64,
    ambiguous_point: Option<Example>,
    ambiguous_comma: Option<Example>,
    /// The first whole number like `101,102,104`, which may also be a list.
    pub grouped: Option<Example>,
    point_has_fractions: bool,
    comma_has_fractions: bool,
    has_leading_zeros: bool,
    exceeds_i64: bool,
    exceeds_u64: bool,
    exceeds_f64: bool,
    /// For tags only: the first spelling of each value.
    spellings: Option<HashMap<String, String>>,
    /// The cells in plain notation that `spellings` has seen.
    spelled: HashSet<Box<[u8]>>,
    /// Whether a numeric type could make different tag cells equal, as it would `1.1` and `1.10`.
    pub merges_tags: bool,
}

impl NumberStats {
    pub fn new(is_tag: bool) -> Self {
        Self { spellings: is_tag.then(HashMap::new), ..Self::default() }
    }

    /// Adds the statistics of other lines of the same column.
    pub fn merge(&mut self, other: Self) {
        self.unmarked += other.unmarked;
        self.point_only += other.point_only;
        self.comma_only += other.comma_only;
        self.ambiguous += other.ambiguous;
        Example::keep_first(&mut self.ambiguous_point, other.ambiguous_point);
        Example::keep_first(&mut self.ambiguous_comma, other.ambiguous_comma);
        Example::keep_first(&mut self.grouped, other.grouped);
        self.point_has_fractions |= other.point_has_fractions;
        self.comma_has_fractions |= other.comma_has_fractions;
        self.has_leading_zeros |= other.has_leading_zeros;
        self.exceeds_i64 |= other.exceeds_i64;
        self.exceeds_u64 |= other.exceeds_u64;
        self.exceeds_f64 |= other.exceeds_f64;
        self.merges_tags |= other.merges_tags;
        if let Some((spellings, others)) = self.spellings.as_mut().zip(other.spellings) {
            for (value, text) in others {
                self.merges_tags |= *spellings.entry(value).or_insert_with(|| text.clone()) != text;
            }
        }
    }

    /// Adds a number if it only changes counters and flags. Returns `false` for one that needs a closer look.
    #[inline(always)]
    pub fn add_digits(&mut self, cell: RawCell<'_>, digits: Digits) -> bool {
        let Digits { whole_digits, fraction_digits, mark, starts_with_zero, .. } = digits;
        let (has_point, has_comma) = (mark == b'.', mark == b',');
        let is_unmarked = (mark == 0) | (has_point & (cell.kind() == Kind::Number));
        let is_ambiguous = !is_unmarked & (whole_digits <= 3) & (fraction_digits == 3) & !starts_with_zero;
        let example = if has_comma { &self.ambiguous_comma } else { &self.ambiguous_point };
        let is_in_range = whole_digits <= DOUBLE_DIGITS || self.is_in_range(digits);
        if (is_ambiguous & example.is_none()) | !is_in_range
            || (self.spellings.is_some() && self.is_new_spelling(cell.bytes()))
        {
            return false;
        }
        let is_decided = !is_unmarked & !is_ambiguous;
        self.unmarked += u64::from(is_unmarked);
        self.ambiguous += u64::from(is_ambiguous);
        self.point_only += u64::from(is_decided & has_point);
        self.comma_only += u64::from(is_decided & has_comma);
        self.point_has_fractions |= has_point;
        self.comma_has_fractions |= has_comma | (has_point & is_unmarked);
        self.has_leading_zeros |= starts_with_zero & !digits.is_negative & (whole_digits > 1);
        self.exceeds_u64 |= digits.is_negative;
        true
    }

    /// Does what [`Self::add_digits`] does for each of `numbers`. Returns `false` if one of them needs a closer look.
    pub(super) fn add_short(&mut self, numbers: ShortNumbers) -> bool {
        let needs_example = numbers.ambiguous > 0 && self.ambiguous_point.is_none();
        if needs_example || (numbers.count > 0 && self.spellings.is_some()) {
            return false;
        }
        self.unmarked += numbers.count - numbers.with_point;
        self.ambiguous += numbers.ambiguous;
        self.point_only += numbers.with_point - numbers.ambiguous;
        self.point_has_fractions |= numbers.with_point > 0;
        self.has_leading_zeros |= numbers.has_leading_zeros;
        self.exceeds_u64 |= numbers.has_negative;
        true
    }

    /// The same for typed numbers. An integer has only one spelling, so it cannot merge tags.
    pub(super) fn add_typed(&mut self, numbers: TypedNumbers) -> bool {
        if numbers.has_fractions && self.spellings.is_some() {
            return false;
        }
        self.unmarked += numbers.count;
        self.point_has_fractions |= numbers.has_fractions;
        self.comma_has_fractions |= numbers.has_fractions;
        self.exceeds_u64 |= numbers.has_negative;
        true
    }

    /// Whether a long number leaves the flags of [`Self::add_range`] as they are.
    #[inline(always)]
    fn is_in_range(&self, digits: Digits) -> bool {
        digits.to_i64().is_some() && (self.exceeds_f64 || digits.mantissa <= 1 << 53)
    }

    fn is_new_spelling(&self, text: &[u8]) -> bool {
        self.spellings.is_some() && !self.merges_tags && !self.spelled.contains(text)
    }

    /// Adds a number in plain notation.
    pub fn add_plain(&mut self, cell: Cell<'_>, plain: Plain, line: u64) {
        let text = cell.trimmed();
        if self.is_new_spelling(cell.text.as_bytes()) {
            self.spelled.insert(cell.text.as_bytes().into());
            self.add_spelling(cell.text, text);
        }
        if plain.fraction_digits.is_none() || matches!(cell.kind, Kind::Number) {
            self.unmarked += 1;
            self.comma_has_fractions |= !plain.is_whole();
        } else if matches!(
            plain,
            Plain { whole_digits: 1..=3, fraction_digits: Some(3), has_exponent: false }
        ) && !matches!(text.as_bytes(), [b'0', ..] | [b'+' | b'-', b'0', ..])
        {
            self.ambiguous += 1;
            self.ambiguous_point.get_or_insert_with(|| Example::new(line, text));
        } else {
            self.point_only += 1;
        }
        self.point_has_fractions |= !plain.is_whole();
        self.add_range(text, plain);
    }

    /// Adds a cell that is not in plain notation. Returns that notation if it is a number.
    pub fn add_formatted<'a>(&mut self, text: &'a str, line: u64) -> Option<Cow<'a, str>> {
        // `192.168.100.200` would pass for a number with thousands separators.
        if text.starts_with(char::is_alphabetic) || text.parse::<Ipv4Addr>().is_ok() {
            return None;
        }
        let (point, comma) = (normalize(text, Point), normalize(text, Comma));
        match (&point, &comma) {
            (None, None) => return None,
            (Some(_), None) => self.point_only += 1,
            (None, Some(_)) => self.comma_only += 1,
            _ if point == comma => self.unmarked += 1,
            _ => {
                self.ambiguous += 1;
                let example =
                    if text.contains(',') { &mut self.ambiguous_comma } else { &mut self.ambiguous_point };
                example.get_or_insert_with(|| Example::new(line, text));
            }
        }
        if self.grouped.is_none()
            && text.matches([',', '.']).count() > 1
            && text.contains(',') != text.contains('.')
        {
            self.grouped = Some(Example::new(line, text));
        }
        let has_fraction =
            |plain: Option<&str>| plain.and_then(Plain::of).is_some_and(|plain| !plain.is_whole());
        self.point_has_fractions |= has_fraction(point.as_deref());
        self.comma_has_fractions |= has_fraction(comma.as_deref());
        point.iter().chain(&comma).for_each(|plain| self.add_spelling(text, plain));
        let plain = point.or(comma)?;
        self.add_range(&plain, Plain::of(&plain)?);
        Some(plain)
    }

    fn add_range(&mut self, text: &str, plain: Plain) {
        self.has_leading_zeros |= has_leading_zeros(text);
        self.exceeds_u64 |= matches!(text.as_bytes(), [b'-', ..]);
        if plain.whole_digits > DOUBLE_DIGITS && !plain.has_exponent {
            let whole = text.split('.').next().unwrap_or(text);
            self.exceeds_i64 |= whole.parse::<i64>().is_err();
            self.exceeds_u64 |= whole.parse::<u64>().is_err();
            let digits = whole.trim_start_matches(['+', '-', '0']);
            self.exceeds_f64 =
                self.exceeds_f64 || digits.parse::<f64>().is_ok_and(|value| value.to_string() != digits);
        }
    }

    fn add_spelling(&mut self, text: &str, plain: &str) {
        let Some(spellings) = &mut self.spellings else { return };
        if self.merges_tags || spellings.get(plain).is_some_and(|known| known == text) {
            return;
        }
        let value = match plain.parse::<i128>() {
            Ok(whole) => whole.to_string(),
            // Adding zero turns -0 into 0.
            Err(_) => (plain.parse::<f64>().unwrap_or_default() + 0.0).to_string(),
        };
        self.merges_tags = spellings.entry(value).or_insert_with(|| text.to_owned()) != text;
    }

    /// Cells that are numbers with `mark`, or with either mark.
    pub fn count(&self, mark: Option<DecimalMark>) -> u64 {
        let marked = match mark {
            Some(Point) => self.point_only,
            Some(Comma) => self.comma_only,
            None => self.point_only + self.comma_only,
        };
        self.unmarked + self.ambiguous + marked
    }

    /// Whether some cell is like `1.200` or like `1,200`.
    pub(super) fn has_ambiguous(&self, mark: DecimalMark) -> bool {
        if mark == Point { self.ambiguous_point.is_some() } else { self.ambiguous_comma.is_some() }
    }

    /// Whether some number may be negative.
    pub fn has_negative(&self) -> bool {
        self.exceeds_u64
    }

    /// The mark of most cells that have only one reading.
    pub fn evident_mark(&self) -> Option<DecimalMark> {
        (self.point_only + self.comma_only > 0).then_some(if self.comma_only > self.point_only {
            Comma
        } else {
            Point
        })
    }

    /// The column's decimal mark. `of_file` is the mark on which the file's numeric columns agree.
    pub fn mark(
        &self,
        of_file: Option<DecimalMark>,
        delimiter: Option<u8>,
        suggests_comma: bool,
    ) -> Result<DecimalMark, Ambiguity> {
        let (point, comma) = (self.ambiguous_point.as_ref(), self.ambiguous_comma.as_ref());
        let Some(example) = comma.or(point) else { return Ok(self.evident_mark().unwrap_or_default()) };
        let mark = match self.evident_mark().or(of_file) {
            _ if self.point_only > 0 && self.comma_only > 0 => None,
            // Between commas, a quoted `1,5` is too little evidence for multiplying every `1.200` by a thousand.
            Some(Comma) if point.is_some() && delimiter == Some(b',') && self.comma_only < self.ambiguous => {
                (self.comma_only == 0 && comma.is_none() && self.unmarked == 0).then_some(Point)
            }
            Some(mark) => Some(mark),
            // `1.200` is plain notation, except in the dialect of decimal-comma locales.
            None if comma.is_some() || suggests_comma => None,
            None => Some(Point),
        };
        mark.ok_or_else(|| ambiguity(example))
    }

    /// The numeric type that keeps every digit of the whole numbers, if there is one.
    pub fn data_type(&self, mark: DecimalMark, has_infinity: bool) -> Option<DataType> {
        let has_fractions = if mark == Point { self.point_has_fractions } else { self.comma_has_fractions };
        if has_fractions || has_infinity {
            (!self.exceeds_f64).then_some(DataType::Double)
        } else if self.has_leading_zeros {
            None
        } else if self.exceeds_i64 {
            (!self.exceeds_u64).then_some(DataType::UBigInt)
        } else {
            Some(DataType::BigInt)
        }
    }
}

fn ambiguity(example: &Example) -> Ambiguity {
    let value =
        |mark| normalize(&example.text, mark).and_then(|plain| plain.parse::<f64>().ok()).unwrap_or_default();
    let hint = format!(
        "--decimal . reads it as {} (commas separate thousands), --decimal , as {}",
        value(Point),
        value(Comma)
    );
    Ambiguity { example: example.clone(), what: "is ambiguous".into(), hint }
}
