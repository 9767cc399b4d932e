//! Chooses which float columns of a file are [scaled](super::scaled), and converts their values to integers.

use std::collections::BTreeMap;

use arrow_array::Array;
use arrow_array::cast::AsArray;
use arrow_array::types::{Float32Type, Float64Type};
use arrow_buffer::{BooleanBuffer, NullBuffer};
use arrow_schema::DataType as Arrow;
use model::{ColumnId, DataType, Result, TableSchema};

use super::scaled::{ROUNDER, Rule, Scale, narrow};
use crate::threshold::Threshold;

/// Values of a column that the choice needs.
pub(crate) const SAMPLE_VALUES: usize = 2_048;
/// In a smaller file, the metadata of the exceptions leaf outweighs the gain. Lower in tests, so that small data sets
/// have scaled columns too.
pub(crate) const FILE_ROWS_MIN: Threshold<usize> = Threshold { normal: 128, in_tests: 4 };
/// Integers of an INT32 leaf, which is a DECIMAL of 9 digits, are below this.
const INT32_END: u64 = 1_000_000_000;
/// Integers of an INT64 leaf are below this.
const INT64_END: u64 = 1 << 51;
/// A column with so few distinct values needs only a small dictionary, which decodes faster.
const DISTINCT_FEW: usize = 16;

/// The scaled columns of a file.
pub(crate) type Scalings = BTreeMap<ColumnId, Scaling>;

/// Chooses for each float column of `schema`. `sample` gives values from all over the rows to be written, because
/// tables can differ in their digits.
pub(crate) fn choose_all(
    schema: &TableSchema,
    mut sample: impl FnMut(ColumnId, &Arrow) -> Result<Sample>,
) -> Result<Scalings> {
    let mut scalings = Scalings::new();
    for column in schema.columns.iter().filter(|c| matches!(c.data_type, DataType::Float | DataType::Double))
    {
        let is_double = column.data_type == DataType::Double;
        let data_type = if is_double { Arrow::Float64 } else { Arrow::Float32 };
        let scaling = sample(column.id, &data_type)?.choose(is_double);
        scalings.extend(scaling.map(|scaling| (column.id, scaling)));
    }
    Ok(scalings)
}

/// Some values of a float column.
#[derive(Debug, Default)]
pub(crate) struct Sample(Vec<f64>);

impl Sample {
    /// Adds about `count` evenly spaced values of `array`.
    pub(crate) fn add(&mut self, array: &dyn Array, count: usize) {
        // An odd step is less likely to meet the same few tables again and again.
        let step = ((array.len() - array.null_count()) / count.max(1)) | 1;
        let rows: Vec<usize> = match array.nulls() {
            Some(nulls) => nulls.valid_indices().step_by(step).collect(),
            None => (0..array.len()).step_by(step).collect(),
        };
        if let Some(doubles) = array.as_primitive_opt::<Float64Type>() {
            self.0.extend(rows.iter().map(|row| doubles.value(*row)));
        } else if let Some(floats) = array.as_primitive_opt::<Float32Type>() {
            self.0.extend(rows.iter().map(|row| f64::from(floats.value(*row))));
        }
    }

    /// The scaling that stores the values in the fewest bits; `None` if they are better stored as floats.
    pub(super) fn choose(&self, is_double: bool) -> Option<Scaling> {
        let values = self.0.as_slice();
        let mut distinct: Vec<u64> = values.iter().map(|value| value.to_bits()).collect();
        distinct.sort_unstable();
        distinct.dedup();
        if values.is_empty() || (distinct.len() <= DISTINCT_FEW && values.len() >= 16 * DISTINCT_FEW) {
            return None;
        }
        let is_varied = distinct.len() * 2 > values.len();
        let few: Vec<f64> = values.iter().copied().step_by(values.len().div_ceil(32)).collect();
        let mut best: Option<(usize, Scaling)> = None;
        for digits in 0.. {
            // In thirds of a bit, a digit costs each value 10 and an exception about 150.
            let digits_cost = 10 * usize::from(digits) * values.len();
            let scales = Rule::ALL.map(|rule| Scale::new(digits, rule));
            if scales.contains(&None) || best.is_some_and(|(cost, _)| cost <= digits_cost) {
                break;
            }
            for scale in scales.into_iter().flatten().filter(|scale| is_double || scale.rule != Rule::Narrow)
            {
                if Fit::of(scale, is_double, &few).exceptions * 4 > few.len() * 3 {
                    continue;
                }
                let fit = Fit::of(scale, is_double, values);
                // With many exceptions, scaling only beats storing all 64 bits of each value, not a dictionary.
                let percent_max = if is_varied && is_double && scale.rule != Rule::Narrow { 40 } else { 5 };
                let cost = digits_cost + 150 * fit.exceptions;
                if fit.exceptions * 100 <= values.len() * percent_max
                    && best.is_none_or(|(best, _)| cost < best)
                {
                    // Other rows may be larger than the sampled ones.
                    let is_wide = digits > 9 || fit.magnitude >= INT32_END / 4;
                    best = Some((cost, Scaling { scale, is_wide }));
                }
            }
        }
        best.map(|(_, scaling)| scaling)
    }
}

