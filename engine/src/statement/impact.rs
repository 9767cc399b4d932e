//! Notes that name the topics and consumer groups which a statement has harmed.
//!
//! What the statement may harm is recorded before it runs and compared afterwards. Names that the user may not see are
//! left out.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures::future::BoxFuture;
use mnode::{ConsumerRow, ROOT, TopicInfo};
use model::alert::name_of_topic;
use model::cold::ColdCollect as _;
use model::{DatabaseInfo, Result, TopicId, VgroupId, WalOptions};
use query::ast::{AlterTable, ObjectName, Right, Statement};
use vnode::subscribe::DropLosses;

use crate::engine::Engine;
use crate::execution::outcome::Outcome;
use crate::session::{Session, StatementContext};
use crate::topic_status::{SourceStatus, remedy};

/// A topic's name and a group's.
type Subscription = (String, String);

/// The state before a statement.
pub(super) enum Baseline {
    /// It drops tables, columns or tags. `losses` are the unread rows of those tables.
    Sources { before: BTreeMap<TopicId, SourceStatus>, drops_tag: bool, losses: Vec<(VgroupId, DropLosses)> },
    /// DROP DATABASE, with the alerts that it may drop.
    Alerts(Vec<Arc<TopicInfo>>),
    /// RELOAD TOPIC.
    Columns(Arc<TopicInfo>),
    /// DROP TOPIC, with the topic's groups, or DROP CONSUMER GROUP. Both may remove consumers.
    Removal(BTreeSet<Subscription>, Vec<ConsumerRow>),
    /// REVOKE SUBSCRIBE or DROP USER, with the consumers that were allowed to read.
    Privilege(Vec<ConsumerRow>),
    /// A password change, which ends the sessions of these consumers.
    Password(Vec<ConsumerRow>),
    /// ALTER DATABASE or TRIM DATABASE WAL.
    Retention(Arc<DatabaseInfo>, BTreeMap<Subscription, Backlog>),
}

/// A group's versions over all vgroups.
#[derive(Default)]
pub(super) struct Backlog {
    unread: u64,
    /// Those of `unread` that WAL_UNREAD_PERIOD does not keep, because the group has no committed offset there.
    unheld: u64,
    skipped: u64,
}

struct Note {
    topic: String,
    text: String,
}

