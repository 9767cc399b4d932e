//! Opens sessions for connections, and queues messages for them.

use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;

use engine::Engine;
use engine::service::{CheckedStable, STATUS_TIMEOUT};
use futures::future::{BoxFuture, join_all};
use mnode::{MqttSession, MqttSessionId, MqttSessionKey};
use model::mqtt::DATABASE;
use model::{Code, DatabaseInfo, Result, TableInfo, TableKind, VgroupId};
use parking_lot::Mutex;
use rand::RngExt as _;
use routing::{LeaderService, Leaders};
use system_logs::SystemLogs;

use super::fan_out::FanOut;
use super::feeds::Feeds;
use super::lane::{Holder, Lanes};
use super::link::{Expiry, SessionLink, SessionProgress};
use super::node::Node;
use super::owners::Owners;
use super::protocol::{Attached, Call, Closed, Progress, SessionStatus};
use super::queue::Limits;
use super::table::{SESSIONS, session_of, vgroup_of};
use crate::session_catalog::{OpenedSession, SessionCatalog};
use crate::settings::MqttStoreSettings;

/// A session can turn out to have expired, and another connection can replace the new one.
const OPEN_ATTEMPTS: usize = 4;

/// This node's access to the persistent sessions of the cluster. It also owns those in the vgroups that it leads.
pub struct PersistentSessions {
    node: Arc<Node>,
    logs: Arc<SystemLogs>,
    catalog: Arc<SessionCatalog>,
    owners: Arc<Owners>,
    feeds: Arc<Feeds>,
    lanes: Mutex<Option<Arc<Lanes>>>,
    expiry_max_sec: u32,
    limits: Limits,
}

/// What a client asks for when it connects.
#[derive(Clone, Copy, Debug)]
pub struct SessionTerms {
    /// Whether any earlier session is discarded.
    pub is_clean: bool,
    /// How long the session outlives the connection.
    pub expiry_sec: u32,
    /// The messages that the connection may have in flight.
    pub window: u16,
}

/// A session that a connection holds.
#[derive(Debug)]
pub struct OpenSession {
    /// Reads and acknowledges its messages.
    pub link: SessionLink,
    /// Whether the session was resumed, which is MQTT's Session Present.
    pub is_present: bool,
    /// With its subscriptions.
    pub session: Arc<MqttSession>,
    /// The interval that was asked for, unless `session_expiry_max_sec` or KEEP is shorter.
    pub expiry_sec: u32,
    /// Where the last connection has stopped. `done` is empty, because reads skip what is done.
    pub progress: SessionProgress,
    /// The messages below this sequence were queued before this connection.
    pub backlog_end: u64,
    /// The retained copies that earlier connections have left are below this sequence.
    pub retained_end: u64,
}

impl PersistentSessions {
    pub(crate) fn new(
        engine: Arc<Engine>,
        logs: Arc<SystemLogs>,
        leaders: Arc<dyn Leaders>,
        settings: &MqttStoreSettings,
    ) -> Arc<Self> {
        let catalog = SessionCatalog::new(Arc::clone(&engine), settings.sessions_max);
        let node =
            Arc::new(Node { engine, leaders, process: rand::rng().random(), payloads: Mutex::default() });
        let owners = Arc::new(Owners::new(Arc::clone(&node), Arc::clone(&catalog)));
        node.leaders.set_handler(LeaderService::MqttSessions, Arc::<Owners>::downgrade(&owners));
        Arc::new(Self {
            feeds: Arc::new(Feeds::new(Arc::clone(&node))),
            node,
            logs,
            catalog,
            owners,
            lanes: Mutex::default(),
            expiry_max_sec: settings.session_expiry_max_sec,
            limits: Limits {
                messages: settings.session_queue_max as u64,
                bytes: Some(settings.session_queue_bytes_max as u64),
            },
        })
    }

    /// The sessions and their subscriptions.
    #[must_use]
    pub const fn catalog(&self) -> &Arc<SessionCatalog> {
        &self.catalog
    }

