//! The sweeps of a node without a cluster.

use std::sync::Arc;

use futures::future::BoxFuture;
use mnode::{Mnode, SweepToken};
use model::{DnodeId, Result};
use tokio::sync::watch;

use super::{Census, Scope, SweepContext, Sweeper};
use crate::local::tier::marker::MarkerSource;

struct Alone {
    sweeper: Arc<Sweeper>,
    mnode: Mnode,
}

/// As [`Sweeper::run`]. Uploads can get their marker as soon as this has been called.
pub(crate) fn run(
    sweeper: Arc<Sweeper>,
    mnode: Mnode,
    stop: watch::Receiver<bool>,
) -> impl Future<Output = ()> + Send + 'static {
    let context = Arc::new(Alone { sweeper, mnode });
    context.sweeper.set_marker_source(Arc::<Alone>::downgrade(&context));
    async move { context.sweeper.run(&*context, context.mnode.watch_metadata(), stop).await }
}

impl MarkerSource for Alone {
    fn request_marker(&self) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move { self.sweeper.write_marker(self).await })
    }
}

impl SweepContext for Alone {
    fn leads(&self) -> bool {
        true
    }

    fn token(&self) -> BoxFuture<'_, Result<SweepToken>> {
        Box::pin(async move { self.mnode.sweep_token().await })
    }

    fn replace_token(&self, expected: SweepToken, next: SweepToken) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move { self.mnode.replace_sweep_token(expected, next).await })
    }

    fn dnodes(&self) -> Result<Vec<DnodeId>> {
        Ok(vec![DnodeId::FIRST])
    }

    fn census(&self, _dnode: DnodeId, scope: Scope) -> BoxFuture<'_, Result<Census>> {
        Box::pin(async move { self.sweeper.census(scope).await })
    }
}
