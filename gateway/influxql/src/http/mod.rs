//! The route `/query`.

mod multipart;
mod request;

use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::header::{CACHE_CONTROL, CONTENT_ENCODING, CONTENT_TYPE};
use axum::http::request::Parts;
use axum::http::{HeaderValue, StatusCode};
use axum::middleware::map_response;
use axum::response::{IntoResponse as _, Response};
use axum::routing::{get, post};
use bytes::Bytes;
use engine::ResultSender;
use futures::future::BoxFuture;
use gateway_http::agent::{self, Failure, INFLUXDB_PREFIXES, InfluxFailure, add_influxdb_version};
use gateway_http::{Departure, Gateway, Params};
use model::{Error, Result};
use tokio::sync::oneshot;

use self::request::{Fields, MSGPACK_TYPE};
use crate::context::Context;
use crate::output::{Encoding, Output, Start, error_document};
use crate::scalar::MatchTime;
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

async fn answer(State(gateway): State<Gateway>, request: Request) -> Response {
    let encoding = request::encoding(request.headers(), &gateway.settings);
    run(gateway, request, encoding).await.unwrap_or_else(|failure| refusal(failure, encoding))
}

/// Until the response begins, this future owns the execution. It is dropped if the client leaves once no change is left
/// to make.
async fn run(gateway: Gateway, request: Request, encoding: Encoding) -> Result<Response, InfluxFailure> {
    let (head, body) = request.into_parts();
    // A GET can make changes too.
    Departure::of(&head).forbid_cancel();
    let url = Params::of(&head.uri);
    let session = agent::authenticate(&gateway.engine, &head, &url).await?;
    let body = gateway_http::read_body(&gateway, &head.headers, body).await?;

    let (queue, parts) = gateway.engine.result_queue();
    let cx = Context::new(gateway.engine, session, queue).await?;
    let (queue, (start, mut started)) = (Arc::clone(&cx.queue), oneshot::channel());
    let (engine, cancel) = (Arc::clone(&cx.engine), CancelOnDrop(Arc::clone(&cx.match_time)));
    let mut work: BoxFuture<'static, Result<()>> = Box::pin(async move {
        let _cancel = cancel;
        engine.on_query_thread(execute(cx, head, url, body, encoding, start)).await
    });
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
        tokio::spawn(stream(work, queue));
        Body::from_stream(parts)
    };
    Ok(response(encoding, is_gzip, body))
}

/// A task on the query threads is cancelled only where it waits, and a regular expression never does.
struct CancelOnDrop(Arc<MatchTime>);

impl Drop for CancelOnDrop {
    fn drop(&mut self) {
        self.0.cancel();
    }
}

/// Everything from decoding the form to encoding the results. Any of it can take long.
fn execute(
    mut cx: Context,
    head: Parts,
    url: Params,
    body: Bytes,
    encoding: Encoding,
    start: oneshot::Sender<Start>,
) -> BoxFuture<'static, Result<()>> {
    Box::pin(async move {
        let mut tree_memory = cx.memory().await?;
        let fields = Fields::new(&head.headers, url, body)?;
        let format = fields.format(&head.headers, encoding);
        (cx.database, cx.policy) = (fields.get("db").map(str::to_owned), fields.get("rp").map(str::to_owned));
        let batch = fields.batch(&head, format, &mut tree_memory)?;
        let output = Output::new(&cx, format, start).await?;
        statement::run_all(cx, batch, output, Departure::of(&head)).await
    })
}

/// Owns the rest of a long response until the client leaves. A failure aborts the connection before the body's end, so that no
/// client can mistake part of a result for all of it.
async fn stream(work: BoxFuture<'static, Result<()>>, queue: Arc<ResultSender<Bytes>>) {
    let result = tokio::select! {
        biased;
        () = queue.closed() => return,
        result = work => result,
    };
    if let Err(error) = result {
        tracing::warn!(%error, "aborted an InfluxQL result after its first rows");
        queue.fail(&error);
    }
}

fn response(encoding: Encoding, is_gzip: bool, body: Body) -> Response {
    let mut response = gateway_http::json(StatusCode::OK, body);
    let headers = response.headers_mut();
    // The URL of a GET can hold the credentials, and its answer changes with `now()`.
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    match encoding {
        Encoding::Json => {}
        Encoding::Csv => _ = headers.insert(CONTENT_TYPE, HeaderValue::from_static("text/csv")),
        Encoding::MessagePack => _ = headers.insert(CONTENT_TYPE, HeaderValue::from_static(MSGPACK_TYPE)),
    }
    if is_gzip {
        headers.insert(CONTENT_ENCODING, HeaderValue::from_static("gzip"));
    }
    response
}

/// The response with an error status.
fn refusal(failure: InfluxFailure, encoding: Encoding) -> Response {
    let document = (encoding == Encoding::MessagePack).then(|| error_document(failure.message()));
    let mut response = failure.into_response();
    if let Some(document) = document {
        response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(MSGPACK_TYPE));
        *response.body_mut() = document.into();
    }
    response
}

fn failure(error: Error) -> InfluxFailure {
    let message = statement::message(&error);
    Failure::new(Failure::from(error).status, message).into()
}
