//! What the vgroups keep for readers that are behind, and when it expires.

use std::collections::{BTreeMap, BTreeSet};

use futures::future::{BoxFuture, join_all};
use mnode::{Metadata, ROOT};
use model::alert::name_of_topic;
use model::cold::ColdCollect as _;
use model::integration::IntegrationId;
use model::stream::StreamId;
use model::{DatabaseInfo, TopicId, UnreadHold, VgroupId, WalHolder, WalOptions};
use routing::GroupProgress;
use tokio::time::timeout;

use super::STATUS_TIMEOUT;
use crate::engine::Engine;
use crate::session::Session;

/// What a reader has not read, in one vgroup or several.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Unread {
    /// The WAL bytes on disk that are kept only because they are unread.
    pub held_bytes: u64,
    /// When retention will delete the oldest unread message. `None` if there is none, or no time is foreseen.
    pub expires_ns: Option<i64>,
}

impl Unread {
    /// The total of two vgroups.
    #[must_use]
    pub fn merge(self, other: Self) -> Self {
        Self {
            held_bytes: self.held_bytes.saturating_add(other.held_bytes),
            expires_ns: self.expires_ns.into_iter().chain(other.expires_ns).min(),
        }
    }

    /// The time from `now_ms` until the oldest unread message expires, or 0 if that is overdue.
    #[must_use]
    pub fn expires_in_ms(self, now_ms: i64) -> Option<u64> {
        self.expires_ns
            .map(|time_ns| u64::try_from((time_ns / 1_000_000).saturating_sub(now_ms)).unwrap_or(0))
    }
}

/// The holds in each vgroup that has answered.
#[derive(Debug, Default)]
pub struct UnreadHolds(BTreeMap<VgroupId, BTreeMap<WalHolder, Unread>>);

impl UnreadHolds {
    /// The total of `holder` over the vgroups of its database. `None` if one of them has not answered.
    #[must_use]
    pub fn total(&self, holder: &WalHolder, database: &DatabaseInfo) -> Option<Unread> {
        database.log_vgroups().iter().try_fold(Unread::default(), |total, vgroup| {
            Some(total.merge(self.0.get(vgroup)?.get(holder).copied().unwrap_or_default()))
        })
    }

    /// What a consumer group has not read in one vgroup. `None` if that has not answered.
    pub(crate) fn of_group(
        &self,
        metadata: &Metadata,
        vgroup: VgroupId,
        (topic, group): (TopicId, &str),
        progress: &GroupProgress,
    ) -> Option<Unread> {
        let listed = self.0.get(&vgroup)?.get(&WalHolder::Group { topic, group: group.to_owned() });
        let is_holder = progress.committed.is_some() || metadata.is_managed_group(group);
        let wal = &metadata.placement(vgroup)?.database.options.wal;
        Some(listed.copied().unwrap_or_else(|| unlisted(wal, is_holder, progress.oldest_ns)))
    }
}

/// The earliest expiry for a group that a vgroup does not list. It has no committed offset, or its message is newer than the
/// list.
fn unlisted(wal: &WalOptions, is_holder: bool, oldest_ns: Option<i64>) -> Unread {
    let period_s = if is_holder { wal.unread_retention_s() } else { Some(wal.retention_period_s) };
    let period_ns = period_s.filter(|s| *s >= 0).map(|s| s.saturating_mul(1_000_000_000));
    let expires_ns = oldest_ns.zip(period_ns).map(|(time_ns, period_ns)| time_ns.saturating_add(period_ns));
    Unread { held_bytes: 0, expires_ns }
}

/// The kind of reader for which WAL is kept, as shown to a user.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HolderKind {
    /// A consumer group of clients, or of an integration that the user may not see.
    Group,
    /// An integration.
    Integration,
    /// A queue.
    Queue,
    /// A stream.
    Stream,
    /// An alert.
    Alert,
}

impl HolderKind {
    /// Its label in metrics.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Group => "group",
            Self::Integration => "integration",
            Self::Queue => "queue",
            Self::Stream => "stream",
            Self::Alert => "alert",
        }
    }
}

/// A reader that has something unread.
#[derive(Clone, Debug)]
pub struct HolderStatus {
    /// What it is.
    pub kind: HolderKind,
    /// Its name.
    pub name: String,
    /// The topic that it reads. `None` for a stream or an alert.
    pub topic: Option<String>,
    /// The database that it reads.
    pub database: String,
    /// How long the database keeps unread messages. `None` is for ever.
    pub period_s: Option<i64>,
    /// Its total over the vgroups that have answered.
    pub unread: Unread,
}

