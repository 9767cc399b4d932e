//! Creates and extends the super table that a message needs.

use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use mnode::MqttDevice;
use model::{Clock as _, Code, ColumnDef, DataType, Error, Result, StableInfo, TableSchema, Zone};
use query::ast::{AlterTable, ColumnSpec, ObjectName, Statement, TableOptions};

use super::RowWriter;
use crate::bind::{Binder, Bound, normal_owner};
use crate::datum::Series;

/// A super table needs a second column and a tag. These stand in if its first message has none.
const NO_COLUMN: &str = "_column_null";
const NO_TAG: &str = "_tag_null";
const ATTEMPTS_MAX: u32 = 20;
/// Each attempt after a conflict waits this much longer, for another node's change to reach this node's catalog.
const RETRY_STEP: Duration = Duration::from_millis(20);

/// The super table that a device or mapping writes to.
pub struct Destination<'a> {
    /// Its database.
    pub database: &'a str,
    /// Its name.
    pub stable: &'a str,
    /// Set if `stable` names a normal table, to that table as it was last looked up.
    pub normal: Option<&'a Arc<StableInfo>>,
    /// Whether an unknown key adds a column.
    pub adds_columns: bool,
}

impl<'a> Destination<'a> {
    /// The super table of a device.
    pub fn of_device(device: &'a MqttDevice, adds_columns: bool) -> Self {
        Self { database: &device.database, stable: &device.stable, normal: None, adds_columns }
    }
}

enum Plan {
    Ready(Vec<Bound>),
    Define(Vec<Statement>),
}

impl RowWriter {
    /// Checks all series, extends the super table for them, and returns those that have rows.
    pub async fn bind(&self, to: &Destination<'_>, series: &[Series<'_>]) -> Result<Vec<Bound>> {
        if series.iter().flat_map(|series| &series.points).all(|point| point.fields.is_empty()) {
            return Ok(Vec::new());
        }
        let mut bound = self.bind_all(to, series).await?;
        bound.retain(|bound| !bound.child.rows.is_empty());
        Ok(bound)
    }

    /// Like [`Self::bind`], with one result for each series.
    pub(super) async fn bind_all(&self, to: &Destination<'_>, series: &[Series<'_>]) -> Result<Vec<Bound>> {
        match self.plan(to, series)? {
            Plan::Ready(bound) => Ok(bound),
            Plan::Define(_) => self.evolve(to, series).await,
        }
    }

    /// Like [`Self::bind_all`] for one series, but `None` if the super table would have to change.
    pub(crate) fn bind_unchanged(&self, to: &Destination<'_>, series: Series<'_>) -> Result<Option<Bound>> {
        Ok(match self.plan(to, &[series])? {
            Plan::Ready(mut bound) => bound.pop(),
            Plan::Define(_) => None,
        })
    }

    #[inline(never)]
    fn evolve<'a>(
        &'a self,
        to: &'a Destination<'_>,
        series: &'a [Series<'_>],
    ) -> BoxFuture<'a, Result<Vec<Bound>>> {
        Box::pin(async move {
            let engine = &self.engine;
            let (session, cx) = (engine.executor_session(), engine.context(None, Zone::UTC));
            let _turn = engine.ddl_turn(to.database).await;
            for attempt in 0..ATTEMPTS_MAX {
                let normal = if to.normal.is_some() { Some(self.normal_table(to).await?) } else { None };
                let statements = match self.plan(&Destination { normal: normal.as_ref(), ..*to }, series)? {
                    Plan::Ready(bound) => return Ok(bound),
                    Plan::Define(statements) => statements,
                };
                for statement in statements {
                    match engine.define(&session, &cx, statement).await {
                        Ok(()) => {}
                        Err(error) if is_race(&error) && attempt + 1 < ATTEMPTS_MAX => {
                            tokio::time::sleep(RETRY_STEP * attempt).await;
                            break;
                        }
                        Err(error) => return Err(error),
                    }
                }
            }
            Err(Error::with(Code::Conflict, format_args!("the schema keeps changing: stable={}", to.stable)))
        })
    }

    async fn normal_table(&self, to: &Destination<'_>) -> Result<Arc<StableInfo>> {
        let database = self.engine.cache().catalog().database(to.database)?.info.id;
        let found = self.engine.lookup_tables(&[(database, to.stable)]).await?.pop().flatten();
        found.as_deref().and_then(normal_owner).ok_or_else(|| Error::with(Code::TableNotExist, to.stable))
    }

    fn plan(&self, to: &Destination<'_>, series: &[Series<'_>]) -> Result<Plan> {
        let (catalog, checked_ns) = (self.engine.cache().catalog(), self.engine.clock().now_ns());
        let database = catalog.database(to.database)?;
        let stable = to.normal.or_else(|| database.stables.get(to.stable));
        let schema = stable.map(|stable| &*stable.schema);
        let mut binder = Binder::new(&database.info, schema, &self.settings, to.adds_columns, checked_ns);
        let children = series.iter().map(|series| binder.bind(series)).collect::<Result<Vec<_>>>()?;
        let name = || ObjectName::new(Some(to.database), to.stable);
        let stable = match (stable, &binder.schema) {
            (None, needed) => return Ok(Plan::Define(vec![create(name(), needed)])),
            (Some(stable), Cow::Owned(needed)) => {
                let alter =
                    |change| Statement::AlterTable { stable: to.normal.is_none(), name: name(), change };
                return Ok(Plan::Define(changes(&stable.schema, needed).into_iter().map(alter).collect()));
            }
            (Some(stable), Cow::Borrowed(_)) => stable,
        };
        if binder.dropped_keys > 0 {
            metrics::counter!("tidemark_mqtt_dropped_keys_total").increment(binder.dropped_keys);
        }
        let bound = |child| Bound {
            database: Arc::clone(&database.info),
            stable: Arc::clone(stable),
            checked_ns,
            mark: 0,
            child,
        };
        Ok(Plan::Ready(children.into_iter().map(bound).collect()))
    }
}

