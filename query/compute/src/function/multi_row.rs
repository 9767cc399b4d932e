//! Functions that return several rows for each group (TOP, BOTTOM, SAMPLE, HISTOGRAM), and COLS.
//!
//! Their UDAFs return a list of structs, which the planner unnests. The field [`POSITION`] orders the rows of a group.

mod bins;
pub mod histogram;
pub(super) mod top;

use std::sync::Arc;

use arrow::array::{ArrayRef, ListArray, StructArray, UInt64Array};
use arrow::buffer::OffsetBuffer;
use arrow_schema::{DataType as Arrow, Field, FieldRef, Fields};
use datafusion::common::{Result as DfResult, exec_datafusion_err};
use datafusion::logical_expr::{AggregateUDF, Expr};
use model::{Code, Error, Result};

use super::call::{Call, range_error, type_error};
use super::catalog::is_selector;
use super::registry::{Category, Registry};
use super::selector::{self, RowOrder};
use super::statistics::mode::Mode;
use super::statistics::reduction::{Reduction as _, ReductionUdaf};
use top::{Ranking, TopRows};

/// The struct field that numbers the rows of a group.
pub const POSITION: &str = "position";

const TOP_ROWS_MAX: u16 = 100;
const SAMPLE_ROWS_MAX: u16 = 1_000;

pub(super) fn register(registry: &mut Registry) {
    registry.planned("top", 2..=2, Category::MultiRow);
    registry.planned("bottom", 2..=2, Category::MultiRow);
    registry.planned("sample", 2..=2, Category::MultiRow);
    registry.planned("cols", 2..=2, Category::Aggregate);
    registry.udaf::<ReductionUdaf<TopRows>>("top_rows");
    histogram::register(registry);
}

/// Whether the function `name` chooses input rows, whose other columns a query may then use.
pub fn chooses_rows(name: &str) -> bool {
    is_selector(name) || matches!(name, "mode" | "top" | "bottom" | "sample")
}

/// For a UDAF that chooses the rows with the best keys, where NULL is the worst: whether the largest key is the best,
/// and the number of rows.
pub(crate) fn best_rows(function: &AggregateUDF) -> Option<(bool, usize)> {
    let Some(top) = function.inner().downcast_ref::<ReductionUdaf<TopRows>>() else {
        return selector::prefers_largest(function).map(|largest| (largest, 1));
    };
    let TopRows { ranking, rows, .. } = top.reduction;
    (ranking != Ranking::Random).then_some((ranking == Ranking::Largest, rows.into()))
}

/// Which rows of a group a selection function chooses, given a key for each row.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Choice {
    /// The row that a selector ranks first.
    Best(RowOrder),
    /// The row of MODE.
    MostFrequent,
    /// The rows of TOP.
    Largest(u16),
    /// The rows of BOTTOM.
    Smallest(u16),
    /// The rows of SAMPLE.
    Random(u16),
}

impl Choice {
    /// Checks a call of MODE, TOP, BOTTOM or SAMPLE. Their key is the first argument.
    pub fn of(call: &Call<'_>) -> Result<Self> {
        let value = call.arg(0)?;
        match call.name {
            "mode" if value.expr.any_column_refs() => Ok(Self::MostFrequent),
            "mode" => Err(Error::text(Code::ParameterColumn, "Parameter should have column : mode")),
            "sample" => row_count(call, SAMPLE_ROWS_MAX).map(Self::Random),
            "top" if value.ty.is_numeric() => row_count(call, TOP_ROWS_MAX).map(Self::Largest),
            "bottom" if value.ty.is_numeric() => row_count(call, TOP_ROWS_MAX).map(Self::Smallest),
            name => Err(type_error(name)),
        }
    }

    /// Whether it can choose more than one row of a group.
    pub fn has_several_rows(self) -> bool {
        !matches!(self, Self::Best(_) | Self::MostFrequent)
    }

    /// The UDAF call. The arguments are those of [`selector::call`].
    pub fn call(self, key: Expr, time: Expr, tie: Option<Expr>, values: Vec<Expr>) -> Expr {
        let heads = 2 + usize::from(tie.is_some());
        let ranked = match self {
            Self::Best(order) => return selector::call(order, key, time, tie, values.into_iter()),
            Self::MostFrequent => None,
            Self::Largest(rows) => Some((Ranking::Largest, rows)),
            Self::Smallest(rows) => Some((Ranking::Smallest, rows)),
            Self::Random(rows) => Some((Ranking::Random, rows)),
        };
        let arguments = [key, time].into_iter().chain(tie).chain(values).collect();
        match ranked {
            Some((ranking, rows)) => TopRows { ranking, rows, heads }.call(arguments),
            None => Mode { heads }.call(arguments),
        }
    }
}

/// The second argument, a constant from 1 to `max`.
fn row_count(call: &Call<'_>, max: u16) -> Result<u16> {
    let count = call.arg(1)?.clone().folded()?;
    let text = count.number_text().filter(|_| count.ty.is_integer()).ok_or_else(|| type_error(call.name))?;
    text.parse().ok().filter(|count| (1..=max).contains(count)).ok_or_else(|| range_error(call.name))
}

fn row_fields(mut fields: Vec<Field>) -> Fields {
    fields.push(Field::new(POSITION, Arrow::UInt64, true));
    fields.into()
}

fn list_item(fields: Fields) -> FieldRef {
    Arc::new(Field::new_list_field(Arrow::Struct(fields), true))
}

/// The type of a list of rows with these fields.
fn list_type(fields: Vec<Field>) -> Arrow {
    Arrow::List(list_item(row_fields(fields)))
}

/// Splits the rows of `columns` into one list for each of `lengths`.
fn lists(fields: Vec<Field>, mut columns: Vec<ArrayRef>, lengths: &[usize]) -> DfResult<ArrayRef> {
    let total: usize = lengths.iter().sum();
    i32::try_from(total).map_err(|_| exec_datafusion_err!("too many result rows: rows={total}"))?;
    columns
        .push(Arc::new(UInt64Array::from_iter_values(lengths.iter().flat_map(|length| 0..*length as u64))));
    let fields = row_fields(fields);
    let rows = Arc::new(StructArray::try_new(fields.clone(), columns, None)?);
    let offsets = OffsetBuffer::from_lengths(lengths.iter().copied());
    Ok(Arc::new(ListArray::try_new(list_item(fields), offsets, rows, None)?))
}
