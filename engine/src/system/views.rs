//! `ins_views`.

use mnode::{Access, Privileges, View};
use model::SqlDialect;

use super::names::is_system;
use super::table::{Cell, Kind, SystemTable};
use crate::engine::Engine;
use crate::session::Session;

impl Engine {
    /// The query is NULL for a user who may not read the view's database, or may not know of one that it names.
    pub(super) fn ins_views(&self, session: &Session) -> SystemTable {
        let mut table = SystemTable::new(&[
            ("view_name", Kind::Text),
            ("db_name", Kind::Text),
            ("effective_user", Kind::Text),
            ("create_time", Kind::Time),
            ("type", Kind::Text),
            ("query_sql", Kind::Text),
            ("parameters", Kind::Text),
            ("default_values", Kind::Text),
            ("target_table", Kind::Text),
        ]);
        let metadata = self.cache.metadata();
        let privileges = metadata.privileges(&session.user);
        for database in self.visible_databases(session, Access::any) {
            for (name, view) in &database.views {
                let shows_query = privileges.access(&database).read && sees_sources(privileges, view);
                let kind = match view.definition.dialect {
                    SqlDialect::Tdengine => "NORMAL",
                    SqlDialect::Standard => "STANDARD",
                };
                table.push([
                    name.as_str().into(),
                    database.info.name.as_str().into(),
                    view.creator.as_str().into(),
                    Cell::Time(view.create_time_ns),
                    kind.into(),
                    shows_query.then_some(view.definition.sql.as_str()).into(),
                ]);
            }
        }
        table
    }
}

/// Whether the user may know of every database that the text of `view` names.
pub(crate) fn sees_sources(privileges: Privileges<'_>, view: &View) -> bool {
    let is_visible = |database: &str| is_system(database) || privileges.database(database).is_ok();
    privileges.is_super() || view.definition.sources.iter().all(|source| is_visible(&source.database))
}
