//! CREATE TOPIC and RELOAD TOPIC.

use super::{Expr, ObjectName, Query};

/// CREATE TOPIC.
#[derive(Clone, Debug, PartialEq)]
pub struct CreateTopic {
    /// IF NOT EXISTS
    pub if_not_exists: bool,
    /// Name.
    pub name: String,
    /// WITH META, ONLY META or neither.
    pub meta: TopicMeta,
    /// What it reads.
    pub source: TopicSource,
    /// The statement as written, for SHOW.
    pub sql: String,
}

/// RELOAD TOPIC.
#[derive(Clone, Debug, PartialEq)]
pub struct ReloadTopic {
    /// IF EXISTS
    pub if_exists: bool,
    /// Name.
    pub name: String,
    /// What it reads from now on.
    pub query: Box<Query>,
    /// The statement as written, for SHOW.
    pub sql: String,
}

/// Which kinds of records a topic shows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum TopicMeta {
    /// Rows.
    #[default]
    Without,
    /// WITH META: rows and events.
    With,
    /// ONLY META: events.
    Only,
}

/// What a topic reads.
#[derive(Clone, Debug, PartialEq)]
pub enum TopicSource {
    /// AS SELECT
    Query(Box<Query>),
    /// AS STABLE .. [WHERE ..]
    Stable {
        /// Super table.
        name: ObjectName,
        /// On tags and tbname.
        filter: Option<Expr>,
    },
    /// AS DATABASE
    Database(String),
}
