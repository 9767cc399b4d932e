//! The client of an mnode in this process.

use std::collections::BTreeMap;

use futures::StreamExt as _;
use futures::future::BoxFuture;
use mnode::{
    AlertOffsets, ConsumerAssignment, ConsumerRow, ConsumerSpec, Executors, Heartbeat, HeartbeatReply, Mnode,
    MqttSessionBatch, OwnerCommit, PendingDdl, SubscriptionRow,
};
use model::executor::{Check, Orders, Report};
use model::integration::IntegrationId;
use model::stream::{Stream, StreamId, StreamProgress};
use model::{ConsumerId, Epoch, Origin, Result, TopicId, Version, VgroupId};
use routing::{AssignmentStream, CatalogCache, MetadataChange, MnodeClient, WatchMode};

/// Answers that depend on the leader's state pass a read barrier, which is free on a single node.
#[derive(Debug)]
pub(crate) struct LocalMnode(pub Mnode);

impl MnodeClient for LocalMnode {
    fn catalog_cache(&self) -> CatalogCache {
        CatalogCache::new(self.0.watch_metadata(), self.0.watch_mqtt_sessions())
    }

    fn catch_up(&self) -> BoxFuture<'_, Result<()>> {
        self.0.read_barrier()
    }

    fn authenticate<'a>(&'a self, user: &'a str, password: &'a str) -> BoxFuture<'a, Result<Version>> {
        Box::pin(async move { self.0.authenticate(user, password).await.map(|user| user.credential_version) })
    }

    fn execute<'a>(
        &'a self,
        by: &'a str,
        origin: Origin,
        change: MetadataChange,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            use MetadataChange as Change;
            let mnode = &self.0;
            match change {
                Change::CreateDatabase(spec) => mnode.create_database(by, *spec).await.map(drop),
                Change::CreateDatabaseWithOptions { mut spec, options } => {
                    for option in options {
                        option.apply(&mut spec.options);
                    }
                    mnode.create_database(by, *spec).await.map(drop)
                }
                Change::AlterDatabase { name, changes } => {
                    mnode.alter_database(by, &name, changes).await.map(drop)
                }
                Change::DropDatabase { name, if_exists } => {
                    mnode.drop_database(by, &name, if_exists).await.map(drop)
                }
                Change::CreateStable(spec) => mnode.create_stable(by, spec, origin).await.map(drop),
                Change::AlterStable { database, name, change } => {
                    mnode.alter_stable(by, &database, &name, change, origin).await.map(drop)
                }
                Change::MarkRetagged { database, stable } => {
                    mnode.mark_retagged(by, &database, stable).await.map(drop)
                }
                Change::SetTableKeeps { database, changes } => {
                    mnode.set_table_keeps(by, &database, changes).await.map(drop)
                }
                Change::ExtendStables { database, tables } => {
                    mnode.extend_stables(by, &database, &tables, origin).await.map(drop)
                }
                Change::DropStable { database, name, if_exists } => {
                    mnode.drop_stable(by, &database, &name, if_exists, origin).await.map(drop)
                }
                Change::CreateView(spec) => mnode.create_view(by, spec).await.map(drop),
                Change::DropView { database, name, if_exists } => {
                    mnode.drop_view(by, &database, &name, if_exists).await.map(drop)
                }
                Change::CreateTopic(spec) => mnode.create_topic(by, spec).await.map(drop),
                Change::ReloadTopic(spec) => mnode.reload_topic(by, spec).await.map(drop),
                Change::DropTopic(spec) => mnode.drop_topic(by, spec).await.map(drop),
                Change::DropAlert { topic, definition_version } => {
                    mnode.drop_alert(by, topic, definition_version).await.map(drop)
                }
                Change::DropConsumerGroup(spec) => mnode.drop_group(by, spec).await.map(drop),
                Change::CreateUser { name, password, sysinfo, createdb } => {
                    mnode.create_user(by, &name, &password, sysinfo, createdb).await
                }
                Change::AlterUser { name, password, enable, sysinfo, createdb } => {
                    mnode.alter_user(by, &name, password.as_deref(), enable, sysinfo, createdb).await
                }
                Change::DropUser { name, if_exists } => mnode.drop_user(by, &name, if_exists).await.map(drop),
                Change::CreateToken(spec) => mnode.create_token(by, spec).await,
                Change::AlterToken { name, options } => mnode.alter_token(by, &name, options).await,
                Change::DropToken { name, if_exists } => mnode.drop_token(by, &name, if_exists).await,
                Change::Grant { user, grant } => mnode.grant(by, &user, grant).await,
                Change::Revoke { user, grant } => mnode.revoke(by, &user, grant).await,
                Change::TableGrant(change) => mnode.change_table_grants(by, change.0).await,
                Change::AlterConfig { name, value } => mnode.set(by, &name, &value).await,
                Change::Cluster(change) => mnode.change_cluster(by, change).await,
                Change::Integration(change) => mnode.change_integration(by, change).await,
                Change::Rules(change) => mnode.change_rules(by, change).await,
                Change::Stream(change) => mnode.change_stream(by, change).await,
                Change::Mqtt(change) => mnode.change_mqtt(by, change).await,
                Change::Kafka(change) => mnode.change_kafka(by, change).await,
                Change::Document(change) => mnode.change_document(by, change).await,
                Change::Continuous(change) => mnode.change_continuous(by, change.0).await,
                Change::SavedCopies(change) => mnode.change_saved_copies(change.0).await,
                Change::ReplaceStream(replacement) => mnode.replace_stream(by, replacement.0).await,
            }
        })
    }

    fn change_mqtt_sessions(&self, batch: MqttSessionBatch) -> BoxFuture<'_, Result<()>> {
        self.0.change_mqtt_sessions(batch)
    }

    fn subscribe(&self, consumer: ConsumerSpec, topics: Vec<String>) -> BoxFuture<'_, Result<()>> {
        self.0.subscribe(consumer, topics)
    }

    fn unsubscribe(&self, consumer: ConsumerId) -> BoxFuture<'_, Result<()>> {
        self.0.unsubscribe(consumer)
    }

    fn abandon(&self, consumer: ConsumerId) -> BoxFuture<'_, Result<()>> {
        self.0.abandon(consumer)
    }

    fn consumer_owner<'a>(
        &'a self,
        asking_user: &'a str,
        consumer: ConsumerId,
    ) -> BoxFuture<'a, Result<String>> {
        Box::pin(async move {
            self.0.read_barrier().await?;
            self.0
                .consumer_user(consumer)
                .map_err(|error| self.0.why_removed(asking_user, consumer).unwrap_or(error))
        })
    }

    fn check_consume<'a>(
        &'a self,
        user: &'a str,
        consumer: ConsumerId,
        topics: &'a [TopicId],
    ) -> BoxFuture<'a, Result<Vec<Result<()>>>> {
        Box::pin(async move {
            self.0.read_barrier().await?;
            Ok(topics.iter().map(|&topic| self.0.check_consume(user, consumer, topic)).collect())
        })
    }

    fn heartbeat(&self, heartbeat: Heartbeat) -> BoxFuture<'_, Result<HeartbeatReply>> {
        Box::pin(async move {
            self.0.read_barrier().await?;
            self.0.heartbeat(&heartbeat)
        })
    }

    fn report_commits<'a>(&'a self, commits: &'a [OwnerCommit]) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            commits.iter().for_each(|commit| self.0.committed(commit));
        })
    }

    fn report_fenced(
        &self,
        consumer: ConsumerId,
        topic: TopicId,
        vgroup: VgroupId,
        epoch: Epoch,
    ) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            self.0.fenced(consumer, topic, vgroup, epoch);
        })
    }

    fn release(&self, consumer: ConsumerId, topic: TopicId, epoch: Epoch) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            self.0.read_barrier().await?;
            self.0.release(consumer, topic, epoch)
        })
    }

    fn assignment(&self, consumer: ConsumerId) -> BoxFuture<'_, Result<ConsumerAssignment>> {
        Box::pin(async move {
            self.0.read_barrier().await?;
            self.0.assignment(consumer)
        })
    }

    fn watch_assignment(&self, consumer: ConsumerId, mode: WatchMode) -> AssignmentStream {
        let listening = (mode == WatchMode::Member).then(|| self.0.listen(consumer)).transpose();
        futures::stream::try_unfold(
            (self.0.clone(), listening, None),
            move |(mnode, listening, last)| async move {
                let listening = listening?;
                let next = match (&last, &listening) {
                    (None, _) => mnode.read_barrier().await.and_then(|()| mnode.assignment(consumer))?,
                    (Some(last), Some(listening)) => listening.wait_assignment(last).await?,
                    (Some(last), None) => mnode.wait_assignment(consumer, last).await?,
                };
                Ok(Some((next.clone(), (mnode, Ok(listening), Some(next)))))
            },
        )
        .boxed()
    }

    fn kafka_term(&self) -> Result<mnode::KafkaTerm> {
        self.0.kafka_term()
    }

    fn consumers<'a>(&'a self, user: &'a str) -> BoxFuture<'a, Result<Vec<ConsumerRow>>> {
        Box::pin(async move {
            self.0.read_barrier().await?;
            Ok(self.0.show_consumers(user))
        })
    }

    fn pending_ddl<'a>(&'a self, user: &'a str) -> BoxFuture<'a, Result<Vec<PendingDdl>>> {
        Box::pin(async move { Ok(self.0.pending_ddl(user)) })
    }

    fn subscriptions<'a>(&'a self, user: &'a str) -> BoxFuture<'a, Result<Vec<SubscriptionRow>>> {
        Box::pin(async move {
            self.0.read_barrier().await?;
            Ok(self.0.show_subscriptions(user))
        })
    }

    fn executor_sync(&self, report: Report) -> BoxFuture<'_, Result<Orders>> {
        self.0.executor_sync(report)
    }

    fn check_integration(&self, id: IntegrationId, check: Check) -> BoxFuture<'_, Result<Vec<String>>> {
        self.0.check_integration(id, check)
    }

    fn executors(&self) -> BoxFuture<'_, Result<Executors>> {
        self.0.executors()
    }

    fn streams(&self) -> BoxFuture<'_, Result<Vec<Stream>>> {
        Box::pin(async move {
            self.0.read_barrier().await?;
            Ok(self.0.streams())
        })
    }

    fn claim_stream(&self, id: StreamId) -> BoxFuture<'_, Result<Stream>> {
        self.0.claim_stream(id)
    }

    fn checkpoint_stream(
        &self,
        id: StreamId,
        epoch: u64,
        progress: StreamProgress,
    ) -> BoxFuture<'_, Result<()>> {
        self.0.checkpoint_stream(id, epoch, progress)
    }

    fn confirm_leadership(&self) -> BoxFuture<'_, Result<()>> {
        self.0.read_barrier()
    }

    fn continuous_statuses(&self) -> Result<mnode::ContinuousStatuses> {
        Ok(self.0.continuous_statuses())
    }

    fn store_continuous_statuses(&self, statuses: mnode::ContinuousStatuses) -> BoxFuture<'_, Result<()>> {
        self.0.store_continuous_statuses(statuses)
    }

    fn checkpoint_alerts(&self, offsets: BTreeMap<TopicId, AlertOffsets>) -> BoxFuture<'_, Result<()>> {
        self.0.checkpoint_alerts(offsets)
    }
}
