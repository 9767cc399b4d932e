//! Notes that name the topics and consumer groups which a statement has harmed.
//!
//! What the statement may harm is recorded before it runs and compared afterwards. Names that the user may not see are
//! left out.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use mnode::{ConsumerRow, ROOT, TopicInfo, TopicKind};
use model::{DatabaseInfo, Result, TopicId};
use query::ast::{AlterTable, ObjectName, Right, Statement};

use crate::engine::Engine;
use crate::execution::outcome::Outcome;
use crate::session::Session;
use crate::statement::StatementContext;

/// A topic's name and a group's.
type Subscription = (String, String);

/// The state before a statement.
pub(crate) enum Watch {
    /// It drops tables, columns or tags.
    Sources(Vec<Source>),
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

/// What a topic can still read.
pub(crate) struct Source {
    topic: Arc<TopicInfo>,
    vgroups_with_table: usize,
    dropped_columns: BTreeSet<String>,
}

/// A group's versions over all vgroups.
#[derive(Default)]
pub(crate) struct Backlog {
    unread: u64,
    skipped: u64,
}

struct Note {
    topic: String,
    text: String,
}

impl Engine {
    /// `None` for statements that cannot harm a topic or group.
    pub(crate) fn watch_impact(
        &self,
        session: &Session,
        cx: &StatementContext,
        statement: &Statement,
    ) -> Option<Watch> {
        let consumers = || self.mnode.show_consumers(ROOT).into_iter();
        Some(match statement {
            Statement::DropTables(tables) => self.watch_sources(cx, tables.iter().map(|table| &table.name)),
            Statement::DropStable { name, .. }
            | Statement::AlterTable {
                name,
                change: AlterTable::DropColumn(_) | AlterTable::DropTag(_),
                ..
            } => self.watch_sources(cx, [name]),
            Statement::ReloadTopic(reload) => {
                Watch::Columns(Arc::clone(self.mnode.catalog().topic(&reload.name).ok()?))
            }
            Statement::DropTopic { name, .. } => {
                self.mnode.topic_seen(&session.user, name).ok()?;
                Watch::Removal(self.groups_of(name), self.members(|row| row.topic == *name))
            }
            Statement::DropConsumerGroup { topic, group, .. } => {
                self.mnode.topic_seen(&session.user, topic).ok()?;
                Watch::Removal(
                    BTreeSet::new(),
                    self.members(|row| row.topic == *topic && row.group == *group),
                )
            }
            Statement::Grant { give: false, right: Right::Subscribe(_), user }
            | Statement::DropUser { name: user, .. } => Watch::Privilege(
                consumers().filter(|row| row.user == *user && self.may_consume(row)).collect(),
            ),
            Statement::AlterUserPassword { name, .. } => {
                Watch::Password(consumers().filter(|row| row.user == *name).collect())
            }
            Statement::AlterDatabase { name, .. } | Statement::TrimDatabaseWal(name) => {
                let database = Arc::clone(&self.mnode.catalog().database(name).ok()?.info);
                let backlogs = self.backlogs(&database);
                Watch::Retention(database, backlogs)
            }
            _ => return None,
        })
    }

    /// Adds the notes to the statement's outcome, or to its error if it was applied in part.
    pub(crate) fn report_impact(
        &self,
        session: &Session,
        watch: Watch,
        outcome: Result<Outcome>,
    ) -> Result<Outcome> {
        if outcome.is_err() && !matches!(watch, Watch::Sources(_) | Watch::Retention(..)) {
            return outcome;
        }
        let catalog = self.mnode.catalog();
        // A topic that is gone was dropped by this user.
        let is_seen = |note: &Note| {
            catalog.topic(&note.topic).is_err() || self.mnode.topic_seen(&session.user, &note.topic).is_ok()
        };
        let (seen, hidden): (Vec<_>, Vec<_>) = self.notes(watch).into_iter().partition(is_seen);
        let mut lines: Vec<_> =
            seen.iter().map(|note| format!("topic {}: {}", note.topic, note.text)).collect();
        let hidden = BTreeSet::from_iter(hidden.iter().map(|note| &note.topic)).len();
        if hidden > 0 {
            lines.push(format!("affected topics not visible to you: {hidden}; tell their owners or root"));
        }
        match outcome {
            Ok(_) if !lines.is_empty() => Ok(Outcome::Noted(lines.join("\n"))),
            outcome => outcome.map_err(|error| error.naming(lines.iter().map(String::as_str))),
        }
    }

    fn notes(&self, watch: Watch) -> Vec<Note> {
        let subscription = |row: ConsumerRow| (row.topic, row.group);
        match watch {
            Watch::Sources(sources) => sources.iter().filter_map(|source| self.source_note(source)).collect(),
            Watch::Columns(before) => match self.mnode.catalog().topic_by_id(before.id) {
                Some(now) if now.schema_json != before.schema_json => {
                    group_notes("the columns have changed for", self.groups_of(&now.name))
                }
                _ => Vec::new(),
            },
            Watch::Removal(groups, consumers) => {
                let mut notes = group_notes("committed offsets were deleted for", groups);
                notes.extend(group_notes(
                    "consumers were removed from",
                    consumers.into_iter().map(subscription),
                ));
                notes
            }
            Watch::Privilege(consumers) => {
                let denied = consumers.into_iter().filter(|row| !self.may_consume(row));
                group_notes("the user's consumers may no longer read in", denied.map(subscription))
            }
            Watch::Password(consumers) => group_notes(
                "the user's consumers need the new password in",
                consumers.into_iter().map(subscription),
            ),
            Watch::Retention(database, backlogs) => self.retention_notes(&database, &backlogs),
        }
    }

