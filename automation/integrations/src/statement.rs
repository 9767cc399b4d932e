//! The SQL statements that change or check an integration.

use engine::{Outcome, Session, StatementContext};
use futures::future::BoxFuture;
use model::integration::Direction;
use model::{Result, Version};
use query::ast::{AlterIntegration, CreateIntegration, IntegrationStatement};

use crate::definition::{Definition, Flow, Object};
use crate::entity::parse_json;
use crate::named::unchanged;
use crate::save::SaveOptions;
use crate::service::Integrations;
use crate::settings;

impl Integrations {
    /// Runs a statement that changes or checks an integration or a source.
    #[inline(never)]
    pub fn execute<'a>(
        &'a self,
        session: &'a Session,
        cx: &'a StatementContext,
        statement: IntegrationStatement,
    ) -> BoxFuture<'a, Result<Outcome>> {
        Box::pin(async move {
            let notes = self.integration_notes(session, cx, statement).await?;
            Ok(if notes.is_empty() { Outcome::Done } else { Outcome::Noted(notes.join("\n")) })
        })
    }

    /// Runs the statement and returns its notes.
    async fn integration_notes(
        &self,
        session: &Session,
        cx: &StatementContext,
        statement: IntegrationStatement,
    ) -> Result<Vec<String>> {
        const SINK: Direction = Direction::Sink;
        let find = |name: &str| self.own_named(session, SINK, name);
        match statement {
            IntegrationStatement::Source(statement) => self.source_notes(session, cx, *statement).await,
            IntegrationStatement::Create(create) => {
                let options = SaveOptions::of_statement(create.if_not_exists, create.check);
                self.create_named(session, definition_of(create)?, options).await
            }
            IntegrationStatement::SaveJson { entity, check } => {
                let options = SaveOptions::of_statement(false, check);
                self.save_entity(session, SINK, parse_json(&entity)?, options)
                    .await
                    .map(|(_, warnings)| warnings)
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
                Ok(if has_moved {
                    Vec::new()
                } else {
                    unchanged(SINK, &name, "has already reached that version")
                })
            }
            IntegrationStatement::Enable(name) => self.set_enabled(session, SINK, &name, true).await,
            IntegrationStatement::Disable(name) => self.set_enabled(session, SINK, &name, false).await,
            IntegrationStatement::Restart(name) => self.restart_named(session, SINK, &name).await,
            IntegrationStatement::RetryDeadLetters(name) => {
                let id = self.own_integration(session, &name)?.id;
                Ok(vec![self.retry_dead_letters(session, id).await?.to_string()])
            }
            IntegrationStatement::Check(name) => self.check_named(session, SINK, &name).await,
            IntegrationStatement::Drop { if_exists, name } => {
                self.drop_named(session, SINK, &name, if_exists).await
            }
        }
    }
}

fn definition_of(create: CreateIntegration) -> Result<Definition> {
    let mut configuration = Object::new();
    settings::set(&mut configuration, &create.settings)?;
    Ok(Definition {
        name: create.name,
        sink: create.sink,
        is_enabled: !create.disabled,
        flow: Flow::Out(create.source),
        configuration,
        additional_info: String::new(),
    })
}

fn altered(mut definition: Definition, change: AlterIntegration) -> Result<Definition> {
    match change {
        AlterIntegration::Set(settings) => settings::set(&mut definition.configuration, &settings)?,
        AlterIntegration::Unset(keys) => settings::unset(&mut definition.configuration, &keys)?,
        AlterIntegration::Source(source) => definition.flow = Flow::Out(source),
        AlterIntegration::Rename(name) => definition.name = name,
    }
    Ok(definition)
}
