//! A vnode in memory: tables of values, scanned the slow and plain way.

use std::collections::BTreeMap;
use std::mem::discriminant;
use std::sync::{Arc, Mutex};

use arrow::array::{Array, ArrayRef, AsArray};
use arrow::compute::{CastOptions, cast_with_options};
use arrow::record_batch::{RecordBatch, RecordBatchOptions};
use arrow_schema::DataType as Arrow;
use datafusion::common::ScalarValue;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{PhysicalExpr, SendableRecordBatchStream};
use model::{ColumnId, Result, TableInfo, TableKind, TableSchema, Value};
use query::source::{ScanColumn, ScanRequest, SelectedTable, TableChunks, TableListRequest, VnodeSource};

/// A table with its rows.
#[derive(Clone, Debug)]
pub(crate) struct MemoryTable {
    pub(crate) info: Arc<TableInfo>,
    /// Of the super table, for a child.
    pub(crate) schema: Arc<TableSchema>,
    /// By timestamp and composite key: one value a column.
    pub(crate) rows: BTreeMap<(i64, i64), Vec<Value>>,
}

/// Tables of one vnode, shared with the store that writes them.
#[derive(Clone, Debug)]
pub(crate) struct MemoryVnode {
    pub(crate) tables: Arc<Mutex<BTreeMap<String, MemoryTable>>>,
    /// The most rows in one batch of a scan.
    pub(crate) batch_rows: usize,
}

impl Default for MemoryVnode {
    /// Batches are small, so that they end inside partitions and windows.
    fn default() -> Self {
        Self { tables: Arc::default(), batch_rows: 3 }
    }
}

impl VnodeSource for MemoryVnode {
    fn size(&self, relation: model::TableUid) -> Option<query::source::RelationSize> {
        let tables = self.tables.lock().unwrap();
        let is_part = |table: &&MemoryTable| match &table.info.kind {
            TableKind::Normal { .. } => table.info.uid == relation,
            TableKind::Child { stable, .. } => *stable == relation,
        };
        let rows: Vec<u64> = tables.values().filter(is_part).map(|table| table.rows.len() as u64).collect();
        Some(query::source::RelationSize { tables: rows.len() as u64, rows: rows.iter().sum() })
    }

    fn scan(&self, request: ScanRequest) -> Result<SendableRecordBatchStream> {
        let tables = self.tables.lock().unwrap();
        let mut batches = Vec::new();
        for table in tables.values() {
            let wanted = match &table.info.kind {
                TableKind::Normal { .. } => table.info.uid == request.relation,
                TableKind::Child { stable, .. } => {
                    *stable == request.relation && request.child.is_none_or(|c| c == table.info.uid)
                }
            };
            if !wanted || !filter_passes(table, request.table_filter.as_ref())? {
                continue;
            }
            let mut rows: Vec<&Vec<Value>> = table
                .rows
                .iter()
                .filter(|((ts, _), _)| request.time.contains(*ts))
                .map(|(_, row)| row)
                .collect();
            for filter in &request.row_filters {
                match passing_rows(table, &rows, filter, &request) {
                    Ok(passing) => rows = passing,
                    Err(error) => {
                        batches.push(Err(error));
                        rows.clear();
                    }
                }
            }
            for chunk in rows.chunks(self.batch_rows) {
                batches.push(Ok(batch(table, chunk, &request)));
            }
        }
        drop(tables);
        let schema = Arc::clone(&request.schema);
        Ok(Box::pin(RecordBatchStreamAdapter::new(schema, futures::stream::iter(batches))))
    }

    fn frozen(&self, _request: ScanRequest, _tag_ids: &[ColumnId]) -> Result<Option<Arc<dyn VnodeSource>>> {
        let tables = Arc::new(Mutex::new(self.tables.lock().unwrap().clone()));
        Ok(Some(Arc::new(Self { tables, batch_rows: self.batch_rows })))
    }

    fn tables(&self, request: TableListRequest) -> Result<TableChunks> {
        let tables = self.tables.lock().unwrap();
        let mut found: Vec<SelectedTable> = Vec::new();
        for table in tables.values() {
            let TableKind::Child { stable, .. } = &table.info.kind else { continue };
            if *stable == request.stable && filter_passes(table, request.filter.as_ref())? {
                found.push(table.info.as_ref().into());
            }
        }
        found.sort_by_key(|t| t.uid);
        Ok(Box::new(std::iter::once(Ok(found))))
    }
}

fn passing_rows<'r>(
    table: &MemoryTable,
    rows: &[&'r Vec<Value>],
    filter: &query::source::RowFilter,
    request: &ScanRequest,
) -> datafusion::error::Result<Vec<&'r Vec<Value>>> {
    if rows.is_empty() {
        return Ok(Vec::new());
    }
    let columns = filter.columns.iter().copied().map(ScanColumn::Column).collect();
    let request = ScanRequest { columns, schema: Arc::clone(&filter.schema), ..request.clone() };
    let mask = filter.predicate.evaluate(&batch(table, rows, &request))?.into_array(rows.len())?;
    let passing = rows.iter().zip(mask.as_boolean()).filter(|(_, passes)| *passes == Some(true));
    Ok(passing.map(|(row, _)| *row).collect())
}

