//! The SQL statements that change or check a source.

use engine::{Session, StatementContext};
use model::Result;
use model::integration::Direction;
use query::ast::{AlterSource, CreateSource, SourceStatement};

use crate::definition::{Definition, Flow, Object};
use crate::entity::parse_json;
use crate::save::SaveOptions;
use crate::service::Integrations;
use crate::{settings, target};

impl Integrations {
    /// Runs the statement and returns its notes.
    pub(crate) async fn source_notes(
        &self,
        session: &Session,
        cx: &StatementContext,
        statement: SourceStatement,
    ) -> Result<Vec<String>> {
        const SOURCE: Direction = Direction::Source;
        match statement {
            SourceStatement::Create(create) => {
                let options = SaveOptions::of_statement(create.if_not_exists, create.check);
                self.create_named(session, definition_of(create, cx)?, options).await
            }
            SourceStatement::SaveJson { entity, check } => {
                let options = SaveOptions::of_statement(false, check);
                self.save_entity(session, SOURCE, parse_json(&entity)?, options).await.map(|(_, notes)| notes)
            }
            SourceStatement::CheckJson(entity) => self.check_source(session, parse_json(&entity)?).await,
            SourceStatement::Alter { name, change, check } => {
                let stored = self.own_named(session, SOURCE, &name)?;
                self.update_integration(
                    session,
                    &stored,
                    altered(Definition::of(&stored)?, change, cx)?,
                    check,
                )
                .await
            }
            SourceStatement::Enable(name) => self.set_enabled(session, SOURCE, &name, true).await,
            SourceStatement::Disable(name) => self.set_enabled(session, SOURCE, &name, false).await,
            SourceStatement::Restart(name) => self.restart_named(session, SOURCE, &name).await,
            SourceStatement::Check(name) => self.check_named(session, SOURCE, &name).await,
            SourceStatement::Drop { if_exists, name } => {
                self.drop_named(session, SOURCE, &name, if_exists).await
            }
        }
    }
}

fn definition_of(create: CreateSource, cx: &StatementContext) -> Result<Definition> {
    let mut configuration = Object::new();
    settings::set(&mut configuration, &create.settings)?;
    Ok(Definition {
        name: create.name,
        sink: create.kind,
        is_enabled: !create.disabled,
        flow: Flow::In(target::from_clauses(create.target, cx.database.as_deref())?),
        configuration,
        additional_info: String::new(),
    })
}

fn altered(mut definition: Definition, change: AlterSource, cx: &StatementContext) -> Result<Definition> {
    match change {
        AlterSource::Set(settings) => settings::set(&mut definition.configuration, &settings)?,
        AlterSource::Unset(keys) => settings::unset(&mut definition.configuration, &keys)?,
        AlterSource::Target(new) => {
            definition.flow = Flow::In(target::from_clauses(new, cx.database.as_deref())?)
        }
        AlterSource::Rename(name) => definition.name = name,
    }
    Ok(definition)
}
