//! The accumulator of `median` and `percentile_cont` over DOUBLE.
//!
//! It has the states and results of the functions' own, which copy all values several times. This one copies each
//! value once, into chunks that never move, and selects the result without joining them.

use std::sync::Arc;

use arrow::array::{Array as _, ArrayRef, BooleanArray, Float64Array, ListArray};
use arrow::buffer::OffsetBuffer;
use arrow_schema::{DataType, Field};
use datafusion::common::cast::{as_float64_array, as_list_array};
use datafusion::common::{Result as DfResult, ScalarValue, exec_datafusion_err, internal_err};
use datafusion::logical_expr::{EmitTo, GroupsAccumulator};
use datafusion::physical_expr::aggregate::AggregateFunctionExpr;
use datafusion::physical_expr::expressions::Literal;

use super::selection::mask_of;
use crate::error::Invariant as _;
use crate::float_order::{from_ordinal, ordinal};

const CHUNK_VALUES_MAX: usize = 8_192;
/// Larger groups are first narrowed with a sample of this many values.
const SAMPLE_VALUES: usize = 4_096;
/// Five standard deviations of a value's rank in the sample.
const SAMPLE_MARGIN: usize = 160;

#[derive(Clone, Copy, Debug)]
pub(super) enum Quantile {
    Median,
    Fraction(f64),
}

impl Quantile {
    pub(super) fn of(call: &AggregateFunctionExpr) -> Option<Self> {
        let quantile = match (call.fun().name(), call.expressions().as_slice()) {
            ("median", [_]) => Self::Median,
            ("percentile_cont", [_, fraction]) => {
                let &ScalarValue::Float64(Some(fraction @ 0.0..=1.0)) =
                    fraction.downcast_ref::<Literal>()?.value()
                else {
                    return None;
                };
                let is_descending = call.order_bys().first().is_some_and(|order| order.options.descending);
                Self::Fraction(if is_descending { 1.0 - fraction } else { fraction })
            }
            _ => return None,
        };
        let is_double =
            *call.state_fields().ok()?.first()?.data_type() == DataType::new_list(DataType::Float64, true);
        (is_double && !call.is_distinct()).then_some(quantile)
    }

    #[expect(clippy::cast_possible_truncation, reason = "the rank is a whole number below the count")]
    fn of_values(self, values: &Values) -> DfResult<Option<f64>> {
        let Some(last) = values.count.checked_sub(1) else { return Ok(None) };
        let position = last as f64 * if let Self::Fraction(fraction) = self { fraction } else { 0.5 };
        let [lower, upper] = values.neighbors(position as usize)?;
        Ok(Some(match self {
            _ if position.fract() == 0.0 => lower,
            Self::Median => (lower + upper) / 2.0,
            Self::Fraction(_) => lower + (upper - lower) * position.fract(),
        }))
    }
}

/// The values of one group.
#[derive(Clone, Default)]
struct Values {
    chunks: Vec<Vec<f64>>,
    count: usize,
    bytes: usize,
}

impl Values {
    /// Returns the bytes that this allocates.
    fn append(&mut self, mut values: &[f64]) -> usize {
        let before = self.bytes;
        self.count += values.len();
        if let Some(chunk) = self.chunks.last_mut() {
            let fitting;
            (fitting, values) = values.split_at(values.len().min(chunk.capacity() - chunk.len()));
            chunk.extend_from_slice(fitting);
        }
        for part in values.chunks(CHUNK_VALUES_MAX) {
            let mut chunk = Vec::with_capacity(self.count.min(CHUNK_VALUES_MAX));
            chunk.extend_from_slice(part);
            self.bytes += chunk.capacity() * size_of::<f64>() + 4 * size_of::<Vec<f64>>();
            self.chunks.push(chunk);
        }
        self.bytes - before
    }

    /// The value of `rank` in ascending order, and the next one if there is any.
    fn neighbors(&self, rank: usize) -> DfResult<[f64; 2]> {
        let (below, mut keys) = self.around(rank).unwrap_or_else(|| {
            let mut keys = Vec::with_capacity(self.count);
            self.chunks.iter().for_each(|chunk| keys.extend(chunk.iter().copied().map(ordinal)));
            (0, keys)
        });
        let index = rank.checked_sub(below).filter(|index| *index < keys.len());
        let index = index.invariant("the selected keys include the rank")?;
        let (_, &mut lower, above) = keys.select_nth_unstable(index);
        Ok([lower, above.iter().copied().min().unwrap_or(lower)].map(from_ordinal))
    }

    /// The keys in a narrow range that holds `rank` and the next, and the number of keys below it. `None` if the group
    /// is small, or the sample was misleading.
    fn around(&self, rank: usize) -> Option<(usize, Vec<i64>)> {
        let stride = Some(self.count / SAMPLE_VALUES).filter(|stride| *stride >= 8)? | 1;
        let mut sample = Vec::new();
        let mut skipped = 0;
        for chunk in &self.chunks {
            sample.extend(chunk.iter().skip(skipped).step_by(stride).copied().map(ordinal));
            skipped = (skipped + stride - chunk.len() % stride) % stride;
        }
        sample.sort_unstable();
        let low = (rank / stride).checked_sub(SAMPLE_MARGIN).and_then(|index| sample.get(index));
        let (low, high) =
            (*low.unwrap_or(&i64::MIN), *sample.get(rank / stride + SAMPLE_MARGIN).unwrap_or(&i64::MAX));
        let (mut below, mut keys, mut kept) = (0, Vec::new(), [0; 256]);
        for part in self.chunks.iter().flat_map(|chunk| chunk.chunks(256)) {
            let mut count = 0;
            for key in part.iter().copied().map(ordinal) {
                below += usize::from(key < low);
                kept[count % 256] = key;
                count += usize::from((low <= key) & (key <= high));
            }
            keys.extend_from_slice(&kept[..count]);
        }
        (below <= rank && (rank + 2).min(self.count) <= below + keys.len()).then_some((below, keys))
    }
}

