//! The condition of an alert, over the latest values of a table.

use std::sync::Arc;

use arrow::array::{Array as _, ArrayRef, AsArray as _, BooleanArray};
use arrow::compute::cast;
use arrow::record_batch::{RecordBatch, RecordBatchOptions};
use arrow_schema::{DataType as Arrow, Field, Schema, SchemaRef};
use compute::error::from_datafusion;
use compute::expr::physical_expr;
use compute::source::ScanColumn;
use datafusion::common::DFSchema;
use datafusion::logical_expr::{Expr as DfExpr, lit};
use datafusion::physical_expr::PhysicalExpr;
use model::{Code, ColumnId, DataType, DurationLiteral, Error, Result, TimeUnit};
use sql::ast::{Expr, Query};

use crate::binder::{BindContext, Binder, Clause};
use crate::plan::name_alert_inputs;
use crate::topic::failures::evaluate_or_null;
use crate::topic::numbers::{Strict, strict};
use crate::topic::query::topic_select;
use crate::topic::{Parsed, TopicColumn, TopicDefinition, alert, parse, standard};

/// The name of the added column that has the time of evaluation. No stored column has a control character.
const NOW: &str = "\u{1}now";
/// Precedes a column's name in that of the added column that has the row's own value.
const OWN: &str = "\u{1}own ";

/// The filter of an alert's topic, ready to evaluate: its condition, or the tag filter of NO DATA. Without one it is true.
#[derive(Clone, Debug)]
pub struct AlertCondition {
    inputs: Vec<AlertInput>,
    schema: SchemaRef,
    verdict: Arc<dyn PhysicalExpr>,
    has_bad_text: Option<Arc<dyn PhysicalExpr>>,
}

/// What an [`AlertCondition`] reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AlertInput {
    /// The table's latest value in a data column. It is NULL only if there has been none.
    Latest(ColumnId),
    /// What the row itself has: a tag, the table's name, or a data column within IS NULL.
    Row(ScanColumn),
    /// The time of evaluation, in ticks.
    Now,
}

impl AlertCondition {
    /// Compiles the filter of `definition`.
    pub fn compile(definition: &TopicDefinition) -> Result<Self> {
        let Parsed::Query(query) = parse(definition)? else {
            return Err(Error::of(Code::InvalidTopicQuery));
        };
        let (extended, inputs) = with_inputs(definition);
        let filter = bind(&extended, &query)?.unwrap_or_else(|| lit(true));
        let (read, (_, sources)) = (filter.column_refs(), extended.scope(""));
        let (mut used, mut fields) = (Vec::new(), Vec::new());
        for (input, (scan, field)) in inputs.into_iter().zip(sources) {
            if read.iter().any(|column| column.name == *field.name()) {
                used.push(input);
                fields.push(match scan {
                    ScanColumn::Tbname => Field::new(field.name(), Arrow::Utf8, true),
                    ScanColumn::Column(_) | ScanColumn::Tag(_) => field,
                });
            }
        }
        let schema = Arc::new(Schema::new(fields));
        let df_schema = DFSchema::try_from(Arc::clone(&schema)).map_err(from_datafusion)?;
        let Strict { condition, has_bad_text } =
            strict(filter.clone(), &df_schema).map_err(from_datafusion)?;
        let physical = |expr: DfExpr| physical_expr(&expr, &df_schema).map_err(from_datafusion);
        let (verdict, has_bad_text) = (physical(condition)?, has_bad_text.map(physical).transpose()?);
        Ok(Self { inputs: used, schema, verdict, has_bad_text })
    }

    /// What it reads, in the order of [`Self::batch`].
    #[must_use]
    pub fn inputs(&self) -> &[AlertInput] {
        &self.inputs
    }

    /// The input of [`Self::verdicts`]. `array_of` gives `rows` values of an input, which are converted to the type it is given.
    pub fn batch(
        &self,
        rows: usize,
        array_of: &mut dyn FnMut(AlertInput, &Arrow) -> Result<ArrayRef>,
    ) -> Result<RecordBatch> {
        let mut arrays = Vec::with_capacity(self.inputs.len());
        for (input, field) in self.inputs.iter().zip(self.schema.fields()) {
            let array = array_of(*input, field.data_type())?;
            arrays.push(if array.data_type() == field.data_type() {
                array
            } else {
                cast(&array, field.data_type()).map_err(Error::internal)?
            });
        }
        let options = RecordBatchOptions::new().with_row_count(Some(rows));
        RecordBatch::try_new_with_options(Arc::clone(&self.schema), arrays, &options).map_err(Error::internal)
    }

