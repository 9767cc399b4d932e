//! Keeps a node whose metadata may be stale from giving final answers that rest on it.

use std::time::Duration;

use futures::future::BoxFuture;
use model::{Code, DatabaseId, Error, ErrorKind, Result, SchemaVersion, StableInfo, Version};
use tokio::time::timeout;

use crate::catalog_cache::{CatalogCache, Freshness};
use crate::mnode_client::MnodeClient;
use crate::vnode_client::VnodeClient;

/// How long a request waits for metadata that another node is known to have.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a refusal waits for contact with the mnode leader. It covers an election.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(3);

/// What was known about the metadata when a request began.
#[derive(Clone, Copy, Debug)]
pub struct Admission<'a> {
    cache: &'a CatalogCache,
    /// The version of the metadata, if the node was out of contact with the mnode leader.
    unconfirmed: Option<Version>,
}

impl CatalogCache {
    /// Waits until the cache is as new as that of any node that this one has heard from. Call it before names are resolved.
    /// It does not wait for the mnode, so requests for known objects need no mnode majority.
    ///
    /// # Errors
    /// [`Code::NotLeader`] if the cache does not catch up.
    pub async fn admit(&self) -> Result<Admission<'_>> {
        let Some(freshness) = self.freshness() else {
            return Ok(Admission { cache: self, unconfirmed: None });
        };
        let is_confirmed = freshness.is_confirmed();
        if self.version() < freshness.newest {
            self.catch_up(freshness.newest).await?;
        }
        Ok(Admission { cache: self, unconfirmed: (!is_confirmed).then(|| self.version()) })
    }

    /// Replaces an error that says an object, a credential or a privilege is missing by [`Code::NotLeader`], unless the
    /// metadata is known to be current. It is for callers that cannot wait, as [`Admission::explain`] does.
    #[must_use]
    pub fn explain_now(&self, error: Error) -> Error {
        let is_current =
            |freshness: Freshness| freshness.is_confirmed() && self.version() >= freshness.newest;
        let rests_on_metadata = matches!(error.code().kind(), ErrorKind::NotFound | ErrorKind::Denied);
        if !rests_on_metadata || self.freshness().is_none_or(is_current) {
            return error;
        }
        stale().about(format_args!("(by its copy: {})", error.message()))
    }

    /// Runs `request` between [`Self::admit`] and [`Admission::explain`].
    pub async fn guard<T>(&self, request: impl Future<Output = Result<T>>) -> Result<T> {
        let admission = self.admit().await?;
        match request.await {
            Ok(value) => Ok(value),
            Err(error) => Err(admission.explain(error).await),
        }
    }

    /// Whether another node may have written rows with a schema that this cache lacks. A query asks before it looks up a
    /// super table, and if so, calls [`Self::refresh_schema`] afterwards.
    ///
    /// The mnode finishes a change of a schema only once every node knows that it has begun, or has lost its lease.
    #[must_use]
    pub fn may_lack_schemas(&self) -> bool {
        self.freshness().is_some_and(|freshness| {
            let is_confirmed = freshness.is_confirmed();
            let metadata = self.metadata();
            !is_confirmed || metadata.version() < freshness.newest || metadata.is_altering_stable()
        })
    }

    /// Makes the cache's schema of `stable` as new as that of any row written before the call. Returns whether the caller
    /// must look the table up again. Any `vgroup` of the database will do: no catalog shows a schema before all have it.
    ///
    /// # Errors
    /// [`Code::NotLeader`] if the vgroup has a newer schema and the mnode leader does not answer; those of the vgroup.
    #[inline(never)]
    pub fn refresh_schema<'a>(
        &'a self,
        mnode: &'a dyn MnodeClient,
        vgroup: &'a dyn VnodeClient,
        database: DatabaseId,
        stable: &'a StableInfo,
    ) -> BoxFuture<'a, Result<bool>> {
        Box::pin(async move {
            let applied = vgroup.schema_version(stable.uid).await?;
            if applied <= Some(stable.schema.version) {
                return Ok(false);
            }
            let is_behind = || self.schema_version(database, stable).is_some_and(|own| Some(own) < applied);
            if is_behind() {
                // A current cache stays behind while other vgroups have yet to apply the schema. No row needs it then.
                let is_current = matches!(timeout(CONFIRM_TIMEOUT, mnode.catch_up()).await, Ok(Ok(())));
                if !is_current && is_behind() {
                    return Err(stale().about(format_args!("(the schema of {} has changed)", stable.name)));
                }
            }
            Ok(self.schema_version(database, stable) != Some(stable.schema.version))
        })
    }

    fn schema_version(&self, database: DatabaseId, stable: &StableInfo) -> Option<SchemaVersion> {
        let catalog = self.catalog();
        catalog.database_by_id(database)?.stable_by_uid(stable.uid).map(|current| current.schema.version)
    }

    /// Waits until the MQTT sessions have at least this version.
    ///
    /// # Errors
    /// [`Code::NotLeader`] if they do not catch up.
    #[inline(never)]
    pub fn await_mqtt_sessions(&self, version: Version) -> BoxFuture<'static, Result<()>> {
        let mut sessions = self.watch_mqtt_sessions();
        Box::pin(async move {
            let reached = async { sessions.wait_for(|sessions| sessions.version() >= version).await.is_ok() };
            match timeout(CATCH_UP_TIMEOUT, reached).await {
                Ok(true) => Ok(()),
                Ok(false) => Err(Error::of(Code::ShuttingDown)),
                Err(_) => Err(stale()),
            }
        })
    }

    #[inline(never)]
    fn catch_up(&self, version: Version) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            timeout(CATCH_UP_TIMEOUT, self.reached(version)).await.unwrap_or_else(|_| Err(stale()))
        })
    }
}

