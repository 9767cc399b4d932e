//! SHOW. Most forms are rewritten to a SELECT over a system table.

use std::fmt::Write as _;

use model::{Code, Error, Result};
use query::ast::{ObjectName, Show, ShowTableKind};
use query::parser;
use query::plan::{Relations, relations_named};

use super::describe::{backticked, quoted};
use crate::engine::Engine;
use crate::execution::outcome::Outcome;
use crate::resolve::Found;
use crate::session::{Session, StatementContext};

/// The database that SHOW names, or else the current one.
fn listed_database(cx: &StatementContext, named: Option<String>, what: &str) -> Result<String> {
    named.or_else(|| cx.database.clone()).ok_or_else(|| {
        Error::of(Code::DatabaseNotSpecified).hint(format!("USE a database or write SHOW db.{what}"))
    })
}

impl Engine {
    pub(super) async fn show(&self, session: &Session, cx: &StatementContext, show: Show) -> Result<Outcome> {
        let sql = match show {
            Show::Databases { user, system } => {
                let filter = match (user, system) {
                    (true, false) => " where name not in ('information_schema','performance_schema')",
                    (false, true) => " where name in ('information_schema','performance_schema')",
                    _ => "",
                };
                format!("select name from information_schema.ins_databases{filter}")
            }
            Show::Stables { database, like } => {
                let filter = self.listing(session, cx, database, like, "stable_name")?;
                format!(
                    "select stable_name from information_schema.ins_stables where {filter} order by stable_name"
                )
            }
            Show::Tables { kind, database, like } => {
                let mut filter = self.listing(session, cx, database, like, "table_name")?;
                match kind {
                    Some(ShowTableKind::Normal) => filter += " and type = 'NORMAL_TABLE'",
                    Some(ShowTableKind::Child) => filter += " and type = 'CHILD_TABLE'",
                    None => {}
                }
                format!(
                    "select table_name from information_schema.ins_tables where {filter} order by table_name"
                )
            }
            Show::Tags(name) => return self.show_tags(session, cx, &name).await,
            Show::TableTags { tags, stable } => self.table_tags(session, cx, tags, &stable).await?,
            Show::Vgroups { database } => {
                let name = listed_database(cx, database, "VGROUPS")?;
                self.require_visible(session, &name)?;
                let db = quoted(&name);
                format!(
                    "select * from information_schema.ins_vgroups where db_name = {db} order by vgroup_id"
                )
            }
            Show::Topics => {
                "select topic_name from information_schema.ins_topics order by topic_name".to_owned()
            }
            Show::Consumers => "select * from performance_schema.perf_consumers".to_owned(),
            Show::Subscriptions => "select * from information_schema.ins_subscriptions \
                 order by topic_name, consumer_group, vgroup_id"
                .to_owned(),
            Show::Users => "select * from information_schema.ins_users order by name".to_owned(),
            Show::UserPrivileges => "select * from information_schema.ins_user_privileges \
                 order by user_name, db_name, privilege"
                .to_owned(),
            Show::Variables { like } => {
                let filter =
                    like.map_or_else(String::new, |like| format!(" where name like {}", quoted(&like)));
                format!("select * from information_schema.ins_variables{filter} order by name")
            }
            Show::Compacts => "select * from information_schema.ins_compacts order by compact_id".to_owned(),
            Show::Compact(id) => {
                format!(
                    "select * from information_schema.ins_compact_details where compact_id = {id} order by vgroup_id"
                )
            }
            Show::CreateDatabase(name) => return self.show_create_database(session, &name),
            Show::CreateTable(name) | Show::CreateStable(name) => {
                return self.show_create_table(session, cx, &name).await;
            }
            Show::CreateTopic(name) => {
                let topic = self.visible_topic(session, &name)?;
                return Outcome::text([
                    ("topic_name", vec![topic.name.clone()]),
                    ("create_sql", vec![topic.sql.clone()]),
                ]);
            }
        };
        self.select(session, cx, parser::parse_query(&sql)?).await
    }

    /// Reads `ins_tags` built for one table, since the database may have millions.
    async fn show_tags(
        &self,
        session: &Session,
        cx: &StatementContext,
        name: &ObjectName,
    ) -> Result<Outcome> {
        let database = cx.database_of(name)?;
        self.require_read(session, database)?;
        let Some(Found::Table(found)) = self.find(database, &name.name).await? else {
            return Err(self.no_such_table(database, name).await);
        };
        let tags = self.tags_relation(database, &found.table)?;
        let query = parser::parse_query("select * from information_schema.ins_tags")?;
        let mut relations = Relations::new();
        relations_named(&query).into_iter().for_each(|name| relations.insert(name, tags.clone()));
        self.select_from(session, cx, query, relations).await.map(Outcome::Rows)
    }

    /// Rewrites SHOW TABLE TAGS as a query.
    async fn table_tags(
        &self,
        session: &Session,
        cx: &StatementContext,
        tags: Vec<(String, Option<String>)>,
        name: &ObjectName,
    ) -> Result<String> {
        let database = cx.database_of(name)?;
        self.require_read(session, database)?;
        let Some(Found::Stable { stable, .. }) = self.find(database, &name.name).await? else {
            return Err(self.no_such_table(database, name).await);
        };
        let all = std::iter::once("tbname").chain(stable.schema.tags.iter().map(|tag| tag.name.as_str()));
        let tags = if tags.is_empty() { all.map(|tag| (tag.to_owned(), None)).collect() } else { tags };
        let items = tags.into_iter().map(|(tag, alias)| {
            let value = if tag == "tbname" { tag.clone() } else { backticked(&tag) };
            format!("{value} as {}", backticked(&alias.unwrap_or(tag)))
        });
        let items = items.collect::<Vec<_>>().join(", ");
        Ok(format!("select tags {items} from {}.{}", backticked(database), backticked(&stable.name)))
    }

    /// The condition of SHOW TABLES and SHOW STABLES.
    fn listing(
        &self,
        session: &Session,
        cx: &StatementContext,
        database: Option<String>,
        like: Option<String>,
        column: &str,
    ) -> Result<String> {
        let what = if column == "table_name" { "TABLES" } else { "STABLES" };
        let database = listed_database(cx, database, what)?;
        self.require_visible(session, &database)?;
        let mut filter = format!("db_name = {}", quoted(&database));
        if let Some(like) = like {
            let _ = write!(filter, " and {column} like {}", quoted(&like));
        }
        Ok(filter)
    }
}
