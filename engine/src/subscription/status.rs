//! Topics and consumer groups as a user may see them.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use futures::future::{BoxFuture, join_all};
use mnode::{ConsumerRow, Metadata, SubscriptionRow, TopicInfo};
use model::cold::{ColdCollect as _, ColdSort as _};
use model::integration::{IntegrationId, StartOffset};
use model::{Clock as _, Code, ConsumerId, DatabaseInfo, Error, Result, TopicId, Version, VgroupId};
use routing::{GroupPosition, MNODE_GROUP, VnodeClient};
use tokio::time::timeout;

use crate::engine::Engine;
use crate::managed_groups::ManagedGroup;
use crate::session::Session;
use crate::system::{STATUS_TIMEOUT, Unread};
use crate::topic_status::note;

/// A topic, and what the user may do with it.
#[derive(Clone, Debug)]
pub struct TopicStatus {
    /// Its definition.
    pub info: Arc<TopicInfo>,
    /// Its database.
    pub database: Arc<DatabaseInfo>,
    /// Whether the user may read it and commit offsets.
    pub may_subscribe: bool,
    /// Whether the user may drop it and its groups.
    pub may_drop: bool,
}

/// What consumes through an internal group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum GroupManager {
    /// An integration, with its name if the user may see it.
    Integration(Option<String>),
    /// A queue, with its name.
    Queue(String),
}

/// A consumer group on one topic.
#[derive(Clone, Debug)]
pub struct GroupStatus {
    /// The topic's name.
    pub topic: String,
    /// The group's name.
    pub name: String,
    /// `None` for a group of clients.
    pub manager: Option<GroupManager>,
    /// Its consumers.
    pub members: Vec<ConsumerRow>,
    /// The vgroups that it reads, in the order of their ids.
    pub vgroups: Vec<GroupVgroup>,
}

/// A group's state in one vgroup.
#[derive(Clone, Debug)]
pub struct GroupVgroup {
    /// The vgroup.
    pub vgroup: VgroupId,
    /// The member that it is assigned to.
    pub consumer: Option<ConsumerId>,
    /// The next version to read, as that member last reported.
    pub position: Option<Version>,
    /// The progress, or why the vgroup did not report it.
    pub progress: Result<VgroupProgress>,
}

/// What a vgroup reports about a group.
#[derive(Clone, Debug, Default)]
pub struct VgroupProgress {
    /// The committed offset.
    pub committed: Option<Version>,
    /// Versions left to read, or `None` if the group has no position yet.
    pub lag: Option<u64>,
    /// Rows in those versions, or `None` if they cannot be counted, as in a snapshot.
    pub lag_rows: Option<u64>,
    /// Versions lost to retention or truncation, and unread rows of dropped tables.
    pub skipped: u64,
    /// The age of the oldest unread message, if there is one.
    pub oldest_ms: Option<u64>,
    /// What is kept for the group, and until when.
    pub unread: Unread,
    /// The retained versions. Only [`Engine::consumer_group`] reads them.
    pub log: Option<Range<Version>>,
}

impl Engine {
    /// The topics that the user may see, in name order. Does no I/O.
    #[must_use]
    pub fn topics(&self, session: &Session) -> Vec<TopicStatus> {
        let metadata = self.cache.metadata();
        let status = |topic: &Arc<TopicInfo>| topic_status(&metadata, session, topic);
        let mut topics = Vec::from_iter(metadata.catalog().topics().filter_map(status));
        topics.cold_sort_by(|a, b| a.info.name.cmp(&b.info.name));
        topics
    }

    /// One topic. Does no I/O.
    ///
    /// # Errors
    /// If it does not exist or the user may not see it.
    pub fn topic(&self, session: &Session, name: &str) -> Result<TopicStatus> {
        let metadata = self.cache.metadata();
        let topic = metadata.privileges(&session.user).topic(name)?;
        topic_status(&metadata, session, topic).ok_or_else(|| Error::with(Code::TopicNotExist, name))
    }

    /// A warning if the topic's table or columns were dropped, or its expressions have failed. `None` also if the
    /// vgroups do not answer in time.
    #[inline(never)]
    pub fn topic_warning<'a>(&'a self, topic: &'a TopicStatus) -> BoxFuture<'a, Option<String>> {
        Box::pin(async move {
            let sources = timeout(STATUS_TIMEOUT, self.source_statuses(vec![topic.info.id])).await.ok()?;
            note(&topic.info, sources.get(&topic.info.id)?, false)
        })
    }

