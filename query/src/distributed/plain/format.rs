//! The frozen format of a plain scan. It holds nothing of DataFusion: only postcard, and Arrow's IPC streams.
//!
//! The gRPC method [`PATH`] takes one [`Request`] and answers a stream of [`Reply`] messages. Each is wrapped in a
//! `google.protobuf.BytesValue`.

use std::sync::Arc;

use arrow::ipc::reader::StreamReader;
use arrow::ipc::writer::StreamWriter;
use arrow::record_batch::RecordBatch;
use compute::error::from_datafusion;
use compute::memory::QueryMemory;
use compute::operator::scan::{Reading, ScanParts};
use compute::source::{ScanBounds, ScanColumn, ScanOrder, ScanRequest, TableUids, TimeRange};
use datafusion::common::Result as DfResult;
use model::{ColumnId, Error, Result, TableUid, Version};
use serde::{Deserialize, Serialize};

use super::conditions::only_named;
use crate::distributed::codec::malformed;
use crate::distributed::task::WireTask;

pub(in crate::distributed) const PATH: &str = "/worker.WorkerService/TidemarkPlainScan";
/// Takes a stream's [`ScanBounds`], followed by the same request.
pub(in crate::distributed) const BOUNDED_PATH: &str = "/worker.WorkerService/TidemarkBoundedScan";
/// Takes the only tables that may be read, followed by the same request.
pub(in crate::distributed) const RESTRICTED_PATH: &str = "/worker.WorkerService/TidemarkRestrictedScan";

#[derive(Serialize, Deserialize)]
struct Request {
    task: WireTask,
    reading: Reading,
    relation: TableUid,
    child: Option<TableUid>,
    names: Option<Vec<String>>,
    columns: Vec<ScanColumn>,
    /// An IPC stream without batches.
    schema: Vec<u8>,
    tag_ids: Vec<ColumnId>,
    time: TimeRange,
    order: ScanOrder,
    limit: Option<usize>,
    as_of: Option<Version>,
}

#[derive(Serialize, Deserialize)]
enum Reply {
    /// An IPC stream with one batch follows.
    Rows,
    /// A scan that ends without it is incomplete.
    End(Result<()>),
}

/// `scan` must have no predicates. Its top N is left out, since a scan may always return more.
pub(super) fn encode_request(task: WireTask, scan: ScanParts) -> DfResult<Vec<u8>> {
    let ScanParts { request, reading, tag_ids, .. } = scan;
    let bounds = request.bounds.as_ref().map(postcard::to_vec).transpose().map_err(malformed)?;
    let request = Request {
        task,
        reading,
        relation: request.relation,
        child: request.child,
        names: request.table_filter.and_then(|filter| filter.names),
        columns: request.columns,
        schema: StreamWriter::try_new(Vec::new(), &request.schema)?.into_inner()?,
        tag_ids: tag_ids.to_vec(),
        time: request.time,
        order: request.order,
        limit: request.limit,
        as_of: request.as_of,
    };
    let mut bytes = bounds.unwrap_or_default();
    postcard::to_extend(&request, &mut bytes).map_err(malformed)?;
    Ok(bytes)
}

pub(super) fn decode_request(bytes: &[u8], is_bounded: bool) -> DfResult<(WireTask, ScanParts)> {
    let (bounds, wire): (Option<Arc<ScanBounds>>, Request) = if is_bounded {
        postcard::from_bytes(bytes).map(|(bounds, wire)| (Some(bounds), wire)).map_err(malformed)?
    } else {
        (None, postcard::from_bytes(bytes).map_err(malformed)?)
    };
    let output = StreamReader::try_new(wire.schema.as_slice(), None).map_err(malformed)?.schema();
    if output.fields().len() != wire.columns.len() {
        return Err(malformed("the schema differs from the columns"));
    }
    let request = ScanRequest {
        relation: wire.relation,
        child: wire.child,
        columns: wire.columns,
        schema: Arc::clone(&output),
        time: wire.time,
        table_filter: wire.names.map(only_named),
        row_filters: Vec::new(),
        order: wire.order,
        limit: wire.limit,
        top: None,
        as_of: wire.as_of,
        bounds,
        memory: QueryMemory::default(),
    };
    let (reading, tag_ids) = (wire.reading, wire.tag_ids.into());
    Ok((wire.task, ScanParts { request, output, reading, ordering: Vec::new(), tag_ids, fetch: None }))
}

/// The message for [`RESTRICTED_PATH`]. It has uids, because another user's table can take over a name.
pub(super) fn encode_restricted(tables: &TableUids, mut request: Vec<u8>) -> DfResult<Vec<u8>> {
    let mut bytes = postcard::to_vec(tables).map_err(malformed)?;
    bytes.append(&mut request);
    Ok(bytes)
}

