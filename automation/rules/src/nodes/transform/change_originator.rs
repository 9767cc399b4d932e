//! `change originator`: makes the message about another table, or about its database.

use std::sync::Arc;

use async_trait::async_trait;
use model::rules::{Alarm, Message, Originator};
use model::{Code, Error, Result};

use crate::nodes::common::config::required_template;
use crate::nodes::common::data::{self, failed};
use crate::nodes::common::relation::Relation;
use crate::nodes::common::storage::{database, find_device, tenant};
use crate::{Context, Node, Output, Setup, Template};

const NAME_KEY: &str = "entityNamePattern";

enum ChangeOriginator {
    Database,
    Table(Template),
    Related(Relation),
    OfAlarm,
}

pub(super) fn build(setup: &mut Setup<'_>, (): &()) -> Result<Box<dyn Node>> {
    let config = &mut *setup.config;
    let key = "originatorSource";
    let names = ["TENANT", "ENTITY", "ALARM_ORIGINATOR", "CUSTOMER", "RELATED"].map(|name| (name, name));
    let node = match config.choice(key, &names)?.unwrap_or("CUSTOMER") {
        "TENANT" => ChangeOriginator::Database,
        "ALARM_ORIGINATOR" => ChangeOriginator::OfAlarm,
        "ENTITY" => match config.text("entityType")?.as_deref() {
            None | Some("DEVICE") => ChangeOriginator::Table(required_template(config, NAME_KEY)?),
            Some("TENANT") => ChangeOriginator::Database,
            Some("ASSET") => {
                config.warn(
                    "entityType",
                    "is ASSET, so a table of that name must exist, and it counts as a DEVICE",
                );
                ChangeOriginator::Table(required_template(config, NAME_KEY)?)
            }
            Some(other) => {
                return Err(Error::with(
                    Code::NodeUnsupported,
                    format_args!("change originator with entityType {other}"),
                )
                .hint("use DEVICE with the name of a table"));
            }
        },
        "RELATED" => ChangeOriginator::Related(Relation::read(config, "relationsQuery")?),
        _ => ChangeOriginator::Related(Relation::customer()),
    };
    config.ignore(&["entityType", NAME_KEY, "relationsQuery"]);
    Ok(Box::new(node))
}

#[async_trait]
impl Node for ChangeOriginator {
    async fn process(&self, message: Message, cx: &Context<'_>) -> Result<Output> {
        let originator = match self {
            Self::Database => Arc::new(tenant(&message)?),
            Self::Related(relation) => relation.follow(cx, &message.originator).await?.originator,
            Self::Table(name) => table(&name.render(&message)?, &message, cx).await?,
            Self::OfAlarm => {
                let originator = Alarm::originator_in(&data::parse(&message)?);
                Arc::new(originator.ok_or_else(|| failed("the data is not an alarm"))?)
            }
        };
        Ok(Output::success(message.with_originator(originator)))
    }

    fn caveat(&self) -> Option<String> {
        if let Self::Related(relation) = self { Some(relation.caveat()) } else { None }
    }
}

async fn table(name: &str, message: &Message, cx: &Context<'_>) -> Result<Arc<Originator>> {
    let (database, name) = match database(message) {
        Ok(database) => (database, name),
        Err(error) => name.split_once('.').ok_or(error)?,
    };
    let device = find_device(cx, database, name).await?;
    let missing =
        || failed(format_args!("the new originator does not exist: database={database} table={name}"));
    Ok(device.ok_or_else(missing)?.originator)
}
