//! Statements of TDengine and PostgreSQL that Tidemark does not have. Each is refused by name, with a remedy.

use model::Result;

use super::Parser;

pub(super) const NO_VIRTUAL_TABLES: &str = "create a view that joins the source tables on their timestamps";
pub(super) const NO_NORMAL_TAGS: &str = "create a super table with these tags, and the table as its child";
pub(super) const NO_HYPERTABLES: &str = "every table is partitioned by time already, and holds one series; for many \
    devices, create a super table, as in CREATE STABLE m (ts timestamptz, v float8) TAGS (device text)";
pub(super) const NO_RENAME: &str =
    "create the table under the new name, copy the rows with INSERT INTO .. SELECT, and drop the old one";
pub(super) const WEEKS: &str =
    "weeks begin on Thursday; INTERVAL(1w, 4d) begins them on Monday, and INTERVAL(1w, 3d) on Sunday";
const NO_FUNCTIONS: &str = "use the built-in functions, a view, or a script in a rule chain";
const NO_ROLLUPS: &str =
    "queries work without it; to keep aggregates in a table, use CREATE MATERIALIZED VIEW";
const NO_ROLES: &str = "grant READ, WRITE or SUBSCRIBE to each user";
const NO_TRANSACTIONS: &str = "there are no transactions: each statement takes effect by itself";
const NO_OTHER_SOURCES: &str = "load the data with `tidemark import`, or from a broker with CREATE SOURCE";
const NO_ENCRYPTION: &str = "encrypt the file system of the data directory";
const NO_ANALYTICS: &str = "read the rows over Flight SQL, and analyze them in the client";
const NO_SCANS: &str = "use SCRUB, CHECK DATABASE, or `tidemark verify`";
const EVERY_NODE_QUERIES: &str = "leave it out: every dnode runs queries";
const NO_STREAM_NODES: &str = "leave it out: streams run without an snode";
const NO_BRIDGE_NODES: &str = "start the server with --mqtt instead";
const TOKENS: &str = "use a password or CREATE TOKEN";
const SETTINGS: &str = "use ALTER ALL DNODES, or the configuration file";
const BY_ITSELF: &str = "it ends by itself; KILL QUERY and KILL COMPACT are supported";

