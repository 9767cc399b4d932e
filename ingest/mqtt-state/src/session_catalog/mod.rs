//! The persistent sessions and their subscriptions, which the mnode stores and every node caches.
//!
//! A change returns once the online nodes have it. One that is known to change nothing makes no request. The changes of
//! one session are applied in order, also if a caller stops waiting.

mod batcher;
mod index;

use std::fmt;
use std::sync::Arc;

use engine::Engine;
use futures::future::BoxFuture;
use mnode::{
    MqttSession, MqttSessionChange, MqttSessionId, MqttSessionKey, MqttSessionOutcome, MqttSessions,
    MqttSubscribe, MqttSubscription,
};
use model::mqtt::{Filter, Message};
use model::{Code, Error, Result};
use parking_lot::{RwLock, RwLockReadGuard, RwLockWriteGuard};
use routing::CatalogCache;

use self::batcher::Batcher;
use self::index::SessionIndex;
pub use self::index::SessionMatch;

/// The most sessions that one change ends, because the mnode's state is locked meanwhile.
const ENDS_MAX: usize = 4_096;

/// This node's access to the sessions. A node must have only one.
pub struct SessionCatalog {
    cache: CatalogCache,
    batcher: Arc<Batcher>,
    index: RwLock<SessionIndex>,
    sessions_max: usize,
}

/// The session that a client has connected to.
#[derive(Clone, Debug)]
pub struct OpenedSession {
    /// With its subscriptions.
    pub session: Arc<MqttSession>,
    /// Whether it was created for this connection.
    pub is_new: bool,
}

impl SessionCatalog {
    /// It has a task only while changes are under way.
    #[must_use]
    pub fn new(engine: Arc<Engine>, sessions_max: usize) -> Arc<Self> {
        let cache = engine.cache().clone();
        let batcher = Arc::new(Batcher::new(engine, sessions_max));
        Arc::new(Self { cache, batcher, index: RwLock::default(), sessions_max })
    }

    /// The sessions as this node knows them.
    #[must_use]
    pub fn current(&self) -> Arc<MqttSessions> {
        self.cache.mqtt_sessions()
    }

    /// Whether another node is known to have newer sessions, so that an acknowledged change may be missing here.
    #[must_use]
    pub fn is_behind(&self) -> bool {
        self.cache.missing_mqtt_sessions().is_some()
    }

