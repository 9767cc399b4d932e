//! Statements on integrations. Their text can hold passwords, so errors do not quote it.

use model::integration::{SecretJson, SinkType};
use model::mqtt::Filter;
use model::{Code, Error, Place, Result, VgroupId};
use serde_json::{Number, Value};

use super::{NEAR_BYTES_MAX, NameKind, Parser, check_name, clip};
use crate::ast::{
    AlterIntegration, CreateIntegration, IntegrationSetting, IntegrationSource, IntegrationStatement,
    ShowIntegration,
};
use crate::lexer::{Token, TokenKind};

pub(super) const VERBS: [&str; 7] = ["CREATE", "ALTER", "DROP", "ENABLE", "DISABLE", "RESTART", "CHECK"];
const EVENT_TYPES: [&str; 3] = ["LC_EVENT", "STATS", "ERROR"];

impl Parser<'_> {
    /// `None` if the statement is of another kind.
    pub(super) fn integration_statement(&mut self) -> Result<Option<IntegrationStatement>> {
        if let Some(statement) = self.source_statement()? {
            return Ok(Some(IntegrationStatement::Source(Box::new(statement))));
        }
        let Some(verb) = VERBS.into_iter().find(|verb| self.take_words(&[verb, "INTEGRATION"])) else {
            return Ok(None);
        };
        Ok(Some(match verb {
            "CREATE" if self.take_words(&["FROM", "JSON"]) => {
                let entity = SecretJson(self.string()?);
                IntegrationStatement::SaveJson { entity, check: self.take_word("CHECK") }
            }
            "CHECK" if self.take_words(&["FROM", "JSON"]) => {
                IntegrationStatement::CheckJson(SecretJson(self.string()?))
            }
            "CREATE" => IntegrationStatement::Create(self.create_integration()?),
            "ALTER" => self.alter_integration()?,
            "DROP" => {
                IntegrationStatement::Drop { if_exists: self.if_exists()?, name: self.integration_name()? }
            }
            "ENABLE" => IntegrationStatement::Enable(self.integration_name()?),
            "DISABLE" => IntegrationStatement::Disable(self.integration_name()?),
            "RESTART" => IntegrationStatement::Restart(self.integration_name()?),
            _ => IntegrationStatement::Check(self.integration_name()?),
        }))
    }

    /// What follows SHOW, or `None` if it is another form.
    pub(super) fn show_integration(&mut self) -> Result<Option<ShowIntegration>> {
        Ok(Some(if self.take_word("INTEGRATIONS") {
            ShowIntegration::List { like: self.like()? }
        } else if self.take_word("EXECUTORS") {
            ShowIntegration::Executors
        } else if self.take_words(&["CREATE", "INTEGRATION"]) {
            let name = self.integration_name()?;
            match self.take_words(&["AS", "JSON"]) {
                true => ShowIntegration::Json(name),
                false => ShowIntegration::Create(name),
            }
        } else if self.take_word("INTEGRATION") {
            let name = self.integration_name()?;
            self.expect_word("EVENTS").map_err(|e| e.hint("write SHOW INTEGRATION name EVENTS"))?;
            ShowIntegration::Events { name, kind: self.event_type()?, limit: self.row_limit()? }
        } else if self.take_words(&["DEAD", "LETTERS"]) {
            self.expect_word("FROM").map_err(|e| e.hint("write SHOW DEAD LETTERS FROM integration"))?;
            ShowIntegration::DeadLetters { name: self.integration_name()?, limit: self.row_limit()? }
        } else {
            return Ok(self.show_source()?.map(ShowIntegration::Source));
        }))
    }

    /// The syntax error at `token`, if the statement may hold the secrets of an integration, a source or a rule chain.
    /// That includes one whose first words are misspelled.
    pub(super) fn redacted_syntax_error(&self, token: Token) -> Option<Error> {
        let starts_secrets = |tokens: &[Token]| match *tokens {
            [first, second, third] if self.may_be_string(third) => {
                let is_list = self.is_word(first, "WITH") || self.is_word(first, "SET");
                (is_list && second.kind == TokenKind::LeftParen)
                    || (self.is_word(first, "FROM") && self.is_word(second, "JSON"))
            }
            _ => false,
        };
        let is_integration = matches!(*self.tokens, [verb, noun, ..]
            if self.is_word(noun, "INTEGRATION") && !self.is_word(verb, "SELECT"));
        if !is_integration
            && !self.is_about_source()
            && !self.is_about_chain()
            && !self.tokens.windows(3).any(starts_secrets)
        {
            return None;
        }
        // After the first string or `=`, even a word may be part of a secret whose quotes are wrong.
        let is_safe = (self.tokens.iter().take_while(|earlier| earlier.start <= token.start))
            .all(|earlier| matches!(earlier.kind, TokenKind::Word | TokenKind::Quoted | TokenKind::Comma));
        let word = clip(self.text_of(token), NEAR_BYTES_MAX).to_ascii_lowercase();
        let text = match token.kind {
            TokenKind::Illegal => "unrecognized token, or a quote that is not closed".to_owned(),
            _ if is_safe => format!("syntax error near \"{word}\""),
            _ => "syntax error".to_owned(),
        };
        Some(Error::text(Code::Syntax, text))
    }

    fn create_integration(&mut self) -> Result<CreateIntegration> {
        let usage =
            |error: Error| error.hint("write CREATE INTEGRATION name TYPE HTTP FROM TOPIC topic WITH (..)");
        let if_not_exists = self.if_not_exists()?;
        let name = self.integration_name()?;
        self.expect_word("TYPE").map_err(usage)?;
        let token = self.expect(TokenKind::Word).map_err(usage)?;
        let sink = self.text_of(token).parse::<SinkType>().map_err(|error| self.placed_at(error, token))?;
        self.expect_word("FROM").map_err(usage)?;
        let source = self.integration_source()?;
        let disabled = self.take_word("DISABLED");
        let check = self.take_word("CHECK");
        let settings = if self.take_word("WITH") { self.integration_settings()? } else { Vec::new() };
        let check = check || self.take_word("CHECK");
        Ok(CreateIntegration { if_not_exists, name, sink, source, disabled, check, settings })
    }

    fn alter_integration(&mut self) -> Result<IntegrationStatement> {
        let name = self.integration_name()?;
        let change = if self.take_word("SET") {
            AlterIntegration::Set(self.integration_settings()?)
        } else if self.take_word("UNSET") {
            AlterIntegration::Unset(self.list_of("write UNSET ('key', ..)", Self::string)?)
        } else if self.take_word("FROM") {
            AlterIntegration::Source(self.integration_source()?)
        } else if self.take_words(&["RENAME", "TO"]) {
            AlterIntegration::Rename(self.integration_name()?)
        } else if self.take_word("SKIP") {
            let usage = "write SKIP [VGROUP n] TO VERSION v, or TO LATEST";
            return self.skip_backlog(name).map_err(|error| error.hint(usage));
        } else if self.at_word("TYPE") {
            return Err(self.placed_at(Error::of(Code::IntegrationType), self.peek()));
        } else {
            return Err(self.unexpected().hint("write SET (..), UNSET (..), FROM, RENAME TO or SKIP"));
        };
        Ok(IntegrationStatement::Alter { name, change, check: self.take_word("CHECK") })
    }

    fn skip_backlog(&mut self, name: String) -> Result<IntegrationStatement> {
        let mut vgroup = None;
        if self.take_word("VGROUP") {
            let token = self.peek();
            vgroup = Some(VgroupId(u32::try_from(self.integer()?).map_err(|_| self.unexpected_at(token))?));
        }
        Ok(IntegrationStatement::Skip { name, vgroup, version: self.skip_target()? })
    }

    /// `TO VERSION v`, or `None` for `TO LATEST`.
    pub(super) fn skip_target(&mut self) -> Result<Option<u64>> {
        self.expect_word("TO")?;
        if self.take_word("LATEST") {
            return Ok(None);
        }
        self.expect_word("VERSION")?;
        self.integer().map(Some)
    }

    /// An identifier or a string, of any length.
    pub(super) fn name_or_string(&mut self) -> Result<String> {
        let token = self.peek();
        match token.kind {
            TokenKind::Text => self.string(),
            _ if self.at_any_name() => {
                self.bump();
                Ok(self.name_of(token))
            }
            _ => Err(self.unexpected_name()),
        }
    }

    pub(super) fn integration_name(&mut self) -> Result<String> {
        let (token, name) = (self.peek(), self.name_or_string()?);
        check_name(&name, NameKind::Integration).map_err(|error| self.placed_at(error, token))?;
        Ok(name)
    }

    /// What follows FROM.
    fn integration_source(&mut self) -> Result<IntegrationSource> {
        let usage =
            |error: Error| error.hint("write FROM TOPIC name, FROM ALERTS, or FROM MQTT ('filter', ..)");
        if self.take_word("ALERTS") {
            return Ok(IntegrationSource::Alerts);
        }
        if !self.take_word("MQTT") {
            self.expect_word("TOPIC").map_err(usage)?;
            return self
                .comma_separated(|parser| parser.name(NameKind::Topic))
                .map(IntegrationSource::Topics);
        }
        let texts =
            self.list_of("write FROM MQTT ('filter', ..)", |parser| Ok((parser.peek(), parser.string()?)))?;
        let filter = |(token, text)| Filter::try_from(text).map_err(|error| self.placed_at(error, token));
        texts.into_iter().map(filter).collect::<Result<_>>().map(IntegrationSource::Mqtt)
    }

    pub(super) fn integration_settings(&mut self) -> Result<Vec<IntegrationSetting>> {
        self.list_of(
            "write ('key' = value, ..), where a value is a quoted string, a number, true or false",
            |parser| {
                let key = parser.string()?;
                parser.expect(TokenKind::Eq)?;
                Ok(IntegrationSetting { key, value: SecretJson(parser.setting_value()?.to_string()) })
            },
        )
    }

    fn setting_value(&mut self) -> Result<Value> {
        if self.at(TokenKind::Text) {
            return self.string().map(Value::from);
        }
        if let Some((_, value)) =
            [("TRUE", true), ("FALSE", false)].iter().find(|(word, _)| self.take_word(word))
        {
            return Ok(Value::Bool(*value));
        }
        let sign = if self.take(TokenKind::Minus) { "-" } else { "" };
        let token = self.bump();
        let text = format!("{sign}{}", self.text_of(token));
        let number = match token.kind {
            TokenKind::Integer => text.parse::<i128>().ok().and_then(Number::from_i128),
            TokenKind::Float => text.parse().ok().and_then(Number::from_f64),
            _ => None,
        };
        number.map(Value::Number).ok_or_else(|| self.unexpected_at(token))
    }

    /// `(item, ..)`. Errors get `usage` as their hint.
    pub(super) fn list_of<T>(
        &mut self,
        usage: &str,
        item: impl FnMut(&mut Self) -> Result<T>,
    ) -> Result<Vec<T>> {
        let items = self.expect(TokenKind::LeftParen).and_then(|_| self.comma_separated(item));
        let items = items.and_then(|items| self.expect(TokenKind::RightParen).map(|_| items));
        items.map_err(|error| error.hint(usage))
    }

    pub(super) fn event_type(&mut self) -> Result<Option<String>> {
        if !self.take_word("TYPE") {
            return Ok(None);
        }
        match EVENT_TYPES.into_iter().find(|word| self.take_word(word)) {
            Some(word) => Ok(Some(word.to_owned())),
            None => Err(self.unexpected().hint("write TYPE LC_EVENT, STATS or ERROR")),
        }
    }

    pub(super) fn row_limit(&mut self) -> Result<Option<u64>> {
        if self.take_word("LIMIT") { self.integer().map(Some) } else { Ok(None) }
    }

    pub(super) fn placed_at(&self, error: Error, token: Token) -> Error {
        error.at(Place::of(self.sql, token.start))
    }
}
