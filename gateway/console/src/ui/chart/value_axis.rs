//! The vertical axis: round bounds, and values as text.

use super::{Size, Unit};

const DECIMAL_PREFIXES: [(f64, &str); 4] = [(1e12, "T"), (1e9, "G"), (1e6, "M"), (1e3, "k")];
const BINARY_UNITS: [(u8, &str); 5] = [(50, " PiB"), (40, " TiB"), (30, " GiB"), (20, " MiB"), (10, " KiB")];

/// An axis from `lowest * step`, in equal steps.
pub(super) struct ValueAxis {
    unit: Unit,
    step: f64,
    lowest: f64,
    intervals: u8,
    /// The largest absolute value that the axis must hold.
    magnitude: f64,
}

impl ValueAxis {
    /// An axis that holds `values`, which are finite.
    pub fn new(values: &[f64], unit: Unit, from_zero: bool, size: Size) -> Self {
        // Rounding the ends can add up to two intervals.
        let wanted = if size == Size::Large { 10.0 } else { 5.0 };
        let (low, high) = bounds(values, from_zero);
        let magnitude = low.abs().max(high.abs());
        let scale = if unit == Unit::Bytes { binary_unit(magnitude).0 } else { 1.0 };
        // Divided first, because the difference can overflow.
        let step = round_up((high / wanted - low / wanted) / scale) * scale;
        let step = if values.iter().all(|value| value.fract() == 0.0) { step.max(1.0) } else { step };
        let lowest = (low / step).floor();
        let intervals = (1..12).find(|&count| lowest + f64::from(count) >= high / step).unwrap_or(12);
        Self { unit, step, lowest, intervals, magnitude }
    }

    pub const fn intervals(&self) -> u8 {
        self.intervals
    }

    pub fn holds(&self, value: f64) -> bool {
        (-1e-9..=f64::from(self.intervals) + 1e-9).contains(&(value / self.step - self.lowest))
    }

    /// From 0 at the bottom to 1 at the top.
    pub fn position(&self, value: f64) -> f64 {
        ((value / self.step - self.lowest) / f64::from(self.intervals)).clamp(0.0, 1.0)
    }

    /// The label of each grid line, from the top.
    pub fn labels(&self) -> Vec<String> {
        (0..=self.intervals)
            .rev()
            .map(|index| self.label((self.lowest + f64::from(index)) * self.step))
            .collect()
    }

    fn label(&self, value: f64) -> String {
        let suffix = if self.unit == Unit::PerSecond { "/s" } else { "" };
        if value == 0.0 {
            return "0".to_owned();
        }
        if value.is_infinite() {
            return String::new();
        }
        if !(1e-4..1e15).contains(&self.magnitude) {
            let digits = decimals(self.step / 10_f64.powf(value.abs().log10().floor()));
            return format!("{value:.digits$e}{suffix}");
        }
        let fits = |&(scale, _): &(f64, &str)| self.magnitude >= scale && decimals(self.step / scale) <= 2;
        let (scale, prefix) = match self.unit {
            Unit::Bytes => binary_unit(self.magnitude),
            Unit::Plain | Unit::PerSecond => DECIMAL_PREFIXES.into_iter().find(fits).unwrap_or((1.0, "")),
        };
        let digits = decimals(self.step / scale);
        format!("{}{prefix}{suffix}", group(&format!("{:.digits$}", value / scale)))
    }

    /// A value for the tooltip. A plain number has all its digits.
    pub fn exact(&self, value: f64) -> String {
        let rounded = |value: f64| if value.abs() < 1e12 { (value * 100.0).round() / 100.0 } else { value };
        match self.unit {
            Unit::Plain => number(as_written(value)),
            Unit::PerSecond => format!("{}/s", number(rounded(value))),
            Unit::Bytes => {
                let (scale, unit) = binary_unit(value.abs());
                format!("{}{unit}", number(rounded(value / scale)))
            }
        }
    }
}

/// The lowest and highest value, moved apart if they are too close for labels to differ.
fn bounds(values: &[f64], from_zero: bool) -> (f64, f64) {
    let all = || values.iter().copied().chain(from_zero.then_some(0.0));
    let (low, high) = all().reduce(f64::min).zip(all().reduce(f64::max)).unwrap_or_default();
    let magnitude = low.abs().max(high.abs());
    if magnitude < 1e-290 {
        (0.0, 1.0)
    } else if high - low < magnitude * 1e-12 {
        ((low - magnitude / 10.0).max(f64::MIN), (high + magnitude / 10.0).min(f64::MAX))
    } else {
        (low, high)
    }
}

/// The next number that is 1, 2 or 5 times a power of ten.
fn round_up(step: f64) -> f64 {
    let power = 10_f64.powf(step.log10().floor());
    [1.0, 2.0, 5.0].into_iter().find(|factor| step / power <= factor + 1e-9).unwrap_or(10.0) * power
}

/// The digits after the point that multiples of a round `step` need.
fn decimals(step: f64) -> usize {
    std::iter::successors(Some(step), |step| Some(step * 10.0))
        .take(20)
        .take_while(|step| *step < 0.99)
        .count()
}

fn binary_unit(bytes: f64) -> (f64, &'static str) {
    let units = BINARY_UNITS.map(|(shift, unit)| ((1_u64 << shift) as f64, unit));
    units.into_iter().find(|(scale, _)| bytes >= *scale).unwrap_or((1.0, " B"))
}

/// Undoes the digits that widening adds to a FLOAT, which turns 10.3 into 10.300000190734863.
fn as_written(value: f64) -> f64 {
    let text = value.to_string();
    let is_widened = |float: &f32| f64::from(*float) == value && value.fract() != 0.0 && text.len() > 12;
    text.parse().ok().filter(is_widened).and_then(|float| float.to_string().parse().ok()).unwrap_or(value)
}

/// The shortest text that reads back as `value`.
pub(crate) fn number(value: f64) -> String {
    if value == 0.0 || (1e-6..1e16).contains(&value.abs()) {
        group(&value.to_string())
    } else {
        format!("{value:e}")
    }
}

/// A finite number with exactly `decimals` digits after the point. A half is rounded away from zero, as on a bill.
pub(crate) fn fixed(value: f64, decimals: u8) -> String {
    if value.abs() >= 1e16 {
        return number(value);
    }
    // Shifting the text keeps the half of 1.005, which a multiplication would lose.
    let shifted = |value: f64, by: i16| format!("{value}e{by}").parse().unwrap_or(value);
    // Adding zero removes the sign of -0.
    let rounded = shifted(shifted(as_written(value), decimals.into()).round(), -i16::from(decimals)) + 0.0;
    group(&format!("{rounded:.*}", usize::from(decimals)))
}

/// Puts commas between the thousands of a decimal number.
fn group(number: &str) -> String {
    let whole = number.find('.').unwrap_or(number.len());
    let mut text = String::new();
    for (index, character) in number.char_indices() {
        if index < whole && (whole - index).is_multiple_of(3) && text.ends_with(|c: char| c.is_ascii_digit())
        {
            text.push(',');
        }
        text.push(character);
    }
    text
}
