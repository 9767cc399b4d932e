//! What the crates under `ingest/` and `automation/` need of the engine, besides the requests that any client can make.
//!
//! Much of it skips authorization or acts as root, so a protocol adapter must not call it.

use std::net::SocketAddr;
use std::sync::{Arc, Weak};

use futures::future::BoxFuture;
use model::{Clock as _, Code, Error, Result, Version};
use routing::{CatalogCache, MnodeClient, VnodeRouter};

pub use crate::auth::secret::{api_token, random_bytes};
pub use crate::backfill::Backfill;
use crate::config::Limits;
use crate::engine::Engine;
pub use crate::hooks::{ServiceHooks, ServiceStatement};
pub use crate::keyed_lock::Guard as KeyGuard;
pub use crate::managed_groups::{ManagedGroup, Partition, PartitionBacklog, by_vgroup, skip_target};
pub use crate::privileges::writable;
pub use crate::resolve::{Found, FoundTable, Routed};
pub use crate::select::{Listing, Purpose};
pub use crate::series_search::WantedSeries;
use crate::session::Session;
pub use crate::system::{Cell, Kind, STATUS_TIMEOUT, SystemTable};
pub use crate::system_stable::{CheckedStable, SystemRows, SystemStable, changed_meanwhile};
pub use crate::table_taker::{Fit, Rivals, TableTaker, Templates, mapping_templates};
pub use crate::write::TimeChooser;

impl Engine {
    /// Lets statements reach the services. Only the first call has an effect.
    pub fn set_hooks(&self, hooks: Weak<dyn ServiceHooks>) {
        self.hooks.set(hooks);
    }

    /// This node's copy of the metadata. A clone can wait for changes.
    pub fn cache(&self) -> &CatalogCache {
        &self.cache
    }

    /// Reaches the metadata group.
    pub fn mnode(&self) -> &dyn MnodeClient {
        &*self.mnode
    }

    /// Reaches the vgroups.
    pub fn router(&self) -> &Arc<dyn VnodeRouter> {
        &self.router
    }

    /// The limits of this node.
    pub fn limits(&self) -> &Limits {
        &self.limits
    }

    /// The address at which clients reach this node.
    pub fn endpoint(&self) -> &str {
        &self.endpoint
    }

    /// When the engine was created.
    pub fn started_ns(&self) -> i64 {
        self.started_ns
    }

    /// The time in milliseconds since the epoch.
    pub fn now_ms(&self) -> i64 {
        self.clock.now_ns().div_euclid(1_000_000)
    }

    /// A session that acts for `user` while the user's credential has this version. SHOW CONNECTIONS omits it.
    pub fn owner_session(&self, user: &str, credential_version: Version) -> Session {
        self.auth.owner_session(user, credential_version)
    }

    /// The session in which a stream acts for its owner. Open one for each piece of work, to notice a disabled user.
    pub fn stream_session(&self, owner: &str, fence: vnode::Fence) -> Result<Session> {
        let metadata = self.cache.metadata();
        let user = metadata.user(owner).ok_or_else(|| Error::with(Code::UserNotExist, owner))?;
        if !user.enable {
            return Err(Error::with(Code::UserDisabled, owner));
        }
        let mut session = self.auth.owner_session(owner, user.credential_version);
        session.fence = Some(fence);
        Ok(session)
    }

    /// The session in which a stream writes the server's own tables.
    pub fn fenced_system_session(&self, fence: vnode::Fence) -> Session {
        let mut session = self.executor_session();
        session.fence = Some(fence);
        session
    }

    /// The statement that creates the database of executors and services, unless it exists.
    pub fn executor_database_statement(&self) -> String {
        format!(
            "CREATE DATABASE IF NOT EXISTS {} VGROUPS 1 PRECISION 'ns' DURATION 1d KEEP 30d WAL_UNREAD_PERIOD 0 REPLICA {}",
            model::EXECUTOR_DATABASE,
            self.system_replicas()
        )
    }

    /// Counts, logs and delays a login that the caller has refused. Returns `error`.
    #[inline(never)]
    pub fn refuse_login(&self, error: Error, peer: Option<SocketAddr>) -> BoxFuture<'_, Error> {
        Box::pin(async move { self.auth.refuse(error, peer).await })
    }

    /// Waits until no other writer on this node runs automatic DDL in `database`.
    #[inline(never)]
    pub fn lock_ddl<'a>(&'a self, database: &'a str) -> BoxFuture<'a, KeyGuard<String>> {
        Box::pin(async move { self.schemaless.lock_ddl(database).await })
    }

    /// Runs CPU-bound work off the I/O threads.
    pub async fn compute<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> Result<T> {
        self.schemaless.compute(work).await
    }

    /// Runs `work` on the query threads, whose stacks are large enough for planning.
    pub async fn on_query_thread<T: Send + 'static>(
        &self,
        work: impl Future<Output = Result<T>> + Send + 'static,
    ) -> Result<T> {
        self.queries.complete(work).await
    }
}
