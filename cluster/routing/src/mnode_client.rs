//! Requests to the metadata group.

use std::collections::BTreeMap;
use std::fmt;

use futures::future::BoxFuture;
use futures::stream::BoxStream;
use mnode::{
    AlertOffsets, Catalog, ClusterChange, ConsumerAssignment, ConsumerRow, ConsumerSpec, DatabaseSpec,
    DropGroupSpec, DropTopicSpec, Executors, Grant, Heartbeat, HeartbeatReply, IntegrationChange,
    MqttSessionBatch, OwnerCommit, PendingDdl, ReloadSpec, StableChange, StableSpec, SubscriptionRow,
    TokenOptions, TokenSpec, TopicSpec,
};
use model::executor::{Check, Orders, Report};
use model::integration::IntegrationId;
use model::stream::{Stream, StreamId, StreamProgress};
use model::{ConsumerId, DatabaseChange, Epoch, NeededTable, Origin, Result, TopicId, Version, VgroupId};
use serde::{Deserialize, Serialize};

use crate::catalog_cache::CatalogCache;

/// A client of the mnode leader. Errors are those of the [`mnode::Mnode`] method of the same name.
pub trait MnodeClient: fmt::Debug + Send + Sync {
    /// The cache that this client keeps up to date.
    fn catalog_cache(&self) -> CatalogCache;

    /// Waits until the cache has every change that any node had before the call.
    fn catch_up(&self) -> BoxFuture<'_, Result<()>>;

