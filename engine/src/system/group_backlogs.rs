//! How far each consumer group is behind, over all vgroups of its topic.

use std::collections::{BTreeMap, BTreeSet};

use futures::future::BoxFuture;
use mnode::{Metadata, ROOT, SubscriptionRow};
use model::{Clock as _, Code, ConsumerId, Error, Result, TopicId};
use routing::{GroupPosition, GroupProgress};
use tokio::time::timeout;

use super::STATUS_TIMEOUT;
use super::unread::Unread;
use crate::engine::Engine;
use crate::session::Session;

/// A consumer group on one topic.
#[derive(Clone, Debug, Default)]
pub struct GroupBacklog {
    /// The topic's name.
    pub topic: String,
    /// The topic's id.
    pub topic_id: TopicId,
    /// The group's name.
    pub group: String,
    /// Whether an integration or a queue owns it.
    pub is_managed: bool,
    /// The members that own a vgroup.
    pub owners: BTreeSet<ConsumerId>,
    /// WAL versions left to read, in the vgroups that answer.
    pub versions: u64,
    /// Rows in those versions, where they can be counted.
    pub rows: u64,
    /// Whether a vgroup knows the versions but not the rows, as in a snapshot.
    pub has_uncounted_rows: bool,
    /// The vgroups that do not answer.
    pub vgroups_unknown: usize,
    /// Whether it has a position in any vgroup.
    pub has_position: bool,
    /// Versions lost to retention or truncation, and unread rows of dropped tables.
    pub skipped: u64,
    /// The age of the oldest unread message. `None` unless the topic is known to have one.
    pub oldest_ms: Option<u64>,
    /// The WAL bytes on disk that are kept only because they are unread.
    pub held_bytes: u64,
    /// When retention will delete the oldest unread message. `None` if there is none, or no time is foreseen.
    pub expires_ns: Option<i64>,
}

impl Engine {
    /// The groups on the topics that the user may see, by topic and name. Without a session, it returns all groups.
    ///
    /// # Errors
    /// If the mnode does not answer within two seconds.
    #[inline(never)]
    pub fn group_backlogs<'a>(
        &'a self,
        session: Option<&'a Session>,
    ) -> BoxFuture<'a, Result<Vec<GroupBacklog>>> {
        Box::pin(async move {
            let metadata = self.cache.metadata();
            if metadata.catalog().topics().next().is_none() {
                return Ok(Vec::new());
            }
            let unavailable = || Error::text(Code::Unreachable, "the mnode has no leader that answers");
            if !self.is_mnode_available() {
                return Err(unavailable());
            }
            let rows = self.mnode.subscriptions(session.map_or(ROOT, |session| &session.user));
            let rows = timeout(STATUS_TIMEOUT, rows).await.map_err(|_| unavailable())??;
            let vgroups = BTreeSet::from_iter(rows.iter().map(|row| row.vgroup));
            let (progress, holds) =
                tokio::join!(self.progress_with_timeout(&rows), self.unread_holds(vgroups));
            let (mut groups, now_ns) = (BTreeMap::new(), self.clock.now_ns());
            for (row, progress) in rows.iter().zip(progress) {
                let group = groups.entry((&row.topic, &row.group)).or_insert_with(|| empty(row, &metadata));
                group.add(row, progress, now_ns);
                let key = (row.topic_id, row.group.as_str());
                let unread = progress.and_then(|known| holds.of_group(&metadata, row.vgroup, key, &known));
                let total = group.unread().merge(unread.unwrap_or_default());
                (group.held_bytes, group.expires_ns) = (total.held_bytes, total.expires_ns);
            }
            Ok(groups.into_values().collect())
        })
    }

    /// `None` for a vgroup that is offline or does not answer in time.
    async fn progress_with_timeout(&self, rows: &[SubscriptionRow]) -> Vec<Option<GroupProgress>> {
        let is_asked = Vec::from_iter(rows.iter().map(|row| self.is_available(row.vgroup)));
        let mut groups = Vec::new();
        for (row, _) in rows.iter().zip(&is_asked).filter(|(_, is_asked)| **is_asked) {
            let (topic, group, position) = (row.topic_id, row.group.clone(), row.position());
            groups.push((row.vgroup, GroupPosition { topic, group, position }));
        }
        let progress = self.router.scatter(groups, |vnode, groups| async move {
            timeout(STATUS_TIMEOUT, vnode.progress(groups)).await.map_err(|_| Error::of(Code::NotLeader))?
        });
        let mut progress = progress.await.into_iter();
        is_asked.into_iter().map(|is_asked| is_asked.then(|| progress.next()?.ok())?).collect()
    }
}

impl GroupBacklog {
    /// What is kept for it, and until when.
    #[must_use]
    pub const fn unread(&self) -> Unread {
        Unread { held_bytes: self.held_bytes, expires_ns: self.expires_ns }
    }

    fn add(&mut self, row: &SubscriptionRow, progress: Option<GroupProgress>, now_ns: i64) {
        self.owners.extend(row.consumer);
        let Some(progress) = progress else {
            self.vgroups_unknown += 1;
            return;
        };
        self.has_position |= progress.lag.is_some();
        self.versions = self.versions.saturating_add(progress.lag.unwrap_or(0));
        self.rows = self.rows.saturating_add(progress.lag_rows.unwrap_or(0));
        self.has_uncounted_rows |= progress.lag.is_some() && progress.lag_rows.is_none();
        self.skipped = self.skipped.saturating_add(progress.skipped);
        self.oldest_ms = self.oldest_ms.max(progress.oldest_ms(now_ns));
    }
}

fn empty(row: &SubscriptionRow, metadata: &Metadata) -> GroupBacklog {
    GroupBacklog {
        topic: row.topic.clone(),
        topic_id: row.topic_id,
        group: row.group.clone(),
        is_managed: metadata.is_managed_group(&row.group),
        ..GroupBacklog::default()
    }
}
