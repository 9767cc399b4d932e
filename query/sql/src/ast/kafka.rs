//! Statements on the mappings that Kafka producers write to.

use super::SourceTarget;

/// A statement that changes a Kafka mapping.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the fields repeat the statement that the variant is named after")]
pub enum KafkaStatement {
    /// CREATE KAFKA MAPPING. The characters of the name are not checked yet.
    CreateMapping { if_not_exists: bool, name: String, target: SourceTarget },
    /// DROP KAFKA MAPPING
    DropMapping { if_exists: bool, name: String },
}
