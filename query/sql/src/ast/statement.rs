//! The statements.

use model::{DatabaseChange, DatabaseOptions, DnodeId, SqlDialect, Zone};

use super::{
    AlterTable, ClusterStatement, ColumnSpec, CreateChild, CreateTopic, DashboardStatement, DropTable, Expr,
    IntegrationStatement, KafkaStatement, MqttStatement, ObjectName, Query, ReloadTopic, RuleStatement,
    SetTags, Show, StreamStatement, TableOptions,
};

/// One statement.
#[derive(Clone, Debug, PartialEq)]
pub enum Statement {
    /// CREATE DATABASE
    CreateDatabase {
        /// IF NOT EXISTS
        if_not_exists: bool,
        /// Name.
        name: String,
        /// Options as given; the rest are defaults.
        options: Box<DatabaseOptions>,
        /// WAL_UNREAD_PERIOD for a cluster whose level has that option: from an executable comment, or the default. `None`
        /// leaves `options` as they are.
        implied_unread_period_s: Option<i64>,
    },
    /// ALTER DATABASE: the changes in the order given.
    AlterDatabase {
        /// Name.
        name: String,
        /// Each applied to the options in force; ranges are checked by the parser.
        changes: Vec<DatabaseChange>,
    },
    /// DROP DATABASE
    DropDatabase {
        /// IF EXISTS
        if_exists: bool,
        /// Name.
        name: String,
    },
    /// USE
    Use(String),
    /// SET sql_dialect
    SetDialect(SqlDialect),
    /// SET TIMEZONE; `None` for the server's zone.
    SetZone(Option<Zone>),
    /// FLUSH DATABASE
    FlushDatabase(String),
    /// TRIM DATABASE
    TrimDatabase(String),
    /// CHECK DATABASE
    CheckDatabase(String),
    /// DROP DAMAGED FILE
    DropDamagedFile {
        /// The name or path of a data file.
        file: String,
        /// ON VGROUP
        vgroup: model::VgroupId,
        /// DRY RUN: only shows what would be lost.
        is_dry_run: bool,
    },
    /// CONFIRM CLOCK, for one dnode or for all.
    ConfirmClock(Option<DnodeId>),
    /// SCRUB
    Scrub {
        /// ON DNODE; `None` for all.
        dnode: Option<DnodeId>,
        /// WITH OBJECTS: also reads the objects in the cold store.
        reads_objects: bool,
    },
    /// SSMIGRATE DATABASE
    MigrateDatabase {
        /// Name.
        name: String,
        /// TO LOCAL: brings the files back from the cold store.
        is_to_local: bool,
    },
    /// COMPACT DATABASE or COMPACT VGROUPS
    Compact(Compact),
    /// KILL COMPACT
    KillCompact(u64),
    /// KILL QUERY, with a `kill_id` of SHOW QUERIES
    KillQuery(String),
    /// TRIM DATABASE .. WAL
    TrimDatabaseWal(String),
    /// CREATE STABLE, or CREATE TABLE with TAGS
    CreateStable {
        /// IF NOT EXISTS
        if_not_exists: bool,
        /// Name.
        name: ObjectName,
        /// Data columns.
        columns: Vec<ColumnSpec>,
        /// Tags.
        tags: Vec<ColumnSpec>,
        /// Options.
        options: TableOptions,
    },
    /// CREATE TABLE without TAGS
    CreateTable {
        /// IF NOT EXISTS
        if_not_exists: bool,
        /// Name.
        name: ObjectName,
        /// Data columns.
        columns: Vec<ColumnSpec>,
        /// Options.
        options: TableOptions,
    },
    /// CREATE TABLE .. USING .., one or many
    CreateChildren(Vec<CreateChild>),
    /// DROP TABLE, one or many
    DropTables(Vec<DropTable>),
    /// DROP STABLE
    DropStable {
        /// IF EXISTS
        if_exists: bool,
        /// Name.
        name: ObjectName,
        /// CASCADE: the views that read it are dropped too.
        cascades: bool,
    },
    /// ALTER TABLE or ALTER STABLE
    AlterTable {
        /// Written as ALTER STABLE: the name must be a super table.
        stable: bool,
        /// Name.
        name: ObjectName,
        /// What.
        change: AlterTable,
    },
    /// ALTER TABLE .. SET TAG of several child tables
    SetTags(Box<SetTags>),
    /// CREATE INDEX. The index's name is not kept.
    CreateIndex {
        /// Super table.
        stable: ObjectName,
        /// Tag.
        tag: String,
    },
    /// DROP INDEX
    DropIndex,
    /// DESCRIBE
    Describe(ObjectName),
    /// DELETE
    Delete {
        /// Table.
        table: ObjectName,
        /// WHERE.
        filter: Option<Expr>,
    },
    /// SELECT or UNION
    Query(Box<Query>),
    /// EXPLAIN
    Explain {
        /// ANALYZE
        analyze: bool,
        /// Of.
        query: Box<Query>,
    },
    /// CREATE VIEW
    CreateView {
        /// OR REPLACE
        or_replace: bool,
        /// Name.
        name: ObjectName,
        /// What it reads.
        query: Box<Query>,
        /// The query alone, as written.
        text: String,
    },
    /// DROP VIEW
    DropView {
        /// IF EXISTS
        if_exists: bool,
        /// Name.
        name: ObjectName,
        /// CASCADE: the views that read it are dropped too.
        cascades: bool,
    },
    /// CREATE TOPIC
    CreateTopic(CreateTopic),
    /// RELOAD TOPIC
    ReloadTopic(ReloadTopic),
    /// DROP TOPIC
    DropTopic {
        /// IF EXISTS
        if_exists: bool,
        /// FORCE
        force: bool,
        /// Name.
        name: String,
    },
    /// DROP CONSUMER GROUP
    DropConsumerGroup {
        /// IF EXISTS
        if_exists: bool,
        /// FORCE
        force: bool,
        /// Group.
        group: String,
        /// Topic.
        topic: String,
    },
    /// SHOW ..
    Show(Show),
    /// CREATE USER
    CreateUser {
        /// IF NOT EXISTS
        if_not_exists: bool,
        /// Name.
        name: String,
        /// Password in clear text; never logged.
        password: String,
        /// SYSINFO
        sysinfo: bool,
        /// CREATEDB
        createdb: bool,
    },
    /// ALTER USER, with at least one change.
    AlterUser {
        /// Name.
        name: String,
        /// PASS, in clear text; never logged.
        password: Option<String>,
        /// ENABLE
        enable: Option<bool>,
        /// SYSINFO
        sysinfo: Option<bool>,
        /// CREATEDB
        createdb: Option<bool>,
    },
    /// CREATE TOKEN
    CreateToken {
        /// IF NOT EXISTS
        if_not_exists: bool,
        /// Name.
        name: String,
        /// FROM USER
        user: String,
        /// The options given.
        options: TokenOptions,
    },
    /// ALTER TOKEN
    AlterToken {
        /// Name.
        name: String,
        /// At least one is given.
        options: TokenOptions,
    },
    /// DROP TOKEN
    DropToken {
        /// IF EXISTS
        if_exists: bool,
        /// Name.
        name: String,
    },
    /// DROP USER
    DropUser {
        /// IF EXISTS
        if_exists: bool,
        /// Name.
        name: String,
    },
    /// GRANT and REVOKE
    Grant {
        /// GRANT, else REVOKE.
        give: bool,
        /// What.
        right: Right,
        /// To or from whom.
        user: String,
    },
    /// A statement on dnodes, mnodes or the placement of vgroups.
    Cluster(ClusterStatement),
    /// A statement that changes or checks an integration.
    Integration(IntegrationStatement),
    /// A statement that changes MQTT devices, mappings or grants.
    Mqtt(Box<MqttStatement>),
    /// A statement that changes a Kafka mapping.
    Kafka(Box<KafkaStatement>),
    /// A statement that changes a queue, a rule chain or an alarm.
    Rules(RuleStatement),
    /// A statement that changes a dashboard.
    Dashboard(DashboardStatement),
    /// A statement that changes a stream.
    Stream(Box<StreamStatement>),
    /// RESET QUERY CACHE: succeeds and does nothing.
    ResetQueryCache,
    /// ALTER ALL DNODES 'name' 'value'; the value is empty where none was given.
    AlterConfig {
        /// Setting.
        name: String,
        /// Value.
        value: String,
    },
}

