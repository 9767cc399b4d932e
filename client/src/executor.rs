//! The calls of an executor that runs in its own process. Not part of the SDK's stable interface.

use futures::future::BoxFuture;
use model::Result;
use proto::executor::Body;

use crate::connection::Connection;
use crate::failure::Repeat;

impl Connection {
    /// Sends an encoded report and returns the encoded orders. It is not retried, because the report would be stale.
    #[doc(hidden)]
    #[inline(never)]
    pub fn executor_sync(&self, report: Body) -> BoxFuture<'_, Result<Body>> {
        Box::pin(async move {
            let call = |session: crate::node::Session| {
                let request = session.request(report.clone());
                async move { Ok(session.executor().sync(request).await?.into_inner()) }
            };
            self.once(Repeat::Always, &call).await.map_err(|failure| failure.into_error(Repeat::Always))
        })
    }

    /// Sends the encoded requests of rule nodes and returns their encoded results.
    #[doc(hidden)]
    #[inline(never)]
    pub fn call_rules(&self, requests: Body) -> BoxFuture<'_, Result<Body>> {
        Box::pin(async move {
            self.call(Repeat::IfNotExecuted, |session| {
                let request = session.request(requests.clone());
                async move { session.executor().call_rules(request).await.map(tonic::Response::into_inner) }
            })
            .await
        })
    }

    /// Sends the encoded pack of a source and returns the encoded outcomes of its messages.
    #[doc(hidden)]
    #[inline(never)]
    pub fn ingest_pack(&self, pack: Body) -> BoxFuture<'_, Result<Body>> {
        Box::pin(async move {
            self.call(Repeat::IfNotExecuted, |session| {
                let request = session.request(pack.clone());
                async move { session.executor().ingest(request).await.map(tonic::Response::into_inner) }
            })
            .await
        })
    }

    /// Sends the encoded id of a source, and returns the encoded WAL epoch once the source's rows are durable.
    #[doc(hidden)]
    #[inline(never)]
    pub fn make_source_durable(&self, source: Body) -> BoxFuture<'_, Result<Body>> {
        Box::pin(async move {
            self.call(Repeat::Always, |session| {
                let request = session.request(source.clone());
                async move { session.executor().make_durable(request).await.map(tonic::Response::into_inner) }
            })
            .await
        })
    }

    /// Makes an encoded call about a session of an MQTT source.
    #[doc(hidden)]
    #[inline(never)]
    pub fn source_session(&self, call: Body) -> BoxFuture<'_, Result<Body>> {
        Box::pin(async move {
            self.call(Repeat::Always, |session| {
                let request = session.request(call.clone());
                async move { session.executor().source_session(request).await.map(tonic::Response::into_inner) }
            })
            .await
        })
    }

    /// Makes an encoded call about dead letters.
    #[doc(hidden)]
    #[inline(never)]
    pub fn retry_dead_letters(&self, call: Body) -> BoxFuture<'_, Result<Body>> {
        Box::pin(async move {
            self.call(Repeat::IfNotExecuted, |session| {
                let request = session.request(call.clone());
                async move {
                    session.executor().retry_dead_letters(request).await.map(tonic::Response::into_inner)
                }
            })
            .await
        })
    }

    /// Records encoded events.
    #[doc(hidden)]
    #[inline(never)]
    pub fn record_events(&self, events: Body) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            self.call(Repeat::IfNotExecuted, |session| {
                let request = session.request(events.clone());
                async move { session.executor().record(request).await.map(drop) }
            })
            .await
        })
    }
}