fn filter_passes(table: &MemoryTable, filter: Option<&query::source::TableFilter>) -> Result<bool> {
    let Some(filter) = filter else { return Ok(true) };
    if filter.within.as_ref().is_some_and(|tables| !tables.contains(table.info.uid)) {
        return Ok(false);
    }
    if filter.names.as_ref().is_some_and(|names| !names.contains(&table.info.name)) {
        return Ok(false);
    }
    let Some(predicate) = &filter.predicate else { return Ok(true) };
    let ids: Vec<_> = table.schema.tags.iter().map(|t| t.id).collect();
    let tables = [table.info.as_ref().into()];
    let holds = |predicate: &dyn PhysicalExpr, columns: &[ScanColumn], schema| {
        let batch = query::operator::table_batch(&tables, &ids, columns, schema).unwrap();
        let mask = predicate.evaluate(&batch).map_err(query::from_datafusion)?.into_array(1).unwrap();
        let mask = mask.as_boolean();
        Result::<bool>::Ok(mask.is_valid(0) && mask.value(0))
    };
    let passes = holds(predicate.as_ref(), &filter.columns, &filter.schema)?;
    // What a vnode may look for children by.
    for tag in filter.tags.iter().filter(|_| passes) {
        let columns = [ScanColumn::Tag(tag.tag)];
        assert!(holds(tag.predicate.as_ref(), &columns, &tag.schema)?, "{} is no part of it", tag.predicate);
    }
    Ok(passes)
}

fn batch(table: &MemoryTable, rows: &[&Vec<Value>], request: &ScanRequest) -> RecordBatch {
    let mut columns: Vec<ArrayRef> = Vec::new();
    for (column, field) in request.columns.iter().zip(request.schema.fields()) {
        let values: Vec<Value> = match column {
            ScanColumn::Column(id) => {
                let (index, _) = table.schema.column_by_id(*id).expect("a column of the table");
                rows.iter().map(|r| r.get(index).cloned().unwrap_or_default()).collect()
            }
            ScanColumn::Tag(id) => {
                let place = table.schema.tags.iter().position(|t| t.id == *id).expect("a tag of the table");
                let TableKind::Child { tags, .. } = &table.info.kind else {
                    panic!("tags of a normal table")
                };
                vec![tags.get(place).cloned().unwrap_or_default(); rows.len()]
            }
            ScanColumn::Tbname => vec![Value::Text(table.info.name.clone()); rows.len()],
        };
        columns.push(array(&values, field.data_type()));
    }
    let options = RecordBatchOptions::new().with_row_count(Some(rows.len()));
    RecordBatch::try_new_with_options(Arc::clone(&request.schema), columns, &options).unwrap()
}

/// Values as an Arrow array.
pub(crate) fn array(values: &[Value], to: &Arrow) -> ArrayRef {
    if values.is_empty() {
        return arrow::array::new_empty_array(to);
    }
    // Each row has its own entry. A cast would merge equal ones, and cannot make a dictionary of booleans.
    if let Arrow::Dictionary(key, plain) = to
        && **key == Arrow::Int32
    {
        let plain = array(values, plain);
        let keys = arrow::array::Int32Array::new((0..).take(values.len()).collect(), plain.nulls().cloned());
        return Arc::new(arrow::array::DictionaryArray::new(keys, plain));
    }
    let Some(first) = values.iter().find(|value| !matches!(value, Value::Null)) else {
        return arrow::array::new_null_array(to, values.len());
    };
    if values.iter().any(|value| !matches!(value, Value::Null) && discriminant(value) != discriminant(first))
    {
        return ScalarValue::iter_to_array(values.iter().map(|value| scalar(value).cast_to(to).unwrap()))
            .unwrap();
    }
    // One cast of the column is much faster than one of each value.
    let null = ScalarValue::try_from(&scalar(first).data_type()).unwrap();
    let scalars =
        values.iter().map(|value| if matches!(value, Value::Null) { null.clone() } else { scalar(value) });
    let plain = ScalarValue::iter_to_array(scalars).unwrap();
    cast_with_options(&plain, to, &CastOptions { safe: false, ..CastOptions::default() }).unwrap()
}

fn scalar(value: &Value) -> ScalarValue {
    match value {
        Value::Null => ScalarValue::Null,
        Value::Bool(v) => ScalarValue::Boolean(Some(*v)),
        Value::Int(v) | Value::Timestamp(v) => ScalarValue::Int64(Some(*v)),
        Value::UInt(v) => ScalarValue::UInt64(Some(*v)),
        Value::Float(v) => ScalarValue::Float32(Some(*v)),
        Value::Double(v) => ScalarValue::Float64(Some(*v)),
        Value::Text(v) => ScalarValue::Utf8(Some(v.clone())),
        Value::Bytes(v) => ScalarValue::Binary(Some(v.clone())),
    }
}