    /// Waits for the changes that other nodes are known to have.
    ///
    /// # Errors
    /// [`Code::NotLeader`] if they do not arrive.
    #[inline(never)]
    pub fn catch_up(&self) -> BoxFuture<'static, Result<()>> {
        match self.cache.missing_mqtt_sessions() {
            Some(version) => self.cache.await_mqtt_sessions(version),
            None => Box::pin(std::future::ready(Ok(()))),
        }
    }

    /// The sessions that must queue a message, in id order. `is_publisher` is asked only for No Local.
    #[must_use]
    pub fn matches(
        &self,
        message: &Message,
        is_publisher: &dyn Fn(&MqttSessionKey) -> bool,
    ) -> Vec<SessionMatch> {
        if message.qos == 0 {
            return Vec::new();
        }
        self.current_index().matches(message, is_publisher)
    }

    /// Finds or creates the session of `key`. With `is_clean`, a new one replaces any that exists.
    ///
    /// # Errors
    /// [`Code::MqttLimit`] at `sessions_max`, [`Code::MqttDenied`] if the owner was dropped, or those of the mnode.
    #[inline(never)]
    pub fn open(
        &self,
        key: MqttSessionKey,
        is_clean: bool,
        expiry_sec: u32,
    ) -> BoxFuture<'_, Result<OpenedSession>> {
        Box::pin(async move {
            if let Some(session) = self.settled(&key).await?.filter(|_| !is_clean) {
                return Ok(OpenedSession { session, is_new: false });
            }
            let change = MqttSessionChange::Open { key: key.clone(), is_clean, expiry_sec };
            let is_new = self.change(Some(&key), change).await? == MqttSessionOutcome::Created;
            let session = self.current().find(&key).cloned().ok_or_else(ended)?;
            Ok(OpenedSession { session, is_new })
        })
    }

    /// Ends the session of `key`, if there is one.
    ///
    /// # Errors
    /// Those of the mnode.
    #[inline(never)]
    pub fn discard(&self, key: MqttSessionKey) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            let Some(session) = self.settled(&key).await? else { return Ok(()) };
            self.change(Some(&key), MqttSessionChange::End { ids: vec![session.id] }).await.map(drop)
        })
    }

    /// Adds or replaces all of these subscriptions, or none. Of two with the same filter, the later counts.
    ///
    /// # Errors
    /// [`Code::MqttNotExist`] if the session has ended, [`Code::MqttLimit`] if the catalog is full, or those of the mnode.
    #[inline(never)]
    pub fn subscribe(
        &self,
        id: MqttSessionId,
        subscriptions: Vec<(Filter, MqttSubscription)>,
    ) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            let is_current = self.cache.are_mqtt_sessions_current();
            let session = self.settled_by_id(id).await?;
            let is_in_force = subscriptions.iter().all(|(filter, new)| {
                // This cache can have a subscription while another node still acknowledges messages without it.
                session.subscription(filter) == Some(new) && !(new.is_queued && self.cache.is_in_cluster())
            });
            if subscriptions.is_empty()
                || (is_in_force && is_current && !self.batcher.has_unknown_outcome(id))
            {
                return Ok(());
            }
            let subscriptions = subscriptions
                .into_iter()
                .map(|(filter, options)| MqttSubscribe { filter, options })
                .collect();
            self.change(Some(&session.key), MqttSessionChange::Subscribe { id, subscriptions })
                .await
                .map(drop)
        })
    }

    /// Removes those of the subscriptions that exist.
    ///
    /// # Errors
    /// [`Code::MqttNotExist`] if the session has ended, or those of the mnode.
    #[inline(never)]
    pub fn unsubscribe(&self, id: MqttSessionId, mut filters: Vec<Filter>) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            let is_current = self.cache.are_mqtt_sessions_current();
            let session = self.settled_by_id(id).await?;
            if is_current && !self.batcher.has_unknown_outcome(id) {
                filters.retain(|filter| session.subscription(filter).is_some());
            }
            if filters.is_empty() {
                return Ok(());
            }
            self.change(Some(&session.key), MqttSessionChange::Unsubscribe { id, filters }).await.map(drop)
        })
    }

    /// Ends those of the sessions that exist.
    ///
    /// # Errors
    /// Those of the mnode. Some sessions may have ended.
    #[inline(never)]
    pub fn end(&self, mut ids: Vec<MqttSessionId>) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            // With a key, an open of the same session waits for this change. Only a single session gets one, since its
            // client may be about to connect again.
            let key = {
                let sessions = self.current();
                ids.retain(|id| !sessions.has_ended(*id));
                ids.first()
                    .filter(|_| ids.len() == 1)
                    .and_then(|id| sessions.get(*id))
                    .map(|it| it.key.clone())
            };
            for ids in ids.chunks(ENDS_MAX) {
                self.change(key.as_ref(), MqttSessionChange::End { ids: ids.to_vec() }).await?;
            }
            Ok(())
        })
    }

    /// The session of `key`, once this node has all of its changes.
    async fn settled(&self, key: &MqttSessionKey) -> Result<Option<Arc<MqttSession>>> {
        self.batcher.settled(key).await;
        self.catch_up().await?;
        Ok(self.current().find(key).cloned())
    }

    async fn settled_by_id(&self, id: MqttSessionId) -> Result<Arc<MqttSession>> {
        let key = self.current().get(id).ok_or_else(ended)?.key.clone();
        self.settled(&key).await?.filter(|session| session.id == id).ok_or_else(ended)
    }

    async fn change(
        &self,
        key: Option<&MqttSessionKey>,
        change: MqttSessionChange,
    ) -> Result<MqttSessionOutcome> {
        let reply = self.batcher.submit(key.cloned(), change)?;
        let outcome = reply.await.map_err(|_| Error::of(Code::ShuttingDown))??;
        // So that the next publish does not pay for many changes at once.
        drop(self.current_index());
        match outcome {
            MqttSessionOutcome::Done | MqttSessionOutcome::Created => Ok(outcome),
            MqttSessionOutcome::NoSession => Err(ended()),
            MqttSessionOutcome::NoOwner => {
                Err(Error::with(Code::MqttDenied, "the device or user was dropped")
                    .hint("connect again with valid credentials"))
            }
            MqttSessionOutcome::TooManySessions => {
                Err(Error::with(Code::MqttLimit, format_args!("sessions_max={}", self.sessions_max))
                    .hint("raise sessions_max, or end sessions with DROP MQTT SESSION"))
            }
            MqttSessionOutcome::TooManySubscriptions => Err(Error::with(
                Code::MqttLimit,
                "the persistent sessions have too many subscriptions in all",
            )
            .hint("use wildcards, or end sessions with DROP MQTT SESSION")),
        }
    }

    /// The index, at least as new as the cache was at the call.
    fn current_index(&self) -> RwLockReadGuard<'_, SessionIndex> {
        let (sessions, index) = (self.current(), self.index.read());
        if index.version() >= sessions.version() {
            return index;
        }
        drop(index);
        let mut index = self.index.write();
        index.advance(sessions);
        RwLockWriteGuard::downgrade(index)
    }
}

fn ended() -> Error {
    Error::text(Code::MqttNotExist, "the MQTT session has ended").hint("connect again for a new session")
}

impl fmt::Debug for SessionCatalog {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SessionCatalog").finish_non_exhaustive()
    }
}
