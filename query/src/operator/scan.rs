//! Vnodes as a DataFusion table: what a plan wants of a relation becomes one [`ScanRequest`] a vnode.

use std::fmt;
use std::sync::Arc;

use arrow::array::{ArrayRef, StringArray};
use arrow::record_batch::{RecordBatch, RecordBatchOptions};
use arrow_schema::{Schema, SchemaRef, SortOptions};
use async_trait::async_trait;
use datafusion::catalog::{Session, TableProvider};
use datafusion::common::tree_node::{TreeNode as _, TreeNodeRecursion};
use datafusion::common::{DFSchema, Result as DfResult, internal_err};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::logical_expr::{Expr, TableProviderFilterPushDown, TableType};
use datafusion::physical_expr::{EquivalenceProperties, PhysicalSortExpr, expressions};
use datafusion::physical_plan::execution_plan::{Boundedness, EmissionType};
use datafusion::physical_plan::metrics::{BaselineMetrics, ExecutionPlanMetricsSet, MetricsSet};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, Partitioning, PhysicalExpr, PlanProperties,
};
use futures::StreamExt as _;
use model::{ColumnId, TableUid, Value};
use serde::{Deserialize, Serialize};

use crate::error::to_datafusion;
use crate::expr::{all_of, conjuncts, physical_expr};
use crate::memory::QueryMemory;
use crate::operator::pushdown::{self, Pushed};
use crate::operator::stored_time::{has_zone, stored_condition, stored_field, stored_schema, with_zones};
use crate::operator::values;
use crate::source::{
    Relations, RowFilter, ScanColumn, ScanOrder, ScanRequest, SelectedTable, Summary, SummedScan,
    TableFilter, TableListRequest, TagCondition, TimeRange, VnodeSource,
};

/// What a plan reads of a relation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Reading {
    /// Its rows.
    Rows,
    /// Its children, one row each, with tags and name only.
    Children,
}

/// A relation as a table of DataFusion.
#[derive(Debug)]
pub(crate) struct VnodeTable {
    pub(crate) relation: TableUid,
    pub(crate) child: Option<TableUid>,
    pub(crate) vnodes: Vec<Arc<dyn VnodeSource>>,
    pub(crate) columns: Vec<ScanColumn>,
    /// Bytes that a value of each may have at most.
    pub(crate) widths: Vec<u32>,
    /// The fields of `columns`. In standard SQL their timestamps have a zone.
    pub(crate) schema: SchemaRef,
    pub(crate) reading: Reading,
    /// Rows are of one table: they come in order of time.
    pub(crate) single: bool,
    /// The column of a composite key: rows of one instant come in its order.
    pub(crate) key: Option<ColumnId>,
    /// The super table's tags in order, as [`SelectedTable`] has their values.
    pub(crate) tag_ids: Arc<[ColumnId]>,
}

impl VnodeTable {
    fn time_index(&self) -> Option<usize> {
        self.columns.iter().position(|c| *c == ScanColumn::Column(ColumnId::TIMESTAMP))
    }

    fn is_column(&self, index: usize, id: ColumnId) -> bool {
        self.columns.get(index) == Some(&ScanColumn::Column(id))
    }

    /// Bytes that a row of these columns may have at most, by what they are declared with.
    pub(crate) fn row_bytes(&self, projection: Option<&[usize]>) -> usize {
        let width = |width: &u32| *width as usize;
        match projection {
            None => self.widths.iter().map(width).fold(0, usize::saturating_add),
            Some(indices) => {
                let widths = indices.iter().filter_map(|index| self.widths.get(*index));
                widths.map(width).fold(0, usize::saturating_add)
            }
        }
    }

    fn time_name(&self) -> Option<&str> {
        self.time_index().and_then(|i| self.schema.fields().get(i)).map(|f| f.name().as_str())
    }

    /// Whether every column of `expr` is a tag or the name.
    fn is_table_condition(&self, expr: &Expr) -> bool {
        let refs = expr.column_refs();
        !refs.is_empty()
            && refs.iter().all(|c| {
                self.schema
                    .index_of(&c.name)
                    .ok()
                    .and_then(|i| self.columns.get(i))
                    .is_some_and(|c| !matches!(c, ScanColumn::Column(_)))
            })
    }