impl<'a> Admission<'a> {
    /// Whether the request may have missed a change that was acknowledged before it began. Ask once it has found its
    /// leaders, because the node may have been cut off until then.
    #[must_use]
    pub fn is_outdated(&self) -> bool {
        self.unconfirmed.is_some_and(|version| self.cache.freshness().is_some_and(|now| now.newest > version))
    }

    /// Fails with [`Code::NotLeader`] if [`Self::is_outdated`].
    pub fn check(&self) -> Result<()> {
        if self.is_outdated() { Err(stale()) } else { Ok(()) }
    }

    /// Replaces a missing object or privilege by [`Code::NotLeader`], unless the mnode leader confirms the metadata.
    /// Clients retry that, whereas they drop a write to a database that does not exist.
    #[inline(never)]
    pub fn explain(self, error: Error) -> BoxFuture<'a, Error> {
        Box::pin(async move {
            let rests_on_metadata = error.code().kind() == ErrorKind::NotFound
                || matches!(
                    error.code(),
                    Code::NoPrivilege | Code::NoWritePermission | Code::PermissionDenied
                );
            if self.unconfirmed.is_none() || !rests_on_metadata {
                return error;
            }
            let confirmed =
                timeout(CONFIRM_TIMEOUT, self.cache.await_freshness(Freshness::is_confirmed)).await;
            if matches!(confirmed, Ok(Ok(()))) && !self.is_outdated() {
                return error;
            }
            stale().about(format_args!("(by its copy: {})", error.message()))
        })
    }
}

