//! One run of the server's process: a real node without a cluster, and a real engine on it.

use std::sync::Arc;
use std::time::Duration;

use engine::{Engine, Session, Subscriptions};
use mnode::{Catalog, Mnode};
use model::{Code, DatabaseInfo, Error, Result, VgroupId, Zone};
use node::local::LocalNode;
use node::local::data_dir::DataDir;
use routing::{SystemClock, VnodeClient, VnodeRouter};
use tokio::sync::watch;
use tokio::time::timeout;

use crate::common::service::start_engine;
use crate::common::volume::Volume;

const STORAGE_BYTES: usize = 256 << 20;
/// A statement takes no paused time unless it waits for a full disk. The mnode then goes on with it.
const STATEMENT_MAX: Duration = Duration::from_secs(1);

pub struct Server {
    pub service: Subscriptions,
    node: LocalNode,
    router: Arc<dyn VnodeRouter>,
    engine: Arc<Engine>,
    session: Session,
    is_disconnected: watch::Sender<bool>,
}

impl Server {
    /// Fails if any vnode cannot be opened.
    pub async fn open(volume: &Volume, now_ns: i64) -> Result<Self> {
        let (disk, clock) = (Arc::new(volume.clone()), Arc::new(SystemClock::simulated(now_ns)));
        let node = LocalNode::open(DataDir::open(&volume.root)?, disk, clock, STORAGE_BYTES).await?;
        node.mnode().raise_level_if_alone().await?;
        let components = node.components(String::new());
        let router = Arc::clone(&components.router);
        for vgroup in node.mnode().catalog().databases().flat_map(|database| database.info.log_vgroups()) {
            router.route(vgroup)?;
        }
        let (engine, session) = start_engine(components)?;
        let service = engine.subscriptions(session.clone(), None);
        Ok(Self { service, node, router, engine, session, is_disconnected: watch::Sender::new(false) })
    }

    /// The service for a consumer without a link.
    pub fn subscriptions(&self) -> Subscriptions {
        self.engine.subscriptions(self.session.clone(), None)
    }

    pub fn mnode(&self) -> &Mnode {
        self.node.mnode()
    }

    pub fn vnode(&self, vgroup: VgroupId) -> Result<Arc<dyn VnodeClient>> {
        self.router.route(vgroup)
    }

    pub fn catalog(&self) -> Arc<Catalog> {
        self.mnode().catalog()
    }

    pub fn database(&self, name: &str) -> Result<Arc<DatabaseInfo>> {
        Ok(Arc::clone(&self.catalog().database(name)?.info))
    }

    pub async fn execute(&self, sql: &str) -> Result<()> {
        let context = self.engine.context(None, Zone::UTC);
        let outcome = timeout(STATEMENT_MAX, self.engine.execute(&self.session, &context, sql)).await;
        outcome.map_err(|_| Error::of(Code::OutcomeUnknown))?.map(drop)
    }

    /// What the server still does reaches nobody.
    pub fn disconnect(&self) {
        self.is_disconnected.send_replace(true);
    }

    pub async fn disconnected(&self) {
        // The sender lives as long as `self`.
        self.is_disconnected
            .subscribe()
            .wait_for(|is_disconnected| *is_disconnected)
            .await
            .map(drop)
            .unwrap();
    }

    pub async fn close(&self) -> Result<()> {
        self.engine.begin_shutdown();
        self.node.close().await
    }
}