    /// Resumes or creates the session of a client that connects, and takes it from any other connection. `None` if the
    /// connection needs no session, which for an unknown key takes no I/O.
    ///
    /// # Errors
    /// [`Code::MqttLimit`] at `sessions_max`, [`Code::MqttDenied`] if the device or user was dropped, or the reason why
    /// the mnode or `_mqtt` is unavailable.
    #[inline(never)]
    pub fn open(
        &self,
        key: MqttSessionKey,
        terms: SessionTerms,
    ) -> BoxFuture<'_, Result<Option<OpenSession>>> {
        Box::pin(async move {
            let terms = SessionTerms { expiry_sec: terms.expiry_sec.min(self.expiry_max_sec), ..terms };
            if terms.is_clean && terms.expiry_sec == 0 {
                return self.discard(key).await.map(|()| None);
            }
            for _ in 0..OPEN_ATTEMPTS {
                self.catalog.catch_up().await?;
                if terms.expiry_sec == 0 && self.catalog.current().find(&key).is_none() {
                    return Ok(None);
                }
                match Box::pin(self.try_open(&key, terms)).await {
                    Err(error) if error.code() == Code::MqttNotExist => {}
                    opened => return opened.map(Some),
                }
            }
            Err(Closed::Ended.into())
        })
    }

    /// Ends the session of `key`, if there is one.
    ///
    /// # Errors
    /// Those of the mnode.
    #[inline(never)]
    pub fn discard(&self, key: MqttSessionKey) -> BoxFuture<'_, Result<()>> {
        self.catalog.discard(key)
    }

    /// Expires sessions, drops the tables of those that have ended, deletes finished messages, and notices lost nodes.
    /// Never returns.
    #[inline(never)]
    pub fn maintain(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.owners.maintain())
    }

    /// Ends the sessions whose tables a user has dropped, so that their clients learn of the loss.
    #[inline(never)]
    pub fn end_dropped<'a>(&'a self, tables: &'a [Arc<TableInfo>]) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            let Ok(Some(CheckedStable { stable, .. })) = SESSIONS.find(&self.node.engine.metadata()) else {
                return;
            };
            let ids = Vec::from_iter(tables.iter().filter_map(|table| match table.kind {
                TableKind::Child { stable: owner, .. } if owner == stable.uid => session_of(&table.name),
                _ => None,
            }));
            if let Err(error) = self.catalog.end(ids).await {
                tracing::warn!(%error, "cannot end the MQTT sessions of dropped tables");
            }
        })
    }

    /// Starts to queue a publisher's messages. `progressed` is called after each wait for room.
    pub(crate) async fn fan_out<'a>(&self, progressed: &'a (dyn Fn() + Sync)) -> Result<FanOut<'a>> {
        let layout = Box::pin(self.ensure_table()).await?.database;
        Ok(FanOut::new(self.lanes(&layout), progressed))
    }

    /// Omits the sessions of owners that do not answer in time.
    pub(crate) async fn statuses(&self) -> Result<HashMap<MqttSessionId, SessionStatus>> {
        let Some(table) = SESSIONS.find(&self.node.engine.metadata())? else { return Ok(HashMap::new()) };
        let answers =
            join_all(Vec::from_iter(table.database.vgroups.iter().map(|vgroup| self.describe(*vgroup))))
                .await;
        Ok(answers.into_iter().flatten().flatten().collect())
    }

    async fn describe(&self, vgroup: VgroupId) -> Option<Vec<(MqttSessionId, SessionStatus)>> {
        tokio::time::timeout(STATUS_TIMEOUT, self.node.call(vgroup, &Call::Describe)).await.ok()?.ok()
    }

    /// Fails with [`Code::MqttNotExist`] if the session cannot resume. It has then ended.
    async fn try_open(&self, key: &MqttSessionKey, terms: SessionTerms) -> Result<OpenSession> {
        let layout = self.ensure_table().await?.database;
        let [.., keep_minutes] = layout.options.keep_minutes;
        let max_sec =
            self.expiry_max_sec.min(u32::try_from(keep_minutes.saturating_mul(60)).unwrap_or(u32::MAX));
        let expiry = Expiry { sec: terms.expiry_sec.min(max_sec), max_sec };
        let OpenedSession { session, is_new } =
            self.catalog.open(key.clone(), terms.is_clean, expiry.sec).await?;
        let lane = Arc::clone(self.lanes(&layout).of(session.id)?);
        let holder = Holder::new(self.feeds.register(session.id, vgroup_of(&layout, session.id)?));
        let mut link =
            SessionLink::new(Arc::clone(&self.node), Arc::clone(&self.catalog), lane, holder, expiry);
        // Subscriptions without a stored state have missed messages.
        let attached = link.attach(terms.window, session.subscription_count() > 0).await;
        if attached.as_ref().is_err_and(|error| error.code() == Code::MqttNotExist) {
            self.catalog.end(vec![session.id]).await?;
        }
        let Attached { was_open, progress, end } = attached?;
        // The earlier connection may have subscribed meanwhile.
        let session = self.catalog.current().get(session.id).cloned().ok_or(Closed::Ended)?;
        let Progress { acknowledged, sent, released, received, .. } = progress;
        let progress = SessionProgress { acknowledged, done: Vec::new(), sent, released, received };
        let is_present = was_open && !is_new;
        let retained_end = if acknowledged < end { link.retained_end().await? } else { 0 };
        Ok(OpenSession {
            link,
            is_present,
            session,
            expiry_sec: expiry.sec,
            progress,
            backlog_end: end,
            retained_end,
        })
    }

    async fn ensure_table(&self) -> Result<CheckedStable> {
        let engine = &self.node.engine;
        if let Some(table) = SESSIONS.find(&engine.metadata())? {
            return Ok(table);
        }
        let _ddl_lock = engine.lock_ddl(DATABASE).await;
        self.logs.ensure_mqtt_stable(&SESSIONS).await
    }

    fn lanes(&self, layout: &Arc<DatabaseInfo>) -> Arc<Lanes> {
        let mut lanes = self.lanes.lock();
        // A slow caller can still have the layout of a dropped `_mqtt`, whose id is lower.
        if let Some(lanes) = lanes.as_ref().filter(|lanes| lanes.layout.id >= layout.id) {
            return Arc::clone(lanes);
        }
        Arc::clone(lanes.insert(Arc::new(Lanes::new(
            &self.node,
            &self.feeds,
            Arc::clone(layout),
            self.limits,
        ))))
    }
}

impl fmt::Debug for PersistentSessions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PersistentSessions").finish_non_exhaustive()
    }
}