fn stale() -> Error {
    Error::text(Code::NotLeader, "this node's metadata may be out of date")
        .hint("try again, or connect to another node; SHOW MNODES shows whether the metadata has a leader")
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use mnode::{Metadata, MnodeState, MqttSessions};
    use tokio::sync::watch;
    use tokio::time::{Instant, sleep};

    use super::*;

    /// A node whose metadata stays at version 0.
    struct Node {
        cache: CatalogCache,
        freshness: watch::Sender<Freshness>,
        _metadata: watch::Sender<Arc<Metadata>>,
        _sessions: watch::Sender<Arc<MqttSessions>>,
    }

    impl Node {
        fn cut_off() -> Self {
            let metadata = watch::Sender::new(Arc::new(Metadata::of(&MnodeState::default())));
            let freshness = watch::Sender::new(Freshness::default());
            let sessions = watch::Sender::new(Arc::default());
            let cache =
                CatalogCache::in_cluster(metadata.subscribe(), sessions.subscribe(), freshness.subscribe());
            Self { cache, freshness, _metadata: metadata, _sessions: sessions }
        }

        fn hear_leader(&self, newest: u64) {
            let confirmed_until = Some(Instant::now() + Duration::from_secs(1));
            self.freshness.send_replace(Freshness {
                newest: Version(newest),
                confirmed_until,
                ..Freshness::default()
            });
        }

        async fn answer(&self, outcome: Result<(), Code>) -> Result<(), Code> {
            self.cache.guard(async { outcome.map_err(Error::of) }).await.map_err(|error| error.code())
        }
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_node_in_contact_with_the_leader_says_that_something_is_missing() {
        let node = Node::cut_off();
        node.hear_leader(0);
        assert_eq!(node.answer(Err(Code::DatabaseNotExist)).await, Err(Code::DatabaseNotExist));

        let login = || node.cache.explain_now(Error::of(Code::AuthFailure)).code();
        assert_eq!(login(), Code::AuthFailure);

        sleep(Duration::from_secs(2)).await;
        assert_eq!(login(), Code::NotLeader);
        assert_eq!(node.answer(Err(Code::DatabaseNotExist)).await, Err(Code::NotLeader));
        assert_eq!(node.answer(Err(Code::NoPrivilege)).await, Err(Code::NotLeader));
        assert_eq!(node.answer(Err(Code::BadRequest)).await, Err(Code::BadRequest));
        assert_eq!(node.answer(Ok(())).await, Ok(()), "known objects need no mnode majority");
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_current_node_with_a_lease_trusts_its_schemas() {
        let node = Node::cut_off();
        assert!(node.cache.may_lack_schemas());
        node.hear_leader(0);
        assert!(!node.cache.may_lack_schemas());
        node.hear_leader(7);
        assert!(node.cache.may_lack_schemas());
    }

    #[tokio::test(start_paused = true)]
    async fn a_refusal_outlasts_an_election_unless_a_change_was_missed() {
        for (newest, code) in [(0, Code::TableNotExist), (7, Code::NotLeader)] {
            let node = Node::cut_off();
            let elect = async {
                sleep(Duration::from_secs(1)).await;
                node.hear_leader(newest);
            };
            assert_eq!(tokio::join!(node.answer(Err(Code::TableNotExist)), elect).0, Err(code));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn missing_mqtt_sessions_delay_only_those_who_need_them() {
        let node = Node::cut_off();
        node.hear_leader(0);
        assert_eq!(node.cache.missing_mqtt_sessions(), None);
        node.freshness.send_modify(|known| known.newest_mqtt_sessions = Version(7));
        assert_eq!(node.answer(Ok(())).await, Ok(()));
        assert_eq!(node.cache.missing_mqtt_sessions(), Some(Version(7)));
        assert_eq!(node.cache.await_mqtt_sessions(Version(7)).await.unwrap_err().code(), Code::NotLeader);
    }

    #[tokio::test(start_paused = true)]
    async fn a_node_that_knows_of_newer_metadata_answers_nothing() {
        let node = Node::cut_off();
        let earlier = node.cache.admit().await.unwrap();
        assert!(earlier.check().is_ok());
        node.hear_leader(7);
        assert_eq!(earlier.check().unwrap_err().code(), Code::NotLeader);
        assert_eq!(node.answer(Ok(())).await, Err(Code::NotLeader));
    }
}
