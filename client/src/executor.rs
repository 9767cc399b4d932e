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
