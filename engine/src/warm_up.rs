//! Queries the newest stored rows after a start, so that the first dashboard does not pay for a cold process.
//!
//! A first query spends most of its time on page faults for code and memory, on opening files, and on decoding a page of
//! each table for a few rows. Ordinary queries leave all of that done, and are cancelled and limited like any other.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use model::cold::ColdSort as _;
use model::{Clock as _, Result, SqlDialect, StableInfo, TableUid, Zone, format_timestamp};
use query::engine::QueryRequest;
use query::parser::parse_query_in;
use query::plan::{Relations, Session, relations_named};
use query::source::{NewestRows, Relation, RelationKind, TimeRange, VnodeSource};
use routing::Location;

use crate::engine::Engine;

const TIME_MAX: Duration = Duration::from_secs(2);
/// No further query starts once the page cache has this size, or 1/n of the storage memory.
const CACHE_BYTES_MAX: usize = 32 << 20;
const CACHE_DIVISOR: usize = 64;
const STABLES_MAX: usize = 4;
/// The most vnodes that are read for each super table.
const VNODES_MAX: usize = 16;
const COLUMNS_MAX: usize = 32;
/// One query reads columns with about this many values in a file. A scan cannot be cancelled between its columns.
const QUERY_VALUES: u64 = 1 << 22;

/// The newest rows of a super table, in the vgroups that this node leads.
struct Target {
    stable: Arc<StableInfo>,
    relation: Relation,
    time: TimeRange,
    /// The rows of the largest file that is read.
    file_rows: u64,
}

impl Engine {
    /// Reads the newest rows of the largest super tables. It ends early when another query starts. Its queries are not
    /// listed or counted, and their failures are ignored.
    #[inline(never)]
    pub fn warm_up(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            tokio::select! {
                biased;
                () = self.queries.query_started() => {}
                () = tokio::time::sleep(TIME_MAX) => {}
                failures = self.query_newest_rows() => tracing::debug!(failures, "warmed up"),
            }
        })
    }

    /// Returns the number of queries that failed.
    pub(crate) async fn query_newest_rows(&self) -> usize {
        let cache_bytes_max = CACHE_BYTES_MAX.min(self.limits.storage_bytes() / CACHE_DIVISOR);
        let mut failures = 0;
        for target in self.warm_up_targets().await {
            for (dialect, sql) in target.queries() {
                if self.storage_memory.page_cache_bytes() >= cache_bytes_max {
                    return failures;
                }
                if let Err(error) = self.query_target(&target.relation, dialect, &sql).await {
                    tracing::debug!(%error, "a warm-up query failed");
                    failures += 1;
                }
            }
        }
        failures
    }

    /// Largest first.
    async fn warm_up_targets(&self) -> Vec<Target> {
        let databases: Vec<_> = self.cache.catalog().databases().cloned().collect();
        let mut targets = Vec::new();
        for database in databases {
            let mut found: BTreeMap<TableUid, Target> = BTreeMap::new();
            for &vgroup in &database.info.vgroups {
                if self.cluster.leader(vgroup.0) != Some(self.cluster.id()) {
                    continue;
                }
                let Ok(client) = self.vnode(vgroup) else { continue };
                let Ok(Location::Local(vnode)) = client.locate().await else { continue };
                for rows in vnode.newest_rows() {
                    let Some(stable) = database.stable_by_uid(rows.relation) else { continue };
                    let target = found.entry(rows.relation).or_insert_with(|| Target {
                        stable: Arc::clone(stable),
                        relation: Relation {
                            database: Arc::clone(&database.info),
                            kind: RelationKind::Stable(Arc::clone(stable)),
                            vnodes: Vec::new(),
                        },
                        time: rows.time,
                        file_rows: 0,
                    });
                    target.add(&vnode, rows);
                }
            }
            targets.extend(found.into_values());
        }
        targets.cold_sort_by_key(|target| Reverse(target.file_rows));
        targets.truncate(STABLES_MAX);
        targets
    }

    /// Runs a query that names only `relation`.
    async fn query_target(&self, relation: &Relation, dialect: SqlDialect, sql: &str) -> Result<()> {
        let query = parse_query_in(sql, dialect)?;
        let known = relations_named(&query).into_iter().map(|name| (name, relation.clone())).collect();
        let session = Session {
            now_ns: self.clock.now_ns(),
            database: Some(relation.database.name.clone()),
            precision: relation.database.options.precision,
            ..Session::default()
        };
        self.queries
            .discard(QueryRequest {
                query,
                relations: Relations { known, ..Relations::new() },
                session,
                bounds: None,
            })
            .await
    }
}

impl Target {
    fn add(&mut self, vnode: &Arc<dyn VnodeSource>, rows: NewestRows) {
        if self.relation.vnodes.len() < VNODES_MAX {
            self.relation.vnodes.push(Arc::clone(vnode));
            // With the latest start, no vnode reads more rows than it has reported as its newest.
            self.time.first = self.time.first.max(rows.time.first);
            self.time.last_inclusive = self.time.last_inclusive.max(rows.time.last_inclusive);
            self.file_rows = self.file_rows.max(rows.file_rows);
        }
    }

    /// The most useful queries first: an aggregation, the other numeric columns, and then queries that load code which
    /// those have not run.
    fn queries(&self) -> Vec<(SqlDialect, String)> {
        let (standard, dialect, schema) = (SqlDialect::Standard, SqlDialect::Tdengine, &self.stable.schema);
        let numbers = schema.columns.iter().filter(|column| column.data_type.is_numeric());
        let numbers: Vec<&str> = numbers.take(COLUMNS_MAX).map(|column| column.name.as_str()).collect();
        let value =
            |mode: SqlDialect| numbers.first().map_or_else(|| "1".to_owned(), |name| mode.quote_name(name));
        let tag = standard.quote_name(schema.tags.first().map_or("tbname", |tag| tag.name.as_str()));
        let (v, rows, dialect_rows) = (value(standard), self.rows(standard), self.rows(dialect));

        let mut queries = vec![(
            standard,
            format!("SELECT {tag}, count(*), avg({v}), min({v}), max({v}) {rows} GROUP BY 1"),
        )];
        let at_once = usize::try_from(QUERY_VALUES / self.file_rows.max(1)).unwrap_or(usize::MAX).max(1);
        for names in numbers.get(1..).unwrap_or_default().chunks(at_once) {
            let names: Vec<String> = names.iter().map(|name| dialect.quote_name(name)).collect();
            queries.push((dialect, format!("SELECT {} {dialect_rows}", names.join(", "))));
        }
        queries.push((
            dialect,
            format!("SELECT tbname, AVG({}) {dialect_rows} GROUP BY tbname", value(dialect)),
        ));
        queries
            .push((standard, format!("SELECT * FROM (SELECT {tag}, {v} {rows} LIMIT 16) AS few ORDER BY 2")));
        queries
    }

    /// The FROM and WHERE clauses.
    fn rows(&self, mode: SqlDialect) -> String {
        let precision = self.relation.database.options.precision;
        let [first, last] = [self.time.first, self.time.last_inclusive]
            .map(|tick| format_timestamp(tick, precision, Zone::UTC));
        let ts = mode.quote_name(self.stable.schema.columns.first().map_or("ts", |ts| ts.name.as_str()));
        format!("FROM {} WHERE {ts} >= '{first}' AND {ts} <= '{last}'", mode.quote_name(&self.stable.name))
    }
}
