//! SHOW. Most forms are a query on a system table.

use futures::future::BoxFuture;
use model::document::DocumentKind;
use model::{Code, Error, Result};
use query::ast::{ObjectName, Show, ShowTableKind, ShownTag};

use crate::engine::Engine;
use crate::execution::outcome::Outcome;
use crate::hooks::ServiceStatement;
use crate::resolve::Found;
use crate::select::Listing;
use crate::session::{Session, StatementContext};
use crate::system;

impl Engine {
    pub(super) fn show<'a>(
        &'a self,
        session: &'a Session,
        cx: &'a StatementContext,
        show: Show,
    ) -> BoxFuture<'a, Result<Outcome>> {
        Box::pin(async move {
            let listed = |named, what| self.listed_database(session, cx, named, what);
            let in_database = |table, named, what| {
                listed(named, what).map(|name| Listing::of(table).where_text("db_name", &name))
            };
            // Grants on tables do not show how the database is stored.
            let stored = |named, what| {
                let name = listed(named, what)?;
                if !system::is_system(&name) {
                    self.require_visible(session, &name)?;
                }
                Ok::<_, Error>(name)
            };
            let service = |statement| self.hooks.execute(session, cx, statement);
            let listing = match show {
                Show::SystemTable(table) => Listing::of(table),
                Show::Databases { user, system } => {
                    let all = Listing::of("ins_databases").columns(&["name"]);
                    // Only system databases have no vgroups.
                    if user == system { all } else { all.where_null("vgroups", system) }
                }
                Show::Stables { database, like } => in_database("ins_stables", database, "STABLES")?
                    .names("stable_name")
                    .like("stable_name", like),
                Show::Tables { kind, database, like } => {
                    let database = listed(database, "TABLES")?;
                    let listing = tables(&database, kind).like("table_name", like);
                    if system::is_system(&database) {
                        let names = system::system_table_names(&database)?;
                        return self.list_from(session, cx, listing, names).await.map(Outcome::Rows);
                    }
                    listing
                }
                Show::Tags(name) => self.tags(session, cx, &name).await?,
                Show::TableTags { tags, stable } => self.table_tags(session, cx, tags, stable).await?,
                Show::Indexes(table) => {
                    let database = Some(cx.database_of(&table)?.to_owned());
                    let listing = in_database("ins_indexes", database, "INDEXES")?
                        .where_text("table_name", &table.name);
                    return Ok(self.select(session, cx, listing.into_query()).await?.with_rows_note(
                        "every tag is indexed at its first use, so named indexes are not stored",
                    ));
                }
                Show::Views { database, like } => in_database("ins_views", database, "VIEWS")?
                    .like("view_name", like)
                    .order_by(&["view_name"]),
                Show::Tsmas { database } => in_database("ins_tsmas", database, "TSMAS")?,
                Show::Vgroups { database } => Listing::of("ins_vgroups")
                    .where_text("db_name", &stored(database, "VGROUPS")?)
                    .order_by(&["vgroup_id"]),
                Show::Vnodes { dnode } => {
                    self.require_sysinfo(session)?;
                    if !self.dnodes().iter().any(|known| u64::from(known.id.0) == dnode) {
                        return Err(Error::with(Code::DnodeNotExist, format_args!("dnode={dnode}")));
                    }
                    Listing::of("ins_vnodes").where_id("dnode_id", dnode)
                }
                Show::Functions => Listing::of("ins_functions").names("name"),
                Show::Streams { database } => {
                    let columns = &[
                        "stream_name",
                        "status",
                        "message",
                        "lag",
                        "last_error",
                        "ignored_rows",
                        "skipped_results",
                        "held_bytes",
                        "unread_expires",
                        "future_rows",
                        "future_table",
                        "future_time",
                        "final_changes",
                        "final_until",
                        "time_zone",
                    ];
                    let all = Listing::of("ins_streams").columns(columns).order_by(&["stream_name"]);
                    match database {
                        Some(name) => all.where_text("db_name", &name),
                        None => all,
                    }
                }
                Show::Topics => Listing::of("ins_topics").names("topic_name"),
                Show::Consumers => Listing::of("perf_consumers"),
                Show::Subscriptions { like } => Listing::of("ins_subscriptions")
                    .like("topic_name", like)
                    .order_by(&["topic_name", "consumer_group", "vgroup_id"]),
                Show::Users => Listing::of("ins_users").order_by(&["name"]),
                Show::Tokens => Listing::of("ins_tokens").order_by(&["name"]),
                Show::UserPrivileges => Listing::of("ins_user_privileges").order_by(&[
                    "user_name",
                    "db_name",
                    "privilege",
                    "table_name",
                ]),
                Show::Variables { like } => {
                    Listing::of("ins_variables").like("name", like).order_by(&["name"])
                }
                Show::DnodeVariables { dnode, like } => Listing::of("ins_dnode_variables")
                    .where_id("dnode_id", dnode)
                    .like("name", like)
                    .order_by(&["name"]),
                Show::Compacts => Listing::of("ins_compacts").order_by(&["compact_id"]),
                Show::Compact(id) => {
                    Listing::of("ins_compact_details").where_id("compact_id", id).order_by(&["vgroup_id"])
                }
                Show::Transaction(id) => {
                    Listing::of("ins_transaction_details").where_id("transaction_id", id)
                }
                Show::Mqtt(show) => return service(ServiceStatement::ShowMqtt(show)).await,
                Show::KafkaMappings => return service(ServiceStatement::ShowKafkaMappings).await,
                Show::Integration(show) => return service(ServiceStatement::ShowIntegration(show)).await,
                Show::Rules(show) => return service(ServiceStatement::ShowRules(show)).await,
                Show::Rejected(show) => return service(ServiceStatement::ShowRejected(*show)).await,
                Show::Dashboards => return self.show_dashboards(session, cx).await,
                Show::CreateDashboard(name) => {
                    let dashboard = self.document(session, DocumentKind::Dashboard, &name).await?;
                    return Outcome::text([
                        ("name", vec![name]),
                        ("definition", vec![dashboard.body.clone()]),
                    ]);
                }
                Show::ClusterAlive => return self.show_cluster_alive(),
                Show::Alive { database } => return self.show_alive(&stored(database, "ALIVE")?),
                Show::DiskInfo { database } => {
                    return self.show_disk_info(session, &stored(database, "DISK_INFO")?).await;
                }
                Show::TableDistributed(name) => return self.show_distribution(session, cx, &name).await,
                Show::CreateDatabase(name) => return self.show_create_database(session, &name),
                Show::CreateTable(name) | Show::CreateStable(name) => {
                    return self.show_create_table(session, cx, &name).await;
                }
                Show::CreateView(name) => return self.show_create_view(session, cx, &name),
                Show::CreateStream(name) => return service(ServiceStatement::ShowCreateStream(name)).await,
                Show::CreateMaterializedView(name) => {
                    return service(ServiceStatement::ShowCreateMaterializedView(name)).await;
                }
                Show::CreateTopic(name) => {
                    let topic = self.visible_topic(session, &name)?;
                    return Outcome::text([
                        ("topic_name", vec![topic.name.clone()]),
                        ("create_sql", vec![topic.sql.clone()]),
                    ]);
                }
            };
            self.select(session, &cx.clone().with_all_policies(), listing.into_query()).await
        })
    }

    /// The database that SHOW names, or else the current one, if the user may see it.
    fn listed_database(
        &self,
        session: &Session,
        cx: &StatementContext,
        named: Option<String>,
        what: &str,
    ) -> Result<String> {
        let name = named.or_else(|| cx.database.clone()).ok_or_else(|| {
            Error::of(Code::DatabaseNotSpecified).hint(format!("USE a database or write SHOW db.{what}"))
        })?;
        self.check_use(session, &name)?;
        Ok(name)
    }

    async fn tags(&self, session: &Session, cx: &StatementContext, name: &ObjectName) -> Result<Listing> {
        let database = cx.database_of(name)?;
        self.require_in(&self.read_scope(session, database)?, name).await?;
        Ok(Listing::of("ins_tags").where_text("db_name", database).where_text("table_name", &name.name))
    }

    async fn table_tags(
        &self,
        session: &Session,
        cx: &StatementContext,
        tags: Vec<ShownTag>,
        name: ObjectName,
    ) -> Result<Listing> {
        let scope = self.read_scope(session, cx.database_of(&name)?)?;
        let Some(Found::Stable { .. }) = self.find_to_read_in(&scope, &name.name).await? else {
            let missing = Error::with(Code::TableNotExist, &name.name);
            return Err(self.explain_missing(&scope, &name, missing).await);
        };
        Ok(Listing::tags(name, tags))
    }
}

fn tables(database: &str, kind: Option<ShowTableKind>) -> Listing {
    let all = Listing::of("ins_tables").where_text("db_name", database).names("table_name");
    match kind {
        Some(ShowTableKind::Normal) => all.where_text("type", "NORMAL_TABLE"),
        Some(ShowTableKind::Child) => all.where_text("type", "CHILD_TABLE"),
        Some(ShowTableKind::Virtual) => all.like("type", Some("VIRTUAL%".to_owned())),
        None => all,
    }
}