    /// The condition on children that `filters` make together.
    fn table_filter(&self, filters: &[&Expr]) -> DfResult<Option<TableFilter>> {
        let Some(predicate) = all_of(filters.iter().map(|e| (*e).clone()).collect()) else { return Ok(None) };
        let refs = predicate.column_refs();
        let mut columns = Vec::new();
        let mut fields = Vec::new();
        let mut name_column = None;
        for (column, field) in self.columns.iter().zip(self.schema.fields()) {
            if refs.iter().any(|c| &c.name == field.name()) {
                if *column == ScanColumn::Tbname {
                    name_column = Some(field.name().clone());
                }
                columns.push(*column);
                fields.push(stored_field(field));
            }
        }
        let schema = Arc::new(Schema::new(fields));
        let predicate = stored_condition(pushdown::unqualified(predicate)?, &self.schema)?;
        let names = name_column.and_then(|n| pushdown::names(&predicate, &n));
        let (tags, tags_suffice) = tag_conditions(&predicate, &columns, &schema)?;
        let df_schema = DFSchema::try_from(Arc::clone(&schema))?;
        let predicate = physical_expr(&predicate, &df_schema)?;
        Ok(Some(TableFilter { names, tags, tags_suffice, predicate: Some(predicate), columns, schema }))
    }

    /// The condition on rows that `filter` is; `None` if it is about tags too, or cannot be had by itself.
    fn row_filter(&self, filter: &Expr) -> Option<RowFilter> {
        let refs = filter.column_refs();
        let (mut columns, mut fields) = (Vec::new(), Vec::new());
        for (column, field) in self.columns.iter().zip(self.schema.fields()) {
            match column {
                _ if !refs.iter().any(|c| &c.name == field.name()) => {}
                ScanColumn::Column(id) => {
                    columns.push(*id);
                    fields.push(stored_field(field));
                }
                ScanColumn::Tag(_) | ScanColumn::Tbname => return None,
            }
        }
        let schema = Arc::new(Schema::new(fields));
        let df_schema = DFSchema::try_from(Arc::clone(&schema)).ok()?;
        let filter = stored_condition(pushdown::unqualified(filter.clone()).ok()?, &self.schema).ok()?;
        let predicate = physical_expr(&filter, &df_schema).ok()?;
        (!columns.is_empty()).then_some(RowFilter { predicate, columns, schema })
    }

    /// Ticks and children that `filters` (which must all hold) allow, where they say nothing else.
    pub(crate) fn definite<'e>(
        &self,
        filters: impl Iterator<Item = &'e Expr>,
    ) -> DfResult<Option<(TimeRange, Option<TableFilter>)>> {
        let pushed = self.split(filters);
        if !pushed.rows.is_empty() {
            return Ok(None);
        }
        Ok(Some((pushed.time, self.table_filter(&pushed.tables)?)))
    }

    fn split<'e>(&self, filters: impl Iterator<Item = &'e Expr>) -> Pushed<'e> {
        let mut pushed = Pushed::default();
        for filter in filters {
            if self.is_table_condition(filter) {
                pushed.tables.push(filter);
                continue;
            }
            match self.time_name().and_then(|t| pushdown::time_range(filter, t)) {
                Some(bound) => {
                    pushed.time = pushed.time.intersect(bound.range);
                    if !bound.exact {
                        pushed.rows.push(filter);
                    }
                }
                None => pushed.rows.push(filter),
            }
        }
        pushed
    }
}

/// Whether `filter` gives the same result for equal rows wherever it is evaluated.
fn is_self_contained(filter: &Expr) -> bool {
    let needs_plan = filter
        .exists(|part| Ok(matches!(part, Expr::ScalarSubquery(_) | Expr::InSubquery(_) | Expr::Exists(_))));
    !filter.is_volatile() && !filter.contains_outer() && matches!(needs_plan, Ok(false))
}

