//! All users. Every change of the metadata is published as a new snapshot, so snapshots share the users.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use super::user::User;

/// The users by name, without their password hashes. Only the mnode verifies passwords.
pub(super) type SharedUsers = imbl::OrdMap<String, Arc<User>>;

/// The users by name.
#[derive(Clone, Default, PartialEq)]
pub(super) struct Users {
    by_name: BTreeMap<String, User>,
    shared: SharedUsers,
}

impl Users {
    pub(super) fn get(&self, name: &str) -> Option<&User> {
        self.by_name.get(name)
    }

    pub(super) fn contains_key(&self, name: &str) -> bool {
        self.by_name.contains_key(name)
    }

    pub(super) const fn by_name(&self) -> &BTreeMap<String, User> {
        &self.by_name
    }

    pub(super) fn shared(&self) -> SharedUsers {
        self.shared.clone()
    }

    /// Adds a user, or replaces the one of that name.
    pub(super) fn put(&mut self, user: User) {
        self.insert(user.name.clone(), user);
    }

    fn insert(&mut self, name: String, user: User) {
        let without_hash = User { hash: String::new(), ..user.clone() };
        self.shared.insert(name.clone(), Arc::new(without_hash));
        self.by_name.insert(name, user);
    }

    pub(super) fn remove(&mut self, name: &str) -> Option<User> {
        let user = self.by_name.remove(name)?;
        self.shared.remove(name);
        Some(user)
    }
}

impl From<BTreeMap<String, User>> for Users {
    fn from(by_name: BTreeMap<String, User>) -> Self {
        let mut users = Self::default();
        for (name, user) in by_name {
            users.insert(name, user);
        }
        users
    }
}

impl fmt::Debug for Users {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.by_name.fmt(f)
    }
}
