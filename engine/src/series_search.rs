//! Finds the table of a series by its tags. The rule is that of [`ingest::identity`], and this module gives it the children.
//!
//! A super table is marked as *retagged* once a series may be in a table that its name does not find: after SQL has changed
//! tags, or after a writer has chosen an existing table. A new series then needs an answer from every vgroup, or an outage
//! would give it a second table. Before that, a vgroup that does not answer is left out.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::future::{BoxFuture, join_all};
use ingest::identity::{Choice, choose, has_tags, imported_table_name, twins};
use ingest::points::series_table_name;
use model::series::is_generated_name;
use model::tag_digest::{digest, is_absent, is_server_tag};
use model::tag_index::DigestRequest;
use model::{DatabaseId, DatabaseInfo, Result, StableInfo, TableInfo, TableKind, Value};
use query::source::TableListRequest;
use query::stream::is_stream_child;

use crate::engine::Engine;
use crate::session::Session;

/// The most tables that are listed with one request, and the most that one statement has checked for twins.
const PAGE_TABLES: usize = 256;
/// Bounds the lookups of imported names that end with empty tags.
const EMPTY_TAGS_MAX: usize = 4;

/// A series whose own name has no table.
#[derive(Clone, Copy, Debug)]
pub struct WantedSeries<'a> {
    /// The tags that its writer gives, with their positions in the schema.
    pub tags: &'a [(usize, Value)],
    /// Whether they hold every part of its name that varies.
    pub tags_hold_name: bool,
}

type Child = Arc<TableInfo>;

