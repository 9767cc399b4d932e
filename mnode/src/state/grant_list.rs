//! All grants on tables.

use std::sync::Arc;

use model::grant::TableGrant;

/// Ordered by grantee, with PUBLIC first, and then by age. Copies share the grants.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct TableGrants {
    pub(super) grants: Arc<Vec<Arc<TableGrant>>>,
}

impl TableGrants {
    /// The grants to a user, or to PUBLIC.
    pub(super) fn of(&self, grantee: Option<&str>) -> impl Iterator<Item = &TableGrant> {
        let first = self.grants.partition_point(|grant| grant.grantee.as_deref() < grantee);
        let end = self.grants.partition_point(|grant| grant.grantee.as_deref() <= grantee);
        self.grants.get(first..end).into_iter().flatten().map(|grant| &**grant)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &TableGrant> {
        self.grants.iter().map(|grant| &**grant)
    }

    pub(super) fn add(&mut self, grant: TableGrant) {
        let at = self.grants.partition_point(|other| other.grantee <= grant.grantee);
        Arc::make_mut(&mut self.grants).insert(at, Arc::new(grant));
    }

    pub(super) fn remove(&mut self, is_removed: &dyn Fn(&TableGrant) -> bool) {
        if self.iter().any(is_removed) {
            Arc::make_mut(&mut self.grants).retain(|grant| !is_removed(grant));
        }
    }
}
