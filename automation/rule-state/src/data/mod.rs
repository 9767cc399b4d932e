//! Reads and writes the table of an originator for rule nodes.

mod attributes;
mod telemetry;

use std::collections::BTreeMap;
use std::sync::Arc;

use engine::service::writable;
use ingest::RejectedValue;
use ingest::messages::Rejections;
use mnode::{Metadata, MqttDevice};
use model::rules::{EntityType, Originator, Point};
use model::{Code, DatabaseInfo, Error, Result, StableInfo, TableInfo, TableKind};
use row_writer::{ChainTable, SchemaOwner, normal_owner};

use crate::service::RuleState;

/// Access to one table. It remembers what it has read, and lives for one batch of calls.
pub(crate) struct TableAccess<'a> {
    rules: &'a RuleState,

    lookup: Lookup,
    /// The latest value of each column that has been read.
    latest: BTreeMap<String, Option<Point>>,
}

enum Lookup {
    Unknown,
    Missing,
    Found(Arc<TableInfo>),
}

/// A table that exists.
struct Table {
    database: Arc<DatabaseInfo>,
    info: Arc<TableInfo>,
    /// Its super table, or the table itself if it is a normal one.
    owner: Arc<StableInfo>,
}

impl<'a> TableAccess<'a> {
    pub const fn new(rules: &'a RuleState) -> Self {
        Self { rules, lookup: Lookup::Unknown, latest: BTreeMap::new() }
    }

    /// Takes the result of a lookup.
    pub fn set_found(&mut self, table: Option<Arc<TableInfo>>) {
        self.lookup = table.map_or(Lookup::Missing, Lookup::Found);
    }

    async fn find(&mut self, database: &str, name: &str) -> Result<Option<Table>> {
        let database = Arc::clone(self.rules.engine.cache().catalog().database(database)?);
        if matches!(self.lookup, Lookup::Unknown) {
            let found = self.rules.engine.lookup_tables(&[(database.info.id, name)]).await?.pop().flatten();
            self.set_found(found);
        }
        if matches!(self.lookup, Lookup::Missing)
            && let Some(device) =
                mqtt_device(&self.rules.engine.metadata(), &database.info.name, name).cloned()
        {
            let adopted = self.rules.writer.adopted_table(&device).await?;
            self.set_found(adopted);
        }
        let Lookup::Found(info) = &self.lookup else { return Ok(None) };
        let owner = match info.kind {
            TableKind::Child { stable, .. } => database.stable_by_uid(stable).cloned(),
            TableKind::Normal { .. } => normal_owner(info),
        };
        Ok(owner.map(|owner| Table { database: Arc::clone(&database.info), info: Arc::clone(info), owner }))
    }

    /// Where the originator's data is saved. A missing child table is created by the write.
    async fn destination(&mut self, originator: &Originator) -> Result<ChainTable> {
        let Originator { database, name, stable, .. } = originator;
        let metadata = self.rules.engine.metadata();
        let device = mqtt_device(&metadata, database, name);
        let owner = match device {
            Some(device) if device.stable == *stable => SchemaOwner::Device(Arc::clone(device)),
            _ if metadata.catalog().database(database)?.stables.contains_key(stable) => {
                SchemaOwner::Stable(stable.clone())
            }
            _ => match (Box::pin(self.find(database, name)).await?, device) {
                (Some(Table { info, owner, .. }), _) if info.uid == owner.uid => SchemaOwner::Itself(owner),
                (Some(Table { owner, .. }), _) => SchemaOwner::Stable(owner.name.clone()),
                (None, Some(device)) => SchemaOwner::Device(Arc::clone(device)),
                (None, None) => {
                    return Err(Error::with(Code::TableNotExist, format_args!("{database}.{name}")));
                }
            },
        };
        Ok(ChainTable { database: database.clone(), name: name.clone(), owner })
    }
}

/// The result of a save that has kept no value. It fails unless there were only nulls, missing-value markers and dropped keys.
fn nothing_saved(rejected: &Rejections) -> Result<()> {
    let Some((_, RejectedValue { reason, .. })) = rejected.entries().first() else { return Ok(()) };
    Err(Error::text(Code::NodeFailed, format!("cannot save the data: {}", reason.message()))
        .hint(reason.help()))
}

fn mqtt_device<'a>(metadata: &'a Metadata, database: &str, name: &str) -> Option<&'a Arc<MqttDevice>> {
    metadata.mqtt().device(name).filter(|device| device.database == database)
}

pub(crate) fn require_table(originator: &Originator) -> Result<()> {
    if originator.entity == EntityType::Device {
        return Ok(());
    }
    let detail =
        format!("the originator is not a table: type={} name={}", originator.entity.name(), originator.name);
    Err(Error::with(Code::NodeFailed, detail)
        .hint("select tbname in the topic, or add a change originator node before this one"))
}

/// A new column or a forged row would break the server's own databases, so no chain writes to them.
pub(crate) fn require_write(metadata: &Metadata, user: &str, database: &str) -> Result<()> {
    writable(metadata, user, database)?;
    let is_log =
        || database.starts_with('_') && metadata.rules().queues.iter().any(|queue| queue.log() == database);
    if matches!(database, model::mqtt::DATABASE | model::REJECTED_DATABASE | "_executor") || is_log() {
        let detail = format!("a rule chain cannot write to a database of the server: database={database}");
        return Err(
            Error::with(Code::NodeFailed, detail).hint("add a change originator node before this one")
        );
    }
    Ok(())
}
