//! The steps of a SELECT after its join: grouping, window functions, set-returning functions and the select list.

use std::collections::{BTreeMap, BTreeSet};

use super::join::Tuple;
use super::{Executor, compare_rows};
use crate::catalog::cast::out_of_range;
use crate::catalog::datum::{Datum, Row};
use crate::catalog::plan::{Aggregate, AggregateFunction, Expr, Select, Window, WindowFunction};
use crate::catalog::types::INT8;
use crate::errors::PgResult;

impl Executor<'_> {
    pub(super) fn select(&mut self, select: &Select) -> PgResult<Vec<Row>> {
        let (base, computed) = (select.from.slots.start, &select.computed);
        let mut tuples = self.join(&select.from)?;
        if let Some(keys) = &select.group_by {
            tuples = self.group(select, keys, &tuples)?;
        }
        let windows = computed.windows.iter().map(|window| self.window(window, base, &tuples));
        let windows = windows.collect::<PgResult<Vec<_>>>()?;

        let mut rows = Vec::new();
        for (index, tuple) in tuples.iter().enumerate() {
            self.load(base, tuple);
            let values = windows.iter().map(|values| values.get(index).cloned().unwrap_or_default());
            self.load(computed.window_slot(), &[values.collect()]);
            let sets =
                if computed.sets.is_empty() { vec![Vec::new()] } else { self.side_by_side(&computed.sets)? };
            for values in sets {
                self.load(computed.set_slot(), &[values.into()]);
                rows.push(self.row(&select.outputs)?);
            }
        }
        Ok(rows)
    }

    /// The positions of the tuples for each value of `keys`.
    fn partition(&mut self, keys: &[Expr], base: usize, tuples: &[Tuple]) -> PgResult<Vec<Vec<usize>>> {
        let mut groups = BTreeMap::<Row, Vec<usize>>::new();
        for (index, tuple) in tuples.iter().enumerate() {
            self.load(base, tuple);
            groups.entry(self.row(keys)?).or_default().push(index);
        }
        Ok(groups.into_values().collect())
    }

    /// The first tuple of each group that passes HAVING, with the group's aggregates.
    fn group(&mut self, select: &Select, keys: &[Expr], tuples: &[Tuple]) -> PgResult<Vec<Tuple>> {
        let slots = &select.from.slots;
        let mut groups = self.partition(keys, slots.start, tuples)?;
        if keys.is_empty() && groups.is_empty() {
            groups.push(Vec::new());
        }
        let mut grouped = Vec::new();
        for positions in groups {
            let members = Vec::from_iter(positions.iter().filter_map(|position| tuples.get(*position)));
            let aggregates =
                select.computed.aggregates.iter().map(|call| self.aggregate(call, slots.start, &members));
            let aggregates = aggregates.collect::<PgResult<Vec<_>>>()?;
            let first = members.first().map_or_else(|| self.nulls(slots), |first| Tuple::clone(first));
            self.load(slots.start, &first);
            self.load(select.computed.slot, &[aggregates.into()]);
            if self.holds(&select.having)? {
                grouped.push(self.save(slots)?);
            }
        }
        Ok(grouped)
    }

    fn aggregate(&mut self, call: &Aggregate, base: usize, members: &[&Tuple]) -> PgResult<Datum> {
        let mark = self.budget.mark();
        let mut inputs = Vec::new();
        for tuple in members {
            self.load(base, tuple);
            if self.holds(&call.filter)? {
                inputs.push(self.row(&call.inputs)?);
            }
        }
        if call.is_distinct {
            inputs = BTreeSet::from_iter(inputs).into_iter().collect();
        }
        inputs.sort_by(|a, b| compare_rows(a, b, &call.order));
        let result = fold(call.function, &inputs)?;
        self.budget.release(mark);
        self.budget.allocate(size_of::<Datum>() + result.heap_bytes())?;
        Ok(result)
    }

    /// The value for each tuple.
    fn window(&mut self, window: &Window, base: usize, tuples: &[Tuple]) -> PgResult<Vec<Datum>> {
        let mut results = BTreeMap::new();
        for positions in self.partition(&window.partition_by, base, tuples)? {
            let members = Vec::from_iter(positions.iter().filter_map(|position| tuples.get(*position)));
            if let WindowFunction::Aggregate(call) = &window.function {
                let value = self.aggregate(call, base, &members)?;
                results.extend(positions.into_iter().map(|position| (position, value.clone())));
                continue;
            }
            let mut sorted = Vec::new();
            for (position, tuple) in positions.into_iter().zip(members) {
                self.load(base, tuple);
                sorted.push((position, self.row(&window.sort_values)?));
            }
            sorted.sort_by(|a, b| compare_rows(&a.1, &b.1, &window.order));
            let mut before = 0_usize;
            for (dense_rank, peers) in (1_usize..).zip(sorted.chunk_by(|a, b| a.1 == b.1)) {
                for (offset, (position, _)) in peers.iter().enumerate() {
                    let number = match window.function {
                        WindowFunction::Rank => before + 1,
                        WindowFunction::DenseRank => dense_rank,
                        _ => before + offset + 1,
                    };
                    results.insert(*position, Datum::from(number));
                }
                before += peers.len();
            }
        }
        Ok(results.into_values().collect())
    }
}

/// The aggregate of the first column of `inputs`.
fn fold(function: AggregateFunction, inputs: &[Row]) -> PgResult<Datum> {
    let all = inputs.iter().filter_map(|row| row.first());
    let mut values = all.clone().filter(|value| !value.is_null());
    match function {
        AggregateFunction::Count => Ok(values.count().into()),
        AggregateFunction::Min => Ok(values.min().cloned().into()),
        AggregateFunction::Max => Ok(values.max().cloned().into()),
        AggregateFunction::Sum => values.try_fold(Datum::Null, |sum, value| match (sum, value) {
            (Datum::Int(sum), Datum::Int(value)) => {
                sum.checked_add(*value).map(Datum::Int).ok_or_else(|| out_of_range(INT8))
            }
            (Datum::Float(sum), Datum::Float(value)) => Ok(Datum::Float(sum + value)),
            _ => Ok(value.clone()),
        }),
        AggregateFunction::Array if inputs.is_empty() => Ok(Datum::Null),
        AggregateFunction::Array => Datum::array(all.cloned().collect()),
        AggregateFunction::Text => {
            let texts = Vec::from_iter(values.filter_map(Datum::as_text));
            let separator = inputs.first().and_then(|row| row.get(1)).and_then(Datum::as_text);
            if texts.is_empty() {
                Ok(Datum::Null)
            } else {
                Datum::joined(&texts, separator.unwrap_or_default())
            }
        }
    }
}
