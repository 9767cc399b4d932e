//! Users and what they may do.

use model::integration::Direction;
use model::{Code, DatabaseId, Error, Result, TopicId};

use super::user::{ROOT, User};
use super::{Command, Event, MnodeState};
use crate::spec::Grant;

/// Longest user name in bytes.
const NAME_BYTES_MAX: usize = 23;

impl MnodeState {
    /// Every user, by name.
    pub fn users(&self) -> impl Iterator<Item = &User> {
        self.users.by_name().values()
    }

    /// The user called `name`.
    ///
    /// # Errors
    /// 0x0351
    pub fn user(&self, name: &str) -> Result<&User> {
        self.users.get(name).ok_or_else(|| Error::with(Code::UserNotExist, name))
    }

    pub(super) fn check_user(&self, command: &Command) -> Result<()> {
        match command {
            Command::CreateUser { by, name, .. } => {
                self.require_super(by)?;
                if name.is_empty() {
                    return Err(Error::of(Code::InvalidUserName));
                }
                if name.len() > NAME_BYTES_MAX {
                    return Err(Error::with(Code::NameOrPasswordTooLong, name));
                }
                if self.users.contains_key(name) {
                    return Err(Error::with(Code::UserExists, name));
                }
                Ok(())
            }
            Command::AlterUser { by, name, hash, enable, sysinfo, createdb } => {
                // Everybody may change their own password, and only that.
                let own_password = by == name && enable.is_none() && sysinfo.is_none() && createdb.is_none();
                if !(own_password && hash.is_some()) {
                    self.require_super(by)?;
                }
                let user = self.user(name)?;
                if user.super_user && [enable, sysinfo, createdb].contains(&&Some(false)) {
                    return Err(Error::text(Code::InvalidOperation, "root cannot be restricted"));
                }
                Ok(())
            }
            Command::DropUser { by, name, if_exists } => {
                self.require_super(by)?;
                if name == ROOT {
                    return Err(Error::text(Code::InvalidOperation, "root cannot be dropped"));
                }
                for direction in [Direction::Sink, Direction::Source] {
                    let refusal = || {
                        Error::with(
                            Code::InvalidOperation,
                            format_args!("user {name} owns the {}s", direction.noun()),
                        )
                        .hint(format!("run DROP {} first", direction.keyword()))
                    };
                    self.refuse_for_integrations(
                        |found| found.owner == *name && found.direction() == direction,
                        refusal,
                    )?;
                }
                self.check_user_has_no_chain(name)?;
                self.check_user_has_no_stream(by, name)?;
                self.check_user_has_no_continuous_query(name)?;
                if *if_exists { Ok(()) } else { self.user(name).map(|_| ()) }
            }
            Command::Grant { by, user, grant } => {
                self.check_grant(by, user, grant)?;
                match grant {
                    Grant::Database { name, .. } => self.check_no_table_grant(user, name.as_deref()),
                    Grant::Subscribe(_) | Grant::CreateIntegration => Ok(()),
                }
            }
            Command::Revoke { by, user, grant } => self.check_grant(by, user, grant),
            _ => Ok(()),
        }
    }

    fn check_grant(&self, by: &str, user: &str, grant: &Grant) -> Result<()> {
        match grant {
            Grant::Subscribe(topic) => {
                self.privileges(by).require_owner(&self.privileges(by).topic(topic)?.creator)?
            }
            Grant::Database { name: Some(name), .. } => {
                self.privileges(by).require_owner(&self.privileges(by).database(name)?.creator)?;
            }
            Grant::Database { name: None, .. } | Grant::CreateIntegration => self.require_super(by)?,
        }
        self.user(user).map(|_| ())
    }

    pub(super) fn apply_user(&mut self, command: &Command, time_ns: i64) -> Vec<Event> {
        match command {
            Command::Bootstrap { root_hash } if self.users.by_name().is_empty() => {
                let mut root = User::new(ROOT, root_hash, time_ns, self.applied);
                root.super_user = true;
                root.createdb = true;
                self.users.put(root);
            }
            Command::CreateUser { name, hash, sysinfo, createdb, .. } => {
                let mut user = User::new(name, hash, time_ns, self.applied);
                user.sysinfo = *sysinfo;
                user.createdb = *createdb;
                self.users.put(user);
            }
            Command::AlterUser { name, hash, enable, sysinfo, createdb, .. } => {
                let Some(mut user) = self.users.get(name).cloned() else { return Vec::new() };
                if let Some(hash) = hash {
                    user.hash.clone_from(hash);
                    user.credential_version = self.applied;
                }
                if enable.is_some_and(|enable| enable != user.enable) {
                    user.credential_version = self.applied;
                    for token in self.tokens.values_mut().filter(|token| token.user == *name) {
                        token.credential_version = self.applied;
                    }
                }
                user.enable = enable.unwrap_or(user.enable);
                user.sysinfo = sysinfo.unwrap_or(user.sysinfo);
                user.createdb = createdb.unwrap_or(user.createdb);
                self.users.put(user);
            }
            Command::DropUser { name, .. } => {
                if self.users.remove(name).is_none() {
                    return vec![Event::Unchanged];
                }
                self.tokens.retain(|_, token| token.user != *name);
                self.table_grants.remove(&|grant| grant.grantee.as_ref() == Some(name));
                self.drop_mqtt_grants_of_user(name);
                self.end_mqtt_sessions_of(super::MqttOwner::User(name.as_str().into()));
                self.release_documents_of(name);
                // Or a later user of that name would own it.
                self.catalog_mut().hand_over(name, ROOT);
            }
            Command::Grant { user, grant, .. } => self.edit_grant(user, grant, true),
            Command::Revoke { user, grant, .. } => self.edit_grant(user, grant, false),
            _ => return Vec::new(),
        }
        vec![Event::Users]
    }

    fn edit_grant(&mut self, user: &str, grant: &Grant, give: bool) {
        let catalog = self.catalog.clone();
        let Some(mut user) = self.users.get(user).cloned() else { return };
        match grant {
            Grant::Subscribe(topic) => {
                let Ok(topic) = catalog.topic(topic) else { return };
                if give {
                    user.topics.insert(topic.id);
                } else {
                    user.topics.remove(&topic.id);
                }
            }
            Grant::Database { name, access } => {
                let held = match name {
                    None => &mut user.everywhere,
                    Some(name) => {
                        let Ok(database) = catalog.database(name) else { return };
                        if access.read && !give {
                            // REVOKE ignores a condition, so it also ends `db.* WITH ..`.
                            self.revoke_table_grant(Some(&user.name), database.info.id, None);
                        }
                        user.databases.entry(database.info.id).or_default()
                    }
                };
                held.read = if access.read { give } else { held.read };
                held.write = if access.write { give } else { held.write };
                user.databases.retain(|_, a| a.read || a.write);
            }
            Grant::CreateIntegration => user.create_integration = give,
        }
        self.users.put(user);
    }

    /// Rights on what is gone are forgotten; ids are not used again, so this only keeps the state small.
    pub(super) fn forget_rights(&mut self, topic: Option<TopicId>, database: Option<DatabaseId>) {
        let is_holder = |user: &&User| {
            topic.is_some_and(|topic| user.topics.contains(&topic))
                || database.is_some_and(|database| user.databases.contains_key(&database))
        };
        for mut user in Vec::from_iter(self.users().filter(is_holder).cloned()) {
            user.topics.retain(|id| Some(*id) != topic);
            user.databases.retain(|id, _| Some(*id) != database);
            self.users.put(user);
        }
        self.table_grants.remove(&|grant| Some(grant.database) == database);
    }
}