    /// The integrations and queues that read a topic. While there are any, it cannot be dropped.
    #[must_use]
    pub fn topic_readers(&self, session: &Session, topic: &TopicStatus) -> Vec<GroupManager> {
        let (metadata, name) = (self.cache.metadata(), &topic.info.name);
        let integrations = metadata.integrations().filter(|integration| integration.topics.contains(name));
        let queues = metadata.rules().queues.iter().filter(|queue| queue.topics().contains(name));
        let integrations =
            integrations.filter_map(|found| manager(&metadata, session, &found.id.group())).map(|(by, _)| by);
        integrations.chain(queues.map(|queue| GroupManager::Queue(queue.name.clone()))).collect()
    }

    /// The groups of `topic`, or of all topics that the user may see, ordered by topic and name.
    ///
    /// # Errors
    /// If the mnode does not answer.
    #[inline(never)]
    pub fn consumer_groups<'a>(
        &'a self,
        session: &'a Session,
        topic: Option<&'a str>,
    ) -> BoxFuture<'a, Result<Vec<GroupStatus>>> {
        Box::pin(async move { self.groups(session, |of, _| topic.is_none_or(|topic| topic == of)).await })
    }

    /// One group, with the retained versions of each vgroup.
    ///
    /// # Errors
    /// If the topic or the group does not exist, the user may not see the topic, or the mnode does not answer.
    #[inline(never)]
    pub fn consumer_group<'a>(
        &'a self,
        session: &'a Session,
        topic: &'a str,
        name: &'a str,
    ) -> BoxFuture<'a, Result<GroupStatus>> {
        Box::pin(async move {
            let id = self.visible_topic(session, topic)?.id;
            let found = self.groups(session, |of, group| of == topic && group == name).await?.pop();
            let mut group = found.ok_or_else(|| {
                Error::text(
                    Code::GroupNotExist,
                    format!("consumer group does not exist: group={name} topic={topic}"),
                )
            })?;
            let add_log = |part| self.add_log(id, name, part);
            join_all(Vec::from_iter(group.vgroups.iter_mut().map(add_log))).await;
            Ok(group)
        })
    }

    async fn add_log(&self, topic: TopicId, group: &str, part: &mut GroupVgroup) {
        let (Ok(progress), Ok(vnode)) = (&mut part.progress, self.available_vnode(part.vgroup)) else {
            return;
        };
        let offsets = with_timeout(part.vgroup.0, vnode.offsets(group, &[topic])).await.unwrap_or_default();
        progress.log = offsets.first().map(|offsets| offsets.log_first..offsets.log_end);
    }

    async fn groups(
        &self,
        session: &Session,
        is_wanted: impl Fn(&str, &str) -> bool,
    ) -> Result<Vec<GroupStatus>> {
        session.check_open()?;
        let user = &session.user;
        let both = async { tokio::try_join!(self.mnode.subscriptions(user), self.mnode.consumers(user)) };
        let (rows, consumers) = with_timeout(MNODE_GROUP, both).await?;
        let mut found = BTreeMap::<_, (Vec<SubscriptionRow>, Vec<ConsumerRow>)>::new();
        for row in rows.into_iter().filter(|row| is_wanted(&row.topic, &row.group)) {
            found.entry((row.topic.clone(), row.group.clone())).or_default().0.push(row);
        }
        for row in consumers.into_iter().filter(|row| is_wanted(&row.topic, &row.group)) {
            found.entry((row.topic.clone(), row.group.clone())).or_default().1.push(row);
        }
        let metadata = self.cache.metadata();
        let (mut groups, mut requests, mut managed) = (Vec::new(), Vec::new(), Vec::new());
        for ((topic, name), (rows, members)) in found {
            let Ok(status) = self.topic(session, &topic) else { continue };
            let vgroups = unread_vgroups(&status.database, &rows);
            requests.extend(vgroups.iter().map(|part| {
                let (topic, group, position) = (status.info.id, name.clone(), part.position);
                (part.vgroup, GroupPosition { topic, group, position })
            }));
            let manager = manager(&metadata, session, &name).map(|(manager, start)| {
                managed.push(ManagedGroup { name: name.clone(), topics: vec![topic.clone()], start });
                manager
            });
            groups.push(GroupStatus { topic, name, manager, members, vgroups });
        }
        let is_available = |vgroup| self.is_available(vgroup);
        let (progress, backlogs) =
            tokio::join!(self.vgroup_progress(requests), self.partition_backlogs(&managed, &is_available));
        for (part, progress) in groups.iter_mut().flat_map(|group| &mut group.vgroups).zip(progress) {
            part.progress = progress;
        }
        // A managed group lags from its start versions until it commits, and is done with a row only when it commits.
        for (group, backlogs) in groups.iter_mut().filter(|group| group.manager.is_some()).zip(backlogs) {
            for part in &mut group.vgroups {
                let Some(found) = backlogs.iter().find(|of| of.vgroup == part.vgroup) else { continue };
                if let (Ok(progress), Some(backlog)) = (&mut part.progress, found.backlog) {
                    progress.lag = Some(backlog.versions);
                    progress.lag_rows = found.rows;
                    progress.oldest_ms = (backlog.versions > 0).then_some(backlog.oldest_ms);
                }
            }
        }
        Ok(groups)
    }

    async fn vgroup_progress(&self, requests: Vec<(VgroupId, GroupPosition)>) -> Vec<Result<VgroupProgress>> {
        let vgroups = BTreeSet::from_iter(requests.iter().map(|(vgroup, _)| *vgroup));
        let parts = Vec::from_iter(requests.iter().map(|request| (request.0, request.clone())));
        let replies = self.router.scatter(parts, |vnode, requests| async move {
            let (vgroups, groups): (Vec<VgroupId>, Vec<GroupPosition>) = requests.into_iter().unzip();
            let vgroup = vgroups.first().copied().unwrap_or_default();
            self.available_vnode(vgroup)?;
            with_timeout(vgroup.0, vnode.progress(groups)).await
        });
        let (replies, holds) = tokio::join!(replies, self.unread_holds(vgroups));
        let (metadata, now_ns) = (self.cache.metadata(), self.clock.now_ns());
        Vec::from_iter(replies.into_iter().zip(requests).map(|(reply, (vgroup, asked))| {
            let key = (asked.topic, asked.group.as_str());
            reply.map(|known| VgroupProgress {
                committed: known.committed,
                lag: known.lag,
                lag_rows: known.lag_rows,
                skipped: known.skipped,
                oldest_ms: known.oldest_ms(now_ns),
                unread: holds.of_group(&metadata, vgroup, key, &known).unwrap_or_default(),
                log: None,
            })
        }))
    }

    /// Fails at once for a vgroup without a leader, for which a request would wait.
    pub(super) fn available_vnode(&self, vgroup: VgroupId) -> Result<Arc<dyn VnodeClient>> {
        let vnode = self.router.route(vgroup)?;
        if self.is_available(vgroup) { Ok(vnode) } else { Err(Error::not_leader(vgroup.0, None)) }
    }
}