impl Engine {
    /// `None` for statements that cannot harm a topic or group. Notes are advisory, so a failed lookup only omits them.
    pub(super) fn impact_baseline<'a>(
        &'a self,
        session: &'a Session,
        cx: &'a StatementContext,
        statement: &'a Statement,
    ) -> BoxFuture<'a, Option<Baseline>> {
        Box::pin(async move {
            Some(match statement {
                Statement::DropTables(tables) => {
                    let names = Vec::from_iter(tables.iter().map(|table| &table.name));
                    let before = self.sources_of(cx, &names).await;
                    let losses = self.drop_losses(session, cx, &names).await;
                    Baseline::Sources { before, drops_tag: false, losses }
                }
                Statement::DropStable { name, .. } => {
                    let before = self.sources_of(cx, &[name]).await;
                    let losses = self.drop_losses(session, cx, &[name]).await;
                    Baseline::Sources { before, drops_tag: false, losses }
                }
                Statement::AlterTable {
                    name,
                    change: change @ (AlterTable::DropColumn(_) | AlterTable::DropTag(_)),
                    ..
                } => {
                    let drops_tag = matches!(change, AlterTable::DropTag(_));
                    let before = self.sources_of(cx, &[name]).await;
                    Baseline::Sources { before, drops_tag, losses: Vec::new() }
                }
                Statement::DropDatabase { name, .. } => {
                    self.require_owner(session, name).ok()?;
                    let metadata = self.cache.metadata();
                    let topics =
                        metadata.catalog().topics_of(metadata.catalog().database(name).ok()?.info.id);
                    let alerts =
                        Vec::from_iter(topics.filter(|topic| metadata.is_readers_alert(topic)).cloned());
                    Baseline::Alerts(alerts)
                }
                Statement::ReloadTopic(reload) => {
                    Baseline::Columns(Arc::clone(self.cache.catalog().topic(&reload.name).ok()?))
                }
                Statement::DropTopic { name, .. } => {
                    self.visible_topic(session, name).ok()?;
                    Baseline::Removal(
                        self.groups_of(name).await,
                        self.members(|row| row.topic == *name).await,
                    )
                }
                Statement::DropConsumerGroup { topic, group, .. } => {
                    self.visible_topic(session, topic).ok()?;
                    Baseline::Removal(
                        BTreeSet::new(),
                        self.members(|row| row.topic == *topic && row.group == *group).await,
                    )
                }
                Statement::Grant { give: false, right: Right::Subscribe(_), user }
                | Statement::AlterUser { name: user, enable: Some(false), .. }
                | Statement::DropUser { name: user, .. } => {
                    let mut consumers = self.members(|row| row.user == *user).await;
                    consumers.retain(|row| self.may_consume(row));
                    Baseline::Privilege(consumers)
                }
                Statement::AlterUser { name, password: Some(_), .. } => {
                    Baseline::Password(self.members(|row| row.user == *name).await)
                }
                Statement::AlterDatabase { name, .. } | Statement::TrimDatabaseWal(name) => {
                    let database = Arc::clone(&self.cache.catalog().database(name).ok()?.info);
                    let backlogs = self.backlogs(&database).await;
                    Baseline::Retention(database, backlogs)
                }
                _ => return None,
            })
        })
    }

    /// Adds the notes to the statement's outcome, or to its error if it was applied in part.
    pub(super) fn report_impact<'a>(
        &'a self,
        session: &'a Session,
        baseline: Baseline,
        outcome: Result<Outcome>,
    ) -> BoxFuture<'a, Result<Outcome>> {
        Box::pin(async move {
            if outcome.is_err() && !matches!(baseline, Baseline::Sources { .. } | Baseline::Retention(..)) {
                return outcome;
            }
            let catalog = self.cache.catalog();
            // A topic that is gone was dropped by this user.
            let is_seen = |note: &Note| {
                catalog.topic(&note.topic).is_err() || self.visible_topic(session, &note.topic).is_ok()
            };
            let notes = self.notes(session, baseline, outcome.is_ok()).await;
            let (seen, hidden): (Vec<_>, Vec<_>) = notes.into_iter().partition(is_seen);
            let line = |note: &Note| match name_of_topic(&note.topic) {
                Some(alert) => format!("alert {alert}: {}", note.text),
                None => format!("topic {}: {}", note.topic, note.text),
            };
            let mut lines: Vec<_> = seen.iter().map(line).collect();
            let hidden = BTreeSet::from_iter(hidden.iter().map(|note| &note.topic)).len();
            if hidden > 0 {
                lines
                    .push(format!("affected topics not visible to you: {hidden}; tell their owners or root"));
            }
            match outcome {
                Ok(outcome) if !lines.is_empty() => Ok(outcome.with_note(&lines.join("\n"))),
                outcome => outcome.map_err(|error| error.naming(lines.iter().map(String::as_str))),
            }
        })
    }

    async fn notes(&self, session: &Session, baseline: Baseline, has_succeeded: bool) -> Vec<Note> {
        let subscription = |row: ConsumerRow| (row.topic, row.group);
        match baseline {
            Baseline::Sources { before, drops_tag, losses } => {
                let mut notes = self.source_notes(&before, drops_tag).await;
                let texts = self.confirm_drops(session, losses, has_succeeded).await;
                let catalog = self.cache.catalog();
                for (id, text) in texts {
                    notes.extend(
                        catalog.topic_by_id(id).map(|topic| Note { topic: topic.name.clone(), text }),
                    );
                }
                notes
            }
            Baseline::Alerts(alerts) => {
                let text = "dropped with the database, because its owner lacks WRITE on it";
                Vec::from_iter(
                    alerts.iter().map(|topic| Note { topic: topic.name.clone(), text: text.to_owned() }),
                )
            }
            Baseline::Columns(before) => match self.cache.catalog().topic_by_id(before.id) {
                Some(now) if now.schema_json != before.schema_json => {
                    group_notes("the columns have changed for", self.groups_of(&now.name).await)
                }
                _ => Vec::new(),
            },
            Baseline::Removal(groups, mut consumers) => {
                let remaining = self.mnode.consumers(ROOT).await.unwrap_or_default();
                let remaining = BTreeSet::from_iter(remaining.iter().map(|row| (row.id, &row.topic)));
                consumers.retain(|row| !remaining.contains(&(row.id, &row.topic)));
                let mut notes = group_notes("committed offsets were deleted for", groups);
                notes.extend(group_notes(
                    "consumers were removed from",
                    consumers.into_iter().map(subscription),
                ));
                notes
            }
            Baseline::Privilege(consumers) => {
                let metadata = self.cache.metadata();
                let is_enabled = |user: &str| metadata.user(user).is_some_and(|user| user.enable);
                let denied =
                    consumers.into_iter().filter(|row| !is_enabled(&row.user) || !self.may_consume(row));
                group_notes("the user's consumers may no longer read in", denied.map(subscription))
            }
            Baseline::Password(consumers) => group_notes(
                "the user's consumers need the new password in",
                consumers.into_iter().map(subscription),
            ),
            Baseline::Retention(database, backlogs) => self.retention_notes(&database, &backlogs).await,
        }
    }

    /// The status of each topic in the databases of `tables`.
    async fn sources_of(
        &self,
        cx: &StatementContext,
        tables: &[&ObjectName],
    ) -> BTreeMap<TopicId, SourceStatus> {
        let databases: BTreeSet<_> =
            tables.iter().filter_map(|name| cx.database_of(name).ok()).cold_collect();
        let catalog = self.cache.catalog();
        let topics = catalog.topics().filter(|topic| databases.contains(topic.database_name.as_str()));
        let topics = topics.map(|topic| topic.id).collect();
        self.source_statuses(topics).await
    }

    async fn source_notes(&self, before: &BTreeMap<TopicId, SourceStatus>, drops_tag: bool) -> Vec<Note> {
        let now = self.source_statuses(before.keys().copied().collect()).await;
        let catalog = self.cache.catalog();
        let note = |(id, now): (TopicId, SourceStatus)| {
            let (topic, before) = (catalog.topic_by_id(id)?, before.get(&id)?);
            let is_dropped = now.vgroups_with_table < before.vgroups_with_table;
            let text = if name_of_topic(&topic.name).is_some() {
                let column = now.dropped_columns.difference(&before.dropped_columns).next();
                let what = if is_dropped { "its table" } else { column?.as_str() };
                format!("{what} was dropped; use CREATE OR REPLACE ALERT or DROP ALERT")
            } else if is_dropped {
                "its table was dropped, so it delivers nothing more; RELOAD TOPIC gives it another query"
                    .to_owned()
            } else {
                let column = now.dropped_columns.difference(&before.dropped_columns).next()?;
                let effect = if drops_tag {
                    "keeps its last value in its output and filter, but is NULL for new tables and after any SET TAG"
                } else {
                    "is now NULL in its output and filter"
                };
                format!("{column} was dropped and {effect}; {}", remedy(topic))
            };
            Some(Note { topic: topic.name.clone(), text })
        };
        now.into_iter().filter_map(note).collect()
    }

    async fn groups_of(&self, topic: &str) -> BTreeSet<Subscription> {
        let rows = self.mnode.subscriptions(ROOT).await.unwrap_or_default().into_iter();
        rows.filter(|row| row.topic == topic).map(|row| (row.topic, row.group)).cold_collect()
    }

    /// All rows of the consumers that have a matching row: a consumer that is removed loses its other topics too.
    async fn members(&self, matches: impl Fn(&ConsumerRow) -> bool) -> Vec<ConsumerRow> {
        let mut rows = self.mnode.consumers(ROOT).await.unwrap_or_default();
        let ids: BTreeSet<_> = rows.iter().filter(|row| matches(row)).map(|row| row.id).cold_collect();
        rows.retain(|row| ids.contains(&row.id));
        rows
    }

    fn may_consume(&self, row: &ConsumerRow) -> bool {
        let metadata = self.cache.metadata();
        metadata
            .catalog()
            .topic(&row.topic)
            .is_ok_and(|topic| metadata.privileges(&row.user).may_subscribe(topic))
    }

    async fn backlogs(&self, database: &DatabaseInfo) -> BTreeMap<Subscription, Backlog> {
        let mut backlogs: BTreeMap<Subscription, Backlog> = BTreeMap::new();
        let mut rows = self.mnode.subscriptions(ROOT).await.unwrap_or_default();
        rows.retain(|row| database.vgroups.contains(&row.vgroup) || database.is_retired(row.vgroup));
        let metadata = self.cache.metadata();
        for (row, progress) in self.with_progress(rows).await {
            let Some(progress) = progress else { continue };
            let is_holder = progress.committed.is_some() || metadata.is_managed_group(&row.group);
            let backlog = backlogs.entry((row.topic, row.group)).or_default();
            backlog.unread += progress.lag.unwrap_or(0);
            backlog.unheld += progress.lag.filter(|_| !is_holder).unwrap_or(0);
            backlog.skipped += progress.skipped;
        }
        backlogs
    }

    async fn retention_notes(
        &self,
        database: &DatabaseInfo,
        before: &BTreeMap<Subscription, Backlog>,
    ) -> Vec<Note> {
        let catalog = self.cache.catalog();
        if let Some(now) = catalog.database_by_id(database.id) {
            let (wal_now, wal_before) = (&now.info.options.wal, &database.options.wal);
            let exposed =
                before.iter().filter(|(_, backlog)| backlog.has_lower_retention(wal_now, wal_before));
            let exposed = Vec::from_iter(exposed.map(|(key, _)| key.clone()));
            if !exposed.is_empty() {
                return group_notes("the lower WAL retention may delete messages not yet read by", exposed);
            }
        }
        let mut now = self.backlogs(database).await;
        now.retain(|key, now| before.get(key).is_some_and(|before| now.skipped > before.skipped));
        group_notes("messages were deleted before being read by", now.into_keys())
    }
}

