//! The plan node that reads vnodes. It sends the same [`ScanRequest`] to each.

mod estimate;
mod listing;
mod table;
mod tag_values;

use std::fmt;
use std::sync::Arc;

use arrow::array::{ArrayRef, StringArray};
use arrow::record_batch::{RecordBatch, RecordBatchOptions};
use arrow_schema::{DataType, FieldRef, Schema, SchemaRef, SortOptions};
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{Result as DfResult, internal_err};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::{EquivalenceProperties, PhysicalSortExpr, expressions};
use datafusion::physical_plan::execution_plan::{Boundedness, EmissionType};
use datafusion::physical_plan::metrics::{BaselineMetrics, ExecutionPlanMetricsSet, MetricsSet};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, Partitioning, PhysicalExpr, PlanProperties, Statistics,
    StatisticsArgs,
};
use futures::StreamExt as _;
use model::{ColumnId, TableUid, Value};
use serde::{Deserialize, Serialize};

pub use self::table::VnodeTable;
pub use self::tag_values::TagValues;
use crate::error::{Invariant as _, to_datafusion};
use crate::memory::QueryMemory;
use crate::operator::stored_time::{has_zone, with_zones};
use crate::operator::values;
use crate::source::{
    RelationSize, Relations, ScanBounds, ScanColumn, ScanOrder, ScanRequest, SelectedTable, Summary,
    SummedScan, TableFilter, TableListRequest, TimeRange, TopN, VnodeSource,
};

/// What a plan reads of a relation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reading {
    /// Its rows.
    Rows,
    /// Its children, one row each, with tags and name only.
    Children,
}

/// The values that differ between executions of a cached plan.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScanParameters {
    /// The child table to read.
    pub child: Option<TableUid>,
    /// The children of a super table that WHERE names.
    pub names: Option<Vec<String>>,
    /// The tag values that WHERE requires.
    pub tags: Vec<TagValues>,
    /// The time range that WHERE selects.
    pub time: TimeRange,
}

impl ScanParameters {
    /// Leaves a scan as it was planned.
    pub const NONE: Self = Self { child: None, names: None, tags: Vec::new(), time: TimeRange::ALL };
}

/// A [`VnodeScan`] without its vnodes.
#[derive(Clone, Debug)]
pub struct ScanParts {
    /// What each vnode is asked for.
    pub request: ScanRequest,
    /// The schema of the scan's batches.
    pub output: SchemaRef,
    /// How the rows are read.
    pub reading: Reading,
    /// The columns of `output` by which each partition is sorted.
    pub ordering: Vec<usize>,
    /// The ids of the table's tags.
    pub tag_ids: Arc<[ColumnId]>,
    /// The most rows to return.
    pub fetch: Option<usize>,
}

