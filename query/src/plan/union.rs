//! Plans UNION.

use compute::error::from_datafusion;
use compute::expr::{Ty, Typed};
use compute::function::{cast, decimal};
use datafusion::common::Column;
use datafusion::logical_expr::LogicalPlanBuilder;
use model::{Code, DataType, Error, NCHAR_CHARS_MAX, Result, VARCHAR_BYTES_MAX};

use crate::plan::build;
use crate::plan::context::Context;
use crate::plan::output::{Output, Planned};

/// Columns are named and typed as on the left, text as wide as the wider side; NULL without a type takes the right's.
/// A DECIMAL and another number get a type that holds both.
pub(super) fn union(cx: &Context<'_>, left: Planned, right: Planned, all: bool) -> Result<Planned> {
    if left.columns.len() != right.columns.len() {
        return Err(Error::of(Code::ResultColumns));
    }
    let number = cx.unique();
    let types: Vec<Ty> = left.columns.iter().zip(&right.columns).map(|(l, r)| united(l.ty, r.ty)).collect();
    let columns = left
        .columns
        .iter()
        .zip(&types)
        .enumerate()
        .map(|(i, (c, ty))| Output {
            column: Column::new_unqualified(format!("u{number}_{i}")),
            ty: *ty,
            timeline: false,
            ..c.clone()
        })
        .collect();
    let side = |planned: Planned| {
        let mut projection = Vec::with_capacity(types.len());
        for (i, (column, ty)) in planned.columns.iter().zip(&types).enumerate() {
            let value = Typed::column(column.column.clone(), column.ty);
            let value = if value.ty.data == ty.data && value.ty.precision == ty.precision {
                value
            } else {
                cast::cast(value, *ty, cx.bind.session.zone)?
            };
            projection.push(value.expr.alias(format!("u{number}_{i}")));
        }
        build::project(planned.plan, projection)
    };
    let (left, right) = (side(left)?, side(right)?);
    let builder = LogicalPlanBuilder::from(left);
    let builder = if all { builder.union(right) } else { builder.union_distinct(right) };
    let plan = builder.and_then(LogicalPlanBuilder::build).map_err(from_datafusion)?;
    Ok(Planned { plan, columns, ordered: false })
}

/// Bytes of a number or an instant as text, at most.
const TEXT_BYTES: u16 = 64;

fn united(left: Ty, right: Ty) -> Ty {
    use DataType::{NChar, Varbinary, Varchar};
    let (Some(l), Some(r)) = (left.data, right.data) else {
        return if left.is_null() { right } else { left };
    };
    match (l, r) {
        (Varchar(l), Varchar(r)) => Ty::plain(Varchar(l.max(r))),
        (Varchar(l), NChar(r)) => Ty::plain(Varchar(l.max(r.saturating_mul(4)).min(VARCHAR_BYTES_MAX))),
        (NChar(l), NChar(r) | Varchar(r)) => Ty::plain(NChar(l.max(r).min(NCHAR_CHARS_MAX))),
        (Varbinary(l), Varbinary(r)) => Ty::plain(Varbinary(l.max(r))),
        (Varbinary(_), DataType::Blob) => right,
        (Varchar(l), _) if !right.is_string() => Ty::plain(Varchar(l.max(TEXT_BYTES))),
        (NChar(l), _) if !right.is_string() => Ty::plain(NChar(l.max(TEXT_BYTES))),
        (DataType::Json, DataType::Json) if right.json_member => right,
        _ => decimal::types::united(left, right).unwrap_or(left),
    }
}