impl Statement {
    /// Whether it is a DROP with CASCADE.
    #[must_use]
    pub fn cascades(&self) -> bool {
        match self {
            Self::DropTables(tables) => tables.iter().any(|table| table.cascades),
            Self::DropStable { cascades, .. } | Self::DropView { cascades, .. } => *cascades,
            _ => false,
        }
    }
}

/// The options of CREATE TOKEN and ALTER TOKEN.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TokenOptions {
    /// ENABLE
    pub enable: Option<bool>,
    /// TTL
    pub ttl_days: Option<u64>,
    /// PROVIDER
    pub provider: Option<String>,
    /// EXTRA_INFO
    pub extra_info: Option<String>,
}

/// A right of GRANT and REVOKE.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Right {
    /// SUBSCRIBE ON topic
    Subscribe(String),
    /// READ, WRITE or ALL on `db.*`, or on `*.*` where there is no name.
    Database {
        /// Database.
        name: Option<String>,
        /// READ
        read: bool,
        /// WRITE
        write: bool,
    },
    /// READ on one table or view, or on `db.*` with a condition.
    Tables {
        /// Database.
        database: String,
        /// The super table, table or view; `None` for `db.*`.
        table: Option<String>,
        /// WITH. REVOKE has none.
        condition: Option<model::grant::TagCondition>,
        /// The grantee is the keyword PUBLIC, and no user.
        is_public: bool,
    },
    /// CREATE INTEGRATION
    CreateIntegration,
}

/// What COMPACT merges.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Compact {
    /// Database; `None` for the current one.
    pub database: Option<String>,
    /// VGROUPS IN; `None` for all.
    pub vgroups: Option<Vec<u64>>,
    /// START WITH
    pub start: Option<TimeText>,
    /// END WITH
    pub end: Option<TimeText>,
}

/// A time as it is written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TimeText {
    /// Without quotes.
    pub text: String,
    /// Whether it stood in quotes.
    pub quoted: bool,
}
