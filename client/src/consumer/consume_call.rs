//! The `Consume` call. It bypasses the generated client, whose decoder copies each large message twice.

use std::future::poll_fn;
use std::pin::Pin;

use futures::StreamExt as _;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use proto::codec::{Deframer, Encoder};
use proto::subscription::CONSUME_PATH;
use proto::v1;
use tonic::body::Body;
use tonic::codec::EncodeBody;
use tonic::codegen::{Body as _, Service as _, http};
use tonic::{Code, Status};

use crate::node::Session;

pub(super) type Responses = BoxStream<'static, Result<v1::ConsumeResponse, Status>>;

/// Starts the call, and waits until the server has accepted it.
pub(super) fn open(
    session: &Session,
    requests: BoxStream<'static, v1::ConsumeRequest>,
) -> BoxFuture<'static, Result<Responses, Status>> {
    let encoder = Encoder::<v1::ConsumeRequest>::default();
    let body = EncodeBody::new_client(encoder, requests.map(Ok::<_, Status>), None, None);
    let mut request = http::Request::new(Body::new(body));
    *request.method_mut() = http::Method::POST;
    *request.version_mut() = http::Version::HTTP_2;
    *request.uri_mut() = http::Uri::from_static(CONSUME_PATH);
    let headers = request.headers_mut();
    *headers = session.request(()).into_parts().0.into_headers();
    headers.insert(http::header::TE, http::HeaderValue::from_static("trailers"));
    headers.insert(http::header::CONTENT_TYPE, http::HeaderValue::from_static("application/grpc"));
    let mut channel = session.channel();
    Box::pin(async move {
        poll_fn(|cx| channel.poll_ready(cx)).await.map_err(of_transport)?;
        responses(channel.call(request).await.map_err(of_transport)?)
    })
}

fn of_transport(error: tonic::transport::Error) -> Status {
    Status::from_error(Box::new(error))
}

fn responses(response: http::Response<Body>) -> Result<Responses, Status> {
    match Status::from_header_map(response.headers()) {
        Some(status) if status.code() == Code::Ok => Ok(futures::stream::empty().boxed()),
        Some(status) => Err(status),
        None if response.status() != http::StatusCode::OK => {
            Err(Status::unavailable(format!("the response is not gRPC: status={}", response.status())))
        }
        None => Ok(futures::stream::try_unfold((response.into_body(), Deframer::default()), next).boxed()),
    }
}

type Reader = (Body, Deframer);

async fn next((mut body, mut deframer): Reader) -> Result<Option<(v1::ConsumeResponse, Reader)>, Status> {
    loop {
        if let Some(response) = deframer.message()? {
            return Ok(Some((response, (body, deframer))));
        }
        let Some(frame) = poll_fn(|cx| Pin::new(&mut body).poll_frame(cx)).await else { break };
        match frame?.into_data() {
            Ok(chunk) => deframer.push(chunk),
            Err(frame) => match frame.trailers_ref().and_then(Status::from_header_map) {
                Some(status) if status.code() != Code::Ok => return Err(status),
                Some(_) if deframer.is_empty() => return Ok(None),
                _ => break,
            },
        }
    }
    Err(Status::unavailable("the message stream was cut off"))
}
