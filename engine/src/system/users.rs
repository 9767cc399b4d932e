//! `ins_users` and `ins_user_privileges`.

use mnode::User;

use super::table::{Cell, Kind, SystemTable};
use crate::engine::Engine;
use crate::session::Session;

impl Engine {
    pub(super) fn ins_users(&self, session: &Session) -> SystemTable {
        let mut table = SystemTable::new(&[
            ("name", Kind::Text),
            ("super", Kind::Tiny),
            ("enable", Kind::Tiny),
            ("sysinfo", Kind::Tiny),
            ("createdb", Kind::Tiny),
            ("create_time", Kind::Time),
            ("allowed_host", Kind::Text),
        ]);
        for user in self.visible_users(session) {
            table.push([
                user.name.into(),
                u8::from(user.super_user).into(),
                u8::from(user.enable).into(),
                u8::from(user.sysinfo).into(),
                u8::from(user.createdb).into(),
                Cell::Time(user.create_time_ns),
                Cell::Null,
            ]);
        }
        table
    }

    /// Password hashes never leave the mnode, so `encrypted_pass` is NULL.
    pub(super) fn ins_users_full(&self, session: &Session) -> SystemTable {
        let mut table = SystemTable::new(&[
            ("name", Kind::Text),
            ("super", Kind::Tiny),
            ("enable", Kind::Tiny),
            ("sysinfo", Kind::Tiny),
            ("createdb", Kind::Tiny),
            ("encrypted_pass", Kind::Text),
            ("allowed_host", Kind::Text),
        ]);
        for user in self.visible_users(session) {
            let flag = |value: bool| Cell::from(u8::from(value));
            table.push([
                user.name.into(),
                flag(user.super_user),
                flag(user.enable),
                flag(user.sysinfo),
                flag(user.createdb),
            ]);
        }
        table
    }

    pub(super) fn ins_user_privileges(&self, session: &Session) -> SystemTable {
        let mut table = SystemTable::new(&[
            ("user_name", Kind::Text),
            ("privilege", Kind::Text),
            ("db_name", Kind::Text),
            ("table_name", Kind::Text),
            ("condition", Kind::Text),
            ("notes", Kind::Text),
        ]);
        let catalog = self.cache.catalog();
        for user in &self.visible_users(session) {
            let mut row = |privilege: &str, object: &str| {
                let cells = [user.name.as_str(), privilege, object, "", "", ""];
                table.push(cells.map(Cell::from));
            };
            if user.super_user {
                row("all", "all");
            }
            let names = user.databases.iter().filter_map(|(id, access)| {
                let found = catalog.databases().find(|database| database.info.id == *id)?;
                Some((found.info.name.as_str(), *access))
            });
            for (name, access) in names.chain([("all", user.everywhere)]) {
                for (granted, privilege) in [(access.read, "read"), (access.write, "write")] {
                    if granted {
                        row(privilege, name);
                    }
                }
            }
            for topic in user.topics.iter().filter_map(|id| catalog.topic_by_id(*id)) {
                row("subscribe", &topic.name);
            }
            if user.create_integration {
                row("create integration", "all");
            }
        }
        let metadata = self.cache.metadata();
        let privileges = metadata.privileges(&session.user);
        for grant in metadata.table_grants() {
            let Some(database) = metadata.catalog().database_by_id(grant.database) else { continue };
            if privileges.sees_table_grant(database, grant) {
                let grantee = grant.grantee.as_deref().unwrap_or("PUBLIC");
                let condition = grant.condition.as_ref().map_or_else(String::new, ToString::to_string);
                let object = grant.object.name().unwrap_or("*");
                table.push([grantee, "read", &database.info.name, object, &condition, ""].map(Cell::from));
            }
        }
        table
    }

    /// Super users see all users, and others see themselves.
    pub fn visible_users(&self, session: &Session) -> Vec<User> {
        let metadata = self.cache.metadata();
        let sees_all = metadata.privileges(&session.user).is_super();
        metadata.users().filter(|user| sees_all || *user.name == *session.user).cloned().collect()
    }
}