impl Engine {
    /// Asks each of `vgroups` once. One that is offline or does not answer in time is left out.
    #[inline(never)]
    pub fn unread_holds(&self, vgroups: BTreeSet<VgroupId>) -> BoxFuture<'_, UnreadHolds> {
        Box::pin(async move {
            let asks = Vec::from_iter(vgroups.into_iter().map(|vgroup| self.holds_with_timeout(vgroup)));
            UnreadHolds(join_all(asks).await.into_iter().flatten().cold_collect())
        })
    }

    /// The readers with something unread that the user may see.
    #[inline(never)]
    pub fn holders<'a>(&'a self, session: &'a Session) -> BoxFuture<'a, Vec<HolderStatus>> {
        Box::pin(async move {
            let vgroups = Vec::from_iter(self.cache.metadata().placements().map(|(vgroup, _)| vgroup));
            self.holders_in(Some(session), &vgroups).await
        })
    }

    /// Like [`Self::holders`], in some vgroups. Without a session, it returns all readers.
    pub(crate) async fn holders_in(
        &self,
        session: Option<&Session>,
        vgroups: &[VgroupId],
    ) -> Vec<HolderStatus> {
        let metadata = self.cache.metadata();
        let holds = self.unread_holds(with_readers(&metadata, vgroups)).await;
        let mut totals = BTreeMap::<WalHolder, Unread>::new();
        for (holder, unread) in holds.0.into_values().flatten() {
            let total = totals.entry(holder).or_default();
            *total = total.merge(unread);
        }
        let user = session.map_or(ROOT, |session| &session.user);
        totals.into_iter().filter_map(|(holder, unread)| status(&metadata, user, &holder, unread)).collect()
    }

    async fn holds_with_timeout(&self, vgroup: VgroupId) -> Option<(VgroupId, BTreeMap<WalHolder, Unread>)> {
        let vnode = self.router.route(vgroup).ok().filter(|_| self.is_available(vgroup))?;
        let holds = timeout(STATUS_TIMEOUT, vnode.unread_holds()).await.ok()?.ok()?;
        let entry =
            |UnreadHold { holder, bytes, expires_ns }| (holder, Unread { held_bytes: bytes, expires_ns });
        Some((vgroup, holds.into_iter().map(entry).cold_collect()))
    }
}

/// Those of `vgroups` whose database has a topic or is the source of a stream.
fn with_readers(metadata: &Metadata, vgroups: &[VgroupId]) -> BTreeSet<VgroupId> {
    let mut read = BTreeSet::from_iter(metadata.catalog().topics().map(|topic| &topic.database_name));
    read.extend(metadata.streams().map(|stream| &stream.source_database));
    let is_read =
        |vgroup: &VgroupId| metadata.placement(*vgroup).is_some_and(|at| read.contains(&at.database.name));
    vgroups.iter().copied().filter(is_read).cold_collect()
}

/// `None` if the holder is gone, or `user` may not see it.
fn status(metadata: &Metadata, user: &str, holder: &WalHolder, unread: Unread) -> Option<HolderStatus> {
    let (catalog, privileges) = (metadata.catalog(), metadata.privileges(user));
    let seen_topic = |id: &TopicId| catalog.topic_by_id(*id).filter(|topic| privileges.sees_topic(topic));
    let (kind, name, topic, database) = match holder {
        WalHolder::Group { topic, group } => {
            let (topic, (kind, name)) = (seen_topic(topic)?, group_owner(metadata, user, group));
            (kind, name, Some(topic.name.clone()), &topic.database_name)
        }
        WalHolder::Alert(topic) => {
            let topic = seen_topic(topic)?;
            (HolderKind::Alert, name_of_topic(&topic.name)?, None, &topic.database_name)
        }
        WalHolder::Stream(id) => {
            let stream = metadata.stream_by_id(StreamId(*id))?;
            // The owner of its target learns nothing about its source.
            if privileges.require_owner(&stream.owner).is_err() {
                privileges
                    .database(&stream.source_database)
                    .ok()
                    .filter(|_| privileges.sees_stream(stream))?;
            }
            (HolderKind::Stream, stream.name.as_str(), None, &stream.source_database)
        }
    };
    let period_s = catalog.database(database).ok()?.info.options.wal.unread_retention_s();
    Some(HolderStatus { kind, name: name.to_owned(), topic, database: database.clone(), period_s, unread })
}

fn group_owner<'a>(metadata: &'a Metadata, user: &str, group: &'a str) -> (HolderKind, &'a str) {
    if let Some(queue) = metadata.rules().queue_of_group(group) {
        return (HolderKind::Queue, queue.name.as_str());
    }
    match IntegrationId::of_group(group).and_then(|id| metadata.integration_by_id(id)) {
        Some(found) if metadata.privileges(user).require_owner(&found.owner).is_ok() => {
            (HolderKind::Integration, found.name.as_str())
        }
        _ => (HolderKind::Group, group),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND_NS: i64 = 1_000_000_000;

    #[test]
    fn totals_add_bytes_and_take_the_first_expiry() {
        let part = |held_bytes, expires_ns| Unread { held_bytes, expires_ns };
        let total = part(1, None).merge(part(2, Some(9 * SECOND_NS))).merge(part(4, Some(7 * SECOND_NS)));
        assert_eq!(total, part(7, Some(7 * SECOND_NS)));
        assert_eq!([5_000, 8_000].map(|now_ms| total.expires_in_ms(now_ms)), [Some(2_000), Some(0)]);
    }

    #[test]
    fn only_a_holder_gets_the_unread_period() {
        let expires_s = |retention_period_s, unread_period_s, is_holder| {
            let wal = WalOptions { retention_period_s, unread_period_s, ..WalOptions::default() };
            unlisted(&wal, is_holder, Some(SECOND_NS)).expires_ns.map(|time_ns| time_ns / SECOND_NS)
        };
        assert_eq!([expires_s(10, 50, true), expires_s(10, 50, false)], [Some(51), Some(11)]);
        assert_eq!([expires_s(10, 0, true), expires_s(10, -1, false)], [Some(11); 2]);
        assert_eq!([expires_s(10, -1, true), expires_s(-1, 50, true), expires_s(-1, 50, false)], [None; 3]);
        assert_eq!(unlisted(&WalOptions::default(), true, None), Unread::default());
    }
}
