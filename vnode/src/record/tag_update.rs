//! The parts of a Meta record that changes the tags of several children.

use std::sync::Arc;

use model::{SchemaVersion, TableUid, Value};
use serde::{Deserialize, Serialize};

use super::meta::TagChange;

/// The new tags of one child.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct UpdatedChild {
    /// The child.
    pub uid: TableUid,
    /// Its name.
    pub name: String,
    /// Its super table.
    pub stable: TableUid,
    /// The schema that `tags` are in the order of.
    pub schema_version: SchemaVersion,
    /// All its tags after the change.
    pub tags: Arc<[Value]>,
    /// What changed, in the order of the statement.
    pub changes: Vec<TagChange>,
}

/// What the events of `ALTER TABLE USING` tell about the statement.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TagsUsing {
    /// The name of the super table.
    pub stable: String,
    /// The tags whose values come from REGEXP_REPLACE.
    pub replacements: Vec<TagReplacement>,
}

/// The arguments of a REGEXP_REPLACE.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TagReplacement {
    /// The tag's name.
    pub tag: String,
    /// The regular expression.
    pub pattern: String,
    /// What each match became.
    pub replacement: String,
}
