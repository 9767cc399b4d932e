//! The route `/query`.

mod multipart;
mod request;

use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::header::{CACHE_CONTROL, CONTENT_ENCODING, CONTENT_TYPE};
use axum::http::{HeaderValue, StatusCode};
use axum::middleware::map_response;
use axum::response::Response;
use axum::routing::{get, post};
use bytes::Bytes;
use engine::ResultSender;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use gateway_http::agent::{self, Failure, INFLUXDB_PREFIXES, InfluxFailure, add_influxdb_version};
use gateway_http::{Gateway, Params};
use model::{Error, Result};
use tokio::sync::oneshot;

use self::request::Fields;
use crate::context::{Context, Memory};
use crate::output::{Format, Output, Start};
use crate::statement;

/// `/query`, also at TDengine's path, and a refusal of Flux.
#[inline(never)]
pub fn routes() -> Router<Gateway> {
    let mut router = Router::new().route("/api/v2/query", post(refuse_flux));
    for prefix in INFLUXDB_PREFIXES {
        router = router.route(&format!("{prefix}/query"), get(answer).post(answer));
    }
    router.route_layer(map_response(add_influxdb_version))
}

async fn refuse_flux() -> InfluxFailure {
    Error::not_supported("Flux").hint("send InfluxQL to /query, or SQL to /rest/sql").into()
}

/// Until the response begins, the statements run in this future, which is dropped if the client leaves.
async fn answer(State(gateway): State<Gateway>, request: Request) -> Result<Response, InfluxFailure> {
    let (head, body) = request.into_parts();
    let url = Params::of(&head.uri);
    let session = agent::authenticate(&gateway.engine, &head, &url).await?;
    let fields = Fields::read(&gateway, &head, url, body).await?;
    let format = fields.format(&head.headers);

    let (queue, parts) = gateway.engine.result_queue();
    let mut cx = Context::new(gateway.engine, session, queue).await?;
    (cx.database, cx.policy) = (fields.get("db").map(str::to_owned), fields.get("rp").map(str::to_owned));
    let mut tree_memory = cx.memory().await?;
    let batch = fields.batch(&head, format, &mut tree_memory).await.map_err(failure)?;

    let (start, mut started) = oneshot::channel();
    let (queue, output) = (Arc::clone(&cx.queue), Output::new(&cx, format, start).await?);
    let mut work = statement::run_all(cx, batch, output);
    let Start { is_gzip, whole_body } = tokio::select! {
        biased;
        Ok(start) = &mut started => start,
        result = &mut work => {
            result.map_err(failure)?;
            started.try_recv().map_err(Error::internal)?
        }
    };
    let body = if let Some(body) = whole_body {
        Body::from(body)
    } else {
        tokio::spawn(stream(work, queue, tree_memory));
        Body::from_stream(parts)
    };
    Ok(response(format, is_gzip, body))
}

/// Runs the rest of a long response until the client leaves. A failure aborts the connection before the body's end, so that no
/// client can mistake part of a result for all of it.
async fn stream(work: BoxFuture<'static, Result<()>>, queue: Arc<ResultSender<Bytes>>, _tree_memory: Memory) {
    let result = tokio::select! {
        result = AssertUnwindSafe(work).catch_unwind() => result,
        () = queue.closed() => return,
    };
    if let Err(error) = result.unwrap_or_else(|_| Err(Error::internal("an InfluxQL statement panicked"))) {
        tracing::warn!(%error, "aborted an InfluxQL result after its first rows");
        queue.fail(&error);
    }
}

fn response(format: Format, is_gzip: bool, body: Body) -> Response {
    let mut response = gateway_http::json(StatusCode::OK, body);
    let headers = response.headers_mut();
    // The URL of a GET can hold the credentials, and its answer changes with `now()`.
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    if format.is_csv {
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("text/csv"));
    }
    if is_gzip {
        headers.insert(CONTENT_ENCODING, HeaderValue::from_static("gzip"));
    }
    response
}

fn failure(error: Error) -> InfluxFailure {
    let message = statement::message(&error);
    Failure::new(Failure::from(error).status, message).into()
}