/// For each tag that `predicate` is about, the parts of it that are about no other column; and whether these are all.
fn tag_conditions(
    predicate: &Expr,
    columns: &[ScanColumn],
    schema: &SchemaRef,
) -> DfResult<(Vec<TagCondition>, bool)> {
    let mut parts = Vec::new();
    conjuncts(predicate, &mut parts);
    let mut of_column: Vec<Vec<Expr>> = vec![Vec::new(); columns.len()];
    let mut suffice = true;
    for part in parts {
        let mut refs = part.column_refs().into_iter();
        let at = match (refs.next(), refs.next()) {
            (Some(column), None) => schema.index_of(&column.name).ok(),
            _ => None,
        };
        let at = at.filter(|at| matches!(columns.get(*at), Some(ScanColumn::Tag(_))));
        match at.and_then(|at| of_column.get_mut(at)) {
            Some(parts) => parts.push(part.clone()),
            None => suffice = false,
        }
    }
    let mut conditions = Vec::new();
    for ((column, parts), field) in columns.iter().zip(of_column).zip(schema.fields()) {
        let ScanColumn::Tag(tag) = column else { continue };
        let Some(predicate) = all_of(parts) else { continue };
        let schema = Arc::new(Schema::new(vec![Arc::clone(field)]));
        let predicate = physical_expr(&predicate, &DFSchema::try_from(Arc::clone(&schema))?)?;
        conditions.push(TagCondition { tag: *tag, predicate, schema });
    }
    Ok((conditions, suffice))
}

#[async_trait]
impl TableProvider for VnodeTable {
    fn schema(&self) -> SchemaRef {
        Arc::clone(&self.schema)
    }

    fn table_type(&self) -> TableType {
        TableType::Base
    }

    fn supports_filters_pushdown(&self, filters: &[&Expr]) -> DfResult<Vec<TableProviderFilterPushDown>> {
        Ok(filters
            .iter()
            .map(|filter| {
                if !is_self_contained(filter) {
                    return TableProviderFilterPushDown::Unsupported;
                }
                let exact = self.is_table_condition(filter)
                    || self
                        .time_name()
                        .and_then(|t| pushdown::time_range(filter, t))
                        .is_some_and(|bound| bound.exact);
                if exact { TableProviderFilterPushDown::Exact } else { TableProviderFilterPushDown::Inexact }
            })
            .collect())
    }

    async fn scan(
        &self,
        _state: &dyn Session,
        projection: Option<&Vec<usize>>,
        filters: &[Expr],
        limit: Option<usize>,
    ) -> DfResult<Arc<dyn ExecutionPlan>> {
        let pushed = self.split(filters.iter());
        let (output, indices) = match projection {
            Some(indices) => (Arc::new(self.schema.project(indices)?), indices.clone()),
            None => (Arc::clone(&self.schema), (0..self.columns.len()).collect()),
        };
        let columns: Vec<_> = indices.iter().filter_map(|index| self.columns.get(*index).copied()).collect();
        // A vnode is never asked for rows without a column: the timestamp stands in and is dropped again.
        let (request_columns, schema) = if columns.is_empty() {
            let index = self.time_index().unwrap_or(0);
            let column = self.columns.get(index).copied().unwrap_or(ScanColumn::Tbname);
            (vec![column], Arc::new(self.schema.project(&[index])?))
        } else {
            (columns, Arc::clone(&output))
        };
        let table_filter = self.table_filter(&pushed.tables)?;
        let limit = limit.filter(|_| pushed.rows.is_empty());
        // A condition that cannot be offered the plan checks all the same.
        let row_filters = pushed.rows.iter().filter_map(|filter| self.row_filter(filter)).collect();
        let request = ScanRequest {
            relation: self.relation,
            child: self.child,
            columns: request_columns,
            schema: stored_schema(schema),
            time: pushed.time,
            table_filter,
            row_filters,
            order: if self.single { ScanOrder::TableTime } else { ScanOrder::Any },
            limit,
            as_of: None,
            memory: QueryMemory::default(),
        };
        let time_name = self.time_name().filter(|_| self.single && self.reading == Reading::Rows);
        let mut ordering: Vec<usize> = time_name.and_then(|n| output.index_of(n).ok()).into_iter().collect();
        if !ordering.is_empty() {
            let key = self.key.and_then(|id| indices.iter().position(|index| self.is_column(*index, id)));
            ordering.extend(key);
        }
        let vnodes = if request.time.is_empty() { Vec::new() } else { self.vnodes.clone() };
        let tag_ids = Arc::clone(&self.tag_ids);
        let scan = VnodeScan::new(vnodes, request, output, self.reading, ordering, tag_ids);
        Ok(Arc::new(VnodeScan { key: self.key, ..scan }))
    }
}

/// The values that differ between executions of a cached plan.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ScanParameters {
    /// The child table to read.
    pub(crate) child: Option<TableUid>,
    /// The children of a super table that WHERE names.
    pub(crate) names: Option<Vec<String>>,
    /// The time range that WHERE selects.
    pub(crate) time: TimeRange,
}