    fn watch_sources<'a>(
        &self,
        cx: &'a StatementContext,
        tables: impl IntoIterator<Item = &'a ObjectName>,
    ) -> Watch {
        let databases: BTreeSet<_> =
            tables.into_iter().filter_map(|name| self.database_of(cx, name).ok()).collect();
        let catalog = self.mnode.catalog();
        let topics = catalog.topics().filter(|topic| databases.contains(topic.database_name.as_str()));
        Watch::Sources(topics.map(|topic| self.source(topic)).collect())
    }

    fn source(&self, topic: &Arc<TopicInfo>) -> Source {
        let catalog = self.mnode.catalog();
        let with_table =
            self.online(catalog.topic_vgroups(topic.id)).filter(|vnode| vnode.has_table_of(topic.id));
        Source {
            topic: Arc::clone(topic),
            vgroups_with_table: with_table.count(),
            dropped_columns: self.dropped_columns(topic.id),
        }
    }

    /// The columns and tags that a topic reads and its table no longer has.
    pub(crate) fn dropped_columns(&self, topic: TopicId) -> BTreeSet<String> {
        let catalog = self.mnode.catalog();
        self.online(catalog.topic_vgroups(topic)).flat_map(|vnode| vnode.dropped_columns_of(topic)).collect()
    }

    fn source_note(&self, before: &Source) -> Option<Note> {
        let now = self.source(self.mnode.catalog().topic_by_id(before.topic.id)?);
        let text = if now.vgroups_with_table < before.vgroups_with_table {
            "its table was dropped, so it delivers nothing more; RELOAD TOPIC gives it another query"
                .to_owned()
        } else {
            let column = now.dropped_columns.difference(&before.dropped_columns).next()?;
            format!("{column} was dropped and is now NULL in its output and filter; {}", remedy(&now.topic))
        };
        Some(Note { topic: now.topic.name.clone(), text })
    }

    fn groups_of(&self, topic: &str) -> BTreeSet<Subscription> {
        let rows = self.mnode.show_subscriptions(ROOT).into_iter();
        rows.filter(|row| row.topic == topic).map(|row| (row.topic, row.group)).collect()
    }

    /// All rows of the consumers that have a matching row: a removed consumer loses its other topics too.
    fn members(&self, matches: impl Fn(&ConsumerRow) -> bool) -> Vec<ConsumerRow> {
        let mut rows = self.mnode.show_consumers(ROOT);
        let ids: BTreeSet<_> = rows.iter().filter(|row| matches(row)).map(|row| row.id).collect();
        rows.retain(|row| ids.contains(&row.id));
        rows
    }

    fn may_consume(&self, row: &ConsumerRow) -> bool {
        self.mnode
            .catalog()
            .topic(&row.topic)
            .and_then(|topic| self.mnode.check_consume(&row.user, row.id, topic.id))
            .is_ok()
    }

    fn backlogs(&self, database: &DatabaseInfo) -> BTreeMap<Subscription, Backlog> {
        let mut backlogs: BTreeMap<Subscription, Backlog> = BTreeMap::new();
        let rows = self.mnode.show_subscriptions(ROOT).into_iter();
        for row in rows.filter(|row| database.vgroups.contains(&row.vgroup)) {
            let Ok(vnode) = self.shard(row.vgroup) else { continue };
            let offsets = vnode.offsets(row.topic_id, &row.group);
            let position = row.position().or(offsets.committed).or(offsets.start);
            let behind = vnode.behind(row.topic_id, &row.group, position);
            let backlog = backlogs.entry((row.topic, row.group)).or_default();
            backlog.unread += behind.lag.unwrap_or(0);
            backlog.skipped += behind.skipped;
        }
        backlogs
    }

    fn retention_notes(
        &self,
        database: &DatabaseInfo,
        before: &BTreeMap<Subscription, Backlog>,
    ) -> Vec<Note> {
        let catalog = self.mnode.catalog();
        if catalog.database_by_id(database.id).is_some_and(|now| retains_less(&now.info, database)) {
            let lagging = before.iter().filter(|(_, backlog)| backlog.unread > 0).map(|(key, _)| key.clone());
            return group_notes("the lower WAL retention may delete messages not yet read by", lagging);
        }
        let mut now = self.backlogs(database);
        now.retain(|key, now| before.get(key).is_some_and(|before| now.skipped > before.skipped));
        group_notes("messages were deleted before being read by", now.into_keys())
    }
}

/// What to do about a topic that has lost a column or tag.
pub(crate) const fn remedy(topic: &TopicInfo) -> &'static str {
    match topic.kind {
        TopicKind::Query { .. } => "RELOAD TOPIC reads the table as it is",
        TopicKind::Stable(_) | TopicKind::Database => "create the topic again with another filter",
    }
}

fn retains_less(now: &DatabaseInfo, before: &DatabaseInfo) -> bool {
    let limit = |value: i64| if value > 0 { value } else { i64::MAX };
    let (now, before) = (&now.options.wal, &before.options.wal);
    limit(now.retention_period_s) < limit(before.retention_period_s)
        || limit(now.retention_size_kib) < limit(before.retention_size_kib)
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
