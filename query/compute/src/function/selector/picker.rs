//! Finds the row that a selector would choose among some rows of a batch, so that only that row is evaluated and copied.

use arrow::array::{Array as _, ArrayRef};
use arrow_schema::DataType as Arrow;
use datafusion::common::{Result as DfResult, internal_err};
use datafusion::logical_expr::AggregateUDF;

use super::SelectorUdaf;
use super::accumulator::heads;
use super::rank::{Numbers, Ranker, Ranks, RowOrder};
use crate::error::Invariant as _;

/// Takes the key, the time and perhaps the composite key of each row. Of equal rows it picks the first.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct RowPicker(RowOrder);

/// The best row of a group so far.
#[derive(Clone, Copy)]
struct Best {
    row: Option<usize>,
    /// A row with a smaller key loses. Most rows need only this comparison.
    key: i64,
}

impl Best {
    const NONE: Self = Self { row: None, key: i64::MIN };

    fn offer(&mut self, ranks: &Numbers, row: usize, key: i64) {
        if key >= self.key {
            self.compare(ranks, row, key);
        }
    }

    #[inline(never)]
    fn compare(&mut self, ranks: &Numbers, row: usize, key: i64) {
        let has_key = ranks.keys.is_valid(row);
        let is_better = |best: usize| (ranks.rank(row), best) > (ranks.rank(best), row);
        if (has_key && key > self.key) || self.row.is_none_or(is_better) {
            *self = Self { row: Some(row), key: if has_key { key } else { i64::MIN } };
        }
    }
}

impl RowPicker {
    /// How many arguments rank the rows, if `function` is a selector.
    pub(crate) fn heads(function: &AggregateUDF) -> Option<usize> {
        function.inner().downcast_ref::<SelectorUdaf>().map(|function| heads(function.has_tie))
    }

    /// `None` unless `function` is a selector and these arguments, of `types`, are all numeric.
    pub(crate) fn new(function: &AggregateUDF, types: &[Arrow]) -> Option<Self> {
        let order = function.inner().downcast_ref::<SelectorUdaf>()?.order;
        matches!(Ranker::new(order, types), Ok(Ranker::Numbers(_))).then_some(Self(order))
    }

    /// The best row of each run. Runs end at `ends` and are not empty.
    pub(crate) fn of_runs(&self, heads: &[ArrayRef], ends: &[usize]) -> DfResult<Vec<usize>> {
        let (ranks, mut start) = (self.ranks(heads)?, 0);
        let pick = |end: &usize| {
            let mut best = Best::NONE;
            let rows = (start..*end).zip(&ranks.keys.values()[start..*end]);
            self.visit(rows, |(row, key)| best.offer(&ranks, row, *key));
            start = *end;
            best.row.invariant("a run has a row")
        };
        ends.iter().map(pick).collect()
    }

    /// The best row of each of `count` groups, given the group of each row. No group is empty.
    pub(crate) fn of_groups(&self, heads: &[ArrayRef], groups: &[u16], count: usize) -> DfResult<Vec<usize>> {
        let (ranks, mut best) = (self.ranks(heads)?, vec![Best::NONE; count]);
        let rows = groups.iter().zip(ranks.keys.values().iter()).enumerate();
        self.visit(rows, |(row, (group, key))| best[usize::from(*group)].offer(&ranks, row, *key));
        best.iter().map(|best| best.row.invariant("a group has a row")).collect()
    }

    /// Rows are mostly in time order, so this meets the best one early.
    fn visit<T>(&self, rows: impl DoubleEndedIterator<Item = T>, offer: impl FnMut(T)) {
        if self.0.time_largest { rows.rev().for_each(offer) } else { rows.for_each(offer) }
    }

    fn ranks(&self, heads: &[ArrayRef]) -> DfResult<Box<Numbers>> {
        match Ranker::Numbers(self.0).ranks(heads)? {
            Ranks::Numbers(numbers) => Ok(numbers),
            Ranks::Bytes(_) => internal_err!("numeric ranks expected"),
        }
    }
}