impl ScanParameters {
    /// Leaves a scan as it was planned.
    pub(crate) const NONE: Self = Self { child: None, names: None, time: TimeRange::ALL };
}

/// A [`VnodeScan`] without its vnodes.
#[derive(Clone, Debug)]
pub(crate) struct ScanParts {
    pub(crate) request: ScanRequest,
    pub(crate) output: SchemaRef,
    pub(crate) reading: Reading,
    /// The columns of `output` by which each partition is sorted.
    pub(crate) ordering: Vec<usize>,
    pub(crate) tag_ids: Arc<[ColumnId]>,
    pub(crate) fetch: Option<usize>,
}

/// Reads one vnode per partition.
#[derive(Debug)]
pub(crate) struct VnodeScan {
    vnodes: Vec<Arc<dyn VnodeSource>>,
    request: ScanRequest,
    reading: Reading,
    tag_ids: Arc<[ColumnId]>,
    /// The column of a composite key. Only the optimizer needs it, so fragments do not carry it.
    key: Option<ColumnId>,
    /// Rows that a partition gives at most.
    fetch: Option<usize>,
    metrics: ExecutionPlanMetricsSet,
    properties: Arc<PlanProperties>,
}

impl VnodeScan {
    fn new(
        vnodes: Vec<Arc<dyn VnodeSource>>,
        request: ScanRequest,
        output: SchemaRef,
        reading: Reading,
        ordering: Vec<usize>,
        tag_ids: Arc<[ColumnId]>,
    ) -> Self {
        let mut equivalence = EquivalenceProperties::new(Arc::clone(&output));
        let ordering = ordering.into_iter().filter_map(|index| {
            let column = Arc::new(expressions::Column::new(output.fields().get(index)?.name(), index));
            // The primary key is never NULL, so where NULLs would go does not matter; both spellings are offered.
            let options = SortOptions { descending: false, nulls_first: true };
            Some(PhysicalSortExpr { expr: column, options })
        });
        let ordering: Vec<_> = ordering.collect();
        if !ordering.is_empty() {
            equivalence.add_ordering(ordering);
        }
        let properties = Arc::new(PlanProperties::new(
            equivalence,
            Partitioning::UnknownPartitioning(vnodes.len().max(1)),
            EmissionType::Incremental,
            Boundedness::Bounded,
        ));
        Self {
            vnodes,
            request,
            reading,
            tag_ids,
            key: None,
            fetch: None,
            metrics: ExecutionPlanMetricsSet::new(),
            properties,
        }
    }

    /// A scan of one vnode.
    pub(crate) fn from_parts(parts: ScanParts, vnode: Arc<dyn VnodeSource>) -> Self {
        let ScanParts { request, output, reading, ordering, tag_ids, fetch } = parts;
        Self { fetch, ..Self::new(vec![vnode], request, output, reading, ordering, tag_ids) }
    }

    pub(crate) fn parts(&self) -> ScanParts {
        let ordering = self.properties.output_ordering().into_iter().flatten();
        let ordering = ordering.map_while(|sort| sort.expr.downcast_ref::<expressions::Column>());
        ScanParts {
            request: self.request.clone(),
            output: self.schema(),
            reading: self.reading,
            ordering: ordering.map(expressions::Column::index).collect(),
            tag_ids: Arc::clone(&self.tag_ids),
            fetch: self.fetch,
        }
    }

    /// The vnode of each partition.
    pub(crate) fn vnodes(&self) -> &[Arc<dyn VnodeSource>] {
        &self.vnodes
    }

    /// A fresh copy of a cached scan, bound to `parameters` and to the vnodes of `relations`.
    pub(crate) fn bind(&self, parameters: &ScanParameters, relations: &Relations) -> Self {
        let mut request = self.request.clone();
        request.child = parameters.child.or(request.child);
        if let Some(names) = &parameters.names {
            request.table_filter = Some(TableFilter::among(request.table_filter, names));
        }
        if self.gives_rows() {
            request.time = request.time.intersect(parameters.time);
        }
        let vnodes = relations.vnodes(request.relation, request.child);
        let vnodes = if request.time.is_empty() { Vec::new() } else { vnodes };
        Self { vnodes, ..self.with_request(request) }
    }

