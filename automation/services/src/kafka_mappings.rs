//! The statements that create, drop and show the mappings of Kafka producers. Only super users may run them.

use engine::service::{Cell, Kind, Listing, SystemTable};
use engine::{Engine, Outcome, Session, StatementContext};
use mappings::check_producer_mapping;
use mnode::{KafkaChange, KafkaMapping};
use model::{Code, Error, Result};
use query::ast::{KafkaStatement, SourceTarget};
use routing::MetadataChange;
use serde_json::Value;

const RELATION: &str = "kafka_mappings";

pub(crate) async fn execute(
    engine: &Engine,
    session: &Session,
    cx: &StatementContext,
    statement: KafkaStatement,
) -> Result<Outcome> {
    require_super(engine, session)?;
    let change = match statement {
        KafkaStatement::CreateMapping { if_not_exists, name, target } => {
            KafkaChange::CreateMapping { mapping: checked(engine, cx, name, target)?, if_not_exists }
        }
        KafkaStatement::DropMapping { if_exists, name } => KafkaChange::DropMapping { name, if_exists },
    };
    engine.change_metadata(session, MetadataChange::Kafka(change)).await.map(|()| Outcome::Done)
}

pub(crate) async fn show(engine: &Engine, session: &Session, cx: &StatementContext) -> Result<Outcome> {
    require_super(engine, session)?;
    let mut table = SystemTable::new(&[
        ("name", Kind::Text),
        ("db_name", Kind::Text),
        ("stable_name", Kind::Text),
        ("table_name", Kind::Text),
        ("tags", Kind::Text),
        ("columns", Kind::Text),
        ("format", Kind::Text),
        ("create_time", Kind::Time),
        ("all_keys", Kind::Bool),
        ("options", Kind::Text),
    ]);
    for stored in engine.metadata().kafka().mappings() {
        let mapping = stored.mapping.as_ref();
        table.push([
            stored.name.as_str().into(),
            stored.database.as_str().into(),
            mapping.map(|mapping| mapping.stable.as_str()).into(),
            mapping.map(|mapping| mapping.table.as_str()).into(),
            mapping.map(|mapping| json_object(&mapping.tags)).into(),
            mapping.map(|mapping| json_object(&mapping.columns)).into(),
            mapping.map_or("LINE", |mapping| mapping.format.name()).into(),
            Cell::TimeMs(stored.created_ms),
            mapping.map_or(Cell::Null, |mapping| Cell::Bool(mapping.takes_all_keys)),
            json_object(&stored.options).into(),
        ]);
    }
    let (listing, rows) = (Listing::of(RELATION).order_by(&["name"]), table.relation(RELATION)?);
    engine.list_from(session, cx, listing, rows).await.map(Outcome::Rows)
}

fn require_super(engine: &Engine, session: &Session) -> Result<()> {
    match engine.metadata().privileges(&session.user).is_super() {
        true => Ok(()),
        false => Err(Error::of(Code::NoPrivilege).hint("only root can do this")),
    }
}

fn checked(
    engine: &Engine,
    cx: &StatementContext,
    name: String,
    target: SourceTarget,
) -> Result<KafkaMapping> {
    let SourceTarget { database, mapping, options, at } = target;
    let database = database.or_else(|| cx.database.as_deref().map(str::to_owned));
    let database = database.ok_or_else(|| Error::of(Code::DatabaseNotSpecified).or_at(at.0))?;
    let stored = KafkaMapping { name, database, mapping, options, created_ms: 0 };
    let catalog = engine.cache().catalog();
    let database = catalog.database(&stored.database).map_err(|error| error.or_at(at.0))?;
    check_producer_mapping(&stored, database, engine)?;
    Ok(stored)
}

fn json_object(pairs: &[(String, String)]) -> String {
    Value::from_iter(pairs.iter().cloned()).to_string()
}
