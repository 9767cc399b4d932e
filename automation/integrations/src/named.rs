//! The statements that integrations and sources share. Each returns its notes.

use engine::Session;
use futures::future::BoxFuture;
use model::integration::Direction;
use model::{Code, Result};

use crate::definition::Definition;
use crate::save::SaveOptions;
use crate::service::Integrations;

type Notes<'a> = BoxFuture<'a, Result<Vec<String>>>;

impl Integrations {
    pub(crate) fn create_named<'a>(
        &'a self,
        session: &'a Session,
        definition: Definition,
        options: SaveOptions,
    ) -> Notes<'a> {
        Box::pin(async move {
            let direction = definition.direction();
            if options.if_not_exists && self.own_named(session, direction, &definition.name).is_ok() {
                return Ok(unchanged(direction, &definition.name, "exists"));
            }
            self.create_integration(session, definition, options).await.map(|(_, warnings)| warnings)
        })
    }

    pub(crate) fn set_enabled<'a>(
        &'a self,
        session: &'a Session,
        direction: Direction,
        name: &'a str,
        is_enabled: bool,
    ) -> Notes<'a> {
        Box::pin(async move {
            let stored = self.own_named(session, direction, name)?;
            let definition = Definition::of(&stored)?;
            if definition.is_enabled == is_enabled {
                let reason = if is_enabled { "is already enabled" } else { "is already disabled" };
                return Ok(unchanged(direction, name, reason));
            }
            let mut notes = self
                .update_integration(session, &stored, Definition { is_enabled, ..definition }, false)
                .await?;
            if !is_enabled {
                notes.extend(self.early_expiry_notes(&stored));
            }
            if stored.is_backlog_dropped {
                notes.push(format!(
                    "integration {name} starts with new rows: its backlog expired while it was disabled"
                ));
            }
            Ok(notes)
        })
    }

    pub(crate) async fn restart_named(
        &self,
        session: &Session,
        direction: Direction,
        name: &str,
    ) -> Result<Vec<String>> {
        let id = self.own_named(session, direction, name)?.id;
        self.restart_integration(session, id).await.map(|()| Vec::new())
    }

    pub(crate) async fn check_named(
        &self,
        session: &Session,
        direction: Direction,
        name: &str,
    ) -> Result<Vec<String>> {
        let stored = self.own_named(session, direction, name)?;
        self.check_connection(session, Some(&stored), &mut Definition::of(&stored)?).await
    }

    pub(crate) fn drop_named<'a>(
        &'a self,
        session: &'a Session,
        direction: Direction,
        name: &'a str,
        if_exists: bool,
    ) -> Notes<'a> {
        Box::pin(async move {
            let dropped = match self.own_named(session, direction, name) {
                Ok(stored) => self.drop_integration(session, stored.id).await,
                Err(error) => Err(error),
            };
            match dropped {
                Err(error) if if_exists && error.code() == Code::IntegrationNotExist => {
                    // An integration or a source of the other kind may have the name.
                    let is_taken = self.engine.metadata().integration(name).is_some();
                    Ok(Vec::from_iter(is_taken.then(|| format!("nothing was dropped: {}", error.help()))))
                }
                dropped => dropped.map(Vec::from_iter),
            }
        })
    }
}

pub(crate) fn unchanged(direction: Direction, name: &str, reason: &str) -> Vec<String> {
    vec![format!("{} {name} {reason}, nothing was changed", direction.noun())]
}
