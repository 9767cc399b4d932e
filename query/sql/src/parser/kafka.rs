//! Statements on Kafka mappings.

use model::Result;

use super::Parser;
use crate::ast::KafkaStatement;

const CREATE_USAGE: &str = "write CREATE KAFKA MAPPING [IF NOT EXISTS] name INTO ..";
const DROP_USAGE: &str = "write DROP KAFKA MAPPING [IF EXISTS] name";

impl Parser<'_> {
    /// `None` if the statement is of another kind.
    pub(super) fn kafka_statement(&mut self) -> Result<Option<KafkaStatement>> {
        if self.take_words(&["CREATE", "KAFKA"]) {
            let (if_not_exists, name) =
                self.kafka_mapping_name(Self::if_not_exists).map_err(|error| error.hint(CREATE_USAGE))?;
            let target = self.source_target()?;
            return Ok(Some(KafkaStatement::CreateMapping { if_not_exists, name, target }));
        }
        if self.take_words(&["DROP", "KAFKA"]) {
            let (if_exists, name) =
                self.kafka_mapping_name(Self::if_exists).map_err(|error| error.hint(DROP_USAGE))?;
            return Ok(Some(KafkaStatement::DropMapping { if_exists, name }));
        }
        Ok(None)
    }

    /// Whether the statement creates or drops a Kafka mapping.
    pub(super) fn is_about_kafka_mapping(&self) -> bool {
        self.tokens.get(1).is_some_and(|noun| self.is_word(*noun, "KAFKA"))
    }

    /// `MAPPING [condition] name`
    fn kafka_mapping_name(&mut self, condition: fn(&mut Self) -> Result<bool>) -> Result<(bool, String)> {
        self.expect_word("MAPPING")?;
        Ok((condition(self)?, self.identifier_or_string()?))
    }
}