/// The first words, the name in the error, and the remedy. A form comes before any that is a prefix of it.
#[rustfmt::skip]
const STATEMENTS: &[(&[&str], &str, &str)] = &[
    (&["SHOW", "MATERIALIZED"], "SHOW MATERIALIZED VIEWS", "SHOW STREAMS lists each one as database.name"),
    (&["ALTER", "MATERIALIZED"], "ALTER MATERIALIZED VIEW", "ALTER STABLE sets its KEEP; for another query, use CREATE OR REPLACE MATERIALIZED VIEW"),
    (&["CREATE", "OR", "REPLACE", "FUNCTION"], "CREATE FUNCTION", NO_FUNCTIONS),
    (&["CREATE", "OR", "REPLACE", "AGGREGATE"], "CREATE FUNCTION", NO_FUNCTIONS),
    (&["CREATE", "FUNCTION"], "CREATE FUNCTION", NO_FUNCTIONS),
    (&["CREATE", "AGGREGATE"], "CREATE FUNCTION", NO_FUNCTIONS),
    (&["CREATE", "RECURSIVE", "TSMA"], "CREATE TSMA", NO_ROLLUPS),
    (&["CREATE", "SMA", "INDEX"], "CREATE SMA INDEX", NO_ROLLUPS),
    (&["CREATE", "VIRTUAL"], "CREATE VTABLE", NO_VIRTUAL_TABLES),
    (&["DROP", "VIRTUAL"], "DROP VTABLE", NO_VIRTUAL_TABLES),
    (&["DROP", "TABLE", "WITH"], "DROP TABLE WITH", "name the table in backticks, without WITH"),
    (&["DROP", "STABLE", "WITH"], "DROP STABLE WITH", "name the super table in backticks, without WITH"),
    (&["ALTER", "LOCAL"], "ALTER LOCAL", "for the time zone use SET TIMEZONE; else ALTER ALL DNODES"),
    (&["ALTER", "CLUSTER"], "ALTER CLUSTER", SETTINGS),
    (&["ALTER", "DNODE"], "ALTER DNODE", SETTINGS),
    (&["ALTER", "DNODES"], "ALTER DNODES", SETTINGS),
    (&["ALTER", "SYSTEM"], "ALTER SYSTEM", SETTINGS),
    (&["ALTER", "VGROUP"], "ALTER VGROUP", "set WAL_RETENTION_PERIOD with ALTER DATABASE"),
    (&["SET", "FIRST_DAY_OF_WEEK"], "SET FIRST_DAY_OF_WEEK", WEEKS),
    (&["UPDATE", "ALL", "ANODES"], "UPDATE ANODE", NO_ANALYTICS),
    (&["ROLLUP", "DATABASE"], "ROLLUP DATABASE", NO_ROLLUPS),
    (&["ROLLUP"], "ROLLUP VGROUPS", NO_ROLLUPS),
    (&["SCAN", "DATABASE"], "SCAN DATABASE", NO_SCANS),
    (&["SCAN"], "SCAN VGROUPS", NO_SCANS),
    (&["KILL", "CONNECTION"], "KILL CONNECTION", "use KILL QUERY, or ALTER USER .. ENABLE 0"),
    (&["KILL", "RETENTION"], "KILL RETENTION", BY_ITSELF),
    (&["KILL", "SCAN"], "KILL SCAN", NO_SCANS),
    (&["KILL", "SSMIGRATE"], "KILL SSMIGRATE", "it ends by itself; ALTER DATABASE .. SS_KEEPLOCAL 0 stops further moves"),
    (&["MERGE", "VGROUP"], "MERGE VGROUP", "copy the data to a database with fewer vgroups"),
    (&["ASSIGN", "LEADER"], "ASSIGN LEADER", "use BALANCE VGROUP LEADER"),
    (&["RESTORE"], "RESTORE", "a node that starts with an empty data directory and --join restores its replicas"),
    (&["RECALCULATE"], "RECALCULATE STREAM", "drop the stream, and create it again with the option FILL_HISTORY"),
    (&["COMMENT", "ON"], "COMMENT ON", "write ALTER TABLE name COMMENT 'text'; columns have no comments"),
    (&["DROP", "SCHEMA"], "DROP SCHEMA", "each schema is a database: use DROP DATABASE"),
    (&["BEGIN"], "BEGIN", NO_TRANSACTIONS),
    (&["START", "TRANSACTION"], "START TRANSACTION", NO_TRANSACTIONS),
    (&["COMMIT"], "COMMIT", NO_TRANSACTIONS),
    (&["ROLLBACK"], "ROLLBACK", NO_TRANSACTIONS),
    (&["DESCRIBE", "EXTERNAL", "SOURCE"], "DESCRIBE EXTERNAL SOURCE", NO_OTHER_SOURCES),
];

/// What TDengine does with the objects below.
#[rustfmt::skip]
const VERBS: &[&str] =
    &["ALTER", "CREATE", "DRAIN", "DROP", "LOCK", "REBALANCE", "REFRESH", "START", "STOP", "UNLOCK", "UPDATE"];

