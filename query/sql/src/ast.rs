//! What the parser makes of a statement: names and structure, nothing resolved.
//!
//! Names are as they count: folded to lower case unless they were quoted with backticks. INSERT has no tree, its
//! parser writes columns directly (see [`crate::insert`]).

mod cluster;
mod dashboard;
mod expr;
mod integration;
mod kafka;
mod materialized_view;
mod mentions;
mod mqtt;
mod number_uses;
mod policies;
mod query;
mod rejected;
mod rewrite;
mod rules;
mod show;
mod slip;
mod source;
mod standard;
mod statement;
mod stream;
mod table;
mod topic;
mod traverse;
mod walk;
mod window;

use std::fmt;

use model::Place;

pub use cluster::{ClusterStatement, DnodeName, DropMode};
pub use dashboard::DashboardStatement;
pub use expr::{BinaryOp, Expr, Frame, FrameBound, SubqueryKind, WindowSpec};
pub use expr::{JSON_CONTAINS, JSON_MEMBER};
pub use integration::{
    AlterIntegration, CreateIntegration, IntegrationSetting, IntegrationSource, IntegrationStatement,
    ShowIntegration,
};
pub use kafka::KafkaStatement;
pub use materialized_view::{CreateMaterializedView, ViewQuery, ViewSelect, ViewTerm};
pub use mentions::Mentions;
pub use model::source::PayloadFormat;
pub use mqtt::{
    CreateMqttDevice, CreateMqttMapping, DeviceToken, GranteeKind, MqttStatement, SessionOwner, ShowMqtt,
};
pub use query::{JoinKind, Limit, OrderBy, PartitionBy, Query, Select, SelectItem, SetExpr, TableRef};
pub use rejected::{REJECTED_TEXT_COLUMNS, RejectedCondition, ShowRejected};
pub use rewrite::Rewriter;
pub use rules::{
    AlertHours, AlertSelect, AlterQueue, CreateAlert, HoldEnd, RuleStatement, ShowAlarms, ShowRules,
};
pub use show::{Show, ShowTableKind, ShownTag};
pub use slip::{EARLY_TICKS_END, Slip, SlipFinder, SlipKind};
pub use source::{AlterSource, CreateSource, ShowSource, SourceStatement, SourceTarget};
pub use standard::{StandardQuery, UNNAMED, cast_name, span_place};
pub use statement::{Compact, Right, Statement, TimeText, TokenOptions};
pub use stream::{CreateStream, StreamStatement, StreamTag, Translation};
pub use table::{
    AlterTable, ColumnSpec, CreateChild, DropTable, NewTag, SetTags, TableOptions, TagLiteral, first_schema,
};
pub use topic::{CreateTopic, ReloadTopic, TopicMeta, TopicSource};
pub use traverse::relations_named;
pub use walk::{any, walk};
pub use window::{Fill, InterpRange, Surround, TrueFor, Window, WindowDuration};

/// `[db.]name`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ObjectName {
    /// The database, if named.
    pub database: Option<String>,
    /// The object.
    pub name: String,
    /// Where it stands.
    pub at: At,
}

impl ObjectName {
    /// PostgreSQL's default schema.
    pub const PUBLIC: &'static str = "public";

    /// A name that nobody wrote.
    #[must_use]
    pub fn new(database: Option<&str>, name: impl Into<String>) -> Self {
        Self { database: database.map(str::to_owned), name: name.into(), at: At::default() }
    }

    /// The database that it names, or else the `current` one. To PostgreSQL's clients, that is also the schema `public`.
    #[must_use]
    pub fn database_or<'a>(&'a self, current: Option<&'a str>, public_is_current: bool) -> Option<&'a str> {
        match self.database.as_deref() {
            Some(Self::PUBLIC) if public_is_current && current.is_some() => current,
            named => named.or(current),
        }
    }
}

impl fmt::Display for ObjectName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.database {
            Some(database) => write!(f, "{database}.{}", self.name),
            None => f.write_str(&self.name),
        }
    }
}

/// Where in the statement something stands, so that an error can tell; `None` for what nobody wrote. It is no part of
/// what is meant: any two are equal, and the same column in two places is the same expression.
#[derive(Clone, Copy, Debug, Default)]
pub struct At(pub Option<Place>);

impl PartialEq for At {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for At {}
