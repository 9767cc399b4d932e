//! Statements on sources. Their text can hold passwords, so errors do not quote it.

use model::integration::{SecretJson, SinkType};
use model::{Code, Error, Result};

use super::integration::VERBS;
use super::{NameKind, Parser};
use crate::ast::{AlterSource, CreateSource, ShowSource, SourceStatement, SourceTarget};
use crate::lexer::TokenKind;

const CREATE_USAGE: &str = "write CREATE SOURCE name TYPE {MQTT | KAFKA} WITH ('key' = value, ..) INTO ..";
const TARGET_USAGE: &str = "write INTO db.stable TABLE 'template' [TAGS (tag = 'template', ..)] \
    COLUMNS ({* | column = 'template'}, ..) [FORMAT JSON | TEXT | CSV], or INTO DATABASE db FORMAT LINE";

impl Parser<'_> {
    /// `None` if the statement is of another kind.
    pub(super) fn source_statement(&mut self) -> Result<Option<SourceStatement>> {
        let Some(verb) = VERBS.into_iter().find(|verb| self.take_words(&[verb, "SOURCE"])) else {
            return Ok(None);
        };
        Ok(Some(match verb {
            "CREATE" if self.take_words(&["FROM", "JSON"]) => {
                let entity = SecretJson(self.string()?);
                SourceStatement::SaveJson { entity, check: self.take_word("CHECK") }
            }
            "CHECK" if self.take_words(&["FROM", "JSON"]) => {
                SourceStatement::CheckJson(SecretJson(self.string()?))
            }
            "CREATE" => SourceStatement::Create(self.create_source()?),
            "ALTER" => self.alter_source()?,
            "DROP" => SourceStatement::Drop { if_exists: self.if_exists()?, name: self.integration_name()? },
            "ENABLE" => SourceStatement::Enable(self.integration_name()?),
            "DISABLE" => SourceStatement::Disable(self.integration_name()?),
            "RESTART" => SourceStatement::Restart(self.integration_name()?),
            _ => SourceStatement::Check(self.integration_name()?),
        }))
    }

    /// What follows SHOW, or `None` if it is another form.
    pub(super) fn show_source(&mut self) -> Result<Option<ShowSource>> {
        Ok(Some(if self.take_word("SOURCES") {
            ShowSource::List { like: self.like()? }
        } else if self.take_words(&["CREATE", "SOURCE"]) {
            let name = self.integration_name()?;
            if self.take_words(&["AS", "JSON"]) { ShowSource::Json(name) } else { ShowSource::Create(name) }
        } else if self.take_word("SOURCE") {
            let name = self.integration_name()?;
            self.expect_word("EVENTS").map_err(|error| error.hint("write SHOW SOURCE name EVENTS"))?;
            ShowSource::Events { name, kind: self.event_type()?, limit: self.row_limit()? }
        } else {
            return Ok(None);
        }))
    }

    /// Whether the statement changes or checks a source.
    pub(super) fn is_about_source(&self) -> bool {
        matches!(*self.tokens, [verb, noun, ..]
            if self.is_word(noun, "SOURCE") && VERBS.iter().any(|known| self.is_word(verb, known)))
    }

    fn create_source(&mut self) -> Result<CreateSource> {
        let usage = |error: Error| error.hint(CREATE_USAGE);
        let if_not_exists = self.if_not_exists()?;
        let name = self.integration_name()?;
        self.expect_word("TYPE").map_err(usage)?;
        let token = self.expect(TokenKind::Word).map_err(usage)?;
        let kind = SinkType::of_source(self.text_of(token)).map_err(|error| self.placed_at(error, token))?;
        let disabled = self.take_word("DISABLED");
        let check = self.take_word("CHECK");
        self.expect_word("WITH").map_err(usage)?;
        let settings = self.integration_settings()?;
        let target = self.source_target()?;
        let check = self.take_word("CHECK") || check;
        self.end().map_err(|error| error.hint(TARGET_USAGE))?;
        Ok(CreateSource { if_not_exists, name, kind, disabled, check, settings, target })
    }

    fn alter_source(&mut self) -> Result<SourceStatement> {
        let name = self.integration_name()?;
        let change = if self.take_word("SET") {
            AlterSource::Set(self.integration_settings()?)
        } else if self.take_word("UNSET") {
            AlterSource::Unset(self.list_of("write UNSET ('key', ..)", Self::string)?)
        } else if self.at_word("INTO") {
            AlterSource::Target(self.source_target()?)
        } else if self.take_words(&["RENAME", "TO"]) {
            AlterSource::Rename(self.integration_name()?)
        } else if self.at_word("TYPE") {
            return Err(
                self.placed_at(Error::of(Code::IntegrationType).hint("create another source"), self.peek())
            );
        } else {
            return Err(self.unexpected().hint("write SET (..), UNSET (..), INTO or RENAME TO"));
        };
        Ok(SourceStatement::Alter { name, change, check: self.take_word("CHECK") })
    }

    /// INTO and all that follows.
    pub(super) fn source_target(&mut self) -> Result<SourceTarget> {
        let target = self.expect_word("INTO").and_then(|()| {
            if self.peek_at(1).kind != TokenKind::Dot && self.take_word("DATABASE") {
                return self.line_target();
            }
            let (stable, mapping, options) = self.mapping_clauses(None)?;
            Ok(SourceTarget { database: stable.database, mapping: Some(mapping), options, at: stable.at })
        });
        target.map_err(|error| match error.code() {
            Code::Syntax | Code::IncompleteSql => error.hint(TARGET_USAGE),
            _ => error,
        })
    }

    fn line_target(&mut self) -> Result<SourceTarget> {
        let at = self.spot(self.peek());
        let database = Some(self.name(NameKind::Database)?);
        self.expect_word("FORMAT")?;
        self.expect_word("LINE")?;
        Ok(SourceTarget { database, mapping: None, options: self.mapping_options()?, at })
    }
}
