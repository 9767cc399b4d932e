//! The call of `tidemark import URL`. Not part of the SDK's stable interface.

use futures::future::BoxFuture;
use model::Result;
use proto::influx::{DefineRequest, DefineResponse};

use crate::connection::Connection;
use crate::failure::Repeat;

impl Connection {
    /// Creates a retention policy or a continuous query that InfluxDB has.
    #[doc(hidden)]
    #[inline(never)]
    pub fn define_influx(&self, request: DefineRequest) -> BoxFuture<'_, Result<DefineResponse>> {
        Box::pin(async move {
            self.call(Repeat::Always, |session| {
                let request = session.request(request.clone());
                async move { Ok(session.influx().define(request).await?.into_inner()) }
            })
            .await
        })
    }
}
