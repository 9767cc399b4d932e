//! Topics over a SELECT: a filter and a projection of one table's rows.

use std::sync::Arc;

use arrow::array::{Array, AsArray, BooleanArray};
use arrow::record_batch::{RecordBatch, RecordBatchOptions};
use arrow_schema::{DataType as Arrow, Field, Schema, SchemaRef};
use compute::error::from_datafusion;
use compute::expr::{in_default_policy, physical_expr};
use compute::function::{self, json};
use compute::source::{RelationKind, ScanColumn};
use datafusion::common::DFSchema;
use datafusion::logical_expr::{Expr as DfExpr, Operator};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::BinaryExpr;
use model::alert::Alert;
use model::{Code, Error, Result, SqlDialect, TableSchema};
use sql::ast::{Expr, ObjectName, Query, Select, SetExpr, StandardQuery, TableRef};

use crate::binder::clauses::bind_items;
use crate::binder::items::expand;
use crate::binder::visit::any;
use crate::binder::{BindContext, Binder, Clause};
use crate::plan::{OutputColumn, Relations, Session, no_table, plan};
use crate::topic::failures::{Failures, Part};
use crate::topic::{AlertCondition, Parsed, TopicColumn, TopicDefinition, alert, parse, required, standard};

/// A topic over a SELECT, ready to evaluate.
#[derive(Clone, Debug)]
pub struct CompiledTopic {
    definition: TopicDefinition,
    columns: Vec<ScanColumn>,
    input: SchemaRef,
    output: Vec<OutputColumn>,
    schema: SchemaRef,
    filter: Option<Arc<dyn PhysicalExpr>>,
    projection: Vec<Arc<dyn PhysicalExpr>>,
}

/// The select list of either mode. The vectors have one item for each column.
pub(super) struct Projection {
    pub output: Vec<OutputColumn>,
    pub types: Vec<Arrow>,
    pub values: Vec<DfExpr>,
}

impl CompiledTopic {
    /// Checks and compiles the SELECT of a new topic. `sql` is the statement to keep: CREATE TOPIC or RELOAD TOPIC's
    /// SELECT.
    ///
    /// # Errors
    /// What the SELECT itself is refused for; `Code::InvalidTopicQuery` for what a topic may not contain;
    /// `Code::DatabaseNotExist` for system tables.
    pub fn create(query: &Query, sql: &str, relations: &Relations, session: &Session) -> Result<Self> {
        check_sql(query, relations, session)?;
        let (dialect, name) = match query.standard().map(|query| query.tables.as_slice()) {
            Some([name]) => (SqlDialect::Standard, name),
            Some(_) => return Err(Error::of(Code::InvalidTopicQuery)),
            None => (SqlDialect::Tdengine, topic_select(query)?.1),
        };
        let relation = relations.get(name)?;
        if matches!(relation.kind, RelationKind::System { .. }) {
            return Err(no_table(Code::DatabaseNotExist, name));
        }
        Self::compiled(TopicDefinition::new(dialect, sql, relation, session)?, query)
    }

    /// Compiles a definition read from the log.
    pub fn compile(definition: TopicDefinition) -> Result<Self> {
        let Parsed::Query(query) = parse(&definition)? else {
            return Err(Error::of(Code::InvalidTopicQuery));
        };
        Self::compiled(definition, &query)
    }

    /// This topic as that of an alert. It ignores its select list, and delivers every row as the table's name, the verdict of
    /// its filter, the timestamp, and the other columns and tags that the filter reads.
    pub fn for_alert(self, alert: Alert) -> Result<Self> {
        let definition = TopicDefinition { alert: Some(alert), ..self.definition };
        AlertCondition::compile(&definition)?;
        Self::compile(definition)
    }

    /// This topic for the types that MODIFY COLUMN has given its columns in `schema`; `None` if none was converted.
    ///
    /// # Errors
    /// If the query does not work with the new types.
    pub fn retyped(&self, schema: &TableSchema) -> Result<Option<Self>> {
        let new_type = |column: &TopicColumn| {
            let (_, now) = schema.column_by_id(column.id)?;
            column.data_type.was_changed_to(now.data_type).then_some(now.data_type)
        };
        if self.definition.columns.iter().all(|column| new_type(column).is_none()) {
            return Ok(None);
        }
        let mut definition = self.definition.clone();
        for column in &mut definition.columns {
            column.data_type = new_type(column).unwrap_or(column.data_type);
        }
        Self::compile(definition).map(Some)
    }

