//! The sweeps of a node without a cluster.

use std::sync::Arc;

use async_trait::async_trait;
use mnode::{Mnode, SweepToken};
use model::{DnodeId, Result};
use tokio::sync::watch;

use super::{Census, Scope, Site, Sweeper};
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
    let site = Arc::new(Alone { sweeper, mnode });
    site.sweeper.set_marker_source(Arc::<Alone>::downgrade(&site));
    async move { site.sweeper.run(&*site, site.mnode.watch_metadata(), stop).await }
}

#[async_trait]
impl MarkerSource for Alone {
    async fn request_marker(&self) -> Result<()> {
        self.sweeper.write_marker(self).await
    }
}

#[async_trait]
impl Site for Alone {
    fn leads(&self) -> bool {
        true
    }

    async fn token(&self) -> Result<SweepToken> {
        self.mnode.sweep_token().await
    }

    async fn replace_token(&self, expected: SweepToken, next: SweepToken) -> Result<()> {
        self.mnode.replace_sweep_token(expected, next).await
    }

    fn dnodes(&self) -> Result<Vec<DnodeId>> {
        Ok(vec![DnodeId::FIRST])
    }

    async fn census(&self, _dnode: DnodeId, scope: Scope) -> Result<Census> {
        self.sweeper.census(scope).await
    }
}
