//! Locates the vnodes of a relation, and limits them to the tables of the user's scope.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::future::try_join_all;
use model::{DatabaseId, Result, TableUid, VgroupId};
use query::source::{Relation, RelationKind, RestrictedSource, VnodeSource};
use vnode::Matches;

use crate::engine::Engine;
use crate::read_scope::{Children, ReadScope};
use crate::resolve::matching_children::MatchingChildren;

/// The children that a statement may read of each super table. All names of a super table get the same list, however
/// often the statement and its views use it.
#[derive(Default)]
pub(super) struct GrantedTables(BTreeMap<(DatabaseId, TableUid), MatchingChildren>);

impl Engine {
    /// A source for each of `vgroups`. `relation` was found in `scope`.
    pub(super) async fn sources_in(
        &self,
        scope: &ReadScope,
        relation: &Relation,
        vgroups: &[VgroupId],
        granted: &mut GrantedTables,
    ) -> Result<Vec<Arc<dyn VnodeSource>>> {
        let sources =
            try_join_all(Vec::from_iter(vgroups.iter().map(|&vgroup| self.scan_source(vgroup)))).await?;
        let only = |tables: &[TableUid], sources: Vec<Arc<dyn VnodeSource>>| {
            Vec::from_iter(
                sources.into_iter().map(|source| RestrictedSource::wrap(source, tables.to_vec().into())),
            )
        };
        let stable = match &relation.kind {
            RelationKind::Stable(stable) => stable,
            // The vnode's statistics and metrics are those of the super table.
            RelationKind::Child { table, .. } if !scope.has_without_condition(table) => {
                return Ok(only(&[table.uid], sources));
            }
            RelationKind::Child { .. }
            | RelationKind::Normal(_)
            | RelationKind::System { .. }
            | RelationKind::View(_) => return Ok(sources),
        };
        let condition = match scope.children(stable) {
            Children::None => return Ok(only(&[], sources)),
            Children::Matching(condition) => condition,
            Children::All => return Ok(sources),
        };
        let key = (relation.database.id, stable.uid);
        let children = match granted.0.remove(&key) {
            Some(known) => known,
            None => self.matching_children(&relation.database, stable.uid, &condition).await?,
        };
        let sources = vgroups.iter().zip(sources).map(|(&vgroup, source)| children.restrict(vgroup, source));
        let sources = Vec::from_iter(sources);
        granted.0.insert(key, children);
        Matches::check_count(granted.0.values().map(MatchingChildren::count).sum())?;
        Ok(sources)
    }
}
