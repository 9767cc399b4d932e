//! Statements on MQTT devices, mappings, grants and sessions. Those on devices can hold a token, so errors do not quote them.

use model::limits::{COLUMNS_MAX, TAGS_MAX};
use model::mqtt::{Filter, MAPPING_OPTIONS};
use model::source::Mapping;
use model::template::{self, Piece};
use model::{Code, Error, Place, Result};

use super::{NEAR_BYTES_MAX, NameKind, Parser, check_name, clip};
use crate::ast::{
    CreateMqttDevice, CreateMqttMapping, DeviceToken, GranteeKind, MqttStatement, ObjectName, PayloadFormat,
    SessionOwner, ShowMqtt,
};
use crate::lexer::{Token, TokenKind};

/// Names from [`MAPPING_OPTIONS`], and their values.
type Options = Vec<(String, String)>;

const VERBS: [&str; 5] = ["CREATE", "ALTER", "DROP", "GRANT", "REVOKE"];
const TOKEN_BYTES_MAX: usize = 256;
/// Of a tag value or a template.
const VALUE_BYTES_MAX: usize = 1_024;
const DEVICE_USAGE: &str =
    "write CREATE MQTT DEVICE 'name' [TOKEN 'token'] INTO db.stable [TAGS (tag = value, ..)] [GATEWAY]";
const DROP_USAGE: &str = "write DROP MQTT {DEVICE | MAPPING} [IF EXISTS] name, or \
    DROP MQTT SESSION [IF EXISTS] 'client id' [FOR {DEVICE name | USER name | ANONYMOUS}]";
const MAPPING_USAGE: &str = "write CREATE MQTT MAPPING name FOR 'filter' INTO db.stable TABLE 'template' \
    [TAGS (tag = 'template', ..)] COLUMNS ({* | column = 'template'}, ..) [FORMAT JSON | TEXT | CSV] \
    [WITH ('option' = 'value', ..)]";

