//! Which statement it is, and the short ones.

use model::{Result, SqlDialect};

use super::no_effect::NoEffect;
use super::{NameKind, Parsed, Parser};
use crate::ast::{IntegrationStatement, RuleStatement, Statement};
use crate::lexer::TokenKind;

impl Parser<'_> {
    pub(super) fn statement_with_notes(&mut self) -> Result<Parsed> {
        let statement = self.statement()?;
        if let Some(slip) = super::misread_duration(self.sql, self.dialect) {
            self.remark(slip.note());
        }
        Ok(Parsed { statement, notes: self.notes(), has_postgres_syntax: self.has_postgres_syntax })
    }

    /// One statement.
    pub(super) fn statement(&mut self) -> Result<Statement> {
        if self.at_query() {
            return Ok(Statement::Query(Box::new(self.outermost_query()?)));
        }
        if self.dialect == SqlDialect::Standard {
            self.refuse_standard_statement()?;
        }
        let first = self.peek();
        self.refuse_unsupported_statement()?;
        if first.kind != TokenKind::Word {
            return Err(self.unexpected());
        }
        if let Some(statement) = self.stream_statement()? {
            return Ok(Statement::Stream(Box::new(statement)));
        }
        if let Some(statement) = self.cluster_statement()? {
            return Ok(Statement::Cluster(statement));
        }
        if let Some(statement) = self.integration_statement()? {
            return Ok(Statement::Integration(statement));
        }
        if let Some(statement) = self.rule_statement()? {
            return Ok(Statement::Rules(statement));
        }
        if let Some(statement) = self.mqtt_statement()? {
            return Ok(Statement::Mqtt(Box::new(statement)));
        }
        if let Some(statement) = self.kafka_statement()? {
            return Ok(Statement::Kafka(Box::new(statement)));
        }
        if let Some(statement) = self.dashboard_statement()? {
            return Ok(Statement::Dashboard(statement));
        }
        match self.text_of(first).to_ascii_uppercase().as_str() {
            "CREATE" => self.create(),
            "DROP" if self.at_words(&["DROP", "DAMAGED"]) => self.drop_damaged_file(),
            "DROP" => self.drop_statement(),
            "ALTER" => self.alter(),
            "SHOW" => self.show(),
            "SET" => self.set(),
            "USE" => {
                self.bump();
                self.name(NameKind::Database).map(Statement::Use)
            }
            "FLUSH" => {
                self.bump();
                self.expect_word("DATABASE")?;
                self.name(NameKind::Database).map(Statement::FlushDatabase)
            }
            "CHECK" => {
                self.bump();
                self.expect_word("DATABASE")?;
                self.name(NameKind::Database).map(Statement::CheckDatabase)
            }
            "CONFIRM" => self.confirm_clock(),
            "SCRUB" => self.scrub(),
            "SSMIGRATE" | "S3MIGRATE" => self.migrate_database(),
            "COMPACT" => self.compact(),
            "TRIM" => self.trim_database(),
            "RELOAD" => self.reload_topic(),
            "RETRY" => self.retry_dead_letters(),
            "KILL" => {
                self.bump();
                if self.take_word("QUERY") {
                    return self.string().map(Statement::KillQuery);
                }
                self.expect_word("COMPACT")?;
                self.integer().map(Statement::KillCompact)
            }
            "DESCRIBE" | "DESC" => {
                self.bump();
                self.object_name(NameKind::Table).map(Statement::Describe)
            }
            "DELETE" => self.delete(),
            "TRUNCATE" if self.is_standard() => self.truncate(),
            "EXPLAIN" => self.explain(),
            "GRANT" => self.grant("TO"),
            "REVOKE" => self.grant("FROM"),
            "RESET" => {
                self.bump();
                self.expect_word("QUERY")?;
                self.ignore("RESET QUERY CACHE", NoEffect::QueryCache);
                self.expect_word("CACHE").map(|()| Statement::ResetQueryCache)
            }
            _ => Err(self.unexpected()),
        }
    }

    fn create(&mut self) -> Result<Statement> {
        self.bump();
        let or_replace = self.take_words(&["OR", "REPLACE", "VIEW"]);
        if or_replace || self.take_word("VIEW") {
            return self.create_view(or_replace);
        }
        if self.take_word("DATABASE") || (self.is_standard() && self.take_word("SCHEMA")) {
            return self.create_database();
        }
        if self.take_word("STABLE") {
            return self.create_stable();
        }
        if self.take_word("TABLE") {
            return self.create_table();
        }
        if self.take_word("TOPIC") {
            return self.create_topic();
        }
        if self.take_word("USER") {
            return self.create_user();
        }
        if self.take_word("TOKEN") {
            return self.create_token();
        }
        if self.take_word("INDEX") {
            return self.create_index();
        }
        Err(self.unexpected())
    }

    fn drop_statement(&mut self) -> Result<Statement> {
        self.bump();
        if self.take_word("DATABASE") {
            let if_exists = self.if_exists()?;
            let name = self.name(NameKind::Database)?;
            self.refuse_word(
                "FORCE",
                "DROP DATABASE .. FORCE",
                "drop its topics and streams, and leave out FORCE",
            )?;
            return Ok(Statement::DropDatabase { if_exists, name });
        }
        if self.take_word("STABLE") {
            let if_exists = self.if_exists()?;
            let name = self.object_name(NameKind::Table)?;
            return Ok(Statement::DropStable { if_exists, name, cascades: self.cascades() });
        }
        if self.take_word("TABLE") {
            return self.drop_tables();
        }
        if self.take_word("VIEW") {
            return self.drop_view();
        }
        if self.take_word("INDEX") {
            return self.drop_index();
        }
        if self.take_word("TOPIC") {
            let if_exists = self.if_exists()?;
            let force = self.take_word("FORCE");
            return Ok(Statement::DropTopic { if_exists, force, name: self.name(NameKind::Topic)? });
        }
        if self.take_words(&["CONSUMER", "GROUP"]) {
            return self.drop_consumer_group();
        }
        if self.take_word("USER") {
            let if_exists = self.if_exists()?;
            return Ok(Statement::DropUser { if_exists, name: self.name(NameKind::User)? });
        }
        if self.take_word("TOKEN") {
            let if_exists = self.if_exists()?;
            return Ok(Statement::DropToken { if_exists, name: self.name(NameKind::Token)? });
        }
        Err(self.unexpected())
    }

    fn alter(&mut self) -> Result<Statement> {
        self.bump();
        if self.take_word("DATABASE") {
            return self.alter_database();
        }
        if self.take_word("STABLE") {
            return self.alter_table(true);
        }
        if self.take_words(&["TABLE", "USING"]) {
            return self.set_tags_using();
        }
        if self.take_word("TABLE") {
            return self.alter_table(false);
        }
        if self.take_word("USER") {
            return self.alter_user();
        }
        if self.take_word("TOKEN") {
            return self.alter_token();
        }
        if self.take_words(&["ALL", "DNODES"]) {
            return self.alter_config();
        }
        Err(self.unexpected())
    }

    /// `'name' ['value']`, or both in one string.
    fn alter_config(&mut self) -> Result<Statement> {
        let first = self.string()?;
        if self.at(TokenKind::Text) {
            return Ok(Statement::AlterConfig { name: first, value: self.string()? });
        }
        let (name, value) = first.split_once(' ').unwrap_or((&first, ""));
        Ok(Statement::AlterConfig { name: name.into(), value: value.trim().into() })
    }

    fn retry_dead_letters(&mut self) -> Result<Statement> {
        self.bump();
        if self.take_dead_letters_of_queue() {
            return Ok(Statement::Rules(RuleStatement::RetryDeadLetters { queue: self.queue_name()? }));
        }
        self.expect_words(&["DEAD", "LETTERS", "FROM"], "write RETRY DEAD LETTERS FROM [QUEUE] name")?;
        Ok(Statement::Integration(IntegrationStatement::RetryDeadLetters(self.integration_name()?)))
    }

    fn delete(&mut self) -> Result<Statement> {
        self.bump();
        self.expect_word("FROM")?;
        let table = self.object_name(NameKind::Table)?;
        let filter = if self.take_word("WHERE") { Some(self.expr()?) } else { None };
        self.refuse_word(
            "SECURE_DELETE",
            "SECURE_DELETE",
            "leave it out, and run COMPACT DATABASE afterwards",
        )?;
        Ok(Statement::Delete { table, filter })
    }

    fn truncate(&mut self) -> Result<Statement> {
        self.bump();
        self.take_word("TABLE");
        Ok(Statement::Delete { table: self.object_name(NameKind::Table)?, filter: None })
    }

    fn explain(&mut self) -> Result<Statement> {
        self.bump();
        let analyze = self.take_word("ANALYZE");
        if self.take_word("VERBOSE") && !self.take_word("FALSE") {
            self.expect_word("TRUE")?;
            self.ignore("VERBOSE", NoEffect::Explain);
        }
        if self.take_word("RATIO") {
            if !self.take(TokenKind::Float) {
                self.expect(TokenKind::Integer)?;
            }
            self.ignore("RATIO", NoEffect::Explain);
        }
        Ok(Statement::Explain { analyze, query: Box::new(self.outermost_query()?) })
    }
}