pub(super) struct Quantiles {
    quantile: Quantile,
    groups: Vec<Values>,
    bytes: usize,
}

impl Quantiles {
    /// Without keys there is one group, even if no row arrives.
    pub(super) fn new(quantile: Quantile, has_keys: bool) -> Self {
        Self { quantile, groups: vec![Values::default(); usize::from(!has_keys)], bytes: 0 }
    }

    fn take(&mut self, emit_to: EmitTo) -> Vec<Values> {
        let groups = emit_to.take_needed(&mut self.groups);
        self.bytes -= groups.iter().map(|values| values.bytes).sum::<usize>();
        groups
    }
}

impl GroupsAccumulator for Quantiles {
    fn update_batch(
        &mut self,
        args: &[ArrayRef],
        groups: &[usize],
        filter: Option<&BooleanArray>,
        total_groups: usize,
    ) -> DfResult<()> {
        let Some(values) = args.first() else { return internal_err!("a percentile needs a value") };
        let values = as_float64_array(values)?;
        self.groups.resize(total_groups, Values::default());
        let mut append = |(mut start, end): (usize, usize)| {
            for run in groups[start..end].chunk_by(|a, b| a == b) {
                self.bytes += self.groups[run[0]].append(&values.values()[start..start + run.len()]);
                start += run.len();
            }
        };
        match mask_of(Some(values), filter) {
            Some(mask) => mask.set_slices().for_each(append),
            None => append((0, values.len())),
        }
        Ok(())
    }

    fn merge_batch(&mut self, states: &[ArrayRef], groups: &[usize], total_groups: usize) -> DfResult<()> {
        let [lists] = states else { return internal_err!("a percentile has one state") };
        let lists = as_list_array(lists)?;
        self.groups.resize(total_groups, Values::default());
        for (list, group) in lists.iter().zip(groups) {
            let Some(list) = list else { continue };
            self.bytes += self.groups[*group].append(as_float64_array(&list)?.values());
        }
        Ok(())
    }

    fn evaluate(&mut self, emit_to: EmitTo) -> DfResult<ArrayRef> {
        let groups = self.take(emit_to);
        let results = groups.iter().map(|values| self.quantile.of_values(values));
        Ok(Arc::new(results.collect::<DfResult<Float64Array>>()?))
    }

    fn state(&mut self, emit_to: EmitTo) -> DfResult<Vec<ArrayRef>> {
        let groups = self.take(emit_to);
        let count: usize = groups.iter().map(|values| values.count).sum();
        i32::try_from(count)
            .map_err(|_| exec_datafusion_err!("too many values for a percentile: values={count}"))?;
        let offsets = OffsetBuffer::from_lengths(groups.iter().map(|values| values.count));
        let mut all = Vec::with_capacity(count);
        groups.into_iter().flat_map(|values| values.chunks).for_each(|chunk| all.extend(chunk));
        let item = Arc::new(Field::new_list_field(DataType::Float64, true));
        Ok(vec![Arc::new(ListArray::try_new(item, offsets, Arc::new(Float64Array::from(all)), None)?)])
    }

    fn convert_to_state(&self, args: &[ArrayRef], filter: Option<&BooleanArray>) -> DfResult<Vec<ArrayRef>> {
        let groups: Vec<usize> = (0..args.first().map_or(0, |values| values.len())).collect();
        let mut quantiles = Self::new(self.quantile, true);
        quantiles.update_batch(args, &groups, filter, groups.len())?;
        quantiles.state(EmitTo::All)
    }

    fn size(&self) -> usize {
        self.groups.capacity() * size_of::<Values>() + self.bytes
    }
}

#[cfg(test)]
mod tests {
    use rand::rngs::StdRng;
    use rand::{RngExt as _, SeedableRng as _};

    use super::*;

    #[test]
    fn sampled_selection_finds_the_values_of_a_sort() {
        let mut random = StdRng::seed_from_u64(23);
        let mut all: Vec<f64> =
            (0..50_000).map(|_| f64::from(random.random_range(-900..900)) / 8.0).collect();
        all[..4].copy_from_slice(&[f64::NAN, f64::INFINITY, f64::NEG_INFINITY, -0.0]);
        let mut values = Values::default();
        let bytes: usize = all.chunks(777).map(|part| values.append(part)).sum();
        assert!((400_000..500_000).contains(&bytes), "{bytes}");
        all.sort_by(f64::total_cmp);
        for rank in [0, 1, 12_345, 25_000, 49_998, 49_999] {
            assert!(values.around(rank).is_some_and(|(_, keys)| keys.len() < 6_000), "{rank}");
            let expected = [all[rank], all[(rank + 1).min(49_999)]];
            assert_eq!(values.neighbors(rank).unwrap().map(f64::to_bits), expected.map(f64::to_bits));
        }
    }
}