impl Parser<'_> {
    /// `None` if the statement is of another kind.
    pub(super) fn mqtt_statement(&mut self) -> Result<Option<MqttStatement>> {
        let Some(verb) = VERBS.into_iter().find(|verb| self.take_words(&[verb, "MQTT"])) else {
            return Ok(None);
        };
        let (statement, usage) = match verb {
            "CREATE" if self.take_word("DEVICE") => (self.create_device(), DEVICE_USAGE),
            "CREATE" if self.take_word("MAPPING") => (self.create_mapping(), MAPPING_USAGE),
            "CREATE" => (Err(self.unexpected()), "write CREATE MQTT DEVICE or CREATE MQTT MAPPING"),
            "ALTER" => (
                self.alter_device(),
                "write ALTER MQTT DEVICE 'name' {TOKEN ['token'] | GATEWAY [TRUE | FALSE]}",
            ),
            "DROP" => (self.drop_mqtt(), DROP_USAGE),
            "GRANT" => (
                self.mqtt_grant("TO"),
                "write GRANT MQTT {PUBLISH | SUBSCRIBE} 'filter' TO [DEVICE | USER] name",
            ),
            _ => (
                self.mqtt_grant("FROM"),
                "write REVOKE MQTT {PUBLISH | SUBSCRIBE} 'filter' FROM [DEVICE | USER] name",
            ),
        };
        let ended = statement.and_then(|statement| self.end().map(|()| Some(statement)));
        ended.map_err(|error| match error.code() {
            Code::Syntax | Code::IncompleteSql => error.hint(usage),
            _ => error,
        })
    }

    /// What follows SHOW, or `None` if it is another form.
    pub(super) fn show_mqtt(&mut self) -> Result<Option<ShowMqtt>> {
        // `SHOW mqtt.TABLES` names a database.
        if self.peek_at(1).kind == TokenKind::Dot || !self.take_word("MQTT") {
            return Ok(None);
        }
        Ok(Some(if self.take_word("DEVICES") {
            ShowMqtt::Devices { like: self.like()? }
        } else if self.take_word("MAPPINGS") {
            ShowMqtt::Mappings
        } else if self.take_word("GRANTS") {
            ShowMqtt::Grants
        } else if self.take_word("SESSIONS") {
            ShowMqtt::Sessions { like: self.like()? }
        } else {
            return Err(self.unexpected().hint("write SHOW MQTT DEVICES, MAPPINGS, GRANTS or SESSIONS"));
        }))
    }

    /// The syntax error at `token`, if the statement may hold a device's token. That includes one whose first words
    /// are misspelled.
    pub(super) fn redacted_device_error(&self, token: Token) -> Option<Error> {
        let is_at =
            |index: usize, word| self.tokens.get(index).is_some_and(|token| self.is_word(*token, word));
        let starts_device = |at: usize| {
            (is_at(at, "CREATE") || is_at(at, "ALTER")) && is_at(at + 1, "MQTT") && !is_at(at + 2, "MAPPING")
        };
        let is_device = (0..self.tokens.len()).any(starts_device);
        let is_misspelled = (is_at(1, "MQTT") || is_at(1, "DEVICE") || is_at(2, "DEVICE"))
            && !is_at(0, "SELECT")
            && self.tokens.windows(2).any(|pair| {
                matches!(*pair, [word, value]
                    if self.is_word(word, "TOKEN") && self.may_be_string(value))
            });
        if !is_device && !is_misspelled {
            return None;
        }
        let is_first_word = self.tokens.iter().take(3).any(|first| first.start == token.start);
        let text = match token.kind {
            TokenKind::Illegal => "unrecognized token, or a quote that is not closed".to_owned(),
            TokenKind::Word if is_first_word => {
                format!(
                    "syntax error near \"{}\"",
                    clip(self.text_of(token), NEAR_BYTES_MAX).to_ascii_lowercase()
                )
            }
            _ => "syntax error".to_owned(),
        };
        Some(Error::text(Code::Syntax, text))
    }

    fn create_device(&mut self) -> Result<MqttStatement> {
        let if_not_exists = self.if_not_exists()?;
        let name = self.mqtt_name()?;
        let token = if self.take_word("TOKEN") { Some(self.device_token()?) } else { None };
        let is_gateway = self.take_word("GATEWAY");
        self.expect_word("INTO")?;
        let stable = self.object_name(NameKind::Table)?;
        let tags = if self.take_word("TAGS") {
            self.named_values(TAGS_MAX, &[], None, Self::mqtt_value)?
        } else {
            Vec::new()
        };
        let is_gateway = is_gateway || self.take_word("GATEWAY");
        Ok(MqttStatement::CreateDevice(CreateMqttDevice {
            if_not_exists,
            name,
            token,
            stable,
            tags,
            is_gateway,
        }))
    }

    fn alter_device(&mut self) -> Result<MqttStatement> {
        self.expect_word("DEVICE")?;
        let name = self.mqtt_name()?;
        if self.take_word("GATEWAY") {
            let is_gateway = self.take_word("TRUE") || !self.take_word("FALSE");
            return Ok(MqttStatement::SetGateway { name, is_gateway });
        }
        self.expect_word("TOKEN")?;
        let token = if self.at(TokenKind::Text) { Some(self.device_token()?) } else { None };
        Ok(MqttStatement::SetToken { name, token })
    }

    fn create_mapping(&mut self) -> Result<MqttStatement> {
        let if_not_exists = self.if_not_exists()?;
        let name = self.mqtt_name()?;
        self.expect_word("FOR")?;
        let filter = self.mqtt_filter()?;
        self.expect_word("INTO")?;
        let (stable, Mapping { table, tags, columns, takes_all_keys, format, .. }, options) =
            self.mapping_clauses(Some(&filter))?;
        Ok(MqttStatement::CreateMapping(CreateMqttMapping {
            if_not_exists,
            name,
            filter,
            stable,
            table,
            tags,
            columns,
            takes_all_keys,
            format,
            options,
        }))
    }

    /// What follows INTO in a mapping or a source. Without a `filter`, the variables of templates are not checked.
    pub(super) fn mapping_clauses(
        &mut self,
        filter: Option<&Filter>,
    ) -> Result<(ObjectName, Mapping, Options)> {
        let stable = self.object_name(NameKind::Table)?;
        self.expect_word("TABLE")?;
        let table = self.table_template(filter)?;
        let template = |parser: &mut Self| parser.mapping_template(filter);
        let tags = if self.take_word("TAGS") {
            self.named_values(TAGS_MAX, &[], None, template)?
        } else {
            Vec::new()
        };
        self.expect_word("COLUMNS")?;
        let mut takes_all_keys = false;
        let columns = self.named_values(COLUMNS_MAX, &tags, Some(&mut takes_all_keys), template)?;
        let mut options = self.mapping_options()?;
        let format = if self.take_word("FORMAT") { self.payload_format()? } else { PayloadFormat::Json };
        if options.is_empty() {
            options = self.mapping_options()?;
        }
        let mapping = Mapping { stable: stable.name.clone(), table, tags, columns, takes_all_keys, format };
        Ok((stable, mapping, options))
    }

    /// `[WITH ('option' = 'value', ..)]`
    pub(super) fn mapping_options(&mut self) -> Result<Options> {
        let mut options = Options::new();
        if !self.take_word("WITH") {
            return Ok(options);
        }
        self.expect(TokenKind::LeftParen)?;
        loop {
            let token = self.peek();
            let given = self.identifier_or_string()?;
            let Some(name) = MAPPING_OPTIONS.into_iter().find(|name| name.eq_ignore_ascii_case(&given))
            else {
                let error =
                    self.invalid_at(token, format_args!("unknown option {}", clip(&given, NEAR_BYTES_MAX)));
                return Err(error.hint(format!("the options are {}", MAPPING_OPTIONS.join(", "))));
            };
            if options.iter().any(|(other, _)| other == name) {
                return Err(self.given_twice(token, name));
            }
            self.expect(TokenKind::Eq)?;
            options.push((name.to_owned(), self.mqtt_value()?));
            if !self.take(TokenKind::Comma) {
                return self.expect(TokenKind::RightParen).map(|_| options);
            }
        }
    }

    fn payload_format(&mut self) -> Result<PayloadFormat> {
        let found = PayloadFormat::ALL.into_iter().find(|format| self.take_word(format.name()));
        found.ok_or_else(|| self.unexpected())
    }

    fn drop_mqtt(&mut self) -> Result<MqttStatement> {
        if self.take_word("DEVICE") {
            return Ok(MqttStatement::DropDevice { if_exists: self.if_exists()?, name: self.mqtt_name()? });
        }
        if self.take_word("SESSION") {
            let (if_exists, client_id) = (self.if_exists()?, self.identifier_or_string()?);
            let owner = if self.take_word("FOR") { Some(self.session_owner()?) } else { None };
            return Ok(MqttStatement::DropSession { if_exists, client_id, owner });
        }
        self.expect_word("MAPPING")?;
        Ok(MqttStatement::DropMapping { if_exists: self.if_exists()?, name: self.mqtt_name()? })
    }

    fn session_owner(&mut self) -> Result<SessionOwner> {
        if self.take_word("DEVICE") {
            return self.identifier_or_string().map(SessionOwner::Device);
        }
        if self.take_word("USER") {
            return self.identifier_or_string().map(SessionOwner::User);
        }
        self.expect_word("ANONYMOUS")?;
        Ok(SessionOwner::Anonymous)
    }

    /// `toward` is the word before the grantee.
    fn mqtt_grant(&mut self, toward: &str) -> Result<MqttStatement> {
        let publish = self.take_word("PUBLISH");
        if !publish {
            self.expect_word("SUBSCRIBE")?;
        }
        let token = self.peek();
        let filter = self.mqtt_filter()?;
        // A grant on `$devices/NAME` lets a gateway act for that device.
        if publish && filter.as_str().starts_with('$') && !filter.as_str().starts_with("$devices/") {
            let error = Error::with(Code::MqttTopic, "clients cannot publish to topics that start with $");
            return Err(error.at(self.place_of(token)));
        }
        self.expect_word(toward)?;
        // As the last word, DEVICE or USER is the name.
        let is_last = matches!(self.peek_at(1).kind, TokenKind::End | TokenKind::Semicolon);
        let kinds = [("DEVICE", GranteeKind::Device), ("USER", GranteeKind::User)];
        let kind = kinds.into_iter().find(|(word, _)| !is_last && self.take_word(word)).map(|(_, kind)| kind);
        let name = self.identifier_or_string()?;
        Ok(MqttStatement::Grant { give: toward == "TO", publish, filter, kind, name })
    }

    pub(super) fn identifier_or_string(&mut self) -> Result<String> {
        if self.at(TokenKind::Text) {
            return self.string();
        }
        if !self.at_any_name() {
            return Err(self.unexpected_name());
        }
        let token = self.bump();
        Ok(self.name_of(token))
    }

    /// The name of a device or mapping, which follows the rules for table names.
    fn mqtt_name(&mut self) -> Result<String> {
        let token = self.peek();
        let name = self.identifier_or_string()?;
        if check_name(&name, NameKind::Table).is_err() || name.contains(char::is_control) {
            let bytes_max = NameKind::Table.bytes_max();
            let hint = format!("use 1 to {bytes_max} bytes without control characters");
            return Err(self.invalid_at(token, "name").hint(hint));
        }
        Ok(name)
    }

    fn device_token(&mut self) -> Result<DeviceToken> {
        let token = self.peek();
        let text = self.string()?;
        if text.is_empty() || text.len() > TOKEN_BYTES_MAX || text.contains(char::is_control) {
            let hint =
                format!("use 1 to {TOKEN_BYTES_MAX} bytes without control characters, or leave it out");
            return Err(self.invalid_at(token, "token").hint(hint));
        }
        Ok(DeviceToken(text))
    }

    fn mqtt_filter(&mut self) -> Result<Filter> {
        let token = self.peek();
        Filter::try_from(self.string()?).map_err(|error| error.at(self.place_of(token)))
    }

    /// `(name = value, ..)`. A name may occur neither twice nor in `taken`. With `star`, an item may be `*`, which sets it.
    fn named_values(
        &mut self,
        count_max: usize,
        taken: &[(String, String)],
        mut star: Option<&mut bool>,
        value: impl Fn(&mut Self) -> Result<String>,
    ) -> Result<Vec<(String, String)>> {
        self.expect(TokenKind::LeftParen)?;
        let mut pairs: Vec<(String, String)> = Vec::new();
        loop {
            let token = self.peek();
            if let Some(star) = star.as_deref_mut().filter(|_| self.take(TokenKind::Star)) {
                if std::mem::replace(star, true) {
                    return Err(self.given_twice(token, "*"));
                }
            } else {
                let name = self.name(NameKind::Column)?;
                if pairs.iter().chain(taken).any(|(other, _)| *other == name) {
                    return Err(self.given_twice(token, &name));
                }
                if pairs.len() == count_max {
                    return Err(self
                        .invalid_at(token, "too many names")
                        .hint(format!("give at most {count_max}")));
                }
                self.expect(TokenKind::Eq)?;
                pairs.push((name, value(self)?));
            }
            if !self.take(TokenKind::Comma) {
                return self.expect(TokenKind::RightParen).map(|_| pairs);
            }
        }
    }

    /// A string, number or boolean, as text.
    fn mqtt_value(&mut self) -> Result<String> {
        let token = self.peek();
        let text = if self.at(TokenKind::Text) {
            self.string()?
        } else if self.take_word("TRUE") || self.take_word("FALSE") {
            self.text_of(token).to_ascii_lowercase()
        } else {
            let sign = if self.take(TokenKind::Minus) { "-" } else { "" };
            let number =
                if self.at(TokenKind::Float) { self.bump() } else { self.expect(TokenKind::Integer)? };
            format!("{sign}{}", self.text_of(number))
        };
        if text.len() > VALUE_BYTES_MAX {
            let hint = format!("use at most {VALUE_BYTES_MAX} bytes");
            return Err(self.invalid_at(token, "the value is too long").hint(hint));
        }
        Ok(text)
    }

    /// A template whose variables exist for the topics that `filter` matches.
    fn mapping_template(&mut self, filter: Option<&Filter>) -> Result<String> {
        let token = self.peek();
        let text = self.mqtt_value()?;
        let pieces = template::parse(&text)
            .map_err(|why| self.invalid_at(token, format_args!("the template {why}")))?;
        let Some(filter) = filter else { return Ok(text) };
        let levels =
            if filter.as_str().ends_with('#') { usize::MAX } else { filter.as_str().split('/').count() };
        for piece in pieces {
            let Piece::Variable(name) = piece else { continue };
            let hint = match template::topic_level(&name) {
                Some(level) if level >= levels => format!("the filter has {levels} levels, counted from 0"),
                None if name != "topic" && name != "clientId" => {
                    "use ${topic}, ${topic[n]} or ${clientId}, or $[field] for the payload".to_owned()
                }
                _ => continue,
            };
            return Err(self.invalid_at(token, format_args!("unknown variable ${{{name}}}")).hint(hint));
        }
        Ok(text)
    }

    fn table_template(&mut self, filter: Option<&Filter>) -> Result<String> {
        let token = self.peek();
        let text = self.mapping_template(filter)?;
        // Its fixed text, with one character for each placeholder.
        let sample =
            String::from_iter(template::parse(&text).into_iter().flatten().map(|piece| match piece {
                Piece::Literal(text) => text,
                Piece::Variable(_) | Piece::Field(_) => "x".to_owned(),
            }));
        if check_name(&sample, NameKind::Table).is_err() {
            let hint = format!("a table name has 1 to {} bytes", NameKind::Table.bytes_max());
            return Err(self.invalid_at(token, "TABLE cannot give a valid table name").hint(hint));
        }
        Ok(text)
    }

    fn given_twice(&self, token: Token, name: &str) -> Error {
        self.invalid_at(token, format_args!("{name} is given twice")).hint("give each name once")
    }

    fn invalid_at(&self, token: Token, what: impl std::fmt::Display) -> Error {
        let code = if self.is_about_source() {
            Code::IntegrationConfig
        } else if self.is_about_kafka_mapping() {
            Code::KafkaMappingInvalid
        } else {
            Code::MqttDefinition
        };
        Error::with(code, what).at(self.place_of(token))
    }

    fn place_of(&self, token: Token) -> Place {
        Place::of(self.sql, token.start)
    }
}
