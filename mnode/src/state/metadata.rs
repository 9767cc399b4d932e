//! The part of the state that every node caches.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::privileges::Privileges;
use super::{Catalog, MnodeState, Token, User, settings};

/// An immutable snapshot of the catalog, the users, their tokens and the settings.
#[derive(Debug)]
pub struct Metadata {
    catalog: Arc<Catalog>,
    users: BTreeMap<String, User>,
    tokens_by_hash: BTreeMap<String, Token>,
    settings: BTreeMap<String, i64>,
}

impl Metadata {
    pub(crate) fn of(state: &MnodeState) -> Self {
        let mut users = state.users.clone();
        // Only the mnode verifies passwords.
        users.values_mut().for_each(|user| user.hash.clear());
        let tokens_by_hash = state.tokens.values().map(|token| (token.hash.clone(), token.clone())).collect();
        Self { catalog: Arc::clone(&state.catalog), users, tokens_by_hash, settings: state.settings.clone() }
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

    /// The user called `name`, without the password hash.
    #[must_use]
    pub fn user(&self, name: &str) -> Option<&User> {
        self.users.get(name)
    }

    /// All API tokens, in no useful order.
    pub fn tokens(&self) -> impl Iterator<Item = &Token> {
        self.tokens_by_hash.values()
    }

    /// The API token whose secret has this hash.
    #[must_use]
    pub fn token_by_hash(&self, hash: &str) -> Option<&Token> {
        self.tokens_by_hash.get(hash)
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
