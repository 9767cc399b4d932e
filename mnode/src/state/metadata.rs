//! The part of the state that every node caches.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::privileges::Privileges;
use super::{Catalog, MnodeState, User, settings};

/// An immutable snapshot of the catalog, the users and the settings.
#[derive(Debug)]
pub struct Metadata {
    catalog: Arc<Catalog>,
    users: BTreeMap<String, User>,
    settings: BTreeMap<String, i64>,
}

impl Metadata {
    pub(crate) fn of(state: &MnodeState) -> Self {
        let mut users = state.users.clone();
        // Only the mnode verifies passwords.
        users.values_mut().for_each(|user| user.hash.clear());
        Self { catalog: Arc::clone(&state.catalog), users, settings: state.settings.clone() }
    }

    /// Databases, super tables and topics.
    #[must_use]
    pub const fn catalog(&self) -> &Arc<Catalog> {
        &self.catalog
    }

    /// All users in name order, without their password hashes.
    pub fn users(&self) -> impl Iterator<Item = &User> {
        self.users.values()
    }

    /// What `user` may see and do.
    #[must_use]
    pub fn privileges(&self, user: &str) -> Privileges<'_> {
        Privileges { catalog: &self.catalog, user: self.users.get(user) }
    }

    /// The current value of one of the [`settings`].
    #[must_use]
    pub fn setting(&self, name: &str) -> i64 {
        settings::value(&self.settings, name)
    }
}