    /// This topic without the children of other retention policies than `default`; `None` if it reads all that `schema` can
    /// have. The table usually gets its tag `_rp` after the topic was created, so the statement cannot have this condition.
    pub fn in_policy(&self, schema: &TableSchema, default: &str) -> Result<Option<Self>> {
        const POLICY: &str = "#policy";
        let Some(tag) = schema.policy_tag().filter(|_| self.definition.reads_default_policy) else {
            return Ok(None);
        };
        let mut topic = self.clone();
        let field = Arc::new(Field::new(POLICY, Arrow::Utf8, true));
        topic.input =
            Arc::new(Schema::new(Vec::from_iter(self.input.fields().iter().cloned().chain([field]))));
        topic.columns.push(ScanColumn::Tag(tag.id));
        let df_schema = DFSchema::try_from(Arc::clone(&topic.input)).map_err(from_datafusion)?;
        let mut filter =
            physical_expr(&in_default_policy(POLICY, default), &df_schema).map_err(from_datafusion)?;
        if let Some(own) = topic.filter.take() {
            filter = Arc::new(BinaryExpr::new(filter, Operator::And, own));
        }
        topic.filter = Some(filter);
        Ok(Some(topic))
    }

    fn compiled(definition: TopicDefinition, query: &Query) -> Result<Self> {
        if let Some(query) = query.standard() {
            return Self::of_standard(definition, query);
        }
        let (select, name) = topic_select(query)?;
        Self::of_dialect(definition, select, &name.name)
    }

    fn of_standard(definition: TopicDefinition, query: &StandardQuery) -> Result<Self> {
        let (_, sources) = definition.scope("");
        let planned = standard::plan(&definition, query, &sources)?;
        let (output, values): (Vec<_>, Vec<_>) = planned.items.into_iter().unzip();
        let types = output.iter().map(|column| column.data_type.arrow(column.precision)).collect();
        Self::new(definition, sources, planned.filter, Projection { output, types, values })
    }

    fn of_dialect(definition: TopicDefinition, select: &Select, table: &str) -> Result<Self> {
        let alias = match &select.from {
            Some(TableRef::Table { alias: Some(alias), .. }) => alias,
            _ => table,
        };
        let (scope, sources) = definition.scope(alias);
        let session = definition.session()?;
        let cx = BindContext::new(&session);
        let filter = match &select.filter {
            Some(filter) if definition.alert.is_some() => {
                Some(alert::verdict(&mut Binder::rows(&cx, &scope, Clause::Where), filter)?)
            }
            Some(filter) => Some(Binder::rows(&cx, &scope, Clause::Where).condition(filter, true)?),
            None => None,
        };
        let items = expand(&select.items, &scope)?;
        let bound = bind_items(&mut Binder::rows(&cx, &scope, Clause::Select), &items)?;
        let values = bound.iter().map(|i| json::printed(i.value.clone()).expr).collect();
        let output: Vec<OutputColumn> = bound
            .iter()
            .map(|i| OutputColumn {
                name: i.name.clone(),
                data_type: i.value.ty.declared(),
                precision: i.value.ty.precision,
                logical_type: None,
            })
            .collect();
        let types = bound.iter().map(|i| i.value.ty.arrow()).collect();
        Self::new(definition, sources, filter, Projection { output, types, values })
    }

    fn new(
        definition: TopicDefinition,
        sources: Vec<(ScanColumn, Field)>,
        filter: Option<DfExpr>,
        projection: Projection,
    ) -> Result<Self> {
        let (filter, Projection { output, types, values }) = match &definition.alert {
            Some(alert) => {
                let mut needed = Vec::new();
                // The filter lacks the column of NO DATA, and of two conditions it may be simplified to one.
                if alert.column.is_some() || alert.clear_condition.is_some() {
                    let condition = AlertCondition::compile(&definition)?;
                    needed.extend(condition.inputs().iter().filter_map(|input| input.scanned()));
                }
                (None, alert::projection(&definition, &sources, filter, &needed))
            }
            None => (filter, projection),
        };
        let (columns, input) = required(sources, filter.iter().chain(&values));
        let df_schema = DFSchema::try_from(Arc::clone(&input)).map_err(from_datafusion)?;
        let physical = |e: &_| physical_expr(e, &df_schema).map_err(from_datafusion);
        let filter = filter.as_ref().map(physical).transpose()?;
        let projection = values.iter().map(physical).collect::<Result<Vec<_>>>()?;
        let fields: Vec<Field> = output
            .iter()
            .zip(types)
            .map(|(column, data_type)| Field::new(&column.name, data_type, true))
            .collect();
        let schema = Arc::new(Schema::new(fields));
        Ok(Self { definition, columns, input, output, schema, filter, projection })
    }

    /// What to keep in the log.
    #[must_use]
    pub fn definition(&self) -> &TopicDefinition {
        &self.definition
    }

    /// Columns, tags and name that [`Self::evaluate`] wants, in this order. A column that a write did not supply, or that
    /// is no more, is a column of NULLs.
    #[must_use]
    pub fn required(&self) -> &[ScanColumn] {
        &self.columns
    }