    /// Verifies a user's password, and returns the [`mnode::User::credential_version`] that it belongs to.
    fn authenticate<'a>(&'a self, user: &'a str, password: &'a str) -> BoxFuture<'a, Result<Version>>;

    /// Applies a change once, with the privileges of `user`. The catalog cache shows it before this returns.
    fn execute<'a>(
        &'a self,
        user: &'a str,
        origin: Origin,
        change: MetadataChange,
    ) -> BoxFuture<'a, Result<()>>;

    /// Creates and extends super tables in one change, or in a few if their schemas are very large. Returns a result for each
    /// table, in order. A refused table is unchanged, and does not affect the others.
    ///
    /// Other clients may change the same tables, so the caller reads the resulting schemas from the cache.
    fn extend_stables<'a>(
        &'a self,
        user: &'a str,
        origin: Origin,
        database: &'a str,
        tables: Vec<NeededTable>,
    ) -> BoxFuture<'a, Result<Vec<Result<()>>>> {
        Box::pin(async move {
            let cache = self.catalog_cache();
            for batch in batches(&cache.catalog(), database, tables.clone()) {
                let change = MetadataChange::ExtendStables { database: database.to_owned(), tables: batch };
                self.execute(user, origin, change).await?;
            }
            let metadata = cache.metadata();
            let found = metadata.privileges(user).database(database)?;
            Ok(tables.iter().map(|table| found.check_need(table)).collect())
        })
    }

    /// Logs changes of MQTT sessions. When this returns, the catalog cache shows what became of them, and every other node
    /// has them or is out of contact with the mnode leader.
    fn change_mqtt_sessions(&self, batch: MqttSessionBatch) -> BoxFuture<'_, Result<()>>;

    /// Replaces a consumer's set of topics.
    fn subscribe(&self, consumer: ConsumerSpec, topics: Vec<String>) -> BoxFuture<'_, Result<()>>;

    /// Removes a consumer from its group.
    fn unsubscribe(&self, consumer: ConsumerId) -> BoxFuture<'_, Result<()>>;

    /// Like [`Self::unsubscribe`], for a client that is gone. Its group keeps a start that it has not committed.
    fn abandon(&self, consumer: ConsumerId) -> BoxFuture<'_, Result<()>>;

    /// The user who owns a consumer. If a consumer of `asking_user` was removed, the error says why.
    fn consumer_owner<'a>(
        &'a self,
        asking_user: &'a str,
        consumer: ConsumerId,
    ) -> BoxFuture<'a, Result<String>>;

    /// Checks for each topic that the consumer has subscribed to it and that `user` may read it.
    fn check_consume<'a>(
        &'a self,
        user: &'a str,
        consumer: ConsumerId,
        topics: &'a [TopicId],
    ) -> BoxFuture<'a, Result<Vec<Result<()>>>>;

    /// Records a heartbeat.
    fn heartbeat(&self, heartbeat: Heartbeat) -> BoxFuture<'_, Result<HeartbeatReply>>;

    /// Reports stored commits for SHOW SUBSCRIPTIONS. Best effort: the next heartbeat reports the positions again.
    fn report_commits<'a>(&'a self, commits: &'a [OwnerCommit]) -> BoxFuture<'a, ()>;

    /// Reports that a vnode has refused a consumer's epoch, in case it has missed its owner. Best effort.
    fn report_fenced(
        &self,
        consumer: ConsumerId,
        topic: TopicId,
        vgroup: VgroupId,
        epoch: Epoch,
    ) -> BoxFuture<'_, ()>;

    /// Confirms that a consumer has stopped processing the vgroups that the rebalance `epoch` revokes.
    fn release(&self, consumer: ConsumerId, topic: TopicId, epoch: Epoch) -> BoxFuture<'_, Result<()>>;

    /// A consumer's current assignment.
    fn assignment(&self, consumer: ConsumerId) -> BoxFuture<'_, Result<ConsumerAssignment>>;

    /// Follows a consumer's assignment.
    fn watch_assignment(&self, consumer: ConsumerId, mode: WatchMode) -> AssignmentStream;

    /// The term in which this node leads the mnode, for the Kafka coordinator. Does no I/O.
    fn kafka_term(&self) -> Result<mnode::KafkaTerm>;

    /// The rows of SHOW CONSUMERS that `user` may see.
    fn consumers<'a>(&'a self, user: &'a str) -> BoxFuture<'a, Result<Vec<ConsumerRow>>>;

    /// The rows of SHOW SUBSCRIPTIONS that `user` may see.
    fn subscriptions<'a>(&'a self, user: &'a str) -> BoxFuture<'a, Result<Vec<SubscriptionRow>>>;

    /// The rows of SHOW TRANSACTIONS that `user` may see, from this node's replica. Needs no leader.
    fn pending_ddl<'a>(&'a self, user: &'a str) -> BoxFuture<'a, Result<Vec<PendingDdl>>>;

    /// Records an executor's report, and waits for its orders.
    fn executor_sync(&self, report: Report) -> BoxFuture<'_, Result<Orders>>;

    /// Has an executor check a configuration, and returns the warnings. The caller checks privileges.
    fn check_integration(&self, id: IntegrationId, check: Check) -> BoxFuture<'_, Result<Vec<String>>>;

    /// The live executors and the integrations without one. The caller checks privileges.
    fn executors(&self) -> BoxFuture<'_, Result<Executors>>;

    /// All streams with their latest checkpoints, in name order. The caller checks privileges.
    fn streams(&self) -> BoxFuture<'_, Result<Vec<Stream>>>;

    /// Raises the epoch of a stream that is not paused. Returns the stream with that epoch and its latest checkpoint.
    fn claim_stream(&self, id: StreamId) -> BoxFuture<'_, Result<Stream>>;

    /// Stores a stream's progress. Fails with [`model::Code::StreamFenced`] unless `epoch` is the stream's current one.
    fn checkpoint_stream(
        &self,
        id: StreamId,
        epoch: u64,
        progress: StreamProgress,
    ) -> BoxFuture<'_, Result<()>>;

    /// Confirms that this node leads the mnode, and that its replica has every change.
    fn confirm_leadership(&self) -> BoxFuture<'_, Result<()>>;

    /// The statuses of all continuous queries, from this node's replica. The caller checks privileges.
    fn continuous_statuses(&self) -> Result<mnode::ContinuousStatuses>;

    /// Stores the statuses of some continuous queries. Fails unless this node leads the mnode.
    fn store_continuous_statuses(&self, statuses: mnode::ContinuousStatuses) -> BoxFuture<'_, Result<()>>;

    /// Tells WAL retention where alerts resume.
    fn checkpoint_alerts(&self, offsets: BTreeMap<TopicId, AlertOffsets>) -> BoxFuture<'_, Result<()>>;
}

fn batches(catalog: &Catalog, database: &str, tables: Vec<NeededTable>) -> Vec<Vec<NeededTable>> {
    let stored = |name: &str| catalog.database(database).ok()?.stables.get(name).map(|it| it.schema.size());
    model::definition_batches(tables, |table| table.size() + stored(&table.name).unwrap_or(0))
}

/// Yields the current assignment, then each change. Ends with an error when the consumer leaves or is removed.
pub type AssignmentStream = BoxStream<'static, Result<ConsumerAssignment>>;

/// Who reads an [`AssignmentStream`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum WatchMode {
    /// The consumer itself. While the stream is open, a rebalance waits for it to release revoked vgroups.
    Member,
    /// Anyone else. Rebalances do not wait.
    Observer,
}

