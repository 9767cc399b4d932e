//! Prepares query results for a table. INSERT then converts and checks each value.

use std::sync::Arc;

use arrow::array::{ArrayRef, RecordBatch};
use arrow_schema::{DataType as Arrow, Field, Schema, SchemaRef};
use datafusion::common::{Column, DFSchema};
use datafusion::logical_expr::Expr;
use datafusion::physical_expr::PhysicalExpr;
use model::{DataType, Error, Precision, Result, Zone};
use sql::binding::SqlType;

use super::cast;
use super::coerce::finer;
use super::conversion::{Conversion, Target};
use crate::error::from_datafusion;
use crate::expr::{Ty, Typed, evaluate, physical_expr};

const INPUT: &str = "value";

/// The part of a conversion that needs the types of the query.
#[derive(Debug)]
pub struct ColumnCast {
    input_type: Arrow,
    input: SchemaRef,
    expr: Arc<dyn PhysicalExpr>,
}

impl ColumnCast {
    /// Each type comes with the precision of its timestamps. A timestamp loses the digits that its column lacks, as a literal
    /// does, and gives its ticks to a column of another type.
    ///
    /// # Errors
    /// If there is no cast between the types.
    pub fn new(from: (DataType, Precision), to: (DataType, Precision), zone: Zone) -> Result<Self> {
        let value = Typed::column(Column::new_unqualified(INPUT), Ty::of(from.0, from.1));
        let input_type = value.ty.arrow();
        match (from.0, to.0) {
            (DataType::Json, DataType::Json)
            | (DataType::Geometry(_), DataType::Geometry(_))
            | (DataType::Varbinary(_) | DataType::Blob, DataType::Varbinary(_))
            | (DataType::Varchar(_) | DataType::NChar(_), DataType::Json | DataType::Geometry(_)) => {}
            _ => drop(cast::explicit(value.clone(), Ty::of(to.0, to.1), zone)?),
        }
        let converted = match (from.0, to.0) {
            // INSERT refuses a time that a finer precision cannot hold, where CAST clamps it.
            (DataType::Timestamp, DataType::Timestamp) if finer(from.1, to.1) == to.1 => value,
            (DataType::Timestamp, DataType::Timestamp) => cast::rescaled(value, to.1)?,
            (DataType::Timestamp, _) => cast::ticks(value)?,
            _ => value,
        };
        Self::of_expr(input_type, &converted.expr)
    }

    /// For standard mode, which prints times for a text column. `sql_type` is that of the source.
    ///
    /// # Errors
    /// If the conversion cannot be planned.
    pub fn standard(
        from: (DataType, Precision),
        sql_type: SqlType,
        to: (DataType, Precision),
        zone: Zone,
    ) -> Result<Self> {
        let call = |target: Target, value: Expr| Conversion { target, zone }.call(vec![value]);
        let value = Expr::Column(Column::new_unqualified(INPUT));
        let converted = match from.0 {
            DataType::Timestamp if to.0 == DataType::Timestamp => return Self::new(from, to, zone),
            DataType::Timestamp if to.0.is_string() => {
                let instant = call(Target::Loaded(from.1), value);
                let shown = match sql_type {
                    SqlType::Date => call(Target::Date, instant),
                    SqlType::Timestamp => call(Target::WallClock(from.1), instant),
                    _ => instant,
                };
                call(Target::Text, shown)
            }
            _ => value,
        };
        Self::of_expr(Ty::of(from.0, from.1).arrow(), &converted)
    }

    fn of_expr(input_type: Arrow, converted: &Expr) -> Result<Self> {
        let input = Schema::new(vec![Field::new(INPUT, input_type.clone(), true)]);
        let schema = DFSchema::try_from(input.clone()).map_err(from_datafusion)?;
        let expr = physical_expr(converted, &schema).map_err(from_datafusion)?;
        Ok(Self { input_type, input: Arc::new(input), expr })
    }

    /// Converts one array.
    ///
    /// # Errors
    /// If a time cannot be printed.
    pub fn apply(&self, array: &ArrayRef) -> Result<ArrayRef> {
        // Unpacks a dictionary.
        let array = arrow::compute::cast(array, &self.input_type).map_err(Error::internal)?;
        let batch = RecordBatch::try_new(Arc::clone(&self.input), vec![array]).map_err(Error::internal)?;
        evaluate(self.expr.as_ref(), &batch).map_err(from_datafusion)
    }
}
