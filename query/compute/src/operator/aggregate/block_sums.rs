//! Builds partial aggregation states from block sums.

use std::sync::Arc;

use arrow::array::{ArrayRef, BooleanArray, Float64Array, Int64Array, UInt64Array};
use arrow::compute::cast;
use arrow_schema::{DataType, SchemaRef};
use datafusion::common::Result as DfResult;
use datafusion::physical_expr::aggregate::AggregateFunctionExpr;
use datafusion::physical_expr::expressions::{CastExpr, Literal};
use datafusion::physical_plan::PhysicalExpr;
use model::ColumnId;

use super::lineage::{data_column, is_constant_per_table, is_time, non_null_operand};
use crate::error::Invariant as _;
use crate::function::selector;
use crate::source::{BlockSum, ScanColumn, Summand, SummedBlocks, TimeRange};

/// Of a 64-bit integer.
const INTEGER_DIGITS_MAX: u8 = 20;

/// The block statistic that fills a state column.
#[derive(Clone, Debug)]
enum Statistic {
    Rows,
    Count(ColumnId),
    /// The count in the state of AVG. It is NULL instead of 0, or DataFusion would divide by it.
    Divisor(ColumnId),
    Sum(ColumnId),
    Min(ColumnId),
    Max(ColumnId),
    /// The value in the block's last or first row. The column must have no NULLs.
    Selected {
        column: ColumnId,
        last: bool,
    },
    /// That row's time.
    Time {
        last: bool,
    },
    /// As [`Self::Time`], once this column has a value in every row.
    TimeOf {
        column: ColumnId,
        last: bool,
    },
    /// An expression over tags and the table name.
    Label(Arc<dyn PhysicalExpr>),
    /// The flag that a selector has seen a row.
    Seen,
}

/// One column of a partial aggregation's states.
#[derive(Clone, Debug)]
pub(super) struct State {
    statistic: Statistic,
    /// How the 64 bits of a value are to be read.
    values: Values,
    data_type: DataType,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Values {
    Signed,
    Unsigned,
    Float,
}

impl Values {
    fn of(data_type: &DataType) -> Option<Self> {
        if data_type.is_signed_integer() {
            Some(Self::Signed)
        } else if data_type.is_unsigned_integer() {
            Some(Self::Unsigned)
        } else {
            matches!(data_type, DataType::Float32 | DataType::Float64).then_some(Self::Float)
        }
    }
}

impl State {
    /// The block sum that the vnode must supply.
    pub(super) fn summand(&self) -> Option<Summand> {
        use Statistic::*;
        match self.statistic {
            Sum(column) if self.values != Values::Float => {
                Some(Summand { adds_signed: Some(self.values == Values::Signed), ..Summand::of(column) })
            }
            Count(column) | Divisor(column) | Sum(column) | Min(column) | Max(column) => {
                Some(Summand::of(column))
            }
            Selected { column, .. } | TimeOf { column, .. } => {
                Some(Summand { in_every_row: true, ..Summand::of(column) })
            }
            Rows | Time { .. } | Label(_) | Seen => None,
        }
    }

    /// The states of a call on columns of `schema`; `None` for one that blocks do not answer.
    pub(super) fn of(
        call: &AggregateFunctionExpr,
        columns: &[ScanColumn],
        schema: &SchemaRef,
    ) -> Option<Vec<Self>> {
        if call.is_distinct() || !call.order_bys().is_empty() {
            return None;
        }
        let fields = call.state_fields().ok()?;
        let types: Vec<&DataType> = fields.iter().map(|field| field.data_type()).collect();
        let args = call.expressions();
        if let Some(last) = selector::by_time(call.fun()) {
            return Self::of_selector(last, &args, &types, columns, schema);
        }
        let [arg] = args.as_slice() else { return None };
        let name = call.fun().name();
        let rows =
            || vec![Self { statistic: Statistic::Rows, values: Values::Signed, data_type: DataType::Int64 }];
        if let Some(literal) = arg.downcast_ref::<Literal>() {
            return (name == "count" && !literal.value().is_null() && types == [&DataType::Int64]).then(rows);
        }
        // Sums cast to the type of their result.
        let (inner, is_cast) = match arg.downcast_ref::<CastExpr>() {
            Some(cast) => (cast.expr(), true),
            None => (arg, false),
        };
        let (id, place) = data_column(inner, columns)?;
        if id == ColumnId::TIMESTAMP {
            return match (name, types.as_slice()) {
                ("count", [DataType::Int64]) => Some(rows()),
                ("min" | "max", [to]) if !is_cast || **to == DataType::Int64 => Some(vec![Self {
                    statistic: Statistic::Time { last: name == "max" },
                    values: Values::Signed,
                    data_type: (*to).clone(),
                }]),
                _ => None,
            };
        }
        let column_type = schema.fields().get(place)?.data_type();
        let values = Values::of(column_type)?;
        let state =
            |statistic, data_type: &DataType| Self { statistic, values, data_type: data_type.clone() };
        let added_type = arg.data_type(schema).ok()?;
        let can_sum = |to: &DataType| match (values, &added_type) {
            (Values::Float, _) => *to == DataType::Float64,
            (_, DataType::Decimal128(digits, 0)) => *digits >= INTEGER_DIGITS_MAX,
            _ => Values::of(to).is_some() && to.primitive_width() == Some(8),
        };
        Some(match (name, types.as_slice()) {
            ("count", [to @ DataType::Int64]) if !is_cast => vec![state(Statistic::Count(id), to)],
            ("sum", [to]) if can_sum(to) => vec![state(Statistic::Sum(id), to)],
            ("avg", [count @ DataType::UInt64, to]) if can_sum(to) => {
                vec![state(Statistic::Divisor(id), count), state(Statistic::Sum(id), to)]
            }
            ("min", [to]) if !is_cast => vec![state(Statistic::Min(id), to)],
            ("max", [to]) if !is_cast => vec![state(Statistic::Max(id), to)],
            _ => return None,
        })
    }