/// Whether a statement may have failed because of another client's DDL or a failover.
fn is_race(error: &Error) -> bool {
    use Code::{AlterLength, ColumnExists, Conflict, OutcomeUnknown, StableNotExist, TagExists};
    matches!(
        error.code(),
        ColumnExists | TagExists | AlterLength | StableNotExist | Conflict | OutcomeUnknown
    )
}

fn create(name: ObjectName, schema: &TableSchema) -> Statement {
    let specs =
        |all: &[ColumnDef]| Vec::from_iter(all.iter().map(|column| spec(&column.name, column.data_type)));
    let (mut columns, mut tags) = (specs(&schema.columns), specs(&schema.tags));
    if columns.len() == 1 {
        columns.push(spec(NO_COLUMN, DataType::Bool));
    }
    if tags.is_empty() {
        tags.push(spec(NO_TAG, DataType::NChar(1)));
    }
    Statement::CreateStable { if_not_exists: true, name, columns, tags, options: TableOptions::default() }
}

/// `needed` is `stored` with columns and tags widened or appended.
fn changes(stored: &TableSchema, needed: &TableSchema) -> Vec<AlterTable> {
    let mut changes = Vec::new();
    for (is_tag, stored, needed) in
        [(false, &stored.columns, &needed.columns), (true, &stored.tags, &needed.tags)]
    {
        for (position, &ColumnDef { ref name, data_type, .. }) in needed.iter().enumerate() {
            changes.push(match (stored.get(position), is_tag) {
                (Some(stored), _) if stored.data_type == data_type => continue,
                (Some(_), false) => AlterTable::ModifyColumn { name: name.clone(), data_type },
                (Some(_), true) => AlterTable::ModifyTag { name: name.clone(), data_type },
                (None, false) => AlterTable::AddColumn(spec(name, data_type)),
                (None, true) => AlterTable::AddTag(spec(name, data_type)),
            });
        }
    }
    changes
}

fn spec(name: &str, data_type: DataType) -> ColumnSpec {
    ColumnSpec {
        name: name.to_owned(),
        data_type,
        encoding: None,
        compression: None,
        level: None,
        is_key: false,
    }
}
