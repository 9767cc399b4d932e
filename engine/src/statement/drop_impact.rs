//! Finds the groups that lose unread rows when tables are dropped.
//!
//! The rows are counted before the drop, because afterwards readers pass them unnoticed.

use std::collections::BTreeMap;

use futures::future::{BoxFuture, join_all};
use mnode::Metadata;
use model::integration::IntegrationId;
use model::{TopicId, VgroupId};
use query::ast::ObjectName;
use vnode::subscribe::{DropLosses, GroupLoss};

use crate::engine::Engine;
use crate::privileges::writable;
use crate::session::{Session, StatementContext};

/// A group's loss over all vgroups.
#[derive(Default)]
struct Total {
    rows: u64,
    may_lose_more: bool,
}

impl Engine {
    /// The vgroups in which dropping `tables` would cost a group rows. One that does not answer is left out.
    pub(super) fn drop_losses<'a>(
        &'a self,
        session: &'a Session,
        cx: &'a StatementContext,
        tables: &'a [&'a ObjectName],
    ) -> BoxFuture<'a, Vec<(VgroupId, DropLosses)>> {
        Box::pin(async move {
            let metadata = self.cache.metadata();
            let mut parts: BTreeMap<VgroupId, Vec<String>> = BTreeMap::new();
            for table in tables {
                let database =
                    cx.database_of(table).and_then(|name| writable(&metadata, &session.user, name));
                // The statement will be refused.
                let Ok(database) = database else { return Vec::new() };
                if metadata.catalog().topics_of(database.info.id).next().is_none() {
                    continue;
                }
                let vgroups = match database.stables.contains_key(&table.name) {
                    true => database.info.vgroups.to_vec(),
                    false => Vec::from_iter(database.info.vgroup_of(&table.name)),
                };
                for vgroup in vgroups {
                    parts.entry(vgroup).or_default().push(table.name.clone());
                }
            }
            let mut asked = Vec::with_capacity(parts.len());
            for (vgroup, names) in parts {
                asked.push(async move {
                    let vnode = self.vnode(vgroup).ok()?;
                    let losses = vnode.drop_losses(&names).await.ok()?;
                    (!losses.groups.is_empty()).then_some((vgroup, losses))
                });
            }
            join_all(asked).await.into_iter().flatten().collect()
        })
    }

    /// Has the vgroups count the losses of the tables that are gone, and returns a text for each affected topic. A vgroup that
    /// does not answer is taken to have dropped its tables if the statement `has_succeeded`.
    pub(super) fn confirm_drops<'a>(
        &'a self,
        session: &'a Session,
        parts: Vec<(VgroupId, DropLosses)>,
        has_succeeded: bool,
    ) -> BoxFuture<'a, BTreeMap<TopicId, String>> {
        Box::pin(async move {
            let mut asked = Vec::with_capacity(parts.len());
            for (vgroup, losses) in parts {
                asked.push(async move {
                    let is_dropped = async { self.vnode(vgroup)?.confirm_drop(&losses).await }.await;
                    is_dropped.unwrap_or(has_succeeded).then_some(losses.groups)
                });
            }
            let confirmed = join_all(asked).await;
            let mut totals: BTreeMap<(TopicId, String), Total> = BTreeMap::new();
            for GroupLoss { topic, group, rows, may_lose_more } in confirmed.into_iter().flatten().flatten() {
                let total = totals.entry((topic, group)).or_default();
                total.rows += rows;
                total.may_lose_more |= may_lose_more;
            }
            let metadata = self.cache.metadata();
            let mut texts: BTreeMap<TopicId, String> = BTreeMap::new();
            for ((topic, group), total) in totals {
                let text = texts.entry(topic).or_default();
                let separator = if text.is_empty() { "" } else { "; " };
                let reader = reader_name(&metadata, &session.user, &group);
                text.push_str(&format!("{separator}{reader} {}", total.text()));
            }
            texts
        })
    }
}

impl Total {
    fn text(&self) -> String {
        let (rows, noun) = (self.rows, if self.rows == 1 { "row" } else { "rows" });
        match (rows, self.may_lose_more) {
            (0, _) => "may lose unread rows".to_owned(),
            (_, true) => format!("loses at least {rows} unread {noun}"),
            (_, false) => format!("loses {rows} unread {noun}"),
        }
    }
}

/// A group as `user` knows it. Only its owner and super users see the name of an integration.
fn reader_name(metadata: &Metadata, user: &str, group: &str) -> String {
    if let Some(queue) = metadata.rules().queue_of_group(group) {
        return format!("queue {}", queue.name);
    }
    match IntegrationId::of_group(group).and_then(|id| metadata.integration_by_id(id)) {
        Some(found) if metadata.privileges(user).require_owner(&found.owner).is_ok() => {
            format!("integration {}", found.name)
        }
        Some(_) => "an integration not visible to you".to_owned(),
        None => format!("group {group}"),
    }
}
