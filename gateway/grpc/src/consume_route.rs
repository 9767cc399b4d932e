//! Serves `Consume` outside the generated server, whose encoder would copy the rows of every message.

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use engine::Engine;
use futures::StreamExt as _;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use hyper::body::Frame;
use proto::MESSAGE_BYTES_MAX;
use proto::codec::Framer;
use proto::subscription::CONSUME_PATH;
use proto::v1;
use proto::v1::subscription_server::{SERVICE_NAME, Subscription as _, SubscriptionServer};
use tonic::body::Body;
use tonic::codegen::{Service, http};
use tonic::server::NamedService;
use tonic::{Request, Status, Streaming};

use crate::subscription::SubscriptionService;

type Responses = BoxStream<'static, Result<v1::ConsumeResponse, Status>>;

/// All calls of the `Subscription` service.
#[derive(Clone)]
pub(super) struct SubscriptionRoutes {
    service: Arc<SubscriptionService>,
    generated: SubscriptionServer<SubscriptionService>,
}

impl SubscriptionRoutes {
    pub(super) fn new(engine: Arc<Engine>) -> Self {
        let service = Arc::new(SubscriptionService(engine));
        let generated = SubscriptionServer::from_arc(Arc::clone(&service));
        Self { service, generated: generated.max_encoding_message_size(MESSAGE_BYTES_MAX) }
    }
}

impl NamedService for SubscriptionRoutes {
    const NAME: &'static str = SERVICE_NAME;
}

impl Service<http::Request<Body>> for SubscriptionRoutes {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Self::Response, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        if request.uri().path() != CONSUME_PATH {
            return self.generated.call(request);
        }
        let decoder = proto::codec::decoder::<v1::ConsumeRequest>();
        let request =
            Request::from_http(request).map(|body| Streaming::new_request(decoder, body, None, None));
        let service = Arc::clone(&self.service);
        Box::pin(async move {
            Ok(match service.consume(request).await {
                Ok(responses) => response(responses.into_inner()),
                Err(status) => status.into_http(),
            })
        })
    }
}

fn response(responses: Responses) -> http::Response<Body> {
    let body = ResponseBody { responses: Some(responses), framer: Framer::default(), status: None };
    let mut response = http::Response::new(Body::new(body));
    response
        .headers_mut()
        .insert(http::header::CONTENT_TYPE, http::HeaderValue::from_static("application/grpc"));
    response
}

struct ResponseBody {
    /// `None` after their end or their first error.
    responses: Option<Responses>,
    framer: Framer,
    /// Follows the last chunk.
    status: Option<Status>,
}

impl ResponseBody {
    /// Takes the responses that are ready, so that small ones share a chunk.
    fn fill(&mut self, cx: &mut Context<'_>) {
        while !self.framer.has_full_chunk()
            && let Some(responses) = &mut self.responses
            && let Poll::Ready(next) = responses.poll_next_unpin(cx)
        {
            self.status = match next {
                Some(response) => response.and_then(|response| self.framer.push(response)).err(),
                None => Some(Status::ok("")),
            };
            if self.status.is_some() {
                self.responses = None;
            }
        }
    }
}

impl hyper::body::Body for ResponseBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        self.fill(cx);
        if let Some(chunk) = self.framer.next_chunk() {
            return Poll::Ready(Some(Ok(Frame::data(chunk))));
        }
        if self.responses.is_some() {
            return Poll::Pending;
        }
        Poll::Ready(self.status.take().map(|status| {
            let mut trailers = http::HeaderMap::new();
            status.add_header(&mut trailers).map(|()| Frame::trailers(trailers))
        }))
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    /// What tonic's client reads at once, and the status if the stream has ended.
    fn read(responses: Responses) -> (Vec<v1::ConsumeResponse>, Option<tonic::Code>) {
        let (decoder, body) =
            (proto::codec::decoder::<v1::ConsumeResponse>(), response(responses).into_body());
        let mut stream = Streaming::new_response(decoder, body, http::StatusCode::OK, None, None);
        let mut read = Vec::new();
        loop {
            match stream.message().now_or_never() {
                Some(Ok(Some(response))) => read.push(response),
                Some(Ok(None)) => return (read, Some(tonic::Code::Ok)),
                Some(Err(status)) => return (read, Some(status.code())),
                None => return (read, None),
            }
        }
    }

    #[test]
    fn ready_responses_are_sent_before_a_wait_or_the_status() {
        let message = |len| {
            let blocks = vec![v1::RowBlock { frame: vec![7; len].into(), ..v1::RowBlock::default() }];
            let message = v1::Message { blocks, ..v1::Message::default() };
            v1::ConsumeResponse { event: Some(v1::consume_response::Event::Message(message)) }
        };
        let sent = Vec::from([1, 100_000, 20_000, 20_000, 5].map(message));
        let all = || futures::stream::iter(sent.clone()).map(Ok::<_, Status>);
        let failure = futures::stream::iter([Err(Status::aborted("")), Ok(message(1))]);
        assert!(read(all().boxed()) == (sent.clone(), Some(tonic::Code::Ok)));
        assert!(read(all().chain(failure).boxed()) == (sent.clone(), Some(tonic::Code::Aborted)));
        assert!(read(all().chain(futures::stream::pending()).boxed()) == (sent.clone(), None));
    }
}
