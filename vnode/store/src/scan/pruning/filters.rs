//! Drops the pages in which no row can pass a filter.

use std::ops::Range;

use arrow_schema::DataType;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::Operator;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::{
    BinaryExpr, CastExpr, Column, InListExpr, IsNotNullExpr, IsNullExpr, Literal, NotExpr, TryCastExpr,
};
use query::float_order::key_operand;
use query::source::RowFilter;

use super::keys::key_of;
use crate::file::OpenFile;
use crate::format::page_statistics::{ColumnStatistics, Key, push_span};
use crate::scan::admission::joined;
use crate::scan::plan::ScanPlan;
use crate::scan::row_ranges::{FileRows, intersect};

/// Sorted, disjoint row ranges.
type Spans = Vec<Range<u64>>;

/// Removes rows that fail a filter of `plan`, as far as page statistics tell. The rows must not need a merge: skipping
/// a row could expose an older version of it.
pub(in crate::scan) fn prune(FileRows { file, ranges, .. }: &mut FileRows, plan: &ScanPlan) {
    if plan.filters.is_empty() {
        return;
    }
    // A column that was dropped after planning reads as NULL, whatever the file holds.
    let is_current =
        |filter: &&RowFilter| filter.columns.iter().all(|id| plan.schema.column_by_id(*id).is_some());
    let all = joined(&*ranges);
    let kept = plan.filters.iter().filter(is_current).fold(all.clone(), |rows, filter| {
        Condition { file, filter }.rows_where(filter.predicate.as_ref(), true, &rows).unwrap_or(rows)
    });
    if kept != all {
        *ranges = intersect(ranges, &kept);
    }
}

/// A filter on one file.
struct Condition<'a> {
    file: &'a OpenFile,
    filter: &'a RowFilter,
}

impl<'a> Condition<'a> {
    /// The part of `rows` in which `expr` may be `outcome`, as opposed to the opposite or NULL. `None` if the
    /// statistics say nothing about `expr`.
    fn rows_where(&self, expr: &dyn PhysicalExpr, outcome: bool, rows: &[Range<u64>]) -> Option<Spans> {
        if let Some(binary) = expr.downcast_ref::<BinaryExpr>() {
            self.binary(binary, outcome, rows)
        } else if let Some(not) = expr.downcast_ref::<NotExpr>() {
            self.rows_where(not.arg().as_ref(), !outcome, rows)
        } else if let Some(test) = expr.downcast_ref::<IsNullExpr>() {
            self.null_test(test.arg().as_ref(), outcome, rows)
        } else if let Some(test) = expr.downcast_ref::<IsNotNullExpr>() {
            self.null_test(test.arg().as_ref(), !outcome, rows)
        } else if let Some(list) = expr.downcast_ref::<InListExpr>() {
            self.in_list(list, rows).filter(|_| outcome != list.negated())
        } else {
            // A boolean column.
            self.comparison(expr, Operator::Eq, &ScalarValue::Boolean(Some(outcome)), rows)
        }
    }

    fn binary(&self, expr: &BinaryExpr, outcome: bool, rows: &[Range<u64>]) -> Option<Spans> {
        let (left, op, right) = (expr.left().as_ref(), *expr.op(), expr.right().as_ref());
        match (op, outcome) {
            (Operator::And, true) | (Operator::Or, false) => match self.rows_where(left, outcome, rows) {
                Some(rows) => self.rows_where(right, outcome, &rows).or(Some(rows)),
                None => self.rows_where(right, outcome, rows),
            },
            (Operator::Or, true) | (Operator::And, false) => {
                let mut both = self.rows_where(left, outcome, rows)?;
                both.extend(self.rows_where(right, outcome, rows)?);
                both.sort_by_key(|span| span.start);
                let mut union = Vec::new();
                both.into_iter().for_each(|span| push_span(&mut union, span));
                Some(union)
            }
            // This includes IS TRUE, which the dialect puts around comparisons.
            (Operator::IsNotDistinctFrom, true) | (Operator::IsDistinctFrom, false) => {
                match literal(right)? {
                    ScalarValue::Boolean(Some(value)) => self.rows_where(left, *value, rows),
                    value => self.comparison(left, Operator::Eq, value, rows),
                }
            }
            _ => {
                let op = if outcome { op } else { op.negate()? };
                match literal(right) {
                    Some(value) => self.comparison(left, op, value, rows),
                    None => self.comparison(right, op.swap()?, literal(left)?, rows),
                }
            }
        }
    }

    fn null_test(&self, expr: &dyn PhysicalExpr, is_null: bool, rows: &[Range<u64>]) -> Option<Spans> {
        let (column, _) = self.column(expr)?;
        Some(column.rows_where(rows, &|page| {
            if is_null { page.nulls_max > 0 } else { page.bounds.is_some() }
        }))
    }

