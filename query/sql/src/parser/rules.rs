//! Statements on queues, rule chains and alarms. A chain's text can hold passwords, so errors do not quote it.

use model::Result;
use model::integration::SecretJson;
use model::rules::Uuid;

use super::{NameKind, Parser};
use crate::ast::{AlterQueue, IntegrationSetting, RuleStatement, ShowAlarms, ShowRules};
use crate::lexer::TokenKind;

impl Parser<'_> {
    /// `None` if the statement is of another kind.
    pub(super) fn rule_statement(&mut self) -> Result<Option<RuleStatement>> {
        Ok(Some(if self.take_words(&["CREATE", "QUEUE"]) {
            let (if_not_exists, name) = (self.if_not_exists()?, self.queue_name()?);
            RuleStatement::CreateQueue { if_not_exists, name, properties: self.with_clause()? }
        } else if self.take_words(&["ALTER", "QUEUE"]) {
            RuleStatement::AlterQueue { name: self.queue_name()?, change: self.alter_queue()? }
        } else if self.take_words(&["DROP", "QUEUE"]) {
            RuleStatement::DropQueue { if_exists: self.if_exists()?, name: self.queue_name()? }
        } else if self.take_words(&["CREATE", "RULE", "CHAIN"]) {
            self.create_chain(false)?
        } else if self.take_words(&["CREATE", "OR", "REPLACE", "RULE", "CHAIN"]) {
            self.create_chain(true)?
        } else if self.take_words(&["ALTER", "RULE", "CHAIN"]) {
            let name = self.name_or_string()?;
            self.expect_words(&["SET", "ROOT"], "write ALTER RULE CHAIN name SET ROOT [OF QUEUE queue]")?;
            let queue = self.take_words(&["OF", "QUEUE"]).then(|| self.queue_name()).transpose()?;
            RuleStatement::SetRoot { name, queue }
        } else if self.take_words(&["DROP", "RULE", "CHAIN"]) {
            RuleStatement::DropChain { if_exists: self.if_exists()?, name: self.name_or_string()? }
        } else if self.take_words(&["ACK", "ALARM"]) {
            RuleStatement::AckAlarm(self.alarm_id()?)
        } else if self.take_words(&["CLEAR", "ALARM"]) {
            RuleStatement::ClearAlarm(self.alarm_id()?)
        } else {
            return self.alert_statement();
        }))
    }

    /// What follows SHOW, or `None` if it is another form.
    pub(super) fn show_rules(&mut self) -> Result<Option<ShowRules>> {
        Ok(Some(if self.take_word("QUEUES") {
            ShowRules::Queues { like: self.like()? }
        } else if self.take_word("QUEUE") {
            let queue = self.queue_name()?;
            if self.take_word("PARTITIONS") {
                return Ok(Some(ShowRules::Partitions(queue)));
            }
            self.expect_words(&["EVENTS"], "write SHOW QUEUE name PARTITIONS, or SHOW QUEUE name EVENTS")?;
            ShowRules::Events { queue, kind: self.event_type()?, limit: self.row_limit()? }
        } else if self.take_dead_letters_of_queue() {
            ShowRules::DeadLetters { queue: self.queue_name()?, limit: self.row_limit()? }
        } else if self.take_words(&["RULE", "CHAINS"]) {
            ShowRules::Chains { like: self.like()? }
        } else if self.take_words(&["CREATE", "RULE", "CHAIN"]) {
            ShowRules::CreateChain(self.name_or_string()?)
        } else if self.take_word("ALERTS") {
            ShowRules::Alerts { like: self.like()? }
        } else if self.take_words(&["CREATE", "ALERT"]) {
            ShowRules::CreateAlert(self.alert_name()?)
        } else if self.take_word("ALARMS") {
            let states = [("ACTIVE", false), ("CLEARED", true)];
            let is_cleared = states.into_iter().find(|(word, _)| self.take_word(word)).map(|state| state.1);
            ShowRules::Alarms(ShowAlarms { is_cleared, like: self.like()?, limit: self.row_limit()? })
        } else {
            return Ok(None);
        }))
    }

    /// Whether the statement is about a rule chain, also if its verb is misspelled.
    pub(super) fn is_about_chain(&self) -> bool {
        let is_query = self.tokens.first().is_some_and(|first| self.is_word(*first, "SELECT"));
        let mut pairs = self.tokens.windows(2).take(4);
        !is_query
            && pairs
                .any(|pair| matches!(*pair, [a, b] if self.is_word(a, "RULE") && self.is_word(b, "CHAIN")))
    }

    /// Without a name after it, QUEUE is the name of an integration.
    pub(super) fn take_dead_letters_of_queue(&mut self) -> bool {
        let is_limit = self.is_word(self.peek_at(4), "LIMIT") && self.peek_at(5).kind == TokenKind::Integer;
        let has_name = !is_limit && !matches!(self.peek_at(4).kind, TokenKind::End | TokenKind::Semicolon);
        has_name && self.take_words(&["DEAD", "LETTERS", "FROM", "QUEUE"])
    }

    fn create_chain(&mut self, or_replace: bool) -> Result<RuleStatement> {
        let name = (!self.at_word("FROM")).then(|| self.name_or_string()).transpose()?;
        self.expect_words(&["FROM", "JSON"], "write CREATE RULE CHAIN [name] FROM JSON '..'")?;
        let file = SecretJson(self.string()?);
        Ok(RuleStatement::CreateChain { or_replace, name, file, options: self.with_clause()? })
    }

    fn alter_queue(&mut self) -> Result<AlterQueue> {
        if self.take_word("SET") {
            self.integration_settings().map(AlterQueue::Set)
        } else if self.take_words(&["BIND", "TOPIC"]) {
            let topic = self.name(NameKind::Topic)?;
            let kind = self.take_word("AS").then(|| self.string()).transpose()?;
            let from_earliest = self.take_words(&["FROM", "EARLIEST"]);
            if !from_earliest && self.take_word("FROM") {
                self.expect_words(&["LATEST"], "write FROM EARLIEST or FROM LATEST")?;
            }
            Ok(AlterQueue::Bind { topic, kind, from_earliest })
        } else if self.take_words(&["UNBIND", "TOPIC"]) {
            self.name(NameKind::Topic).map(AlterQueue::Unbind)
        } else if self.take_words(&["SKIP", "PARTITION"]) {
            let skip = self.integer().and_then(|partition| Ok((partition, self.skip_target()?)));
            let usage = "write SKIP PARTITION n TO VERSION v, or TO LATEST";
            let (partition, version) = skip.map_err(|error| error.hint(usage))?;
            Ok(AlterQueue::Skip { partition, version })
        } else {
            Err(self.unexpected().hint("write SET (..), BIND TOPIC, UNBIND TOPIC or SKIP PARTITION"))
        }
    }

    /// A queue's name keeps its case also without quotes.
    pub(super) fn queue_name(&mut self) -> Result<String> {
        if self.at(TokenKind::Word) {
            let token = self.bump();
            return Ok(self.text_of(token).to_owned());
        }
        self.name_or_string()
    }

    fn with_clause(&mut self) -> Result<Vec<IntegrationSetting>> {
        if self.take_word("WITH") { self.integration_settings() } else { Ok(Vec::new()) }
    }

    fn alarm_id(&mut self) -> Result<Uuid> {
        let token = self.peek();
        let id = self.string()?.parse().map_err(|error| self.placed_at(error, token));
        id.map_err(|error| error.hint("SHOW ALARMS lists the ids"))
    }

    pub(super) fn expect_words(&mut self, words: &[&str], usage: &str) -> Result<()> {
        words.iter().try_for_each(|word| self.expect_word(word)).map_err(|error| error.hint(usage))
    }
}