/// The tables, and the request that follows them.
pub(super) fn decode_restricted(bytes: &[u8]) -> DfResult<(TableUids, &[u8])> {
    postcard::take_from_bytes(bytes).map_err(malformed)
}

pub(super) fn encode_rows(batch: &RecordBatch) -> Result<Vec<u8>> {
    let header = postcard::to_vec(&Reply::Rows).map_err(Error::internal)?;
    let mut writer = StreamWriter::try_new(header, &batch.schema()).map_err(Error::internal)?;
    writer.write(batch).map_err(Error::internal)?;
    writer.into_inner().map_err(Error::internal)
}

pub(super) fn encode_end(outcome: Result<()>) -> Result<Vec<u8>> {
    postcard::to_vec(&Reply::End(outcome)).map_err(Error::internal)
}

/// `None` at the end of a complete scan. Fails with the error of one that failed.
pub(super) fn decode_reply(bytes: &[u8]) -> Result<Option<RecordBatch>> {
    let decode = || -> DfResult<Result<Option<RecordBatch>>> {
        let (reply, rows): (Reply, &[u8]) = postcard::take_from_bytes(bytes).map_err(malformed)?;
        if let Reply::End(outcome) = reply {
            return Ok(outcome.map(|()| None));
        }
        let batch = StreamReader::try_new(rows, None).map_err(malformed)?.next();
        Ok(Ok(Some(batch.ok_or_else(|| malformed("a reply has no rows"))?.map_err(malformed)?)))
    };
    decode().map_err(from_datafusion)?
}

#[cfg(test)]
mod tests {
    use arrow::array::{ArrayRef, DictionaryArray, TimestampMillisecondArray};
    use arrow::datatypes::Int32Type;
    use arrow::util::display::array_value_to_string;
    use format_testing::frozen::{Types, assert_bytes};
    use model::{Code, DnodeId, VgroupId};

    use super::*;

    fn batch() -> RecordBatch {
        let times: ArrayRef = Arc::new(TimestampMillisecondArray::from(vec![1, 2]));
        let names: ArrayRef = Arc::new(["d1", "d2"].into_iter().collect::<DictionaryArray<Int32Type>>());
        RecordBatch::try_from_iter([("ts", times), ("tbname", names)]).unwrap()
    }

    fn request() -> Vec<u8> {
        let request = ScanRequest {
            relation: TableUid(7),
            child: None,
            columns: vec![ScanColumn::Column(ColumnId::TIMESTAMP), ScanColumn::Tbname],
            schema: batch().schema(),
            time: TimeRange { first: 1, last_inclusive: 9 },
            table_filter: Some(only_named(vec!["d1".to_owned()])),
            row_filters: Vec::new(),
            order: ScanOrder::Time,
            limit: Some(5),
            top: None,
            as_of: Some(Version(4)),
            bounds: None,
            memory: QueryMemory::default(),
        };
        let (output, tag_ids) = (batch().schema(), Arc::<[ColumnId]>::from([ColumnId(3)]));
        let scan =
            ScanParts { request, output, reading: Reading::Rows, ordering: Vec::new(), tag_ids, fetch: None };
        encode_request(WireTask { coordinator: DnodeId(1), vgroup: VgroupId(2), batch_rows: 8 }, scan)
            .unwrap()
    }

    fn describe(label: &str, bytes: &[u8]) -> String {
        if label == "request" {
            let (task, ScanParts { request, output, .. }) = decode_request(bytes, false).unwrap();
            let types = Vec::from_iter(output.fields().iter().map(|field| field.data_type().is_temporal()));
            let names = request.table_filter.unwrap().names;
            return format!("{} {:?} {types:?} {names:?} {:?}", task.vgroup, request.columns, request.limit);
        }
        match decode_reply(bytes) {
            Ok(Some(rows)) => {
                assert_eq!(rows, batch());
                array_value_to_string(rows.column(1), 1).unwrap()
            }
            Ok(None) => "complete".to_owned(),
            Err(error) => error.code().number().to_string(),
        }
    }

    #[test]
    fn plain_scans_are_frozen() {
        Types::default()
            .postcard::<Request>("request")
            .postcard::<Reply>("reply")
            .assert_frozen("plain-scan");
        let samples = || {
            vec![
                ("request".to_owned(), request()),
                ("rows".to_owned(), encode_rows(&batch()).unwrap()),
                ("end".to_owned(), encode_end(Ok(())).unwrap()),
                ("failure".to_owned(), encode_end(Err(Error::of(Code::Io))).unwrap()),
            ]
        };
        assert_bytes("plain-scan-samples", &samples, &describe);
    }

    #[test]
    fn a_truncated_request_is_refused() {
        let bytes = request();
        assert!((0..bytes.len()).all(|length| decode_request(&bytes[..length], false).is_err()));
    }
}