    /// The verdict on each row. It is NULL where the evaluation fails, and false where only a missing value makes it NULL.
    pub fn verdicts(&self, batch: &RecordBatch) -> Result<BooleanArray> {
        let verdicts = booleans(&self.verdict, batch)?;
        if verdicts.null_count() == 0 {
            return Ok(verdicts);
        }
        let has_bad_text = self.has_bad_text.as_ref().map(|expr| booleans(expr, batch)).transpose()?;
        let lacks_only_values = |row: usize| {
            let mut columns = self.inputs.iter().zip(batch.columns());
            columns.any(|(input, array)| matches!(input, AlertInput::Latest(_)) && array.is_null(row))
                && has_bad_text.as_ref().is_none_or(|is_bad| is_bad.is_valid(row) && !is_bad.value(row))
        };
        let rows = verdicts.iter().enumerate();
        Ok(rows.map(|(row, verdict)| verdict.or_else(|| lacks_only_values(row).then_some(false))).collect())
    }
}

fn booleans(expr: &Arc<dyn PhysicalExpr>, batch: &RecordBatch) -> Result<BooleanArray> {
    let values = evaluate_or_null(expr, batch, &mut |_, _| {})?;
    // The literal NULL has a type of its own.
    Ok(values.as_boolean_opt().cloned().unwrap_or_else(|| BooleanArray::new_null(batch.num_rows())))
}

/// `definition` with the added columns, and the meaning of each source of its scope.
fn with_inputs(definition: &TopicDefinition) -> (TopicDefinition, Vec<AlertInput>) {
    let (mut extended, mut inputs) = (definition.clone(), Vec::new());
    for column in &definition.columns {
        inputs.push(match column.is_tag {
            true => AlertInput::Row(ScanColumn::Tag(column.id)),
            false => AlertInput::Latest(column.id),
        });
    }
    for column in definition.columns.iter().filter(|column| !column.is_tag) {
        extended.columns.push(TopicColumn { name: format!("{OWN}{}", column.name), ..column.clone() });
        inputs.push(AlertInput::Row(ScanColumn::Column(column.id)));
    }
    let (name, id) = (NOW.to_owned(), ColumnId(u16::MAX));
    extended.columns.push(TopicColumn { name, id, data_type: DataType::Timestamp, is_tag: false });
    inputs.extend([AlertInput::Now, AlertInput::Row(ScanColumn::Tbname)]);
    (extended, inputs)
}

/// The filter of `query` over the columns of [`with_inputs`].
fn bind(extended: &TopicDefinition, query: &Query) -> Result<Option<DfExpr>> {
    if let Some(query) = query.standard() {
        let mut query = query.clone();
        name_alert_inputs(&mut query, NOW, &|name| own_name(extended, name))?;
        return Ok(standard::plan(extended, &query, &extended.scope("").1)?.filter);
    }
    let (select, table) = topic_select(query)?;
    let Some(mut filter) = select.filter.clone() else { return Ok(None) };
    name_inputs(&mut filter, extended, false);
    let ((scope, _), session) = (extended.scope(&table.name), extended.session()?);
    let cx = BindContext::new(&session);
    alert::verdict(&mut Binder::rows(&cx, &scope, Clause::Where), &filter).map(Some)
}

fn own_name(extended: &TopicDefinition, column: &str) -> Option<String> {
    let name = format!("{OWN}{column}");
    extended.columns.iter().any(|column| column.name == name).then_some(name)
}

/// Makes an expression of the dialect read the added columns.
fn name_inputs(expr: &mut Expr, extended: &TopicDefinition, is_null_tested: bool) {
    let is_column = |name: &str| extended.columns.iter().any(|column| column.name == name);
    let call = match &*expr {
        Expr::Function { name, args, at } if args.is_empty() => Some((name.as_str(), *at)),
        Expr::Column { qualifier: None, name, quoted: false, at } if !is_column(name) => {
            Some((name.as_str(), *at))
        }
        _ => None,
    };
    if let Some((name @ ("now" | "today"), at)) = call {
        let now = Expr::Column { qualifier: None, name: NOW.to_owned(), quoted: true, at };
        let day = Expr::Duration(DurationLiteral { count: 1, unit: TimeUnit::Day });
        *expr = match name {
            "now" => now,
            _ => Expr::Function { name: "timetruncate".to_owned(), args: vec![now, day], at },
        };
        return;
    }
    if is_null_tested
        && let Expr::Column { name, .. } = expr
        && let Some(own) = own_name(extended, name)
    {
        *name = own;
    }
    let is_null_tested = is_null_tested || matches!(expr, Expr::IsNull { .. });
    for operand in expr.operands_mut() {
        name_inputs(operand, extended, is_null_tested);
    }
}