    /// Schema of the batches that [`Self::evaluate`] takes. The name of the table is Dictionary(Int32, Utf8).
    #[must_use]
    pub fn input_schema(&self) -> SchemaRef {
        Arc::clone(&self.input)
    }

    /// Columns of the rows that consumers get.
    #[must_use]
    pub fn columns(&self) -> &[OutputColumn] {
        &self.output
    }

    /// Their Arrow schema; names may repeat.
    #[must_use]
    pub fn schema(&self) -> SchemaRef {
        Arc::clone(&self.schema)
    }

    /// The rows of `batch` that pass, as consumers get them.
    ///
    /// `batch` has the columns of [`Self::required`] in order; names do not matter. An expression that fails on a row
    /// gives NULL, and is counted in `failures`.
    pub fn evaluate(&self, batch: &RecordBatch, failures: &mut Failures) -> Result<RecordBatch> {
        let mask = self.mask(batch, failures)?;
        self.project(&filtered(batch, mask.as_ref())?, failures)
    }

    /// As [`Self::evaluate`], with the position in `batch` of each row that passes, in ascending order.
    pub fn evaluate_with_positions(
        &self,
        batch: &RecordBatch,
        failures: &mut Failures,
    ) -> Result<(RecordBatch, Vec<usize>)> {
        let mask = self.mask(batch, failures)?;
        let positions = match &mask {
            Some(mask) => mask.values().set_indices().filter(|row| mask.is_valid(*row)).collect(),
            None => (0..batch.num_rows()).collect(),
        };
        Ok((self.project(&filtered(batch, mask.as_ref())?, failures)?, positions))
    }

    fn project(&self, passed: &RecordBatch, failures: &mut Failures) -> Result<RecordBatch> {
        let rows = passed.num_rows();
        let mut columns = Vec::with_capacity(self.projection.len());
        for (expr, field) in self.projection.iter().zip(self.schema.fields()) {
            let value = failures.evaluate(Part::Column(field.name()), expr, &self.input, passed)?;
            let value = if value.data_type() == field.data_type() {
                value
            } else {
                arrow::compute::cast(&value, field.data_type()).map_err(Error::internal)?
            };
            columns.push(value);
        }
        let options = RecordBatchOptions::new().with_row_count(Some(rows));
        RecordBatch::try_new_with_options(Arc::clone(&self.schema), columns, &options)
            .map_err(Error::internal)
    }

    /// The filter's verdict on each row, or `None` if all pass.
    fn mask(&self, batch: &RecordBatch, failures: &mut Failures) -> Result<Option<BooleanArray>> {
        let Some(filter) = &self.filter else { return Ok(None) };
        let mask = failures.evaluate(Part::Filter, filter, &self.input, batch)?;
        let mask = mask.as_boolean();
        Ok((mask.null_count() > 0 || mask.true_count() < mask.len()).then(|| mask.clone()))
    }
}

/// The rows for which `mask` is true. NULL does not pass.
fn filtered(batch: &RecordBatch, mask: Option<&BooleanArray>) -> Result<RecordBatch> {
    let Some(mask) = mask else { return Ok(batch.clone()) };
    arrow::compute::filter_record_batch(batch, mask).map_err(Error::internal)
}

/// The errors that the statement would give as a query come first.
fn check_sql(query: &Query, relations: &Relations, session: &Session) -> Result<()> {
    match plan(query, relations, session) {
        Ok(_) => Ok(()),
        // What is not built as a query is refused as a topic all the same, with the topic's own error.
        Err(error) if matches!(error.code(), Code::NotSupported | Code::SelectListOnly) => Ok(()),
        Err(error) => Err(error),
    }
}

/// The one SELECT over one table that a topic may be.
pub(super) fn topic_select(query: &Query) -> Result<(&Select, &ObjectName)> {
    let refused = || Error::of(Code::InvalidTopicQuery);
    let SetExpr::Select(select) = &query.body else { return Err(refused()) };
    let Some(TableRef::Table { name, .. }) = &select.from else { return Err(refused()) };
    let clauses = !query.order_by.is_empty()
        || query.limit.is_some()
        || query.slimit.is_some()
        || select.distinct
        || select.tags_only
        || !select.partition_by.is_empty()
        || !select.group_by.is_empty()
        || select.having.is_some()
        || select.window.is_some()
        || select.interp.is_some()
        || select.fill.is_some();
    let reads_other_rows = |part: &Expr| match part {
        Expr::Function { name, .. } => function::is_non_scalar(name),
        Expr::Over { .. } | Expr::Subquery { .. } => true,
        _ => false,
    };
    if clauses || select.expressions().into_iter().any(|expr| any(expr, reads_other_rows)) {
        return Err(refused());
    }
    Ok((select, name))
}
