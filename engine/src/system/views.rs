//! `ins_views`.

use mnode::{Access, View, ViewSource};
use model::SqlDialect;

use super::names::is_system;
use super::table::{Cell, Kind, SystemTable};
use crate::engine::Engine;
use crate::session::Session;

impl Engine {
    /// The query is NULL for a user who may not read the view, or may not know of something that it names.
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
        for scope in self.listed_scopes(session, Access::any) {
            let database = scope.database();
            let may_read = scope.is_restricted() || privileges.access(database).read;
            for (name, view) in &database.views {
                let shows_query = may_read && self.sees_sources(session, view);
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

    /// Whether the user may know of every database and table that the text of `view` names.
    pub(crate) fn sees_sources(&self, session: &Session, view: &View) -> bool {
        let is_visible = |ViewSource { database, name }: &ViewSource| {
            is_system(database)
                || self.visible_scope(session, database).is_ok_and(|scope| scope.shows_name(name))
        };
        self.cache.metadata().privileges(&session.user).is_super()
            || view.definition.sources.iter().all(is_visible)
    }
}
