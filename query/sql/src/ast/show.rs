//! The SHOW statements.

use super::{ObjectName, ShowIntegration, ShowMqtt, ShowRejected, ShowRules};

/// SHOW.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "each is the statement of the same words")]
pub enum Show {
    Databases {
        user: bool,
        system: bool,
    },
    Stables {
        database: Option<String>,
        like: Option<String>,
    },
    Tables {
        kind: Option<ShowTableKind>,
        database: Option<String>,
        like: Option<String>,
    },
    CreateDatabase(String),
    CreateTable(ObjectName),
    CreateStable(ObjectName),
    CreateTopic(String),
    CreateView(ObjectName),
    CreateStream(ObjectName),
    CreateMaterializedView(ObjectName),
    Tags(ObjectName),
    /// Names of tags, or `tbname`, each with its alias; all in order where there are none.
    TableTags {
        tags: Vec<ShownTag>,
        stable: ObjectName,
    },
    Vgroups {
        database: Option<String>,
    },
    Integration(ShowIntegration),
    Mqtt(ShowMqtt),
    KafkaMappings,
    Dashboards,
    CreateDashboard(String),
    Rules(ShowRules),
    /// REJECTED VALUES
    Rejected(Box<ShowRejected>),
    Topics,
    Consumers,
    Subscriptions {
        like: Option<String>,
    },
    Users,
    UserPrivileges,
    /// TOKENS
    Tokens,
    Variables {
        like: Option<String>,
    },
    Compacts,
    Compact(u64),
    /// A form that lists this system table whole, such as SHOW DNODES.
    SystemTable(&'static str),
    Functions,
    Streams {
        database: Option<String>,
    },
    Indexes(ObjectName),
    Views {
        database: Option<String>,
        like: Option<String>,
    },
    Tsmas {
        database: Option<String>,
    },
    Vnodes {
        dnode: u64,
    },
    DnodeVariables {
        dnode: u64,
        like: Option<String>,
    },
    Transaction(u64),
    ClusterAlive,
    Alive {
        database: Option<String>,
    },
    DiskInfo {
        database: Option<String>,
    },
    TableDistributed(ObjectName),
}

/// The word before TABLES in SHOW.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum ShowTableKind {
    Normal,
    Child,
    Virtual,
}

/// An item of SHOW TABLE TAGS.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShownTag {
    /// The name of a tag or pseudo column.
    pub name: String,
    /// Whether it is `tbname` or `_tags` without backticks.
    pub is_pseudo: bool,
    /// The name of its column in the result.
    pub alias: Option<String>,
}