impl Backlog {
    /// Whether a limit that applies to its unread versions is lower `now`.
    fn has_lower_retention(&self, now: &WalOptions, before: &WalOptions) -> bool {
        let limit = |value: i64| if value > 0 { value } else { i64::MAX };
        let is_lower = |of: fn(&WalOptions) -> i64| limit(of(now)) < limit(of(before));
        (self.unread > 0 && is_lower(|wal| wal.retention_size_kib))
            || (self.unheld > 0 && is_lower(|wal| wal.retention_period_s))
            || (self.unread > self.unheld && is_lower(|wal| wal.unread_retention_s().unwrap_or(-1)))
    }
}

/// One note for each topic: `what`, followed by its groups.
fn group_notes(what: &str, subscriptions: impl IntoIterator<Item = Subscription>) -> Vec<Note> {
    let mut by_topic: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for (topic, group) in BTreeSet::from_iter(subscriptions) {
        by_topic.entry(topic).or_default().push(group);
    }
    let note = |(topic, groups): (String, Vec<String>)| {
        let noun = if groups.len() == 1 { "group" } else { "groups" };
        Note { topic, text: format!("{what} {noun} {}", groups.join(", ")) }
    };
    by_topic.into_iter().map(note).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_limits_that_apply_to_a_group_concern_it() {
        let before = WalOptions { unread_period_s: 86_400, ..WalOptions::default() };
        let backlog = |unread, unheld| Backlog { unread, unheld, skipped: 0 };
        // A group with a committed offset, one without, and one that has read everything.
        let groups = [backlog(5, 0), backlog(5, 5), backlog(0, 0)];
        for (now, expected) in [
            (WalOptions { retention_period_s: 1, ..before }, [false, true, false]),
            (WalOptions { unread_period_s: 0, ..before }, [true, false, false]),
            (WalOptions { retention_size_kib: 1, ..before }, [true, true, false]),
            (WalOptions { retention_period_s: -1, unread_period_s: 0, ..before }, [false; 3]),
            (WalOptions { unread_period_s: -1, ..before }, [false; 3]),
        ] {
            assert_eq!(
                groups.each_ref().map(|group| group.has_lower_retention(&now, &before)),
                expected,
                "{now:?}"
            );
        }
    }
}