/// Kinds of objects that do not exist here, with the remedy.
const OBJECTS: &[(&[&str], &str)] = &[
    (&["ACCOUNT"], "use CREATE USER"),
    (&["ANODE"], NO_ANALYTICS),
    (&["BNODE"], NO_BRIDGE_NODES),
    (&["ENCRYPT_ALGR"], NO_ENCRYPTION),
    (&["ENCRYPT_KEY"], NO_ENCRYPTION),
    (&["EXTERNAL", "SOURCE"], NO_OTHER_SOURCES),
    (&["FUNCTION"], NO_FUNCTIONS),
    (&["MOUNT"], NO_OTHER_SOURCES),
    (&["QNODE"], EVERY_NODE_QUERIES),
    (&["ROLE"], NO_ROLES),
    (&["RSMA"], NO_ROLLUPS),
    (&["SNODE"], NO_STREAM_NODES),
    (&["TOTP_SECRET"], TOKENS),
    (&["TSMA"], NO_ROLLUPS),
    (&["VTABLE"], NO_VIRTUAL_TABLES),
    (&["XNODE"], NO_OTHER_SOURCES),
];

/// The words after SHOW, with the remedy.
const SHOW_FORMS: &[(&[&str], &str)] = &[
    (&["ANODES", "FULL"], NO_ANALYTICS),
    (&["CLUSTERS"], "use SHOW CLUSTER"),
    (&["CPU_ALLOCATION"], "threads are not bound to cores; /metrics has the load"),
    (&["CREATE", "RSMA"], NO_ROLLUPS),
    (&["CREATE", "VTABLE"], NO_VIRTUAL_TABLES),
    (&["ENCRYPT_ALGORITHMS"], NO_ENCRYPTION),
    (&["ENCRYPT_STATUS"], NO_ENCRYPTION),
    (&["EXTERNAL", "SOURCES"], NO_OTHER_SOURCES),
    (&["INSTANCES"], "use SHOW APPS"),
    (&["MACHINES"], "use SHOW DNODES"),
    (&["RETENTION"], "TRIM DATABASE returns when it is done"),
    (&["ROLE", "COLUMN", "PRIVILEGES"], NO_ROLES),
    (&["SCAN"], NO_SCANS),
    (&["SCORES"], "there is no licence to show"),
    (&["SECURITY_POLICIES"], "use SHOW USER PRIVILEGES"),
    (&["TRANSACTION", "LOGS"], "use SHOW TRANSACTIONS"),
    (&["TRANSACTION", "ORPHANS"], "use SHOW TRANSACTIONS"),
    (&["VTABLE"], NO_VIRTUAL_TABLES),
    (&["XNODE"], NO_OTHER_SOURCES),
];

impl Parser<'_> {
    /// Fails if such a statement begins here.
    pub(super) fn refuse_unsupported_statement(&self) -> Result<()> {
        if let Some((_, name, hint)) = STATEMENTS.iter().find(|(words, ..)| self.at_words(words)) {
            return Err(self.unsupported(name).hint(*hint));
        }
        let Some(verb) = VERBS.iter().find(|verb| self.at_word(verb)) else { return Ok(()) };
        let follows =
            |words: &[&str]| (1..).zip(words).all(|(ahead, word)| self.is_word(self.peek_at(ahead), word));
        match OBJECTS.iter().find(|(words, _)| follows(words)) {
            Some((words, hint)) => {
                Err(self.unsupported(format_args!("{verb} {}", words.join(" "))).hint(*hint))
            }
            None if *verb == "UPDATE" => Err(self
                .unsupported("UPDATE")
                .hint("insert the row again with the same timestamp; for tags use ALTER TABLE .. SET TAG")),
            None => Ok(()),
        }
    }

    /// Fails if such a form follows SHOW.
    pub(super) fn refuse_unsupported_show(&self) -> Result<()> {
        match SHOW_FORMS.iter().find(|(words, _)| self.at_words(words)) {
            Some((words, hint)) => {
                Err(self.unsupported(format_args!("SHOW {}", words.join(" "))).hint(*hint))
            }
            None => Ok(()),
        }
    }

    /// Fails if `word` is next. It begins the clause `name`.
    pub(super) fn refuse_word(&self, word: &str, name: &str, hint: &str) -> Result<()> {
        if self.at_word(word) { Err(self.unsupported(name).hint(hint)) } else { Ok(()) }
    }
}
