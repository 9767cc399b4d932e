//! The tables of `information_schema` and `performance_schema`, built when a query names them. They hold only what the
//! user may see.

mod clocks;
mod cluster_statistics;
mod columns;
mod compactions;
mod completions;
mod connections;
mod databases;
mod descriptions;
mod empty;
mod group_backlogs;
mod health;
mod names;
mod nodes;
mod obstacles;
mod overview;
mod queries;
mod scope;
mod scrubs;
mod storage;
mod subscriptions;
mod table;
mod table_search;
mod tables;
mod tiering;
mod tokens;
mod topology;
mod transactions;
mod unread;
mod users;
mod variables;
mod vgroups;
mod views;

use futures::future::BoxFuture;
use model::{Code, Result};
use query::ast::ObjectName;
use query::plan::no_table;
use query::source::Relation;

use crate::engine::Engine;
use crate::session::Session;
pub use cluster_statistics::ClusterStatistics;
pub(crate) use databases::keep_text;
pub use descriptions::{TableDescription, TableType};
pub use group_backlogs::GroupBacklog;
pub use health::STATUS_TIMEOUT;
pub(crate) use names::{database_of, is_system};
pub use overview::{ClusterOverview, NodeOverview, ReplicaOverview, VgroupOverview};
pub(crate) use scope::Scope;
pub use table::{Cell, Kind, SystemTable};
pub use table_search::{TablePage, TableSearch, TableSet};
pub(crate) use tables::{lists_tables, system_table_names};
pub use unread::{HolderKind, HolderStatus, Unread, UnreadHolds};

impl Engine {
    /// A system table as a relation.
    pub(crate) fn system_relation<'a>(
        &'a self,
        session: &'a Session,
        database: &'a str,
        table: &'a str,
        scope: Scope<'a>,
    ) -> BoxFuture<'a, Result<Relation>> {
        Box::pin(async move {
            let name = table.to_ascii_lowercase();
            let missing = || no_table(Code::TableNotExist, &ObjectName::new(Some(database), table));
            if !database_of(&name).eq_ignore_ascii_case(database) {
                return Err(missing());
            }
            if names::needs_sysinfo(&name) {
                self.require_sysinfo(session)?;
            }
            let rows = match name.as_str() {
                "ins_databases" => self.ins_databases(session).await,
                "ins_stables" => self.ins_stables(session),
                "ins_views" => self.ins_views(session),
                "ins_streams" => return self.hooks.get()?.streams_table(session).await,
                "ins_tables" => self.ins_tables(session, scope).await?,
                "ins_tags" => self.ins_tags(session, scope).await?,
                "ins_columns" => self.ins_columns(session, scope).await?,
                "ins_filesets" => self.ins_filesets(session, scope).await?,
                "ins_vgroups" => self.ins_vgroups(session).await,
                "ins_vnodes" => self.ins_vnodes(session).await,
                "ins_disk_usage" => self.ins_disk_usage(session).await,
                "ins_topics" => self.ins_topics(session).await,
                "ins_users" => self.ins_users(session),
                "ins_tokens" => self.ins_tokens(session),
                "ins_users_full" => self.ins_users_full(session),
                "ins_user_privileges" => self.ins_user_privileges(session),
                "ins_compacts" => self.ins_compacts(session),
                "ins_compact_details" => self.ins_compact_details(session),
                "ins_dnodes" => self.ins_dnodes(session).await,
                "ins_clocks" => self.ins_clocks().await,
                "ins_scrubs" => self.ins_scrubs().await,
                "ins_tiering" => self.ins_tiering().await,
                "ins_mnodes" => self.ins_mnodes().await,
                "ins_cluster" => self.ins_cluster(),
                "ins_variables" => self.ins_variables(),
                "ins_configs" => self.ins_configs(),
                "ins_dnode_variables" => self.ins_dnode_variables(),
                "ins_grants" => nodes::ins_grants(),
                "ins_subscriptions" => self.ins_subscriptions(session).await?,
                "ins_transaction_details" => self.ins_transaction_details(session).await?,
                "perf_consumers" => self.perf_consumers(session).await?,
                "perf_connections" => self.perf_connections(session),
                "perf_apps" => self.perf_apps(session),
                "perf_queries" => self.perf_queries(session),
                "perf_trans" => self.perf_trans(session).await?,
                _ => SystemTable::new(
                    empty::TABLES.iter().find(|(empty, _)| *empty == name).ok_or_else(missing)?.1,
                ),
            };
            rows.relation(&name)
        })
    }
}
