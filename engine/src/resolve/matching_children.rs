//! Evaluates the condition of a grant in each vgroup. The callers decide whose grant it is.

use std::sync::Arc;

use futures::future::{BoxFuture, try_join_all};
use model::grant::TagCondition;
use model::{DatabaseInfo, Result, TableInfo, TableUid, VgroupId};
use query::source::{RestrictedSource, TableUids, VnodeSource};
use vnode::{MatchRequest, Matches};

use crate::engine::Engine;

/// The children of a super table that matched a condition, for one statement.
#[derive(Clone, Debug)]
pub(crate) struct MatchingChildren {
    by_vgroup: Vec<(VgroupId, TableUids)>,
}

impl MatchingChildren {
    pub(crate) fn count(&self) -> usize {
        self.by_vgroup.iter().map(|(_, tables)| tables.as_slice().len()).sum()
    }

    /// `source`, which reads `vgroup`, with only these tables.
    pub(crate) fn restrict(&self, vgroup: VgroupId, source: Arc<dyn VnodeSource>) -> Arc<dyn VnodeSource> {
        let tables = match self.by_vgroup.iter().find(|(asked, _)| *asked == vgroup) {
            Some((_, tables)) => tables.clone(),
            // A split lies between the two layouts. Tables keep their uids, and a vnode ignores those that it lacks.
            None => Vec::from_iter(self.by_vgroup.iter().flat_map(|(_, tables)| tables.as_slice()).copied())
                .into(),
        };
        RestrictedSource::wrap(source, tables)
    }
}

impl Engine {
    /// The children of `stable` that match `condition`, which must be [bound](TagCondition::for_user) to its user. It
    /// takes one round trip, and fails if more than 100,000 match.
    pub(crate) fn matching_children<'a>(
        &'a self,
        database: &'a Arc<DatabaseInfo>,
        stable: TableUid,
        condition: &'a TagCondition,
    ) -> BoxFuture<'a, Result<MatchingChildren>> {
        Box::pin(async move {
            let request = MatchRequest { stable, condition: condition.clone(), with_names: false };
            let matches = self.matches(database, &request).await?.into_iter();
            let by_vgroup = matches.map(|(vgroup, matches)| (vgroup, matches.uids.into())).collect();
            Ok(MatchingChildren { by_vgroup })
        })
    }

    /// As [`Self::matching_children`], with their definitions in uid order. It takes a second round trip.
    pub(crate) fn matching_tables<'a>(
        &'a self,
        database: &'a Arc<DatabaseInfo>,
        stable: TableUid,
        condition: &'a TagCondition,
    ) -> BoxFuture<'a, Result<Vec<Arc<TableInfo>>>> {
        Box::pin(async move {
            let request = MatchRequest { stable, condition: condition.clone(), with_names: true };
            let matches =
                Vec::from_iter(self.matches(database, &request).await?.into_iter().map(|(_, found)| found));
            let names =
                matches.iter().flat_map(|found| &found.names).map(|name| (database.id, name.as_str()));
            let tables = self.lookup_tables(&Vec::from_iter(names)).await?;
            // Another table may have taken over a name meanwhile.
            let uids = TableUids::from(Vec::from_iter(matches.into_iter().flat_map(|found| found.uids)));
            let mut tables =
                Vec::from_iter(tables.into_iter().flatten().filter(|table| uids.contains(table.uid)));
            tables.sort_unstable_by_key(|table| table.uid);
            Ok(tables)
        })
    }

    /// The answers of all vgroups of one layout.
    async fn matches(
        &self,
        database: &Arc<DatabaseInfo>,
        request: &MatchRequest,
    ) -> Result<Vec<(VgroupId, Matches)>> {
        let mut layout = Arc::clone(database);
        loop {
            let ask = |vgroup: VgroupId| async move {
                self.vnode(vgroup)?.matching_children(request).await.map(|matches| (vgroup, matches))
            };
            let answers: Result<Vec<_>> = try_join_all(layout.vgroups.iter().copied().map(ask)).await;
            match answers {
                Ok(answers) => {
                    Matches::check_count(answers.iter().map(|(_, matches)| matches.uids.len()).sum())?;
                    return Ok(answers);
                }
                Err(error) => layout = self.await_new_layout(&layout, error).await?,
            }
        }
    }
}