/// Reads one vnode per partition.
#[derive(Debug)]
pub struct VnodeScan {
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
        ordering: Vec<PhysicalSortExpr>,
        tag_ids: Arc<[ColumnId]>,
    ) -> Self {
        let mut equivalence = EquivalenceProperties::new(Arc::clone(&output));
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

    /// A scan of one vnode. `parts` may come from another node.
    pub fn from_parts(parts: ScanParts, vnode: Arc<dyn VnodeSource>) -> DfResult<Self> {
        let ScanParts { request, output, reading, ordering, tag_ids, fetch } = parts;
        let ordering = ascending(&output, &ordering)?;
        Ok(Self { fetch, ..Self::new(vec![vnode], request, output, reading, ordering, tag_ids) })
    }

    /// The description from which [`Self::from_parts`] rebuilds the scan.
    pub fn parts(&self) -> ScanParts {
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
    pub fn vnodes(&self) -> &[Arc<dyn VnodeSource>] {
        &self.vnodes
    }

    /// The same scan of as many other vnodes.
    pub fn with_vnodes(&self, vnodes: Vec<Arc<dyn VnodeSource>>) -> Self {
        Self { vnodes, ..self.with_request(self.request.clone()) }
    }

    /// The relation that it reads, and the child if it reads only one.
    pub fn uids(&self) -> (TableUid, Option<TableUid>) {
        (self.request.relation, self.request.child)
    }

    /// A fresh copy of a cached scan, bound to `parameters` and to the vnodes of `relations`.
    pub fn bind(&self, parameters: &ScanParameters, relations: &Relations) -> DfResult<Self> {
        let mut request = self.request.clone();
        request.child = parameters.child.or(request.child);
        for tag in &parameters.tags {
            request.table_filter = Some(tag.narrow(request.table_filter)?);
        }
        if let Some(names) = &parameters.names {
            request.table_filter = Some(TableFilter::among(request.table_filter, names));
        }
        if self.gives_rows() {
            request.time = request.time.intersect(parameters.time);
        }
        let vnodes = relations.vnodes(request.relation, request.child);
        let vnodes = vnodes.invariant("a cached plan scans only the tables of its query")?;
        let vnodes = if request.time.is_empty() { Vec::new() } else { vnodes.to_vec() };
        Ok(Self { vnodes, ..self.with_request(request) })
    }

    /// The same scan within a stream's `bounds`.
    pub fn bounded(&self, bounds: &Arc<ScanBounds>) -> Self {
        let time = self.request.time.intersect(bounds.time);
        let scan =
            self.with_request(ScanRequest { time, bounds: Some(Arc::clone(bounds)), ..self.request.clone() });
        if time.is_empty() { Self { vnodes: Vec::new(), ..scan } } else { scan }
    }

    pub(crate) fn bounds(&self) -> Option<&Arc<ScanBounds>> {
        self.request.bounds.as_ref()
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

    /// The timestamps that it reads.
    pub(crate) fn time(&self) -> TimeRange {
        self.request.time
    }

    /// The same scan with the vnode of `partition` [pinned](VnodeSource::pinned). It shares the metrics of this one.
    pub(crate) fn pinned(&self, partition: usize) -> Self {
        let mut scan = Self { metrics: self.metrics.clone(), ..self.with_request(self.request.clone()) };
        if let Some(vnode) = scan.vnodes.get_mut(partition)
            && let Some(pinned) = vnode.pinned()
        {
            *vnode = pinned;
        }
        scan
    }

    /// The same scan of another time range and, if there are `names`, of those children in place of its own.
    pub(crate) fn elsewhere(&self, time: TimeRange, names: Option<&[String]>) -> Self {
        let mut request = ScanRequest { time, ..self.request.clone() };
        if let Some(names) = names {
            request.table_filter = Some(TableFilter::among(None, names));
        }
        self.with_request(request)
    }

    /// The same scan for a caller that needs only `top`, in no particular order. `None` if it has a limit already.
    pub(crate) fn with_top(&self, top: TopN) -> Option<Self> {
        let is_limited = self.fetch.is_some() || self.request.limit.is_some() || self.request.top.is_some();
        (self.gives_rows() && !is_limited).then(|| {
            let request = ScanRequest { top: Some(top), order: ScanOrder::Any, ..self.request.clone() };
            let (vnodes, tag_ids) = (self.vnodes.clone(), Arc::clone(&self.tag_ids));
            Self {
                key: self.key,
                ..Self::new(vnodes, request, self.schema(), self.reading, Vec::new(), tag_ids)
            }
        })
    }

    /// The same scan with its tags, and the text and binary columns of rows, as dictionaries. It shares the metrics of
    /// this one. `None` if it has no such column.
    pub(crate) fn with_dictionaries(&self) -> Option<Self> {
        let output = self.schema();
        let is_wanted = |(column, field): (&ScanColumn, &FieldRef)| match column {
            ScanColumn::Tag(_) => !has_zone(field),
            _ => self.gives_rows() && matches!(field.data_type(), DataType::Utf8 | DataType::Binary),
        };
        let wanted: Vec<bool> = self.columns().iter().zip(output.fields()).map(is_wanted).collect();
        let encoded = |schema: &Schema| {
            let fields = schema.fields().iter().zip(&wanted).map(|(field, is_wanted)| {
                let dictionary =
                    DataType::Dictionary(DataType::Int32.into(), field.data_type().clone().into());
                if *is_wanted {
                    Arc::new(field.as_ref().clone().with_data_type(dictionary))
                } else {
                    Arc::clone(field)
                }
            });
            Arc::new(Schema::new(fields.collect::<Vec<_>>()))
        };
        wanted.contains(&true).then(|| {
            let equivalence = EquivalenceProperties::new(encoded(&output));
            let properties = Arc::new(self.properties.as_ref().clone().with_eq_properties(equivalence));
            let request = ScanRequest { schema: encoded(&self.request.schema), ..self.request.clone() };
            Self { properties, metrics: self.metrics.clone(), ..self.with_request(request) }
        })
    }

    /// The column that follows the timestamp in the primary key.
    pub(crate) fn composite_key(&self) -> Option<ColumnId> {
        self.key
    }

    /// Columns of its batches, where it has any.
    pub fn columns(&self) -> &[ScanColumn] {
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
            && request.top.is_none()
            && self.fetch.is_none()
    }

    /// As [`ExecutionPlan::execute`], with what `summary` allows in place of rows. `None` where there is no vnode.
    pub(crate) fn execute_summed(
        &self,
        partition: usize,
        summary: &Summary,
        context: &TaskContext,
    ) -> DfResult<Option<SummedScan>> {
        let Some(vnode) = self.vnode(partition)? else { return Ok(None) };
        let request = self.request(context);
        let scanned = vnode.scan_summed(request, summary).map_err(to_datafusion)?;
        Ok(Some(SummedScan { rows: self.rows(partition, scanned.rows), ..scanned }))
    }

    /// `None` for a scan without vnodes, which still has one partition.
    fn vnode(&self, partition: usize) -> DfResult<Option<&Arc<dyn VnodeSource>>> {
        if self.vnodes.is_empty() {
            return Ok(None);
        }
        self.vnodes.get(partition).invariant("each partition of a scan has a vnode").map(Some)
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
        let drop_columns = self.schema().fields().is_empty();
        let output =
            move |batch: DfResult<RecordBatch>| if drop_columns { without_columns(&batch?) } else { batch };
        if let Some(batches) = vnode.table_stream(&self.request).map_err(to_datafusion)? {
            return Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), batches.map(output))));
        }
        let batches: Box<dyn Iterator<Item = DfResult<RecordBatch>> + Send> =
            if let Some(batches) = vnode.table_batches(&self.request).map_err(to_datafusion)? {
                Box::new(batches.map(|batch| batch.map_err(to_datafusion)))
            } else {
                let ScanRequest { relation, table_filter, columns, schema, .. } = self.request.clone();
                let request = TableListRequest { stable: relation, filter: table_filter };
                let (tables, tag_ids) =
                    (vnode.tables(request).map_err(to_datafusion)?, Arc::clone(&self.tag_ids));
                Box::new(tables.map(move |tables| {
                    table_batch(&tables.map_err(to_datafusion)?, &tag_ids, &columns, &schema)
                }))
            };
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), futures::stream::iter(batches.map(output)))))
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
        if let Some(top) = &self.request.top {
            let key = self.request.schema.fields().get(top.column).map_or("", |field| field.name());
            write!(f, ", top={} by {key} {}", top.rows, if top.descending { "DESC" } else { "ASC" })?;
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

    fn statistics_from_inputs(
        &self,
        _inputs: &[Arc<Statistics>],
        args: &StatisticsArgs,
    ) -> DfResult<Arc<Statistics>> {
        // Tables are spread evenly, so the local vnodes stand for the remote ones.
        let known: Vec<_> =
            self.vnodes.iter().filter_map(|vnode| vnode.size(self.request.relation)).collect();
        if known.is_empty() || args.partition().is_some() {
            return Ok(Arc::new(Statistics::new_unknown(&self.schema())));
        }
        let total = |count: fn(&RelationSize) -> u64| {
            known.iter().map(count).sum::<u64>().saturating_mul(self.vnodes.len() as u64) / known.len() as u64
        };
        let size = RelationSize { tables: total(|size| size.tables), rows: total(|size| size.rows) };
        Ok(Arc::new(estimate::statistics(&self.request, size, self.gives_rows(), &self.schema())))
    }

    fn fetch(&self) -> Option<usize> {
        self.fetch
    }

    fn with_fetch(&self, limit: Option<usize>) -> Option<Arc<dyn ExecutionPlan>> {
        let mut request = self.request.clone();
        request.limit = request.limit.into_iter().chain(limit).min();
        Some(Arc::new(Self { fetch: limit, ..self.with_request(request) }))
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> DfResult<SendableRecordBatchStream> {
        let schema = self.schema();
        let Some(vnode) = self.vnode(partition)? else {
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

/// The ascending order of these columns of `schema`.
fn ascending(schema: &Schema, columns: &[usize]) -> DfResult<Vec<PhysicalSortExpr>> {
    // The primary key is never NULL, so where NULLs would go does not matter; both spellings are offered.
    let options = SortOptions { descending: false, nulls_first: true };
    let sort = |&index: &usize| match schema.fields().get(index) {
        Some(field) => {
            Ok(PhysicalSortExpr { expr: Arc::new(expressions::Column::new(field.name(), index)), options })
        }
        None => internal_err!("a scan is sorted by a missing column: index={index}"),
    };
    columns.iter().map(sort).collect()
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
                let Some(place) = tag_ids.iter().position(|t| t == id) else {
                    return internal_err!("a scan reads a tag that its table lacks: id={id:?}");
                };
                let values = tables.iter().map(|t| t.tags.get(place).unwrap_or(&Value::Null));
                values::array(values, field.data_type())?
            }
            ScanColumn::Column(_) => return internal_err!("a child has no column values"),
        });
    }
    let options = RecordBatchOptions::new().with_row_count(Some(tables.len()));
    Ok(RecordBatch::try_new_with_options(Arc::clone(schema), arrays, &options)?)
}