    /// The same scan, not yet run, with another request.
    fn with_request(&self, request: ScanRequest) -> Self {
        Self {
            vnodes: self.vnodes.clone(),
            request,
            reading: self.reading,
            tag_ids: Arc::clone(&self.tag_ids),
            key: self.key,
            fetch: self.fetch,
            metrics: ExecutionPlanMetricsSet::new(),
            properties: Arc::clone(&self.properties),
        }
    }

    /// The same scan, delivering table by table, each in the order of its primary key.
    pub(crate) fn in_table_order(&self) -> Self {
        self.with_request(ScanRequest { order: ScanOrder::TableTime, ..self.request.clone() })
    }

    /// The column that follows the timestamp in the primary key.
    pub(crate) fn composite_key(&self) -> Option<ColumnId> {
        self.key
    }

    /// Columns of its batches, where it has any.
    pub(crate) fn columns(&self) -> &[ScanColumn] {
        &self.request.columns
    }

    /// Whether it gives rows of tables, one table after the other, rather than the tables.
    pub(crate) fn gives_rows(&self) -> bool {
        self.reading == Reading::Rows
    }

    /// Whether every row that it gives is wanted, so that sums of them are as good.
    pub(crate) fn can_sum(&self) -> bool {
        let request = &self.request;
        // The tags of summed blocks keep their stored types.
        let schema = self.schema();
        let has_zoned_tag = request
            .columns
            .iter()
            .zip(schema.fields())
            .any(|(column, field)| matches!(column, ScanColumn::Tag(_)) && has_zone(field));
        self.gives_rows()
            && !has_zoned_tag
            && request.row_filters.is_empty()
            && request.limit.is_none()
            && self.fetch.is_none()
    }

    /// As [`ExecutionPlan::execute`], with what `summary` allows in place of rows. `None` where there is no vnode.
    pub(crate) fn execute_summed(
        &self,
        partition: usize,
        summary: &Summary,
        context: &TaskContext,
    ) -> DfResult<Option<SummedScan>> {
        let Some(vnode) = self.vnodes.get(partition) else { return Ok(None) };
        let request = self.request(context);
        let scanned = vnode.scan_summed(request, summary).map_err(to_datafusion)?;
        Ok(Some(SummedScan { rows: self.rows(partition, scanned.rows), ..scanned }))
    }

    fn request(&self, context: &TaskContext) -> ScanRequest {
        ScanRequest { memory: QueryMemory::of(context), ..self.request.clone() }
    }

    /// Rows of a vnode as those of this node.
    fn rows(&self, partition: usize, rows: SendableRecordBatchStream) -> SendableRecordBatchStream {
        let schema = self.schema();
        let drop_columns = schema.fields().is_empty();
        let baseline = BaselineMetrics::new(&self.metrics, partition);
        let output = Arc::clone(&schema);
        let rows = rows.map(move |batch| {
            let batch = batch?;
            baseline.record_output(batch.num_rows());
            if drop_columns { without_columns(&batch) } else { with_zones(batch, &output) }
        });
        Box::pin(RecordBatchStreamAdapter::new(schema, rows))
    }

    fn children(&self, vnode: &dyn VnodeSource) -> DfResult<SendableRecordBatchStream> {
        let ScanRequest { relation, table_filter, columns, schema, .. } = self.request.clone();
        let request = TableListRequest { stable: relation, filter: table_filter };
        let (tables, tag_ids) = (vnode.tables(request).map_err(to_datafusion)?, Arc::clone(&self.tag_ids));
        let drop_columns = self.schema().fields().is_empty();
        let batches = tables.map(move |tables| {
            let batch = table_batch(&tables.map_err(to_datafusion)?, &tag_ids, &columns, &schema)?;
            if drop_columns { without_columns(&batch) } else { Ok(batch) }
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), futures::stream::iter(batches))))
    }
}

impl DisplayAs for VnodeScan {
    fn fmt_as(&self, _t: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let TimeRange { first, last_inclusive } = self.request.time;
        write!(f, "VnodeScan: vnodes={}, reading={:?}", self.vnodes.len(), self.reading)?;
        if self.request.time != TimeRange::ALL {
            write!(f, ", time=[{first}, {last_inclusive}]")?;
        }
        if let Some(filter) = &self.request.table_filter {
            if let Some(names) = &filter.names {
                write!(f, ", tables={names:?}")?;
            }
            if let Some(predicate) = &filter.predicate {
                write!(f, ", tables where {predicate}")?;
            }
        }
        for filter in &self.request.row_filters {
            write!(f, ", rows where {}", filter.predicate)?;
        }
        if let Some(limit) = self.request.limit {
            write!(f, ", limit={limit}")?;
        }
        Ok(())
    }
}

