//! The wire format of scan and table list requests. The previous release reads it too. It is never stored.

use bytes::Bytes;
use compute::error::from_datafusion;
use compute::memory::QueryMemory;
use compute::source::{
    RowFilter, ScanColumn, ScanOrder, ScanRequest, TableFilter, TableListRequest, TagCondition, TimeRange,
    TopN,
};
use datafusion::common::{Result as DfResult, internal_err};
use datafusion::execution::TaskContext;
use model::{ClusterLevel, ColumnId, Error, Feature, NEWER_NAMES, Result, TableUid, Version};
use serde::{Deserialize, Serialize};

use super::codec::{decode_expr, decode_schema, encode_expr, encode_schema, malformed};
use super::withheld::filter_calls;

/// Checks that `request` can be sent to another node at `level`.
///
/// # Errors
/// [`model::Code::UpgradeNotFinalized`] if its filter calls a function that the previous release lacks.
pub fn check_table_list_request(request: &TableListRequest, level: ClusterLevel) -> Result<()> {
    if filter_calls(request.filter.as_ref(), &NEWER_NAMES.withheld_in_plans(level))
        .map_err(from_datafusion)?
    {
        level.require(Feature::NewerNames)?;
    }
    Ok(())
}

/// Encodes `request` for another node.
///
/// # Errors
/// If the filter calls a function that cannot be encoded.
pub fn encode_table_list_request(request: &TableListRequest) -> Result<Bytes> {
    let filter = request.filter.as_ref().map(WireTableFilter::encode).transpose().map_err(from_datafusion)?;
    Ok(postcard::to_vec(&(request.stable, filter)).map_err(Error::internal)?.into())
}

/// Reverses [`encode_table_list_request`].
///
/// # Errors
/// If the bytes are malformed.
pub fn decode_table_list_request(bytes: &[u8]) -> Result<TableListRequest> {
    let (stable, filter): (TableUid, Option<WireTableFilter>) =
        postcard::from_bytes(bytes).map_err(|error| from_datafusion(malformed(error)))?;
    let filter = filter.map(|filter| filter.decode(&TaskContext::default()));
    Ok(TableListRequest { stable, filter: filter.transpose().map_err(from_datafusion)? })
}

#[derive(Serialize, Deserialize)]
pub(super) struct WireScanRequest {
    relation: TableUid,
    child: Option<TableUid>,
    columns: Vec<ScanColumn>,
    schema: Vec<u8>,
    time: (i64, i64),
    table_filter: Option<WireTableFilter>,
    row_filters: Vec<WireCondition<Vec<ColumnId>>>,
    order: ScanOrder,
    limit: Option<usize>,
    top: Option<TopN>,
    as_of: Option<Version>,
}

impl WireScanRequest {
    pub(super) fn encode(request: &ScanRequest) -> DfResult<Self> {
        let row_filter = |RowFilter { predicate, columns, schema }: &RowFilter| {
            let (predicate, schema) = (encode_expr(predicate)?, encode_schema(schema)?);
            Ok(WireCondition { reads: columns.clone(), predicate, schema })
        };
        Ok(Self {
            relation: request.relation,
            child: request.child,
            columns: request.columns.clone(),
            schema: encode_schema(&request.schema)?,
            time: (request.time.first, request.time.last_inclusive),
            table_filter: request.table_filter.as_ref().map(WireTableFilter::encode).transpose()?,
            row_filters: request.row_filters.iter().map(row_filter).collect::<DfResult<_>>()?,
            order: request.order,
            limit: request.limit,
            top: request.top.clone(),
            as_of: request.as_of,
        })
    }

    pub(super) fn decode(self, context: &TaskContext) -> DfResult<ScanRequest> {
        let row_filter = |filter: WireCondition<Vec<ColumnId>>| {
            let schema = decode_schema(&filter.schema)?;
            let predicate = decode_expr(&filter.predicate, &schema, context)?;
            Ok(RowFilter { predicate, columns: filter.reads, schema })
        };
        Ok(ScanRequest {
            relation: self.relation,
            child: self.child,
            columns: self.columns,
            schema: decode_schema(&self.schema)?,
            time: TimeRange { first: self.time.0, last_inclusive: self.time.1 },
            table_filter: self.table_filter.map(|filter| filter.decode(context)).transpose()?,
            row_filters: self.row_filters.into_iter().map(row_filter).collect::<DfResult<_>>()?,
            order: self.order,
            limit: self.limit,
            top: self.top,
            as_of: self.as_of,
            bounds: None,
            memory: QueryMemory::default(),
        })
    }
}

/// A predicate and the ids of the columns in its schema.
#[derive(Serialize, Deserialize)]
struct WireCondition<Ids> {
    reads: Ids,
    predicate: Vec<u8>,
    schema: Vec<u8>,
}

#[derive(Serialize, Deserialize)]
pub(super) struct WireTableFilter {
    names: Option<Vec<String>>,
    tags: Vec<WireCondition<ColumnId>>,
    tags_suffice: bool,
    predicate: Option<Vec<u8>>,
    columns: Vec<ScanColumn>,
    schema: Vec<u8>,
}

impl WireTableFilter {
    fn encode(filter: &TableFilter) -> DfResult<Self> {
        if filter.within.is_some() {
            return internal_err!("a restricted request cannot be sent to another node");
        }
        let tag = |TagCondition { tag, predicate, schema }: &TagCondition| {
            Ok(WireCondition {
                reads: *tag,
                predicate: encode_expr(predicate)?,
                schema: encode_schema(schema)?,
            })
        };
        Ok(Self {
            names: filter.names.clone(),
            tags: filter.tags.iter().map(tag).collect::<DfResult<_>>()?,
            tags_suffice: filter.tags_suffice,
            predicate: filter.predicate.as_ref().map(encode_expr).transpose()?,
            columns: filter.columns.clone(),
            schema: encode_schema(&filter.schema)?,
        })
    }

    fn decode(self, context: &TaskContext) -> DfResult<TableFilter> {
        let tag = |condition: WireCondition<ColumnId>| {
            let schema = decode_schema(&condition.schema)?;
            let predicate = decode_expr(&condition.predicate, &schema, context)?;
            Ok(TagCondition { tag: condition.reads, predicate, schema })
        };
        let schema = decode_schema(&self.schema)?;
        Ok(TableFilter {
            within: None,
            names: self.names,
            tags: self.tags.into_iter().map(tag).collect::<DfResult<_>>()?,
            tags_suffice: self.tags_suffice,
            predicate: self.predicate.map(|bytes| decode_expr(&bytes, &schema, context)).transpose()?,
            columns: self.columns,
            schema,
        })
    }
}
