//! Statements on sources.

use model::integration::{SecretJson, SinkType};
use model::source::Mapping;

use super::{At, IntegrationSetting};

/// A statement that changes or checks a source. A `String` is the source's name.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the fields repeat the statement")]
pub enum SourceStatement {
    /// CREATE SOURCE name
    Create(CreateSource),
    /// CREATE SOURCE FROM JSON
    SaveJson { entity: SecretJson, check: bool },
    /// CHECK SOURCE FROM JSON
    CheckJson(SecretJson),
    /// ALTER SOURCE
    Alter { name: String, change: AlterSource, check: bool },
    /// ENABLE SOURCE
    Enable(String),
    /// DISABLE SOURCE
    Disable(String),
    /// RESTART SOURCE
    Restart(String),
    /// CHECK SOURCE name
    Check(String),
    /// DROP SOURCE
    Drop { if_exists: bool, name: String },
}

/// CREATE SOURCE name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CreateSource {
    /// IF NOT EXISTS
    pub if_not_exists: bool,
    /// Name.
    pub name: String,
    /// TYPE, one of [`SinkType::SOURCES`].
    pub kind: SinkType,
    /// DISABLED
    pub disabled: bool,
    /// CHECK
    pub check: bool,
    /// The WITH before INTO.
    pub settings: Vec<IntegrationSetting>,
    /// INTO and all that follows.
    pub target: SourceTarget,
}

/// Where a source writes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SourceTarget {
    /// `None` for the current database.
    pub database: Option<String>,
    /// `None` for FORMAT LINE. Its templates are well formed, but their variables are not checked yet.
    pub mapping: Option<Mapping>,
    /// The last WITH. The names are those of [`model::mqtt::MAPPING_OPTIONS`], and the values are not checked yet.
    pub options: Vec<(String, String)>,
    /// Where the name after INTO stands.
    pub at: At,
}

/// A change of ALTER SOURCE.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AlterSource {
    /// SET
    Set(Vec<IntegrationSetting>),
    /// UNSET
    Unset(Vec<String>),
    /// INTO
    Target(SourceTarget),
    /// RENAME TO
    Rename(String),
}

/// The forms of SHOW for sources. A `String` is a source's name.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the fields repeat the statement")]
pub enum ShowSource {
    /// SHOW SOURCES
    List { like: Option<String> },
    /// SHOW CREATE SOURCE
    Create(String),
    /// SHOW CREATE SOURCE .. AS JSON
    Json(String),
    /// SHOW SOURCE .. EVENTS. `kind` is in upper case.
    Events { name: String, kind: Option<String>, limit: Option<u64> },
}
