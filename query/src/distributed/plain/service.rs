//! Serves the plain scans of other nodes. Each runs like a task whose fragment is only a scan.

use std::future::{Ready, ready};
use std::sync::Arc;

use compute::error::from_datafusion;
use compute::memory::Budget;
use compute::source::RestrictedSource;
use datafusion::common::Result as DfResult;
use datafusion::execution::runtime_env::RuntimeEnv;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_plan::ExecutionPlan as _;
use futures::StreamExt as _;
use futures::future::BoxFuture;
use futures::stream::{self, BoxStream};
use model::Result;
use tonic::body::Body;
use tonic::server::{Grpc, ServerStreamingService};
use tonic::{Request, Response, Status};
use tonic_prost::ProstCodec;

use super::format::{
    BOUNDED_PATH, RESTRICTED_PATH, decode_request, decode_restricted, encode_end, encode_rows,
};
use crate::distributed::failure;
use crate::distributed::fragment::Fragment;
use crate::distributed::task::TaskCodec;

/// A request can name as many tables as a statement.
const REQUEST_BYTES_MAX: usize = 256 << 20;

#[derive(Clone)]
pub(in crate::distributed) struct PlainScanService {
    pub(in crate::distributed) codec: TaskCodec,
    pub(in crate::distributed) runtime: Arc<RuntimeEnv>,
    pub(in crate::distributed) budget: Arc<Budget>,
}

impl PlainScanService {
    pub(in crate::distributed) fn serve(
        self,
        request: http::Request<Body>,
    ) -> BoxFuture<'static, http::Response<Body>> {
        Box::pin(async move {
            let codec = ProstCodec::<Vec<u8>, Vec<u8>>::default();
            let mut server = Grpc::new(codec).max_decoding_message_size(REQUEST_BYTES_MAX);
            server
                .server_streaming(Call { path: request.uri().path().to_owned(), service: self }, request)
                .await
        })
    }

    /// The batches, followed by the [outcome](failure).
    fn start(&self, request: &[u8], path: &str) -> DfResult<SendableRecordBatchStream> {
        let (within, request) = match path {
            RESTRICTED_PATH => decode_restricted(request).map(|(tables, request)| (Some(tables), request))?,
            _ => (None, request),
        };
        let (task, scan) = decode_request(request, path == BOUNDED_PATH)?;
        let fragment = Fragment::of_scan(scan);
        let runtime = RuntimeEnv { memory_pool: self.budget.query(), ..self.runtime.as_ref().clone() };
        let task = self.codec.incoming(&task, Arc::new(runtime), &|vnode, _| match &within {
            Some(tables) => fragment.plan(RestrictedSource::wrap(vnode, tables.clone())),
            None => fragment.plan(vnode),
        })?;
        // An incoming task has a context of its own.
        task.execute(0, Arc::new(TaskContext::default()))
    }
}

struct Call {
    service: PlainScanService,
    path: String,
}

impl ServerStreamingService<Vec<u8>> for Call {
    type Response = Vec<u8>;
    type ResponseStream = BoxStream<'static, Result<Vec<u8>, Status>>;
    type Future = Ready<Result<Response<Self::ResponseStream>, Status>>;

    fn call(&mut self, request: Request<Vec<u8>>) -> Self::Future {
        let dnode = self.service.codec.dnodes.id();
        let replies: BoxStream<'static, Result<Vec<u8>>> =
            match self.service.start(request.get_ref(), &self.path) {
                Ok(batches) => batches
                    .map(move |batch| match batch {
                        Ok(batch) => encode_rows(&batch),
                        Err(outcome) => encode_end(failure::decode(dnode, &outcome).map(drop)),
                    })
                    .boxed(),
                Err(error) => stream::iter([encode_end(Err(from_datafusion(error)))]).boxed(),
            };
        let replies = replies.map(|reply| reply.map_err(|error| Status::internal(error.to_string())));
        ready(Ok(Response::new(replies.boxed())))
    }
}