/// A statement that the mnode applies. It has no `Debug`, because it can hold a password.
#[derive(Serialize, Deserialize)]
#[expect(missing_docs, reason = "each variant is the SQL statement of the same name")]
pub enum MetadataChange {
    CreateDatabase(Box<DatabaseSpec>),
    AlterDatabase {
        name: String,
        changes: Vec<DatabaseChange>,
    },
    DropDatabase {
        name: String,
        if_exists: bool,
    },
    CreateStable(StableSpec),
    AlterStable {
        database: String,
        name: String,
        change: StableChange,
    },
    DropStable {
        database: String,
        name: String,
        if_exists: bool,
    },
    CreateTopic(TopicSpec),
    ReloadTopic(ReloadSpec),
    DropTopic(DropTopicSpec),
    DropConsumerGroup(DropGroupSpec),
    CreateUser {
        name: String,
        password: String,
        sysinfo: bool,
        createdb: bool,
    },
    AlterUser {
        name: String,
        password: Option<String>,
        enable: Option<bool>,
        sysinfo: Option<bool>,
        createdb: Option<bool>,
    },
    DropUser {
        name: String,
        if_exists: bool,
    },
    CreateToken(TokenSpec),
    AlterToken {
        name: String,
        options: TokenOptions,
    },
    DropToken {
        name: String,
        if_exists: bool,
    },
    Grant {
        user: String,
        grant: Grant,
    },
    Revoke {
        user: String,
        grant: Grant,
    },
    AlterConfig {
        name: String,
        value: String,
    },
    Cluster(ClusterChange),
    Integration(IntegrationChange),
    Mqtt(mnode::MqttChange),
    Rules(mnode::RuleChange),
    CreateView(mnode::ViewSpec),
    DropView {
        database: String,
        name: String,
        if_exists: bool,
    },
    Stream(mnode::StreamChange),
    /// See [`MnodeClient::extend_stables`].
    ExtendStables {
        database: String,
        tables: Vec<NeededTable>,
    },
    Kafka(mnode::KafkaChange),
    Document(mnode::DocumentChange),
    /// [`Self::CreateDatabase`] as a node sends it, because postcard leaves these options out of `spec`.
    CreateDatabaseWithOptions {
        spec: Box<DatabaseSpec>,
        options: Vec<DatabaseChange>,
    },
    /// KEEP of super tables and tables.
    SetTableKeeps {
        database: String,
        changes: Vec<model::KeepChange>,
    },
    /// Precedes the first change of a super table's tags.
    MarkRetagged {
        database: String,
        stable: model::TableUid,
    },
    /// Drops an alert that is being replaced, if it still has this definition.
    DropAlert {
        topic: TopicId,
        definition_version: u32,
    },
    /// Changes the grants on tables.
    TableGrant(stored_types::Protobuf<mnode::TableGrantChange>),
    /// Creates or drops a continuous query.
    Continuous(stored_types::Protobuf<mnode::ContinuousChange>),
    /// Changes the list of the copies that a transaction block has saved.
    SavedCopies(stored_types::Protobuf<mnode::CopiesChange>),
    /// Gives the stream of a materialized view another statement.
    ReplaceStream(stored_types::Protobuf<mnode::StreamReplacement>),
}

impl MetadataChange {
    /// A change of the grants on the tables of `database`.
    #[must_use]
    pub fn table_grant(database: &str, action: mnode::TableGrantAction) -> Self {
        Self::TableGrant(stored_types::Protobuf(mnode::TableGrantChange {
            database: database.to_owned(),
            action,
        }))
    }

    /// CREATE or DROP CONTINUOUS QUERY.
    #[must_use]
    pub const fn continuous(change: mnode::ContinuousChange) -> Self {
        Self::Continuous(stored_types::Protobuf(change))
    }

    /// A change of the copies of one block.
    #[must_use]
    pub const fn saved_copies(change: mnode::CopiesChange) -> Self {
        Self::SavedCopies(stored_types::Protobuf(change))
    }

    /// CREATE OR REPLACE MATERIALIZED VIEW of a view that exists.
    #[must_use]
    pub const fn replace_stream(replacement: mnode::StreamReplacement) -> Self {
        Self::ReplaceStream(stored_types::Protobuf(replacement))
    }

    /// The form in which another node gets all of the change.
    #[must_use]
    pub fn for_peer(self) -> Self {
        let Self::CreateDatabase(spec) = self else { return self };
        let options = spec.options.newer_options();
        if options.is_empty() {
            Self::CreateDatabase(spec)
        } else {
            Self::CreateDatabaseWithOptions { spec, options }
        }
    }
}
