//! Raises the cluster level: FINALIZE UPGRADE, and the start of a node that is alone.
//!
//! First every dnode raises its data format, so that no earlier release can return. Then the level is logged. Nothing
//! records the first step, so after a crash or a change of leader the statement starts again with its checks.

use std::sync::Arc;

use futures::future::{BoxFuture, join_all};
use model::{ClusterLevel, Code, DnodeId, Error, Release, Result};
use tokio::sync::RwLockReadGuard;
use tracing::{info, warn};

use crate::node::jobs::bounded;
use crate::node::{Inner, Mnode};
use crate::registry::ExecutorRow;
use crate::state::{ClusterCommand, Command, Dnode, MnodeState};

const LEVEL: ClusterLevel = ClusterLevel::NEWEST;

impl Mnode {
    /// Raises the level if this is the only node. Call it before the node serves clients or accepts a join.
    ///
    /// # Errors
    /// Of the disk. The node still works at the previous level.
    #[inline(never)]
    pub fn raise_level_if_alone(&self) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            let inner = &self.inner;
            // Only the state of a leader is known to have every dnode.
            let Ok(term) = inner.lead() else { return Ok(()) };
            let dnodes = inner.dnodes();
            if inner.is_upgraded() || dnodes.len() > 1 {
                return Ok(());
            }
            inner.raise_level(term, &dnodes).await
        })
    }

    /// Refuses FINALIZE UPGRADE as the leader would for the user `by` and for the dnodes. Any replica can do this, and must
    /// before it forwards the statement, because a leader of the previous release knows only its own level.
    ///
    /// # Errors
    /// [`Code::NoPrivilege`]; [`Code::UpgradeNotFinalized`] if a dnode is old; [`Code::DnodeOffline`].
    #[inline(never)]
    pub fn check_upgrade<'a>(&'a self, by: &'a str) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let inner = &self.inner;
            inner.read(|state| state.require_super(by))?;
            if inner.is_upgraded() {
                return Ok(());
            }
            require_supported(&inner.releases(&inner.dnodes()).await, &[])
        })
    }
}

impl Inner {
    pub(super) async fn finalize_upgrade(&self) -> Result<()> {
        // A node that joined after the checks could run the previous release.
        let _no_joins = self.joins.write().await;
        let term = self.lead()?;
        if self.is_upgraded() {
            return Ok(());
        }
        let executors = self.separate_executors().await?;
        let dnodes = self.dnodes();
        require_supported(&self.releases(&dnodes).await, &executors)?;
        self.raise_level(term, &dnodes).await
    }

    /// Keeps FINALIZE UPGRADE from beginning while the guard lives. The joining node retries after the error.
    pub(super) fn begin_join(&self) -> Result<RwLockReadGuard<'_, ()>> {
        self.joins
            .try_read()
            .map_err(|_| Error::text(Code::Conflict, "no node can join while FINALIZE UPGRADE is running"))
    }

    fn is_upgraded(&self) -> bool {
        self.read(MnodeState::level) >= LEVEL
    }

    /// All dnodes, with learners and leaving ones. A node without a cluster has none.
    fn dnodes(&self) -> Vec<Dnode> {
        self.read(|state| state.dnodes().cloned().collect())
    }

    /// The name of each dnode, and its release if it answers. It is asked now, because it may just have been rolled back.
    async fn releases(&self, dnodes: &[Dnode]) -> Vec<(String, Option<Release>)> {
        let asking = Vec::from_iter(dnodes.iter().map(|dnode| self.release_of(dnode)));
        join_all(asking).await
    }

    async fn release_of(&self, Dnode { id, endpoint, .. }: &Dnode) -> (String, Option<Release>) {
        let release = if self.vnodes.is_online(*id) { self.vnodes.release_of(*id).await.ok() } else { None };
        (format!("dnode {id} at {endpoint}"), release)
    }

    /// The record is void after `term`, because another leader may have let nodes join.
    async fn raise_level(&self, term: u64, dnodes: &[Dnode]) -> Result<()> {
        let mut ids = Vec::from_iter(dnodes.iter().map(|dnode| dnode.id));
        if ids.is_empty() {
            ids.push(DnodeId::FIRST);
        }
        let raising = Vec::from_iter(ids.into_iter().map(|id| self.raise_format(id)));
        join_all(raising).await.into_iter().collect::<Result<()>>()?;
        let raised = self.read(MnodeState::databases_to_raise);
        self.submit_in(term, &Command::Cluster(ClusterCommand::RaiseLevel { level: LEVEL })).await?;
        info!(level = %LEVEL, "cluster level raised");
        raised.iter().for_each(|database| warn!("{database}"));
        // The new level changes options without an intent.
        for database in
            self.read(|state| Vec::from_iter(state.catalog().databases().map(|it| Arc::clone(&it.info))))
        {
            for vgroup in database.log_vgroups() {
                if let Err(error) = bounded(self.vnodes.alter_vnode(&database, vgroup)).await {
                    warn!(%vgroup, %error, "the vgroup gets the options of its database when it is next opened");
                }
            }
        }
        Ok(())
    }

    async fn raise_format(&self, dnode: DnodeId) -> Result<()> {
        bounded(self.vnodes.raise_format(dnode, LEVEL)).await.map_err(|error| {
            // Another code could read as a lost connection to this node, or as a lost leadership.
            let code = if error.code() == Code::Io { Code::Io } else { Code::DnodeOffline };
            Error::text(code, format!("dnode {dnode} has not raised its data format: {}", error.message()))
                .hint("repair that node and run FINALIZE UPGRADE; the others may already refuse the previous release")
        })
    }
}

/// Names every process that is offline, or not known to be new enough.
fn require_supported(dnodes: &[(String, Option<Release>)], executors: &[ExecutorRow]) -> Result<()> {
    let (mut code, mut obstacles) = (Code::DnodeOffline, Vec::new());
    for (name, release) in dnodes {
        match release {
            Some(release) if release.supports(LEVEL) => {}
            Some(release) => {
                code = Code::UpgradeNotFinalized;
                obstacles.push(format!("{name} runs release {}", release.name));
            }
            None => obstacles.push(format!("{name} is offline")),
        }
    }
    for ExecutorRow { service_id, process, .. } in executors {
        if !process.release.supports(LEVEL) {
            code = Code::UpgradeNotFinalized;
            let (address, release) = (&process.address, &process.release.name);
            obstacles.push(format!("executor {service_id} at {address} runs release {release}"));
        }
    }
    if obstacles.is_empty() {
        return Ok(());
    }
    let hint = format!(
        "run release {} on every dnode and executor, or drop a dnode that is lost; then repeat the statement",
        Release::current().name
    );
    Err(Error::text(code, format!("cannot finalize the upgrade: {}", obstacles.join(", "))).hint(hint))
}
