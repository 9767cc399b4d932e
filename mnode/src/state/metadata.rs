//! The part of the state that every node caches.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::cold::ColdCollect as _;
use model::grant::TableGrant;
use model::integration::{Integration, IntegrationId};
use model::mqtt::Filter;
use model::rules::{Queue, RuleCatalog};
use model::stream::{Stream, StreamId};
use model::{ClusterLevel, DnodeId, Result, Version, VgroupId};

use super::grant_list::TableGrants;
use super::privileges::Privileges;
use super::rules::Rules;
use super::streams::Streams;
use super::user_map::SharedUsers;
use super::{
    Catalog, ContinuousQuery, Dnode, Documents, KafkaCatalog, MnodeState, MqttCatalog, Placement,
    SavedCopies, Token, User, settings,
};

/// An immutable snapshot of the catalog, the integrations, the MQTT and Kafka catalogs, the queues and rule chains, the users,
/// their tokens, the documents, the continuous queries, the saved copies, the settings, the dnodes and the placement.
#[derive(Debug)]
pub struct Metadata {
    catalog: Arc<Catalog>,
    users: SharedUsers,
    table_grants: TableGrants,
    tokens_by_hash: BTreeMap<String, Token>,
    settings: BTreeMap<String, i64>,
    version: Version,
    cluster_id: Option<u64>,
    origin_ns: i64,
    restored_ns: Option<i64>,
    level: ClusterLevel,
    is_altering_stable: bool,
    dnodes: BTreeMap<DnodeId, Dnode>,
    placements: BTreeMap<VgroupId, Placement>,
    next_vgroup: VgroupId,
    integrations: Vec<Arc<Integration>>,
    mqtt: Arc<MqttCatalog>,
    rules: Arc<Rules>,
    streams: Streams,
    kafka: Arc<KafkaCatalog>,
    documents: Arc<Documents>,
    continuous_queries: Arc<[Arc<ContinuousQuery>]>,
    saved_copies: Arc<SavedCopies>,
}

impl Metadata {
    /// The snapshot of `state`.
    #[must_use]
    pub fn of(state: &MnodeState) -> Self {
        let tokens_by_hash =
            state.tokens.values().map(|token| (token.hash.clone(), token.clone())).cold_collect();
        Self {
            catalog: Arc::clone(&state.catalog),
            users: state.users.shared(),
            table_grants: state.table_grants.clone(),
            tokens_by_hash,
            settings: state.settings.clone(),
            version: state.metadata_version,
            cluster_id: state.cluster.id,
            origin_ns: state.origin_ns(),
            restored_ns: state.restored_ns(),
            level: state.level(),
            is_altering_stable: state.is_altering_stable(),
            dnodes: state.cluster.dnodes.clone(),
            placements: state.placements(),
            next_vgroup: VgroupId(state.counters.vgroup),
            integrations: state.integrations.clone(),
            mqtt: Arc::clone(&state.mqtt),
            rules: Arc::clone(state.rule_state()),
            streams: state.streams.clone(),
            kafka: Arc::clone(&state.kafka),
            documents: Arc::clone(&state.documents),
            continuous_queries: Arc::clone(&state.continuous.queries),
            saved_copies: Arc::clone(&state.saved_copies),
        }
    }

    /// The version of the log record that last changed it. Equal versions mean equal metadata on every node.
    #[must_use]
    pub const fn version(&self) -> Version {
        self.version
    }

    /// `None` on a node that has never been part of a cluster.
    #[must_use]
    pub const fn cluster_id(&self) -> Option<u64> {
        self.cluster_id
    }

    /// As [`MnodeState::origin_ns`].
    #[must_use]
    pub const fn origin_ns(&self) -> i64 {
        self.origin_ns
    }

    /// When this server or cluster was last restored or recovered.
    #[must_use]
    pub const fn restored_ns(&self) -> Option<i64> {
        self.restored_ns
    }

    /// Identifies the objects of this server or cluster in a cold store. It survives restarts, failovers and copies of
    /// the data directory, and is new after a restore. `None` until the node has applied the mnode's first record.
    #[must_use]
    pub fn store_id(&self) -> Option<u64> {
        self.users.contains_key(super::ROOT).then_some(self.origin_ns.cast_unsigned())
    }

    /// What the cluster may store and send.
    #[must_use]
    pub const fn level(&self) -> ClusterLevel {
        self.level
    }

    /// Whether the vgroups are applying a new schema of a super table. Another node's catalog may show it at any moment.
    /// Always false without a cluster.
    #[must_use]
    pub const fn is_altering_stable(&self) -> bool {
        self.is_altering_stable
    }

    /// All dnodes in id order. Empty without a cluster.
    pub fn dnodes(&self) -> impl Iterator<Item = &Dnode> {
        self.dnodes.values()
    }

    /// The dnode with this id.
    #[must_use]
    pub fn dnode(&self, id: DnodeId) -> Option<&Dnode> {
        self.dnodes.get(&id)
    }

    /// Where a live, retired or new vgroup is.
    #[must_use]
    pub fn placement(&self, vgroup: VgroupId) -> Option<&Placement> {
        self.placements.get(&vgroup)
    }

    /// All placements in vgroup order.
    pub fn placements(&self) -> impl Iterator<Item = (VgroupId, &Placement)> {
        self.placements.iter().map(|(vgroup, placement)| (*vgroup, placement))
    }

