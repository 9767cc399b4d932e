//! `change originator`: makes the message about another table, or about its database.

use std::sync::Arc;

use async_trait::async_trait;
use model::rules::{Alarm, EntityType, Message, Originator};
use model::{Code, Error, Result};

use crate::nodes::common::config::required_template;
use crate::nodes::common::data::{self, failed};
use crate::nodes::common::storage::find_device;
use crate::{Context, Node, Output, Setup, Template};

enum ChangeOriginator {
    Database,
    Table(Template),
    OfAlarm,
}

pub(super) fn build(setup: &mut Setup<'_>, (): &()) -> Result<Box<dyn Node>> {
    let config = &mut *setup.config;
    let unsupported = |what: &str| {
        Error::with(Code::NodeUnsupported, format_args!("change originator with {what}"))
            .hint("use TENANT, ALARM_ORIGINATOR, or ENTITY with a DEVICE; or import with --unsupported stub")
    };
    let key = "originatorSource";
    let names = ["TENANT", "ENTITY", "ALARM_ORIGINATOR", "CUSTOMER", "RELATED"].map(|name| (name, name));
    let node = match config.choice(key, &names)?.unwrap_or("CUSTOMER") {
        "TENANT" => ChangeOriginator::Database,
        "ALARM_ORIGINATOR" => ChangeOriginator::OfAlarm,
        "ENTITY" => match config.text("entityType")?.as_deref() {
            None | Some("DEVICE") => ChangeOriginator::Table(required_template(config, "entityNamePattern")?),
            Some("TENANT") => ChangeOriginator::Database,
            Some(other) => return Err(unsupported(&format!("entityType {other}"))),
        },
        other => return Err(unsupported(&format!("{key} {other}"))),
    };
    config.ignore(&["entityType", "entityNamePattern", "relationsQuery"]);
    Ok(Box::new(node))
}

#[async_trait]
impl Node for ChangeOriginator {
    async fn process(&self, message: Message, cx: &Context<'_>) -> Result<Output> {
        let originator = match self {
            Self::Database => {
                let name = database(&message).ok_or_else(no_database)?.to_owned();
                let entity = EntityType::Tenant;
                Arc::new(Originator { entity, database: name.clone(), name, stable: String::new() })
            }
            Self::Table(name) => table(&name.render(&message)?, &message, cx).await?,
            Self::OfAlarm => {
                let originator = Alarm::originator_in(&data::parse(&message)?);
                Arc::new(originator.ok_or_else(|| failed("the data is not an alarm"))?)
            }
        };
        Ok(Output::success(message.with_originator(originator)))
    }
}

fn database(message: &Message) -> Option<&str> {
    Some(message.originator.database.as_str()).filter(|name| !name.is_empty()).or(message.metadata.get("db"))
}

fn no_database() -> Error {
    failed("the originator has no database").hint("set the metadata db, or name a table as database.table")
}

async fn table(name: &str, message: &Message, cx: &Context<'_>) -> Result<Arc<Originator>> {
    let found = database(message).map(|database| (database, name)).or_else(|| name.split_once('.'));
    let (database, name) = found.ok_or_else(no_database)?;
    let device = find_device(cx, database, name).await?;
    let missing =
        || failed(format_args!("the new originator does not exist: database={database} table={name}"));
    Ok(device.ok_or_else(missing)?.originator)
}
