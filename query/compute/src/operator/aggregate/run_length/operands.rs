//! Evaluates the expressions of an aggregation, for all rows of a batch or only for some.

use std::collections::HashMap;
use std::sync::Arc;

use arrow::array::{ArrayRef, UInt32Array};
use arrow::compute::{take, take_arrays};
use arrow::record_batch::{RecordBatch, RecordBatchOptions};
use arrow_schema::DataType;
use datafusion::common::Result as DfResult;
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_expr::utils::collect_columns;
use datafusion::physical_expr_common::physical_expr::is_volatile;
use datafusion::physical_plan::PhysicalExpr;

use super::dictionary_expr::{InputColumns, renumbered};
use crate::function::Evaluator;

type Expr = Arc<dyn PhysicalExpr>;

/// The expressions that are evaluated for every row.
pub(super) struct Operands(Evaluator);

impl Operands {
    pub(super) fn evaluate<'a>(&self, batch: &'a RecordBatch) -> DfResult<Rows<'a>> {
        Ok(Rows { batch, operands: self.0.evaluate(batch)? })
    }
}

/// A batch and its operands.
pub(super) struct Rows<'a> {
    batch: &'a RecordBatch,
    operands: Vec<ArrayRef>,
}

impl Rows<'_> {
    pub(super) fn len(&self) -> usize {
        self.batch.num_rows()
    }

    /// `index` comes from the builder of the operands.
    pub(super) fn operand(&self, index: usize) -> &ArrayRef {
        &self.operands[index]
    }
}

/// Collects operands. It takes expressions over the planned columns of the input.
pub(super) struct OperandsBuilder {
    columns: InputColumns,
    exprs: Vec<Expr>,
    known: HashMap<Expr, usize>,
}

impl OperandsBuilder {
    pub(super) fn new(columns: InputColumns) -> Self {
        Self { columns, exprs: Vec::new(), known: HashMap::new() }
    }

    pub(super) fn finish(self) -> Operands {
        Operands(Evaluator::new(self.exprs))
    }

    pub(super) fn data_type(&self, expr: &Expr) -> DfResult<DataType> {
        expr.data_type(&self.columns.planned)
    }

    /// Adds an operand and returns its index.
    pub(super) fn add(&mut self, expr: &Expr) -> DfResult<usize> {
        Ok(self.push(self.columns.adapt(expr)?))
    }

    /// As [`Self::add`], but a plain column may be a dictionary.
    pub(super) fn add_encoded(&mut self, expr: &Expr) -> DfResult<usize> {
        if expr.is::<Column>() { Ok(self.push(Arc::clone(expr))) } else { self.add(expr) }
    }

    fn push(&mut self, expr: Expr) -> usize {
        let next = self.exprs.len();
        let index =
            if is_volatile(&expr) { next } else { *self.known.entry(Arc::clone(&expr)).or_insert(next) };
        if index == next {
            self.exprs.push(expr);
        }
        index
    }

    /// Expressions that are needed for all rows.
    pub(super) fn eager(&mut self, exprs: &[Expr]) -> DfResult<Sampled> {
        let values = exprs.iter().map(|expr| self.add(expr).map(Value::Operand));
        Ok(Sampled { sources: Vec::new(), values: values.collect::<DfResult<_>>()? })
    }

    /// Expressions that are evaluated only for the rows that are asked for.
    pub(super) fn deferred(&mut self, exprs: &[Expr]) -> DfResult<Sampled> {
        let values = exprs.iter().map(|expr| self.defer(expr));
        Ok(Sampled { sources: Vec::new(), values: values.collect::<DfResult<_>>()? })
    }

    /// Expressions that split rows into groups. Those over dictionaries are deferred, and split by the dictionary keys.
    pub(super) fn keys(&mut self, exprs: &[Expr]) -> DfResult<Sampled> {
        let (mut sources, mut values) = (Vec::new(), Vec::new());
        for expr in exprs {
            if let Some(columns) = self.columns.dictionaries_of(expr) {
                sources.extend(columns.into_iter().map(|column| self.push(Arc::new(column))));
                values.push(self.defer(expr)?);
            } else {
                let index = self.add(expr)?;
                sources.push(index);
                values.push(Value::Operand(index));
            }
        }
        sources.sort_unstable();
        sources.dedup();
        Ok(Sampled { sources, values })
    }

    fn defer(&mut self, expr: &Expr) -> DfResult<Value> {
        let expr = self.columns.adapt(expr)?;
        if expr.is::<Column>() || is_volatile(&expr) {
            return Ok(Value::Operand(self.push(expr)));
        }
        let mut columns: Vec<usize> = collect_columns(&expr).iter().map(Column::index).collect();
        columns.sort_unstable();
        let evaluator = Evaluator::new([renumbered(expr, &columns)?]);
        Ok(Value::Deferred { columns, evaluator })
    }
}

/// Expressions whose values can be had for a sample of the rows.
pub(super) struct Sampled {
    sources: Vec<usize>,
    values: Vec<Value>,
}

enum Value {
    Operand(usize),
    /// An expression over these columns of the batch.
    Deferred {
        columns: Vec<usize>,
        evaluator: Evaluator,
    },
}

impl Sampled {
    pub(super) fn operand(index: usize) -> Self {
        Self { sources: Vec::new(), values: vec![Value::Operand(index)] }
    }

    /// For keys, the columns that determine them.
    pub(super) fn sources<'a>(&self, rows: &'a Rows<'_>) -> Vec<&'a ArrayRef> {
        self.sources.iter().map(|source| rows.operand(*source)).collect()
    }

    /// The values in the rows of `sample`, or in all.
    pub(super) fn values(&self, rows: &Rows<'_>, sample: Option<&[u32]>) -> DfResult<Vec<ArrayRef>> {
        let sample = sample.map(|sample| UInt32Array::from(sample.to_vec()));
        self.values_after(0, rows, sample.as_ref())
    }

    /// As [`Self::values`], without the first `skipped` expressions.
    pub(super) fn values_after(
        &self,
        skipped: usize,
        rows: &Rows<'_>,
        sample: Option<&UInt32Array>,
    ) -> DfResult<Vec<ArrayRef>> {
        let value = |value: &Value| match (value, sample) {
            (Value::Operand(index), None) => Ok(Arc::clone(rows.operand(*index))),
            (Value::Operand(index), Some(sample)) => Ok(take(rows.operand(*index), sample, None)?),
            (Value::Deferred { columns, evaluator }, None) => {
                evaluator.evaluate_one(&rows.batch.project(columns)?)
            }
            (Value::Deferred { columns, evaluator }, Some(sample)) => {
                let (schema, columns, _) = rows.batch.project(columns)?.into_parts();
                let options = RecordBatchOptions::new().with_row_count(Some(sample.len()));
                let columns = take_arrays(&columns, sample, None)?;
                evaluator.evaluate_one(&RecordBatch::try_new_with_options(schema, columns, &options)?)
            }
        };
        self.values.iter().skip(skipped).map(value).collect()
    }
}