    /// Whether the vgroup once existed and its files may be removed.
    #[must_use]
    pub fn was_dropped(&self, vgroup: VgroupId) -> bool {
        (VgroupId(2)..self.next_vgroup).contains(&vgroup) && !self.placements.contains_key(&vgroup)
    }

    /// Databases, super tables and topics.
    #[must_use]
    pub const fn catalog(&self) -> &Arc<Catalog> {
        &self.catalog
    }

    /// All integrations in order of creation.
    pub fn integrations(&self) -> impl Iterator<Item = &Arc<Integration>> {
        self.integrations.iter()
    }

    /// The integration called `name` (exact case).
    #[must_use]
    pub fn integration(&self, name: &str) -> Option<&Arc<Integration>> {
        self.integrations().find(|integration| integration.name == name)
    }

    /// The integration with this id.
    #[must_use]
    pub fn integration_by_id(&self, id: IntegrationId) -> Option<&Arc<Integration>> {
        self.integrations().find(|integration| integration.id == id)
    }

    /// All streams in name order. Checkpoints do not change the metadata, so `progress` may be out of date:
    /// [`Mnode::streams`](crate::Mnode::streams) and [`Mnode::claim_stream`](crate::Mnode::claim_stream) give the latest.
    pub fn streams(&self) -> impl Iterator<Item = &Arc<Stream>> {
        self.streams.iter()
    }

    /// The stream called `name`. Its `progress` may be out of date.
    #[must_use]
    pub fn stream(&self, name: &str) -> Option<&Arc<Stream>> {
        self.streams.by_name.get(name)
    }

    /// The stream with this id. Its `progress` may be out of date.
    #[must_use]
    pub fn stream_by_id(&self, id: StreamId) -> Option<&Arc<Stream>> {
        self.streams.get(id)
    }

    /// Checks that one more stream may be created.
    ///
    /// # Errors
    /// 0x03F6
    pub fn check_room_for_stream(&self) -> Result<()> {
        self.streams.check_room()
    }

    /// The queues and rule chains. The `Arc` changes only when they do.
    #[must_use]
    pub fn rules(&self) -> &Arc<RuleCatalog> {
        &self.rules.catalog
    }

    /// Whether DROP QUEUE is draining the queue, so that its new messages go to Main.
    #[must_use]
    pub fn is_queue_closed(&self, queue: &Queue, now_ms: impl FnOnce() -> i64) -> bool {
        self.rules.closed_until_ms.get(&queue.name).is_some_and(|until_ms| now_ms() < *until_ms)
    }

    /// Whether the consumer group belongs to an existing integration or queue.
    #[must_use]
    pub fn is_managed_group(&self, group: &str) -> bool {
        IntegrationId::of_group(group).is_some_and(|id| self.integration_by_id(id).is_some())
            || self.rules().queue_of_group(group).is_some()
    }

    /// MQTT devices, mappings and grants. The `Arc` changes only when they do.
    #[must_use]
    pub const fn mqtt(&self) -> &Arc<MqttCatalog> {
        &self.mqtt
    }

    /// Kafka addresses, partitions and mappings.
    #[must_use]
    pub const fn kafka(&self) -> &Arc<KafkaCatalog> {
        &self.kafka
    }

    /// Dashboards and saved queries.
    #[must_use]
    pub fn documents(&self) -> &Documents {
        &self.documents
    }

    /// The copies that transaction blocks have saved for a rollback.
    #[must_use]
    pub fn saved_copies(&self) -> &SavedCopies {
        &self.saved_copies
    }

    /// All continuous queries in order of creation.
    #[must_use]
    pub fn continuous_queries(&self) -> &[Arc<ContinuousQuery>] {
        &self.continuous_queries
    }

    /// Whether an integration of `user` may forward the MQTT messages that `filter` matches.
    #[must_use]
    pub fn may_subscribe_mqtt(&self, user: &str, filter: &Filter) -> bool {
        self.privileges(user).may_subscribe_mqtt(&self.mqtt, filter)
    }

    /// All users in name order, without their password hashes.
    pub fn users(&self) -> impl Iterator<Item = &User> {
        self.users.values().map(|user| &**user)
    }

    /// The user called `name`, without the password hash.
    #[must_use]
    pub fn user(&self, name: &str) -> Option<&User> {
        self.users.get(name).map(|user| &**user)
    }

    /// All grants on tables as they are stored, by grantee. [`Privileges::table_grants`] gives those that apply to a user.
    pub fn table_grants(&self) -> impl Iterator<Item = &TableGrant> {
        self.table_grants.iter()
    }

    /// All API tokens, in no useful order.
    pub fn tokens(&self) -> impl Iterator<Item = &Token> {
        self.tokens_by_hash.values()
    }

    /// The API token whose secret has this hash.
    #[must_use]
    pub fn token_by_hash(&self, hash: &str) -> Option<&Token> {
        self.tokens_by_hash.get(hash)
    }

    /// What `user` may see and do.
    #[must_use]
    pub fn privileges(&self, user: &str) -> Privileges<'_> {
        Privileges { catalog: &self.catalog, user: self.user(user), table_grants: &self.table_grants }
    }

    /// The current value of one of the [`settings`].
    #[must_use]
    pub fn setting(&self, name: &str) -> i64 {
        settings::value(&self.settings, name)
    }
}