impl ExecutionPlan for VnodeScan {
    fn name(&self) -> &str {
        "VnodeScan"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        Vec::new()
    }

    fn apply_expressions(
        &self,
        _f: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> DfResult<TreeNodeRecursion>,
    ) -> DfResult<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn with_new_children(
        self: Arc<Self>,
        _children: Vec<Arc<dyn ExecutionPlan>>,
    ) -> DfResult<Arc<dyn ExecutionPlan>> {
        Ok(self)
    }

    fn metrics(&self) -> Option<MetricsSet> {
        Some(self.metrics.clone_inner())
    }

    fn fetch(&self) -> Option<usize> {
        self.fetch
    }

    fn with_fetch(&self, limit: Option<usize>) -> Option<Arc<dyn ExecutionPlan>> {
        let mut request = self.request.clone();
        if request.row_filters.is_empty() {
            request.limit = request.limit.into_iter().chain(limit).min();
        }
        Some(Arc::new(Self { fetch: limit, ..self.with_request(request) }))
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> DfResult<SendableRecordBatchStream> {
        let schema = self.schema();
        let Some(vnode) = self.vnodes.get(partition) else {
            let empty = futures::stream::empty();
            return Ok(Box::pin(RecordBatchStreamAdapter::new(schema, empty)));
        };
        if self.reading == Reading::Children {
            return Ok(truncated(VnodeScan::children(self, vnode.as_ref())?, self.fetch));
        }
        let rows = vnode.scan(self.request(&context)).map_err(to_datafusion)?;
        Ok(truncated(self.rows(partition, rows), self.fetch))
    }
}

/// Ends a stream after so many rows: a vnode may give more than the limit that it was told.
fn truncated(stream: SendableRecordBatchStream, fetch: Option<usize>) -> SendableRecordBatchStream {
    let Some(fetch) = fetch else { return stream };
    let schema = stream.schema();
    let stream = futures::stream::try_unfold((stream, fetch), |(mut stream, left)| async move {
        if left == 0 {
            return Ok(None);
        }
        match stream.next().await.transpose()? {
            None => Ok(None),
            Some(batch) => {
                let batch = if batch.num_rows() > left { batch.slice(0, left) } else { batch };
                let left = left - batch.num_rows();
                Ok(Some((batch, (stream, left))))
            }
        }
    });
    Box::pin(RecordBatchStreamAdapter::new(schema, stream))
}

fn without_columns(batch: &RecordBatch) -> DfResult<RecordBatch> {
    let options = RecordBatchOptions::new().with_row_count(Some(batch.num_rows()));
    Ok(RecordBatch::try_new_with_options(Arc::new(Schema::empty()), vec![], &options)?)
}

/// One row a child: the batch over which a [`TableFilter`] is evaluated, and what a listing of children gives.
///
/// `tag_ids` are the super table's tags in order; `columns` are tags and the name, `schema` their fields.
pub fn table_batch(
    tables: &[SelectedTable],
    tag_ids: &[ColumnId],
    columns: &[ScanColumn],
    schema: &SchemaRef,
) -> DfResult<RecordBatch> {
    let mut arrays: Vec<ArrayRef> = Vec::with_capacity(columns.len());
    for (column, field) in columns.iter().zip(schema.fields()) {
        arrays.push(match column {
            ScanColumn::Tbname => {
                let names: StringArray = tables.iter().map(|t| Some(&*t.name)).collect();
                arrow::compute::cast(&names, field.data_type())?
            }
            ScanColumn::Tag(id) => {
                let place = tag_ids.iter().position(|t| t == id);
                let values = tables.iter().map(|t| {
                    let value = place.and_then(|place| t.tags.get(place));
                    value.unwrap_or(&Value::Null)
                });
                values::array(values, field.data_type())?
            }
            ScanColumn::Column(_) => return internal_err!("a child has no column values"),
        });
    }
    let options = RecordBatchOptions::new().with_row_count(Some(tables.len()));
    Ok(RecordBatch::try_new_with_options(Arc::clone(schema), arrays, &options)?)
}