/// How well a scale suits some values.
struct Fit {
    exceptions: usize,
    /// The largest magnitude of an integer.
    magnitude: u64,
}

impl Fit {
    fn of(scale: Scale, is_double: bool, values: &[f64]) -> Self {
        // Longer integers have as many bits as the floats themselves, so every value would seem to be a decimal.
        let end = if is_double && scale.rule != Rule::Narrow { 1 << 48 } else { 1 << 23 };
        let (integers, fits) = if is_double {
            from_doubles(scale, values, end)
        } else {
            from_floats(scale, &values.iter().map(|value| narrow(*value)).collect::<Vec<_>>(), end)
        };
        let fitting =
            integers.iter().enumerate().filter(|(row, _)| fits.as_ref().is_none_or(|fits| fits.value(*row)));
        let magnitude = fitting.map(|(_, integer)| integer.unsigned_abs()).max().unwrap_or(0);
        Self { exceptions: fits.map_or(0, |fits| fits.len() - fits.count_set_bits()), magnitude }
    }
}

/// How a column of a file is scaled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Scaling {
    pub(super) scale: Scale,
    /// Whether the integer leaf is INT64 rather than INT32.
    pub(super) is_wide: bool,
}

/// Rows divided between the two leaves.
pub(super) struct Split {
    /// One for each row; arbitrary where the row has none.
    pub(super) integers: Vec<i64>,
    /// `None` if every row has an integer.
    pub(super) has_integer: Option<NullBuffer>,
    /// `None` if no row is an exception.
    pub(super) is_exception: Option<NullBuffer>,
}

impl Scaling {
    /// `None` if `array` is not of floats.
    pub(super) fn split(self, array: &dyn Array) -> Option<Split> {
        let end = if self.is_wide { INT64_END } else { INT32_END };
        let (integers, fits) = match array.as_primitive_opt::<Float64Type>() {
            Some(doubles) => from_doubles(self.scale, doubles.values(), end),
            None => from_floats(self.scale, array.as_primitive_opt::<Float32Type>()?.values(), end),
        };
        let Some(fits) = fits else {
            return Some(Split { integers, has_integer: array.nulls().cloned(), is_exception: None });
        };
        let valid =
            array.nulls().map_or_else(|| BooleanBuffer::new_set(array.len()), |nulls| nulls.inner().clone());
        let (mut has_integer, mut is_exception) = (&valid & &fits, &valid & &!&fits);
        // If most values are exceptions, telling them from the others costs more than the others save.
        if is_exception.count_set_bits() > has_integer.count_set_bits() {
            (has_integer, is_exception) = (BooleanBuffer::new_unset(array.len()), valid);
        }
        Some(Split {
            integers,
            has_integer: Some(has_integer.into()),
            is_exception: Some(is_exception.into()),
        })
    }
}

/// The nearest integers, and which of them give their value back exactly and are below `end`; `None` if all do.
fn from_doubles(scale: Scale, values: &[f64], end: u64) -> (Vec<i64>, Option<BooleanBuffer>) {
    let integers = round(scale, values.iter().copied());
    let mut decoded = Vec::with_capacity(values.len());
    scale.extend_f64(&integers, &mut decoded);
    let differences = values.iter().zip(&decoded).map(|(value, decoded)| value.to_bits() ^ decoded.to_bits());
    let fits = fitting(&integers, differences, end);
    (integers, fits)
}

fn from_floats(scale: Scale, values: &[f32], end: u64) -> (Vec<i64>, Option<BooleanBuffer>) {
    let integers = round(scale, values.iter().map(|value| f64::from(*value)));
    let mut decoded = Vec::with_capacity(values.len());
    scale.extend_f32(&integers, &mut decoded);
    let differences =
        values.iter().zip(&decoded).map(|(value, decoded)| u64::from(value.to_bits() ^ decoded.to_bits()));
    let fits = fitting(&integers, differences, end);
    (integers, fits)
}

/// Gives arbitrary integers for values that are too large or not finite.
fn round(scale: Scale, values: impl Iterator<Item = f64>) -> Vec<i64> {
    let power = scale.power();
    values
        .map(|value| (value * power + ROUNDER).to_bits().wrapping_sub(ROUNDER.to_bits()).cast_signed())
        .collect()
}

fn fitting(
    integers: &[i64],
    differences: impl Iterator<Item = u64> + Clone,
    end: u64,
) -> Option<BooleanBuffer> {
    let faults = integers.iter().zip(differences).map(|(integer, difference)| {
        // The sign bit of the subtraction tells a magnitude of `end` or more, without a branch.
        difference | (end - 1).wrapping_sub(integer.unsigned_abs()) >> 63
    });
    (faults.clone().fold(0, |all, fault| all | fault) != 0).then(|| faults.map(|fault| fault == 0).collect())
}
