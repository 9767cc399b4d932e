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
use model::invariant::Invariant as _;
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

/// The conditions of an alert, or the tag filter of NO DATA, ready to evaluate. Without any, each row raises.
#[derive(Clone, Debug)]
pub struct AlertCondition {
    inputs: Vec<AlertInput>,
    schema: SchemaRef,
    raise: Test,
    clear: Option<Test>,
}

/// One condition.
#[derive(Clone, Debug)]
struct Test {
    holds: Arc<dyn PhysicalExpr>,
    has_bad_text: Option<Arc<dyn PhysicalExpr>>,
    /// The places of its [`AlertInput::Latest`] among the inputs.
    latest: Vec<usize>,
}

/// What a row means for an alarm.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The condition is true, whatever that of CLEAR WHEN is.
    Raise,
    /// The condition is false, and that of CLEAR WHEN is not true.
    Keep,
    /// The condition is false, and that of CLEAR WHEN is true or missing.
    Clear,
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

impl AlertInput {
    /// The column or tag that has its value.
    #[must_use]
    pub const fn scanned(self) -> Option<ScanColumn> {
        match self {
            Self::Latest(id) => Some(ScanColumn::Column(id)),
            Self::Row(column) => Some(column),
            Self::Now => None,
        }
    }
}

impl AlertCondition {
    /// Compiles those of an alert on a table. The statement of its topic ends in their [`alert_filter`].
    pub fn compile(definition: &TopicDefinition) -> Result<Self> {
        let alert = definition.alert.as_ref();
        let texts = alert.and_then(|it| it.condition.as_deref().zip(it.clear_condition.as_deref()));
        let Some((raise, clear)) = texts else { return Self::of(definition, &definition.sql, None) };
        let select = definition.sql.strip_suffix(&alert_filter(raise, Some(clear)));
        let select = select.invariant("the statement of an alert ends in its conditions")?;
        let [raise, clear] = [raise, clear].map(|text| format!("{select}{}", alert_filter(text, None)));
        Self::of(definition, &raise, Some(&clear))
    }

    /// Compiles the filters of the statements `raise` and `clear` over the columns of `definition`.
    pub(super) fn of(definition: &TopicDefinition, raise: &str, clear: Option<&str>) -> Result<Self> {
        let (extended, inputs) = with_inputs(definition);
        let filter = |sql: &str| {
            let extended = TopicDefinition { sql: sql.to_owned(), ..extended.clone() };
            let Parsed::Query(query) = parse(&extended)? else {
                return Err(Error::of(Code::InvalidTopicQuery));
            };
            Ok(bind(&extended, &query)?.unwrap_or_else(|| lit(true)))
        };
        let (raise, clear) = (filter(raise)?, clear.map(filter).transpose()?);
        let reads =
            |filter: &DfExpr, field: &Field| filter.column_refs().iter().any(|it| it.name == *field.name());
        let watched = watched_column(definition)?.map(AlertInput::Latest);
        let (mut used, mut fields) = (Vec::new(), Vec::new());
        for (input, (scan, field)) in inputs.into_iter().zip(extended.scope("").1) {
            if watched == Some(input) || clear.iter().chain([&raise]).any(|filter| reads(filter, &field)) {
                used.push(input);
                fields.push(match scan {
                    ScanColumn::Tbname => Field::new(field.name(), Arrow::Utf8, true),
                    ScanColumn::Column(_) | ScanColumn::Tag(_) => field,
                });
            }
        }
        let schema = Arc::new(Schema::new(fields));
        let df_schema = DFSchema::try_from(Arc::clone(&schema)).map_err(from_datafusion)?;
        let test = |filter: DfExpr| -> Result<Test> {
            let places = used.iter().zip(schema.fields()).enumerate();
            let places = places.filter(|(_, (input, field))| {
                matches!(input, AlertInput::Latest(_)) && reads(&filter, field)
            });
            let latest = places.map(|(place, _)| place).collect();
            let Strict { condition, has_bad_text } = strict(filter, &df_schema).map_err(from_datafusion)?;
            let physical = |expr: DfExpr| physical_expr(&expr, &df_schema).map_err(from_datafusion);
            Ok(Test {
                holds: physical(condition)?,
                has_bad_text: has_bad_text.map(physical).transpose()?,
                latest,
            })
        };
        let (raise, clear) = (test(raise)?, clear.map(test).transpose()?);
        Ok(Self { inputs: used, schema, raise, clear })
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

    /// The verdict on each row. There is none where the condition fails or is NULL, unless only a missing value makes it so.
    pub fn verdicts(&self, batch: &RecordBatch) -> Result<Vec<Option<Verdict>>> {
        let clears = self.clear.as_ref().map(|test| test.evaluate(batch)).transpose()?;
        let keeps = |row: usize| clears.as_ref().is_some_and(|it| it.is_null(row) || !it.value(row));
        let verdict = |(row, holds): (usize, Option<bool>)| {
            Some(match holds? {
                true => Verdict::Raise,
                false if keeps(row) => Verdict::Keep,
                false => Verdict::Clear,
            })
        };
        Ok(self.raise.evaluate(batch)?.iter().enumerate().map(verdict).collect())
    }
}

impl Test {
    /// It is NULL where the evaluation fails, and false where only a missing value makes it NULL.
    fn evaluate(&self, batch: &RecordBatch) -> Result<BooleanArray> {
        let results = booleans(&self.holds, batch)?;
        if results.null_count() == 0 {
            return Ok(results);
        }
        let has_bad_text = self.has_bad_text.as_ref().map(|expr| booleans(expr, batch)).transpose()?;
        let lacks_only_values = |row: usize| {
            self.latest.iter().filter_map(|place| batch.columns().get(*place)).any(|array| array.is_null(row))
                && has_bad_text.as_ref().is_none_or(|is_bad| is_bad.is_valid(row) && !is_bad.value(row))
        };
        let rows = results.iter().enumerate();
        Ok(rows.map(|(row, holds)| holds.or_else(|| lacks_only_values(row).then_some(false))).collect())
    }
}

/// The end of the statement of an alert's topic. It has both conditions, so that every check of a topic covers them.
#[must_use]
pub fn alert_filter(condition: &str, clear: Option<&str>) -> String {
    format!(" WHERE ({condition}){}", clear.map(|clear| format!(" OR ({clear})")).unwrap_or_default())
}

/// The column after NO DATA IN.
fn watched_column(definition: &TopicDefinition) -> Result<Option<ColumnId>> {
    let Some(name) = definition.alert.as_ref().and_then(|alert| alert.column.as_ref()) else {
        return Ok(None);
    };
    let columns = || definition.columns.iter().filter(|column| !column.is_tag);
    columns().find(|column| column.name == *name).map(|column| Some(column.id)).ok_or_else(|| {
        Error::with(Code::InvalidColumn, name)
            .hint("after NO DATA IN, name a column of the table that is not a tag")
            .hint_case(name, columns().map(|column| column.name.as_str()))
    })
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