    /// The states of FIRST, LAST or LAST_ROW: key, time, values and the seen flag.
    fn of_selector(
        last: bool,
        args: &[Arc<dyn PhysicalExpr>],
        types: &[&DataType],
        columns: &[ScanColumn],
        schema: &SchemaRef,
    ) -> Option<Vec<Self>> {
        let ([key, time, values @ ..], [key_type, time_type, value_types @ .., seen_type]) = (args, types)
        else {
            return None;
        };
        let is_time = |expr: &Arc<dyn PhysicalExpr>| is_time(expr, columns);
        if !is_time(time) || values.len() != value_types.len() {
            return None;
        }
        let signed = |statistic, data_type: &DataType| Self {
            statistic,
            values: Values::Signed,
            data_type: data_type.clone(),
        };
        let mut states = Vec::with_capacity(types.len());
        if is_time(key) {
            states.push(signed(Statistic::Time { last }, key_type));
        } else {
            let (column, _) = data_column(non_null_operand(key, time)?, columns)?;
            states.push(signed(Statistic::TimeOf { column, last }, key_type));
        }
        states.push(signed(Statistic::Time { last }, time_type));
        for (value, data_type) in values.iter().zip(value_types) {
            states.push(match data_column(value, columns) {
                Some((ColumnId::TIMESTAMP, _)) => signed(Statistic::Time { last }, data_type),
                Some((column, place)) => Self {
                    statistic: Statistic::Selected { column, last },
                    values: Values::of(schema.fields().get(place)?.data_type())?,
                    data_type: (*data_type).clone(),
                },
                None if is_constant_per_table(value, columns) => {
                    signed(Statistic::Label(Arc::clone(value)), data_type)
                }
                None => return None,
            });
        }
        states.push(signed(Statistic::Seen, seen_type));
        // Sums are of numbers only.
        let mut summed = states.iter().filter_map(Self::summand);
        let is_number = |summand: Summand| {
            let place =
                columns.iter().position(|c| matches!(c, ScanColumn::Column(id) if *id == summand.column));
            place.and_then(|at| schema.fields().get(at)).is_some_and(|f| Values::of(f.data_type()).is_some())
        };
        summed.all(is_number).then_some(states)
    }

    /// The state of each block.
    pub(super) fn array(&self, blocks: &SummedBlocks, summands: &[Summand]) -> DfResult<ArrayRef> {
        let column = |id: ColumnId| {
            let at = summands.iter().position(|held| held.column == id);
            at.and_then(|at| blocks.sums.get(at)).map(Vec::as_slice).invariant("a summand has sums")
        };
        let counts = |numbers: &mut dyn Iterator<Item = u64>| -> ArrayRef {
            Arc::new(numbers.map(|n| i64::try_from(n).unwrap_or(i64::MAX)).collect::<Int64Array>())
        };
        let array = match &self.statistic {
            Statistic::Rows => counts(&mut blocks.rows.iter().copied()),
            Statistic::Count(id) => counts(&mut column(*id)?.iter().map(|sum| sum.count)),
            Statistic::Divisor(id) => Arc::new(
                column(*id)?.iter().map(|sum| (sum.count > 0).then_some(sum.count)).collect::<UInt64Array>(),
            ),
            Statistic::Sum(id) => self.values(column(*id)?, |sum| sum.sum),
            Statistic::Min(id) => self.values(column(*id)?, |sum| sum.min),
            Statistic::Max(id) => self.values(column(*id)?, |sum| sum.max),
            Statistic::Selected { column: id, last: true } => self.values(column(*id)?, |sum| sum.last),
            Statistic::Selected { column: id, last: false } => self.values(column(*id)?, |sum| sum.first),
            Statistic::Time { last } | Statistic::TimeOf { last, .. } => {
                let tick = |time: &TimeRange| if *last { time.last_inclusive } else { time.first };
                Arc::new(blocks.times.iter().map(tick).collect::<Int64Array>())
            }
            Statistic::Label(label) => label.evaluate(&blocks.labels)?.into_array(blocks.rows.len())?,
            Statistic::Seen => Arc::new(BooleanArray::from(vec![true; blocks.rows.len()])),
        };
        Ok(cast(&array, &self.data_type)?)
    }

    fn values(&self, sums: &[BlockSum], of: impl Fn(&BlockSum) -> u64) -> ArrayRef {
        let bits = sums.iter().map(|sum| (sum.count > 0).then(|| of(sum)));
        match self.values {
            Values::Signed => Arc::new(bits.map(|v| v.map(u64::cast_signed)).collect::<Int64Array>()),
            Values::Unsigned => Arc::new(bits.collect::<UInt64Array>()),
            Values::Float => Arc::new(bits.map(|v| v.map(f64::from_bits)).collect::<Float64Array>()),
        }
    }
}