impl Engine {
    /// The table of each series.
    ///
    /// # Errors
    /// A vgroup that may have one of them cannot be reached.
    #[inline(never)]
    pub fn choose_tables<'a>(
        &'a self,
        layout: &'a Arc<DatabaseInfo>,
        stable: &'a StableInfo,
        wanted: &'a [WantedSeries<'_>],
    ) -> BoxFuture<'a, Result<Vec<Choice<Child>>>> {
        Box::pin(async move {
            let children = self.children_by_digest(layout, stable, wanted, true).await?;
            self.choose_among(layout, stable, wanted, children).await
        })
    }

    /// As [`Self::choose_tables`]. Points have already looked for their generated name, so in a super table that only points
    /// write to, the vgroups index nothing.
    pub(crate) async fn choose_for_points(
        &self,
        layout: &Arc<DatabaseInfo>,
        stable: &StableInfo,
        wanted: &[WantedSeries<'_>],
    ) -> Result<Vec<Choice<Child>>> {
        let is_retagged = self.is_retagged(layout, stable)?;
        let children = self.children_by_digest(layout, stable, wanted, is_retagged).await?;
        self.choose_among(layout, stable, wanted, children).await
    }

    /// After a change of their tags: the first of these tables that now seems to hold the series of another, and that other.
    ///
    /// # Errors
    /// A vgroup cannot be reached.
    #[inline(never)]
    pub fn first_twins<'a>(
        &'a self,
        database: DatabaseId,
        names: &'a [&str],
    ) -> BoxFuture<'a, Result<Option<(Child, Child)>>> {
        Box::pin(async move {
            let (layout, catalog) = (self.cache.layout(database)?, self.cache.catalog());
            let names = Vec::from_iter(names.iter().take(PAGE_TABLES).map(|name| (database, *name)));
            for table in self.lookup_tables(&names).await?.into_iter().flatten() {
                let stable =
                    table.stable().and_then(|uid| catalog.database_by_id(database)?.stable_by_uid(uid));
                let Some(stable) = stable else { continue };
                let mut tags = Vec::from_iter(tags_of(&table).iter().cloned().enumerate());
                tags.retain(|(_, value)| !is_absent(value));
                let wanted = [WantedSeries { tags: &tags, tags_hold_name: false }];
                let mut others = self.children_by_digest(&layout, stable, &wanted, true).await?;
                others.retain(|other| other.uid != table.uid);
                let choice = self.choose_among(&layout, stable, &wanted, others).await?.pop();
                if let Some(Choice::Twin(other)) = choice {
                    return Ok(Some((table, other)));
                }
            }
            Ok(None)
        })
    }

    /// The note of a SET TAG that has given one of these tables the tags of another series. A failed lookup only omits it.
    pub(crate) async fn twins_note(
        &self,
        session: &Session,
        database: DatabaseId,
        names: &[&str],
    ) -> Option<String> {
        let layout = self.cache.layout(database).ok()?;
        self.require_read(session, &layout.name).ok()?;
        let (changed, other) = self.first_twins(database, names).await.ok()??;
        let report = twins(&layout.name, &other.name, &changed.name);
        Some(format!("{}; {}", report.message(), report.help()))
    }

    async fn choose_among(
        &self,
        layout: &DatabaseInfo,
        stable: &StableInfo,
        wanted: &[WantedSeries<'_>],
        children: Vec<Child>,
    ) -> Result<Vec<Choice<Child>>> {
        let mut by_digest = BTreeMap::<u64, Vec<Child>>::new();
        // A stream would delete the rows that another writer puts into its child.
        for child in children.into_iter().filter(|child| !is_stream_child(&stable.name, &child.name)) {
            by_digest.entry(digest(stable.schema.tags.iter().zip(tags_of(&child)))).or_default().push(child);
        }
        let choice = |series: &WantedSeries<'_>| {
            let similar = by_digest.get(&series.digest(stable)).into_iter().flatten();
            let equal = Vec::from_iter(similar.filter(|child| series.matches(stable, child)).cloned());
            choose(&stable.name, series.tags_hold_name, &equal, |child| (child.name.as_str(), tags_of(child)))
        };
        let mut choices = Vec::from_iter(wanted.iter().map(choice));
        if self.is_retagged(layout, stable)? {
            self.choose_with_later_tags(layout, stable, wanted, &mut choices).await?;
        }
        if choices.iter().any(|choice| matches!(choice, Choice::Existing(_))) {
            // The mark only guards against an outage, so a write does not fail for it. The next search tries again.
            _ = self.mark_retagged(&self.executor_session(), &layout.name, stable, None).await;
        }
        Ok(choices)
    }

    /// Gives new series the table that was created for their tags, and has since got further ones by SQL or as attributes.
    async fn choose_with_later_tags(
        &self,
        layout: &DatabaseInfo,
        stable: &StableInfo,
        wanted: &[WantedSeries<'_>],
        choices: &mut [Choice<Child>],
    ) -> Result<()> {
        let mut new = Vec::new();
        for (series, choice) in wanted.iter().zip(choices) {
            if series.tags_hold_name && matches!(choice, Choice::New) {
                new.push((series, series.first_names(stable), choice));
            }
        }
        let names =
            Vec::from_iter(new.iter().flat_map(|(_, names, _)| names).map(|name| (layout.id, name.as_str())));
        if names.is_empty() {
            return Ok(());
        }
        let mut found = self.lookup_tables(&names).await?.into_iter();
        for (series, names, choice) in new {
            let tables = Vec::from_iter(found.by_ref().take(names.len()).flatten());
            let has_given_tags = |table: &Child| {
                table.stable() == Some(stable.uid)
                    && has_tags(tags_of(table), |position| series.tag(position), |_| true)
            };
            if let Some(table) = tables.into_iter().find(has_given_tags) {
                *choice = Choice::Existing(table);
            }
        }
        Ok(())
    }

    pub(crate) fn is_retagged(&self, layout: &DatabaseInfo, stable: &StableInfo) -> Result<bool> {
        Ok(self.cache.catalog().database(&layout.name)?.retagged.contains(&stable.uid))
    }

    /// The children that may have the tags of one of the series.
    async fn children_by_digest(
        &self,
        layout: &Arc<DatabaseInfo>,
        stable: &StableInfo,
        wanted: &[WantedSeries<'_>],
        includes_generated: bool,
    ) -> Result<Vec<Child>> {
        let digests = wanted.iter().map(|series| series.digest(stable)).collect();
        let request =
            DigestRequest { stable: stable.uid, digests, includes_generated, new_series: Vec::new() };
        self.ask_vgroups(layout, &request, self.is_retagged(layout, stable)?).await
    }

    /// The children that `request` asks for. Without `needs_all`, a vgroup that does not answer is left out.
    pub(crate) async fn ask_vgroups(
        &self,
        layout: &Arc<DatabaseInfo>,
        request: &DigestRequest,
        needs_all: bool,
    ) -> Result<Vec<Child>> {
        let mut layout = Arc::clone(layout);
        let names = 'routing: loop {
            let ask = |vgroup| async move { self.vnode(vgroup)?.children_by_digest(request).await };
            let (answers, mut names) =
                (join_all(Vec::from_iter(layout.vgroups.iter().copied().map(ask))), Vec::new());
            for answer in answers.await {
                match answer {
                    Ok(found) => names.extend(found),
                    Err(error) => match self.await_new_layout(&layout, error).await {
                        Ok(newer) => {
                            layout = newer;
                            continue 'routing;
                        }
                        Err(error) if needs_all => return Err(error),
                        Err(_) => {}
                    },
                }
            }
            break names;
        };
        if names.is_empty() {
            return Ok(Vec::new());
        }
        let names = Vec::from_iter(names.iter().map(|name| (layout.id, name.as_str())));
        let tables = self.lookup_tables(&names).await?.into_iter().flatten();
        Ok(tables.filter(|table| table.stable() == Some(request.stable)).collect())
    }

    /// The children that `request` selects, from all vgroups.
    pub(crate) async fn list_children(
        &self,
        layout: &Arc<DatabaseInfo>,
        request: TableListRequest,
    ) -> Result<Vec<Child>> {
        let mut layout = Arc::clone(layout);
        loop {
            match self.list_children_in(&layout, &request).await {
                Ok(children) => return Ok(children),
                Err(error) => layout = self.await_new_layout(&layout, error).await?,
            }
        }
    }

    async fn list_children_in(
        &self,
        layout: &DatabaseInfo,
        request: &TableListRequest,
    ) -> Result<Vec<Child>> {
        let mut children = Vec::new();
        for &vgroup in &layout.vgroups {
            let vnode = self.vnode(vgroup)?;
            let mut uids = vnode.select_children(request.clone()).await?;
            uids.sort_unstable();
            let mut rest = uids.as_slice();
            while let Some(&first) = rest.first() {
                let page = vnode.list_tables(first, rest.len().min(PAGE_TABLES)).await?;
                let Some(last) = page.last().map(|table| table.uid) else { break };
                children.extend(page.into_iter().filter(|table| rest.binary_search(&table.uid).is_ok()));
                rest = rest.get(rest.partition_point(|uid| *uid <= last)..).unwrap_or_default();
            }
        }
        Ok(children)
    }
}