/// Bounds the wait for a request to the leader of a Raft group.
async fn with_timeout<T>(group: u32, request: impl Future<Output = Result<T>>) -> Result<T> {
    timeout(2 * STATUS_TIMEOUT, request).await.unwrap_or_else(|_| Err(Error::not_leader(group, None)))
}

fn topic_status(metadata: &Metadata, session: &Session, topic: &Arc<TopicInfo>) -> Option<TopicStatus> {
    let privileges = metadata.privileges(&session.user);
    let database = metadata.catalog().database(&topic.database_name).ok()?;
    privileges.sees_topic(topic).then(|| TopicStatus {
        info: Arc::clone(topic),
        database: Arc::clone(&database.info),
        may_subscribe: privileges.may_subscribe(topic),
        may_drop: privileges.require_owner(&topic.creator).is_ok(),
    })
}

/// The integration or queue that owns `group`, and its start versions.
fn manager<'a>(
    metadata: &'a Metadata,
    session: &Session,
    group: &str,
) -> Option<(GroupManager, &'a [StartOffset])> {
    if let Some(queue) = metadata.rules().queue_of_group(group) {
        return Some((GroupManager::Queue(queue.name.clone()), &queue.start));
    }
    let integration = metadata.integration_by_id(IntegrationId::of_group(group)?)?;
    let is_visible = metadata.privileges(&session.user).require_owner(&integration.owner).is_ok();
    Some((GroupManager::Integration(is_visible.then(|| integration.name.clone())), &integration.start))
}

/// The vgroups that a group has yet to read. Its `rows` can lack some, for example before its first rebalance.
fn unread_vgroups(database: &DatabaseInfo, rows: &[SubscriptionRow]) -> Vec<GroupVgroup> {
    let mut vgroups: BTreeSet<_> =
        rows.iter().map(|row| row.vgroup).chain(database.vgroups.iter().copied()).cold_collect();
    for retired in &database.splits.retired {
        if vgroups.contains(&retired.vgroup) {
            vgroups.extend(retired.children);
        }
    }
    Vec::from_iter(vgroups.into_iter().map(|vgroup| {
        let row = rows.iter().find(|row| row.vgroup == vgroup);
        GroupVgroup {
            vgroup,
            consumer: row.and_then(|row| row.consumer),
            position: row.and_then(SubscriptionRow::position),
            progress: Ok(VgroupProgress::default()),
        }
    }))
}
