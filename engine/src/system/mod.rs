//! The tables of `information_schema` and `performance_schema`, built when a query names them. They hold only what the
//! user may see.

mod compactions;
mod databases;
mod subscriptions;
mod table;
mod tables;
mod users;
mod variables;

use model::{Code, Result};
use query::ast::ObjectName;
use query::plan::no_table;
use query::source::Relation;

pub(crate) use databases::keep_text;
pub(crate) use tables::lists_tables;

use crate::engine::Engine;
use crate::session::Session;

/// Whether `database` is one of the two that hold system tables.
pub(crate) fn is_system(database: &str) -> bool {
    database.eq_ignore_ascii_case("information_schema") || database.eq_ignore_ascii_case("performance_schema")
}

impl Engine {
    /// A system table as a relation.
    pub(crate) async fn system_relation(
        &self,
        session: &Session,
        database: &str,
        table: &str,
    ) -> Result<Relation> {
        let name = format!("{}.{}", database.to_ascii_lowercase(), table.to_ascii_lowercase());
        let rows = match name.as_str() {
            "information_schema.ins_databases" => self.ins_databases(session).await,
            "information_schema.ins_stables" => self.ins_stables(session),
            "information_schema.ins_tables" => self.ins_tables(session).await?,
            "information_schema.ins_tags" => self.ins_tags(session).await?,
            "information_schema.ins_vgroups" => self.ins_vgroups(session).await,
            "information_schema.ins_topics" => self.ins_topics(session).await,
            "information_schema.ins_subscriptions" => self.ins_subscriptions(session).await?,
            "information_schema.ins_users" => self.ins_users(session),
            "information_schema.ins_user_privileges" => self.ins_user_privileges(session),
            "information_schema.ins_variables" => self.ins_variables(),
            "information_schema.ins_compacts" => self.ins_compacts(session),
            "information_schema.ins_compact_details" => self.ins_compact_details(session),
            "performance_schema.perf_consumers" => self.perf_consumers(session).await?,
            _ => {
                let named = ObjectName::new(Some(database), table);
                return Err(no_table(Code::TableNotExist, &named));
            }
        };
        rows.relation(database, name)
    }
}