    fn comparison(
        &self,
        expr: &dyn PhysicalExpr,
        op: Operator,
        value: &ScalarValue,
        rows: &[Range<u64>],
    ) -> Option<Spans> {
        let key = key_of(value)?;
        let test: &dyn Fn(&Key<'_>, &Key<'_>) -> bool = match op {
            Operator::Eq => &|min, max| *min <= key && *max >= key,
            Operator::NotEq => &|min, max| *min < key || *max > key,
            Operator::Lt => &|min, _| *min < key,
            Operator::LtEq => &|min, _| *min <= key,
            Operator::Gt => &|_, max| *max > key,
            Operator::GtEq => &|_, max| *max >= key,
            _ => return None,
        };
        self.bounds_where(expr, rows, test)
    }

    /// The rows in which the list's operand may equal one of its items.
    fn in_list(&self, list: &InListExpr, rows: &[Range<u64>]) -> Option<Spans> {
        let items = list.list().iter().map(|item| key_of(literal(item.as_ref())?));
        let mut items: Vec<_> = items.collect::<Option<_>>()?;
        items.sort_unstable();
        self.bounds_where(list.expr().as_ref(), rows, &|min, max| {
            let first = items.partition_point(|item| item < min);
            items.get(first).is_some_and(|item| item <= max)
        })
    }

    /// The rows of the pages in which the bounds of `expr`, a column or a cast of one, pass `test`.
    fn bounds_where(
        &self,
        expr: &dyn PhysicalExpr,
        rows: &[Range<u64>],
        test: &dyn Fn(&Key<'_>, &Key<'_>) -> bool,
    ) -> Option<Spans> {
        // Bounds are keys already.
        let expr = key_operand(expr).map_or(expr, |operand| operand.as_ref());
        let cast = expr.downcast_ref::<CastExpr>().map(|cast| (cast.expr(), cast.cast_type()));
        let cast =
            cast.or_else(|| expr.downcast_ref::<TryCastExpr>().map(|cast| (cast.expr(), cast.cast_type())));
        let (column, from) = self.column(cast.map_or(expr, |(operand, _)| operand.as_ref()))?;
        let conversion = Conversion::between(from, cast.map_or(from, |(_, to)| to))?;
        Some(column.rows_where(rows, &|page| {
            page.bounds
                .as_ref()
                .is_some_and(|(min, max)| test(&conversion.apply(min), &conversion.apply(max)))
        }))
    }

    fn column(&self, expr: &dyn PhysicalExpr) -> Option<(ColumnStatistics<'a>, &'a DataType)> {
        let index = expr.downcast_ref::<Column>()?.index();
        let data_type = self.filter.schema.fields().get(index)?.data_type();
        Some((self.file.statistics(*self.filter.columns.get(index)?, data_type), data_type))
    }
}

fn literal(expr: &dyn PhysicalExpr) -> Option<&ScalarValue> {
    expr.downcast_ref::<Literal>().map(Literal::value)
}

/// A cast that preserves order, and so turns bounds into bounds.
#[derive(Clone, Copy, Debug)]
enum Conversion {
    Unchanged,
    ToDouble,
    ToFloat,
    /// To a decimal with more digits after the point: multiplies by this power of ten.
    Scale(i128),
}

impl Conversion {
    fn between(from: &DataType, to: &DataType) -> Option<Self> {
        let scale = |digits: i8| 10i128.checked_pow(u32::try_from(digits).ok()?).map(Self::Scale);
        match (from, to) {
            _ if from == to || (from.is_integer() && to.is_integer()) => Some(Self::Unchanged),
            (DataType::Float32, DataType::Float64)
            | (DataType::Timestamp(..), DataType::Int64)
            | (DataType::Utf8, DataType::Utf8View | DataType::LargeUtf8) => Some(Self::Unchanged),
            (_, DataType::Float64) if from.is_integer() => Some(Self::ToDouble),
            (_, DataType::Float32) if from.is_integer() => Some(Self::ToFloat),
            (_, DataType::Decimal128(_, digits)) if from.is_integer() => scale(*digits),
            (DataType::Decimal128(_, own), DataType::Decimal128(_, digits)) => {
                scale(digits.checked_sub(*own)?)
            }
            _ => None,
        }
    }

    fn apply<'k>(self, key: &Key<'k>) -> Key<'k> {
        match (self, key) {
            // The conversion of 128 bits is a slow library call.
            (Self::ToDouble, Key::Integer(value)) => {
                Key::float(i64::try_from(*value).map_or_else(|_| *value as f64, |value| value as f64))
            }
            (Self::ToFloat, Key::Integer(value)) => Key::float((*value as f32).into()),
            (Self::Scale(factor), Key::Integer(value)) => Key::Integer(value.saturating_mul(factor)),
            _ => key.clone(),
        }
    }
}