impl<'a> WantedSeries<'a> {
    fn tag(&self, position: usize) -> Option<&'a Value> {
        self.tags.iter().find(|(given, _)| *given == position).map(|(_, value)| value)
    }

    fn digest(&self, stable: &StableInfo) -> u64 {
        digest(
            self.tags
                .iter()
                .filter_map(|(position, value)| Some((stable.schema.tags.get(*position)?, value))),
        )
    }

    /// The names with which points or an import would have created its table.
    fn first_names(&self, stable: &StableInfo) -> Vec<String> {
        let all = &stable.schema.tags;
        let Some(last) = self.tags.iter().map(|(position, _)| *position).max() else { return Vec::new() };
        let named =
            self.tags.iter().filter_map(|(position, value)| Some((all.get(*position)?.name.as_str(), value)));
        let values =
            Vec::from_iter((0..=last).map(|position| self.tag(position).cloned().unwrap_or(Value::Null)));
        let imported = imported_table_name(&stable.name, &values);
        let empty_tags = all.len().saturating_sub(values.len()).min(EMPTY_TAGS_MAX);
        let imported = (0..=empty_tags).map(|count| imported.clone() + &"_".repeat(count));
        [series_table_name(&stable.name, &Vec::from_iter(named))].into_iter().chain(imported).collect()
    }

    fn matches(&self, stable: &StableInfo, child: &TableInfo) -> bool {
        let is_server =
            |position: usize| stable.schema.tags.get(position).is_some_and(|tag| is_server_tag(&tag.name));
        // Without any tag, only its name tells what a table holds.
        (self.tags.iter().any(|(_, value)| !is_absent(value)) || is_generated_name(&child.name))
            && has_tags(tags_of(child), |position| self.tag(position), is_server)
    }
}

/// Empty for a normal table.
pub(crate) fn tags_of(table: &TableInfo) -> &[Value] {
    match &table.kind {
        TableKind::Child { tags, .. } => tags,
        TableKind::Normal { .. } => &[],
    }
}
