//! The SQL statements that change or check an integration.

use engine::{Outcome, Session};
use futures::future::BoxFuture;
use model::{Code, Result, Version};
use query::ast::{AlterIntegration, CreateIntegration, IntegrationStatement};

use crate::definition::{Definition, Object};
use crate::entity::parse_json;
use crate::service::Integrations;
use crate::settings;

impl Integrations {
    /// Runs a statement that changes or checks an integration.
    #[inline(never)]
    pub fn execute<'a>(
        &'a self,
        session: &'a Session,
        statement: IntegrationStatement,
    ) -> BoxFuture<'a, Result<Outcome>> {
        Box::pin(async move {
            let notes = self.integration_notes(session, statement).await?;
            Ok(if notes.is_empty() { Outcome::Done } else { Outcome::Noted(notes.join("\n")) })
        })
    }

    /// Runs the statement and returns its notes.
    async fn integration_notes(
        &self,
        session: &Session,
        statement: IntegrationStatement,
    ) -> Result<Vec<String>> {
        let find = |name: &str| self.own_integration(session, name);
        match statement {
            IntegrationStatement::Create(create) => self.create_from_sql(session, create).await,
            IntegrationStatement::SaveJson { entity, check } => {
                self.save_entity(session, parse_json(&entity)?, check).await.map(|(_, warnings)| warnings)
            }
            IntegrationStatement::CheckJson(entity) => {
                self.check_integration(session, parse_json(&entity)?).await
            }
            IntegrationStatement::Alter { name, change, check } => {
                let stored = find(&name)?;
                self.update_integration(session, &stored, altered(Definition::of(&stored)?, change)?, check)
                    .await
            }
            IntegrationStatement::Skip { name, vgroup, version } => {
                let stored = find(&name)?;
                let has_moved = self.skip_backlog(session, &stored, vgroup, version.map(Version)).await?;
                Ok(if has_moved { Vec::new() } else { unchanged(&name, "has already reached that version") })
            }
            IntegrationStatement::Enable(name) => self.set_enabled(session, &name, true).await,
            IntegrationStatement::Disable(name) => self.set_enabled(session, &name, false).await,
            IntegrationStatement::Restart(name) => {
                self.restart_integration(session, find(&name)?.id).await.map(|()| Vec::new())
            }
            IntegrationStatement::Check(name) => {
                let stored = find(&name)?;
                self.check_connection(session, Some(&stored), &mut Definition::of(&stored)?).await
            }
            IntegrationStatement::Drop { if_exists, name } => {
                match async { self.drop_integration(session, find(&name)?.id).await }.await {
                    Err(error) if !if_exists || error.code() != Code::IntegrationNotExist => Err(error),
                    _ => Ok(Vec::new()),
                }
            }
        }
    }

    async fn create_from_sql(&self, session: &Session, create: CreateIntegration) -> Result<Vec<String>> {
        let CreateIntegration { if_not_exists, name, sink, source, disabled, check, settings } = create;
        if if_not_exists && self.own_integration(session, &name).is_ok() {
            return Ok(unchanged(&name, "exists"));
        }
        let mut configuration = Object::new();
        settings::set(&mut configuration, &settings)?;
        let definition = Definition {
            name,
            sink,
            is_enabled: !disabled,
            source,
            configuration,
            additional_info: String::new(),
        };
        self.create_integration(session, definition, if_not_exists, check).await.map(|(_, warnings)| warnings)
    }

    async fn set_enabled(&self, session: &Session, name: &str, is_enabled: bool) -> Result<Vec<String>> {
        let stored = self.own_integration(session, name)?;
        let definition = Definition::of(&stored)?;
        if definition.is_enabled == is_enabled {
            return Ok(unchanged(
                name,
                if is_enabled { "is already enabled" } else { "is already disabled" },
            ));
        }
        let mut notes =
            self.update_integration(session, &stored, Definition { is_enabled, ..definition }, false).await?;
        if stored.is_backlog_dropped {
            notes.push(format!(
                "integration {name} starts with new rows: its backlog expired while it was disabled"
            ));
        }
        Ok(notes)
    }
}

fn altered(mut definition: Definition, change: AlterIntegration) -> Result<Definition> {
    match change {
        AlterIntegration::Set(settings) => settings::set(&mut definition.configuration, &settings)?,
        AlterIntegration::Unset(keys) => settings::unset(&mut definition.configuration, &keys)?,
        AlterIntegration::Source(source) => definition.source = source,
        AlterIntegration::Rename(name) => definition.name = name,
    }
    Ok(definition)
}

fn unchanged(name: &str, reason: &str) -> Vec<String> {
    vec![format!("integration {name} {reason}, nothing was changed")]
}
